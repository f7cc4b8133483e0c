//! A subscription to the event stream: the events that a client requested, and its position in the ring buffer.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::events::LiveKind;
use ampora_base::observability::event_stream::{self, ResyncReason};
use ampora_fleet::records::Role;
use ampora_ids::{DispatchId, InstanceUid};
use ampora_time::WallTime;
use serde_json::json;
use tokio::sync::watch;

use super::event::{Payload, encode};
use super::{EventBatch, EventId, LiveEvent, Ring};
use crate::query::AgentFilter;

/// The target size of the chunk of text that one read returns. Events are never split, so a chunk may be larger.
const CHUNK_BYTES: usize = 16 * 1024;

/// The maximum number of events examined for one chunk. The limit lets other tasks run between chunks.
const CHUNK_EVENTS: usize = 512;

/// The events that a subscriber requested and is allowed to read.
#[derive(Debug)]
pub struct EventSelection {
    /// The subscriber's role, which decides what is redacted.
    pub role: Role,
    /// The kinds to send. `resync` is sent in any case.
    pub kinds: Vec<LiveKind>,
    /// The agents whose events are sent.
    pub filter: AgentFilter,
    /// If set, only the events of these agents are sent.
    pub uids: Option<BTreeSet<InstanceUid>>,
    /// The dispatch whose changed deliveries are sent.
    pub dispatch: Option<DispatchId>,
}

/// One client's position in the event buffer. A slow client does not keep old events in memory.
#[derive(Debug)]
pub struct Subscription {
    ring: watch::Receiver<Ring>,
    selection: EventSelection,
    lineage: u128,
    /// The Raft log index from which the client has resumed, or 0.
    resumed_index: u64,
    /// The number of the next batch.
    batch_number: u64,
    /// The position of the next event within that batch.
    offset: usize,
    /// The latest selected event. It is held back because the last event of a batch must carry the id.
    deferred_event: Option<Arc<str>>,
    /// The reason for a `resync` event that the next read must return.
    resync: Option<ResyncReason>,
}

impl Subscription {
    /// Subscribes to the batches that are published from now on.
    pub fn new(ring: watch::Receiver<Ring>, selection: EventSelection) -> Self {
        let (batch_number, head) = {
            let ring = ring.borrow();
            (ring.end(), ring.head().unwrap_or_default())
        };
        event_stream::subscriber_gauge().increment(1);
        Self {
            ring,
            selection,
            lineage: head.lineage,
            resumed_index: 0,
            batch_number,
            offset: 0,
            deferred_event: None,
            resync: None,
        }
    }

    /// Rewinds the subscription to `id`. Call this before the first read. `None` means that the id could not be parsed.
    pub fn resume(&mut self, id: Option<EventId>) {
        let id = id.ok_or(ResyncReason::Expired);
        match id.and_then(|id| Ok((self.ring.borrow().resume(id)?, id.index))) {
            Ok(position) => (self.batch_number, self.resumed_index) = position,
            Err(reason) => self.resync = Some(reason),
        }
    }

    /// Waits until there may be more to read.
    pub async fn changed(&mut self) {
        if self.ring.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Returns the next chunk of events, or `None` at the end of the ring. The chunk is empty if no event is ready to
    /// be sent.
    pub fn read(&mut self, wall_time: WallTime) -> Option<String> {
        let (batch, end, head) = {
            let ring = self.ring.borrow_and_update();
            (ring.get(self.batch_number).cloned(), ring.end(), ring.head()?)
        };
        let reason = match (self.resync.take(), batch) {
            (Some(reason), _) => reason,
            (None, Some(batch)) => return Some(self.read_batch(&batch)),
            (None, None) if self.batch_number == end => return None,
            (None, None) if self.lineage == head.lineage => ResyncReason::Slow,
            (None, None) => ResyncReason::Restored,
        };
        event_stream::count_resync(reason);
        self.deferred_event = None;
        self.batch_number = end;
        self.offset = 0;
        self.lineage = head.lineage;
        self.resumed_index = 0;
        let text = encode(LiveKind::Resync, wall_time, &json!({"reason": reason.as_str()}));
        Some(format!("{text}id: {head}\n\n"))
    }

    fn read_batch(&mut self, batch: &EventBatch) -> String {
        let mut chunk = String::new();
        let mut delivered = [0; LiveKind::ALL.len()];
        let deferred_event = self.deferred_event.take();
        let mut latest = deferred_event.as_ref();
        for event in batch.events.iter().skip(self.offset).take(CHUNK_EVENTS) {
            self.offset += 1;
            let Some(text) = self.select(batch, event) else {
                continue;
            };
            delivered[event.kind as usize] += 1;
            if let Some(previous) = latest.replace(text) {
                chunk.extend([&**previous, "\n"]);
            }
            if chunk.len() >= CHUNK_BYTES {
                break;
            }
        }
        if self.offset < batch.events.len() {
            self.deferred_event = latest.cloned();
        } else {
            self.batch_number += 1;
            self.offset = 0;
            chunk.extend(latest.map(|text| format!("{text}id: {}\n\n", batch.id)));
        }
        for (kind, count) in LiveKind::ALL.iter().zip(delivered).filter(|(_, count)| *count > 0) {
            event_stream::count_delivered(kind.as_str(), count);
        }
        chunk
    }

    /// Returns the text of an event if the subscriber has selected it.
    fn select<'a>(&self, batch: &EventBatch, event: &'a LiveEvent) -> Option<&'a Arc<str>> {
        let EventSelection { role, kinds, filter, uids, .. } = &self.selection;
        if !kinds.contains(&event.kind) {
            return None;
        }
        match &event.payload {
            Payload::Encoded { text, redacted, dispatch } => {
                let is_subscribed = dispatch.is_none() || *dispatch == self.selection.dispatch;
                is_subscribed.then_some(if *role > Role::Viewer { text } else { redacted })
            }
            Payload::Agent(change) => {
                if uids.as_ref().is_some_and(|uids| !uids.contains(&change.agent.uid())) {
                    return None;
                }
                let matches = filter.matches(&change.agent);
                // Nodes cut batches differently. A client that resumed from another node may list this agent from a
                // state that this node skipped.
                let may_have_matched = || {
                    change.before.as_ref().is_some_and(|before| filter.matches(before))
                        || change.first_index.is_some_and(|index| index <= self.resumed_index)
                };
                (matches || may_have_matched()).then(|| change.text(batch.wall_time, *role, matches))
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        event_stream::subscriber_gauge().decrement(1);
    }
}
