//! `/regions`: the other clusters that this one may call, and those that may call it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::NoQuery;

endpoints! {
    /// List the clusters that this one may call
    LIST_REGIONS = GET "/api/v1/regions" query(NoQuery) -> RegionList;
    /// Accept the invitation of another cluster
    ADD_REGION = POST "/api/v1/regions" body(NewRegion) -> Region;
    /// Remove a region
    REMOVE_REGION = DELETE "/api/v1/regions/{name}";
    /// List the clusters that may call this one
    LIST_INVITATIONS = GET "/api/v1/regions/invitations" query(NoQuery) -> InvitationList;
    /// Invite another cluster
    INVITE_REGION = POST "/api/v1/regions/invitations" body(NewInvitation) -> CreatedInvitation;
    /// End the access of another cluster
    REMOVE_INVITATION = DELETE "/api/v1/regions/invitations/{name}";
}

named_enum! {
    /// The rights of an invited cluster: only to read, or also to run rollouts.
    Grant {
        Read = "read",
        Rollouts = "rollouts",
    }
}

named_enum! {
    /// Whether the last contact with a region succeeded.
    RegionState {
        Reachable = "reachable",
        Unreachable = "unreachable",
    }
}

named_enum! {
    /// Whether the token of an invitation was used.
    InvitationState {
        Pending = "pending",
        Expired = "expired",
        Accepted = "accepted",
    }
}

/// A request to accept an invitation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRegion {
    /// The name of the inviting cluster. If that cluster has no name yet, it adopts this name.
    pub name: Arc<str>,
    /// The token of the invitation.
    #[schema(max_length = 4096)]
    pub token: String,
}

/// All regions, by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RegionList {
    /// The name of this cluster, if it has one.
    pub cluster: Option<Arc<str>>,
    pub items: Vec<Region>,
    pub applied_index: u64,
}

/// The state of a region, as observed by the responding node since that node started.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Region {
    pub name: Arc<str>,
    pub state: RegionState,
    /// The time at which the region entered this state.
    pub since: String,
    /// The cause, if the region is unreachable.
    pub reason: Option<String>,
    pub last_contact: Option<String>,
    /// The version of the node that answered last.
    pub version: Option<String>,
    pub grant: Grant,
    /// The known peer addresses.
    pub addresses: Vec<Arc<str>>,
    /// The summary that the region reported at the last successful contact.
    pub summary: Option<RegionSummary>,
}

/// The main numbers of the summary of a region.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RegionSummary {
    /// The total, and the numbers by state.
    pub agents: BTreeMap<String, u64>,
    /// The numbers of running and paused rollouts.
    pub rollouts: BTreeMap<String, u64>,
    /// The state of the region's nodes.
    pub cluster: RegionNodes,
}

/// The nodes of a region.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RegionNodes {
    /// Whether the region has a quorum.
    pub quorum: bool,
    pub nodes: u64,
    pub live: u64,
}

/// A region whose data is missing from an answer.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MissingRegion {
    pub region: Arc<str>,
    pub reason: String,
    /// The start of the outage, or the time of this request if only this request failed.
    pub since: String,
}

/// A request to invite another cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewInvitation {
    /// The name of the other cluster.
    pub name: String,
    /// Defaults to `read`.
    pub grant: Option<Grant>,
    /// Allows rollouts only in groups whose members all match this selector. It does not restrict reads.
    #[schema(format = "ampora-selector", max_length = 1024)]
    pub selector: Option<String>,
    /// Allows rollouts only in groups of at most this many agents, connected or not.
    pub max_affected: Option<u32>,
    /// The time in which the token must be used, in seconds. Defaults to one hour.
    #[schema(minimum = 1, maximum = 2_592_000)]
    pub ttl_seconds: Option<u64>,
}

/// A new invitation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedInvitation {
    /// The single-use invitation token. Null when the request is retried.
    pub token: Option<String>,
    /// A shell command that accepts the invitation in the other cluster. Null when the request is retried.
    pub command: Option<String>,
    /// The name of this cluster. If it has none, `command` has the placeholder `NAME`.
    pub cluster_name: Option<Arc<str>>,
    /// The peer addresses to which the other cluster will connect.
    pub addresses: Vec<Arc<str>>,
    pub expires_at: String,
}

/// All invitations, by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct InvitationList {
    pub items: Vec<Invitation>,
    pub applied_index: u64,
}

/// The permission for another cluster to call this cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Invitation {
    pub name: Arc<str>,
    pub state: InvitationState,
    pub grant: Grant,
    pub selector: Option<Arc<str>>,
    pub max_affected: Option<u32>,
    /// The number of nodes in the invited cluster whose keys are known.
    pub nodes: usize,
}
