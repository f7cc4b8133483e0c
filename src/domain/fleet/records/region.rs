//! Regions: the other clusters that this one may call, and those that may call it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_ids::RolloutId;
use ampora_time::DeadlineTime;
use serde::{Deserialize, Serialize};

/// The links to other clusters. The row does not exist while it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regions {
    /// The name of this cluster. It cannot change while there is any region or invitation.
    pub name: Option<Arc<str>>,
    /// The regions, by name: clusters whose invitation this one has accepted.
    pub added: BTreeMap<Arc<str>, Region>,
    /// The clusters that this one has invited, by name.
    pub invitations: BTreeMap<Arc<str>, Invitation>,
}

impl Regions {
    /// The maximum number of regions. The same limit applies to invitations.
    pub const MAX: usize = 16;
    /// The maximum length of the name of a cluster.
    pub const NAME_BYTES_MAX: usize = 63;
}

/// The keys and addresses of the nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// The random id of the cluster's Raft log. A restore assigns a new one.
    pub lineage: u128,
    /// The index of that cluster's log at which the roster was read.
    pub index: u64,
    /// SHA-256 of the public key of each node.
    pub keys: Vec<[u8; 32]>,
    /// Peer addresses as `host:port`. A standalone node that has invited no cluster has none.
    pub addresses: Vec<Arc<str>>,
}

impl Roster {
    /// The maximum number of keys.
    pub const KEYS_MAX: usize = 64;
    /// The maximum number of addresses.
    pub const ADDRESSES_MAX: usize = 5;

    /// Returns `true` if the roster has at least one key, stays within the limits, and has only printable addresses.
    pub fn is_valid(&self) -> bool {
        let is_address = |text: &Arc<str>| text.len() <= 255 && text.bytes().all(|byte| byte.is_ascii_graphic());
        (1..=Self::KEYS_MAX).contains(&self.keys.len())
            && self.addresses.len() <= Self::ADDRESSES_MAX
            && self.addresses.iter().all(is_address)
    }

    /// Returns `true` if this is a later, different roster of the same cluster.
    ///
    /// Comparing the indexes prevents a lagging node from restoring an outdated roster.
    pub fn supersedes(&self, stored: &Self) -> bool {
        self.lineage == stored.lineage
            && self.index > stored.index
            && (self.keys != stored.keys || self.addresses != stored.addresses)
    }
}

/// The permission that an invitation gives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Grant {
    /// Reading agents, groups and rollouts, with secrets redacted.
    #[default]
    Read,
    /// Reading, and starting and steering rollouts.
    Rollouts,
}

impl Grant {
    /// Returns the name in the API and in audit records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Rollouts => "rollouts",
        }
    }
}

/// A cluster that this one may call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Region {
    /// The permission that the region has given to this cluster.
    pub grant: Grant,
    /// The nodes of the region.
    pub roster: Roster,
}

/// The permission of another cluster to call this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The hash of the public key that is derived from the invitation's token.
    pub hash: [u8; 32],
    /// The deadline time until which the token can be accepted.
    pub expires_at: DeadlineTime,
    pub grant: Grant,
    /// The text of a selector that every agent of a rollout must match.
    pub selector: Option<Arc<str>>,
    /// The maximum number of agents that one rollout may change.
    pub max_affected: Option<u32>,
    /// The nodes of the invited cluster, once it has accepted.
    pub roster: Option<Roster>,
    /// The rollouts that the invited cluster has started and may control.
    pub rollouts: BTreeSet<RolloutId>,
}

impl Invitation {
    /// The maximum length of the selector.
    pub const SELECTOR_BYTES_MAX: usize = 1024;
    /// The maximum number of open rollouts that one invited cluster may have.
    pub const ROLLOUTS_MAX: usize = 32;

    /// Returns `true` if the key belongs to a node of the invited cluster.
    pub fn has_node(&self, key: &[u8; 32]) -> bool {
        self.roster.as_ref().is_some_and(|roster| roster.keys.contains(key))
    }
}
