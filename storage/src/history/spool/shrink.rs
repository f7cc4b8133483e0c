//! Keeps a spool (the node's local history files) within its size limit.
//!
//! Depending on the policy, shrinking first *collapses* the spool: it removes all but the newest event per agent and
//! kind. If the spool is still too large, it removes the oldest events.

use std::io;

use ampora_raft::ids::Fence;

use super::keys::{self, EventLocation, SentCursor};
use super::open::{Spool, WriteState};
use super::remove::{RemovalCandidate, RemovalChoice};
use crate::history::event::StreamId;
use crate::kv::Op;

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
    pub collapsed: u64,
    /// Events that were removed because they were the oldest.
    pub dropped: u64,
    /// Events that were removed after the sink had stored them. They are not lost, but the sink's latest state of an
    /// agent may not reflect them.
    pub exported: u64,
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
    /// Scanning the events by agent and kind.
    Collapsing {
        /// The next key to examine.
        from: Vec<u8>,
        /// The newest event so far for the agent and kind being scanned.
        newest: Option<LatestEvent>,
    },
    /// Removing the oldest events, except those that may be on their way to a sink.
    Dropping {
        /// The last examined event.
        from: EventLocation,
    },
}

/// The newest event of an agent and kind that the scan has found so far.
#[derive(Debug)]
pub(super) struct LatestEvent {
    /// The start of the index key, which identifies the agent and kind.
    key_prefix: Vec<u8>,
    /// The fence, time and location of the event. The event with the greater rank is newer.
    rank: (Fence, u64, EventLocation),
}

/// How many events were removed.
#[derive(Debug, Default)]
struct RemovedCounts {
    /// Events that the sink has stored.
    exported: u64,
    /// Events that no sink has.
    lost: u64,
}

impl RemovedCounts {
    fn count(writer: &WriteState, candidates: &[RemovalCandidate]) -> Self {
        let is_lost = |candidate: &&RemovalCandidate| {
            let sent = writer.sent.get(&candidate.location.ordinal);
            sent.is_none_or(|sent| candidate.location.seq > sent.confirmed)
        };
        let lost = candidates.iter().filter(is_lost).count() as u64;
        Self {
            exported: candidates.len() as u64 - lost,
            lost,
        }
    }
}

impl Spool {
    /// Announces that the events of a stream up to `upto` are about to be sent to a sink.
    ///
    /// Shrinking does not remove them until [`Spool::confirm_sent`] reports the result, so that no event is both stored
    /// in the sink and counted as lost. The announcement is durable when the function returns, because a crash may come
    /// before the sink responds. Appended events are flushed with it.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn mark_sending(&self, stream: StreamId, upto: u64) -> io::Result<()> {
        self.update_sent_cursor(stream, |sent| sent.attempted = sent.attempted.max(upto))?;
        self.flush().map(drop)
    }

    /// Records that the sink has stored the events of a stream up to `upto`, and no later ones. Shrinking does not
    /// count the stored events as lost.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn confirm_sent(&self, stream: StreamId, upto: u64) -> io::Result<()> {
        self.update_sent_cursor(stream, |sent| {
            *sent = SentCursor {
                confirmed: upto,
                attempted: upto,
            };
        })
    }

    fn update_sent_cursor(
        &self,
        stream: StreamId,
        change: impl FnOnce(&mut SentCursor),
    ) -> io::Result<()> {
        let mut writer = self.writer.lock();
        let Some(ordinal) = self.ordinal_of(stream)? else {
            return Ok(());
        };
        let before = writer.sent.get(&ordinal).copied();
        let mut sent = before.unwrap_or_default();
        change(&mut sent);
        if before.unwrap_or_default() != sent {
            let op = Op::Put(keys::sent_cursor_key(ordinal), sent.encode());
            self.kv.batch(vec![op])?;
            writer.sent.insert(ordinal, sent);
        }
        Ok(())
    }

    /// Removes a bounded number of events from a spool that has exceeded `bytes_max`.
    ///
    /// Once the limit is exceeded, further calls continue until the spool is down to 7/8 of `bytes_max`. The removals
    /// are flushed before the function returns.
    ///
    /// # Errors
    /// Fails if the store fails. Some events may have been removed then.
    pub fn shrink_to(&self, bytes_max: u64, policy: ShrinkPolicy) -> io::Result<ShrinkResult> {
        let mut shrunk = ShrinkResult::default();
        for _ in 0..self.chunks_per_step() {
            let mut writer = self.writer.lock();
            let target_bytes = match writer.shrinking {
                ShrinkState::Idle => bytes_max,
                ShrinkState::Collapsing { .. } | ShrinkState::Dropping { .. } => {
                    bytes_max - bytes_max / 8
                }
            };
            shrunk.more = writer.totals.bytes > target_bytes;
            if !shrunk.more {
                writer.shrinking = ShrinkState::Idle;
                break;
            }
            match std::mem::take(&mut writer.shrinking) {
                ShrinkState::Idle => {
                    writer.shrinking = initial_state(policy);
                }
                ShrinkState::Collapsing { from, newest } => {
                    let removed = self.collapse(&mut writer, from, newest)?;
                    shrunk.exported += removed.exported;
                    shrunk.collapsed += removed.lost;
                }
                ShrinkState::Dropping { from } => {
                    let removed = self.drop_oldest(&mut writer, from, bytes_max - bytes_max / 8)?;
                    shrunk.exported += removed.exported;
                    shrunk.dropped += removed.lost;
                    // `drop_oldest` leaves the state at `Idle` if no removable event is left
                    shrunk.more = !matches!(writer.shrinking, ShrinkState::Idle);
                    if !shrunk.more {
                        break;
                    }
                }
            }
        }
        if shrunk.collapsed + shrunk.dropped + shrunk.exported > 0 {
            self.flush()?;
        }
        Ok(shrunk)
    }

    /// Reads one page of the agent index and removes the events that have a newer one of the same agent and kind.
    fn collapse(
        &self,
        writer: &mut WriteState,
        from: Vec<u8>,
        mut newest: Option<LatestEvent>,
    ) -> io::Result<RemovedCounts> {
        let (start, to) = keys::agent_index_range();
        let from = if from.is_empty() { start } else { from };
        let page = self.kv.range(&from, &to, self.events_per_chunk())?;
        let Some((last, _)) = page.last() else {
            let from = EventLocation { ordinal: 0, seq: 0 };
            writer.shrinking = ShrinkState::Dropping { from };
            return Ok(RemovedCounts::default());
        };
        let next = [&last[..], &[0]].concat();
        let mut candidates = Vec::new();
        for (key, value) in &page {
            let key_prefix = keys::agent_kind_prefix_of(key)?;
            let position = keys::agent_index_position(key)?;
            let (ordinal, fence) = keys::decode_agent_value(value)?;
            let location = EventLocation {
                ordinal,
                seq: position.seq,
            };
            let rank = (fence, position.at_ms, location);
            let superseded = match &mut newest {
                Some(newest) if newest.key_prefix == key_prefix => {
                    let older_rank = newest.rank.min(rank);
                    newest.rank = newest.rank.max(rank);
                    older_rank.2
                }
                Some(_) | None => {
                    let key_prefix = key_prefix.to_vec();
                    newest = Some(LatestEvent { key_prefix, rank });
                    continue;
                }
            };
            if !is_in_flight(writer, superseded) {
                // the newest event so far may have been exported and removed meanwhile
                candidates.extend(self.load_candidate(superseded)?);
            }
        }
        let removed = RemovedCounts::count(writer, &candidates);
        self.remove(writer, &candidates)?;
        writer.shrinking = ShrinkState::Collapsing { from: next, newest };
        Ok(removed)
    }

    /// Removes one chunk of the oldest events.
    fn drop_oldest(
        &self,
        writer: &mut WriteState,
        from: EventLocation,
        target_bytes: u64,
    ) -> io::Result<RemovedCounts> {
        let mut remaining_bytes = writer.totals.bytes;
        let mut last_examined = from;
        let upto = EventLocation {
            ordinal: u32::MAX,
            seq: 0,
        };
        let candidates = self.select_oldest(from, upto, self.events_per_chunk(), |candidate| {
            if remaining_bytes <= target_bytes {
                return RemovalChoice::Stop;
            }
            last_examined = candidate.location;
            if is_in_flight(writer, candidate.location) {
                return RemovalChoice::Leave;
            }
            remaining_bytes = remaining_bytes.saturating_sub(candidate.bytes as u64);
            RemovalChoice::Take
        })?;
        if candidates.is_empty() {
            return Ok(RemovedCounts::default());
        }
        let removed = RemovedCounts::count(writer, &candidates);
        self.remove(writer, &candidates)?;
        writer.shrinking = ShrinkState::Dropping {
            from: last_examined,
        };
        Ok(removed)
    }
}

fn initial_state(policy: ShrinkPolicy) -> ShrinkState {
    match policy {
        ShrinkPolicy::Collapse => ShrinkState::Collapsing {
            from: Vec::new(),
            newest: None,
        },
        ShrinkPolicy::Oldest => ShrinkState::Dropping {
            from: EventLocation { ordinal: 0, seq: 0 },
        },
    }
}

/// Returns whether an event may be on its way to the sink.
fn is_in_flight(writer: &WriteState, location: EventLocation) -> bool {
    writer
        .sent
        .get(&location.ordinal)
        .is_some_and(|sent| location.seq > sent.confirmed && location.seq <= sent.attempted)
}
