# Runs `make long` once a week. A job may take six hours, so eight machines share the targets.
name: long

on:
  schedule:
    - cron: "17 1 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        machine: [1, 2, 3, 4, 5, 6, 7, 8]
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: make long LONG="--share ${{ matrix.machine }} ${{ strategy.job-total }}"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: logs-${{ matrix.machine }}
          path: target/long
