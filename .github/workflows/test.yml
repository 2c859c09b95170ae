# Runs the whole gate, .ci/run, for each push to main, each pull request and each release.
# The weekly run uses no cache, which shows that the gate can still install everything that it needs.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * 0"
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The stages unpack packages of Debian 12, and make network namespaces and mounts as root.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # The revision of the Debian package is the number of commits, and the last release is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: ./.github/actions/cache
        if: github.event_name != 'schedule'
        with:
          save: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run
        # This is below the job's limit, so that the logs of a hung run are uploaded too.
        timeout-minutes: 80
      - uses: ./.github/actions/keep-logs
        if: failure()
        with:
          name: test-logs
