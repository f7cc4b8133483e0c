//! `POST /apply`: makes the cluster match a declared state.
//!
//! All new versions and all edits of groups form one atomic change. All new values of secrets form another change,
//! which is made first. A group that is affected by both gets only one new revision, so that its old files are never
//! combined with the new values. Objects that only administrators may change, and pruned configurations, each take a
//! separate Raft log entry. The whole request gets a dry run before the first write.

mod objects;
mod run;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::apply::{
    APPLY, ApplyRequest, ApplyResult, ApplyScope, PlannedAction, PlannedChange, PlannedKind,
};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::secrets::PutSecrets;
use ampora_changes::apply::{kept_objects, plan, prune_configurations};
use ampora_changes::names::validate_name;
use ampora_changes::secrets::SecretRequest;
use ampora_changes::sources::NamedSource;
use ampora_changes::{ChangeContext, ChangeError, Planned};
use ampora_fleet::records::{ObjectKind, Role};
use ampora_fleet::state::Fleet;
use axum::Json;
use axum::extract::{Request, State};
use serde_json::json;

use self::objects::Phase;
use self::run::Run;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::Route;
use crate::http::run_change::{NotApplied, Plannable, refuse_if_suspended};
use crate::resources::secret_guessing::{authorize_change_selectors, group_selectors};
use crate::resources::secrets::key::prepare_to_encrypt;

/// The multiplier for the usual limit on request bodies. This request holds many versions, so it may have 8 MiB.
const BODY_LIMIT_FACTOR: usize = 4;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::change(APPLY, apply)
            .description(
                "The whole request is tried before anything changes. The new versions and all edits of groups take \
                 effect together or not at all, and `max_affected` limits them together. Secrets and the objects of \
                 administrators are written before them; notifications and pruned configurations afterwards. In a \
                 cluster without groups, policies come last too. A group is skipped if its declared files, collector \
                 or secrets are blocked or were rolled back, or if another cluster is rolling out to it. The body is \
                 limited to 8 MiB. Locations of errors count files in the order of their names.",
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
                Code::SecretsKeyMissing,
                Code::SourceConflict,
                Code::SourceSuspended,
                Code::StageEmpty,
                Code::TeamNotFound,
                Code::TooManyAffected,
                Code::PartsConflict,
                Code::SecretHost,
                Code::SecretMissing,
                Code::VariablesMissing,
                Code::VersionNotFound,
                Code::RevisionBlocked,
            ]),
    ]
}

async fn apply(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    request: Request,
) -> Result<Json<ApplyResult>, NotApplied> {
    let bytes_max = BODY_LIMIT_FACTOR * api.settings.limits.body_bytes;
    let mut write = WriteRequest::receive(request, &api, bytes_max).await?;
    let state: ApplyRequest = write.json()?;
    if state.scope.as_ref().is_some_and(|scope| scope.except.len() > ApplyScope::EXCEPT_MAX) {
        let detail = format!("at most {} folders can be left out", ApplyScope::EXCEPT_MAX);
        return Err(Problem::at(Code::ValidationFailed, "/scope/except", detail).into());
    }
    let is_empty = state.configurations.is_empty() && state.groups.is_empty() && !has_admin_objects(&state);
    if state.prune && is_empty && state.scope.is_none() {
        let detail = "nothing is listed, so pruning would delete everything";
        return Err(Problem::at(Code::ValidationFailed, "/prune", detail).into());
    }
    let selectors = state.groups.iter().flat_map(|(name, group)| group_selectors(group, &format!("/groups/{name}")));
    let selectors = selectors.collect();
    authorize_change_selectors(&api, selectors, write.caller.role).await?;
    let mut declared = Declared::new(&api.backend.view().fleet, state, query, write.caller.role)?;
    if declared.query.is_dry_run() {
        declared.leave_out_groups(&api, &write).await?;
        let result = Run { api: &api, write: &write, declared: &declared }.dry_run(true).await?;
        declared.check_planned(&result)?;
        return Ok(Json(ApplyResult { dry_run: true, ..result }));
    }
    let mut notifications = declared.state.notifications.values();
    if declared.secrets.is_some()
        || notifications.any(|notification| notification.url.is_some() || notification.signing_secret.is_some())
    {
        prepare_to_encrypt(&api, &mut write).await?;
        api.backend.read_barrier().await?;
        declared.leave_out_groups(&api, &write).await?;
    }
    Ok(Json(Run { api: &api, write: &write, declared: &declared }.perform().await?))
}

/// Returns `true` if a request lists objects that only an administrator may change.
fn has_admin_objects(state: &ApplyRequest) -> bool {
    let ApplyRequest { teams, policies, role_bindings, enrollment_rules, notifications, .. } = state;
    teams.len() + policies.len() + role_bindings.len() + enrollment_rules.len() + notifications.len() > 0
}

/// A request to reach a declared state.
struct Declared {
    state: ApplyRequest,
    query: ChangeQuery,
    source: Option<NamedSource>,
    secrets: Option<SecretRequest>,
    role: Role,
    /// Whether the cluster has no groups, as when it is rebuilt from an export. Policies are then written last, so that
    /// they do not refuse groups that already violated them in the exported cluster.
    is_rebuild: bool,
}

impl Declared {
    fn new(fleet: &Fleet, state: ApplyRequest, query: ChangeQuery, role: Role) -> Result<Self, ChangeError> {
        let query = query.with_skip_approval(state.skip_approval.clone());
        let query = query.with_plan_overrides(state.skip_plan.clone(), state.replaces.clone());
        let name = state.source.as_deref().map(|name| validate_name(name, "/source")).transpose()?;
        let body = (!state.secrets.is_empty()).then(|| PutSecrets { secrets: state.secrets.clone() });
        let mut secrets = body.map(|body| SecretRequest::several(body, query.clone())).transpose()?;
        if let Some(secrets) = &mut secrets {
            secrets.source = name.clone();
            secrets.is_from_apply = true;
        }
        let commit = query.commit.as_deref().map(str::trim).filter(|commit| !commit.is_empty()).map(Arc::from);
        let is_rebuild = fleet.scope().is_none() && fleet.groups(None).next().is_none();
        Ok(Self { source: name.map(|name| NamedSource { name, commit }), state, query, secrets, role, is_rebuild })
    }

    /// Excludes some groups from the change of the secrets: those that get the new values together with their new
    /// files, or later.
    async fn leave_out_groups(&mut self, api: &Api, write: &WriteRequest) -> Result<(), Problem> {
        let Some(secrets) = &mut self.secrets else { return Ok(()) };
        secrets.left_out = api.backend.view().fleet.groups(None).map(|group| Arc::clone(&group.name)).collect();
        let left_out = Run { api, write, declared: self }.groups_to_leave_out().await?;
        self.secrets.iter_mut().for_each(|secrets| secrets.left_out.clone_from(&left_out));
        Ok(())
    }

    /// Returns `true` if the request may change more than configurations and groups.
    fn has_several_steps(&self, fleet: &Fleet) -> bool {
        let mut owned = self.source.iter().flat_map(|source| source.objects(fleet));
        self.secrets.is_some()
            || has_admin_objects(&self.state)
            || owned.any(|(object, _)| !matches!(object.kind, ObjectKind::Configuration | ObjectKind::Group))
    }

    fn phase_of(&self, kind: ObjectKind) -> Phase {
        // A notification can name a group.
        let is_late = kind == ObjectKind::Notification || kind == ObjectKind::Policy && self.is_rebuild;
        if is_late { Phase::After } else { Phase::Before }
    }

    /// Returns `true` if the request has no list of planned changes, or the list has this one.
    fn allows(&self, change: &PlannedChange) -> bool {
        // A new value of a secret gives its groups another `resource_version`, which no plan can foresee.
        let is_unforeseeable = change.kind == PlannedKind::Group && self.secrets.is_some();
        let is_planned =
            |id: &String| *id == change.id || is_unforeseeable && id.starts_with(&format!("group/{}/", change.name));
        change.kind == PlannedKind::Source || self.state.planned.as_ref().is_none_or(|ids| ids.iter().any(is_planned))
    }

    fn check_not_suspended(&self, fleet: &Fleet) -> Result<(), Problem> {
        self.source.iter().try_for_each(|source| refuse_if_suspended(fleet, &source.name))
    }

    fn check_planned(&self, result: &ApplyResult) -> Result<(), Problem> {
        let Some(change) = result.changes.iter().find(|change| !self.allows(change)) else { return Ok(()) };
        let detail = format!("the {} {} was changed after the plan was made", change.kind, change.name);
        Err(Problem::new(Code::PreconditionFailed, detail))
    }

    /// Returns the deletions that an interrupted request with the same idempotency key has left undone. Returns none if
    /// the request has no list of planned changes, because configurations that were created since would look the same.
    fn left_to_prune(&self, api: &Api) -> ApplyResult {
        let mut result = ApplyResult::default();
        if self.state.prune && self.state.planned.is_some() {
            let fleet = api.backend.view().fleet;
            let source = self.source.as_ref();
            prune_configurations(&fleet, source, &kept_objects(&self.state, &fleet, source), &mut result);
            result.changes.retain(|change| self.allows(change));
        }
        result
    }

    /// Plans the change of the configurations and groups.
    async fn plan_groups(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, ApplyResult), Problem> {
        let (planned, mut result) = plan(context, view, self.state.clone(), &self.query, self.source.as_ref()).await?;
        // A configuration that was still needed in the dry run may be unused by now. The next request deletes it.
        result.changes.retain(|change| {
            let was_needed = is_pruned_configuration(change) && !self.allows(change);
            let name = &change.name;
            result.warnings.extend(was_needed.then(|| format!("the configuration {name} is kept, as planned")));
            !was_needed
        });
        Ok((planned, result))
    }
}

impl Plannable for Declared {
    type Report = ApplyResult;

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, ApplyResult), Problem> {
        self.check_not_suspended(&view.fleet)?;
        let (planned, result) = self.plan_groups(context, view).await?;
        self.check_planned(&result).map(|()| (planned, result))
    }
}

fn is_pruned_configuration(change: &PlannedChange) -> bool {
    change.kind == PlannedKind::Configuration && change.action == PlannedAction::Delete
}
