name: cache
description: Restores the compiled crates, the test clients and servers, and the debug build of the last release.
inputs:
  save:
    description: Whether a successful job saves the caches. Only the gate on main does, so that they stay within the repository's quota.
    default: "false"
runs:
  using: composite
  steps:
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: gate
        save-if: ${{ inputs.save }}
    # Unpacked Debian packages are omitted, because their contents depend on what the system had installed at the time.
    # The week is part of the key, because the container image changes without a change in this repository.
    - id: downloads
      shell: bash
      env:
        PINS: ${{ hashFiles('compat-tests/lib/released.py', 'compat-tests/lib/deps.py', 'compat-tests/**/requirements.txt', 'compat-tests/**/*pom.xml', 'compat-tests/**/go.sum', 'compat-tests/**/package-lock.json', 'tools/with-rocksdb') }}
      run: |
        cat >>"$GITHUB_OUTPUT" <<EOF
        key=downloads-$(date +%G-%V)-$PINS
        paths<<END
        compat-tests/.deps/clients
        compat-tests/.deps/mysql-*
        compat-tests/.deps/zookeeper-*[0-9]
        /root/.m2/repository
        ~/.cache/go-build
        ~/.cache/paddock/rocksdb-*
        ~/.cache/pip
        END
        EOF
    - if: inputs.save == 'true'
      uses: actions/cache@v5
      with:
        key: ${{ steps.downloads.outputs.key }}
        path: ${{ steps.downloads.outputs.paths }}
    - if: inputs.save != 'true'
      uses: actions/cache/restore@v5
      with:
        key: ${{ steps.downloads.outputs.key }}
        path: ${{ steps.downloads.outputs.paths }}
