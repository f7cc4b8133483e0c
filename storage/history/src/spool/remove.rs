//! Removes events that are exported or too old, and rewrites and deletes segments.

use std::io;
use std::sync::atomic::Ordering;

use ampora_time::WallTime;

use super::draft::{Draft, Numbered};
use super::format::{Entry, SegmentName, Summary};
use super::open::{Spool, WriteState, position};
use super::segment::{Reader, Segment};
use super::shrink::ShrinkState;
use crate::event::StreamId;

/// The name of a segment while it is rewritten.
pub(super) const REWRITE_FILE: &str = "rewrite.new";

/// Maximum number of segments that one call of [`Spool::trim`] examines.
const TRIM_SEGMENTS_MAX: usize = 8;

/// Number of events that a rewrite copies at a time.
const EVENTS_PER_COPY: usize = 16;

/// The result of a removal step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovalResult {
    /// Number of removed events.
    pub events: u64,
    /// Whether another step may remove more.
    pub more: bool,
}

/// The numbers of the intact events that a rewrite has removed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Removed {
    /// Events that the sink has stored.
    pub(super) exported_events: u64,
    /// Events that no sink has.
    pub(super) lost_events: u64,
}

impl Spool {
    /// Removes the events of a stream up to `upto`, because they are stored elsewhere. A crash may bring them back.
    /// One call examines up to eight segments. A stream other than the current one disappears with its last event.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn trim(&self, stream: StreamId, upto: u64) -> io::Result<RemovalResult> {
        let upto = upto.min(self.last_readable_seq(stream));
        let names = self.names(&|segment| {
            segment.name.stream.id == stream && segment.name.first_seq <= upto && segment.hidden.upto_seq < upto
        });
        let mut removed = RemovalResult::default();
        if names.is_empty() {
            return Ok(removed);
        }
        let mut writer = self.writer.lock();
        for &name in names.iter().take(TRIM_SEGMENTS_MAX) {
            let mut previous_upto = 0;
            self.update(name, |segment| {
                previous_upto = segment.hidden.upto_seq;
                segment.hidden.upto_seq = previous_upto.max(upto);
            });
            // after an error, the next call must select the segment again
            let undo = |_: &io::Error| self.update(name, |segment| segment.hidden.upto_seq = previous_upto);
            removed.events += self.recount(&mut writer, name).inspect_err(undo)?;
        }
        removed.more = names.len() > TRIM_SEGMENTS_MAX;
        self.save_marks(&mut writer, false)?;
        Ok(removed)
    }

    /// Removes the events that are older than `before`, regardless of their sequence numbers.
    ///
    /// The first call hides (logically deletes) them all. Each call then recounts the events of one segment, or
    /// rewrites one that has had expired events for [`expired_ms_max`](super::SpoolLimits::expired_ms_max), if the disk
    /// has room.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn expire(&self, before: WallTime) -> io::Result<RemovalResult> {
        let mut writer = self.writer.lock();
        // Seal the draft first, so that the cutoff does not hide later events, which may be older if the clock is set
        // back.
        let draft = self.current_draft();
        let sealed = match draft.filter(|(_, draft)| draft.summary().oldest_at < before) {
            Some(_) => self.seal(&mut writer),
            None => Ok(()),
        };
        let appendable = self.current_draft().map(|(name, _)| name);
        for segment in self.segments.write().iter_mut() {
            if segment.live_oldest_at < before && Some(segment.name) != appendable {
                segment.hidden.before = segment.hidden.before.max(before);
            }
        }
        let uncounted = self.names(&|segment| segment.live_oldest_at < segment.hidden.before);
        if let Some(&name) = uncounted.first() {
            let events = self.recount(&mut writer, name)?;
            self.save_marks(&mut writer, false)?;
            return Ok(RemovalResult { events, more: true });
        }
        sealed?;
        let due_at = before - self.limits.expired_ms_max;
        let due = self.names(&|segment| segment.summary.oldest_at < due_at.min(segment.hidden.before));
        let more = match due.first() {
            Some(&name) => self.rewrite(&mut writer, name, &|_, _| true)?.is_some(),
            None => false,
        };
        self.sync_directory(&mut writer)?;
        Ok(RemovalResult { events: 0, more })
    }

    /// Counts the live events of a segment, and deletes it if there are none. Returns by how much the count fell.
    pub(super) fn recount(&self, writer: &mut WriteState, name: SegmentName) -> io::Result<u64> {
        let Some(reader) = self.reader(name)? else {
            return Ok(0);
        };
        let summary = reader.segment.summary;
        let hidden = reader.segment.hidden;
        let mut live = Summary::default();
        if hidden.upto_seq < name.first_seq && hidden.before <= summary.oldest_at {
            live = summary;
        } else if hidden.upto_seq < summary.last_seq && hidden.before <= summary.newest_at {
            reader.for_each(&mut |_, entry| live.add(entry))?;
        }
        if live.events == 0 {
            self.delete(writer, name)?;
        }
        self.update(name, |segment| {
            segment.live_events = live.events;
            segment.live_oldest_at = live.oldest_at;
        });
        Ok(reader.segment.live_events.saturating_sub(live.events).into())
    }

    pub(super) fn delete(&self, writer: &mut WriteState, name: SegmentName) -> io::Result<()> {
        writer.is_directory_changed = true;
        self.directory.remove(&name.file_name())?;
        self.segments.write().retain(|segment| segment.name != name);
        self.removals.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Atomically replaces a segment by one that has only the live, intact events that `keep` accepts or that are in
    /// flight. `keep` receives the row and the entry of an event. If no event remains, deletes the segment.
    ///
    /// Returns `None` if the disk has no room for the copy. The change is durable once the directory is synced.
    pub(super) fn rewrite(
        &self,
        writer: &mut WriteState,
        name: SegmentName,
        keep: &dyn Fn(u32, &Entry) -> bool,
    ) -> io::Result<Option<Removed>> {
        self.flush_locked(writer)?;
        let mut removed = Removed::default();
        let Some(reader) = self.reader(name)? else {
            return Ok(Some(removed));
        };
        let sent = writer.sent(name.stream.id);
        let mut lost = Summary::default();
        let (kept, mut damaged) = reader.select(&mut |row, entry| {
            let is_kept = keep(row, entry) || sent.is_in_flight(entry.seq);
            removed.exported_events += u64::from(!is_kept && entry.seq <= sent.confirmed_seq);
            if !is_kept && entry.seq > sent.confirmed_seq {
                lost.add(entry);
            }
            is_kept
        })?;
        if kept.is_empty() {
            self.delete(writer, name)?;
        } else if self.directory.has_room(reader.segment.summary.file_bytes()) {
            let copied = self.replace(writer, &reader, &kept);
            let copied = copied.inspect_err(|_| drop(self.directory.remove(REWRITE_FILE)))?;
            damaged += kept.len() as u64 - u64::from(copied);
        } else {
            return Ok(None);
        }
        if lost.events > 0 {
            removed.lost_events = lost.events.into();
            writer.note_loss(lost.oldest_at, lost.newest_at);
        }
        if damaged > 0 {
            writer.note_loss(reader.segment.summary.oldest_at, reader.segment.summary.newest_at);
            let file = name.file_name();
            tracing::warn!(file, events = damaged, "removed damaged events from history");
            writer.unreported.damaged_events += damaged;
        }
        Ok(Some(removed))
    }

    /// Replaces a segment by a copy of some of its events. Returns how many of them were intact.
    fn replace(&self, writer: &mut WriteState, reader: &Reader, kept: &[Entry]) -> io::Result<u32> {
        let name = reader.segment.name;
        let draft = self.copy(reader, kept)?;
        let summary = draft.summary();
        if summary.events == 0 {
            self.directory.remove(REWRITE_FILE)?;
            return self.delete(writer, name).map(|()| 0);
        }
        draft.seal()?;
        writer.is_directory_changed = true;
        let mut segments = self.segments.write();
        self.directory.rename(REWRITE_FILE, &name.file_name())?;
        if let Some(at) = position(&segments, name) {
            // Keep the cutoffs of hidden events, because a crash may still bring the old file back.
            segments[at] = Segment { hidden: reader.segment.hidden, ..Segment::new(name, summary, None) };
        }
        self.removals.fetch_add(1, Ordering::AcqRel);
        // a collapse in progress refers to the rows of the old file
        writer.shrinking = ShrinkState::Idle;
        Ok(summary.events)
    }

    fn copy(&self, reader: &Reader, entries: &[Entry]) -> io::Result<Draft> {
        let draft = Draft::create(&*self.directory, REWRITE_FILE)?;
        let mut events = Vec::new();
        for (at, entry) in entries.iter().enumerate() {
            let mut document = None;
            if let Some(event) = reader.event(entry)? {
                if let Some(hash) = event.document
                    && !draft.index.read().documents.contains_key(&hash)
                {
                    document = reader.document(hash)?;
                }
                events.push((entry.seq, event));
            }
            // A document is written at once with the last event, so that only one is in memory.
            if document.is_some() || events.len() == EVENTS_PER_COPY || at + 1 == entries.len() {
                let mut numbered: Vec<Numbered<'_>> =
                    events.iter().map(|(seq, event)| Numbered { seq: *seq, event, document: None }).collect();
                if let Some(last) = numbered.last_mut() {
                    last.document = document.as_ref();
                }
                draft.append(&numbered)?;
                events.clear();
            }
        }
        Ok(draft)
    }
}
