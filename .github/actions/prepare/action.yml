name: Prepare
description: Restores the cache of a job and installs what the tests need. It must run as root on Debian.

runs:
  using: composite
  steps:
    - name: Configure the job
      shell: bash
      run: |
        # The work tree belongs to the runner's user.
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # `.ci/run` reads the first variable; `.ci/setup` and `make` read the second.
        printf '%s=/var/cache/ampora-ci\n' AMPORA_CI_CACHE CARGO_TARGET_DIR >>"$GITHUB_ENV"
    - uses: actions/cache@v4
      with:
        path: |
          /var/cache/ampora-ci
          /usr/local/cargo/registry
        key: ${{ github.job }}-${{ hashFiles('rust-toolchain.toml', 'Makefile', '**/Cargo.lock', 'tests/interop/**/go.sum') }}
        restore-keys: ${{ github.job }}-
    - name: Install the tools
      shell: bash
      run: |
        .ci/setup test-all
        rustup component add clippy rustfmt
