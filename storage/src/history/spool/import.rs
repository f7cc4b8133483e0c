//! Imports the spool of Ampora 0.1 and 0.2, which was a sled database.
//!
//! Only these of its keys are needed. Numbers are big-endian, and all values except the last are split into parts.
//!
//! ```text
//! s ordinal       a stream                 d hash      the text of a document
//! e ordinal seq   an event                 x ordinal   the last confirmed and the last sent event
//! ```

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use ampora_raft::ids::{BodyHash, NodeId};

use super::directory::Directory;
use super::format::Fields;
use super::marks::SentCursor;
use super::open::{Spool, SpoolLimits, Stream};
use crate::codec::{EnvelopeKind, decode};
use crate::history::event::{Document, Event, StreamId};
use crate::kv::{Kv, SledKv};
use crate::parts;

/// Imports the sled database in `path`, if there is one, and then deletes its files. Call this before [`Spool::open`].
/// Returns the number of damaged events that were skipped.
///
/// # Errors
/// Fails in the same cases as [`import`], or if the files cannot be deleted. The call can then be repeated.
pub fn import_sled(path: &Path, directory: Arc<dyn Directory>, limits: SpoolLimits) -> io::Result<u64> {
    let database = path.join("db");
    let mut damaged = 0;
    if database.try_exists()? {
        tracing::info!("converting the history spool of an earlier version");
        let kv = SledKv::open(path, Arc::new(|_| {}))?;
        damaged = import(&kv, directory, limits)?;
        drop(kv);
        // This file goes first, so that an incomplete database is never opened.
        fs::remove_file(database)?;
        File::open(path)?.sync_all()?;
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        match entry.file_name().to_str().unwrap_or_default() {
            "blobs" => fs::remove_dir_all(entry.path())?,
            name if name == "conf" || name.starts_with("snap.") => fs::remove_file(entry.path())?,
            _ => {}
        }
    }
    Ok(damaged)
}

/// Durably adds the streams of an old spool to the spool in `directory`, with their events, documents and export
/// cursors. It continues where an earlier call has stopped.
///
/// Damaged records are logged and skipped. Returns the number of events that are lost because of them.
///
/// # Errors
/// Fails if the disk fails or is nearly full, or if the keys of the old spool cannot be listed.
pub fn import(kv: &dyn Kv, directory: Arc<dyn Directory>, limits: SpoolLimits) -> io::Result<u64> {
    // nothing is appended to this stream
    let mut spool = Spool::open(directory, NodeId(0), StreamId(0), limits)?;
    if !spool.names(&|segment| !segment.is_loaded).is_empty() {
        // the point at which an earlier import has stopped is unknown
        return Err(io::Error::other("a history file cannot be read"));
    }
    let mut damaged = 0;
    parts::walk_keys(kv, b"s", b"t", |key| {
        let Some(ordinal) = key.get(1..5) else {
            return Ok(());
        };
        let stream: Option<Stream> = read(kv, key, |value| decode(EnvelopeKind::HistoryStream, value))?;
        let Some(stream) = stream else {
            // events cannot be stored without the ID of their stream
            return walk_events(kv, ordinal, 1, |_| {
                damaged += 1;
                Ok(())
            });
        };
        spool.resume(stream);
        damaged += spool.import_stream(kv, ordinal)?;
        Ok(())
    })?;
    Ok(damaged)
}

impl Spool {
    /// Makes `stream` the current stream, and continues after its last event if it has any.
    fn resume(&mut self, stream: Stream) {
        let segments = self.segments.get_mut();
        let next_ordinal = segments.last().map_or(0, |last| last.name.ordinal + 1);
        let last = segments.iter().rfind(|it| it.name.stream == stream);
        let seq = last.map_or(0, |last| last.summary.last_seq);
        self.current = stream;
        self.current_ordinal = last.map_or(next_ordinal, |last| last.name.ordinal);
        *self.flushed.get_mut() = seq;
        self.writer.get_mut().last_appended_seq = seq;
    }

    /// Returns the number of damaged events.
    fn import_stream(&self, kv: &dyn Kv, ordinal: &[u8]) -> io::Result<u64> {
        let mut writer = self.writer.lock();
        // The cursor goes first, so that no event in flight is ever without it.
        if let Some(value) = kv.get(&[b"x", ordinal].concat())? {
            let (mut fields, known) = (Fields(&value), writer.sent(self.current.id));
            if let (Some(confirmed), Some(attempted)) = (fields.u64(), fields.u64()) {
                let sent =
                    SentCursor { confirmed: confirmed.max(known.confirmed), attempted: attempted.max(known.attempted) };
                writer.set_sent(self.current.id, sent);
                self.save_marks(&mut writer, true)?;
            } else {
                tracing::warn!("skipping a damaged export cursor of an earlier version");
            }
        }
        let mut damaged = 0;
        walk_events(kv, ordinal, self.flushed() + 1, |key| {
            let seq = key.get(5..).and_then(|seq| Fields(seq).u64());
            let event: Option<Event> = read(kv, key, |value| decode(EnvelopeKind::SpooledEvent, value))?;
            let (Some(seq), Some(event)) = (seq, event) else {
                damaged += 1;
                return Ok(());
            };
            let document = event.document.map(|hash| document(kv, hash));
            let document = document.transpose()?.flatten();
            if !self.directory.has_room(0) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.append_numbered(&mut writer, &[(seq, &event, document.as_ref())])
        })?;
        self.seal(&mut writer)?;
        Ok(damaged)
    }
}

/// Calls `visit` with the key of each event of a stream, starting at the number `first_seq`.
fn walk_events(
    kv: &dyn Kv,
    ordinal: &[u8],
    first_seq: u64,
    visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let from = [b"e", ordinal, &first_seq.to_be_bytes()].concat();
    let to = [b"e", ordinal, &[0xff; 9]].concat();
    parts::walk_keys(kv, &from, &to, visit)
}

fn document(kv: &dyn Kv, hash: BodyHash) -> io::Result<Option<Document>> {
    read(kv, &[b"d", &hash.0[..]].concat(), |text| {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let body = str::from_utf8(text).map_err(invalid)?.into();
        Ok(Document { hash, body })
    })
}

/// Reads and parses a value. Returns `None` if it is missing or damaged.
fn read<T>(kv: &dyn Kv, key: &[u8], parse: impl FnOnce(&[u8]) -> io::Result<T>) -> io::Result<Option<T>> {
    match parts::get(kv, key).and_then(|value| value.as_deref().map(parse).transpose()) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(%error, "skipping a damaged history record of an earlier version");
            Ok(None)
        }
        result => result,
    }
}
