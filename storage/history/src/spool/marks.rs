//! Stores the *marks* of a spool: how far each stream is exported, and which events are *hidden* (logically deleted,
//! but still in their segment's file).
//!
//! There are two files, each with a length and an encoded [`Marks`]. A save overwrites the file that was not synced
//! last, so a crash leaves at least one of them intact. Overwriting needs no free space on most file systems.

use std::io;
use std::sync::Arc;

use ampora_storage::codec::{EnvelopeKind, decode, encode};
use serde::{Deserialize, Serialize};

use super::directory::{Directory, SpoolFile};
use super::format::{self, Fields};
use super::segment::DeletionCutoff;
use crate::event::StreamId;

/// A length above this is damaged. The codec encodes no value of more than 1 MiB.
const MARKS_BYTES_MAX: u32 = 2 * 1024 * 1024;

/// The export position of a stream. This type is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SentCursor {
    /// The sink has all events up to here.
    pub(super) confirmed_seq: u64,
    /// The events up to here were sent, but the sink may not have stored those after `confirmed_seq`.
    pub(super) attempted_seq: u64,
}

impl SentCursor {
    /// Returns whether an event may be on its way to the sink.
    pub(super) fn is_in_flight(self, seq: u64) -> bool {
        seq > self.confirmed_seq && seq <= self.attempted_seq
    }

    /// Returns whether any of the events from `first_seq` to `last_seq` may be on its way to the sink.
    pub(super) fn is_any_in_flight(self, first_seq: u64, last_seq: u64) -> bool {
        first_seq.max(self.confirmed_seq.saturating_add(1)) <= last_seq.min(self.attempted_seq)
    }
}

/// The content of a file. This type is stored.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Marks {
    /// Grows with each save.
    generation: u64,
    pub(super) sent: Vec<(StreamId, SentCursor)>,
    /// The stream and first number of each segment with hidden events.
    pub(super) hidden: Vec<(StreamId, u64, DeletionCutoff)>,
}

/// The two files.
#[derive(Debug)]
pub(super) struct MarkFiles {
    /// The file that was synced last, and the one to write next.
    files: [Arc<dyn SpoolFile>; 2],
    generation: u64,
}

impl MarkFiles {
    /// Opens or creates the files, and returns the newest intact marks.
    pub(super) fn open(directory: &dyn Directory) -> io::Result<(Self, Marks)> {
        let open = |name| directory.open(name, true);
        let mut files = [open("marks.0")?, open("marks.1")?];
        // Losing the marks loses no event: hidden events reappear, and the exporter reads its cursors from the sink.
        let [mut marks, other] = files.each_ref().map(|file| {
            read(&**file).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the marks of the history spool");
                Marks::default()
            })
        });
        if other.generation > marks.generation {
            files.reverse();
            marks = other;
        }
        files[0].sync()?;
        let generation = marks.generation;
        Ok((Self { files, generation }, marks))
    }

    /// Writes new marks. Until [`MarkFiles::sync`] is called, a crash may bring back earlier ones.
    pub(super) fn write(
        &mut self,
        sent: Vec<(StreamId, SentCursor)>,
        hidden: Vec<(StreamId, u64, DeletionCutoff)>,
    ) -> io::Result<()> {
        self.generation += 1;
        let marks = Marks { generation: self.generation, sent, hidden };
        let encoded = encode(EnvelopeKind::SpoolMarks, &marks)?;
        let length = u32::try_from(encoded.len()).map_err(io::Error::other)?;
        self.files[1].write(0, &[&length.to_be_bytes(), &encoded[..]].concat())
    }

    /// Waits until the marks are on the disk. Call this only after a successful write.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.files[1].sync()?;
        self.files.reverse();
        Ok(())
    }
}

/// Returns the marks in a file, or empty marks if it is empty or damaged.
fn read(file: &dyn SpoolFile) -> io::Result<Marks> {
    let length = format::read(file, 0, 4)?.and_then(|bytes| Fields(&bytes).u32());
    let length = length.filter(|length| *length <= MARKS_BYTES_MAX);
    let bytes = format::read(file, 4, length.unwrap_or(0) as usize)?;
    Ok(decode(EnvelopeKind::SpoolMarks, &bytes.unwrap_or_default()).unwrap_or_default())
}
