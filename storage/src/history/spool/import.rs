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
///
/// # Errors
/// Fails in the same cases as [`import`], or if the files cannot be deleted. The call can then be repeated.
pub fn import_sled(
    path: &Path,
    directory: Arc<dyn Directory>,
    limits: SpoolLimits,
) -> io::Result<()> {
    let database = path.join("db");
    if database.try_exists()? {
        tracing::info!("converting the history spool of an earlier version");
        let kv = SledKv::open(path, Arc::new(|_| {}))?;
        import(&kv, directory, limits)?;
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
    Ok(())
}

/// Durably adds the streams of an old spool to the spool in `directory`, with their events, documents and export
/// cursors. It continues where an earlier call has stopped.
///
/// # Errors
/// Fails if the disk fails or is nearly full, or if the old spool is damaged.
pub fn import(kv: &dyn Kv, directory: Arc<dyn Directory>, limits: SpoolLimits) -> io::Result<()> {
    // nothing is appended to this stream
    let mut spool = Spool::open(directory, NodeId(0), StreamId(0), limits)?;
    parts::walk(kv, b"s", b"t", |key, value| {
        let ordinal = key.get(1..5).ok_or_else(damaged)?;
        spool.resume(decode(EnvelopeKind::HistoryStream, &value)?);
        spool.import_stream(kv, ordinal).map(|()| true)
    })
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

    fn import_stream(&self, kv: &dyn Kv, ordinal: &[u8]) -> io::Result<()> {
        let mut writer = self.writer.lock();
        // The cursor goes first, so that no event in flight is ever without it.
        if let Some(value) = kv.get(&[b"x", ordinal].concat())? {
            let (mut fields, known) = (Fields(&value), writer.sent(self.current.id));
            let sent = SentCursor {
                confirmed: fields.u64().ok_or_else(damaged)?.max(known.confirmed),
                attempted: fields.u64().ok_or_else(damaged)?.max(known.attempted),
            };
            writer.set_sent(self.current.id, sent);
            self.save_marks(&mut writer, true)?;
        }
        let from = [b"e", ordinal, &(self.flushed() + 1).to_be_bytes()].concat();
        let to = [b"e", ordinal, &[0xff; 9]].concat();
        parts::walk(kv, &from, &to, |key, value| {
            let seq = key.get(5..).and_then(|seq| Fields(seq).u64());
            let event: Event = decode(EnvelopeKind::SpooledEvent, &value)?;
            let document = event.document.map(|hash| document(kv, hash));
            let document = document.transpose()?.flatten();
            if !self.directory.has_room(0) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let numbered = (seq.ok_or_else(damaged)?, &event, document.as_ref());
            self.append_numbered(&mut writer, &[numbered])
                .map(|()| true)
        })?;
        self.seal(&mut writer)
    }
}

fn document(kv: &dyn Kv, hash: BodyHash) -> io::Result<Option<Document>> {
    let Some(text) = parts::get(kv, &[b"d", &hash.0[..]].concat())? else {
        return Ok(None);
    };
    let body = str::from_utf8(&text).map_err(|_| damaged())?.into();
    Ok(Some(Document { hash, body }))
}

fn damaged() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the history spool of an earlier version is damaged",
    )
}
