//! `POST /rollouts`: starts or previews a rollout.

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::problem::ROOT_POINTER;
use ampora_api_types::rollout_plans::NewRollout;
use ampora_api_types::rollouts::{Rollout, SHOW_ROLLOUT};
use ampora_changes::rollouts::{plan, preview};
use ampora_changes::{OnMissing, RequestedChange};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::Edit;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};

use super::current_body;
use crate::Api;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::Problem;
use crate::http::run_change::{ChangeOutcome, NotApplied, run_change};
use crate::resources::regions;
use crate::resources::secret_guessing::{authorize_change_selectors, stage_selectors};

/// `POST /rollouts`.
pub(super) async fn start(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, NotApplied> {
    let form: NewRollout = write.json()?;
    let query =
        query.with_max_affected(form.max_affected).with_plan_overrides(form.skip_plan.clone(), form.replaces.clone());
    let query = query.with_skip_approval(form.skip_approval.clone()).with_one_way(form.one_way);
    let start = plan::to_edit(&form, api.backend.now().wall_time)?;
    let mut request = RequestedChange::new(vec![Edit::PutGroup(start)], &query)?.expecting(form.expected_drop)?;
    if let Some(region) = form.region.clone().filter(|region| **region != *api.own_region()) {
        return Ok(regions::start_rollout(&api, &region, form, query, &write).await?);
    }
    authorize_change_selectors(
        &api,
        stage_selectors(form.stages.as_deref().unwrap_or_default(), ROOT_POINTER),
        write.caller.role,
    )
    .await?;
    request.safeguards.on_missing = OnMissing::of(form.allow_missing);
    Ok(start_response(&api, run_change(&api, &write, &request, query.is_dry_run()).await?).await?)
}

/// Responds with the rollout that has started, or with its preview.
pub(super) async fn start_response(api: &Api, outcome: ChangeOutcome<()>) -> Result<Response, Problem> {
    match outcome {
        ChangeOutcome::DryRun(planned, ()) => Ok(Json(preview::of(*planned).await?).into_response()),
        ChangeOutcome::Applied(applied) => {
            let id = applied.outcome.rollout.ok_or(Rejection::KeyReused)?;
            let body = Rollout { effect: Some(applied.effect), ..current_body(api, id)? };
            let location = [(header::LOCATION, SHOW_ROLLOUT.at([&body.id]).request.path)];
            Ok((StatusCode::CREATED, location, Json(body)).into_response())
        }
    }
}
