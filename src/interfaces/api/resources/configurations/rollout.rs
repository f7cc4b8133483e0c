//! `POST /configurations/{name}/rollout`: moves every group that uses a configuration to its newest version.

use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::configurations::{MovedGroups, NewestRollout, ROLL_OUT_CONFIGURATION};
use ampora_changes::parts::{move_to_newest, skip_team};
use ampora_changes::versions::find_configuration;
use ampora_changes::{ChangeContext, OnMissing, Planned, RequestedChange};
use axum::Json;
use axum::extract::State;
use serde_json::json;

use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::Route;
use crate::http::run_change::{ChangeOutcome, NotApplied, Plannable, run_change};

/// The maximum number of teams that are skipped. The change is planned again for each.
const SKIPPED_TEAMS_MAX: usize = 16;

pub(super) fn route() -> Route {
    Route::change(ROLL_OUT_CONFIGURATION, roll_out)
        .description(
            "Moves the groups that use an older version, as their configuration or as a part, in one change. Each group \
             follows its own plan. Temporary parts keep their versions. A group whose revision is blocked is \
             skipped with a note, unless this configuration alone can be the cause. So are the groups of a team \
             whose own files conflict with the new version, if other groups can move.",
        )
        .example(json!({}))
        .returns(200, "The groups and the effect")
        .with_approval()
        .errors(&[
            Code::ComponentsMissing,
            Code::ConfigurationNotFound,
            Code::PartsConflict,
            Code::RolloutOpen,
            Code::StageEmpty,
            Code::TooManyAffected,
            Code::ValidationFailed,
            Code::SecretHost,
            Code::SecretMissing,
            Code::VariablesMissing,
            Code::RevisionBlocked,
        ])
}

/// A request to move all groups that use the configuration `name` to its newest version. `request` has no edits yet:
/// planning adds them.
struct ToNewest {
    name: String,
    request: RequestedChange,
}

impl Plannable for ToNewest {
    /// The newest version and the moved groups.
    type Report = (u32, Vec<Arc<str>>);

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, Self::Report), Problem> {
        let mut request = self.request.clone();
        let (newest, mut skipped) = move_to_newest(&view.fleet, &self.name, &mut request)?;
        let mut tried = context.plan(view, request.clone()).await;
        for _ in 0..SKIPPED_TEAMS_MAX {
            let Some(note) = tried.as_ref().err().and_then(|error| skip_team(&view.fleet, &mut request, error)) else {
                break;
            };
            skipped.push(note);
            tried = context.plan(view, request.clone()).await;
        }
        let mut planned = tried?;
        let groups = request.parts.into_keys().collect();
        planned.effect.notes.extend(skipped);
        Ok((planned, (newest, groups)))
    }
}

async fn roll_out(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Json<MovedGroups>, NotApplied> {
    let NewestRollout { allow_missing, expected_drop } = write.json()?;
    let mut request = RequestedChange::new(Vec::new(), &query)?.expecting(expected_drop)?;
    request.safeguards.on_missing = OnMissing::of(allow_missing);
    let change = ToNewest { name, request };
    let dry_run = query.is_dry_run();
    let (effect, report) = match run_change(&api, &write, &change, dry_run).await? {
        ChangeOutcome::DryRun(planned, report) => (planned.effect, Some(report)),
        ChangeOutcome::Applied(applied) => (applied.effect, applied.report),
    };
    let (version, groups) = match report {
        Some(report) => report,
        None => (find_configuration(&api.backend.view().fleet, &change.name)?.newest, Vec::new()),
    };
    Ok(Json(MovedGroups { dry_run, effect, groups, name: change.name.into(), version }))
}
