#!/usr/bin/env bash
# Under libfaketime, one Rust process has two wall clocks: the standard library's is shifted, and that of rustix is not.
#
# rustix 1.1.6 calls the kernel's vDSO directly, so libfaketime 0.9.10 never sees the call. A drill with a wrong clock
# then looks successful: log lines carry the shifted date, while the code under test runs on the true one. With
# the feature `use-libc`, both clocks are shifted.
#
# Output seen:
#   rustix/std: std is 40 days ahead of rustix
#   rustix/use-libc: std is 0 days ahead of rustix
#
# Needs cargo and the package lists of Debian 12. Exits with 0 if the behaviour reproduces.
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

apt-get download -qq libfaketime=0.9.10-2.1
dpkg-deb --extract libfaketime_*.deb package
library="$(find "$dir/package" -name libfaketime.so.1)"

mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2024"

[dependencies]
rustix = { version = "=1.1.6", features = ["time"] }
TOML
cat >src/main.rs <<'RUST'
use rustix::time::{ClockId, clock_gettime};

fn main() -> Result<(), std::time::SystemTimeError> {
    let rustix = clock_gettime(ClockId::Realtime).tv_sec;
    let std = std::time::UNIX_EPOCH.elapsed()?.as_secs() as i64;
    println!("{}", (std - rustix) / 86_400);
    Ok(())
}
RUST

# expect FEATURE DAYS
expect() {
	cargo build --quiet --target-dir target --features "$1"
	days="$(LD_PRELOAD="$library" FAKETIME=+40d target/debug/finding)"
	echo "$1: std is $days days ahead of rustix"
	[ "$days" = "$2" ]
}
expect rustix/std 40
expect rustix/use-libc 0
