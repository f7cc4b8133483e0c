#!/usr/bin/env bash
# An empty sled 0.34.7 database takes 21 MB more memory if the program has its own global allocator and is built with
# thin LTO (Rust 1.95). It was seen with mimalloc 3.7.3 and jemalloc, and not with the system allocator.
#
# sled creates 41 histograms of 512 KiB and fills them with zeros, although its default feature `no_metrics` disables
# them. A plain release build turns the filling into an allocation of untouched pages, and the build with LTO does not.
# The undocumented feature `miri_optimizations` allocates zeroed memory directly, which avoids the difference.
#
# Output seen:
#   without LTO: 0 MB; with LTO: 22 MB; with LTO and the feature: 1 MB
#
# Needs cargo and Linux. Exits with 0 if the behaviour reproduces.
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2024"

[dependencies]
mimalloc = "=3.7.3"
sled = "=0.34.7"
TOML
cat >src/main.rs <<'RUST'
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> sled::Result<()> {
    let _db = sled::Config::new().temporary(true).open()?;
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).expect("a line");
    let kib: u64 = line.split_whitespace().nth(1).and_then(|text| text.parse().ok()).expect("a size");
    println!("{}", kib * 1024 / 1_000_000);
    Ok(())
}
RUST

megabytes() {
	MIMALLOC_ALLOW_THP=0 CARGO_PROFILE_RELEASE_LTO="$1" cargo run --quiet --release --target-dir target "${@:2}"
}

plain="$(megabytes false)"
lto="$(megabytes thin)"
mended="$(megabytes thin --features sled/miri_optimizations)"
echo "without LTO: $plain MB; with LTO: $lto MB; with LTO and the feature: $mended MB"
[ "$lto" -ge $((plain + 15)) ] && [ "$mended" -le $((plain + 3)) ]
