#!/usr/bin/env bash
# Compiles the binary for the packages, with the profile that `cargo install` and the benchmarks use too.
set -euo pipefail
cd "$(dirname "$0")/../.."

# Panic messages name source files. Without this, they would contain the home directory of the builder.
CARGO_ENCODED_RUSTFLAGS="--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}/registry/src=crates" AMPORA_DASHBOARD=require \
	cargo build --locked --release --bin ampora
