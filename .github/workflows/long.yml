# Once a week, checks the dependencies for security advisories, builds and tests the image on Docker, publishes the manual,
# and runs `make long`.
name: long

on:
  schedule:
    - cron: "17 1 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: tools/lint --advisories

  # The only job that runs the Dockerfile's build stage, which `make packages` replaces.
  docker:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: compat-tests/pytest compat-tests/packages/test_docker.py --long

  book:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make book
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/book

  publish-book:
    if: github.ref == 'refs/heads/main'
    needs: book
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    concurrency: pages
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5

  # Each target gets its own job, so that no combination of targets can exceed a runner's six hours or fill its disk.
  targets:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - id: list
        shell: python
        run: |
          import json, os, tomllib
          with open("compat-tests/stages.toml", "rb") as stages, open(os.environ["GITHUB_OUTPUT"], "a") as output:
              print("names=" + json.dumps(tomllib.load(stages)["long"]), file=output)

  long:
    needs: targets
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      max-parallel: 8
      matrix:
        target: ${{ fromJSON(needs.targets.outputs.names) }}
    env:
      FUZZ_SECONDS: 300
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      # The tests keep container storage in /tmp, and an overlay cannot be written on top of the container's own overlay.
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: ./.github/actions/cache
      # Under cgroup v2, only a group without processes can pass its controllers on. Later steps follow process 1 into the new group.
      # compat-tests/lib/memory_limit.py depends on the group's name.
      - name: Let the tests create cgroups
        shell: bash
        run: |
          cd /sys/fs/cgroup
          mkdir paddock-job
          mapfile -t processes <cgroup.procs
          for process in "${processes[@]}"; do
            echo "$process" >paddock-job/cgroup.procs || [ ! -d "/proc/$process" ]
          done
          read -ra controllers <cgroup.controllers
          echo "${controllers[@]/#/+}" >cgroup.subtree_control
      - run: make long LONG=${{ matrix.target }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: logs-${{ matrix.target }}
          path: |
            target/long
            target/coverage/html
      - uses: ./.github/actions/keep-logs
        if: failure()
        with:
          name: test-logs-${{ matrix.target }}
