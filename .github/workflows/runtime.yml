# The packages contain Python and OpenSSL, so their fixes reach users only through packages/runtime.lock.
name: Runtime

on:
  schedule:
    - cron: "17 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  outdated:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: ./run setup
      - name: Fail if conda-forge has newer builds than the lock file
        run: .venv/bin/python -m packages.runtime && git diff --exit-code packages/runtime.lock
