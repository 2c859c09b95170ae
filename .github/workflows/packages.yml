# Builds and tests the packages for x86-64 and arm64. For a version tag, it also publishes them, with the images and the chart.
name: packages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  packages:
    runs-on: ubuntu-24.04
    # The image is made of packages of Debian 12.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    env:
      # Podman's own overlay cannot lie on that of the container.
      STORAGE_DRIVER: vfs
    steps:
      - uses: actions/checkout@v6
        with:
          # The revision of Debian package and RPM is the number of commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - name: Check that the tag names the version
        if: github.ref_type == 'tag'
        run: packaging/release check "$GITHUB_REF_NAME"
      - run: apt-get install -y --no-install-recommends podman runc
      # This job restores no cache, so that published files depend on no earlier run.
      - run: make packages
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
          if-no-files-found: error
          overwrite: true

  smoke-test:
    needs: packages
    strategy:
      matrix:
        include:
          - runner: ubuntu-24.04
            directory: target/packages
          - runner: ubuntu-24.04-arm
            directory: target/packages/aarch64
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      - run: packaging/smoke-test ${{ matrix.directory }}

  # A separate job, so that the build scripts of dependencies never run with write access, and a retry does not build again.
  publish:
    if: github.ref_type == 'tag'
    needs: [test, smoke-test]
    # This runner image includes skopeo and Helm.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # Two releases at once would race for the tag `latest`.
    concurrency: publish
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: packaging/release publish "$GITHUB_REF_NAME" target/packages
        env:
          REGISTRY: ghcr.io
          GITHUB_TOKEN: ${{ github.token }}
