#!/usr/bin/env bash
# tikv-jemalloc-sys 0.8.0 does not build if Cargo is started by `make -k` of GNU Make 4.4.1. With Make 4.3, it builds.
#
# Make passes its short options to child processes as the first word of MAKEFLAGS, without a dash: `k`. The crate's build
# script puts Cargo's options in front of that word, and runs jemalloc's own make, which then takes `k` for a target.
# Clearing MAKEFLAGS for Cargo avoids the failure.
#
# Output seen:
#   make[1]: *** No rule to make target 'k'.  Stop.
#
# Needs cargo, a C compiler and micromamba. Exits with 0 if the behaviour reproduces.
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

micromamba create --yes --quiet --prefix "$dir/tools" --channel conda-forge make=4.4.1 >/dev/null
PATH="$dir/tools/bin:$PATH"

mkdir src
touch src/lib.rs
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2024"

[dependencies]
tikv-jemalloc-sys = "=0.8.0"
TOML
printf 'all:\n\tcargo build --quiet --target-dir target\n' >Makefile

if LC_ALL=C make -k >log 2>&1; then
	echo "the build has succeeded"
	exit 1
fi
grep -F "No rule to make target 'k'" log
