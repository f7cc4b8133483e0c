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
      # A container cannot run a kubelet, so that test has the next job.
      - run: make nightly KUBELET_ELSEWHERE=1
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

  kubelet:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: helm/kind-action@v1
        with:
          cluster_name: kind
      - run: make test-kubelet
        env:
          CLUSTER_KUBECONFIG: /home/runner/.kube/config
          CLUSTER_LOAD: kind load image-archive
          CLUSTER_NEW_KEY: >-
            docker exec -w /etc/kubernetes/pki kind-control-plane sh -ec
            'openssl genrsa -out sa.key 2048; openssl rsa -in sa.key -pubout >>sa.pub;
            crictl stop $(crictl ps -q --name kube-apiserver)'
