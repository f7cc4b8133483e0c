//! The routes of `/rollouts`.

use ampora_api_types::rollouts::{
    CANCEL_ROLLOUT, LIST_ROLLOUTS, PAUSE_ALL_ROLLOUTS, PAUSE_ROLLOUT, PROMOTE_ROLLOUT, RESUME_ROLLOUT,
    ROLL_BACK_ROLLOUT, RolloutPreview, SHOW_ROLLOUT, START_ROLLOUT,
};
use serde_json::json;

use super::steer::{cancel, pause, pause_all, promote, resume, rollback};
use super::{list, show, start};
use crate::http::problem::Code;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{AcrossRegions, OPERATOR, Route, VIEWER};

pub(in crate::resources) const RESOURCE: Resource = Resource {
    tag: "rollouts",
    text: "Changes of a group from one revision to another.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::number("{id}", "The number of a rollout.", "1042")],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_ROLLOUTS, VIEWER, list)
            .across_regions(AcrossRegions::List)
            .description(
                "Every change of a group's revision is a rollout. A group has at most one open \
             rollout. Up to 10000 finished rollouts are retained for 90 days.",
            )
            .returns(200, "A page of results"),
        Route::new(SHOW_ROLLOUT, VIEWER, show)
            .across_regions(AcrossRegions::Object)
            .returns(200, "The rollout")
            .errors(&[Code::InvalidParameter, Code::RolloutNotFound]),
        describe_command(Route::write(PAUSE_ROLLOUT, OPERATOR, pause))
            .description(
                "Agents that received the revision keep it. No other agent receives it, even if it \
             connects later. Returns 409 `rollout_settled` if every agent may already have it.",
            )
            .errors(&[Code::RolloutSettled]),
        Route::write(PAUSE_ALL_ROLLOUTS, OPERATOR, pause_all)
            .description("A rollout that may have reached every agent cannot be paused, and keeps its state.")
            .returns(200, "All open rollouts"),
        describe_command(Route::write(RESUME_ROLLOUT, OPERATOR, resume)).description(
            "The gates count from zero. After the success, this accepts the revision: the watch ends, and the agents that \
             were reverted for lost data get the revision again.",
        ),
        describe_command(Route::change(ROLL_BACK_ROLLOUT, rollback))
            .description(
                "Every agent that was sent the revision returns to what it ran before: connected agents immediately, \
                 and others when they connect. A dry run answers with the rollout as it would be.",
            )
            .errors(&[Code::SecretRevoked]),
        describe_command(Route::write(PROMOTE_ROLLOUT, OPERATOR, promote))
            .description(
                "Ends the current stage, also one of slow start. The next one opens at once, or when the change \
                 window opens. Before the first stage, removes `start_at`.",
            )
            .errors(&[Code::GateExceeded, Code::RolloutPaused, Code::RolloutSettled]),
        describe_command(Route::write(CANCEL_ROLLOUT, OPERATOR, cancel)).errors(&[Code::RolloutStarted]),
        start_route(),
    ]
}

fn start_route() -> Route {
    Route::change(START_ROLLOUT, start::start)
        .description("Assigns a version to a group in stages, with gates and a schedule.")
        .example(json!({
            "group": "prod",
            "configuration": {"name": "edge"},
            "stages": [{"percent": 10, "soak_seconds": 1800}, {"percent": 100}],
        }))
        .returns(201, "The new rollout")
        .response_header("Location", "The path of the rollout.")
        .response::<RolloutPreview>(200, "With `dry_run`, the agents of each stage")
        .with_approval()
        .errors(&[
            Code::ComponentsMissing,
            Code::ConfigurationNotFound,
            Code::GroupNotFound,
            Code::InvalidSelector,
            Code::NoChange,
            Code::PreconditionFailed,
            Code::ReservedKey,
            Code::GateExceeded,
            Code::RolloutOpen,
            Code::RegionForbidden,
            Code::RegionNotFound,
            Code::RegionReadOnly,
            Code::RegionUnreachable,
            Code::StageEmpty,
            Code::TooManyAffected,
            Code::PartsConflict,
            Code::SecretHost,
            Code::SecretMissing,
            Code::VariablesMissing,
            Code::VersionNotFound,
            Code::RevisionBlocked,
        ])
}

/// Describes a route that steers a rollout.
fn describe_command(route: Route) -> Route {
    route.across_regions(AcrossRegions::RolloutCommand).returns(200, "The rollout").errors(&[
        Code::InvalidParameter,
        Code::RolloutNotFound,
        Code::RolloutOver,
    ])
}
