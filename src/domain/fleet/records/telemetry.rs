//! The own telemetry of agents: what an agent was asked to send, and the streams of its log.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

/// An offer that asks an agent for its own metrics. An offer with different content restarts the collector, so this
/// record lets every node repeat exactly the same one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TelemetryOffer {
    /// The base URL to which the agent sends its telemetry, at most [`crate::state::limits::TELEMETRY_URL_BYTES_MAX`]
    /// bytes.
    pub url: Arc<str>,
    /// Distinguishes the offered credential from the agent's earlier credentials. It is not secret.
    pub credential_tag: [u8; 4],
    /// Whether the agent is also asked for its own log.
    pub has_logs: bool,
}

/// The readers of its own metrics that a collector has while its revision lists none.
///
/// A list of readers in the offered files replaces them, so Ampora must repeat them beside its own reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HostReaders {
    /// The collector's default, which serves Prometheus on port 8888.
    #[default]
    DefaultPort,
    /// None that anybody could scrape: only the reader that Ampora has offered, or one on a random port.
    NoPort,
    /// Readers from the host's own files, which Ampora does not repeat.
    Custom,
}

/// An operator's request for the own log of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStream {
    pub agent: InstanceUid,
    /// Fleet time at which the stream ends.
    pub until: FleetTime,
    /// The same instant as wall time, for display.
    pub until_wall: WallTime,
}
