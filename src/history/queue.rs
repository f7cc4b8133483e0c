//! The bounded queue of events between sessions and the history writer.
//!
//! Pushing never blocks or fails. Events that do not fit are dropped and counted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::ids::{Fence, InstanceUid};
use parking_lot::{Condvar, Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::said::Said;
use crate::telemetry::history::Dropped;

/// The maximum number of queued events: a few seconds of a reconnect storm.
const NOTES_MAX: usize = 16_384;

/// The maximum size of all queued events.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The maximum size of events held outside the queue while their claims are pending.
const KEPT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The overhead of an event, in addition to its payload.
const NOTE_BYTES: usize = 256;

/// An event that is waiting to be written.
#[derive(Clone, Debug)]
pub struct Note {
    /// Wall time in milliseconds since 1970.
    pub at_ms: u64,
    /// The agent.
    pub agent: InstanceUid,
    /// The fence of the agent's session.
    pub fence: Fence,
    /// The event itself.
    pub said: Said,
}

/// A shared handle to the queue. The default value has no writer and silently discards events.
#[derive(Clone, Debug, Default)]
pub struct Queue(Option<Arc<Shared>>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    wake: Condvar,
    kept_bytes: Mutex<usize>,
    /// Cancelled when the writer has stopped.
    written: CancellationToken,
}

#[derive(Debug, Default)]
struct State {
    notes: VecDeque<Note>,
    bytes: usize,
    /// The queue length at which the writer is woken.
    wanted: usize,
    closed: bool,
}

/// Memory reserved for an event held outside the queue. Released on drop.
#[derive(Debug)]
pub struct Kept {
    shared: Arc<Shared>,
    bytes: usize,
}

impl Drop for Kept {
    fn drop(&mut self) {
        *self.shared.kept_bytes.lock() -= self.bytes;
    }
}

fn cost(said: &Said) -> usize {
    NOTE_BYTES + said.bytes()
}

impl Queue {
    /// Creates a queue for a writer to drain.
    pub fn new() -> Self {
        Self(Some(Arc::default()))
    }

    /// Queues an event, or counts it as dropped if the queue is full or closed.
    pub fn note(&self, note: Note) {
        let Some(shared) = &self.0 else { return };
        let bytes = cost(&note.said);
        let mut state = shared.state.lock();
        let dropped = if state.closed {
            Dropped::Stopped
        } else if state.notes.len() >= NOTES_MAX || state.bytes + bytes > BYTES_MAX {
            Dropped::QueueFull
        } else {
            state.bytes += bytes;
            state.notes.push_back(note);
            let is_wanted = state.notes.len() >= state.wanted;
            drop(state);
            if is_wanted {
                shared.wake.notify_one();
            }
            return;
        };
        drop(state);
        dropped.count(1);
    }

    /// Reserves memory for an event that is queued later. At the limit, counts it as dropped and
    /// returns `None`.
    pub fn keep(&self, said: &Said) -> Option<Kept> {
        let shared = self.0.as_ref()?;
        let bytes = cost(said);
        let mut kept = shared.kept_bytes.lock();
        if *kept + bytes > KEPT_BYTES_MAX {
            drop(kept);
            Dropped::QueueFull.count(1);
            return None;
        }
        *kept += bytes;
        drop(kept);
        Some(Kept {
            shared: shared.clone(),
            bytes,
        })
    }

    /// Closes the queue. The writer drains it and stops.
    pub fn close(&self) {
        if let Some(shared) = &self.0 {
            shared.state.lock().closed = true;
            shared.wake.notify_all();
        }
    }

    /// Waits until the writer has stopped.
    pub async fn written(&self) {
        if let Some(shared) = &self.0 {
            shared.written.cancelled().await;
        }
    }

    /// Returns the guard that the writer holds while it runs.
    pub(super) fn writing(&self) -> Option<DropGuard> {
        let shared = self.0.as_ref()?;
        Some(shared.written.clone().drop_guard())
    }

    /// Waits up to `patience` for an event. Returns `false` if the queue is closed and empty.
    pub(super) fn wait(&self, patience: Duration) -> bool {
        self.gather(1, patience)
    }

    /// Waits up to `patience` for `wanted` events. Returns `false` if the queue is closed and
    /// empty.
    pub(super) fn gather(&self, wanted: usize, patience: Duration) -> bool {
        let Some(shared) = &self.0 else { return false };
        let mut state = shared.state.lock();
        state.wanted = wanted;
        shared.wake.wait_while_for(
            &mut state,
            |state| !state.closed && state.notes.len() < wanted,
            patience,
        );
        !(state.closed && state.notes.is_empty())
    }

    /// Takes up to `most` events, oldest first.
    pub(super) fn take(&self, most: usize) -> Vec<Note> {
        let Some(shared) = &self.0 else {
            return Vec::new();
        };
        let mut state = shared.state.lock();
        let count = state.notes.len().min(most);
        let taken: Vec<_> = state.notes.drain(..count).collect();
        state.bytes -= taken.iter().map(|note| cost(&note.said)).sum::<usize>();
        taken
    }

    /// Returns the number of queued events.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        let shared = self.0.as_ref();
        shared.map_or(0, |shared| shared.state.lock().notes.len())
    }

    /// Returns the bytes reserved for events outside the queue.
    #[cfg(test)]
    pub(crate) fn kept_bytes(&self) -> usize {
        self.0
            .as_ref()
            .map_or(0, |shared| *shared.kept_bytes.lock())
    }

    /// Takes all queued events.
    #[cfg(test)]
    pub(crate) fn take_all(&self) -> Vec<Note> {
        self.take(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    fn health(bytes: usize) -> Said {
        Said::Health(Bytes::from(vec![0; bytes]))
    }

    fn note(bytes: usize) -> Note {
        Note {
            at_ms: 1,
            agent: InstanceUid::from_u128(1),
            fence: Fence(1),
            said: health(bytes),
        }
    }

    #[test]
    fn full_queue_drops_events_and_recovers() {
        let queue = Queue::new();
        let recorder = PrometheusBuilder::new().build_recorder();
        let shown = recorder.handle();
        metrics::with_local_recorder(&recorder, || {
            for _ in 0..NOTES_MAX + 10 {
                queue.note(note(10));
            }
        });
        let dropped = "ampora_history_dropped_total{reason=\"queue_full\"} 10\n";
        assert!(shown.render().contains(dropped));
        assert_eq!(queue.take(NOTES_MAX + 10).len(), NOTES_MAX);
        for _ in 0..10 {
            queue.note(note(BYTES_MAX / 4));
        }
        assert_eq!(queue.take_all().len(), 3);
        queue.note(note(1));
        assert_eq!(queue.take_all().len(), 1);
    }

    #[test]
    fn reservations_are_bounded_and_released_on_drop() {
        let queue = Queue::new();
        let half = health(KEPT_BYTES_MAX / 2);
        let first = queue.keep(&half);
        assert!(first.is_some());
        assert!(queue.keep(&half).is_none());
        drop(first);
        assert!(queue.keep(&half).is_some());
    }

    #[test]
    fn closed_queue_drains_and_rejects_new_events() {
        let queue = Queue::new();
        queue.note(note(1));
        queue.close();
        queue.note(note(1));
        assert!(queue.wait(Duration::ZERO));
        assert_eq!(queue.take_all().len(), 1);
        assert!(!queue.wait(Duration::from_secs(60)));
    }

    #[test]
    fn queue_without_a_writer_discards_events() {
        let queue = Queue::default();
        queue.note(note(1));
        assert!(queue.take_all().is_empty() && queue.keep(&health(1)).is_none());
    }
}
