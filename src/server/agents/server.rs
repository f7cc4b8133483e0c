//! Assembles the state of the other modules into one server.

use std::sync::{Arc, OnceLock};

use ampora_base::entropy::Entropy;
use ampora_base::tasks::Tasks;
use ampora_history::queue::HistoryQueue;
use ampora_ids::NodeId;
use ampora_raft::Consensus;
use ampora_secrets::Vault;

use crate::flow::Flow;
use crate::identity::Identities;
use crate::node::LocalNode;
use crate::node::changes::Changes;
use crate::node::liveness::LocalLiveness;
use crate::node::settings::AgentSettings;
use crate::offers::Offers;
use crate::ownership::Owner;
use crate::ownership::renewal::LeaseRenewer;
use crate::reports::Reports;
use crate::reports::bodies::ReportedBodies;
use crate::sessions::Sessions;
use crate::sessions::full_states::FullStateLimiter;

/// This node's identity in its proposals. The epoch is kept in [`LocalLiveness`].
#[derive(Clone, Copy, Debug)]
pub struct Proposer {
    pub node: NodeId,
    /// New agents beyond this many are refused (`agents.max`).
    pub agents_max: u32,
}

/// The parts of an [`AgentServer`] that differ between production, the simulator and tests.
pub struct ServerParts {
    /// The replicated log and the state that results from it (the fleet).
    pub consensus: Consensus,
    /// The keys that decrypt the values of secrets.
    pub vault: Arc<Vault>,
    /// The source of random numbers.
    pub entropy: Entropy,
    /// This node's ID and the agent limit that it proposes with claims.
    pub proposer: Proposer,
    /// This node's epoch and liveness lease.
    pub liveness: LocalLiveness,
    /// Renews the liveness lease.
    pub renewals: Arc<dyn LeaseRenewer>,
    /// The settings for serving agents.
    pub settings: AgentSettings,
    /// Changes to the fleet that this node's tasks have not processed yet.
    pub changes: Arc<Changes>,
    /// The store for large reports, such as effective configurations and health trees.
    pub bodies: ReportedBodies,
    /// The rate limiter for full state requests.
    pub full_states: FullStateLimiter,
    /// Events waiting to be written to history.
    pub history: HistoryQueue,
}

/// Serves the agents connected to this node. Each part refers only to parts above it in this list.
pub struct AgentServer {
    /// This node's identity and lease, its clock, and its access to the fleet.
    pub node: Arc<LocalNode>,
    /// The agents of this node.
    pub sessions: Arc<Sessions>,
    /// The queues and stores for what agents report.
    pub reports: Arc<Reports>,
    /// The prepared offers, and the progress of deliveries.
    pub offers: Arc<Offers>,
    /// The own metrics and logs of agents.
    pub flow: Arc<Flow>,
    /// This node as the owner of agents.
    pub owner: Arc<Owner>,
    /// The principals and uids of agents.
    pub identities: Arc<Identities>,
}

impl std::fmt::Debug for AgentServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AgentServer").field("node", &self.node).finish_non_exhaustive()
    }
}

impl AgentServer {
    /// Creates a server without agents.
    pub fn new(parts: ServerParts) -> Arc<Self> {
        let node = Arc::new(LocalNode {
            id: parts.proposer.node,
            agents_max: parts.proposer.agents_max,
            clock: parts.consensus.clock(),
            consensus: parts.consensus,
            vault: parts.vault,
            entropy: parts.entropy,
            tasks: Tasks::default(),
            liveness: parts.liveness,
            settings: parts.settings,
            refusals: Default::default(),
            changes: parts.changes,
            remote_nodes: OnceLock::new(),
        });
        let sessions = Arc::new(Sessions::new(node.clone(), parts.full_states));
        let reports = Arc::new(Reports::new(&sessions, parts.history, parts.bodies));
        let offers = Arc::new(Offers::new(&sessions));
        let flow = Arc::new(Flow::new(&sessions, &reports));
        let owner = Arc::new(Owner::new(&sessions, &reports, &offers, parts.renewals));
        let identities = Arc::new(Identities::new(&owner));
        Arc::new(Self { node, sessions, reports, offers, flow, owner, identities })
    }
}
