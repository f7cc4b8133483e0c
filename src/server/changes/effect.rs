//! Describes what a change does to agents and rollouts, by comparing the fleet before and after it.

use std::cmp::Reverse;
use std::sync::Arc;

use ampora_api_types::changes::{Effect, EndedRollout, MovedAgents, StartedRollout};
use ampora_api_types::revisions::VersionFailure;
use ampora_fleet::proposal::{Change, Edit, PutGroup};
use ampora_fleet::records::{Group, PlanPreset, RevisionSpecRef, Rollout, RolloutPlan, TemporaryPart};
use ampora_fleet::state::Fleet;
use ampora_rollouts::impact::Impact;
use ampora_rollouts::phase;
use ampora_rollouts::schedule::Schedule;
use ampora_text::pluralize;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

use crate::ChangeContext;
use crate::groups::{group_revision, plan_name, revision_name};
use crate::revisions::version_failures;
use crate::secrets::outdated_secrets;

/// The maximum number of failures in other groups that an effect lists.
const FAILURES_MAX: usize = 5;

/// The fleet before and after a change.
pub(crate) struct Comparison<'a> {
    pub(crate) before: &'a Fleet,
    pub(crate) after: &'a Fleet,
    pub(crate) change: &'a Change,
    /// The groups whose record, blocked revisions or rollout differ.
    pub(crate) groups: Vec<Arc<str>>,
    /// The rollouts that start.
    pub(crate) started: Vec<&'a Rollout>,
    /// The open rollouts that end or begin to roll back, as they are afterwards.
    ended: Vec<&'a Rollout>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(before: &'a Fleet, after: &'a Fleet, change: &'a Change) -> Self {
        let mut started = Vec::new();
        let mut ended = Vec::new();
        for rollout in after.changed_rollouts(before).into_iter().filter_map(|id| after.rollout(id)) {
            match before.rollout(rollout.id) {
                None => started.push(&**rollout),
                Some(old) if old.state != rollout.state && !rollout.is_active() => ended.push(&**rollout),
                Some(_) => {}
            }
        }
        Self { before, after, change, groups: after.changed_groups(before), started, ended }
    }

    /// Returns `true` if the group had neither settled on the revision of a started rollout, nor was rolling it out.
    pub(crate) fn is_new_spec(&self, started: &Rollout) -> bool {
        let continued = self.before.open_rollout(&started.group).filter(|open| open.is_active());
        let continued = continued.or_else(|| self.before.rollout(started.plan_of?));
        !started.from.iter().chain(continued.map(|open| &open.to)).any(|known| known.id == started.to.id)
    }

    /// Returns the temporary parts of a group of `after` that it did not have before, ignoring changes of their end
    /// times.
    pub(crate) fn new_temporary_parts(&self, group: &'a Group) -> impl Iterator<Item = &'a TemporaryPart> {
        let old = self.before.group(&group.name).map_or(&[][..], |old| &old.temporary);
        group.temporary.iter().map(Arc::as_ref).filter(move |new| old.iter().all(|old| old.part != new.part))
    }

    /// Returns `true` if the request states the stages of a started rollout.
    pub(crate) fn has_own_plan(&self, started: &Rollout) -> bool {
        let has_plan = |put: &PutGroup| put.start.as_ref().is_some_and(|start| start.plan.is_some());
        let mut edits = self.change.edits.iter();
        edits.any(|edit| matches!(edit, Edit::PutGroup(put) if put.name == started.group && has_plan(put)))
    }

    /// Returns the effect, without the parts that need the files.
    pub(crate) fn effect(&self, context: &ChangeContext<'_>, impact: &Impact) -> Effect {
        let moved = impact.moved.iter();
        let mut moved: Vec<_> = moved
            .map(|((from, to), agents)| MovedAgents { from: from.clone(), to: to.clone(), agents: *agents })
            .collect();
        moved.sort_by_key(|moved| Reverse(moved.agents));
        let wall_time = self.before.agreed_wall_time(context.fleet_time).unwrap_or(context.wall_time);
        let groups = self.groups.iter().filter_map(|name| self.after.group(name));
        let notes = groups.flat_map(|group| {
            [
                self.blocked_note(group),
                self.variables_note(context, group),
                self.secrets_note(group),
                self.taps_note(group),
            ]
        });
        let notes = notes.chain(
            self.started
                .iter()
                .flat_map(|rollout| [self.retry_note(rollout), flow_note(rollout), one_way_note(rollout)]),
        );
        let notes =
            notes.chain([rollback_target_note(impact.without_rollback_target), backup_note(impact.ahead_of_backup)]);
        let notes = notes.chain([config_map_note(impact)]);
        Effect {
            changed: impact.changed,
            at_once: impact.at_once,
            offline: impact.offline,
            unmanaged: impact.unmanaged,
            moved,
            starts: self.started.iter().map(|rollout| started(self.after, rollout, wall_time)).collect(),
            failures: self.failures_elsewhere(),
            ends: self.ended.iter().map(|rollout| ended(rollout)).collect(),
            notes: notes.flatten().chain(self.unused_inputs(impact)).collect(),
            ..Effect::default()
        }
    }

    /// Returns the failures in other groups of the versions that the started rollouts bring.
    fn failures_elsewhere(&self) -> Vec<VersionFailure> {
        let brings = |failure: &VersionFailure| {
            self.started.iter().any(|rollout| {
                let uses = |spec: &RevisionSpecRef| spec.uses(&failure.configuration, failure.version);
                rollout.group != failure.group && uses(&rollout.to) && !rollout.from.as_ref().is_some_and(uses)
            })
        };
        version_failures(self.before, None).filter(brings).take(FAILURES_MAX).collect()
    }

    /// Names the parts of the request that have no effect.
    fn unused_inputs(&self, impact: &Impact) -> Vec<String> {
        let Self { before, after, change, .. } = *self;
        let is_idle =
            impact.changed + impact.offline + impact.unmanaged == 0 && after.changed_rollouts(before).is_empty();
        let options = [
            ("--skip-plan", change.skip_plan.is_some()),
            ("--expect-drop", change.expected_drop.is_some()),
            ("--one-way", change.is_one_way),
        ];
        let options = options.into_iter().filter(|(_, is_given)| *is_given && is_idle);
        let mut notes: Vec<_> =
            options.map(|(name, _)| format!("{name} has no effect, because no rollout starts or changes")).collect();
        let closed = change.replaces.iter().filter(|id| before.rollout(**id).is_none_or(|rollout| !rollout.is_open()));
        notes.extend(closed.map(|id| format!("--replaces {id} has no effect, because that is no open rollout")));
        for group in self.groups.iter().filter_map(|name| after.group(name)).filter(|group| group.temporary.is_empty())
        {
            let Some(spec) = group.assigned.as_ref().and_then(|assigned| after.revision_spec(assigned.id)) else {
                continue;
            };
            let old = before.variables(&group.name);
            let version = revision_name(after, &group.name, &spec.reference);
            let unused =
                group.variables.keys().filter(|name| !old.contains_key(*name) && !spec.variables.contains_key(*name));
            notes.extend(unused.map(|name| {
                format!("the variable {name} has no effect in {}, because {version} does not use it", group.name)
            }));
        }
        notes
    }

    /// Returns a note about the consequences of switching samples on or off. Taps are the components that send records
    /// to Ampora.
    fn taps_note(&self, group: &Group) -> Option<String> {
        let name = &group.name;
        let old = self.before.group(&group.name);
        let (had_taps, had_volume) = old.map_or((false, false), |old| (old.samples, old.volume));
        let measures = "with volume, Ampora reads some records all the time, and keeps only their sizes";
        match (had_taps, group.samples) {
            (false, true) => Some(format!(
                "samples are switched on in {name}: up to three collectors restart, and their records can reach Ampora{}",
                if group.volume { format!("; {measures}") } else { String::new() },
            )),
            (true, false) => Some(format!("samples are switched off in {name}: its tapped collectors restart")),
            (true, true) => (group.volume && !had_volume).then(|| format!("{name} has taps; {measures}")),
            (false, false) => None,
        }
    }

    fn blocked_note(&self, group: &Group) -> Option<String> {
        let name = revision_name(self.after, &group.name, &self.after.blocked_assignment(group)?.spec);
        Some(format!("{name} is blocked in group {}, so its agents do not get it", group.name))
    }

    /// Returns a note about the secrets that a group rollback returns to an earlier value.
    fn secrets_note(&self, group: &Group) -> Option<String> {
        let names =
            |fleet, group| outdated_secrets(fleet, group).map(|secret| secret.display_name()).collect::<Vec<_>>();
        let old = names(self.before, self.before.group(&group.name)?);
        let mut new = names(self.after, group);
        new.retain(|name| !old.contains(name));
        let goes_back = self.change.edits.iter().any(|edit| matches!(edit, Edit::RollBackGroup { .. }));
        (goes_back && !new.is_empty())
            .then(|| format!("agents of {} return to an earlier value of the secret {}", group.name, new.join(", ")))
    }

    /// Names the changed variables that the settled revision uses and the assigned one does not.
    fn variables_note(&self, context: &ChangeContext<'_>, group: &Group) -> Option<String> {
        if context.hides_secrets {
            return None;
        }
        let [settled, next] = [group.settled.as_ref(), group.next()].map(|spec| self.after.revision_spec(spec?.id));
        let (settled, next) = settled.zip(next)?;
        let old = self.before.variables(&group.name);
        let unsent = settled.variables.keys().filter(|name| {
            group.variables.get(*name).is_some_and(|new| old.get(*name) != Some(new))
                && !next.variables.contains_key(*name)
        });
        let names = unsent.map(|name| &**name).collect::<Vec<_>>().join(", ");
        let [settled, next] = [settled, next].map(|spec| revision_name(self.after, &group.name, &spec.reference));
        (!names.is_empty()).then(|| {
            let name = &group.name;
            format!(
                "no agent of {name} gets the new {names}: {settled} keeps its values, and {next} has no use for them"
            )
        })
    }

    /// Tells that a rollout offers files that were blocked in its group.
    fn retry_note(&self, rollout: &Rollout) -> Option<String> {
        let group = self.after.group(&rollout.group)?;
        let mut blocked_revisions =
            self.before.blocked_revisions(&group.name).iter().chain(self.after.blocked_revisions(&group.name));
        let has_failed =
            blocked_revisions.any(|blocked| rollout.to.may_fail_like(&blocked.spec, rollout.from.as_ref()));
        let is_all_at_once = group.plan.is_none() && group.plan_preset == PlanPreset::AllAtOnce;
        let is_slowed = rollout.plan == RolloutPlan::SlowStart && is_all_at_once;
        let consequence = if is_slowed { ", so the rollout uses slow start" } else { "" };
        (has_failed && !rollout.is_group_rollback && self.is_new_spec(rollout)).then(|| {
            let name = revision_name(self.after, &group.name, &rollout.to);
            format!("the files of {name} have failed in {} before{consequence}", group.name)
        })
    }
}

/// Warns about agents that have no earlier configuration to which a rollback could return them.
fn rollback_target_note(agents: usize) -> Option<String> {
    let subject = pluralize(agents, "agent", "agents");
    let they_stay = pluralize(agents, "it stays", "they stay");
    (agents > 0).then(|| {
        format!(
            "{agents} {subject} cannot go back: if the new revision fails, {they_stay} on it until you assign another"
        )
    })
}

/// Warns, after a restore, that the change replaces files which agents got after the backup was taken. Even a new value
/// of a secret does that.
fn backup_note(agents: usize) -> Option<String> {
    let subject = pluralize(agents, "agent", "agents");
    (agents > 0).then(|| format!("the change replaces files that the backup does not know on {agents} {subject}"))
}

/// Warns that a bridge writes the values of secrets to where Kubernetes does not protect them.
fn config_map_note(impact: &Impact) -> Option<String> {
    let names = Vec::from_iter(impact.secrets_in_config_maps.iter().map(|name| &**name)).join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "a bridge will write the secret {names} to a ConfigMap in clear, where the role `view` can read it: put \
             the value into a Kubernetes Secret, and refer to it by ${{env:NAME}}"
        )
    })
}

/// Tells what it means for collectors that a rollout switches flow.
fn flow_note(rollout: &Rollout) -> Option<String> {
    let group = &rollout.group;
    let is_on = rollout.to.flow;
    let (switch, port) = if is_on {
        ("on", "port 8888 closes, unless the configuration has `readers` of its own")
    } else {
        ("off", "port 8888 opens again")
    };
    (rollout.from.as_ref().is_some_and(|from| from.flow) != is_on)
        .then(|| format!("flow is switched {switch} in {group}: its collectors restart, and {port}"))
}

fn one_way_note(rollout: &Rollout) -> Option<String> {
    rollout
        .is_declared_one_way
        .then(|| format!("the rollout of {} is one-way: its gates only pause, even if agents lose data", rollout.group))
}

fn started(fleet: &Fleet, rollout: &Rollout, wall_time: WallTime) -> StartedRollout {
    let held_until = rollout.staged_plan().and_then(|plan| Schedule::of(plan, wall_time).held_until());
    StartedRollout {
        group: Arc::clone(&rollout.group),
        plan: plan_name(&rollout.plan),
        to: group_revision(fleet, &rollout.group, &rollout.to),
        renewed_secrets: rollout.renewed_secrets().into_iter().cloned().collect(),
        starts_at: held_until.map(rfc3339),
        plan_of: rollout.plan_of.map(|id| id.to_string()),
    }
}

fn ended(rollout: &Rollout) -> EndedRollout {
    EndedRollout {
        rollout: rollout.id.to_string(),
        started_by: Arc::clone(&rollout.started_by),
        group: Arc::clone(&rollout.group),
        state: phase::state(rollout),
    }
}
