//! `/capacity`: how far the cluster is from each limit.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::NoQuery;

endpoints! {
    /// Compare resource usage with its limits
    SHOW_CAPACITY = GET "/api/v1/capacity" query(NoQuery) -> Capacity;
}

named_enum! {
    /// The unit in which a resource is measured.
    CapacityUnit {
        Agents = "agents",
        Bytes = "bytes",
        Connections = "connections",
        Entries = "entries",
        Files = "files",
        Seconds = "seconds",
        Sessions = "sessions",
    }
}

/// The resource usage of the cluster, compared with its limits.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Capacity {
    /// One item for each resource.
    pub items: Vec<CapacityItem>,
    /// The members that did not report their usage, and so are not included in `items`.
    pub incomplete: Vec<UnmeasuredNode>,
}

/// The usage of a resource. The numbers are null if the resource is not configured or cannot be measured.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CapacityItem {
    #[schema(example = "sessions")]
    pub name: String,
    pub used: Option<u64>,
    pub limit: Option<u64>,
    /// The unit of `used` and `limit`.
    pub unit: CapacityUnit,
    /// `used` divided by `limit`. It can exceed 1.
    pub share: Option<f64>,
    /// The node that reported the highest share.
    pub node_id: Option<u64>,
    /// The configuration key or other setting that affects this resource.
    pub setting: String,
    /// The recommended action if `share` is high.
    pub advice: String,
}

/// A member that did not report its usage.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct UnmeasuredNode {
    pub node_id: u64,
    pub reason: String,
}
