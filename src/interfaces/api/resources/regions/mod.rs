//! Connects this cluster to other Ampora clusters, called *regions*.
//!
//! This module implements `/regions`, the query parameter `region`, and the API that other clusters call. See
//! `docs/guides/scaling.md`.

mod contact;
mod events;
mod export;
pub(crate) mod host;
mod invitations;
mod manage;
mod read;
mod remote;
mod spec;
mod target;

use std::sync::Arc;

use ampora_base::config::{UNNAMED_CLUSTER, check_cluster_name};
use ampora_fleet::proposal::{ChangeRegion, RegionStep};
use ampora_fleet::state::Fleet;

pub(crate) use self::events::RegionWatch;
pub(crate) use self::export::start_rollout;
pub(crate) use self::spec::describe_parameter;
pub(crate) use self::target::route_by_region;
use crate::Api;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};

pub(super) const RESOURCE: Resource = Resource {
    tag: "regions",
    text: "Other clusters, and their invitations.",
    routes_open_to_teams: &[],
    routes_denied_to_teams: &[manage::routes, invitations::routes],
    parameters: &[PathParameter::NAME],
};

impl Api {
    /// Returns this cluster's name. Until an invitation stores a name in the Raft log, the setting `cluster.name` is
    /// used.
    pub(crate) fn cluster_name(&self, fleet: &Fleet) -> Option<Arc<str>> {
        fleet.regions().name.as_ref().or(self.settings.cluster_name.as_ref()).cloned()
    }

    /// Returns the value of `region` that selects this cluster.
    pub(crate) fn own_region(&self) -> Arc<str> {
        self.cluster_name(&self.backend.view().fleet).unwrap_or_else(|| UNNAMED_CLUSTER.into())
    }
}

/// Builds the Raft proposal that applies `step` to the region or invitation called `name`. `own_name` is the
/// name of this cluster.
pub(crate) fn region_proposal(name: &str, own_name: Option<Arc<str>>, step: RegionStep) -> ChangeRegion {
    ChangeRegion { name: name.into(), own_name, step }
}

fn check_name(name: &str) -> Result<(), Problem> {
    check_cluster_name(name).map_err(|rule| Problem::at(Code::ValidationFailed, "/name", rule))
}
