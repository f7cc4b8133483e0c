#!/usr/bin/env bash
# With `cache_capacity` set to 1 MB, sled 0.34.7 still keeps 26 MB in memory.
#
# The program appends 100 MB in values of 4 kB, flushes, and counts the bytes that are still allocated. The cache has 256
# shards, and a shard learns of accesses only in blocks of 64, so recently used pages are neither counted nor evicted.
# Lowering the setting therefore hardly helps a store with large values, such as a Raft log.
#
# Output seen:
#   a cache of 1 MB holds 26 MB
#   a cache of 4 MB holds 27 MB
#
# Needs cargo. Exits with 0 if the behaviour reproduces.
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
cap = "=0.1.2"
sled = "=0.34.7"
TOML
cat >src/main.rs <<'RUST'
#[global_allocator]
static HEAP: cap::Cap<std::alloc::System> = cap::Cap::new(std::alloc::System, usize::MAX);

fn main() -> sled::Result<()> {
    let megabytes: u64 = std::env::args().nth(1).and_then(|text| text.parse().ok()).expect("a size");
    let config = sled::Config::new().path(format!("db-{megabytes}"));
    let db = config.cache_capacity(megabytes * 1_000_000).open()?;
    let before = HEAP.allocated();
    for key in 0..25_000_u32 {
        db.insert(key.to_be_bytes(), vec![7; 4_000])?;
    }
    db.flush()?;
    println!("{}", HEAP.allocated().saturating_sub(before) / 1_000_000);
    Ok(())
}
RUST

cargo build --quiet --target-dir target
for capacity in 1 4; do
	held="$(target/debug/finding "$capacity")"
	echo "a cache of $capacity MB holds $held MB"
	[ "$held" -ge $((capacity + 10)) ]
done
