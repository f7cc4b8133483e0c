//! The bounded queue of events between sessions and the history writer.
//!
//! Pushing never blocks or fails. Events that do not fit are dropped and counted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::telemetry::history::DropReason;
use ampora_raft::ids::{Fence, InstanceUid};
use ampora_time::WallTime;
use parking_lot::{Condvar, Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::event::AgentEvent;

/// The maximum number of queued events: enough for a few seconds in which many agents reconnect at once.
const EVENTS_MAX: usize = 16_384;

/// The maximum size of all queued events.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The maximum total size of the events that cannot be queued yet, because this node is not yet confirmed as the owner
/// of their agent.
const RESERVED_BYTES_MAX: usize = 8 * 1024 * 1024;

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
        } else if state.events.len() >= EVENTS_MAX || state.bytes + bytes > BYTES_MAX {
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
        batch
    }

    /// Returns whether the queue has reached half of one of its limits.
    pub(super) fn is_half_full(&self) -> bool {
        let Some(shared) = &self.0 else { return false };
        let state = shared.state.lock();
        state.events.len() >= EVENTS_MAX / 2 || state.bytes >= BYTES_MAX / 2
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
        metrics::with_local_recorder(&recorder, || {
            for _ in 0..EVENTS_MAX + 10 {
                queue.push(pending(10));
            }
        });
        let dropped = "ampora_history_dropped_total{reason=\"queue_full\"} 10\n";
        assert!(metrics_handle.render().contains(dropped));
        assert_eq!(queue.take(EVENTS_MAX + 10).len(), EVENTS_MAX);
        for _ in 0..10 {
            queue.push(pending(BYTES_MAX / 4));
        }
        assert_eq!(queue.take(usize::MAX).len(), 3);
        queue.push(pending(1));
        assert_eq!(queue.take(usize::MAX).len(), 1);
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
