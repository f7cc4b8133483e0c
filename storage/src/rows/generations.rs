//! Removes rows that a snapshot has replaced. Each snapshot is written under a new key prefix, its *generation*.

use std::io;

use super::keys::generation_key;
use super::{ROWS_PREFIX, SEGMENT_ROWS_MAX};
use crate::kv::{Kv, Op};

/// Removes the rows of all generations except `generation`. An interrupted snapshot installation leaves such rows.
pub(super) fn remove_other_generations(kv: &dyn Kv, generation: u32) -> io::Result<()> {
    remove_range(kv, &generation_key(0), &generation_key(generation))?;
    match generation.checked_add(1) {
        Some(next) => remove_range(kv, &generation_key(next), &[ROWS_PREFIX + 1]),
        None => Ok(()),
    }
}

fn remove_range(kv: &dyn Kv, from: &[u8], to: &[u8]) -> io::Result<()> {
    while remove_some(kv, from, to)? {}
    Ok(())
}

/// Removes the first keys of a range in one batch. Returns `false` if the range is empty.
pub(super) fn remove_some(kv: &dyn Kv, from: &[u8], to: &[u8]) -> io::Result<bool> {
    let pairs = kv.range(from, to, SEGMENT_ROWS_MAX)?;
    if pairs.is_empty() {
        return Ok(false);
    }
    kv.batch(pairs.into_iter().map(|(key, _)| Op::Remove(key)).collect()).map(|()| true)
}
