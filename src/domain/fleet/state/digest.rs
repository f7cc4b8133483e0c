//! A digest (hash) of the replicated state. Nodes compare their digests to verify that they hold the same rows at the
//! same index.
//!
//! It is computed on demand. Updating it with each entry would hash every changed row twice, which costs more than
//! `apply` itself.

use sha2::{Digest, Sha256};

use super::Fleet;
use super::serializer::{Sink, serialize};
use crate::rows::{Row, RowKey};

impl Fleet {
    /// Returns the sum of the hashes of all rows in memory. It does not depend on their order.
    ///
    /// The function reads the whole fleet and takes some microseconds per row. Call it on a clone, outside of
    /// time-critical tasks. Parts of bodies and audit records are only included through the hashes in `BodyMeta` and
    /// `AuditHead`.
    pub fn compute_digest(&self) -> u128 {
        let mut bytes = Vec::new();
        self.rows().map(|(key, row)| row_digest(&mut bytes, &key, &row)).fold(0, u128::wrapping_add)
    }
}

fn row_digest(bytes: &mut Vec<u8>, key: &RowKey, row: &Row) -> u128 {
    bytes.clear();
    let key = key.to_bytes();
    bytes.extend((key.len() as u64).to_le_bytes());
    bytes.extend(key);
    serialize(row, &mut *bytes);
    let hash = Sha256::digest(&*bytes);
    let (first, _) = hash.split_first_chunk::<16>().unwrap_or((&[0; 16], &[]));
    u128::from_le_bytes(*first)
}

impl Sink for &mut Vec<u8> {
    fn number<const N: usize>(&mut self, bytes: [u8; N]) {
        self.extend(bytes);
    }

    fn prefix(&mut self, value: u64) {
        self.extend(value.to_le_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.extend(bytes);
    }
}
