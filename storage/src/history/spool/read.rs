//! Reads events in the order of their stream.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use ampora_raft::ids::BodyHash;

use super::keys::{self, EventLocation};
use super::open::Spool;
use crate::codec::{EnvelopeKind, decode};
use crate::history::event::{Document, Event, SpooledEvent, StreamId};
use crate::parts;

/// A range of a stream, with the documents that it refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The events, sorted by number.
    pub events: Vec<SpooledEvent>,
    /// The documents that the events refer to, without duplicates. Documents that are not stored are left out.
    pub documents: Vec<Document>,
}

impl Spool {
    /// Returns flushed events of a stream after the number `after`: up to `events_max` events and `bytes_max` bytes,
    /// but at least one. The result is empty for an unknown stream.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn read(
        &self,
        stream: StreamId,
        after: u64,
        events_max: usize,
        bytes_max: usize,
    ) -> io::Result<Vec<SpooledEvent>> {
        Ok(self
            .page(stream, after, events_max, bytes_max, false)?
            .events)
    }

    /// Like [`Spool::read`], but also returns the documents. Their size counts towards `bytes_max`.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn read_with_documents(
        &self,
        stream: StreamId,
        after: u64,
        events_max: usize,
        bytes_max: usize,
    ) -> io::Result<Page> {
        self.page(stream, after, events_max, bytes_max, true)
    }

    fn page(
        &self,
        stream: StreamId,
        after: u64,
        events_max: usize,
        bytes_max: usize,
        with_documents: bool,
    ) -> io::Result<Page> {
        let mut page = Page::default();
        let Some(ordinal) = self.ordinal_of(stream)? else {
            return Ok(page);
        };
        let end = self.last_readable_seq(ordinal);
        if events_max == 0 || after >= end {
            return Ok(page);
        }
        let from = keys::event_key(EventLocation {
            ordinal,
            seq: after + 1,
        });
        let to = keys::event_key(EventLocation {
            ordinal,
            seq: end + 1,
        });
        let mut bytes = 0;
        let mut included_documents = BTreeSet::new();
        let _no_removals = self.removal_lock.read();
        parts::walk(&*self.kv, &from, &to, |key, value| {
            let location = keys::event_location(key)?;
            let event: Event = decode(EnvelopeKind::SpooledEvent, &value)?;
            bytes += value.len();
            let mut document = None;
            if let (true, Some(hash)) = (with_documents, event.document)
                && !included_documents.contains(&hash)
            {
                document = self.load_document(hash)?;
                bytes += document.as_ref().map_or(0, |it| it.body.len());
            }
            if bytes > bytes_max && !page.events.is_empty() {
                return Ok(false);
            }
            included_documents.extend(event.document);
            page.documents.extend(document);
            page.events.push(SpooledEvent {
                seq: location.seq,
                event,
            });
            Ok(page.events.len() < events_max)
        })?;
        Ok(page)
    }

    /// Returns a document.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn document(&self, hash: BodyHash) -> io::Result<Option<Document>> {
        let _no_removals = self.removal_lock.read();
        self.load_document(hash)
    }

    fn load_document(&self, hash: BodyHash) -> io::Result<Option<Document>> {
        let Some(text) = parts::get(&*self.kv, &keys::document_key(hash))? else {
            return Ok(None);
        };
        let body = String::from_utf8(text)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(Some(Document {
            hash,
            body: Arc::from(body),
        }))
    }

    /// Returns an event.
    pub(super) fn event(&self, location: EventLocation) -> io::Result<Option<Event>> {
        let _no_removals = self.removal_lock.read();
        Ok(self.event_with_size(location)?.map(|(event, _)| event))
    }

    /// Returns an event and its stored size.
    pub(super) fn event_with_size(
        &self,
        location: EventLocation,
    ) -> io::Result<Option<(Event, usize)>> {
        let Some(encoded) = parts::get(&*self.kv, &keys::event_key(location))? else {
            return Ok(None);
        };
        Ok(Some((
            decode(EnvelopeKind::SpooledEvent, &encoded)?,
            encoded.len(),
        )))
    }
}
