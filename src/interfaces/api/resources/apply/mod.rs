//! `POST /apply`: makes configurations and groups match a declared state.
//!
//! All new versions and all edits of groups are one change. Pruned configurations are deleted after it, because a
//! deletion can take several entries.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use ampora_api_types::apply::{APPLY, ApplyRequest, ApplyResult, PlannedAction, PlannedChange, PlannedKind};
use ampora_api_types::changes::ChangeQuery;
use ampora_changes::apply::{plan, prune_configurations};
use ampora_changes::{ChangeContext, Planned};
use axum::Json;
use axum::extract::{Request, State};
use serde_json::json;

use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::idempotency;
use crate::http::problem::{Code, Problem};
use crate::http::route::Route;
use crate::http::run_change::{NotMade, Plannable, Ran, run_change};
use crate::resources::configurations::delete_configuration;
use crate::resources::secret_guessing::{authorize_change, group_selectors};

/// The multiplier for the usual limit on request bodies. This request holds many versions, so it may have 8 MiB.
const BODY_LIMIT_FACTOR: usize = 4;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::change(APPLY, apply)
            .description(
                "The new versions and all edits of groups take effect together or not at all, and `max_affected` \
                 limits them together. Pruning deletes only objects of the caller's team, or without a team if the \
                 caller has none. Pruned configurations are deleted afterwards. A group is skipped if its \
                 declared revision is blocked or was withdrawn, or if another cluster is rolling out to it. The \
                 body is limited to 8 MiB. Locations of errors count files in the order of their names.",
            )
            .example(json!({
                "configurations": {"edge": {"files": [{"body": "receivers: {otlp: {}}\n"}]}},
                "groups": {"prod": {"selector": "env=prod", "configuration": {"name": "edge"}}},
            }))
            .returns(200, "The changes that were made, or the plan with `dry_run`")
            .with_approval()
            .errors(&[
                Code::BodyIncomplete,
                Code::ComponentsMissing,
                Code::ConfigurationInUse,
                Code::ConfigurationNotFound,
                Code::EmptyConfiguration,
                Code::GroupNotFound,
                Code::InvalidSelector,
                Code::InvalidYaml,
                Code::NameTaken,
                Code::PreconditionFailed,
                Code::ReservedKey,
                Code::GateExceeded,
                Code::RolloutOpen,
                Code::StageEmpty,
                Code::TooManyAffected,
                Code::PartsConflict,
                Code::SecretHost,
                Code::SecretMissing,
                Code::VariablesMissing,
                Code::VersionNotFound,
                Code::VersionQuarantined,
            ]),
    ]
}

async fn apply(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    request: Request,
) -> Result<Json<ApplyResult>, NotMade> {
    let bytes_max = BODY_LIMIT_FACTOR * api.settings.limits.body_bytes;
    let write = WriteRequest::receive(request, &api, bytes_max).await?;
    let state: ApplyRequest = write.json()?;
    if state.prune && state.configurations.is_empty() && state.groups.is_empty() {
        let detail = "nothing is listed, so pruning would delete everything";
        return Err(Problem::at(Code::ValidationFailed, "/prune", detail).into());
    }
    let selectors = state.groups.iter().flat_map(|(name, group)| group_selectors(group, &format!("/groups/{name}")));
    let selectors = selectors.collect();
    authorize_change(&api, selectors, write.caller.role).await?;
    let query = query.with_emergency(state.emergency.clone());
    let declared = Declared { query: query.with_plan_overrides(state.now.clone(), state.replaces.clone()), state };
    let (effect, result) = match run_change(&api, &write, &declared, declared.query.is_dry_run()).await? {
        Ran::Tried(planned, result) => (planned.effect, ApplyResult { dry_run: true, ..result }),
        Ran::Made(made) => {
            let result = made.report.unwrap_or_else(|| declared.left_to_prune(&api));
            (made.effect, delete_pruned(&api, &write, result).await?)
        }
    };
    Ok(Json(ApplyResult { affected: effect.changed, disconnected: effect.offline, effect, ..result }))
}

/// A request to reach a declared state.
struct Declared {
    state: ApplyRequest,
    query: ChangeQuery,
}

impl Declared {
    /// Returns `true` if the request has no list of planned changes, or the list has this one.
    fn allows(&self, change: &PlannedChange) -> bool {
        self.state.planned.as_ref().is_none_or(|ids| ids.contains(&change.id))
    }

    /// Returns the deletions that an interrupted request with the same idempotency key has left undone. Without a
    /// list of planned changes, they cannot be told from configurations that were created since, so there are none.
    fn left_to_prune(&self, api: &Api) -> ApplyResult {
        let mut result = ApplyResult::default();
        if self.state.prune && self.state.planned.is_some() {
            let listed: BTreeSet<_> = self.state.configurations.keys().cloned().collect();
            prune_configurations(&api.backend.view().fleet, &listed, &mut result);
            result.changes.retain(|change| self.allows(change));
        }
        result
    }
}

impl Plannable for Declared {
    type Report = ApplyResult;

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, ApplyResult), Problem> {
        let (planned, mut result) = plan(context, view, self.state.clone(), &self.query).await?;
        // A configuration that was still needed in the dry run may be free by now. The next request deletes it.
        result.changes.retain(|change| {
            let was_needed = is_pruned_configuration(change) && !self.allows(change);
            let name = &change.name;
            result.warnings.extend(was_needed.then(|| format!("the configuration {name} is kept, as planned")));
            !was_needed
        });
        if let Some(change) = result.changes.iter().find(|change| !self.allows(change)) {
            let detail = format!("the {} {} was changed after the plan was made", change.kind, change.name);
            return Err(Problem::new(Code::PreconditionFailed, detail));
        }
        Ok((planned, result))
    }
}

fn is_pruned_configuration(change: &PlannedChange) -> bool {
    change.kind == PlannedKind::Configuration && change.action == PlannedAction::Delete
}

/// Deletes the configurations that `result` lists. One that a group has begun to need is kept, with a warning.
async fn delete_pruned(api: &Api, request: &WriteRequest, mut result: ApplyResult) -> Result<ApplyResult, Problem> {
    for change in std::mem::take(&mut result.changes) {
        if is_pruned_configuration(&change) {
            let mut write = request.clone();
            let key = request.origin.idempotency.as_ref();
            write.origin.idempotency = key.map(|key| idempotency::key_for_step(key, &change.id));
            match delete_configuration(api, &write, &change.name).await {
                Err(problem) if problem.code() == Code::ConfigurationInUse => {
                    result.warnings.push(format!("the configuration {} is kept: {}", change.name, problem.detail()));
                    continue;
                }
                // Other codes would tell the caller that nothing has changed.
                Err(problem) if problem.code() != Code::ConfigurationNotFound => {
                    let detail =
                        format!("all is applied, but pruning stopped at {}: {}", change.name, problem.detail());
                    return Err(Problem::new(Code::OutcomeUnknown, detail));
                }
                Ok(()) | Err(_) => {}
            }
        }
        result.changes.push(change);
    }
    Ok(result)
}
