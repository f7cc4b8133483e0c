//! The state from which a session starts.

use bytes::Bytes;

use super::OwnTelemetry;
use crate::wire;

/// The stored data about an agent at the start of its session. It comes from the fleet, the cluster's replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredState {
    /// The fleet has a record of the agent.
    pub known: bool,
    /// The last sequence number, if the previous session ended cleanly (C-101).
    pub last_sequence: Option<u64>,
    /// The last capability bits that were not 0.
    pub capabilities: u64,
    /// The record contains a description.
    pub has_description: bool,
    /// The last hash that the agent reported. It can have any length.
    pub reported_hash: Option<Bytes>,
    /// The status that the agent reported for that hash.
    pub status: wire::RemoteConfigStatuses,
    /// The hash that failed on this agent and must not be offered again (C-131).
    pub failed_hash: Option<[u8; 32]>,
    /// The last offer that was written to the agent (C-124).
    pub sent_hash: Option<[u8; 32]>,
    /// The own telemetry that the agent was offered last, unless that was withdrawn (C-202).
    pub sent_telemetry: Option<OwnTelemetry>,
    /// The custom capabilities that the agent announced last (C-246).
    pub custom_capabilities: Vec<String>,
    /// The agent announced more custom capabilities than are stored.
    pub has_more_custom_capabilities: bool,
    /// The agent's error text, if its last report said that it was unhealthy.
    pub unhealthy: Option<String>,
}
