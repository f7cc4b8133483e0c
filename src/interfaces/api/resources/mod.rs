//! The middle layer of the API: one module per resource, with its routes and handlers.

pub(crate) mod agents;
pub(crate) mod apply;
pub(crate) mod audit;
pub(crate) mod authorities;
pub(crate) mod backup_age;
pub(crate) mod capacity;
pub(crate) mod change_requests;
pub(crate) mod cluster;
pub(crate) mod configurations;
pub(crate) mod dispatches;
pub(crate) mod enrollment_rules;
pub(crate) mod enrollment_tokens;
pub(crate) mod events;
pub(crate) mod flow;
pub(crate) mod gauges;
pub(crate) mod groups;
pub(crate) mod incidents;
pub(crate) mod notifications;
pub(crate) mod onboarding;
pub(crate) mod packages;
pub(crate) mod people;
pub(crate) mod policies;
pub(crate) mod probes;
pub(crate) mod regions;
pub(crate) mod role_bindings;
pub(crate) mod rollouts;
pub(crate) mod samples;
pub(crate) mod secret_guessing;
pub(crate) mod secrets;
pub(crate) mod session;
pub(crate) mod sources;
pub(crate) mod summary;
pub(crate) mod teams;
pub(crate) mod timeline;
pub(crate) mod tokens;

use crate::http::resource::Resource;

/// All resources, in the order of the OpenAPI document.
pub(crate) const ALL: &[Resource] = &[
    agents::RESOURCE,
    configurations::RESOURCE,
    groups::RESOURCE,
    samples::RESOURCE,
    secrets::RESOURCE,
    packages::RESOURCE,
    policies::RESOURCE,
    sources::RESOURCE,
    notifications::RESOURCE,
    rollouts::RESOURCE,
    change_requests::RESOURCE,
    dispatches::RESOURCE,
    cluster::RESOURCE,
    regions::RESOURCE,
    incidents::RESOURCE,
    timeline::RESOURCE,
    audit::RESOURCE,
    teams::RESOURCE,
    role_bindings::RESOURCE,
    people::RESOURCE,
    tokens::RESOURCE,
    enrollment_tokens::RESOURCE,
    enrollment_rules::RESOURCE,
    authorities::RESOURCE,
    onboarding::RESOURCE,
    session::RESOURCE,
    probes::RESOURCE,
];
