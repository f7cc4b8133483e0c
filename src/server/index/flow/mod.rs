//! The flow of data through the whole cluster, as each node knows it.
//!
//! An *export* is one batch of a collector's own metrics. It is kept by the agent's *owner*, the node that has its
//! session. Every node sends a [`Digest`] of its agents to all others, and each node merges the digests into its
//! [`ClusterFlow`]. See `docs/adr/2026-12-26-flow-outside-the-log.md`.

mod archive;
mod figures;
mod observations;
mod questions;
mod status;
mod tiers;
pub mod volume;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_flow::volume::History;
use ampora_ids::{InstanceUid, NodeId};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

pub use self::archive::{Archive, Subject};
pub use self::figures::{Figures, FlowKey, SharedLoss, Traffic};
pub use self::observations::{Observations, Refusal, SourceKey, SourceRate};
pub use self::questions::{AgentFigures, Answer, Coverage, HourSums, LogPage, PointFigures, Question};
pub use self::status::{FlowStatus, FlowStatuses};
pub use self::tiers::Tiers;

/// The summary of the agents that one node owns and has asked for their metrics.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Digest {
    /// The sums of their rates.
    pub figures: Figures,
    /// The status of each of them.
    pub statuses: Vec<(InstanceUid, FlowStatus)>,
    /// A limited number of those that may lose data because of a new revision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspects: Vec<InstanceUid>,
}

/// The digests of all nodes, merged.
#[derive(Debug, Default)]
pub struct ClusterFlow {
    /// The current rates.
    pub figures: Figures,
    /// The statuses that owners have reported.
    pub statuses: FlowStatuses,
    /// The agents that may lose data because of a new revision, as far as their owners have named them.
    pub suspects: BTreeSet<InstanceUid>,
    /// The live nodes from which no recent digest has arrived.
    pub missing: Vec<NodeId>,
    /// The rates of incoming data and the refused agents that the nodes have seen; `None` while those of a live node
    /// are missing.
    pub observations: Option<Observations>,
    /// The rates of the last week. All cluster flows of a node share it.
    pub archive: Arc<RwLock<Archive>>,
    /// The volume of the last week, which they share too.
    pub volume_history: Arc<RwLock<History>>,
}
