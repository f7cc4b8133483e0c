//! A ring buffer of recent event batches, from which subscribers read and reconnecting clients resume.

use std::collections::VecDeque;
use std::sync::Arc;

use ampora_base::observability::event_stream::{self, ResyncReason};
use ampora_time::{FleetTime, WallTime};

use super::{EventId, LiveEvent};

/// How long a batch is kept, unless the ring is full earlier.
const RETENTION_MS: u64 = 10 * 60 * 1000;

/// The changes between two states of the fleet on this node, merged per object.
#[derive(Debug)]
pub struct EventBatch {
    /// The earlier state.
    pub from: EventId,
    /// The later state.
    pub id: EventId,
    /// The wall time at which the later state was observed.
    pub wall_time: WallTime,
    /// The changes, in the order in which they are sent.
    pub events: Vec<LiveEvent>,
    /// Whether some changes happened without a Raft log entry. Other nodes may have seen them at a later log index.
    pub has_unlogged_changes: bool,
    /// Whether an object may have changed and changed back without an event. If so, a client cannot resume from a
    /// state in the middle of this batch.
    pub may_omit_changes: bool,
}

impl EventBatch {
    /// Returns the log index and fleet time that a client must have reached in order to skip this batch.
    fn skippable_from(&self) -> (u64, FleetTime) {
        (self.id.index, if self.has_unlogged_changes { self.id.fleet_time } else { FleetTime::ZERO })
    }
}

/// Returns `true` if `id` has not reached the given log index, or has not reached the given fleet time.
fn is_behind(id: EventId, (index, fleet_time): (u64, FleetTime)) -> bool {
    id.index < index || id.fleet_time < fleet_time
}

/// A ring buffer of consecutively numbered batches.
#[derive(Debug, Default)]
pub struct Ring {
    /// The state after the newest batch; `None` before the first state.
    head: Option<EventId>,
    /// Batches with their sizes.
    batches: VecDeque<(Arc<EventBatch>, usize)>,
    /// The number of the oldest batch.
    oldest_number: u64,
    /// The earliest log index and fleet time from which a client can resume.
    earliest_resumable: (u64, FleetTime),
    bytes: usize,
}

impl Ring {
    /// Returns the ID of the latest state, or `None` before the first one.
    pub fn head(&self) -> Option<EventId> {
        self.head
    }

    /// Discards all batches and restarts at the state `id`. Existing subscribers have to resynchronize.
    pub fn reset(&mut self, id: EventId) {
        *self = Self {
            head: Some(id),
            oldest_number: self.end() + 1,
            earliest_resumable: (id.index, FleetTime::ZERO),
            ..Self::default()
        };
    }

    /// Appends a batch. Returns `true` if it has events.
    pub fn push(&mut self, mut batch: EventBatch) -> bool {
        // Changes without a log entry do not advance the index, so advance the time to keep the event ID unique.
        let earliest =
            self.head.map_or(FleetTime::ZERO, |head| head.fleet_time) + u64::from(batch.has_unlogged_changes);
        batch.id.fleet_time = batch.id.fleet_time.max(earliest);
        self.head = Some(batch.id);
        let has_events = !batch.events.is_empty();
        for run in batch.events.chunk_by(|a, b| a.kind == b.kind) {
            event_stream::count_published(run[0].kind.as_str(), run.len());
        }
        if has_events || batch.may_omit_changes {
            let bytes = size_of::<EventBatch>() + batch.events.iter().map(LiveEvent::bytes).sum::<usize>();
            self.bytes += bytes;
            self.batches.push_back((Arc::new(batch), bytes));
        }
        has_events
    }

    /// Removes old batches and returns them, so that the caller can free them without a lock.
    ///
    /// Unless it expires, a batch is retained until the newer batches exceed `bytes_max`. Subscribers therefore have
    /// time to read even a batch that is larger than the limit.
    pub fn trim(&mut self, wall_time: WallTime, bytes_max: usize) -> Vec<Arc<EventBatch>> {
        let mut removed = Vec::new();
        while let Some((batch, bytes)) = self.batches.pop_front_if(|(batch, bytes)| {
            self.bytes - *bytes > bytes_max || wall_time.ms_since(batch.wall_time) > RETENTION_MS
        }) {
            let (index, fleet_time) = batch.skippable_from();
            self.earliest_resumable = (index, fleet_time.max(self.earliest_resumable.1));
            self.bytes -= bytes;
            self.oldest_number += 1;
            removed.push(batch);
        }
        removed
    }

    /// Returns the number of the next batch.
    pub(super) fn end(&self) -> u64 {
        self.oldest_number + self.batches.len() as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<&Arc<EventBatch>> {
        let at = usize::try_from(number.checked_sub(self.oldest_number)?).ok()?;
        self.batches.get(at).map(|(batch, _)| batch)
    }

    /// Returns the number of the first batch to send to a client that resumes at `id`. Any node may have issued `id`.
    pub(super) fn resume(&self, id: EventId) -> Result<u64, ResyncReason> {
        let head = self.head.unwrap_or_default();
        if id.lineage != head.lineage {
            return Err(ResyncReason::Restored);
        }
        let mut batches = self.batches.iter().map(|(batch, _)| batch);
        let is_inside_lossy_batch = batches
            .clone()
            .any(|batch| batch.may_omit_changes && batch.from.index < id.index && id.index < batch.id.index);
        if is_inside_lossy_batch || id.index > head.index || is_behind(id, self.earliest_resumable) {
            return Err(ResyncReason::Expired);
        }
        let mut skipped = batches.clone().take_while(|batch| !is_behind(id, batch.skippable_from())).count();
        // A client that knows another leader needs the latest batch in which the leader changed.
        if id.term != head.term {
            let leader_change = batches.rposition(|batch| batch.from.term != batch.id.term);
            skipped = skipped.min(leader_change.ok_or(ResyncReason::Expired)?);
        }
        Ok(self.oldest_number + skipped as u64)
    }
}
