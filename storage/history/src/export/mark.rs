//! Remembers the position of the export from one run of a node to the next.
//!
//! A sink that goes back loses its newest events first. The position of the last export is therefore enough to notice that, even
//! if the node was restarted meanwhile, and its spool has nothing left of that stream.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::spool::Stream;

/// The stream from which events were last exported, and the cursor that the sink has confirmed for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportMark {
    pub(super) stream: Stream,
    pub(super) cursor: u64,
}

impl ExportMark {
    /// The name of the file in the data directory.
    pub const FILE_NAME: &str = "history-export.json";

    /// Reads the mark. Returns `None` if the node has never reached a sink.
    ///
    /// # Errors
    /// Fails if the file is unreadable or damaged.
    pub fn load(data_dir: &Path) -> io::Result<Option<Self>> {
        match std::fs::read(data_dir.join(Self::FILE_NAME)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the file durably.
    ///
    /// # Errors
    /// Fails if the disk is full or cannot be written.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        ampora_files::replace(&data_dir.join(Self::FILE_NAME), &serde_json::to_vec(self)?)
    }
}
