//! What `/rollouts` takes and answers, for the document.

use http::Method;

use super::ListQuery;
use super::shape::{RolloutList, RolloutShown};
use crate::api::openapi::Operation;
use crate::api::problem::Code;

/// The operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/rollouts", "list_rollouts", "Rollouts, the newest first")
            .says(
                "Every change of what a group runs is a rollout; a group has one open rollout at most. Those that have \
                 ended stay for 90 days, at most 10000.",
            )
            .query::<ListQuery>()
            .answers::<RolloutList>(200, "A page of results"),
        Operation::get("/api/v1/rollouts/{id}", "show_rollout", "One rollout")
            .answers::<RolloutShown>(200, "The rollout")
            .fails(&[Code::InvalidParameter, Code::RolloutNotFound]),
        steer(
            "/api/v1/rollouts/{id}/pause",
            "pause_rollout",
            "Make no further offers",
        )
        .says(
            "Agents that were sent the version keep it; no other agent gets it, also if it connects later. 409 \
             `rollout_settled` when every agent may have it already.",
        )
        .fails(&[Code::RolloutSettled]),
        steer(
            "/api/v1/rollouts/{id}/resume",
            "resume_rollout",
            "Let a paused rollout go on",
        )
        .says("Failures count from zero."),
        steer(
            "/api/v1/rollouts/{id}/rollback",
            "roll_back_rollout",
            "Return every agent to the version before",
        )
        .says(
            "Connected agents now, others when they connect. If nothing was assigned before, offers stop and agents keep \
             what they run.",
        )
        .fails(&[Code::NothingToRevert]),
    ]
}

fn steer(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::write(Method::POST, path, id, summary)
        .answers::<RolloutShown>(200, "The rollout")
        .fails(&[
            Code::InvalidParameter,
            Code::RolloutNotFound,
            Code::RolloutOver,
        ])
}
