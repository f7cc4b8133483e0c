//! The bounded queue of events between sessions and the history writer.
//!
//! Pushing never blocks or fails. Events that do not fit are dropped and counted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::history::DropReason;
use ampora_ids::{Fence, InstanceUid};
use ampora_time::WallTime;
use parking_lot::{Condvar, Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::event::AgentEvent;

/// The maximum size of all queued events.
const BYTES_MAX: usize = 64 * 1024 * 1024;

/// The size of the queued events from which the writer is behind. The rest of the queue is for the events of agents
/// that the node has admitted already.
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
    /// The agent.
    pub agent: InstanceUid,
    /// The fence of the agent's session: a number that grows each time a node takes ownership of the agent.
    pub fence: Fence,
    /// The event itself.
    pub event: AgentEvent,
}

/// A shared handle to the queue. The default value has no writer and silently discards events.
#[derive(Clone, Debug, Default)]
pub struct HistoryQueue(Option<Arc<SharedQueue>>);

#[derive(Debug, Default)]
struct SharedQueue {
    state: Mutex<QueueState>,
    wake_writer: Condvar,
    reserved_bytes: Mutex<usize>,
    /// Cancelled when the writer has stopped.
    writer_stopped: CancellationToken,
}

#[derive(Debug, Default)]
struct QueueState {
    events: VecDeque<PendingEvent>,
    bytes: usize,
    /// The queue length at which the writer is woken.
    wake_at_len: usize,
    /// Whether an event was dropped since the writer fell behind.
    has_overflowed: bool,
    is_closed: bool,
}

/// Memory reserved for an event that will be queued later. Released on drop.
#[derive(Debug)]
pub struct EventReservation {
    shared: Arc<SharedQueue>,
    bytes: usize,
}

impl Drop for EventReservation {
    fn drop(&mut self) {
        *self.shared.reserved_bytes.lock() -= self.bytes;
    }
}

fn memory_size(event: &AgentEvent) -> usize {
    EVENT_OVERHEAD_BYTES + event.payload_bytes()
}

impl HistoryQueue {
    /// Creates a queue for a writer to drain.
    pub fn new() -> Self {
        Self(Some(Arc::default()))
    }

    /// Queues an event, or counts it as dropped if the queue is full or closed.
    pub fn push(&self, pending: PendingEvent) {
        let Some(shared) = &self.0 else { return };
        let bytes = memory_size(&pending.event);
        let mut state = shared.state.lock();
        let drop_reason = if state.is_closed {
            DropReason::Stopped
        } else if state.bytes + bytes > BYTES_MAX {
            state.has_overflowed = true;
            DropReason::QueueFull
        } else {
            state.bytes += bytes;
            state.events.push_back(pending);
            let should_wake = state.events.len() >= state.wake_at_len;
            drop(state);
            if should_wake {
                shared.wake_writer.notify_one();
            }
            return;
        };
        drop(state);
        drop_reason.count(1);
    }

    /// Reserves memory for an event that will be queued later. If that would exceed the limit, counts the event as
    /// dropped and returns `None`.
    pub fn reserve(&self, event: &AgentEvent) -> Option<EventReservation> {
        let shared = self.0.as_ref()?;
        let bytes = memory_size(event);
        let mut reserved = shared.reserved_bytes.lock();
        if *reserved + bytes > RESERVED_BYTES_MAX {
            drop(reserved);
            DropReason::QueueFull.count(1);
            return None;
        }
        *reserved += bytes;
        drop(reserved);
        Some(EventReservation { shared: shared.clone(), bytes })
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
        let mut state = shared.state.lock();
        let count = state.events.len().min(max);
        let batch: Vec<_> = state.events.drain(..count).collect();
        state.bytes -= batch.iter().map(|pending| memory_size(&pending.event)).sum::<usize>();
        state.has_overflowed &= state.bytes >= BEHIND_BYTES;
        if state.events.is_empty() {
            state.events.shrink_to(IDLE_CAPACITY);
        }
        batch
    }

    /// Returns whether events arrive faster than they are written.
    pub(super) fn is_behind(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| shared.state.lock().bytes >= BEHIND_BYTES)
    }

    /// Returns whether the node should admit new agents more slowly, so that no event is dropped.
    ///
    /// If events are dropped all the same, a flood or a failed disk is the cause, and new agents need not wait.
    pub fn needs_relief(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| {
            let state = shared.state.lock();
            state.bytes >= BEHIND_BYTES && !state.has_overflowed
        })
    }

    /// Returns the number of queued events.
    pub fn event_count(&self) -> usize {
        let shared = self.0.as_ref();
        shared.map_or(0, |shared| shared.state.lock().events.len())
    }

    /// Returns the bytes reserved for events outside the queue.
    pub fn reserved_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |shared| *shared.reserved_bytes.lock())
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
                queue.push(large.clone());
            }
        });
        let dropped = "ampora_history_dropped_total{reason=\"queue_full\"} 10\n";
        assert!(metrics_handle.render().contains(dropped));
        assert_eq!(queue.take(usize::MAX).len(), 64);
        for _ in 0..10 {
            queue.push(pending(BYTES_MAX / 4));
        }
        assert_eq!(queue.take(usize::MAX).len(), 3);
        queue.push(pending(1));
        assert_eq!(queue.take(usize::MAX).len(), 1);
    }

    #[test]
    fn a_long_queue_asks_for_relief_until_it_overflows() {
        let (queue, large) = (HistoryQueue::new(), pending(BEHIND_BYTES));
        queue.push(pending(1));
        assert!(!queue.needs_relief());
        for _ in 0..2 {
            queue.push(large.clone());
            assert!(queue.needs_relief());
            (0..BYTES_MAX / BEHIND_BYTES).for_each(|_| queue.push(large.clone()));
            queue.take(2);
            assert!(queue.is_behind() && !queue.needs_relief());
            queue.take(usize::MAX);
        }
    }

    #[test]
    fn reservations_are_bounded_and_released_on_drop() {
        let queue = HistoryQueue::new();
        let half = health(RESERVED_BYTES_MAX / 2);
        let first = queue.reserve(&half);
        assert!(first.is_some());
        assert!(queue.reserve(&half).is_none());
        drop(first);
        assert!(queue.reserve(&half).is_some());
    }

    #[test]
    fn closed_queue_drains_and_rejects_new_events() {
        let queue = HistoryQueue::new();
        queue.push(pending(1));
        queue.close();
        queue.push(pending(1));
        assert!(queue.wait(Duration::ZERO));
        assert_eq!(queue.take(usize::MAX).len(), 1);
        assert!(!queue.wait(Duration::from_secs(60)));
    }

    #[test]
    fn queue_without_a_writer_discards_events() {
        let queue = HistoryQueue::default();
        queue.push(pending(1));
        assert!(queue.take(usize::MAX).is_empty() && queue.reserve(&health(1)).is_none());
    }
}
