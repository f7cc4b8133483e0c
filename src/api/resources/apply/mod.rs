//! `POST /apply`: makes configurations and groups match a declared state.
//!
//! The whole request is first carried out on a copy of the fleet, so invalid input changes nothing.
//! Then each change is proposed separately, on the condition that its object has not changed since.

#[cfg(test)]
mod tests;

use ampora_changes::apply::{ApplyStep, plan};
use ampora_changes::impact::check_limit;
use ampora_raft::proposal::{DeleteConfiguration, Proposal};
use ampora_rest::apply::{APPLY, ApplyRequest, ApplyResult};
use ampora_rest::changes::ChangeQuery;
use axum::Json;
use axum::extract::{Request, State};
use serde_json::json;

use crate::Api;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::idempotency;
use crate::http::problem::{Code, Problem};
use crate::http::route::{OPERATOR, Route};
use crate::resources::configurations::delete_configuration;

/// The multiplier for the usual limit on request bodies. This request holds many versions, so it may have 8 MiB.
const BODY_LIMIT_FACTOR: usize = 4;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::write(APPLY, OPERATOR, apply)
            .description(
                "Checks everything before it changes anything. `max_affected` limits all changes \
             together. The changes are separate log entries: if the request is interrupted, it \
             fails with `outcome_unknown`, and sending it again makes the remaining ones. The body \
             is limited to 8 MiB. Locations of errors count files in the order of their names.",
            )
            .example(json!({
                "configurations": {"edge": {"files": [{"body": "receivers: {otlp: {}}\n"}]}},
                "groups": {"prod": {"selector": "env=prod", "configuration": {"name": "edge"}}},
            }))
            .returns(200, "The changes that were made, or the plan with `dry_run`")
            .errors(&[
                Code::BodyIncomplete,
                Code::ComponentsMissing,
                Code::ConfigurationInUse,
                Code::ConfigurationNotFound,
                Code::EmptyConfiguration,
                Code::GroupNotFound,
                Code::InvalidSelector,
                Code::InvalidYaml,
                Code::PreconditionFailed,
                Code::ReservedKey,
                Code::TooManyAffected,
                Code::VariablesMissing,
                Code::VersionNotFound,
            ]),
    ]
}

async fn apply(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    request: Request,
) -> Result<Json<ApplyResult>, Problem> {
    let bytes_max = BODY_LIMIT_FACTOR * api.settings.limits.body_bytes;
    let write = WriteRequest::receive(request, &api, bytes_max).await?;
    let mut declared_state: ApplyRequest = write.json()?;
    if declared_state.prune && declared_state.configurations.is_empty() && declared_state.groups.is_empty() {
        let detail = "nothing is listed, so pruning would delete everything";
        return Err(Problem::at(Code::ValidationFailed, "/prune", detail));
    }
    let planned_ids = declared_state.planned.take();
    api.backend.read_barrier().await?;
    let context = api.change_context(write.step_origin());
    let (steps, mut result) = plan(&context, api.backend.view(), declared_state).await?;
    check_limit(result.affected, query.max_affected)?;
    let is_unplanned = |step: &&ApplyStep| planned_ids.as_ref().is_some_and(|ids| !ids.contains(&step.change.id));
    if let Some(step) = steps.iter().find(is_unplanned) {
        let detail = format!("the {} {} was changed after the plan was made", step.change.kind, step.change.name);
        return Err(Problem::new(Code::PreconditionFailed, detail));
    }
    result.dry_run = query.is_dry_run();
    let total = steps.len();
    for (steps_done, step) in steps.into_iter().enumerate() {
        if !result.dry_run
            && let Err(problem) = propose_step(&api, &write, &step).await
        {
            return Err(interruption_error(problem, steps_done, total));
        }
        result.changes.push(step.change);
    }
    Ok(Json(result))
}

async fn propose_step(api: &Api, request: &WriteRequest, step: &ApplyStep) -> Result<(), Problem> {
    let mut write = request.clone();
    let key = request.origin.idempotency.as_ref();
    write.origin.idempotency = key.map(|key| idempotency::key_for_step(key, &step.change.id));
    for proposal in step.proposals.iter().cloned() {
        if let Proposal::DeleteConfiguration(DeleteConfiguration { name }) = &proposal {
            delete_configuration(api, &write, name).await?;
            continue;
        }
        let outcome = if matches!(proposal, Proposal::StageBody(_)) {
            api.backend.submit(write.step_origin(), proposal).await?.outcome
        } else {
            write.submit(api, proposal).await?
        };
        outcome.check()?;
    }
    Ok(())
}

/// Returns the error for a request that failed after `done` of `total` changes.
///
/// If any change was made, the code becomes `outcome_unknown`, because other codes mean that nothing changed.
fn interruption_error(problem: Problem, done: usize, total: usize) -> Problem {
    if done == 0 {
        return problem;
    }
    let detail = format!("stopped after {done} of {total} changes: {}", problem.detail());
    Problem::new(Code::OutcomeUnknown, detail)
}
