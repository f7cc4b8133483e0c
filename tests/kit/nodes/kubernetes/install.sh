#!/usr/bin/env bash
# Installs kube-apiserver and etcd from conda-forge, unless they are cached, and prints the directory that holds both.
set -euo pipefail
cd "$(dirname "$0")/../../../.."

readonly KUBERNETES=1.34.3 ETCD=3.4.16
tools="$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")"
home="$tools/kubernetes-$KUBERNETES-etcd-$ETCD"

mkdir -p "$tools"
# several tests may run this script at the same time
exec 9>"$tools/kubernetes.lock"
if command -v flock >/dev/null; then flock 9; fi
if [ ! -e "$home/complete" ]; then
	if ! command -v micromamba >/dev/null; then
		echo "micromamba is needed to install kube-apiserver and etcd: https://mamba.readthedocs.io" >&2
		exit 1
	fi
	rm -rf "$home"
	micromamba create --yes --quiet --prefix "$home" --override-channels --channel conda-forge \
		"kubernetes-server=$KUBERNETES" "etcd=$ETCD" >&2
	touch "$home/complete"
fi
echo "$home/bin"
