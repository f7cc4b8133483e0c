#!/usr/bin/env bash
# `conda.sh NAME=VERSION…` installs packages from conda-forge, unless they are cached, and prints the directory of their programs.
set -euo pipefail
cd "$(dirname "$0")/../.."

tools="$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")"
home="$tools/$(echo "$*" | tr ' =' -)"

mkdir -p "$tools"
# several tests may run this script at the same time
exec 9>"$tools/conda.lock"
if command -v flock >/dev/null; then flock 9; fi
if [ ! -e "$home/complete" ]; then
	if ! command -v micromamba >/dev/null; then
		echo "micromamba is needed to install $*: https://mamba.readthedocs.io" >&2
		exit 1
	fi
	rm -rf "$home"
	micromamba create --yes --quiet --prefix "$home" --override-channels --channel conda-forge "$@" >&2
	touch "$home/complete"
fi
echo "$home/bin"
