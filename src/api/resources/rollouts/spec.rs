//! OpenAPI operations for `/rollouts`.

use http::Method;
use serde_json::json;

use super::preview::RolloutPreview;
use super::response::{RolloutBody, RolloutList};
use super::start::NewRollout;
use super::{AdvanceQuery, RolloutListQuery};
use crate::http::problem::Code;
use crate::resources::groups::dry_run::ChangeQuery;
use crate::router::legacy::Operation;

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/rollouts", "list_rollouts", "List rollouts, newest first")
            .description(
                "Every change of a group's version is a rollout. A group has at most one open \
             rollout. Up to 10000 finished rollouts are retained for 90 days.",
            )
            .query::<RolloutListQuery>()
            .response::<RolloutList>(200, "A page of results"),
        Operation::get("/api/v1/rollouts/{id}", "show_rollout", "Get a rollout")
            .response::<RolloutBody>(200, "The rollout")
            .errors(&[Code::InvalidParameter, Code::RolloutNotFound]),
        command_operation("/api/v1/rollouts/{id}/pause", "pause_rollout", "Pause a rollout")
            .description(
                "Agents that received the version keep it. No other agent receives it, even if it \
             connects later. Returns 409 `rollout_settled` if every agent may already have it.",
            )
            .errors(&[Code::RolloutSettled]),
        command_operation("/api/v1/rollouts/{id}/resume", "resume_rollout", "Resume a paused rollout")
            .description("The gates count from zero."),
        command_operation("/api/v1/rollouts/{id}/rollback", "roll_back_rollout", "Roll back to the previous version")
            .description(
                "Connected agents revert immediately, and others when they connect. If there is no \
             previous version, offers stop and agents keep their current configuration.",
            )
            .errors(&[Code::NothingToRevert]),
        command_operation("/api/v1/rollouts/{id}/advance", "advance_rollout", "Advance to the next stage")
            .description(
                "Ends the current stage. The next one opens at once, or when the change window opens. \
             Before the first stage, removes `start_at`.",
            )
            .query::<AdvanceQuery>()
            .errors(&[Code::GateExceeded, Code::RolloutNotStaged, Code::RolloutPaused, Code::RolloutSettled]),
        command_operation("/api/v1/rollouts/{id}/cancel", "cancel_rollout", "Cancel a rollout that has made no offer")
            .errors(&[Code::RolloutStarted]),
        start_operation(),
    ]
}

fn start_operation() -> Operation {
    Operation::old_write(Method::POST, "/api/v1/rollouts", "start_rollout", "Start a rollout")
        .description("Assigns a version to a group in stages, with gates and a schedule.")
        .query::<ChangeQuery>()
        .json_body::<NewRollout>(&json!({
            "group": "prod",
            "configuration": {"name": "edge"},
            "stages": [{"percent": 10, "soak_seconds": 1800}, {"percent": 100}],
        }))
        .response::<RolloutBody>(201, "The new rollout")
        .response_header("Location", "The path of the rollout.")
        .response::<RolloutPreview>(200, "With `dry_run`, the agents of each stage")
        .errors(&[
            Code::ComponentsMissing,
            Code::ConfigurationNotFound,
            Code::GroupNotFound,
            Code::InvalidSelector,
            Code::NoChange,
            Code::PreconditionFailed,
            Code::ReservedKey,
            Code::RolloutOpen,
            Code::RegionForbidden,
            Code::RegionNotFound,
            Code::RegionReadOnly,
            Code::RegionUnreachable,
            Code::StageEmpty,
            Code::TooManyAffected,
            Code::VariablesMissing,
            Code::VersionNotFound,
            Code::VersionQuarantined,
        ])
}

fn command_operation(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::old_write(Method::POST, path, id, summary).response::<RolloutBody>(200, "The rollout").errors(&[
        Code::InvalidParameter,
        Code::RolloutNotFound,
        Code::RolloutOver,
    ])
}
