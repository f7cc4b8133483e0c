//! Generates random events and documents. Events vary in agent, kind, fence and time. Some bodies are larger than a
//! small segment.

use std::sync::Arc;

use ampora_ids::{BodyHash, Fence, InstanceUid};
use ampora_storage_history::event::{Document, Event, EventKind};
use ampora_time::WallTime;
use proptest::prelude::*;

pub(crate) const AGENT_COUNT: u128 = 3;

/// The exclusive upper bound of generated event times.
pub(crate) const TIME_END_MS: u64 = 12;

const DOCUMENT_COUNT: u8 = 4;

const KINDS: [EventKind; 3] = [EventKind::Connected, EventKind::Health, EventKind::EffectiveConfig];

pub(crate) fn kinds() -> impl Strategy<Value = EventKind> {
    proptest::sample::select(&KINDS[..])
}

pub(crate) fn agent(number: u128) -> InstanceUid {
    InstanceUid::from_u128(number + 1)
}

pub(crate) fn document(number: u8) -> Document {
    let bytes = usize::from(number % DOCUMENT_COUNT) * 3000 + 2;
    Document { hash: BodyHash([number; 32]), body: Arc::from("d".repeat(bytes)) }
}

/// Returns a strategy for events.
pub(crate) fn event() -> impl Strategy<Value = Event> {
    let bytes = prop_oneof![8 => 2..200_usize, 1 => 4000..9000_usize];
    (0..AGENT_COUNT, kinds(), 0..3_u64, 0..TIME_END_MS, bytes, proptest::option::of(0..DOCUMENT_COUNT)).prop_map(
        |(agent_number, kind, fence, at_ms, bytes, document_number)| Event {
            at: WallTime::from_ms(at_ms),
            agent: agent(agent_number),
            fence: Fence(fence),
            kind,
            body: Arc::from("b".repeat(bytes)),
            document: document_number.map(|number| document(number).hash),
        },
    )
}

/// Returns the documents that events refer to.
pub(crate) fn documents_of(events: &[Event]) -> Vec<Document> {
    let hashes = events.iter().filter_map(|event| event.document);
    hashes.map(|hash| document(hash.0[0])).collect()
}
