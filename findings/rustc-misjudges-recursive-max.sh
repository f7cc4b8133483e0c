#!/usr/bin/env bash
# With link-time optimization, Rust 1.95.0 (LLVM 22.1.2) evaluates `1 <= 0.max(1)` as false in a safe program.
#
# The left side comes from a recursive function in another crate. One of its arms returns `recursion.max(2)`, and another
# returns 1. The optimizer turns the recursion into a loop, and declares that the whole function returns at least 2:
# `range(i16 2, 6)` in its IR. The function itself still returns 1, but a caller that sees the declaration drops its own
# `max(1)`. Written as a loop, the function is compiled correctly.
#
# Output seen:
#   recursive, lto=off: true
#   recursive, lto=thin: false
#   recursive, lto=fat: false
#   iterative, lto=fat: true
#
# Needs rustup. Exits with 0 if the behaviour reproduces.
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

if ! rustc --version | grep -q '^rustc 1\.95\.0 '; then
	export RUSTUP_HOME="$dir/rustup" RUSTUP_TOOLCHAIN=1.95.0
	rustup toolchain install --no-self-update --profile minimal 1.95.0
fi

cat >levels.rs <<'RUST'
pub enum Item {
    Wrapped(Box<Item>),
    Raised(Box<Item>),
    One,
    Three,
    Four,
    Five,
    List(Vec<u8>),
}

#[cfg(recursive)]
pub fn level(item: &Item) -> u16 {
    match item {
        Item::Wrapped(inner) => level(inner),
        Item::Raised(inner) => level(inner).max(2),
        Item::One => 1,
        Item::Three => 3,
        Item::Four => 4,
        Item::Five => 5,
        Item::List(bytes) => if bytes.iter().any(|byte| *byte == 7) { 4 } else { 1 },
    }
}

#[cfg(iterative)]
fn own_level(item: &Item) -> u16 {
    match item {
        Item::Wrapped(_) | Item::One => 1,
        Item::Raised(_) => 2,
        Item::Three => 3,
        Item::Four => 4,
        Item::Five => 5,
        Item::List(bytes) => if bytes.iter().any(|byte| *byte == 7) { 4 } else { 1 },
    }
}

#[cfg(iterative)]
pub fn level(mut item: &Item) -> u16 {
    let mut level = own_level(item);
    while let Item::Wrapped(inner) | Item::Raised(inner) = item {
        item = inner;
        level = level.max(own_level(item));
    }
    level
}
RUST

# check FORM LTO EXPECTED
check() {
	rustc --edition 2024 -O --crate-type rlib --cfg "$1" levels.rs
	cat >main.rs <<RUST
use std::hint::black_box;

#[inline(never)]
fn is_allowed(item: &levels::Item, level: u16) -> bool {
    levels::level(item) <= level.max(1)
}

fn main() {
    println!("{}", is_allowed(black_box(&levels::Item::One), black_box(0)));
}
RUST
	rustc --edition 2024 -O -C lto="$2" --extern levels=liblevels.rlib main.rs
	echo "$1, lto=$2: $(./main)"
	[ "$(./main)" = "$3" ]
}

check recursive off true
check recursive thin false
check recursive fat false
check iterative fat true
