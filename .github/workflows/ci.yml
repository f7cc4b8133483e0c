name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

# A new commit cancels the run for the previous commit of a pull request.
concurrency:
  group: ci-${{ github.head_ref || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # `.ci/setup` installs packages only as root. Rustup fetches the pinned toolchain.
    container:
      image: rust:1-trixie
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/run
        env:
          # Incremental builds would not fit into the cache.
          CARGO_INCREMENTAL: "0"
      - name: Keep the screenshots and logs of failed browser tests
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: browser-failures
          path: /var/cache/ampora-ci/tmp/browser
          if-no-files-found: ignore
          retention-days: 14
