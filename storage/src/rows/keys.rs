//! The keys under which rows are stored.

use ampora_fleet::rows::RowKey;

use super::ROWS_PREFIX;

/// Returns the key prefix of all rows of a generation. Installing a snapshot starts a new generation.
pub(super) fn generation_key(generation: u32) -> Vec<u8> {
    let mut key = vec![ROWS_PREFIX];
    key.extend_from_slice(&generation.to_be_bytes());
    key
}

/// Returns the key of a row that is only on disk.
pub(super) fn row_key(generation: u32, key: &RowKey) -> Vec<u8> {
    let mut out = generation_key(generation);
    out.extend_from_slice(&key.to_bytes());
    out
}

/// Returns the key prefix of the pages at a position of the journal. No row key starts with 0xFF, so none collides.
pub(super) fn position_key(generation: u32, position: u64) -> Vec<u8> {
    [&generation_key(generation)[..], &[u8::MAX], &position.to_be_bytes()].concat()
}
