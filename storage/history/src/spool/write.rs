//! Appends events to the spool and flushes them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ampora_time::WallTime;

use super::draft::{Draft, Numbered};
use super::format::SegmentName;
use super::open::{Spool, WriteState};
use super::segment::Segment;
use crate::event::{DOCUMENT_BYTES_MAX, Document, EVENT_BYTES_MAX, Event};

/// The number of events at which a segment is full, whatever its size. It limits the index in memory to 2 MiB.
const SEGMENT_EVENTS: u32 = 30_000;

impl Spool {
    /// Appends events to the current stream, in order. They can be read after [`Spool::flush`]. A crash before the
    /// flush may lose events, but only from the end of the stream.
    ///
    /// `documents` holds the documents that `events` refer to. The caller should pass them every time, because each
    /// segment has its own copy. A document that no event refers to is ignored.
    ///
    /// # Errors
    /// Fails without changing anything if an event or document exceeds its size limit, or if a document is empty. If
    /// the disk fails, all events that are not flushed are discarded, and the next events take their numbers.
    pub fn append(&self, events: &[Event], documents: &[Document]) -> io::Result<()> {
        check_sizes(events, documents)?;
        let mut by_hash = BTreeMap::new();
        by_hash.extend(documents.iter().map(|document| (document.hash, document)));
        let document = |event: &Event| by_hash.get(&event.document?).copied();
        let mut writer = self.writer.lock();
        let events: Vec<Numbered<'_>> = (writer.last_appended_seq + 1..)
            .zip(events)
            .map(|(seq, event)| Numbered { seq, event, document: document(event) })
            .collect();
        let Some(first) = events.first() else { return Ok(()) };
        let Some(last) = events.last() else { return Ok(()) };
        let (name, draft) = self.draft_with_room(&mut writer, first.seq)?;
        draft.append(&events).inspect_err(|_| self.discard_unflushed(&mut writer))?;
        writer.last_appended_seq = last.seq;
        let summary = draft.summary();
        let times = events.iter().map(|numbered| numbered.event.at);
        self.update(name, |segment| {
            segment.live_events += summary.events - segment.summary.events;
            segment.live_oldest_at = times.fold(segment.live_oldest_at, WallTime::min);
            segment.summary = summary;
        });
        Ok(())
    }

    /// Returns the draft of the current stream, if it has one.
    pub(super) fn current_draft(&self) -> Option<(SegmentName, Arc<Draft>)> {
        let segments = self.segments.read();
        let last = segments.iter().rfind(|segment| segment.name.stream == self.current)?;
        Some((last.name, last.draft.clone()?))
    }

    /// Returns the draft to append to. Starts a new one if there is none or if it is full.
    fn draft_with_room(&self, writer: &mut WriteState, first_seq: u64) -> io::Result<(SegmentName, Arc<Draft>)> {
        if let Some((name, draft)) = self.current_draft() {
            let summary = draft.summary();
            let is_full = summary.file_bytes() >= self.limits.segment_bytes || summary.events >= SEGMENT_EVENTS;
            if !is_full || summary.events == 0 {
                return Ok((name, draft));
            }
            self.seal(writer)?;
        }
        let name = SegmentName { ordinal: self.current_ordinal, first_seq, stream: self.current };
        writer.is_directory_changed = true;
        let draft = Arc::new(Draft::create(&*self.directory, &name.file_name())?);
        let mut segments = self.segments.write();
        let at = segments.partition_point(|segment| segment.name < name);
        segments.insert(at, Segment::new(name, draft.summary(), Some(draft.clone())));
        Ok((name, draft))
    }

    /// Flushes and seals the draft of the current stream, if it has one.
    pub(super) fn seal(&self, writer: &mut WriteState) -> io::Result<()> {
        self.flush_locked(writer)?;
        if let Some((name, draft)) = self.current_draft() {
            draft.seal()?;
            self.update(name, |segment| segment.draft = None);
        }
        Ok(())
    }

    /// Waits until all previous events are on the disk. Returns the number of the last one.
    ///
    /// # Errors
    /// Fails if the disk fails. The events that were not flushed before are then discarded.
    pub fn flush(&self) -> io::Result<u64> {
        self.flush_locked(&mut self.writer.lock())?;
        Ok(self.flushed())
    }

    pub(super) fn flush_locked(&self, writer: &mut WriteState) -> io::Result<()> {
        if writer.last_appended_seq > self.flushed()
            && let Some((_, draft)) = self.current_draft()
        {
            let synced = draft.file.sync().and_then(|()| self.sync_directory(writer));
            synced.inspect_err(|_| self.discard_unflushed(writer))?;
            let seq = writer.last_appended_seq;
            self.flushed_seq.store(seq, Ordering::Release);
        }
        Ok(())
    }

    /// Discards the events after the last flush. A later sync proves nothing about them, because the kernel reports
    /// a failed write only once. Their numbers can be used again, because nobody has read them.
    fn discard_unflushed(&self, writer: &mut WriteState) {
        writer.last_appended_seq = self.flushed();
        if let Some((name, draft)) = self.current_draft() {
            draft.discard_after(self.flushed());
            let summary = draft.summary();
            self.update(name, |segment| {
                segment.summary = summary;
                segment.live_events = summary.events;
                segment.live_oldest_at = summary.oldest_at;
            });
            // If the tail cannot be cut now, the next append tries again.
            if let Err(error) = draft.cut_tail().and(self.recount(writer, name)) {
                tracing::debug!(%error, "cannot clean up after a failed write of history");
            }
        }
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
