//! Event ids: positions in the history of the fleet that mean the same on every node.

use std::fmt;

use crate::live::index::AgentIndex;

/// Identifies the state that a client has after it has received a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EventId {
    /// The lineage of the fleet, which changes with a restore.
    pub(crate) lineage: u128,
    /// The index of the last applied log entry.
    pub(crate) index: u64,
    /// Fleet time, for changes that happen without a log entry.
    pub(crate) time_ms: u64,
    /// The term of the known leader, or 0 without one. Each node learns of a leader at its own index and time.
    pub(crate) term: u64,
}

impl EventId {
    pub(crate) fn of(index: &AgentIndex, term: u64) -> Self {
        Self {
            lineage: index.fleet.meta().lineage,
            index: index.applied_index,
            time_ms: index.checked_ms,
            term,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (lineage, rest) = text.split_once('-')?;
        let (index, rest) = rest.split_once('-')?;
        let (time_ms, term) = rest.split_once('-')?;
        Some(Self {
            lineage: u128::from_str_radix(lineage, 16).ok()?,
            index: index.parse().ok()?,
            time_ms: time_ms.parse().ok()?,
            term: term.parse().ok()?,
        })
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:032x}-{}-{}-{}",
            self.lineage, self.index, self.time_ms, self.term
        )
    }
}
