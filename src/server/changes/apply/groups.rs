//! Compares the declared groups with the fleet, and plans the change of those that differ.
//!
//! `apply` may run every minute, so it must not undo what a gate, an operator or another cluster has done since the
//! last commit. A group for which it would do so is skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::apply::{PlannedKind, SkippedGroup};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups as rest;
use ampora_api_types::problem::ROOT_POINTER;
use ampora_fleet::proposal::{Assign, Claim, Declaration, Edit, ExpectedResourceVersion, PutGroup, RevisionOptions};
use ampora_fleet::records::{Group, ObjectKind, RejectedInput, RevisionSpecRef, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_ids::RolloutId;

use super::differences::{group_differences, planned_deletion, planned_put};
use super::{Planner, locate_error};
use crate::groups::{group_revision, to_edit};
use crate::names::validate_name;
use crate::parts::DeclaredParts;
use crate::render::Renderer;
use crate::request::to_expected_drop;
use crate::sources::ListedObject;
use crate::{ChangeError, OnMissing, Planned, Safeguards, collectors};

/// A declared group that differs from the fleet.
pub(super) struct DeclaredGroup {
    put: PutGroup,
    parts: DeclaredParts,
    spec: Option<RevisionSpecRef>,
}

impl DeclaredGroup {
    /// Returns `true` if this is the declaration of `group`, and changes its files apart from the values of secrets.
    pub(super) fn gives_other_files(&self, fleet: &Fleet, group: &Group) -> bool {
        let specs = self.spec.as_ref().zip(fleet.target_spec(group));
        self.put.name == group.name && specs.is_some_and(|(new, old)| !new.has_inputs_of(old))
    }
}

impl Planner<'_> {
    /// Returns the groups that must be written. The others are counted as unchanged, or reported as skipped.
    pub(super) async fn compare_groups(
        &mut self,
        forms: BTreeMap<String, rest::PutGroup>,
    ) -> Result<Vec<DeclaredGroup>, ChangeError> {
        let fleet = &self.before.fleet;
        let mut renderer = Renderer::new(self.context, &self.with_versions.fleet, &self.request.new_files);
        let mut differing = Vec::new();
        let undeclared: Vec<_> = fleet.groups(None).filter(|group| !forms.contains_key(&*group.name)).collect();
        for (name, mut form) in forms {
            let locate = || locate_error(PlannedKind::Group, &name);
            let safeguards =
                Safeguards { max_affected: form.max_affected, on_missing: OnMissing::of(form.allow_missing) };
            let parts = declared_parts(form.parts.take().unwrap_or_default()).map_err(locate())?;
            let has_volume = form.volume == Some(Switch::On);
            let collector = form
                .collector
                .take()
                .flatten()
                .map(|package| collectors::find(fleet, &package))
                .transpose()
                .map_err(locate())?;
            let mut put = declared_edit(fleet, &name, form).map_err(locate())?;
            if put.flow.is_none() {
                // A new group may be a renamed one.
                let renamed = || undeclared.iter().copied().find(|old| Some(&old.selector) == put.selector.as_ref());
                let existing = fleet.group(&name).or_else(renamed);
                put.flow = existing.map(|group| group.flow);
            }
            self.has_hidden |=
                self.context.hides_secrets && put.variables.as_ref().is_some_and(|variables| !variables.is_empty());
            let spec = renderer.render_put(&mut put, Some(&parts)).await.map_err(locate())?;
            if collector.as_ref() != fleet.group(&name).and_then(|group| group.collector()) {
                collectors::set(fleet, &mut put, collector.clone()).map_err(locate())?;
            }
            let key = fleet.meta().hash_key;
            let spec =
                spec.map(|rendered| rendered.version.with_volume(has_volume, key).with_collector(collector, key));
            let group = Arc::clone(&put.name);
            self.request.group_safeguards.insert(Arc::clone(&group), safeguards);
            let stored = fleet.group(&name);
            let change = &self.request.change;
            let under_way = fleet.open_rollout(&name).filter(|rollout| rollout.is_under_way());
            let is_replaced = under_way.is_some_and(|open| change.replaces.contains(&open.id));
            let withheld = stored.zip(spec.as_ref()).and_then(|(stored, spec)| reason_to_withhold(fleet, stored, spec));
            if let Some(reason) = withheld {
                self.result.skipped.push(SkippedGroup { group, reason });
            } else if !is_replaced && stored.is_some_and(|stored| is_unchanged(stored, &put, spec.as_ref())) {
                // `--skip-plan` is meant for the changed groups. It must not speed up the rollouts of unchanged ones.
                match under_way
                    .filter(|open| change.skip_plan.is_some() && open.staged_plan().is_some())
                    .map(|open| open.id)
                {
                    Some(id) => {
                        let reason = format!(
                            "it is unchanged, so rollout {id} keeps its plan; add `--replaces {id}` to hurry it"
                        );
                        self.result.skipped.push(SkippedGroup { group, reason });
                    }
                    None => self.result.unchanged += 1,
                }
            } else if let Some(reason) =
                self.foreign_rollout(&name).or_else(|| self.secret_waits_for_paused_rollout(stored?, spec.as_ref()?))
            {
                self.result.skipped.push(SkippedGroup { group, reason });
            } else {
                differing.push(DeclaredGroup { put, parts, spec });
            }
            tokio::task::consume_budget().await;
        }
        Ok(differing)
    }

    /// Returns the reason to skip a group to which another cluster is rolling out, unless the request replaces that
    /// rollout.
    pub(super) fn foreign_rollout(&self, group: &str) -> Option<String> {
        let fleet = &self.before.fleet;
        let open = fleet.open_rollout(group).filter(|open| open.is_active())?;
        let id = open.id;
        let cluster = open.cluster.as_ref()?;
        (!self.request.change.replaces.contains(&id))
            .then(|| format!("cluster {cluster} runs rollout {id} in it; wait for its end, or add `--replaces {id}`"))
    }

    /// Returns the group's paused rollout, if that changes more than secrets and the request does not replace it.
    pub(super) fn paused_rollout(&self, group: &Group) -> Option<RolloutId> {
        let open = self.before.fleet.open_rollout(&group.name).filter(|open| open.state == RolloutState::Paused)?;
        let only_renews = group.settled.as_ref().is_some_and(|settled| differs_only_in_secrets(settled, &open.to));
        (!only_renews && !self.request.change.replaces.contains(&open.id)).then_some(open.id)
    }

    /// Returns the reason to skip a group whose rollout is paused, if the only change is a new value of a secret.
    /// Applying that value would start a new rollout, and so end the pause.
    fn secret_waits_for_paused_rollout(&self, group: &Group, spec: &RevisionSpecRef) -> Option<String> {
        let id = self.paused_rollout(group)?;
        differs_only_in_secrets(group.assigned.as_ref()?, spec).then(|| {
            format!("rollout {id} is paused, so a secret's new value waits; resume it, roll it back, or add `--replaces {id}`")
        })
    }

    /// Plans the whole change, and describes its groups.
    pub(super) async fn plan_groups(
        &mut self,
        groups: Vec<DeclaredGroup>,
        deleted: &[Arc<Group>],
    ) -> Result<Planned, ChangeError> {
        // A new group may be a deleted group under a new name. Renaming must not bring back a revision that was
        // withdrawn under the old name. Only a dry run shows which candidates are really renames.
        let mut renames: BTreeMap<_, _> =
            groups.iter().filter_map(|group| possible_rename(&self.before.fleet, group, deleted)).collect();
        let mut planned = self.try_groups(&groups, deleted, &renames).await?;
        let candidate_count = renames.len();
        renames.retain(|name, old| {
            let continues_old = |new: &Arc<Group>| new.assigned == old.assigned && new.withdrawn == old.withdrawn;
            planned.after.fleet.group(name).is_some_and(continues_old)
        });
        if renames.len() < candidate_count {
            planned = self.try_groups(&groups, deleted, &renames).await?;
        }
        let after = &planned.after.fleet;
        for DeclaredGroup { put, spec, .. } in &groups {
            let Some(group) = after.group(&put.name) else { continue };
            let old = self.before.fleet.group(&put.name).map(|old| &**old);
            let mut change = planned_put(PlannedKind::Group, &put.name, old.map_or(0, |old| old.resource_version));
            // If the request does not list the configuration, its newest version can change after a dry run.
            change.id.extend(spec.as_ref().map(|spec| format!("/{}", spec.version)));
            change.details = group_differences(old, group, self.context.hides_secrets);
            change.changed = planned.impact.changed_by_group.get(&put.name).copied().unwrap_or(0);
            self.result.changes.push(change);
            self.result.warnings.extend(unused_options_warning(put, &planned));
            let reason = spec.as_ref().and_then(|spec| reason_to_withhold(after, group, spec));
            if reason.is_none()
                && let Some(spec) = spec
            {
                check_holds_of_arrivals(&self.before.fleet, &planned, &put.name, spec)?;
            }
            self.result.skipped.extend(reason.map(|reason| SkippedGroup { group: Arc::clone(&put.name), reason }));
        }
        let deletions =
            deleted.iter().map(|group| planned_deletion(PlannedKind::Group, &group.name, group.resource_version));
        self.result.changes.extend(deletions);
        Ok(planned)
    }

    /// Plans the change. A group in `renames` keeps the revision and the variables that it had under its old name.
    async fn try_groups(
        &self,
        groups: &[DeclaredGroup],
        deleted: &[Arc<Group>],
        renames: &BTreeMap<Arc<str>, Arc<Group>>,
    ) -> Result<Planned, ChangeError> {
        let mut request = self.request.clone();
        for DeclaredGroup { put, parts, .. } in groups {
            request.parts.extend((!renames.contains_key(&put.name)).then(|| (Arc::clone(&put.name), parts.clone())));
            request.change.edits.push(Edit::PutGroup(match renames.get(&put.name) {
                Some(old) => PutGroup {
                    assign: Assign::Keep,
                    variables: Some(old.variables.clone()),
                    flow: Some(old.flow),
                    volume: Some(old.volume),
                    collector: None,
                    ..put.clone()
                },
                None => put.clone(),
            }));
        }
        for group in deleted {
            let name = Arc::clone(&group.name);
            let resource_version = Some(ExpectedResourceVersion::At(group.resource_version));
            request.change.edits.push(Edit::DeleteGroup { name, resource_version });
        }
        request.change.edits.extend(self.declaration(groups, deleted, renames).map(Edit::Declare));
        self.context.plan(self.before, request).await
    }

    /// Returns what the source owns after the change, unless nothing changes.
    fn declaration(
        &self,
        groups: &[DeclaredGroup],
        deleted: &[Arc<Group>],
        renames: &BTreeMap<Arc<str>, Arc<Group>>,
    ) -> Option<Declaration> {
        let written: BTreeSet<_> =
            groups.iter().map(|group| ObjectKind::Group.named(Arc::clone(&group.put.name))).collect();
        let added: BTreeSet<_> = self
            .added
            .iter()
            .map(|configuration| ObjectKind::Configuration.named(Arc::clone(&configuration.name)))
            .collect();
        let skipped: BTreeSet<_> =
            self.result.skipped.iter().map(|skipped| &skipped.group).chain(renames.keys()).collect();
        let claims = self.listed.iter().map(|object| {
            let differs = object.kind == ObjectKind::Group && skipped.contains(&object.name);
            let is_written = written.contains(object) || added.contains(object);
            let claim = if differs { Claim::Differs } else { Claim::Matches };
            ListedObject { object: object.clone(), claim, is_written }
        });
        let kinds = [ObjectKind::Configuration, ObjectKind::Group];
        let mut declaration = self.source?.declare(&self.before.fleet, &kinds, claims.collect(), &self.kept);
        declaration
            .claims
            .extend(deleted.iter().map(|group| (ObjectKind::Group.named(Arc::clone(&group.name)), Claim::Unlisted)));
        (!declaration.claims.is_empty()).then_some(declaration)
    }
}

/// Converts the parts of a declared group. The group keeps its temporary parts.
fn declared_parts(parts: Vec<rest::Part>) -> Result<DeclaredParts, ChangeError> {
    if let Some(index) = parts.iter().position(|part| part.until.is_some()) {
        let detail = "a temporary part cannot be declared: add it with `ampora groups put --part NAME --for DURATION`";
        return Err(ChangeError::invalid(format!("/parts/{index}/until"), detail));
    }
    Ok(DeclaredParts { temporary: None, ..DeclaredParts::of(parts)? })
}

/// Converts a declared group. Omitted fields are reset, so that removing a setting from a file restores its default.
/// Flow is the exception, because its default has changed and a switch restarts every collector.
fn declared_edit(fleet: &Fleet, name: &str, mut form: rest::PutGroup) -> Result<PutGroup, ChangeError> {
    let request_only_fields = [
        ("skip_plan", form.skip_plan.is_some()),
        ("skip_approval", form.skip_approval.is_some()),
        ("replaces", form.replaces.is_some()),
    ];
    if let Some((field, _)) = request_only_fields.into_iter().find(|(_, is_set)| *is_set) {
        return Err(ChangeError::invalid(
            format!("/{field}"),
            format!("`{field}` belongs to the request, not a group"),
        ));
    }
    let resource_version = ExpectedResourceVersion::of(fleet.group(name).map(|group| group.resource_version));
    let revision_options = revision_options(fleet, name, &form)?;
    form.plan.get_or_insert(None);
    let mut put = to_edit(fleet, form, validate_name(name, ROOT_POINTER)?, Some(resource_version))?;
    if put.selector.is_none() {
        return Err(ChangeError::invalid("/selector", "a group needs a selector"));
    }
    put.team = put.team.or_else(|| fleet.scope().cloned());
    put.revision_options = revision_options;
    put.priority.get_or_insert(0);
    put.approval.get_or_insert_default();
    put.variables.get_or_insert_default();
    put.volume.get_or_insert(false);
    put.samples.get_or_insert(false);
    put.silence_after_seconds.get_or_insert(Group::SILENCE_AFTER_SECONDS);
    put.addresses.get_or_insert_default();
    put.admitted_teams.get_or_insert_default();
    if put.assign == Assign::Keep {
        put.assign = Assign::Nothing;
    }
    Ok(put)
}

/// Converts `expected_drop` and `one_way`. They must name their revision, because they may stay in the file for years.
fn revision_options(fleet: &Fleet, name: &str, form: &rest::PutGroup) -> Result<Option<RevisionOptions>, ChangeError> {
    if form.expected_drop.is_none() && !form.one_way {
        return Ok(None);
    }
    let Some(revision) = form.for_revision else {
        let next = fleet.revisions(name).map(|revision| revision.number).max().unwrap_or(0).saturating_add(1);
        let detail =
            format!("`expected_drop` and `one_way` hold for one revision: add `for_revision: {next}` for the next one");
        return Err(ChangeError::invalid("/for_revision", detail));
    };
    let expected_drop = form.expected_drop.map(to_expected_drop).transpose()?;
    Ok(Some(RevisionOptions { revision, expected_drop, is_one_way: form.one_way }))
}

/// Returns a warning if a group begins to roll out another revision than the one for which it states options.
fn unused_options_warning(put: &PutGroup, planned: &Planned) -> Option<String> {
    let stated = put.revision_options?.revision;
    let started = planned.effect.starts.iter().find(|started| started.group == put.name)?.to.revision_number?;
    (stated != started).then(|| {
        format!(
            "group {} rolls out revision {started}, so its `expected_drop` and `one_way` for revision {stated} do not \
             apply: remove them, or change `for_revision`",
            put.name
        )
    })
}

/// Returns `true` if a declared edit, which assigns `spec`, would leave the group as it is.
fn is_unchanged(group: &Group, put: &PutGroup, spec: Option<&RevisionSpecRef>) -> bool {
    put.selector.as_ref() == Some(&group.selector)
        && put.priority == Some(group.priority)
        && put.plan_preset.is_none_or(|preset| preset == group.plan_preset)
        && put.team == group.team
        && put.admitted_teams.as_ref() == Some(&group.admitted_teams)
        && put.plan.as_ref() == Some(&group.plan)
        && put.approval == Some(group.approval)
        && put.variables.as_ref().is_none_or(|values| *values == group.variables)
        && put.flow == Some(group.flow)
        && put.volume == Some(group.volume)
        && put.samples == Some(group.samples)
        && put.silence_after_seconds == Some(group.silence_after_seconds())
        && put.collector.is_none()
        && put.addresses.as_ref() == Some(&group.addresses)
        && spec == group.assigned.as_ref()
}

fn differs_only_in_secrets(old: &RevisionSpecRef, new: &RevisionSpecRef) -> bool {
    new.has_inputs_of(old) && new.collector() == old.collector() && !new.secret_values().eq(old.secret_values())
}

/// Returns the reason why a group must not get its declared revision.
fn reason_to_withhold(fleet: &Fleet, group: &Group, spec: &RevisionSpecRef) -> Option<String> {
    let hold = fleet.hold_on(group, spec)?;
    let subject = match hold.input {
        None | Some(RejectedInput::Files(_)) => group_revision(fleet, &group.name, spec).full_name(),
        Some(RejectedInput::Collector(Some(package))) => format!("the collector {package}"),
        Some(RejectedInput::Collector(None)) => "the return to the hosts' own collectors".to_owned(),
        Some(RejectedInput::Value { id, .. }) => {
            format!("the value of the secret {}", fleet.secret_value(*id).map_or("", |value| &value.secret))
        }
        Some(RejectedInput::Measurements { .. }) => "this setting of `flow` and `volume`".to_owned(),
    };
    let fate = if hold.is_blocked { "is blocked" } else { "was rolled back" };
    Some(format!("{subject} {fate}; change it, or run `ampora rollouts retry {}`", group.name))
}

/// Refuses a group that would take agents from another, and give them what is withheld from them there.
fn check_holds_of_arrivals(
    before: &Fleet,
    planned: &Planned,
    group: &Arc<str>,
    spec: &RevisionSpecRef,
) -> Result<(), ChangeError> {
    let arrivals = planned.effect.moved.iter().filter(|moved| moved.to.as_ref() == Some(group));
    for left in arrivals.filter_map(|moved| before.group(moved.from.as_ref()?)) {
        if let Some(reason) = reason_to_withhold(before, left, spec) {
            let detail = format!("the group takes agents from {}, where {reason}", left.name);
            return Err(ChangeError::invalid("/selector", detail).in_group(group));
        }
    }
    Ok(())
}

/// Detects a new group that may be a renamed one. Returns its name, and the deleted group that has a hold on its
/// declared revision.
fn possible_rename(fleet: &Fleet, new: &DeclaredGroup, deleted: &[Arc<Group>]) -> Option<(Arc<str>, Arc<Group>)> {
    if new.put.resource_version != Some(ExpectedResourceVersion::Absent) {
        return None;
    }
    let spec = new.spec.as_ref()?;
    let holding = deleted.iter().filter(|old| fleet.hold_on(old, spec).is_some());
    let old = holding.min_by_key(|old| Some(&old.selector) != new.put.selector.as_ref())?;
    Some((Arc::clone(&new.put.name), Arc::clone(old)))
}
