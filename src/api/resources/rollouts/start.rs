//! `POST /rollouts`: starts or previews a rollout.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::timestamp::parse_rfc3339;
use ampora_proto::config::Files;
use ampora_raft::ids::{ConfigHash, RolloutId};
use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::proposal::{Proposal, PutGroup, RegionStep, Rendered, StartRollout};
use ampora_raft::records::StagedPlan;
use ampora_rollouts::schedule::Schedule;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use serde::Deserialize;
use utoipa::ToSchema;

use super::plan::{NewStage, OnGate, RolloutGates, RolloutWindow, invalid};
use super::preview::{RolloutPreview, check_stages_have_members};
use super::rollout_response;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::Problem;
use crate::http::reject::{outcome_error, validate_name};
use crate::resources::groups::dry_run::{self, ChangeQuery, DryRun};
use crate::resources::groups::render::GroupChange;
use crate::resources::groups::{NewAssignment, RENDER_ATTEMPTS};
use crate::resources::regions;

/// How far ahead a rollout can be scheduled: 366 days.
const START_AHEAD_MS_MAX: u64 = 366 * 24 * 3_600_000;

/// A request to start a rollout.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRollout {
    group: String,
    configuration: NewAssignment,
    /// One to ten stages, of which the last covers 100 percent. Without stages, the rollout follows the group's `pace`,
    /// and `gates`, `on_gate`, `start_at` and `window` are not allowed.
    stages: Option<Vec<NewStage>>,
    gates: Option<RolloutGates>,
    on_gate: Option<OnGate>,
    /// The earliest start, at most a year ahead.
    #[schema(format = DateTime)]
    start_at: Option<String>,
    window: Option<RolloutWindow>,
    /// The id of the group's open rollout, which the new rollout replaces.
    replaces: Option<String>,
    /// Starts even if connected agents lack some components of the version.
    #[serde(default)]
    pub(super) allow_missing: bool,
    /// Runs the rollout in this region, using a version stored in this cluster. Requires `max_affected`.
    region: Option<String>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    pub(super) max_affected: Option<usize>,
}

impl NewRollout {
    /// Validates the request and builds the proposal. The group's variables are substituted into the version later.
    pub(super) fn to_proposal(&self, wall_ms: u64) -> Result<StartRollout, Problem> {
        let checked_name = |text, pointer| validate_name(text).map_err(|problem| invalid(pointer, problem.detail()));
        let replaces = self.replaces.as_deref().map(str::parse).transpose();
        let replaces = replaces.map_err(|_| invalid("/replaces", "the rollout ID must be a number"))?;
        let plan = self.to_plan(wall_ms)?;
        Ok(StartRollout {
            group: checked_name(&self.group, "/group")?,
            configuration: checked_name(&self.configuration.name, "/configuration/name")?,
            version: self.configuration.version,
            rendered: Rendered::default(),
            held_until_ms: plan.as_ref().and_then(|plan| Schedule::of(plan, wall_ms).held_until_ms()),
            plan: plan.map(Arc::new),
            replaces: replaces.map(RolloutId),
        })
    }

    fn to_plan(&self, wall_ms: u64) -> Result<Option<StagedPlan>, Problem> {
        let Some(stages) = &self.stages else {
            if self.gates.is_some() || self.on_gate.is_some() || self.start_at.is_some() || self.window.is_some() {
                return Err(invalid("/stages", "gates and schedules need stages"));
            }
            return Ok(None);
        };
        StagedPlan::check_stage_count(stages.len())?;
        let stages = stages.iter().enumerate().map(|(index, stage)| stage.to_stage(index));
        let start_ms = self.start_at.as_deref().map(|text| {
            let start_ms = parse_rfc3339(text).filter(|ms| ms.saturating_sub(wall_ms) <= START_AHEAD_MS_MAX);
            start_ms.ok_or_else(|| invalid("/start_at", "expected an RFC 3339 time, at most a year ahead"))
        });
        Ok(Some(StagedPlan {
            stages: stages.collect::<Result<_, _>>()?,
            gates: self.gates.unwrap_or_default().to_gates(),
            on_gate: self.on_gate.map(OnGate::to_action).unwrap_or_default(),
            start_ms: start_ms.transpose()?,
            window: self.window.as_ref().map(RolloutWindow::to_window).transpose()?,
        }))
    }
}

/// `POST /rollouts`.
pub(crate) async fn start(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let request: NewRollout = write.json()?;
    let query = query.with_max_affected(request.max_affected);
    let start = request.to_proposal(api.backend.now().wall_ms)?;
    if let Some(region) = request.region.filter(|region| **region != *api.own_region()) {
        return regions::start_rollout(&api, &region, &request.configuration, query, &write).await;
    }
    let starter = RolloutStarter { api: &api, write: &write, query, allow_missing: request.allow_missing };
    starter.run(start).await
}

/// Checks and proposes a rollout in this cluster.
pub(super) struct RolloutStarter<'a> {
    pub(super) api: &'a Api,
    pub(super) write: &'a WriteRequest,
    pub(super) query: ChangeQuery,
    /// Whether to start even if connected agents lack some components of the version.
    pub(super) allow_missing: bool,
}

impl RolloutStarter<'_> {
    /// Starts the rollout, or previews it in a dry run.
    ///
    /// Tries again if the rendering is outdated by the time the proposal is applied.
    pub(super) async fn run(&self, mut start: StartRollout) -> Result<Response, Problem> {
        let outdated = Outcome::Rejected(Rejection::RenderingOutdated(Arc::clone(&start.group)));
        for _ in 0..RENDER_ATTEMPTS {
            let view = self.api.backend.view();
            let (proposal, dry_run) = self.prepare(&view, &mut start, &BTreeMap::new()).await?;
            if let Some(dry_run) = dry_run.filter(|_| self.query.is_dry_run()) {
                return Ok(Json(RolloutPreview::of(dry_run).await?).into_response());
            }
            let outcome = self.write.propose(self.api, proposal).await?.outcome;
            if outcome != outdated {
                return created_response(self.api, outcome);
            }
        }
        Err(outcome_error(outdated))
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
        let Self { api, write, .. } = *self;
        if let Some(plan) = &start.plan {
            check_stages_have_members(&view.fleet, &start.group, plan).await?;
            plan.check()?;
        }
        let change = GroupChange { group: start.group_change(), variables: None };
        let prepared = change.prepare(api, &view.fleet, new_files).await?;
        if let Proposal::PutGroup(PutGroup { rendered: Some(rendered), .. }) = &prepared.proposal {
            start.rendered.clone_from(rendered);
        }
        let boxed_start = Box::new(start.clone());
        let proposal = match &write.calling_cluster {
            Some(cluster) => regions::region_proposal(cluster, None, RegionStep::StartRollout(boxed_start)),
            None => Proposal::StartRollout(boxed_start),
        };
        // Ignore a rejection here, because this node's state may be outdated. The log entry is checked when applied.
        let simulated = dry_run::apply_to_copy(api, view, write.step_origin(), &proposal);
        if !self.allow_missing
            && let Ok((after, _)) = simulated
        {
            prepared.check_components(api, &after.fleet, &start.group).await?;
        }
        let dry_run = dry_run::run_on_view(api, view, self.query, write, &proposal).await?;
        Ok((proposal, dry_run))
    }
}

/// Responds with a rollout that has started.
pub(super) fn created_response(api: &Api, outcome: Outcome) -> Result<Response, Problem> {
    let body = rollout_response(api, outcome)?;
    let location = [(header::LOCATION, format!("/api/v1/rollouts/{}", body.id))];
    Ok((StatusCode::CREATED, location, body).into_response())
}
