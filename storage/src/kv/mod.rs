//! The interface to the disk: an ordered map from bytes to bytes, with atomic batches and an explicit flush.

mod crash;
mod sled;

use std::fmt;
use std::io;

pub use crash::CrashKv;
pub use sled::{FatalErrorHandler, SledKv};

/// Maximum size of a value. With larger values, sled 0.34 moves leaves of its tree into files that it never syncs.
pub const VALUE_BYTES_MAX: usize = 4096;

/// The number of changes at which writers end a batch, because sled holds a process-wide lock while it applies one.
///
/// The rows of one log entry must be written together, so their batch may be larger. Such a batch is limited by
/// [`ampora_fleet::state::limits::ROWS_MAX`] instead. The store never rejects a batch for its length, because every
/// node would then fail at the same entry.
pub const BATCH_OPS: usize = 2560;

/// One change in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets a key.
    Put(Vec<u8>, Vec<u8>),
    /// Removes a key.
    Remove(Vec<u8>),
}

/// A key with its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// An ordered map on a disk.
pub trait Kv: fmt::Debug + Send + Sync + 'static {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// Fails if the disk fails.
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// Returns up to `limit` pairs from `from` (inclusive) to `to` (exclusive), in key order.
    ///
    /// # Errors
    /// Fails if the disk fails.
    fn range(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Pair>>;

    /// Returns the last pair from `from` (inclusive) to `to` (exclusive).
    ///
    /// # Errors
    /// Fails if the disk fails.
    fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<Pair>>;

    /// Applies all changes or none. They are visible immediately and durable after the next [`Kv::flush`].
    ///
    /// # Errors
    /// Fails if the disk fails, or if a value is too large.
    fn batch(&self, ops: Vec<Op>) -> io::Result<()>;

    /// Waits until all previous changes are on the disk.
    ///
    /// # Errors
    /// Fails if the disk fails.
    fn flush(&self) -> io::Result<()>;
}

/// Rejects a batch that contains a value that is too large.
fn check_values(ops: &[Op]) -> io::Result<()> {
    let large = ops.iter().find_map(|op| match op {
        Op::Put(_, value) if value.len() > VALUE_BYTES_MAX => Some(value.len()),
        Op::Put(..) | Op::Remove(_) => None,
    });
    match large {
        Some(bytes) => Err(io::Error::other(format!("a value of {bytes} bytes is larger than {VALUE_BYTES_MAX}"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
