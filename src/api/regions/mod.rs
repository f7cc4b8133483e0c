//! Connects this cluster to other Ampora clusters, called *regions*.
//!
//! This module implements `/regions`, the query parameter `region`, and the API that other clusters call. See
//! `docs/regions.md`.

mod contact;
mod events;
mod export;
mod grant;
mod host;
mod invitations;
mod manage;
mod read;
mod remote;
mod spec;
mod target;

use std::sync::Arc;

use ampora_base::config::{UNNAMED_CLUSTER, check_cluster_name};
use ampora_raft::fleet::Fleet;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{ChangeRegion, Proposal, RegionStep};
use ampora_raft::records::Role;
use axum::routing::{delete, get, post};
use http::Method;

pub(super) use self::events::RegionWatch;
pub(super) use self::export::start_rollout;
pub(super) use self::grant::{InvitedCluster, RegionKey, calling_cluster, identify};
pub(super) use self::read::PageKeys;
pub(super) use self::remote::RegionRegistry;
pub(super) use self::spec::{describe_fields, describe_parameter, operations};
pub(super) use self::target::route_by_region;
use super::Api;
use super::auth::Access;
use super::backend::Committed;
use super::problem::{Code, Problem};
use super::reject::outcome_error;
use super::router::Route;

/// Returns the routes that manage regions and invitations.
pub(super) fn routes() -> [Route; 6] {
    let admin = |method, path, handler| Route::new(method, path, Access::Needs(Role::Admin), handler);
    [
        Route::new(Method::GET, "/api/v1/regions", Access::Needs(Role::Viewer), get(manage::list)),
        admin(Method::POST, "/api/v1/regions", post(manage::add)),
        admin(Method::DELETE, "/api/v1/regions/{name}", delete(manage::remove)),
        admin(Method::GET, "/api/v1/regions/invitations", get(invitations::list)),
        admin(Method::POST, "/api/v1/regions/invitations", post(invitations::create)),
        admin(Method::DELETE, "/api/v1/regions/invitations/{name}", delete(invitations::revoke)),
    ]
}

impl Api {
    /// Returns this cluster's name. Until an invitation stores a name in the log, the setting `cluster.name` is used.
    pub(super) fn cluster_name(&self, fleet: &Fleet) -> Option<Arc<str>> {
        fleet.regions().name.as_ref().or(self.settings.cluster_name.as_ref()).cloned()
    }

    /// Returns the value of `region` that selects this cluster.
    pub(super) fn own_region(&self) -> Arc<str> {
        self.cluster_name(&self.backend.view().fleet).unwrap_or_else(|| UNNAMED_CLUSTER.into())
    }
}

/// Builds the Raft proposal that applies `step` to the region or invitation called `name`. `own_name` is the
/// name of this cluster.
pub(super) fn region_proposal(name: &str, own_name: Option<Arc<str>>, step: RegionStep) -> Proposal {
    Proposal::ChangeRegion(Box::new(ChangeRegion { name: name.into(), own_name, step }))
}

/// Converts any outcome other than `Done` to an error.
fn require_done(committed: Committed) -> Result<(), Problem> {
    if committed.outcome == Outcome::Done { Ok(()) } else { Err(outcome_error(committed.outcome)) }
}

fn check_name(name: &str) -> Result<(), Problem> {
    check_cluster_name(name).map_err(|rule| Problem::at(Code::ValidationFailed, "/name", rule))
}
