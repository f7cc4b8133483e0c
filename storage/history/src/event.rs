//! Events: what happened to an agent, as history stores it.

use std::sync::Arc;

use ampora_ids::{BodyHash, Fence, InstanceUid};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// Maximum size of an event's JSON body. A larger event is stored without its largest part, and is marked accordingly.
pub const EVENT_BYTES_MAX: usize = 64 * 1024;

/// Maximum size of the JSON body of a [`Document`].
pub const DOCUMENT_BYTES_MAX: usize = 1024 * 1024;

/// Identifies a stream: the consecutively numbered events that a node records between two starts. The value is random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StreamId(pub u128);

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl std::fmt::Debug for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StreamId({self})")
    }
}

/// The kind of an event.
///
/// Only add variants at the end: spools store their numbers, and tables and REST responses use their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum EventKind {
    /// A node took over the session of the agent.
    Connected,
    /// The session ended. The event holds the reason.
    Disconnected,
    /// The health changed.
    Health,
    /// The description or the capabilities changed.
    Description,
    /// The status of the remote configuration changed.
    ConfigStatus,
    /// The effective configuration changed.
    EffectiveConfig,
    /// The package statuses changed.
    Packages,
}

impl EventKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 7] = [
        Self::Connected,
        Self::Disconnected,
        Self::Health,
        Self::Description,
        Self::ConfigStatus,
        Self::EffectiveConfig,
        Self::Packages,
    ];

    /// Returns the name of the kind in tables and in REST responses.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns the kind with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }
}

/// An event of an agent. It holds no secrets, because bodies are redacted before they are recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time of the event, by the clock of the node that recorded it.
    pub at: WallTime,
    pub agent: InstanceUid,
    /// The fence of the session in which the event happened.
    ///
    /// The fence grows whenever the agent gets a new owner, so it orders events across nodes without wall clocks.
    pub fence: Fence,
    pub kind: EventKind,
    /// A JSON object of at most [`EVENT_BYTES_MAX`] bytes.
    pub body: Arc<str>,
    /// The hash of the [`Document`] that `body` refers to. The document is stored once for all events.
    pub document: Option<BodyHash>,
}

/// A redacted body that any number of events may refer to. Its hash is computed before redaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    pub hash: BodyHash,
    /// JSON of at most [`DOCUMENT_BYTES_MAX`] bytes.
    pub body: Arc<str>,
}

/// An event with its number in its stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpooledEvent {
    /// The number, starting at 1. A gap means that events were removed from the spool, not lost in a crash.
    pub seq: u64,
    pub event: Event,
}
