name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    # `.ci/setup` installs packages only as root. Rustup fetches the pinned toolchain.
    container:
      image: rust:1-trixie
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade test builds the commit of the last release.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make nightly
        env:
          # Incremental builds would not fit into the cache.
          CARGO_INCREMENTAL: "0"
      - name: Keep the inputs that made a fuzz target fail
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-failures
          path: /var/cache/ampora-ci/fuzz-failed
          if-no-files-found: ignore
          retention-days: 14
