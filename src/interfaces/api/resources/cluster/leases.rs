//! `GET /cluster/leases`: lists named leases with their holders and remaining time.
//!
//! A named lease entitles one node to run a cluster-wide background task, such as advancing rollouts.

use ampora_api_types::cluster::{LIST_LEASES, LeaseList, NamedLease};
use ampora_api_types::paging::NoQuery;
use ampora_fleet::records::Lease;
use ampora_fleet::state::Fleet;
use ampora_time::FleetTime;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::http::route::{Route, VIEWER};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_LEASES, VIEWER, list)
            .description("Shows which node performs each cluster-wide task, according to the responding node.")
            .returns(200, "All leases, by name"),
    ]
}

/// Lists the leases on one page, because there are at most [`ampora_fleet::state::limits::LEASES_MAX`].
async fn list(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<LeaseList>, Problem> {
    let view = api.backend.view();
    let now = api.backend.now().fleet_time;
    let leases = view.fleet.leases();
    Ok(Json(LeaseList {
        applied_index: view.applied_index,
        items: leases.map(|lease| describe_lease(&view.fleet, lease, now)).collect(),
    }))
}

fn describe_lease(fleet: &Fleet, lease: &Lease, now: FleetTime) -> NamedLease {
    let held = fleet.is_lease_held(lease);
    // A named lease expires with its holder's liveness lease. While `ttl_ms` is 0, that lease has no expiry.
    let liveness = fleet.liveness(lease.node).filter(|liveness| held && liveness.ttl_ms > 0);
    NamedLease {
        epoch: lease.epoch.0,
        expires_in_ms: liveness.map(|liveness| liveness.expires_at.ms_since(now)),
        fence: lease.fence.0,
        held,
        name: lease.name.clone(),
        node_id: lease.node.0,
    }
}
