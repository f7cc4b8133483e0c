//! The keys under which rows are stored.

use ampora_raft::rows::{RowKey, RowKind};

use super::ROWS_PREFIX;

/// Returns the key prefix of all rows of a generation. Installing a snapshot starts a new generation.
pub(super) fn generation_key(generation: u32) -> Vec<u8> {
    let mut key = vec![ROWS_PREFIX];
    key.extend_from_slice(&generation.to_be_bytes());
    key
}

pub(super) fn row_key(generation: u32, key: &RowKey) -> Vec<u8> {
    let mut out = generation_key(generation);
    out.extend_from_slice(&key.to_bytes());
    out
}

/// Returns the key ranges of rows that are loaded into memory. The ranges skip disk-only rows, which may be large.
///
/// `prefix` is the key prefix of a generation, and `end` is a key after all of its rows.
pub(super) fn in_memory_ranges(prefix: &[u8], end: Vec<u8>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let kind_start = |number: u8| [prefix, &[number]].concat();
    let mut ranges = Vec::new();
    let mut first = prefix.to_vec();
    for kind in RowKind::ALL.iter().filter(|kind| kind.is_disk_only) {
        ranges.push((first, kind_start(kind.number)));
        first = kind_start(kind.number + 1);
    }
    ranges.push((first, end));
    ranges
}
