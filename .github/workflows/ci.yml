name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/tests.yml
    with:
      name: logs
      command: .ci/run
      minutes: 90
