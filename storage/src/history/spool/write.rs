//! Appends events to the spool and flushes them.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;

use ampora_raft::ids::BodyHash;

use super::change::{LocatedEvent, SpoolBatch};
use super::keys::EventLocation;
use super::open::Spool;
use crate::codec::{EnvelopeKind, encode};
use crate::history::event::{DOCUMENT_BYTES_MAX, Document, EVENT_BYTES_MAX, Event};

impl Spool {
    /// Appends events to the current stream, in order. They can be read after [`Spool::flush`]. A crash before the
    /// flush may lose events, but only from the end of the stream.
    ///
    /// `documents` holds the documents that `events` refer to, if the caller has them. One that is already stored is
    /// not written again, and one that no event refers to is ignored.
    ///
    /// # Errors
    /// Fails without adding anything if an event or document exceeds its size limit, or if a document is empty. Also
    /// fails if the store fails, in which case some of the events may have been added.
    pub fn append(&self, events: &[Event], documents: &[Document]) -> io::Result<()> {
        check_sizes(events, documents)?;
        let documents: BTreeMap<BodyHash, &Document> = documents
            .iter()
            .map(|document| (document.hash, document))
            .collect();
        let mut writer = self.writer.lock();
        let mut batch = SpoolBatch::new(self, &writer);
        let mut seq = writer.last_appended_seq;
        for event in events {
            let encoded = encode(EnvelopeKind::SpooledEvent, event)?;
            let mut document = None;
            if let Some(hash) = event.document
                && !batch.has_document(hash)?
            {
                document = documents.get(&hash).copied();
            }
            let ops = SpoolBatch::ops_needed(encoded.len(), document.map(|it| it.body.len()));
            if batch.would_overflow(ops) {
                batch.commit(&mut writer)?;
                writer.last_appended_seq = seq;
            }
            seq += 1;
            let located = LocatedEvent {
                location: EventLocation {
                    ordinal: self.current_ordinal,
                    seq,
                },
                stream: self.current.id,
                event,
                bytes: encoded.len(),
            };
            batch.add(&located, &encoded, document)?;
        }
        batch.commit(&mut writer)?;
        writer.last_appended_seq = seq;
        Ok(())
    }

    /// Waits until all previous events are on the disk. Returns the number of the last one.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn flush(&self) -> io::Result<u64> {
        let appended = self.writer.lock().last_appended_seq;
        self.kv.flush()?;
        self.flushed.fetch_max(appended, Ordering::AcqRel);
        Ok(self.flushed())
    }
}

fn check_sizes(events: &[Event], documents: &[Document]) -> io::Result<()> {
    let largest = events.iter().map(|event| event.body.len()).max();
    if let Some(bytes) = largest.filter(|bytes| *bytes > EVENT_BYTES_MAX) {
        return Err(invalid_size_error(format!("an event of {bytes} bytes")));
    }
    let mut sizes = documents.iter().map(|document| document.body.len());
    if let Some(bytes) = sizes.find(|bytes| *bytes == 0 || *bytes > DOCUMENT_BYTES_MAX) {
        return Err(invalid_size_error(format!("a document of {bytes} bytes")));
    }
    Ok(())
}

fn invalid_size_error(what: String) -> io::Error {
    let message = format!("{what} cannot be stored in history");
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
