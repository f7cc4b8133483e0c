//! Gives the other modules and the singleton tasks this node's identity, lease and clock, and its access to the fleet.
//!
//! This module holds no state of an agent.

pub mod changes;
pub mod liveness;
mod refusals;
pub mod remote;
pub mod settings;

use std::sync::{Arc, OnceLock};

use ampora_base::entropy::Entropy;
use ampora_base::tasks::Tasks;
use ampora_fleet::records::SessionRecord;
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_raft::Consensus;
use ampora_secrets::Vault;
use ampora_time::Clock;

use self::changes::Changes;
use self::liveness::LocalLiveness;
use self::remote::RemoteNodes;
use self::settings::AgentSettings;

/// This node as a member of its cluster.
pub struct LocalNode {
    /// The node's ID.
    pub id: NodeId,
    /// New agents beyond this many are refused (`agents.max`).
    pub(crate) agents_max: u32,
    /// The replicated log and the state that results from it (the fleet).
    pub consensus: Consensus,
    /// The keys that decrypt the values of secrets.
    pub vault: Arc<Vault>,
    /// The source of boot time and cluster time.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers.
    pub(crate) entropy: Entropy,
    /// Background tasks, such as pending claims and lease renewal.
    pub tasks: Tasks,
    /// This node's epoch and liveness lease.
    pub liveness: LocalLiveness,
    /// The settings for serving agents.
    pub(crate) settings: AgentSettings,
    /// Changes to the fleet that this node's tasks have not processed yet.
    pub changes: Arc<Changes>,
    /// The recent refusals of hosts. Incident detection reads them.
    pub(crate) refusals: refusals::Refusals,
    /// The client for other nodes, once it is available.
    pub remote_nodes: OnceLock<Arc<dyn RemoteNodes>>,
}

impl std::fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalNode").field("id", &self.id).field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl LocalNode {
    /// Whether this node may send offers and deliveries, and propose changes to the state of deliveries. Without a
    /// valid lease, a node only acknowledges messages.
    pub fn may_act(&self) -> bool {
        self.liveness.may_act(self.clock.boot_time())
    }

    /// Returns the fence of the agent's session if the fleet records this node, in its current epoch, as the owner.
    pub(crate) fn recorded_fence(&self, uid: InstanceUid) -> Option<Fence> {
        let session = self.consensus.view().fleet.agent_record(uid)?.session?;
        (session.node == self.id && session.epoch == self.liveness.epoch()).then_some(session.fence)
    }

    /// Returns the agent's session if another live node owns it.
    pub(crate) fn owned_elsewhere(&self, uid: InstanceUid) -> Option<SessionRecord> {
        let view = self.consensus.view();
        let session = view.fleet.valid_session(view.fleet.agent_record(uid)?)?;
        (session.node != self.id).then_some(session)
    }
}
