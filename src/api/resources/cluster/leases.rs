//! `GET /cluster/leases`: lists named leases with their holders and remaining time.
//!
//! A named lease entitles one node to run a cluster-wide background task, such as advancing rollouts.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::records::Lease;
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use super::NoQuery;
use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::router::legacy::Operation;

/// All named leases.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LeaseList {
    applied_index: u64,
    items: Vec<NamedLease>,
}

/// The lease of a task that only one node performs at a time.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct NamedLease {
    /// The holder's epoch when it acquired the lease. A node gets a new epoch each time it registers.
    epoch: u64,
    /// Milliseconds of fleet time until the lease expires, if it is not renewed. Null if the lease is
    /// not held or does not expire, as on a standalone node.
    expires_in_ms: Option<u64>,
    /// The fencing number, which increases with each new holder.
    fence: u64,
    /// Whether the holder is still live in that epoch.
    held: bool,
    name: Arc<str>,
    node_id: u64,
}

pub(super) fn operation() -> Operation {
    Operation::get("/api/v1/cluster/leases", "list_leases", "List named leases")
        .description("Shows which node performs each cluster-wide task, according to the responding node.")
        .query::<NoQuery>()
        .response::<LeaseList>(200, "All leases, by name")
}

/// `GET /cluster/leases`. It is not paginated, because there are at most [`ampora_raft::fleet::limits::LEASES_MAX`].
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<LeaseList>, Problem> {
    let view = api.backend.view();
    let now_ms = api.backend.now().fleet_ms;
    let leases = view.fleet.leases();
    Ok(Json(LeaseList {
        applied_index: view.applied_index,
        items: leases.map(|lease| describe_lease(&view.fleet, lease, now_ms)).collect(),
    }))
}

fn describe_lease(fleet: &Fleet, lease: &Lease, now_ms: u64) -> NamedLease {
    let held = fleet.is_lease_held(lease);
    // A named lease expires with its holder's liveness lease. While `ttl_ms` is 0, that lease has no expiry.
    let liveness = fleet.liveness(lease.node).filter(|liveness| held && liveness.ttl_ms > 0);
    NamedLease {
        epoch: lease.epoch.0,
        expires_in_ms: liveness.map(|liveness| liveness.expires_ms.saturating_sub(now_ms)),
        fence: lease.fence.0,
        held,
        name: lease.name.clone(),
        node_id: lease.node.0,
    }
}
