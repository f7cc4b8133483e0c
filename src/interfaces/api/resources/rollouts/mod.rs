//! `/rollouts`: starts, lists and controls rollouts, which move a group of agents to another revision.

mod data_gate;
mod import;
mod response;
mod routes;
mod stages;
mod start;
mod steer;
mod steps;
#[cfg(test)]
mod tests;

use ampora_api_types::rollouts::{LIST_ROLLOUTS, OPEN, Rollout, RolloutList, RolloutListQuery, RolloutState};
use ampora_fleet::outcome::Rejection;
use ampora_ids::RolloutId;
use ampora_rollouts::phase;
use axum::extract::State;
use axum::{Extension, Json};

pub(crate) use self::import::import;
pub(crate) use self::response::{plan_body, rollout_body};
pub(super) use self::routes::RESOURCE;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams};
use crate::http::paging::{PageKeys, PageRequest};
use crate::http::problem::{Code, Problem};

/// `GET /rollouts`, the newest first.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<RolloutListQuery>,
) -> Result<(Extension<PageKeys>, Json<RolloutList>), Problem> {
    let state_filter = query.state.as_deref();
    if state_filter.is_some_and(|state| state != OPEN && !RolloutState::ALL.contains(&state.into())) {
        let states: Vec<_> = RolloutState::ALL.iter().map(RolloutState::as_str).collect();
        let detail = format!("state must be {OPEN} or one of {}", states.join(", "));
        return Err(Problem::at(Code::InvalidParameter, "/query/state", detail));
    }
    let filters = [query.group.as_deref(), state_filter];
    let page = PageRequest::new(LIST_ROLLOUTS.signature.path, query.limit.as_deref(), &filters)?;
    let before_id = page.after(query.r#continue.as_deref())?.map(RolloutId);
    let view = api.backend.view();
    let now = api.backend.now();
    let rollouts = view.fleet.rollouts(before_id);
    let rollouts =
        rollouts.filter(|record| query.group.as_ref().is_none_or(|name| **name == *record.group)).filter(|record| {
            match state_filter {
                None => true,
                Some(OPEN) => record.is_open(),
                Some(state) => state == phase::state(record).as_str(),
            }
        });
    let (items, continue_token) = page.take(rollouts, |record| record.id.0.to_be_bytes());
    // Ids of different regions are unrelated, so their lists are merged by start time. Inverting the bits of the
    // time makes the newest rollout sort first.
    let keys = items
        .iter()
        .map(|record| [!record.started_at.as_ms(), record.id.0].map(|number| number.to_be_bytes().to_vec()).into())
        .collect();
    let list = RolloutList {
        applied_index: view.applied_index,
        r#continue: continue_token,
        items: items.into_iter().map(|record| rollout_body(&view.fleet, record, now)).collect(),
        incomplete: None,
    };
    Ok((Extension(PageKeys { page, keys }), Json(list)))
}

/// `GET /rollouts/{id}`.
async fn show(State(api): State<Api>, PathParams(id): PathParams<String>) -> Result<Json<Rollout>, Problem> {
    current_body(&api, parse_id(&id)?).map(Json)
}

/// Returns a rollout as this node has it now.
fn current_body(api: &Api, id: RolloutId) -> Result<Rollout, Problem> {
    body_in(api, &api.backend.view(), id)
}

fn body_in(api: &Api, view: &View, id: RolloutId) -> Result<Rollout, Problem> {
    let record = view.fleet.rollout(id).ok_or(Rejection::UnknownRollout(id))?;
    Ok(Rollout { applied_index: Some(view.applied_index), ..rollout_body(&view.fleet, record, api.backend.now()) })
}

fn parse_id(text: &str) -> Result<RolloutId, Problem> {
    text.parse().map(RolloutId).map_err(|_| {
        let detail = "the rollout ID must be a number";
        Problem::at(Code::InvalidParameter, "/path/id", detail)
    })
}
