# The steps that all workflows begin with.
name: tools
description: Installs what the stages need beside Rust

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    # Debian 12 has an older Python and GCC. tools/lint also installs actionlint and cargo-deny with micromamba.
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - name: Install the other tools
      shell: bash
      run: |
        apt-get update
        apt-get install -y --no-install-recommends iproute2 nftables unzip
        micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)" pip
        ln -s /opt/python/bin/python3 /usr/local/bin/python3
        # With this sysroot, GCC uses Debian's headers and libraries.
        micromamba create -q -y -p /opt/gcc -c conda-forge gcc_impl_linux-64=16 gxx_impl_linux-64=16
        for name in cc c++; do
          printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-%s --sysroot=/ "$@"\n' "$name" >"/usr/local/bin/$name"
          chmod +x "/usr/local/bin/$name"
        done
        curl -fsS https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
        ln -s /opt/apache-maven-3.10.3/bin/mvn /usr/local/bin/mvn
        rustup component add clippy rustfmt
        git config --global --add safe.directory '*'
