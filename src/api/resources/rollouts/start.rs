//! `POST /rollouts`: starts or previews a rollout.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_changes::render::RENDER_ATTEMPTS;
use ampora_changes::rollouts::{self, plan, preview};
use ampora_changes::{DryRun, Safeguards};
use ampora_proto::config::Files;
use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::proposal::{Proposal, RegionStep, StartRollout};
use ampora_raft::records::Rollout;
use ampora_rest::changes::ChangeQuery;
use ampora_rest::rollout_plans::NewRollout;
use ampora_rest::rollouts::SHOW_ROLLOUT;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};

use super::rollout_response;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::Problem;
use crate::resources::regions;

/// `POST /rollouts`.
pub(super) async fn start(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let request: NewRollout = write.json()?;
    let query = query.with_max_affected(request.max_affected);
    let start = plan::to_proposal(&request, api.backend.now().wall_time)?;
    if let Some(region) = request.region.clone().filter(|region| **region != *api.own_region()) {
        return regions::start_rollout(&api, &region, request, query, &write).await;
    }
    let safeguards = Safeguards { query, allow_missing: request.allow_missing };
    RolloutStarter { api: &api, write: &write, safeguards }.run(start).await
}

/// Checks and proposes a rollout in this cluster.
pub(super) struct RolloutStarter<'a> {
    pub(super) api: &'a Api,
    pub(super) write: &'a WriteRequest,
    pub(super) safeguards: Safeguards,
}

impl RolloutStarter<'_> {
    /// Starts the rollout, or previews it in a dry run.
    ///
    /// Tries again if the rendering is outdated by the time the proposal is applied.
    pub(super) async fn run(&self, mut start: StartRollout) -> Result<Response, Problem> {
        let outdated = Rejection::RenderingOutdated(Arc::clone(&start.group));
        for _ in 0..RENDER_ATTEMPTS {
            let view = self.api.backend.view();
            let (proposal, dry_run) = self.prepare(&view, &mut start, &BTreeMap::new()).await?;
            if let Some(dry_run) = dry_run.filter(|_| self.safeguards.query.is_dry_run()) {
                return preview_response(dry_run).await;
            }
            let outcome = self.write.submit(self.api, proposal).await?;
            if outcome.check().as_ref() != Err(&outdated) {
                return created_response(self.api, outcome);
            }
        }
        Err(outdated.into())
    }

    /// Renders the version and checks the rollout against `view`. `new_files` holds the files that are not stored yet.
    ///
    /// Returns the proposal, and its dry run if the query asks for one or sets `max_affected`.
    pub(super) async fn prepare(
        &self,
        view: &View,
        start: &mut StartRollout,
        new_files: &BTreeMap<ConfigHash, Files>,
    ) -> Result<(Proposal, Option<DryRun>), Problem> {
        let Self { api, write, safeguards } = *self;
        let prepared = rollouts::prepare(api, &view.fleet, start, new_files).await?;
        let boxed_start = Box::new(start.clone());
        let proposal = match &write.calling_cluster {
            Some(cluster) => regions::region_proposal(cluster, None, RegionStep::StartRollout(boxed_start)).into(),
            None => Proposal::StartRollout(boxed_start),
        };
        let dry_run = api.change_context(write.step_origin()).check(view, &prepared, &proposal, safeguards).await?;
        Ok((proposal, dry_run))
    }
}

/// Responds with a rollout that has started.
pub(super) fn created_response(api: &Api, outcome: Outcome) -> Result<Response, Problem> {
    let body = rollout_response(api, outcome)?;
    let location = [(header::LOCATION, SHOW_ROLLOUT.at([&body.id]).request.path)];
    Ok((StatusCode::CREATED, location, body).into_response())
}

/// Responds with the preview of a rollout that a dry run has started.
pub(super) async fn preview_response(dry_run: DryRun) -> Result<Response, Problem> {
    let record: Arc<Rollout> = dry_run.outcome.into_result()?;
    Ok(Json(preview::of(&dry_run.view.fleet, &record, dry_run.affected).await).into_response())
}
