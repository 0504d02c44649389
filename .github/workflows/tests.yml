# One job of the other workflows: runs a command as root on Debian, and keeps its verdicts, durations and logs.
name: Tests

on:
  workflow_call:
    inputs:
      name:
        type: string
        required: true
      command:
        type: string
        required: true
      image:
        type: string
        default: debian:12 # the tests name this release's servers
      minutes:
        type: number
        default: 330 # a hosted runner ends a job after 360, without running its last step

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-24.04
    container:
      image: ${{ inputs.image }}
      options: --privileged --init --volume /dev:/dev # the labs need namespaces, control groups and new loop devices
    steps:
      - name: Install Git and Python
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git python3
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/cache@v5 # the Debian layer of the diskless image; a build replaces it when a package has changed
        with:
          path: ~/.cache/standfast/image-parts
          key: image-parts-${{ inputs.image }}-${{ hashFiles('src/standfast/boot/image/**', 'requirements.lock') }}
          restore-keys: image-parts-${{ inputs.image }}-
      - name: Take ownership of the checkout # otherwise Git refuses it, and ./run builds elsewhere
        run: chown root:root .
      - run: ${{ inputs.command }}
        timeout-minutes: ${{ inputs.minutes }}
      - if: always() # a run that passes can have FLAKY verdicts
        uses: actions/upload-artifact@v7
        with:
          name: ${{ inputs.name }}
          path: build/ci
