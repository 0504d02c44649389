# See "Slow tests" in docs/dev/development.md.
name: Slow tests

on:
  schedule:
    - cron: "23 1 * * *"
    - cron: "23 7 * * 6"
  workflow_dispatch:
    inputs:
      schedule:
        type: choice
        options: [nightly, weekly]

permissions:
  contents: read

jobs:
  nightly:
    if: github.event.schedule == '23 1 * * *' || inputs.schedule == 'nightly'
    strategy:
      fail-fast: false
      matrix:
        job: [0, 1, 2]
    uses: ./.github/workflows/tests.yml
    with:
      name: nightly-${{ matrix.job }}
      command: .ci/slow nightly --job ${{ matrix.job }} --jobs ${{ strategy.job-total }}

  random-examples:
    if: github.event.schedule == '23 1 * * *' || inputs.schedule == 'nightly'
    uses: ./.github/workflows/tests.yml
    with:
      name: random-examples
      command: ./run test --tier default --tier computing --hypothesis-profile=random

  weekly:
    if: github.event.schedule == '23 7 * * 6' || inputs.schedule == 'weekly'
    strategy:
      fail-fast: false
      matrix:
        job: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    uses: ./.github/workflows/tests.yml
    with:
      name: weekly-${{ matrix.job }}
      command: .ci/slow weekly --job ${{ matrix.job }} --jobs ${{ strategy.job-total }}

  debian13:
    if: github.event.schedule == '23 7 * * 6' || inputs.schedule == 'weekly'
    uses: ./.github/workflows/tests.yml
    with:
      name: debian13
      image: debian:13
      command: ./run test --tier system
