//! Bulk dispatches: dispatches for a fixed set of agents, and restarts in batches.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

use crate::selector::Selector;

/// The target and progress of a dispatch whose deliveries are held until they are released.
///
/// The agents are not listed here, to keep the row small: it is rewritten whenever one of the deliveries changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bulk {
    /// How the operator chose the agents.
    pub selection: Selection,
    /// The number of agents that the dispatch could reach when it was requested.
    pub eligible: u32,
    /// The number of chosen agents that were skipped because they were not connected.
    pub offline: u32,
    /// The number of chosen agents that were skipped because they lack the capability.
    pub incapable: u32,
    /// Whether deliveries are released in batches instead of all at once.
    pub in_batches: bool,
    /// The progress. A proposal that creates the dispatch must leave it at its default value.
    pub progress: BulkProgress,
}

/// How an operator chose the agents of a bulk dispatch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// All agents that match when the expansion reaches them, connected or not.
    Selector(Selector),
    /// The connected agents among those that the operator listed.
    Agents,
    /// The connected agents that matched a filter when the request arrived.
    Filter {
        /// The filter, for display.
        text: Arc<str>,
        /// The number of uids that the request excluded.
        excluded_count: u32,
    },
}

/// The progress of a bulk dispatch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkProgress {
    /// The number of the current batch, or 0 before the first release.
    pub batch: u32,
    /// Fleet time at which the current batch was opened.
    pub opened_at: FleetTime,
    /// Agents of finished batches that were not healthy after their restart, at most
    /// [`crate::state::limits::FAILURES_MAX`].
    pub unhealthy: Vec<InstanceUid>,
    /// Why no further deliveries are released.
    pub stopped: Option<StopReason>,
}

/// Why a bulk dispatch was stopped. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopReason {
    /// An operator cancelled it.
    Cancelled,
    /// Too many agents were not healthy after their restart.
    Unhealthy,
    /// The node that received the request did not finish adding its agents. Nothing was sent.
    Incomplete,
}
