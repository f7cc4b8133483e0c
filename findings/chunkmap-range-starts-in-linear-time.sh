#!/usr/bin/env bash
# immutable-chunkmap needs linear time to find the start of a range, although its documentation gives a logarithmic bound.
#
# In version 2.1.5, the iterator descends into a left subtree even if the parent already lies before the range. The results
# are correct. The script counts the comparisons that it takes to get the middle key, with `get` and with `range`.
#
# Ampora finds the start itself, in src/domain/fleet/state/ranges.rs.
#
# Output seen:
#   10000 keys: get compares 22 times, range 208 times
#   100000 keys: get compares 30 times, range 1976 times
#   1000000 keys: get compares 34 times, range 19540 times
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
immutable-chunkmap = "=2.1.5"
TOML
cat >src/main.rs <<'RUST'
use std::cmp::Ordering;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

static COMPARISONS: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, PartialEq, Eq)]
struct Key(u32);

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        COMPARISONS.fetch_add(1, Relaxed);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn main() {
    let [small, _, large] = [10_000, 100_000, 1_000_000].map(|size| {
        let map: immutable_chunkmap::map::Map<_, _, 32> = (0..size).map(|number| (Key(number), number)).collect();
        let middle = size / 2;
        COMPARISONS.store(0, Relaxed);
        assert_eq!(map.get(&Key(middle)), Some(&middle));
        let by_get = COMPARISONS.swap(0, Relaxed);
        assert_eq!(map.range(Key(middle)..).next().map(|(_, value)| *value), Some(middle));
        let by_range = COMPARISONS.load(Relaxed);
        println!("{size} keys: get compares {by_get} times, range {by_range} times");
        by_range
    });
    assert!(large > 50 * small);
}
RUST
cargo run --quiet --target-dir target
