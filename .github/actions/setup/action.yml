name: Set up
description: Installs the tools that .ci/run cannot install, and defines a command that runs as root.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: "3.11"
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    # Clippy's lints change with each release.
    - run: rustup default 1.100.1 && rustup component add clippy rustfmt
      shell: bash
    # .ci/run needs root to install packages and to inject disk and network faults.
    - run: |
        printf '#!/bin/sh\nexec sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "$@"\n' |
          sudo install /dev/stdin /usr/local/bin/as-root
      shell: bash
