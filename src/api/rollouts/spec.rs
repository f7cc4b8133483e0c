//! OpenAPI operations for `/rollouts`.

use http::Method;

use super::RolloutListQuery;
use super::response::{RolloutBody, RolloutList};
use crate::api::openapi::Operation;
use crate::api::problem::Code;

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get(
            "/api/v1/rollouts",
            "list_rollouts",
            "List rollouts, newest first",
        )
        .description(
            "Every change of a group's version is a rollout. A group has at most one open \
             rollout. Up to 10000 finished rollouts are retained for 90 days.",
        )
        .query::<RolloutListQuery>()
        .response::<RolloutList>(200, "A page of results"),
        Operation::get("/api/v1/rollouts/{id}", "show_rollout", "Get a rollout")
            .response::<RolloutBody>(200, "The rollout")
            .errors(&[Code::InvalidParameter, Code::RolloutNotFound]),
        steer(
            "/api/v1/rollouts/{id}/pause",
            "pause_rollout",
            "Pause a rollout",
        )
        .description(
            "Agents that received the version keep it. No other agent receives it, even if it \
             connects later. Returns 409 `rollout_settled` if every agent may already have it.",
        )
        .errors(&[Code::RolloutSettled]),
        steer(
            "/api/v1/rollouts/{id}/resume",
            "resume_rollout",
            "Resume a paused rollout",
        )
        .description("The failure count is reset."),
        steer(
            "/api/v1/rollouts/{id}/rollback",
            "roll_back_rollout",
            "Roll back to the previous version",
        )
        .description(
            "Connected agents revert immediately, and others when they connect. If there is no \
             previous version, offers stop and agents keep their current configuration.",
        )
        .errors(&[Code::NothingToRevert]),
    ]
}

fn steer(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::write(Method::POST, path, id, summary)
        .response::<RolloutBody>(200, "The rollout")
        .errors(&[
            Code::InvalidParameter,
            Code::RolloutNotFound,
            Code::RolloutOver,
        ])
}
