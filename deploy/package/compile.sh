#!/usr/bin/env bash
# Compiles the programs for the packages, with the fully optimized profile.
set -euo pipefail
cd "$(dirname "$0")/../.."

# Panic messages name source files. Without this, they would contain the home directory of the builder.
export CARGO_ENCODED_RUSTFLAGS="--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}/registry/src=crates"
AMPORA_DASHBOARD=require cargo build --locked --profile dist --bin ampora
# In one build with the server, the supervisor would get the features of the server's libraries.
cargo build --locked --profile dist -p ampora-supervisor
