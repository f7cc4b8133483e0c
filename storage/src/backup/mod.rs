//! Backups: the complete state of a fleet at one log index, as a file or stream with checksums.
//!
//! ```text
//! "ampora backup\r\n\x1a"  format u32
//! 'H' length u32  envelope(Header)
//! 'R' length u32  envelope([(key, envelope(Row))])     repeated
//! 'E' length u32  envelope(End)                        last chunk
//! ```
//!
//! Numbers are big-endian. An envelope is a value that [`crate::codec`] has encoded, with a checksum. The end chunk
//! holds the number of rows of each kind and the SHA-256 of all preceding bytes. A reader never allocates memory based
//! on an unchecked length.

mod export;
mod read;
#[cfg(test)]
mod tests;
mod version_0_4;
mod write;

use std::collections::BTreeMap;
use std::io;

use ampora_fleet::rows::RowKey;
use ampora_fleet::state::{Feature, Fleet};
use ampora_ids::{KeyId, NodeId};
use ampora_time::{FleetTime, WallTime};
use bytes::Bytes;
pub use export::{ConfigBodyRemoved, export};
pub use read::Reader;
use serde::{Deserialize, Serialize};
pub use write::Writer;

use crate::format::MIGRATION_STEPS;

/// The first bytes of a backup. The control characters detect a transfer that converted line endings.
const MAGIC: [u8; 16] = *b"ampora backup\r\n\x1a";

/// The format that this program writes. It also reads that of version 0.4.0.
pub const FORMAT: u32 = 3;

/// Maximum total size of the rows in one chunk. A larger row gets a chunk of its own.
const CHUNK_BYTES: usize = 256 * 1024;

/// Maximum size of an envelope. The codec never produces a larger one.
const ENVELOPE_BYTES_MAX: usize = 1024 * 1024 + 64;

/// Length of a chunk's tag and length field.
const CHUNK_PREFIX_BYTES: usize = 5;

/// The type of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tag {
    Head,
    Rows,
    End,
}

impl Tag {
    fn byte(self) -> u8 {
        match self {
            Self::Head => b'H',
            Self::Rows => b'R',
            Self::End => b'E',
        }
    }
}

/// Describes the origin of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The name of the backup.
    pub id: String,
    /// The lineage of the cluster: the random ID of its log, which changes with each restore.
    pub lineage: u128,
    /// The index of the last applied log entry.
    pub applied_index: u64,
    /// The fleet time (the replicated monotonic clock) at that entry.
    pub fleet_time: FleetTime,
    /// The wall time at which the copy was made, for display.
    pub created_at: WallTime,
    /// The node that made the copy.
    pub node: NodeId,
    /// The version of the program that wrote the backup.
    pub version: String,
    /// The feature level that a program needs to read the backup.
    pub feature_level: u16,
}

impl Header {
    /// Describes a backup that `node` makes of the fleet at `applied_index`.
    pub fn new(id: String, fleet: &Fleet, applied_index: u64, node: NodeId, wall_time: WallTime) -> Self {
        let meta = fleet.meta();
        Self {
            id,
            lineage: meta.lineage,
            applied_index,
            fleet_time: meta.fleet_time,
            created_at: wall_time,
            node,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: meta.feature_level,
        }
    }
}

/// A row as it is stored in a chunk.
#[derive(Debug, Serialize, Deserialize)]
struct StoredRow {
    key: Bytes,
    row: Bytes,
}

/// The content of the end chunk.
#[derive(Debug, Serialize, Deserialize)]
struct EndChunk {
    chunks: u64,
    /// Number of rows by the first byte of their keys.
    rows: Vec<(u8, u64)>,
    sha256: [u8; 32],
}

/// A summary of a complete backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Number of chunks with rows.
    pub chunks: u64,
    /// Number of rows by kind, in the order of their keys.
    pub rows: Vec<(&'static str, u64)>,
    /// Total size in bytes.
    pub bytes: u64,
    /// SHA-256 of everything before the end chunk.
    pub sha256: [u8; 32],
    /// The secrets key that a restored node needs, if the cluster had one.
    pub secrets_key: Option<KeyId>,
}

/// The reason why a backup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file does not start like a backup.
    #[error("it is not a backup of ampora")]
    NotABackup,
    /// The backup is older than a finalized version 0.4.0.
    #[error("it has an older format that this program cannot read: {MIGRATION_STEPS}")]
    RetiredFormat,
    /// A backup of version 0.4.0 holds something that this version cannot take over unchanged.
    #[error("it cannot be converted from version 0.4.0. Resolve this there, and save a new backup:\n  {}", .obstacles.join("\n  "))]
    NotConvertible {
        /// Each names an object, and says what to do with it.
        obstacles: Vec<String>,
    },
    /// The backup has a newer format.
    #[error("it has backup format {found}, this program reads up to {FORMAT}: use a newer ampora")]
    NewerFormat {
        /// The format version of the backup.
        found: u32,
    },
    /// The backup needs a newer program.
    #[error(
        "it was written by ampora {version} at feature level {found}, this program knows up to {}: \
         use a newer ampora",
        Feature::newest_level()
    )]
    NewerFeatureLevel {
        /// The feature level of the backup.
        found: u16,
        /// The version of the program that wrote it.
        version: String,
    },
    /// The backup ends too early.
    #[error("it ends at byte {offset}, before its end mark: it is incomplete")]
    Truncated {
        /// The position at which it ends.
        offset: u64,
    },
    /// The content differs from what was written.
    #[error("it is damaged at byte {offset}: {what}")]
    Damaged {
        /// The start of the damaged part.
        offset: u64,
        /// A description of the damage.
        what: String,
    },
    /// The backup could not be read.
    #[error("it cannot be read at byte {offset}")]
    Read {
        /// The position of the failure.
        offset: u64,
        source: io::Error,
    },
}

/// The display name and the number of rows of each kind, by the number of the kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RowCounts(BTreeMap<u8, (&'static str, u64)>);

impl RowCounts {
    fn add(&mut self, key: &RowKey) {
        // In a summary, the row with the fleet's identity is listed as "head".
        let name = if *key == RowKey::Meta { "head" } else { key.kind().name };
        self.0.entry(key.kind().number).or_insert((name, 0)).1 += 1;
    }

    fn by_key_prefix(&self) -> Vec<(u8, u64)> {
        let counts = self.0.iter();
        counts.map(|(kind, (_, count))| (*kind, *count)).collect()
    }

    fn by_name(&self) -> Vec<(&'static str, u64)> {
        self.0.values().copied().collect()
    }
}
