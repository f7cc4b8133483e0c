//! Applies the edits of groups. Each edit changes the record, and notes what the operator intends for its rollout.

use std::mem::discriminant;
use std::sync::Arc;

use super::roll_out::Cause;
use super::{Assign, ChangeState, Edit, ExpectedResourceVersion, PutGroup};
use crate::effect::Effect;
use crate::mutants::{self, Mutant};
use crate::outcome::Rejection;
use crate::records::{
    Admission, Approval, AuditAction, AuditSubject, Collector, Group, PlanPreset, ReaderRules, RejectedInput,
    RevisionSpec, RevisionSpecRef, StagedPlan, Variables,
};
use crate::selector::Selector;
use crate::state::audit::Json;
use crate::state::context::{Context, check_length, check_selector_size};
use crate::state::limits::{
    ADDRESS_BYTES_MAX, ADDRESSES_MAX, KEY_BYTES_MAX, REJECTED_INPUTS_MAX, SILENCE_AFTER_SECONDS_MAX,
};
use crate::state::teams::check_same_team;
use crate::state::{Fleet, check_variables_size, limit_reached};

/// The measurements that a revision switches on.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Switches {
    flow: bool,
    volume: bool,
}

impl Fleet {
    /// Detects renames. A new group counts as renamed if all its agents come from one group that the same change
    /// deletes.
    pub(super) fn note_renames(&self, session: &mut ChangeState<'_>, edits: &[&Edit]) {
        for arrival in session.arrivals.values().filter(|arrival| self.groups.get(&arrival.group).is_none()) {
            let source = arrival.only_source.as_ref().filter(|source| {
                edits.iter().any(|edit| matches!(edit, Edit::DeleteGroup { name, .. } if name == *source))
            });
            let intent = session.intents.entry(Arc::clone(&arrival.group)).or_default();
            intent.renames = source.and_then(|source| self.groups.get(source)).cloned();
        }
    }

    pub(super) fn put_group(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut ChangeState<'_>,
        put: &PutGroup,
    ) -> Result<(), Rejection> {
        check_limits(put)?;
        let stored = self.groups.get(&put.name).cloned();
        check_resource_version(stored.as_deref(), put.resource_version)?;
        let intent = session.intents.entry(Arc::clone(&put.name)).or_default();
        let mut group = match (&stored, &put.selector) {
            (Some(stored), _) => {
                // An edit that starts a rollout need not name the team: it cannot create a group, and it assigns only a
                // version that the group's team can read.
                if put.start.is_none() {
                    check_same_team(cx, &put.name, stored.team.as_ref(), put.team.as_ref())?;
                }
                (**stored).clone()
            }
            (None, _) if put.start.is_some() => return Err(Rejection::UnknownGroup(Arc::clone(&put.name))),
            (None, Some(selector)) => {
                let team = self.owner_of_new(cx, put.team.as_ref())?;
                self.claim_name(cx, &put.name, team.as_ref())?;
                intent.renames.take_if(|old| old.team != team);
                Group { team, ..new_group(cx, &put.name, selector, intent.renames.as_deref()) }
            }
            (None, None) => return Err(Rejection::SelectorMissing),
        };
        if let Some(teams) = &put.admitted_teams {
            self.check_teams(&group, teams)?;
            group.admitted_teams.clone_from(teams);
        }
        group.selector = put.selector.clone().unwrap_or(group.selector);
        group.priority = put.priority.unwrap_or(group.priority);
        group.plan_preset = put.plan_preset.unwrap_or(group.plan_preset);
        group.plan = put.plan.clone().unwrap_or(group.plan);
        group.approval = put.approval.unwrap_or(group.approval);
        group.variables = put.variables.clone().unwrap_or(group.variables);
        group.flow = put.flow.unwrap_or(group.flow);
        group.volume = put.volume.unwrap_or(group.volume) && group.flow;
        group.samples = put.samples.unwrap_or(group.samples);
        group.addresses = put.addresses.clone().unwrap_or(group.addresses);
        if let Some(seconds) = put.silence_after_seconds {
            let seconds = seconds.min(SILENCE_AFTER_SECONDS_MAX);
            group.own_silence_after_seconds = (seconds != Group::SILENCE_AFTER_SECONDS).then_some(seconds);
        }
        intent.has_new_plan =
            stored.as_ref().is_some_and(|old| (old.plan_preset, &old.plan) != (group.plan_preset, &group.plan));
        intent.revision_options = put.revision_options;
        let switches = Switches { flow: group.flow, volume: group.volume };
        let collector = put.collector.clone();
        let differs = |spec: &RevisionSpecRef| {
            switches_of(spec) != switches || collector.as_ref().is_some_and(|new| new.as_ref() != spec.collector())
        };
        if put.assign != Assign::Keep || group.assigned.as_ref().is_some_and(differs) {
            let spec = self.store_spec(cx, &group, &put.assign, switches, collector)?;
            if group.assigned.as_ref().map(|spec| spec.id) != spec.as_ref().map(|spec| spec.id) {
                intent.cause = Cause::Assigned;
                group.withdrawn = None;
            }
            assign(&mut group, spec);
        }
        if let Some(temporary) = &put.temporary {
            temporary
                .iter()
                .try_for_each(|temporary| self.check_usable(group.team.as_ref(), &temporary.part.configuration))?;
            self.check_temporary(temporary, group.assigned.as_ref())?;
            group.temporary.clone_from(temporary);
        }
        if let Some(start) = &put.start {
            intent.cause = Cause::Started(start.plan.clone());
            group.withdrawn = None;
        } else if stored.as_deref() == Some(&group) {
            return Ok(());
        }
        if !group.samples && stored.is_some_and(|old| old.samples) {
            self.end_samples(cx, &put.name);
        }
        let action = if put.start.is_some() { AuditAction::RolloutStart } else { AuditAction::GroupPut };
        self.store_edited_group(cx, action, group);
        Ok(())
    }

    /// Stores the revision spec that an edit assigns to a group, and returns it. Without `collector`, a version gets
    /// the group's, and an earlier revision keeps its own.
    fn store_spec(
        &mut self,
        cx: &mut Context<'_>,
        group: &Group,
        assign: &Assign,
        Switches { flow, volume }: Switches,
        collector: Option<Option<Arc<Collector>>>,
    ) -> Result<Option<RevisionSpecRef>, Rejection> {
        let (reference, variables) = match assign {
            Assign::Nothing => return Ok(None),
            // If the assigned revision is blocked, a switch of flow applies to the one that agents run.
            Assign::Keep => {
                let kept = self.target_spec(group).or(group.assigned.as_ref());
                let Some((kept, stored)) = kept.and_then(|kept| Some((kept, self.revision_specs.get(&kept.id)?)))
                else {
                    return Ok(None);
                };
                (kept.clone(), stored.variables.clone())
            }
            Assign::Revision(number) => {
                let revision = self.revision(&group.name, *number);
                let revision = revision.ok_or_else(|| Rejection::NothingToRollBack(Arc::clone(&group.name)))?;
                self.check_available(revision)?;
                (revision.spec.reference.clone(), revision.spec.variables.clone())
            }
            Assign::Version { configuration, version, rendered } => {
                self.check_ingredients(group, configuration, rendered.as_deref())?;
                let found = self.find_version(configuration, *version)?;
                match rendered {
                    None => (found, Variables::new()),
                    Some(rendered) => (self.rendered_spec(found, rendered)?, rendered.variables.clone()),
                }
            }
        };
        let reference = reference.in_team(group.team.clone()).with_flow(flow);
        let inherited =
            if matches!(assign, Assign::Version { .. }) { group.collector() } else { reference.collector() };
        let collector = collector.unwrap_or_else(|| inherited.cloned());
        collector.iter().try_for_each(|collector| self.check_collector(collector))?;
        let reference = reference.with_volume(volume, self.meta.hash_key).with_collector(collector, self.meta.hash_key);
        if group.assigned.as_ref() != Some(&reference) {
            let earlier = self.revision_of(&group.name, reference.id);
            let reader_rules = earlier.map_or(ReaderRules::LATEST, |revision| revision.spec.reader_rules);
            self.put_spec(cx, RevisionSpec { reference: reference.clone(), variables, reader_rules })?;
        }
        Ok(Some(reference))
    }

    pub(super) fn delete_group(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut ChangeState<'_>,
        name: &Arc<str>,
        resource_version: Option<ExpectedResourceVersion>,
    ) -> Result<(), Rejection> {
        let group = self.group_at_resource_version(name, resource_version)?;
        cx.audit_in(group.team.as_ref(), AuditAction::GroupDelete, name, Json::from(&group), Json::Null);
        cx.audit_subject(AuditSubject::group(name));
        self.remove_group(cx, name);
        session.intents.entry(Arc::clone(name)).or_default();
        Ok(())
    }

    /// Undoes the latest change of a group. Afterwards there is nothing to roll back, so a second call is rejected.
    pub(super) fn roll_back_group(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut ChangeState<'_>,
        name: &Arc<str>,
        resource_version: Option<ExpectedResourceVersion>,
        to: Option<&Assign>,
    ) -> Result<(), Rejection> {
        let nothing_to_roll_back = || Rejection::NothingToRollBack(Arc::clone(name));
        let mut group = self.group_at_resource_version(name, resource_version)?;
        let named = to.map(|to| {
            let earlier = self.earlier_spec(&group, to);
            let (switches, collector) = earlier.map(|spec| (switches_of(spec), spec.collector().cloned())).unzip();
            let switches = switches.unwrap_or(Switches { flow: group.flow, volume: group.volume });
            self.store_spec(cx, &group, to, switches, collector)
        });
        let named = named.map(|stored| stored?.ok_or_else(nothing_to_roll_back)).transpose()?;
        let leads_to = |spec: Option<&RevisionSpecRef>| {
            named.as_ref().is_none_or(|named| spec.is_some_and(|spec| spec.id == named.id))
        };
        let open = self.open_rollout(name).filter(|open| open.is_active() && !open.is_group_rollback).cloned();
        if let Some(open) = open.filter(|open| leads_to(open.from.as_ref())) {
            self.check_not_revoked(name, open.from.as_ref())?;
            self.end_remote_control(cx, open.id);
            self.roll_back_for_operator(cx, AuditAction::GroupRollback, &open);
            return Ok(());
        }
        let is_blocked = self.blocked_assignment(&group).is_some() && group.next().is_some();
        let target = if is_blocked && leads_to(group.settled.as_ref()) {
            group.settled.clone()
        } else {
            let target = named.or_else(|| group.previous.clone().filter(|previous| self.has_versions_of(previous)));
            let target =
                target.filter(|target| group.assigned.as_ref().is_none_or(|assigned| assigned.id != target.id));
            let target = target.ok_or_else(nothing_to_roll_back)?;
            if self.blocked_revision(name, target.id).is_some() {
                return Err(Rejection::RevisionBlocked(Arc::clone(name)));
            }
            self.check_not_revoked(name, Some(&target))?;
            session.intents.entry(Arc::clone(name)).or_default().cause = Cause::RolledBack;
            Some(target)
        };
        self.withdraw(&mut group, target);
        self.store_edited_group(cx, AuditAction::GroupRollback, group);
        Ok(())
    }

    /// Returns the revision `to`, or the revision in which a group ran the version `to` before its latest change.
    fn earlier_spec<'a>(&'a self, group: &'a Group, to: &Assign) -> Option<&'a RevisionSpecRef> {
        if let Assign::Revision(number) = to {
            return self.revision(&group.name, *number).map(|revision| &revision.spec.reference);
        }
        let Assign::Version { configuration, version, .. } = to else { return None };
        let from = self.open_rollout(&group.name).and_then(|open| open.from.as_ref());
        let mut earlier = from.into_iter().chain(&group.previous);
        earlier.find(|spec| *configuration == spec.configuration && *version == Some(spec.version))
    }

    /// Replaces the assigned revision by an earlier one. Variables in which the two differ get their earlier values,
    /// unless they were changed since. Otherwise the next edit would roll out the values that were just withdrawn.
    pub(super) fn withdraw(&self, group: &mut Group, target: Option<RevisionSpecRef>) {
        let [withdrawn, restored] = [&group.assigned, &target].map(|spec| self.revision_specs.get(&spec.as_ref()?.id));
        if let Some((withdrawn, restored)) = withdrawn.zip(restored) {
            let mut variables = group.variables.clone();
            let undone = restored.variables.iter();
            let undone = undone.filter(|(name, _)| group.variables.get(*name) == withdrawn.variables.get(*name));
            variables.extend(undone.map(|(name, value)| (Arc::clone(name), Arc::clone(value))));
            if check_variables_size(&variables).is_ok() {
                group.variables = variables;
            }
        }
        // After several rollbacks, the directory of `ampora apply` still declares the revision that was withdrawn
        // first.
        let first = group.withdrawn.filter(|first| target.as_ref().is_none_or(|target| target.id != *first));
        group.withdrawn = first.or(group.assigned.as_ref().map(|assigned| assigned.id));
        for input in group.assigned.iter().flat_map(|assigned| RejectedInput::between(assigned, target.as_ref())) {
            remember(&mut group.rejected_inputs, input);
        }
        if let Some(switches) = target.as_ref().map(switches_of) {
            group.flow = switches.flow;
            group.volume = switches.volume;
        }
        assign(group, target);
        group.previous = None;
    }

    pub(super) fn retry_group(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut ChangeState<'_>,
        name: &Arc<str>,
        resource_version: Option<ExpectedResourceVersion>,
    ) -> Result<(), Rejection> {
        let mut group = self.group_at_resource_version(name, resource_version)?;
        let withdrawn = group.withdrawn.take();
        let has_holds = withdrawn.is_some() || !group.rejected_inputs.is_empty();
        group.rejected_inputs.clear();
        let leaves_teams_out = self.teams_left_out(&group).next().is_some();
        let is_retried = self.blocked_assignment(&group).is_some()
            || leaves_teams_out
            || withdrawn.is_some() && withdrawn == group.assigned.as_ref().map(|assigned| assigned.id);
        if self.blocked_revisions.remove(cx, name).is_none() && !has_holds && !leaves_teams_out {
            return Err(Rejection::NothingBlocked(Arc::clone(name)));
        }
        cx.effect(Effect::GroupChanged { name: Arc::clone(name) });
        if is_retried {
            session.intents.entry(Arc::clone(name)).or_default().cause = Cause::Retried;
        }
        self.store_edited_group(cx, AuditAction::GroupRetry, group);
        Ok(())
    }

    /// Stores a group that an operator changed, gives it a new resource version, and reports the change for the audit.
    pub(super) fn store_edited_group(&mut self, cx: &mut Context<'_>, action: AuditAction, group: Group) {
        let group =
            Group { resource_version: cx.index, changed_at: cx.wall_time, changed_by: Arc::clone(cx.actor), ..group };
        // Values may be secret, so only the names of the variables are recorded.
        let old = self.variables(&group.name);
        let new = &group.variables;
        let removed = old.keys().filter(|name| !new.contains_key(*name));
        let added_or_updated = new.keys().filter(|name| old.get(*name) != new.get(*name));
        let changed: Vec<&str> = added_or_updated.chain(removed).map(|name| &**name).collect();
        let mut after = Json::from(&group);
        if let Json::Object(fields) = &mut after
            && !changed.is_empty()
        {
            fields.insert("changed_variables", Json::Text(changed.join(", ")));
        }
        cx.audit_in(
            group.team.as_ref(),
            action,
            &group.name,
            Json::or_null(self.group(&group.name).map(|old| &**old)),
            after,
        );
        cx.audit_subject(AuditSubject::group(&group.name));
        self.put_group_record(cx, group);
    }

    /// Returns a copy of a group if it has the resource version that the operator expects.
    pub(super) fn group_at_resource_version(
        &self,
        name: &Arc<str>,
        expected: Option<ExpectedResourceVersion>,
    ) -> Result<Group, Rejection> {
        let stored = self.groups.get(name).ok_or_else(|| Rejection::UnknownGroup(Arc::clone(name)))?;
        check_resource_version(Some(stored), expected)?;
        Ok((**stored).clone())
    }
}

/// Returns a group before its first edit. A group that takes the place of `renamed` continues with its revisions.
fn new_group(cx: &Context<'_>, name: &Arc<str>, selector: &Selector, renamed: Option<&Group>) -> Group {
    Group {
        name: Arc::clone(name),
        team: None,
        admitted_teams: Vec::new(),
        selector: selector.clone(),
        priority: 0,
        plan_preset: PlanPreset::SlowStart,
        plan: None,
        approval: Approval::None,
        variables: Variables::new(),
        flow: renamed.is_some_and(|old| old.flow),
        addresses: Vec::new(),
        assigned: renamed.and_then(|old| old.assigned.clone()),
        temporary: renamed.map(|old| old.temporary.clone()).unwrap_or_default(),
        settled: renamed.and_then(|old| old.settled.clone()),
        previous: renamed.and_then(|old| old.previous.clone()),
        withdrawn: renamed.and_then(|old| old.withdrawn),
        admission: renamed.map_or(Admission::All, |old| old.admission),
        rollout: None,
        created_at: cx.wall_time,
        resource_version: cx.index,
        changed_at: cx.wall_time,
        changed_by: Arc::clone(cx.actor),
        own_silence_after_seconds: None,
        volume: renamed.is_some_and(|old| old.volume),
        samples: false,
        rejected_inputs: renamed.map(|old| old.rejected_inputs.clone()).unwrap_or_default(),
    }
}

/// Adds a rejected input to those of a group. In a full list, rejected values must not push out rejected files.
fn remember(inputs: &mut Vec<RejectedInput>, new: RejectedInput) {
    inputs.retain(|known| *known != new);
    if inputs.len() >= REJECTED_INPUTS_MAX {
        let oldest_of_kind = inputs.iter().position(|known| discriminant(known) == discriminant(&new));
        inputs.remove(oldest_of_kind.unwrap_or(0));
    }
    inputs.push(new);
}

fn switches_of(spec: &RevisionSpecRef) -> Switches {
    Switches { flow: spec.flow, volume: spec.counts_volume() }
}

/// Sets the assigned revision. A group without one has no settled revision either.
pub(super) fn assign(group: &mut Group, spec: Option<RevisionSpecRef>) {
    match &spec {
        None => group.previous = group.settled.take().or(group.previous.take()),
        // The same revision may come under a new name.
        Some(spec) if group.settled.as_ref().is_some_and(|settled| settled.id == spec.id) => {
            group.settled = Some(spec.clone());
        }
        Some(_) => {}
    }
    group.assigned = spec;
}

fn check_limits(put: &PutGroup) -> Result<(), Rejection> {
    check_length(&put.name, KEY_BYTES_MAX, "name")?;
    put.selector.as_ref().map_or(Ok(()), check_selector_size)?;
    put.variables.as_ref().map_or(Ok(()), check_variables_size)?;
    let addresses = put.addresses.as_deref().unwrap_or_default();
    if addresses.len() > ADDRESSES_MAX {
        return Err(limit_reached("addresses of a group", ADDRESSES_MAX));
    }
    addresses.iter().try_for_each(|address| check_length(address, ADDRESS_BYTES_MAX, "address"))?;
    let standing = put.plan.as_ref().and_then(Option::as_deref);
    if standing.is_some_and(|plan| plan.start_at.is_some()) {
        let detail = "a group's plan has no start time".into();
        return Err(Rejection::InvalidPlan { pointer: "/start_at".into(), detail });
    }
    standing
        .into_iter()
        .chain(put.start.as_ref().and_then(|start| start.plan.as_deref()))
        .try_for_each(StagedPlan::check)
}

/// Rejects the change if the group's resource version differs from the expected one.
fn check_resource_version(stored: Option<&Group>, expected: Option<ExpectedResourceVersion>) -> Result<(), Rejection> {
    match expected {
        Some(expected) if !mutants::is_active(Mutant::ResourceVersionIgnored) => {
            expected.check(stored.map(|group| group.resource_version))
        }
        Some(_) | None => Ok(()),
    }
}
