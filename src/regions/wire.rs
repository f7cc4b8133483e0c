//! The paths, headers and messages that are used only between regions (Ampora clusters).
//!
//! Unknown fields are ignored, so that regions can run different versions. The exceptions are queries and rollout
//! plans, because ignoring a field would change their meaning. An older region thus refuses a new parameter,
//! so a client must not send it by default until one minor version after it was added.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::records::{Grant, Roster};
use hex::FromHex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::CallError;

/// `POST` accepts an invitation. The caller authenticates with the key derived from the invitation's token.
pub const ACCEPT_PATH: &str = "/region/v1/accept";
/// `POST` exchanges rosters, and `DELETE` gives up the invitation.
pub const CONTACT_PATH: &str = "/region/v1/contact";
/// `POST` starts a rollout, or stores the version that a rollout needs.
pub const ROLLOUT_PATH: &str = "/region/v1/rollouts";

/// The header with the name of the calling cluster. That cluster's invitation must list the connection's key.
pub const REGION_HEADER: &str = "ampora-region";
/// The header with the percent-encoded name of the operator who makes a change.
pub const OPERATOR_HEADER: &str = "ampora-operator";

/// The maximum size of an [`Acceptance`], a [`Contact`] or a [`WireRoster`].
pub const MESSAGE_BYTES_MAX: usize = 32 * 1024;

/// A [`Roster`] as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct WireRoster {
    cluster_id: String,
    index: u64,
    keys: Vec<String>,
    addresses: Vec<Arc<str>>,
}

impl From<Roster> for WireRoster {
    fn from(roster: Roster) -> Self {
        Self {
            cluster_id: format!("{:032x}", roster.lineage),
            index: roster.index,
            keys: roster.keys.iter().map(hex::encode).collect(),
            addresses: roster.addresses,
        }
    }
}

impl WireRoster {
    /// Converts this to a [`Roster`]. Returns `None` if it is malformed or exceeds a limit.
    pub fn to_roster(&self) -> Option<Roster> {
        let roster = Roster {
            lineage: u128::from_str_radix(&self.cluster_id, 16).ok()?,
            index: self.index,
            keys: self.keys.iter().map(FromHex::from_hex).collect::<Result<_, _>>().ok()?,
            addresses: self.addresses.clone(),
        };
        roster.is_valid().then_some(roster)
    }
}

/// The request that accepts an invitation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Acceptance {
    /// The name under which the caller adds the inviting cluster.
    pub region: Arc<str>,
    /// The name of the caller, if it has one.
    pub invited: Option<Arc<str>>,
    /// The nodes of the caller.
    pub roster: WireRoster,
}

/// The response to an [`Acceptance`] and to the periodic call that exchanges rosters.
#[derive(Debug, Serialize, Deserialize)]
pub struct Contact {
    /// The name of the caller.
    pub invited: Arc<str>,
    /// What the caller may do.
    pub grant: Grant,
    /// The nodes of the responding cluster.
    pub roster: WireRoster,
    /// The version of Ampora that the responding node runs.
    pub version: String,
    /// The main numbers of the responding cluster.
    pub summary: RegionSummary,
}

impl Contact {
    /// Returns the roster. Fails if it is malformed, has no addresses, or belongs to a cluster with another lineage.
    pub fn roster_of(&self, lineage: u128) -> Result<Roster, CallError> {
        let roster = self.roster.to_roster().filter(|roster| roster.lineage == lineage && !roster.addresses.is_empty());
        roster.ok_or_else(|| CallError::invalid("it lacks the keys and addresses of this region"))
    }
}

/// The main numbers of the summary of a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegionSummary {
    /// The total, and the numbers by state.
    agents: BTreeMap<String, u64>,
    /// The numbers of running and paused rollouts.
    rollouts: BTreeMap<String, u64>,
    /// The state of the region's nodes.
    pub cluster: RegionNodes,
}

/// The nodes of a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegionNodes {
    /// Whether the region has a quorum.
    pub quorum: bool,
    pub(crate) nodes: u64,
    live: u64,
}

/// A rollout for another region.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportedRollout<T> {
    /// The body of `POST /rollouts`.
    pub rollout: T,
    /// The hash of the version.
    pub hash: String,
    /// The canonical bytes of the version in base64. If present, the call only stores the version and does not start
    /// the rollout.
    pub files: Option<String>,
}

/// Parses the answer of a region.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(body).map_err(CallError::invalid)
}
