name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read
  packages: write

jobs:
  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # `.ci/releasable` compares with the commits of earlier releases.
          fetch-depth: 0
      - name: Check the version and the bases
        run: |
          .ci/releasable
          if grep -v @sha256: deploy/package/bases.txt; then echo "Run make images, and commit bases.txt."; exit 1; fi
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: make images IMAGE="ghcr.io/${GITHUB_REPOSITORY,,}"
      - name: Publish both images
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          xargs -n 1 docker push <target/packages/images.txt
        env:
          TOKEN: ${{ github.token }}
