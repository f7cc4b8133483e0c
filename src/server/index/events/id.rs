//! Event IDs, with which a client resumes the event stream. An ID identifies the same fleet state on every node.

use std::fmt;

use ampora_time::FleetTime;

use crate::index::AgentIndex;

/// Identifies the state that a client has after it has received a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventId {
    /// The random ID of the fleet's history. It changes when the fleet is restored from a backup.
    pub lineage: u128,
    /// The index of the last applied Raft log entry.
    pub index: u64,
    /// Fleet time, which orders changes that happen without a log entry.
    pub fleet_time: FleetTime,
    /// The Raft term of the current leader, or 0 if none is known. It cannot be derived from the other fields, because
    /// nodes detect a new leader at different log indexes and times.
    pub term: u64,
}

impl EventId {
    /// Returns the ID of the state from which the agent index was derived.
    pub fn of(index: &AgentIndex, term: u64) -> Self {
        Self { lineage: index.fleet.meta().lineage, index: index.applied_index, fleet_time: index.checked_at, term }
    }

    /// Reads an ID as it is displayed. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let (lineage, rest) = text.split_once('-')?;
        let (index, rest) = rest.split_once('-')?;
        let (fleet_time, term) = rest.split_once('-')?;
        Some(Self {
            lineage: u128::from_str_radix(lineage, 16).ok()?,
            index: index.parse().ok()?,
            fleet_time: FleetTime::from_ms(fleet_time.parse().ok()?),
            term: term.parse().ok()?,
        })
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}-{}-{}-{}", self.lineage, self.index, self.fleet_time.as_ms(), self.term)
    }
}
