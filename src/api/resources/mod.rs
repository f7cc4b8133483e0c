//! The middle layer of the API: one module per resource, with its routes and handlers.

pub(crate) mod activity;
pub(crate) mod agents;
pub(crate) mod apply;
pub(crate) mod audit;
pub(crate) mod backup_age;
pub(crate) mod capacity;
pub(crate) mod cluster;
pub(crate) mod configurations;
pub(crate) mod dispatches;
pub(crate) mod enrollment_tokens;
pub(crate) mod events;
pub(crate) mod gauges;
pub(crate) mod groups;
pub(crate) mod onboarding;
pub(crate) mod probes;
pub(crate) mod regions;
pub(crate) mod rollouts;
pub(crate) mod secret_guessing;
pub(crate) mod session;
pub(crate) mod summary;
pub(crate) mod tokens;

use crate::http::route::Route;

/// Returns the routes of all resources.
pub(crate) fn routes() -> Vec<Route> {
    let resources = [
        activity::routes(),
        agents::routes(),
        apply::routes(),
        audit::routes(),
        capacity::routes(),
        cluster::routes(),
        configurations::routes(),
        dispatches::routes(),
        enrollment_tokens::routes(),
        events::routes(),
        groups::routes(),
        onboarding::routes(),
        probes::routes(),
        regions::routes(),
        rollouts::routes(),
        session::routes(),
        summary::routes(),
        tokens::routes(),
    ];
    resources.into_iter().flatten().collect()
}
