//! The requests that steer rollouts. Only a rollback has an effect to compute; the others are proposed directly.

use ampora_api_types::rollouts::{PromoteQuery, Rollout, RolloutList, RolloutRollbackQuery};
use ampora_changes::RequestedChange;
use ampora_fleet::proposal::{Change, Edit, RolloutCommand};
use ampora_ids::RolloutId;
use axum::Json;
use axum::extract::State;

use super::{body_in, current_body, parse_id, rollout_body};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::Problem;
use crate::http::run_change::{ChangeOutcome, NotApplied, run_change};

/// `POST /rollouts/{id}/pause`: stops offering the revision to more agents.
pub(super) async fn pause(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<Rollout>, Problem> {
    steer(&api, &write, &id, RolloutCommand::Pause).await
}

/// `POST /rollouts/pause`: pauses every rollout that can be paused, and lists all open ones.
pub(super) async fn pause_all(State(api): State<Api>, write: WriteRequest) -> Result<Json<RolloutList>, Problem> {
    write.propose(&api, Change::from(Edit::PauseAll)).await?;
    let view = api.backend.view();
    let now = api.backend.now();
    let mut open: Vec<_> = view.fleet.open_rollouts().collect();
    open.sort_by_key(|rollout| std::cmp::Reverse(rollout.id));
    let items = open.into_iter().map(|rollout| rollout_body(&view.fleet, rollout, now)).collect();
    Ok(Json(RolloutList { applied_index: view.applied_index, r#continue: None, items, incomplete: None }))
}

/// `POST /rollouts/{id}/resume`: continues the rollout and resets its failure count, or ends its watch.
pub(super) async fn resume(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<Rollout>, Problem> {
    steer(&api, &write, &id, RolloutCommand::Resume).await
}

/// `POST /rollouts/{id}/rollback`: returns the agents to what they ran before.
pub(super) async fn rollback(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<RolloutRollbackQuery>,
    write: WriteRequest,
) -> Result<Json<Rollout>, NotApplied> {
    let id = parse_id(&id)?;
    let request =
        RequestedChange { change: change(&write, id, RolloutCommand::RollBack), ..RequestedChange::default() };
    let (body, effect) = match run_change(&api, &write, &request, query.dry_run == Some(true)).await? {
        ChangeOutcome::DryRun(planned, ()) => (body_in(&api, &planned.after, id)?, planned.effect),
        ChangeOutcome::Applied(applied) => (current_body(&api, id)?, applied.effect),
    };
    Ok(Json(Rollout { effect: Some(effect), ..body }))
}

/// `POST /rollouts/{id}/promote`: ends the current stage.
pub(super) async fn promote(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(PromoteQuery { stage_index }): QueryParams<PromoteQuery>,
    write: WriteRequest,
) -> Result<Json<Rollout>, Problem> {
    steer(&api, &write, &id, RolloutCommand::Promote { stage_index }).await
}

/// `POST /rollouts/{id}/cancel`: withdraws a rollout that has not offered its revision to any agent.
pub(super) async fn cancel(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<Rollout>, Problem> {
    steer(&api, &write, &id, RolloutCommand::Cancel).await
}

async fn steer(api: &Api, write: &WriteRequest, id: &str, command: RolloutCommand) -> Result<Json<Rollout>, Problem> {
    let id = parse_id(id)?;
    write.propose(api, change(write, id, command)).await?;
    current_body(api, id).map(Json)
}

fn change(write: &WriteRequest, rollout: RolloutId, command: RolloutCommand) -> Change {
    Change { cluster: write.calling_cluster.clone(), ..Edit::Steer { rollout, command }.into() }
}
