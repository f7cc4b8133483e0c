#!/usr/bin/env bash
# The first histogram of base2histogram makes a process about 27 MB larger, although it needs only 252 buckets.
#
# In versions 0.2.3 and 0.2.4, asking for one scale builds the tables of all sixteen, and each is about twice the size of
# the one before. They are never freed. openraft 0.10.0-alpha.37 creates such a histogram for every Raft node, also
# without its feature `runtime-stats`, so the tables are almost half of the memory of a small server.
#
# Ampora avoids the tables with a stand-in for the crate, raft/no-histograms.
#
# Output seen:
#   0.2.3: 252 buckets, the first histogram adds 26 MB, the second 0 MB
#   0.2.4: 252 buckets, the first histogram adds 26 MB, the second 0 MB
#
# Needs cargo. Exits with 0 if the behaviour reproduces.
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

mkdir src
cat >src/main.rs <<'RUST'
use base2histogram::{Histogram, LogScale};

fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find(|line| line.starts_with("RssAnon:"));
    let number = line.and_then(|line| line.split_whitespace().nth(1));
    number.and_then(|number| number.parse().ok()).expect("a number")
}

fn main() {
    let [first, second] = [(); 2].map(|()| {
        let before = resident_kib();
        std::mem::forget(Histogram::<()>::new());
        (resident_kib() - before) * 1024 / 1_000_000
    });
    let buckets = LogScale::get(LogScale::DEFAULT_WIDTH).num_buckets();
    println!("{buckets} {first} {second}");
}
RUST

for version in 0.2.3 0.2.4; do
	cat >Cargo.toml <<-TOML
		[package]
		name = "finding"
		edition = "2024"

		[dependencies]
		base2histogram = "=$version"
	TOML
	cargo build --quiet --target-dir target
	read -r buckets first second < <(target/debug/finding)
	echo "$version: $buckets buckets, the first histogram adds $first MB, the second $second MB"
	[ "$buckets" = 252 ]
	[ "$first" -ge 20 ]
	[ "$second" = 0 ]
done
