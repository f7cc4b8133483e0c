//! The routes of `/groups`.

use ampora_api_types::groups::{
    DELETE_GROUP, DeleteDryRun, LIST_COMBINATIONS, LIST_GROUPS, PUT_GROUP, RETRY_GROUP, ROLL_BACK_GROUP, SHOW_GROUP,
};
use serde_json::json;

use super::{change, combinations, list, revisions, show};
use crate::http::problem::Code;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{AcrossRegions, Route, VIEWER};

const ETAG_DESCRIPTION: &str = "The resource version, for use in `If-Match`.";

pub(in crate::resources) const RESOURCE: Resource = Resource {
    tag: "groups",
    text: "Sets of agents and their assigned revisions.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::NAME],
};

fn routes() -> Vec<Route> {
    let mut routes = vec![
        Route::new(LIST_GROUPS, VIEWER, list).across_regions(AcrossRegions::List).returns(200, "A page of results"),
        Route::new(SHOW_GROUP, VIEWER, show)
            .across_regions(AcrossRegions::Object)
            .returns(200, "The group")
            .optional_response_header(
                "ETag",
                "The resource version, for use in `If-Match`. It is absent with `region`.",
            )
            .errors(&[Code::GroupNotFound, Code::InvalidParameter]),
        describe_change(Route::change(PUT_GROUP, change::put))
            .description(
                "Omitted fields are unchanged. `\"configuration\": null` removes the assignment; \
                 an omitted `version` means the currently newest one. New groups default to slow \
                 start. An agent belongs to the matching group with the highest priority; ties go \
                 to the name that sorts first.",
            )
            .header("If-None-Match")
            .example(json!({
                "selector": "env=prod",
                "priority": 10,
                "plan": "slow-start",
            }))
            .returns(200, "The updated group, or a preview with `dry_run`")
            .returns(201, "The new group")
            .optional_response_header("ETag", ETAG_DESCRIPTION)
            .with_approval()
            .errors(&[
                Code::ComponentsMissing,
                Code::NameTaken,
                Code::ConfigurationNotFound,
                Code::InvalidSelector,
                Code::ReservedKey,
                Code::SecretHost,
                Code::SecretMissing,
                Code::VariablesMissing,
                Code::VersionNotFound,
            ]),
        describe_change(Route::change(DELETE_GROUP, change::delete))
            .description("Its agents move to the next matching group.")
            .response::<DeleteDryRun>(200, "With `dry_run`, the effect")
            .returns(204, "The resource was deleted")
            .with_approval(),
    ];
    routes.push(combinations_route());
    routes.extend(revisions::routes());
    routes.extend(rollback_routes());
    routes
}

fn combinations_route() -> Route {
    Route::new(LIST_COMBINATIONS, VIEWER, combinations)
        .across_regions(AcrossRegions::Object)
        .description(
            "Covers the settled revision and the one that is being rolled out, with temporary parts. A group without \
             members has one combination, unless a part has a selector.",
        )
        .returns(200, "The combinations")
        .errors(&[Code::GroupNotFound, Code::InvalidParameter])
}

/// Returns the routes that retry or roll back a failed change.
fn rollback_routes() -> Vec<Route> {
    vec![
        describe_change(Route::change(RETRY_GROUP, change::retry))
            .optional_body()
            .example(json!({"expected_drop": {"logs": 90}}))
            .description(
                "Unblocks the revisions of the group, and lets `apply` assign a withdrawn one again. An assigned \
                 revision that was blocked is offered again, but never to all agents at once.",
            )
            .returns(200, "The updated group, or a preview with `dry_run`")
            .optional_response_header("ETag", ETAG_DESCRIPTION)
            .with_approval()
            .errors(&[Code::NothingBlocked, Code::SecretHost]),
        describe_change(Route::change(ROLL_BACK_GROUP, change::rollback))
            .description(
                "Rolls the open rollout back, or returns all agents to the previous revision at once. Plans and \
                 windows are ignored. A second call has nothing to return to, unless `to_revision` or `to_version` \
                 names it.",
            )
            .returns(200, "The updated group, or a preview with `dry_run`")
            .optional_response_header("ETag", ETAG_DESCRIPTION)
            .with_approval()
            .errors(&[
                Code::ConfigurationNotFound,
                Code::NothingToRollBack,
                Code::RevisionNotFound,
                Code::SecretRevoked,
                Code::SecretMissing,
                Code::VariablesMissing,
                Code::VersionNotFound,
            ]),
    ]
}

/// Describes a route that changes a group.
fn describe_change(route: Route) -> Route {
    route.header("If-Match").errors(&[
        Code::TooManyAffected,
        Code::GroupNotFound,
        Code::InvalidParameter,
        Code::PartsConflict,
        Code::PreconditionFailed,
        Code::GateExceeded,
        Code::RolloutOpen,
        Code::StageEmpty,
        Code::ValidationFailed,
        Code::RevisionBlocked,
    ])
}
