name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12 # the tests name this release's servers
      options: --privileged --init --volume /dev:/dev # the labs need namespaces, control groups and new loop devices
    steps:
      - name: Install Git and Python
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git python3
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - name: Take ownership of the checkout # otherwise Git refuses it, and ./run builds elsewhere
        run: chown root:root .
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: build/ci
