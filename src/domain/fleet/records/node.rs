//! Nodes and global data of the fleet.

use std::sync::Arc;

use ampora_ids::{Epoch, NodeId};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::HashKey;

/// A registered node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    /// The display name.
    pub name: Arc<str>,
    /// The epoch that the node got when it last registered.
    pub epoch: Epoch,
    /// Whether this epoch is live and can own sessions.
    pub live: bool,
    /// The number of the last batch of session operations that was applied in this epoch.
    pub batch: u64,
    /// The version of the program.
    pub version: Arc<str>,
    /// The address for agents.
    pub opamp_address: Arc<str>,
    /// The address for operators.
    pub admin_address: Arc<str>,
    /// Wall time of the registration, for display.
    pub registered_at: WallTime,
}

/// The identity and counters of the fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetMeta {
    /// Identifies one continuous Raft log; 0 before the fleet was created.
    pub lineage: u128,
    /// The latest fleet time of all applied entries.
    pub fleet_time: FleetTime,
    /// The last fence that was assigned.
    pub fence: u64,
    /// The id of the last dispatch.
    pub dispatch: u64,
    /// The feature level: the set of features that every voter can apply.
    pub feature_level: u16,
    /// Wall time of the creation, for display.
    pub founded_at: WallTime,
    /// The key of the hashes of configurations.
    pub hash_key: HashKey,
    /// The log index of the last change of a group by an operator.
    pub last_change: u64,
}
