//! `POST /rollouts`: starts or previews a rollout.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::ids::RolloutId;
use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::proposal::{Proposal, Rendered, StartRollout};
use ampora_raft::records::StagedPlan;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use serde::Deserialize;
use utoipa::ToSchema;

use super::plan::{NewStage, OnGate, RolloutGates, RolloutWindow, invalid};
use super::preview::{RolloutPreview, require_members};
use super::respond;
use crate::api::Api;
use crate::api::extract::{QueryParams, WriteRequest};
use crate::api::groups::dry_run::{self, ChangeQuery};
use crate::api::groups::render::GroupChange;
use crate::api::groups::{NewAssignment, RENDER_ATTEMPTS};
use crate::api::problem::Problem;
use crate::api::reject::{outcome_error, validate_name};
use crate::rollouts::schedule::Schedule;
use crate::view::timestamp::parse_rfc3339;

/// How far ahead a rollout can be scheduled: 366 days.
const START_AHEAD_MS_MAX: u64 = 366 * 24 * 3_600_000;

/// A request to start a rollout.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRollout {
    group: String,
    configuration: NewAssignment,
    /// One to ten stages, of which the last covers 100 percent. Without stages, the group's pace is
    /// the plan, and `gates`, `on_gate`, `start_at` and `window` are not allowed.
    stages: Option<Vec<NewStage>>,
    gates: Option<RolloutGates>,
    on_gate: Option<OnGate>,
    /// The earliest start, at most a year ahead.
    #[schema(format = DateTime)]
    start_at: Option<String>,
    window: Option<RolloutWindow>,
    /// The id of the group's open rollout, which this one ends.
    replaces: Option<String>,
    /// Starts even if connected agents lack some components of the version.
    #[serde(default)]
    allow_missing: bool,
}

impl NewRollout {
    /// Returns the proposal, with a version that is not rendered yet.
    fn read(&self, wall_ms: u64) -> Result<StartRollout, Problem> {
        let name = |text, pointer| {
            validate_name(text).map_err(|problem| invalid(pointer, problem.detail()))
        };
        let replaces = self.replaces.as_deref().map(str::parse).transpose();
        let replaces =
            replaces.map_err(|_| invalid("/replaces", "the rollout ID must be a number"))?;
        let plan = self.plan(wall_ms)?;
        Ok(StartRollout {
            group: name(&self.group, "/group")?,
            configuration: name(&self.configuration.name, "/configuration/name")?,
            version: self.configuration.version,
            rendered: Rendered::default(),
            held_until_ms: plan
                .as_ref()
                .and_then(|plan| Schedule::of(plan, wall_ms).held_until_ms()),
            plan: plan.map(Arc::new),
            replaces: replaces.map(RolloutId),
        })
    }

    fn plan(&self, wall_ms: u64) -> Result<Option<StagedPlan>, Problem> {
        let Some(stages) = &self.stages else {
            if self.gates.is_some()
                || self.on_gate.is_some()
                || self.start_at.is_some()
                || self.window.is_some()
            {
                return Err(invalid("/stages", "gates and schedules need stages"));
            }
            return Ok(None);
        };
        StagedPlan::check_stage_count(stages.len())?;
        let stages = stages
            .iter()
            .enumerate()
            .map(|(index, stage)| stage.read(index));
        let start_ms = self.start_at.as_deref().map(|text| {
            let start_ms =
                parse_rfc3339(text).filter(|ms| ms.saturating_sub(wall_ms) <= START_AHEAD_MS_MAX);
            start_ms.ok_or_else(|| {
                invalid(
                    "/start_at",
                    "expected an RFC 3339 time, at most a year ahead",
                )
            })
        });
        Ok(Some(StagedPlan {
            stages: stages.collect::<Result<_, _>>()?,
            gates: self.gates.unwrap_or_default().read(),
            on_gate: self.on_gate.map(OnGate::read).unwrap_or_default(),
            start_ms: start_ms.transpose()?,
            window: self.window.as_ref().map(RolloutWindow::read).transpose()?,
        }))
    }
}

/// `POST /rollouts`.
pub(crate) async fn start(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let form: NewRollout = write.json()?;
    let mut start = form.read(api.backend.now().wall_ms)?;
    let outdated = Outcome::Rejected(Rejection::RenderingOutdated(Arc::clone(&start.group)));
    for _ in 0..RENDER_ATTEMPTS {
        let view = api.backend.view();
        if let Some(plan) = &start.plan {
            require_members(&view.fleet, &start.group, plan).await?;
            plan.check()?;
        }
        let change = GroupChange {
            group: start.group_change(),
            variables: None,
        };
        let prepared = change.prepare(&api, &view.fleet, &BTreeMap::new()).await?;
        if let Proposal::PutRenderedGroup(_, rendered) = &prepared.proposal {
            start.rendered.clone_from(rendered);
        }
        let proposal = Proposal::StartRollout(Box::new(start.clone()));
        // A rejection is left for `apply`, because this node may be behind.
        let tried = dry_run::apply_to_copy(&api, &view, write.step_origin(), &proposal);
        if !form.allow_missing
            && let Ok((after, _)) = tried
        {
            prepared
                .check_components(&api, &after.fleet, &start.group)
                .await?;
        }
        let dry_run = dry_run::run_on(&api, &view, query, &write, &proposal).await?;
        if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
            return Ok(Json(RolloutPreview::of(dry_run).await?).into_response());
        }
        let outcome = write.propose(&api, proposal).await?.outcome;
        if outcome != outdated {
            let body = respond(&api, outcome)?;
            let location = [(header::LOCATION, format!("/api/v1/rollouts/{}", body.id))];
            return Ok((StatusCode::CREATED, location, body).into_response());
        }
    }
    Err(outcome_error(outdated))
}
