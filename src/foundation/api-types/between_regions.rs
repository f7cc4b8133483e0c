//! `/region/v1`: the calls that only other clusters make, on the peer listener. The OpenAPI document omits them.
//!
//! Unknown fields are ignored, so that regions can run different versions. The exceptions are queries and rollout
//! plans, because ignoring a field would change their meaning. An older region thus refuses a new parameter, so a
//! client must not send it by default until one minor version after it was added.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::changes::ChangeQuery;
use crate::regions::{Grant, RegionSummary};
use crate::rollout_plans::NewRollout;
use crate::rollouts::Rollout;

endpoints! {
    /// Accept an invitation, with the key that is derived from its token
    ACCEPT_INVITATION = POST "/region/v1/accept" body(Acceptance) -> Contact;
    /// Exchange the keys and addresses of the two clusters
    EXCHANGE_ROSTERS = POST "/region/v1/contact" body(WireRoster) -> Contact;
    /// Revoke the caller's own invitation
    GIVE_UP_INVITATION = DELETE "/region/v1/contact";
    /// Start a rollout, or store the version that it needs
    IMPORT_ROLLOUT = POST "/region/v1/rollouts" query(ChangeQuery) body(ExportedRollout) -> Rollout;
}

/// The header with the name of the calling cluster. That cluster's invitation must list the connection's key.
pub const REGION_HEADER: &str = "ampora-region";
/// The header with the percent-encoded name of the operator who makes a change.
pub const OPERATOR_HEADER: &str = "ampora-operator";

/// A *roster*: the public keys and addresses of a cluster's nodes, as of the Raft log index `index`. The ID and the
/// keys are hexadecimal.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct WireRoster {
    pub cluster_id: String,
    pub index: u64,
    pub keys: Vec<String>,
    pub addresses: Vec<Arc<str>>,
}

/// The request that accepts an invitation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Acceptance {
    /// The name under which the caller adds the inviting cluster.
    pub region: Arc<str>,
    /// The name of the caller, if it has one.
    pub invited: Option<Arc<str>>,
    /// The nodes of the caller.
    pub roster: WireRoster,
}

/// The response to an [`Acceptance`] and to the periodic call that exchanges rosters.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Contact {
    /// The name of the caller.
    pub invited: Arc<str>,
    /// The rights of the caller.
    pub grant: Grant,
    /// The nodes of the responding cluster.
    pub roster: WireRoster,
    /// The version of Ampora that the responding node runs.
    pub version: String,
    /// The main numbers of the responding cluster.
    pub summary: RegionSummary,
}

/// A rollout for another region.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExportedRollout {
    pub rollout: NewRollout,
    /// The team of the configuration. The region stores the version for its team of that name, so that its other teams
    /// cannot read it.
    pub team: Option<String>,
    /// The plain SHA-256 of the files. Each cluster derives its own hash of the version from it.
    pub hash: String,
    /// The canonical bytes of the version in base64. If present, the call only stores the version and does not start
    /// the rollout.
    pub files: Option<String>,
}
