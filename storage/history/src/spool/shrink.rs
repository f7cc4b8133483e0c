//! Keeps a spool (the node's local history files) within its size limit.
//!
//! Depending on the policy, shrinking first *collapses* the spool: it removes all but the newest event per agent and
//! kind. If the spool is still too large, it removes the oldest segments.

use std::io;

use super::collapse::{Search, SegmentCursor};
use super::format::{SegmentName, Summary};
use super::marks::SentCursor;
use super::open::{Spool, WriteState};
use super::remove::Removed;
use crate::event::StreamId;

/// The number of failed steps at which shrinking starts to delete whole segments.
const FAILED_STEPS_MAX: u32 = 3;

/// Selects the events to keep in a spool that is too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShrinkPolicy {
    /// Keeps the last event of each agent and kind (by fence, then time). If the spool is still too large, removes
    /// the oldest events.
    ///
    /// Use this when the spool is exported, because collapsing keeps the latest state in the sink correct.
    Collapse,
    /// Removes the oldest events first. Use this when the spool is the only store of history.
    Oldest,
}

/// The result of a shrinking step. Each removed event is counted once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShrinkResult {
    /// Events that were removed because a later event of the same agent and kind exists.
    pub collapsed_events: u64,
    /// Events that were removed because they were the oldest.
    pub dropped_events: u64,
    /// Events that were removed after the sink had stored them. They are not lost, but the sink's latest state of an
    /// agent may not reflect them.
    pub exported_events: u64,
    /// Events that were found to be damaged and were removed since the last step.
    pub damaged_events: u64,
    /// Whether the spool is still too large.
    pub more: bool,
}

/// The progress of shrinking.
///
/// Shrinking starts when the spool exceeds its limit and stops at 7/8 of the limit, so that a full spool does not scan
/// all events for each new one.
#[derive(Debug, Default)]
pub(super) enum ShrinkState {
    /// Not started.
    #[default]
    Idle,
    /// Searching for superseded events.
    Searching(Search),
    /// Removing the superseded events from these segments, last one first.
    Collapsing(Vec<SegmentCursor>),
    /// Removing the segments after this one, except for the events that may be on their way to a sink.
    Dropping(Option<SegmentName>),
}

impl Spool {
    /// Announces that the events of a stream up to `upto` are about to be sent to a sink.
    ///
    /// Shrinking does not remove them until [`Spool::confirm_sent`] reports the result, so that no event is both stored
    /// in the sink and counted as lost. The announcement is durable when the function returns, because a crash may come
    /// before the sink responds.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn mark_sending(&self, stream: StreamId, upto: u64) -> io::Result<()> {
        let mut writer = self.writer.lock();
        let mut sent = writer.sent(stream);
        sent.attempted_seq = sent.attempted_seq.max(upto);
        writer.set_sent(stream, sent);
        self.save_marks(&mut writer, true)
    }

    /// Records that the sink has stored the events of a stream up to `upto`, and no later ones. Shrinking does not
    /// count the stored events as lost.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn confirm_sent(&self, stream: StreamId, upto: u64) -> io::Result<()> {
        let mut writer = self.writer.lock();
        let sent = SentCursor { confirmed_seq: upto, attempted_seq: upto };
        if writer.sent(stream) == sent {
            return Ok(());
        }
        writer.set_sent(stream, sent);
        self.save_marks(&mut writer, false)
    }

    /// Takes one step to shrink a spool whose [`Spool::disk_bytes`] exceed `bytes_max`, or that has too many segments.
    /// A step normally rewrites or deletes at most one segment. It is durable when the function returns.
    ///
    /// Once a limit is exceeded, further calls continue until the spool is down to 7/8 of both limits. If the disk has
    /// no room to rewrite segments, they are deleted instead, unless they have events in flight.
    ///
    /// If steps keep failing, a single step deletes as many of the oldest segments without events in flight as the
    /// limits require. It does not continue to 7/8, because the next attempt to rewrite segments may succeed.
    ///
    /// # Errors
    /// Fails if the disk fails. The next successful step reports the events that were removed nevertheless.
    pub fn shrink_to(&self, bytes_max: u64, policy: ShrinkPolicy) -> io::Result<ShrinkResult> {
        let mut writer = self.writer.lock();
        self.retry_loading(&mut writer);
        let exceeds = |state: &ShrinkState| {
            let segments = self.segments.read().len();
            let segments_max = self.limits.segments_max;
            let is_started = !matches!(state, ShrinkState::Idle);
            let target = |max: u64| max - u64::from(is_started) * (max / 8);
            self.disk_bytes() > target(bytes_max) || segments as u64 > target(segments_max as u64)
        };
        let mut state = std::mem::take(&mut writer.shrinking);
        if exceeds(&state) {
            state = match self.shrink_step(&mut writer, state, policy) {
                Ok(next) => {
                    if matches!(next, ShrinkState::Idle) || !exceeds(&next) {
                        writer.failed_steps = 0;
                    }
                    next
                }
                Err(error) => {
                    writer.failed_steps = writer.failed_steps.saturating_add(1);
                    if writer.failed_steps < FAILED_STEPS_MAX {
                        return Err(error);
                    }
                    tracing::warn!(%error, "cannot shrink the history spool; deleting its oldest files");
                    self.delete_oldest(&mut writer, &|| exceeds(&ShrinkState::Idle))?;
                    ShrinkState::Idle
                }
            };
        }
        let more = !matches!(state, ShrinkState::Idle) && exceeds(&state);
        writer.shrinking = if more { state } else { ShrinkState::Idle };
        self.sync_directory(&mut writer)?;
        let shrunk = std::mem::take(&mut writer.unreported);
        Ok(ShrinkResult { more, ..shrunk })
    }

    /// Returns the next state, which is `Idle` if nothing more can be removed.
    fn shrink_step(
        &self,
        writer: &mut WriteState,
        state: ShrinkState,
        policy: ShrinkPolicy,
    ) -> io::Result<ShrinkState> {
        Ok(match state {
            ShrinkState::Idle if policy == ShrinkPolicy::Oldest => self.drop_next(writer, None)?,
            ShrinkState::Idle => {
                // On a full disk, sealing fails. The draft is then left out, so that other segments can be deleted.
                if let Err(error) = self.seal(writer) {
                    tracing::debug!(%error, "cannot seal a history file");
                }
                ShrinkState::Searching(Search::new(self))
            }
            ShrinkState::Searching(mut search) => {
                if !search.step(self)? {
                    return Ok(ShrinkState::Searching(search));
                }
                search.sources.retain(SegmentCursor::has_superseded);
                search.sources.reverse();
                ShrinkState::Collapsing(search.sources)
            }
            ShrinkState::Collapsing(mut sources) => {
                let Some(source) = sources.pop() else {
                    return Ok(ShrinkState::Dropping(None));
                };
                let keep = |row, _: &_| !source.is_superseded(row);
                let removed = self.rewrite(writer, source.name, &keep)?.unwrap_or_default();
                writer.unreported.exported_events += removed.exported_events;
                writer.unreported.collapsed_events += removed.lost_events;
                ShrinkState::Collapsing(sources)
            }
            ShrinkState::Dropping(after) => self.drop_next(writer, after)?,
        })
    }

    /// Removes the oldest segment after `after`, except for its events in flight.
    fn drop_next(&self, writer: &mut WriteState, after: Option<SegmentName>) -> io::Result<ShrinkState> {
        let names = self.names(&|segment| {
            let sent = writer.sent(segment.name.stream.id);
            let is_all_in_flight =
                sent.is_in_flight(segment.name.first_seq) && sent.is_in_flight(segment.summary.last_seq);
            Some(segment.name) > after && !is_all_in_flight
        });
        let Some(&name) = names.first() else {
            return Ok(ShrinkState::Idle);
        };
        let removed = self.rewrite(writer, name, &|_, _| false)?.unwrap_or_default();
        writer.unreported.exported_events += removed.exported_events;
        writer.unreported.dropped_events += removed.lost_events;
        Ok(ShrinkState::Dropping(Some(name)))
    }

    /// Deletes the oldest segments without events in flight while `exceeds` returns true. This works even if the
    /// segments cannot be read or copied.
    fn delete_oldest(&self, writer: &mut WriteState, exceeds: &dyn Fn() -> bool) -> io::Result<()> {
        self.flush_locked(writer)?;
        let segments = self.segments.read().clone();
        for segment in segments {
            if !exceeds() {
                break;
            }
            let name = segment.name;
            let last_seq = segment.summary.last_seq;
            let sent = writer.sent(name.stream.id);
            if sent.is_any_in_flight(name.first_seq, last_seq) {
                continue;
            }
            // A rewrite that keeps no event writes nothing, but it reads the index to count the events.
            let removed = match self.rewrite(writer, name, &|_, _| false) {
                Ok(removed) => removed.unwrap_or_default(),
                Err(error) => {
                    self.delete(writer, name)?;
                    let file = name.file_name();
                    tracing::warn!(file, %error, "deleted a history file that cannot be read");
                    // The times in a segment that was never read are unknown.
                    let Summary { oldest_at, newest_at, .. } = segment.summary;
                    writer.note_loss(oldest_at.min(newest_at), oldest_at.max(newest_at));
                    let live = u64::from(segment.live_events);
                    let lost = live.min(last_seq.saturating_sub(sent.confirmed_seq));
                    Removed { exported_events: live - lost, lost_events: lost }
                }
            };
            writer.unreported.exported_events += removed.exported_events;
            writer.unreported.dropped_events += removed.lost_events;
        }
        self.sync_directory(writer)
    }
}
