#!/usr/bin/env bash
# Compiles the binary for the packages. docs/adr/2026-12-25-binary-size.md explains the settings.
set -euo pipefail
cd "$(dirname "$0")/../.."

# Panic messages name source files. Without this, they would contain the home directory of the builder.
cargo fetch --locked --quiet
remapped="$(printf -- '--remap-path-prefix=%s=\x1f' "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/)"
export CARGO_ENCODED_RUSTFLAGS="${remapped%$'\x1f'}"

flags=(-C strip=symbols)
# Rust links with lld only on this target, and the GNU linker cannot merge identical functions.
if [ "$(rustc --print host-tuple)" = x86_64-unknown-linux-gnu ]; then
	flags+=(-C link-arg=-Wl,--icf=all)
fi
# The loader of an older glibc cannot read packed relocations.
if printf 'glibc 2.36\n%s\n' "$(getconf GNU_LIBC_VERSION)" | sort -V -C; then
	flags+=(-C link-arg=-Wl,-z,pack-relative-relocs)
fi

AMPORA_DASHBOARD=require cargo rustc --locked --profile dist --features strip-trace-logs --bin ampora -- "${flags[@]}"
