//! The bounded queue of events between sessions and the history writer.
//!
//! Pushing never blocks or fails. Each event is charged to a *quota key*, such as a team's token, which has a share of
//! the queue. Events that do not fit into that share are dropped and counted.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::net::limits::{ActiveTeams, QuotaKey, SharePermit, SharedLimit, Shares};
use ampora_base::observability::history::DropReason;
use ampora_ids::{Fence, InstanceUid};
use ampora_time::WallTime;
use parking_lot::{Condvar, Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::event::AgentEvent;
use super::gaps::PendingGaps;

/// The maximum size of the queued events of one quota key while no other uses the queue. The rest of the capacity is
/// reserved for other keys.
const BYTES_MAX: usize = 64 * 1024 * 1024;

/// A quota key's share of the queue, and of the reservations.
const SHARE_PERCENT: usize = 90;

/// The minimum part of the queue that a team gets, however many teams are active.
const TEAM_BYTES_MIN: usize = BYTES_MAX / 4;

/// The size of the queued events from which the writer counts as falling behind. The rest of the queue is for the
/// events of agents that the node has admitted already.
const BEHIND_BYTES: usize = BYTES_MAX / 8;

/// The number of events for which an empty queue keeps its memory.
const IDLE_CAPACITY: usize = 4_096;

/// The maximum total size of the events that cannot be queued yet, because this node is not yet confirmed as the owner
/// of their agent.
const RESERVED_BYTES_MAX: usize = BYTES_MAX / 2;

/// The overhead of an event, in addition to its payload.
const EVENT_OVERHEAD_BYTES: usize = 256;

/// An event that is waiting to be written.
#[derive(Clone, Debug)]
pub struct PendingEvent {
    /// The time of the event.
    pub at: WallTime,
    pub agent: InstanceUid,
    /// The fence of the agent's session: a number that grows each time a node takes ownership of the agent.
    pub fence: Fence,
    pub event: AgentEvent,
}

/// A shared handle to the queue. The default value has no writer and silently discards events.
#[derive(Clone, Debug, Default)]
pub struct HistoryQueue(Option<Arc<SharedQueue>>);

#[derive(Debug)]
struct SharedQueue {
    state: Mutex<QueueState>,
    wake_writer: Condvar,
    reservations: SharedLimit,
    gaps: PendingGaps,
    /// Cancelled when the writer has stopped.
    writer_stopped: CancellationToken,
}

#[derive(Debug)]
struct QueueState {
    events: VecDeque<(QuotaKey, PendingEvent)>,
    bytes: Shares,
    /// The queue length at which the writer is woken.
    wake_at_len: usize,
    /// The teams that have lost an event since they fell behind. `None` stands for all agents without a team.
    overflowed: BTreeSet<Option<Arc<str>>>,
    is_closed: bool,
}

impl QueueState {
    /// Returns whether the events of a team take its part of [`BEHIND_BYTES`].
    fn is_behind_with(&self, team: Option<&Arc<str>>) -> bool {
        let parts = self.bytes.teams().len().max(capacity_for(BYTES_MAX) / self.bytes.part_of(team));
        self.bytes.held_by(team) * parts >= BEHIND_BYTES
    }

    fn should_slow_admission_for(&self, team: Option<&Arc<str>>) -> bool {
        self.is_behind_with(team) && !self.overflowed.contains(&team.cloned())
    }
}

/// Returns the total capacity at which a single quota key can use `bytes`.
fn capacity_for(bytes: usize) -> usize {
    (bytes * 100).div_ceil(SHARE_PERCENT)
}

fn memory_size(event: &AgentEvent) -> usize {
    EVENT_OVERHEAD_BYTES + event.payload_bytes()
}

impl HistoryQueue {
    /// Creates a queue for a writer to drain.
    pub fn new() -> Self {
        let state = QueueState {
            events: VecDeque::new(),
            bytes: Shares::new(capacity_for(BYTES_MAX), SHARE_PERCENT),
            wake_at_len: 0,
            overflowed: BTreeSet::new(),
            is_closed: false,
        };
        Self(Some(Arc::new(SharedQueue {
            state: Mutex::new(state),
            wake_writer: Condvar::new(),
            reservations: SharedLimit::new(capacity_for(RESERVED_BYTES_MAX), SHARE_PERCENT),
            gaps: PendingGaps::default(),
            writer_stopped: CancellationToken::new(),
        })))
    }

    /// Divides the memory between the active teams; see [`Shares::divide_among`].
    pub fn divide_among(&self, teams: &ActiveTeams) {
        if let Some(shared) = &self.0 {
            shared.state.lock().bytes.divide_among(teams, TEAM_BYTES_MIN);
            shared.reservations.divide_among(teams, TEAM_BYTES_MIN / 2);
        }
    }

    /// Queues an event, or counts it as dropped if its share is full or the queue is closed.
    pub fn push(&self, quota_key: QuotaKey, pending: PendingEvent) {
        let Some(shared) = &self.0 else { return };
        let bytes = memory_size(&pending.event);
        let mut state = shared.state.lock();
        let drop_reason = if state.is_closed {
            DropReason::Stopped
        } else if !state.bytes.take(&quota_key, bytes) {
            state.overflowed.insert(quota_key.team().cloned());
            DropReason::QueueFull
        } else {
            state.events.push_back((quota_key, pending));
            let should_wake = state.events.len() >= state.wake_at_len;
            drop(state);
            if should_wake {
                shared.wake_writer.notify_one();
            }
            return;
        };
        drop(state);
        shared.gaps.lose(drop_reason, 1, pending.at..=pending.at);
    }

    /// Reserves memory for an event that will be queued later. If that would exceed the limit, counts the event as
    /// dropped and returns `None`.
    pub fn reserve(&self, quota_key: QuotaKey, at: WallTime, event: &AgentEvent) -> Option<SharePermit> {
        let shared = self.0.as_ref()?;
        let reservation = shared.reservations.take_many(quota_key, memory_size(event));
        if reservation.is_none() {
            shared.gaps.lose(DropReason::QueueFull, 1, at..=at);
        }
        reservation
    }

    /// Returns the place where lost events are noted, wherever they are lost on their way from this queue.
    pub fn gaps(&self) -> PendingGaps {
        self.0.as_ref().map(|shared| shared.gaps.clone()).unwrap_or_default()
    }

    /// Closes the queue. The writer drains it and stops.
    pub fn close(&self) {
        if let Some(shared) = &self.0 {
            shared.state.lock().is_closed = true;
            shared.wake_writer.notify_all();
        }
    }

    /// Waits until the writer has stopped.
    pub async fn wait_for_writer(&self) {
        if let Some(shared) = &self.0 {
            shared.writer_stopped.cancelled().await;
        }
    }

    /// Returns the guard that the writer holds while it runs.
    pub(super) fn writer_guard(&self) -> Option<DropGuard> {
        let shared = self.0.as_ref()?;
        Some(shared.writer_stopped.clone().drop_guard())
    }

    /// Waits up to `timeout` for an event. Returns `false` if the queue is closed and empty.
    pub(super) fn wait(&self, timeout: Duration) -> bool {
        self.wait_for_len(1, timeout)
    }

    /// Waits up to `timeout` for `wake_at_len` events. Returns `false` if the queue is closed and
    /// empty.
    pub(super) fn wait_for_len(&self, wake_at_len: usize, timeout: Duration) -> bool {
        let Some(shared) = &self.0 else { return false };
        let mut state = shared.state.lock();
        state.wake_at_len = wake_at_len;
        shared.wake_writer.wait_while_for(
            &mut state,
            |state| !state.is_closed && state.events.len() < wake_at_len,
            timeout,
        );
        !(state.is_closed && state.events.is_empty())
    }

    /// Takes up to `max` events, oldest first.
    pub fn take(&self, max: usize) -> Vec<PendingEvent> {
        let Some(shared) = &self.0 else {
            return Vec::new();
        };
        let state = &mut *shared.state.lock();
        let count = state.events.len().min(max);
        let batch = Vec::from_iter(state.events.drain(..count).map(|(quota_key, pending)| {
            state.bytes.give_back(&quota_key, memory_size(&pending.event));
            pending
        }));
        let overflowed = std::mem::take(&mut state.overflowed).into_iter();
        state.overflowed = overflowed.filter(|team| state.is_behind_with(team.as_ref())).collect();
        if state.events.is_empty() {
            state.events.shrink_to(IDLE_CAPACITY);
        }
        batch
    }

    /// Returns whether events arrive faster than they are written.
    pub(super) fn is_behind(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| shared.state.lock().bytes.total() >= BEHIND_BYTES)
    }

    /// Returns whether the node should admit new agents more slowly, so that no event is dropped.
    ///
    /// Returns `false` once events are dropped anyway: the cause is then a flood or a failed disk, and delaying new
    /// agents would not help.
    pub fn should_slow_admission(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| {
            let state = shared.state.lock();
            state.bytes.teams().any(|team| state.should_slow_admission_for(team))
        })
    }

    /// Like [`Self::should_slow_admission`], for the new agents of one team, or for those without a team.
    pub fn should_slow_admission_for(&self, team: Option<&Arc<str>>) -> bool {
        self.0.as_ref().is_some_and(|shared| shared.state.lock().should_slow_admission_for(team))
    }

    /// Returns the number of queued events.
    pub fn event_count(&self) -> usize {
        let shared = self.0.as_ref();
        shared.map_or(0, |shared| shared.state.lock().events.len())
    }

    /// Returns the bytes reserved for events outside the queue.
    pub fn reserved_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |shared| shared.reservations.read(Shares::total))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    fn health(bytes: usize) -> AgentEvent {
        AgentEvent::Health(Bytes::from(vec![0; bytes]))
    }

    fn pending(bytes: usize) -> PendingEvent {
        PendingEvent {
            at: WallTime::from_ms(1),
            agent: InstanceUid::from_u128(1),
            fence: Fence(1),
            event: health(bytes),
        }
    }

    #[test]
    fn full_queue_drops_events_and_recovers() {
        let queue = HistoryQueue::new();
        let recorder = PrometheusBuilder::new().build_recorder();
        let metrics_handle = recorder.handle();
        let large = pending(BYTES_MAX / 64 - EVENT_OVERHEAD_BYTES);
        metrics::with_local_recorder(&recorder, || {
            for _ in 0..64 + 10 {
                queue.push(QuotaKey::default(), large.clone());
            }
        });
        let dropped = "ampora_history_dropped_total{reason=\"queue_full\"} 10\n";
        assert!(metrics_handle.render().contains(dropped));
        assert_eq!(queue.take(usize::MAX).len(), 64);
        for _ in 0..10 {
            queue.push(QuotaKey::default(), pending(BYTES_MAX / 4));
        }
        assert_eq!(queue.take(usize::MAX).len(), 3);
        queue.push(QuotaKey::default(), pending(1));
        assert_eq!(queue.take(usize::MAX).len(), 1);
    }

    #[test]
    fn a_long_queue_asks_for_relief_until_it_overflows() {
        let (queue, large) = (HistoryQueue::new(), pending(BEHIND_BYTES));
        queue.push(QuotaKey::default(), pending(1));
        assert!(!queue.should_slow_admission());
        for _ in 0..2 {
            queue.push(QuotaKey::default(), large.clone());
            assert!(queue.should_slow_admission());
            (0..BYTES_MAX / BEHIND_BYTES).for_each(|_| queue.push(QuotaKey::default(), large.clone()));
            queue.take(2);
            assert!(queue.is_behind() && !queue.should_slow_admission());
            queue.take(usize::MAX);
        }
    }

    #[test]
    fn reservations_are_bounded_and_released_on_drop() {
        let queue = HistoryQueue::new();
        let half = health(RESERVED_BYTES_MAX / 2);
        let first = queue.reserve(QuotaKey::default(), WallTime::ZERO, &half);
        assert!(first.is_some());
        assert!(queue.reserve(QuotaKey::default(), WallTime::ZERO, &half).is_none());
        drop(first);
        assert!(queue.reserve(QuotaKey::default(), WallTime::ZERO, &half).is_some());
    }

    #[test]
    fn closed_queue_drains_and_rejects_new_events() {
        let queue = HistoryQueue::new();
        queue.push(QuotaKey::default(), pending(1));
        queue.close();
        queue.push(QuotaKey::default(), pending(1));
        assert!(queue.wait(Duration::ZERO));
        assert_eq!(queue.take(usize::MAX).len(), 1);
        assert!(!queue.wait(Duration::from_secs(60)));
    }

    #[test]
    fn queue_without_a_writer_discards_events() {
        let queue = HistoryQueue::default();
        queue.push(QuotaKey::default(), pending(1));
        assert!(
            queue.take(usize::MAX).is_empty()
                && queue.reserve(QuotaKey::default(), WallTime::ZERO, &health(1)).is_none()
        );
    }

    #[test]
    fn a_team_that_floods_neither_drops_the_events_of_another_nor_holds_its_agents_back() {
        let (queue, teams) = (HistoryQueue::new(), ActiveTeams::default());
        queue.divide_among(&teams);
        teams.set(100);
        let key = |team: &str, token: usize| QuotaKey::account(token.to_string()).in_team(Some(team.into()));
        queue.push(key("quiet", 0), pending(1));
        queue.push(key("hostile", 0), pending(TEAM_BYTES_MIN / 4));
        assert_eq!(["hostile", "quiet"].map(|team| queue.should_slow_admission_for(Some(&team.into()))), [true, false]);
        let large = pending(1 << 20);
        let _reserved =
            Vec::from_iter((0..100).map(|token| queue.reserve(key("hostile", token), WallTime::ZERO, &large.event)));
        (0..100).for_each(|token| queue.push(key("hostile", token), large.clone()));
        let flooded = queue.event_count();
        assert!(flooded <= 16 && queue.reserved_bytes() <= TEAM_BYTES_MIN / 2);
        queue.push(key("quiet", 0), large.clone());
        assert!(
            queue.event_count() == flooded + 1
                && queue.reserve(key("quiet", 0), WallTime::ZERO, &large.event).is_some()
        );
    }
}
