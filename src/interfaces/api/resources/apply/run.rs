//! Makes a dry run of a declared state on a copy of the fleet, and then reaches it step by step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::apply::{ApplyResult, PlannedChange, PlannedKind, SkippedGroup};
use ampora_changes::apply::{groups_to_leave_out, is_request_within, planned_put, teams_with_moved_agents};
use ampora_changes::policies::present_violations;
use ampora_changes::secrets::outdated_secrets;
use ampora_changes::{ChangeContext, Planned};
use ampora_fleet::proposal::{Answer, Change, DecideRequest, DeleteConfiguration, Edit, Proposal};
use ampora_fleet::records::{ChangeRequest, Group, Role};
use ampora_fleet::state::Fleet;
use ampora_ids::ChangeRequestId;

use super::objects::{self, Phase, Steps};
use super::{Declared, is_pruned_configuration};
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::WriteRequest;
use crate::http::idempotency;
use crate::http::problem::{Code, Problem};
use crate::http::run_change::{ChangeOutcome, NotApplied, run_change};
use crate::http::validation::try_in_collectors;
use crate::resources::configurations::delete_configuration;

/// The comment on a request that is withdrawn.
const NO_LONGER_ASKED: &str = "the directory no longer asks for this change";

/// The context for executing one request of `apply`.
pub(super) struct Run<'a> {
    pub(super) api: &'a Api,
    pub(super) write: &'a WriteRequest,
    pub(super) declared: &'a Declared,
}

impl Run<'_> {
    /// Returns what the request would do, with the validations and replays of its groups if `uses_collectors` is set.
    pub(super) async fn dry_run(&self, uses_collectors: bool) -> Result<ApplyResult, Problem> {
        let context = self.api.change_context_for(self.write.step_origin(), self.write.caller.role);
        let start = self.api.backend.view();
        let mut others = ApplyResult::default();
        let mut wanted_fingerprints = Vec::new();
        let mut advance_view = |planned: &Planned| {
            wanted_fingerprints.extend(planned.request_fingerprint());
            View { applied_index: planned.after.applied_index + 1, fleet: planned.after.fleet.clone() }
        };
        let (mut view, before) = self.plan_objects(&context, start.clone(), Phase::Before, &mut others).await?;
        if let Some(secrets) = &self.declared.secrets {
            let planned = secrets.plan(&context, &view).await.map_err(Problem::from)?;
            note_secrets(&view.fleet, &planned, secrets.names(), &mut others);
            let held = secrets.held_values(&context, &view.fleet);
            others.unchanged = others.unchanged.saturating_sub(held.len());
            others.held.extend(held);
            view = advance_view(&planned);
        }
        let (mut planned, mut result) = self.declared.plan_groups(&context, &view).await?;
        if self.declared.state.scope.is_some() {
            result.moved_teams = Vec::from_iter(teams_with_moved_agents(&view.fleet, &planned.after.fleet).await);
        }
        if let Err(suspended) = self.declared.check_not_suspended(&view.fleet) {
            result.warnings.push(suspended.detail().to_owned());
        }
        if uses_collectors {
            try_in_collectors(self.api, self.write, &view.fleet, &mut planned).await;
        }
        view = advance_view(&planned);
        for pruned in result.changes.iter().filter(|change| is_pruned_configuration(change)) {
            let deletion = DeleteConfiguration { name: Arc::clone(&pruned.name) };
            view = context.apply_to_copy(&view, &deletion.into())?.0;
        }
        let (view, after) = self.plan_objects(&context, view, Phase::After, &mut others).await?;
        let saved = if context.hides_secrets {
            Vec::new()
        } else {
            let names = objects::saved_policies(&others.changes);
            names.into_iter().filter_map(|name| view.fleet.policy(name)).cloned().collect()
        };
        let violations =
            present_violations(self.api, &planned.new_files, &view.fleet, saved, view.fleet.groups(None).collect())
                .await?;
        others.warnings.extend(violations.iter().map(ToString::to_string));
        let mut result = join(others, ApplyResult { effect: planned.effect, ..result });
        if !context.hides_secrets {
            let has_writes = !(before.is_empty() && after.is_empty() && planned.change.edits.is_empty());
            if has_writes
                && result.changes.is_empty()
                && let Some(source) = &self.declared.source
            {
                let exists = start.fleet.source(start.fleet.scope(), &source.name).is_some();
                let details = vec!["only the list of the objects that it owns changes".to_owned()];
                result
                    .changes
                    .push(PlannedChange { details, ..planned_put(PlannedKind::Source, &source.name, exists.into()) });
            }
            let is_wanted = |request: &ChangeRequest| wanted_fingerprints.contains(&request.summary.fingerprint);
            self.note_requests(&start.fleet, is_wanted, &mut result);
        }
        self.note_groups(&view.fleet, &mut result);
        if !result.changes.is_empty() {
            result.rollouts.clear();
        }
        Ok(result)
    }

    /// Finds the groups that must not get the new values of the secrets in a separate revision.
    pub(super) async fn groups_to_leave_out(&self) -> Result<BTreeSet<Arc<str>>, Problem> {
        let Declared { secrets: Some(secrets), state, query, .. } = self.declared else { return Ok(BTreeSet::new()) };
        let context = self.api.change_context_for(self.write.step_origin(), self.write.caller.role);
        let start = self.api.backend.view();
        let mut unused = ApplyResult::default();
        let (view, _) = self.plan_objects(&context, start, Phase::Before, &mut unused).await?;
        let after = secrets.plan(&context, &view).await?.after;
        let view = View { applied_index: after.applied_index + 1, fleet: after.fleet };
        Ok(groups_to_leave_out(&context, &view, state, query).await?)
    }

    /// Makes the changes. If some need approval, the others are still made, and the error holds the first change
    /// request.
    pub(super) async fn perform(&self) -> Result<ApplyResult, NotApplied> {
        let mut others = ApplyResult::default();
        let mut requests = Vec::new();
        if self.declared.has_several_steps(&self.api.backend.view().fleet) {
            self.api.backend.read_barrier().await?;
            let dry_run = self.dry_run(false).await?;
            self.declared.check_not_suspended(&self.api.backend.view().fleet)?;
            self.declared.check_planned(&dry_run)?;
            if let Some(change) =
                dry_run.changes.iter().find(|change| objects::needs_admin(change) && self.declared.role < Role::Admin)
            {
                let detail = format!("only an administrator can {} the {} {}", change.action, change.kind, change.name);
                return Err(Problem::new(Code::Forbidden, detail).into());
            }
            self.write_objects(Phase::Before, &mut others).await?;
            if dry_run.secrets_effect.is_some()
                && let Some(secrets) = &self.declared.secrets
            {
                match run_change(self.api, &self.step("secrets"), secrets, false).await {
                    Ok(ChangeOutcome::Applied(applied)) => others.secrets_effect = Some(applied.effect),
                    Ok(ChangeOutcome::DryRun(..)) => {}
                    // Continue only if no group needs the new values with its new files, which would get the old
                    // values.
                    Err(NotApplied::Requested(request)) if secrets.left_out.is_empty() => requests.push(request),
                    Err(failed) => return Err(failed),
                }
            }
            let secrets = dry_run.changes.into_iter().filter(|change| change.kind == PlannedKind::Secret);
            let listed = self.declared.state.secrets.len();
            let changes_before = others.changes.len();
            others.changes.extend(secrets);
            let held = dry_run.held.len().saturating_sub(others.held.len());
            others.unchanged += listed.saturating_sub(others.changes.len() - changes_before + held);
            others.held = dry_run.held;
        }
        let mut result = ApplyResult::default();
        match run_change(self.api, self.write, self.declared, false).await {
            Ok(ChangeOutcome::Applied(applied)) => {
                let report = applied.report.unwrap_or_else(|| self.declared.left_to_prune(self.api));
                result = self.delete_pruned(ApplyResult { effect: applied.effect, ..report }).await?;
                self.write_objects(Phase::After, &mut others).await?;
            }
            Ok(ChangeOutcome::DryRun(..)) => {}
            Err(NotApplied::Requested(request)) => requests.push(request),
            Err(failed) => return Err(failed),
        }
        let mut result = join(others, result);
        let fleet = self.api.backend.view().fleet;
        self.note_requests(
            &fleet,
            |open| requests.iter().any(|request| request.id == open.id.to_string()),
            &mut result,
        );
        for id in result.withdrawn.iter().filter_map(|id| id.parse().ok()).map(ChangeRequestId) {
            let decision = DecideRequest { id, answer: Answer::Withdraw, comment: NO_LONGER_ASKED.into() };
            match self.write.submit_audited_step(self.api, decision.into()).await {
                Err(problem) if problem.code() == Code::ChangeRequestClosed => {}
                submitted => submitted?,
            }
        }
        self.note_groups(&fleet, &mut result);
        requests.into_iter().next().map_or(Ok(result), |first| Err(NotApplied::Requested(first)))
    }

    async fn plan_objects(
        &self,
        context: &ChangeContext<'_>,
        view: View,
        phase: Phase,
        result: &mut ApplyResult,
    ) -> Result<(View, Vec<Proposal>), Problem> {
        let mut steps = Steps { api: self.api, declared: self.declared, context, view, proposals: Vec::new(), result };
        steps.add(phase).await?;
        Ok((steps.view, steps.proposals))
    }

    async fn write_objects(&self, phase: Phase, result: &mut ApplyResult) -> Result<(), Problem> {
        let context = self.api.change_context(self.write.step_origin());
        let (_, proposals) = self.plan_objects(&context, self.api.backend.view(), phase, result).await?;
        // Someone may have changed an object since the dry run found that it already had the declared state.
        if self.declared.role < Role::Admin && result.changes.iter().any(objects::needs_admin) {
            return Err(Problem::new(Code::Forbidden, "only an administrator can change these objects"));
        }
        for proposal in proposals {
            self.write.submit_audited_step(self.api, proposal).await?;
        }
        Ok(())
    }

    /// Returns the request with an idempotency key for one of its steps.
    fn step(&self, name: &str) -> WriteRequest {
        let mut write = self.write.clone();
        write.origin.idempotency =
            self.write.origin.idempotency.as_ref().map(|key| idempotency::key_for_step(key, name));
        write
    }

    /// Deletes the configurations that `result` lists. One that a group has begun to need is kept, with a warning.
    async fn delete_pruned(&self, mut result: ApplyResult) -> Result<ApplyResult, Problem> {
        for change in std::mem::take(&mut result.changes) {
            if is_pruned_configuration(&change) {
                match delete_configuration(self.api, &self.step(&change.id), &change.name).await {
                    Err(problem) if problem.code() == Code::ConfigurationInUse => {
                        result.warnings.push(format!(
                            "the configuration {} is kept: {}",
                            change.name,
                            problem.detail()
                        ));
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

    /// Adds the source's open change requests that `is_wanted` rejects to `result.withdrawn`. Without a source, only
    /// warns about such requests, if the caller made them and they concern a declared group.
    fn note_requests(&self, fleet: &Fleet, is_wanted: impl Fn(&ChangeRequest) -> bool, result: &mut ApplyResult) {
        let source = self.declared.source.as_ref().map(|source| &source.name);
        let scope = self.declared.state.scope.as_ref();
        let unwanted = fleet.open_requests(self.api.deadline_time()).filter(|request| !is_wanted(request));
        for request in unwanted.filter(|request| scope.is_none_or(|scope| is_request_within(scope, fleet, request))) {
            let id = request.id;
            let requester = &request.requester;
            if requester.team.as_ref() != fleet.scope() || request.change.as_ref().and_then(Change::source) != source {
                continue;
            } else if source.is_some() {
                result.withdrawn.push(id.to_string());
            } else if requester.actor == self.write.caller.actor
                && request.groups.iter().any(|group| self.declared.state.groups.contains_key(&**group))
            {
                result.warnings.push(format!(
                    "your change request {id} can still be approved, although the directory does not ask for it: run \
                     `ampora rollouts withdraw {id}`, or apply with --source"
                ));
            }
        }
    }

    /// Adds the rollouts of the groups that the request concerns to `result`. A group that was rolled back from the
    /// current value of a declared secret is reported as skipped.
    fn note_groups(&self, fleet: &Fleet, result: &mut ApplyResult) {
        let secrets = Vec::from_iter(self.declared.secrets.iter().flat_map(|secrets| secrets.names()));
        let users = secrets.iter().flat_map(|(team, name)| fleet.groups_using(team.or(fleet.scope()), name));
        let listed = self.declared.state.groups.keys().filter_map(|name| fleet.group(name));
        let groups: BTreeMap<_, &Group> =
            listed.map(Arc::as_ref).chain(users.map(|group| &**group)).map(|group| (&group.name, group)).collect();
        let effects = result.secrets_effect.iter().chain([&result.effect]);
        let started: BTreeSet<_> = effects.flat_map(|effect| &effect.starts).map(|start| &start.group).collect();
        for (name, group) in groups {
            let under_way =
                fleet.open_rollout(name).filter(|open| open.is_active() && !open.is_group_rollback).map(|open| open.id);
            let started_rollout = if started.contains(name) { group.rollout } else { None };
            result.rollouts.extend(under_way.or(started_rollout).map(|id| id.to_string()));
            let is_listed = |name: &Arc<str>| secrets.iter().any(|(_, listed)| *listed == name);
            let is_skipped = result.skipped.iter().any(|skipped| skipped.group == *name);
            if let Some(secret) = outdated_secrets(fleet, group).find(|secret| !is_skipped && is_listed(&secret.name)) {
                let fate = match fleet.hold_on_secret(group, secret) {
                    Some(_) => format!("was rolled back; change it, or run `ampora rollouts retry {name}`"),
                    None => "has not reached it yet".to_owned(),
                };
                let reason = format!("the value of the secret {} {fate}", secret.name);
                result.skipped.push(SkippedGroup { group: Arc::clone(name), reason });
            }
        }
    }
}

/// Adds the secrets that a planned change alters to `result`, and counts the others.
fn note_secrets<'a>(
    before: &Fleet,
    planned: &Planned,
    names: impl Iterator<Item = (Option<&'a Arc<str>>, &'a Arc<str>)>,
    result: &mut ApplyResult,
) {
    let after = &planned.after.fleet;
    let count = result.changes.len();
    for (team, name) in names {
        let [old, new] = [before, after].map(|fleet| {
            fleet.secret(team.or(fleet.scope()), name).and_then(|secret| fleet.secret_value(secret.value))
        });
        let mut change = planned_put(PlannedKind::Secret, name, old.is_some().into());
        if old == new {
            let late_groups = before.groups_using(team.or(before.scope()), name).filter(|group| {
                planned
                    .change
                    .edits
                    .contains(&Edit::RenewSecret { group: Arc::clone(&group.name), secret: Arc::clone(name) })
            });
            change.details = late_groups.map(|group| format!("group {} gets the stored value", group.name)).collect();
        }
        if old == new && change.details.is_empty() {
            result.unchanged += 1;
        } else {
            result.changes.push(change);
        }
    }
    result.secrets_effect = (result.changes.len() > count).then(|| planned.effect.clone());
}

/// Merges the result for secrets and administrators' objects (`others`) with that for configurations and groups
/// (`own`).
fn join(mut others: ApplyResult, mut own: ApplyResult) -> ApplyResult {
    others.changes.append(&mut own.changes);
    others.warnings.append(&mut own.warnings);
    let ApplyResult { changes, held, warnings, secrets_effect, unchanged, .. } = others;
    ApplyResult { changes, held, warnings, secrets_effect, unchanged: unchanged + own.unchanged, ..own }
}
