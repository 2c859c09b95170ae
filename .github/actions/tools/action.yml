# The steps that all workflows begin with.
name: tools
description: Installs what the stages need beside Rust

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version: 20
    # tools/lint installs actionlint and cargo-deny with it.
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - name: Install the other tools
      shell: bash
      run: |
        apt-get update
        apt-get install -y --no-install-recommends iproute2 maven nftables openjdk-17-jdk-headless python3-venv unzip
        rustup component add clippy rustfmt
        git config --global --add safe.directory '*'
