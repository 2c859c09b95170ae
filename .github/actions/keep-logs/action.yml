name: keep-logs
description: Uploads the test reports, and the server logs and configurations of failed tests.
inputs:
  name:
    description: The name of the artifact.
    required: true
runs:
  using: composite
  steps:
    # The upload action follows symbolic links and rejects some file names, so it gets one archive.
    - shell: bash
      run: |
        mkdir -p target compat-tests/.work
        {
          find target -maxdepth 1 -name '*.log' -print0
          find compat-tests/.work -xdev -type f \( -name '*.log' -o -name '*.junit.xml' -o -name zoo.cfg \) -print0
        } | tar --null --files-from=- -czf target/test-logs.tar.gz || test -s target/test-logs.tar.gz
    - uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.name }}
        path: target/test-logs.tar.gz
