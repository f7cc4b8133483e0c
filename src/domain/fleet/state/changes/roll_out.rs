//! Starts and ends the rollouts that follow from the edited groups, and chooses their plans.

use std::sync::Arc;

use ampora_ids::{RevisionSpecId, RolloutId};

use super::{Arrival, Change, ChangeState, RevisionOptions};
use crate::mutants::{self, Mutant};
use crate::outcome::Rejection;
use crate::records::{
    AcceptedLoss, Admission, ExpectedDrop, Gate, Group, PlanPreset, Progress, RevisionSpecRef, Rollout, RolloutPlan,
    RolloutState, StagedPlan,
};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::ROLLBACK_TARGETS_MAX;
use crate::state::rollouts::NO_EXPLANATION;
use crate::state::rollouts::teams::inherited_stops;

/// What the edits of a change mean for the rollout of one group.
#[derive(Debug, Default)]
pub(super) struct Intent {
    pub(super) cause: Cause,
    /// Whether the preset or the standing plan has changed.
    pub(super) has_new_plan: bool,
    /// The deleted group whose place this one takes.
    pub(super) renames: Option<Arc<Group>>,
    pub(super) revision_options: Option<RevisionOptions>,
}

/// The reason why a group may need a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Cause {
    /// The assignment is unchanged.
    #[default]
    None,
    /// Another revision is assigned, or none.
    Assigned,
    /// The operator asks for a rollout, perhaps with a plan.
    Started(Option<Arc<StagedPlan>>),
    /// The assigned revision may be offered again.
    Retried,
    /// An earlier revision is assigned by a group rollback.
    RolledBack,
}

/// The situation of one group after all edits.
struct Situation<'a> {
    change: &'a Change,
    intent: &'a Intent,
    arrival: Option<&'a Arrival>,
    /// The open rollout of the group, or of the group that it renames.
    open: Option<Arc<Rollout>>,
}

impl Situation<'_> {
    /// Returns the open rollout if its revision has not settled.
    fn under_way(&self) -> Option<&Arc<Rollout>> {
        self.open.as_ref().filter(|open| open.is_under_way())
    }

    /// Returns `true` if the change moves agents into the group, other than by a rename, that do not run `spec`.
    fn has_arrivals_without(&self, spec: Option<&RevisionSpecRef>) -> bool {
        let mut brought = self.arrival.iter().flat_map(|arrival| &arrival.specs);
        self.intent.renames.is_none() && brought.any(|id| id.is_none() || *id != spec.map(|spec| spec.id))
    }

    /// Returns `true` if the operator has asked to leave the plan of `open`.
    fn leaves_plan_of(&self, open: &Rollout) -> bool {
        self.change.skip_plan.is_some()
            || self.change.replaces.contains(&open.id)
            || self.intent.cause == Cause::RolledBack
    }
}

impl Fleet {
    /// Brings the rollout of each edited group in line with the group.
    pub(super) fn roll_out(&mut self, cx: &mut Context<'_>, session: &mut ChangeState<'_>) -> Result<(), Rejection> {
        // Deleted groups come last, because a renamed group takes their rollouts over.
        let (kept, deleted): (Vec<_>, Vec<_>) =
            session.intents.iter().partition(|(name, _)| self.groups.get(*name).is_some());
        for (name, intent) in kept.into_iter().chain(deleted) {
            let arrival = session.arrivals.get(&**name).copied();
            let renamed = intent.renames.as_ref().and_then(|old| session.before.open_rollout(&old.name));
            // A deleted group with the new name may still be rolling back.
            if renamed.is_some()
                && let Some(of_deleted) = self.open_rollout(name).cloned()
            {
                self.mark_replaced(cx, &of_deleted);
            }
            let open = renamed.or(self.open_rollout(name)).cloned();
            let situation = Situation { change: session.change, intent, arrival, open };
            match self.groups.get(name).map(|group| (**group).clone()) {
                Some(group) => self.roll_out_to(cx, &situation, group)?,
                None => self.abandon(cx, &situation, "the group was deleted")?,
            }
        }
        Ok(())
    }

    fn roll_out_to(
        &mut self,
        cx: &mut Context<'_>,
        situation: &Situation<'_>,
        mut group: Group,
    ) -> Result<(), Rejection> {
        for source in situation.arrival.iter().flat_map(|arrival| &arrival.sources) {
            self.inherit_blocked_revisions(cx, &group.name, source);
        }
        // A rename does not give the teams a revision that was stopped for them.
        let renamed = situation.intent.renames.as_ref().filter(|old| !self.stopped_teams(old).is_empty());
        if let Some(old) = renamed
            && group.rollout.is_none()
            && situation.under_way().is_none()
        {
            group.rollout = old.rollout;
            self.put_group_record(cx, group.clone());
        }
        let is_blocked = |spec: &RevisionSpecRef| self.blocked_revision(&group.name, spec.id).is_some();
        let target = self.target_spec(&group).filter(|target| !is_blocked(target)).cloned();
        if situation.intent.cause == Cause::None
            && situation.open.as_ref().is_some_and(|open| open.is_active() && is_blocked(&open.to))
        {
            // Agents arrive for which the revision of the open rollout is blocked.
            return Err(Rejection::RevisionBlocked(group.name));
        }
        // Stopped teams that are retried go through the plan, like agents that are moved into the group.
        let retries_teams = situation.intent.cause == Cause::Retried && self.teams_left_out(&group).next().is_some();
        let has_newcomers = situation.has_arrivals_without(target.as_ref()) || retries_teams && group.next().is_none();
        // An arriving agent that already runs the new revision must not be sent the settled one first.
        let restricts_admission =
            has_newcomers || group.settled.is_some() && situation.has_arrivals_without(group.settled.as_ref());
        if restricts_admission && group.admission == Admission::All && !mutants::is_active(Mutant::NewcomersAdmitted) {
            group.admission = Admission::Natives;
            self.put_group_record(cx, group.clone());
        }
        if matches!(situation.intent.cause, Cause::Started(_)) {
            self.check_can_start(cx, situation, &group)?;
        }
        let Some(target) = target else {
            return self.abandon(cx, situation, "the group has no revision to roll out any more");
        };
        let is_open = situation.open.as_ref().is_some_and(|open| open.is_active() && open.to.id == target.id);
        let is_settled = group.settled.as_ref().is_some_and(|settled| settled.id == target.id);
        let has_work = !is_settled || group.admission != Admission::All;
        let starts = match situation.intent.cause {
            Cause::Started(_) => true,
            _ if has_newcomers || retries_teams => true,
            _ if is_open => situation.under_way().map_or(!is_settled, |open| must_restart(situation, open, &group)),
            Cause::Assigned | Cause::RolledBack if is_settled => group.admission == Admission::Natives,
            Cause::Assigned | Cause::RolledBack | Cause::Retried => has_work,
            Cause::None => false,
        };
        if starts {
            self.start_rollout(cx, situation, group, target)
        } else if is_open {
            Ok(())
        } else {
            self.abandon(cx, situation, &format!("{} assigned the previous revision again", cx.actor))
        }
    }

    /// Checks an operator's request for a rollout.
    fn check_can_start(&self, cx: &Context<'_>, situation: &Situation<'_>, group: &Group) -> Result<(), Rejection> {
        let is_current = group.assigned.is_none() || group.next().is_none() && group.admission == Admission::All;
        let blocking = situation.open.as_ref().filter(|open| {
            // Returning to the settled revision is a rollback of the open rollout, not a new one.
            if is_current {
                open.is_under_way()
            } else {
                !situation.leaves_plan_of(open) && !self.is_effectively_complete(cx, open)
            }
        });
        if let Some(open) = blocking {
            Err(Rejection::RolloutOpen { rollout: open.id, started_by: Arc::clone(&open.started_by) })
        } else if is_current {
            Err(Rejection::NoChange(Arc::clone(&group.name)))
        } else if self.blocked_assignment(group).is_some() {
            Err(Rejection::RevisionBlocked(Arc::clone(&group.name)))
        } else {
            Ok(())
        }
    }

    /// Returns `true` if the revision has settled, and all agents have confirmed it or have had their time to do so.
    fn is_effectively_complete(&self, cx: &Context<'_>, open: &Rollout) -> bool {
        let watched_until = open.late_failures_until(self.rollout_rules());
        watched_until.is_some_and(|until| is_confirmed_by_all(open) || cx.fleet_time > until)
    }

    /// Ends the active rollout of a group that no longer wants its revision.
    fn abandon(&mut self, cx: &mut Context<'_>, situation: &Situation<'_>, reason: &str) -> Result<(), Rejection> {
        let open = situation.open.as_ref().and_then(|open| self.rollout(open.id));
        let Some(open) = open.filter(|open| open.is_active()).cloned() else {
            return Ok(());
        };
        self.check_may_end(cx, situation, &open)?;
        let state = match open.settled_at {
            Some(_) if is_confirmed_by_all(&open) => RolloutState::Succeeded,
            None if open.may_have_offered() => RolloutState::RollingBack,
            Some(_) | None => RolloutState::Cancelled,
        };
        let reason = if state == RolloutState::Succeeded { "" } else { reason };
        self.set_rollout_state(cx, (*open).clone(), state, reason);
        Ok(())
    }

    /// Ends an open rollout whose place another one takes.
    fn mark_replaced(&mut self, cx: &mut Context<'_>, open: &Rollout) {
        let mut rollout = open.clone();
        // The remaining agents of a rollback must still go back, which those of a one-way change would not.
        if rollout.is_rolling_back() {
            rollout.is_declared_one_way = false;
            rollout.refused_targets.clear();
        }
        self.set_rollout_state(cx, rollout, RolloutState::Replaced, NO_EXPLANATION);
    }

    /// Rejects the end of a rollout that another cluster has started, unless the operator has named it.
    fn check_may_end(&self, cx: &Context<'_>, situation: &Situation<'_>, open: &Rollout) -> Result<(), Rejection> {
        let is_named = situation.change.replaces.contains(&open.id) || situation.intent.cause == Cause::RolledBack;
        let is_foreign = open.cluster.is_some() && open.cluster != situation.change.cluster;
        if is_foreign && open.is_active() && !is_named && !self.is_effectively_complete(cx, open) {
            return Err(Rejection::RolloutOpen { rollout: open.id, started_by: Arc::clone(&open.started_by) });
        }
        Ok(())
    }

    /// Returns the plan of a new rollout, and the rollout from which it is taken over.
    fn choose_plan(
        &self,
        situation: &Situation<'_>,
        group: &Group,
        to: &RevisionSpecRef,
    ) -> (RolloutPlan, Option<RolloutId>) {
        let inherited =
            situation.under_way().filter(|open| open.staged_plan().is_some() && !situation.leaves_plan_of(open));
        let plan = match (&situation.intent.cause, inherited) {
            _ if mutants::is_active(Mutant::NoSlowStart) => RolloutPlan::AllAtOnce,
            (Cause::RolledBack, _) => RolloutPlan::AllAtOnce,
            _ if situation.change.skip_plan.is_some() => RolloutPlan::SlowStart,
            (Cause::Started(Some(plan)), _) => RolloutPlan::Staged(Arc::clone(plan)),
            (_, Some(open)) => return (open.plan.clone(), Some(open.id)),
            (cause, None) => {
                // Files that have failed before are never offered to all agents at once, even with other values.
                let mut blocked_revisions = self.blocked_revisions(&group.name).iter();
                let has_failed = *cause == Cause::Retried
                    || blocked_revisions.any(|blocked| to.may_fail_like(&blocked.spec, group.settled.as_ref()));
                // Neither a rename nor arriving agents end a slow start.
                let is_slow = situation.under_way().is_some_and(|open| !situation.leaves_plan_of(open));
                let stays_slow = is_slow && *cause == Cause::None && !situation.intent.has_new_plan;
                let plan = standing_plan(group);
                if plan == RolloutPlan::AllAtOnce && (has_failed || stays_slow) { RolloutPlan::SlowStart } else { plan }
            }
        };
        (plan, None)
    }

    /// Returns the options that a group's edit states, if they are for this revision.
    pub(super) fn options_for(&self, intent: &Intent, group: &str, spec: RevisionSpecId) -> Option<RevisionOptions> {
        let number = self.revision_of(group, spec)?.number;
        intent.revision_options.filter(|options| options.revision == number)
    }

    fn start_rollout(
        &mut self,
        cx: &mut Context<'_>,
        situation: &Situation<'_>,
        mut group: Group,
        to: RevisionSpecRef,
    ) -> Result<(), Rejection> {
        let (plan, plan_of) = self.choose_plan(situation, &group, &to);
        let newest = self.rollouts(None).next().map_or(0, |newest| newest.id.0);
        let id = RolloutId(cx.index.max(newest.saturating_add(1)));
        let latest = situation.open.as_ref().or_else(|| self.rollout(group.rollout?));
        let options = self.options_for(situation.intent, &group.name, to.id);
        let declared_drop = situation.change.expected_drop.or(options.and_then(|options| options.expected_drop));
        let inherited_drop = latest.filter(|latest| latest.to.id == to.id).map(|latest| latest.expected_drop);
        let expected_drop = declared_drop.or(inherited_drop).unwrap_or_default();
        let is_declared_one_way = situation.change.is_one_way
            || options.is_some_and(|options| options.is_one_way)
            || latest.is_some_and(|latest| inherits_one_way(situation, latest, to.id));
        let stopped_teams = latest
            .map(|latest| inherited_stops(latest, &group, to.id, situation.intent.cause == Cause::Retried))
            .unwrap_or_default();
        let mut rollout = Rollout {
            plan_of,
            expected_drop,
            stopped_teams,
            is_declared_one_way,
            ..new_rollout(cx, situation, id, &group, to, plan)
        };
        if let Some(open) = &situation.open {
            self.check_may_end(cx, situation, open)?;
            if bypasses_data_gate(situation, open, &rollout) {
                return Err(Rejection::BlindsDataGate(open.id));
            }
            if open.is_under_way() && open.to.id == rollout.to.id {
                take_over_from(situation, open, &mut rollout);
            }
            // A rollout that an operator rolls back does not count as succeeded, even if all agents have confirmed it.
            let is_rejected = situation.intent.cause == Cause::RolledBack;
            if is_confirmed_by_all(open) && !is_rejected {
                self.set_rollout_state(cx, (**open).clone(), RolloutState::Succeeded, NO_EXPLANATION);
            } else {
                self.mark_replaced(cx, open);
            }
            if let Some(first) = self.rollouts.get_mut(cx, &rollout.continues) {
                first.continued_by = Some(id);
            }
        }
        if situation.change.skip_plan.is_some() {
            rollout.accepted_loss.get_or_insert(AcceptedLoss::StuckQueues);
        }
        if let Some(cluster) = &situation.change.cluster {
            self.give_control(cx, cluster, id)?;
        }
        group.rollout = Some(id);
        if rollout.plan == RolloutPlan::AllAtOnce {
            rollout.settle(&mut group, cx.fleet_time);
        }
        self.put_group_record(cx, group);
        self.put_rollout(cx, rollout);
        Ok(())
    }
}

/// Returns `true` if the rollout of `to` tries a one-way change again, or replaces it before it has settled. Its agents
/// would then return to the revision before that change.
fn inherits_one_way(situation: &Situation<'_>, latest: &Rollout, to: RevisionSpecId) -> bool {
    latest.is_declared_one_way
        && latest.settled_at.is_none()
        && (latest.is_active() || latest.to.id == to)
        && situation.intent.cause != Cause::RolledBack
}

/// Returns `true` if a new rollout would deliver the files that the data gate has stopped, only without flow.
fn bypasses_data_gate(situation: &Situation<'_>, open: &Rollout, new: &Rollout) -> bool {
    let has_new_files = new.from.as_ref().is_none_or(|from| from.hash != new.to.hash);
    let is_stopped = open.is_under_way() && open.gate == Some(Gate::Data) && !situation.leaves_plan_of(open);
    is_stopped && has_new_files && !new.to.flow && open.to.twin() == new.to.id
}

/// Lets a new rollout continue the open one, which has the same revision.
fn take_over_from(situation: &Situation<'_>, open: &Rollout, new: &mut Rollout) {
    new.continues = if open.may_have_offered() { open.continues } else { new.id };
    // If the expected drop of data changes, the data gate's verdict no longer applies, nor does a pause that it has
    // caused.
    let keeps_verdict = new.expected_drop == open.expected_drop;
    if keeps_verdict {
        new.accepted_loss = open.accepted_loss;
        new.progress.data = open.progress.data.clone();
    }
    // Neither a rename nor arriving agents end a pause.
    let keeps_state =
        situation.intent.cause == Cause::None && !situation.leaves_plan_of(open) && new.plan != RolloutPlan::AllAtOnce;
    if keeps_state && (keeps_verdict || open.gate != Some(Gate::Data)) {
        new.state = open.state;
        new.reason = Arc::clone(&open.reason);
        new.gate = open.gate;
        new.pause_cause = open.pause_cause;
    }
    // Only a resume accepts the loss of stuck queues.
    if open.state == RolloutState::Paused && new.state != RolloutState::Paused {
        new.accepted_loss.take_if(|loss| *loss == AcceptedLoss::StuckQueues);
    }
}

/// Returns `true` if a rollout must start again although its revision is unchanged: the group was renamed or created
/// anew, the operator skips or replaces the plan, expects another drop of data or declares the change one-way, or the
/// group's plan has changed.
fn must_restart(situation: &Situation<'_>, open: &Rollout, group: &Group) -> bool {
    let skips_plan = situation.change.skip_plan.is_some() && open.plan != RolloutPlan::SlowStart;
    let has_new_plan =
        situation.intent.has_new_plan && open.staged_plan().is_none() && open.plan != standing_plan(group);
    let has_new_drop = situation.change.expected_drop.is_some_and(|drop| drop != open.expected_drop);
    group.rollout != Some(open.id)
        || situation.change.replaces.contains(&open.id)
        || skips_plan
        || has_new_plan
        || has_new_drop
        || situation.change.is_one_way && !open.is_declared_one_way
}

fn standing_plan(group: &Group) -> RolloutPlan {
    match (&group.plan, group.plan_preset) {
        (Some(plan), _) => RolloutPlan::Staged(Arc::clone(plan)),
        (None, PlanPreset::SlowStart) => RolloutPlan::SlowStart,
        (None, PlanPreset::AllAtOnce) => RolloutPlan::AllAtOnce,
    }
}

/// Returns `true` if the revision has settled and all agents have confirmed it. Only late failures are still awaited.
fn is_confirmed_by_all(open: &Rollout) -> bool {
    let counts = open.progress.counts;
    let has_no_objection =
        open.state == RolloutState::Running && open.progress.data.as_ref().is_none_or(|data| !data.indicates_loss());
    // An agent that keeps its own collector confirms the revision of an upgrade too.
    let have_all_confirmed = counts.confirmed >= counts.agents.max(1) && open.progress.left_behind.is_none();
    has_no_objection && open.settled_at.is_some() && have_all_confirmed
}

fn new_rollout(
    cx: &Context<'_>,
    situation: &Situation<'_>,
    id: RolloutId,
    group: &Group,
    to: RevisionSpecRef,
    plan: RolloutPlan,
) -> Rollout {
    let unfinished = situation.open.as_ref().filter(|open| !is_confirmed_by_all(open));
    let mut rollback_targets: Vec<_> =
        unfinished.iter().flat_map(|open| open.rollback_targets.iter().copied()).collect();
    rollback_targets.extend(situation.arrival.iter().flat_map(|arrival| arrival.specs.iter().flatten()));
    rollback_targets.sort_unstable();
    rollback_targets.dedup();
    rollback_targets.retain(|spec| *spec != to.id);
    rollback_targets.truncate(ROLLBACK_TARGETS_MAX);
    let held_until = match &plan {
        RolloutPlan::Staged(plan) => plan.start_at.or(plan.window.as_ref().map(|_| cx.wall_time)),
        RolloutPlan::SlowStart | RolloutPlan::AllAtOnce => None,
    };
    Rollout {
        id,
        continues: id,
        continued_by: None,
        group: Arc::clone(&group.name),
        from: group.settled.clone(),
        to,
        plan,
        plan_of: None,
        expected_drop: ExpectedDrop::default(),
        is_group_rollback: situation.intent.cause == Cause::RolledBack,
        admission: group.admission,
        rollback_targets,
        started_by: Arc::clone(cx.actor),
        cluster: situation.change.cluster.clone(),
        started_at: cx.wall_time,
        state: RolloutState::Running,
        reason: "".into(),
        gate: None,
        changed_at: cx.wall_time,
        changed_at_fleet: cx.fleet_time,
        resource_version: cx.index,
        failures_seen: 0,
        counted_since: cx.fleet_time,
        accepted_loss: None,
        offering_since: cx.fleet_time,
        held_until,
        stages: Vec::new(),
        current_stage: -1,
        settled_at: None,
        progress: Progress::default(),
        trace: cx.trace.copied(),
        stopped_teams: Vec::new(),
        pause_cause: None,
        frequent_reporters: Vec::new(),
        withheld_from: Vec::new(),
        is_declared_one_way: false,
        continues_upgrade: unfinished.is_some_and(|open| open.is_active() && open.is_upgrade()),
        refused_targets: Vec::new(),
        accepted_at: None,
        started_at_fleet: cx.fleet_time,
    }
}
