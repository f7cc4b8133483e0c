//! Records each rollout (the change of a group from one configuration version to another) from start to end.
//!
//! A group has at most one open rollout. It starts when an operator changes the version that the group should run. It
//! ends when a later one replaces it, when it has been rolled back, or when the background task `rollout` reports it
//! as finished. The steps of a rollout are implemented in `assignment`, `move_rollout` and `rollout_failures`.

pub(super) mod assignment;
pub(super) mod failure_threshold;
mod failures;
pub(crate) mod forget_failures;
pub(crate) mod lift_quarantine;
pub(crate) mod move_rollout;
pub(crate) mod note_rollouts;
pub(crate) mod put_rollout_rules;
pub(super) mod rollout_failures;
mod stages;
pub(crate) mod start_rollout;
pub(crate) mod steer_rollout;

use std::sync::Arc;

pub(super) use self::failures::CountedFailure;
use super::Fleet;
use super::audit::{AuditedChange, Json};
use super::context::Context;
use super::limits::{DETAIL_BYTES_MAX, ROLLOUT_KEPT_MS, ROLLOUT_RECORDS_MAX, TEXT_BYTES_MAX};
use crate::effect::Effect;
use crate::ids::{ConfigHash, RolloutId};
use crate::mutants::{self, Mutant};
use crate::records::{Group, Pace, RolloutCounts, RolloutPlan, RolloutRecord, RolloutState, VersionRef};

/// The actor in audit records for events that no operator caused, such as the end of a rollout.
pub(super) const ROLLOUT_ACTOR: &str = "rollout";

/// The maximum number of old rollout records that one entry can remove.
const REMOVALS_MAX: usize = 16;

impl Fleet {
    /// Returns the rollout with this id.
    pub fn rollout_record(&self, id: RolloutId) -> Option<&Arc<RolloutRecord>> {
        self.rollout_records.get(&id)
    }

    /// Iterates over the rollouts, newest first. If `before` is set, only lower ids are included.
    pub fn rollout_records(&self, before: Option<RolloutId>) -> impl Iterator<Item = &Arc<RolloutRecord>> {
        self.rollout_records.before(before)
    }

    /// Returns the open rollout of a group.
    pub fn open_rollout(&self, group: &str) -> Option<&Arc<RolloutRecord>> {
        let id = self.derived.open_rollouts.get(group)?;
        self.rollout_records.get(id)
    }

    /// Returns the open rollout of a group if it rolls out this version.
    pub fn open_rollout_to(&self, group: &str, hash: ConfigHash) -> Option<&Arc<RolloutRecord>> {
        self.open_rollout(group).filter(|open| open.to.hash == hash)
    }

    /// The open rollouts of all groups, sorted by name.
    pub fn open_rollouts(&self) -> impl Iterator<Item = &Arc<RolloutRecord>> {
        let open = (&self.derived.open_rollouts).into_iter();
        open.filter_map(|(_, id)| self.rollout_records.get(id))
    }

    /// Returns the open rollout of a group if it rolls out this version with a staged plan.
    pub fn staged_rollout(&self, group: &str, hash: ConfigHash) -> Option<&Arc<RolloutRecord>> {
        self.open_rollout_to(group, hash)
            .filter(|open| open.staged_plan().is_some() && open.state != RolloutState::RollingBack)
    }

    /// Returns `true` if the group's rollout is paused, or its schedule allows no offers.
    pub(super) fn are_offers_stopped(&self, group: &str) -> bool {
        self.open_rollout(group).is_some_and(|open| {
            let is_paused = open.state == RolloutState::Paused && !mutants::is_active(Mutant::PauseIgnored);
            is_paused || open.held_until.is_some()
        })
    }

    /// Returns `true` if a version is being rolled out to the group in steps.
    fn is_in_progress(&self, group: &Group) -> bool {
        let assignment = group.assignment.as_ref();
        assignment.is_some_and(|assignment| assignment.next.is_some()) && !self.is_next_quarantined(group)
    }

    /// Returns `true` if all agents of the group should run the version of the rollout.
    pub fn has_settled(&self, rollout: &RolloutRecord) -> bool {
        let group = self.groups.get(&rollout.group);
        group.is_some_and(|group| {
            let target_hash = self.target_version(group).map(|version| version.hash);
            target_hash == Some(rollout.to.hash) && !self.is_in_progress(group)
        })
    }

    /// Returns `true` if the group's open rollout has settled and all its agents have confirmed the version.
    ///
    /// The rollout then only watches for late failures.
    fn is_fully_confirmed(&self, group: &Group) -> bool {
        let assignment = group.assignment.as_ref();
        assignment.is_some_and(|assignment| assignment.next.is_none())
            && self.open_rollout(&group.name).is_some_and(|open| {
                open.state == RolloutState::Running && open.counts.confirmed >= open.counts.agents.max(1)
            })
    }

    /// Ends the open rollout of a group because another one starts. `before` is the group before that change.
    fn end_for_successor(&mut self, cx: &mut Context<'_>, before: &Group) {
        let state = if self.is_fully_confirmed(before) { RolloutState::Succeeded } else { RolloutState::Replaced };
        self.end_rollout(cx, &before.name, state, "");
    }

    /// Ends the open rollout and starts a new one if an operator has changed the version that a group should run.
    ///
    /// `before` is the group before the change, and `old_target` was its [`Self::target_version`].
    pub(super) fn record_target_change(
        &mut self,
        cx: &mut Context<'_>,
        before: Option<&Group>,
        old_target: Option<VersionRef>,
        group: &Group,
    ) {
        let target = self.target_version(group).cloned();
        let hash = target.as_ref().map(|target| target.hash);
        if hash == old_target.as_ref().map(|version| version.hash) {
            self.record_pace_change(cx, group, hash);
            return;
        }
        let Some(to) = target else {
            let reason = "nothing is assigned to the group any more";
            self.end_rollout(cx, &group.name, RolloutState::Cancelled, reason);
            return;
        };
        if let Some(before) = before {
            self.end_for_successor(cx, before);
        }
        let assignment = before.and_then(|before| before.assignment.as_ref());
        let settled = assignment.and_then(|assignment| assignment.settled.clone());
        let from = settled.filter(|settled| settled.hash != to.hash).or(old_target);
        self.start_rollout(cx, group, from, to);
    }

    /// If the pace changed to `AllAtOnce`, changes the plan of the open rollout to match. The rollout can then no
    /// longer be paused.
    fn record_pace_change(&mut self, cx: &mut Context<'_>, group: &Group, hash: Option<ConfigHash>) {
        let open = self.open_rollout(&group.name);
        let open = open
            .filter(|open| Some(open.to.hash) == hash && group.pace == Pace::AllAtOnce && open.staged_plan().is_none());
        let Some(open) = open.filter(|_| !self.is_in_progress(group)).cloned() else {
            return;
        };
        if open.plan != RolloutPlan::AllAtOnce || open.state != RolloutState::Running {
            let plan = RolloutPlan::AllAtOnce;
            let record = RolloutRecord { plan, ..(*open).clone() };
            self.set_rollout_state(cx, &record, RolloutState::Running, "");
        }
    }

    /// Creates the record for a rollout of `to`. Does nothing while the cluster's feature level is too low for rollout
    /// records.
    pub(super) fn start_rollout(
        &mut self,
        cx: &mut Context<'_>,
        group: &Group,
        from: Option<VersionRef>,
        to: VersionRef,
    ) {
        let record = self.new_rollout(cx, group, from, to);
        self.put_rollout_record(cx, record);
        self.drop_old_rollouts(cx);
    }

    /// Returns the record of a rollout that starts now with a default plan.
    fn new_rollout(&self, cx: &Context<'_>, group: &Group, from: Option<VersionRef>, to: VersionRef) -> RolloutRecord {
        let plan = if self.is_in_progress(group) { RolloutPlan::SlowStart } else { RolloutPlan::AllAtOnce };
        RolloutRecord {
            id: RolloutId(cx.index),
            group: Arc::clone(&group.name),
            from,
            to,
            plan,
            started_by: Arc::clone(cx.actor),
            started_at: cx.wall_time,
            state: RolloutState::Running,
            reason: "".into(),
            changed_at: cx.wall_time,
            changed_at_fleet: cx.fleet_time,
            counts: RolloutCounts::default(),
            failures: Vec::new(),
            first_batch: Vec::new(),
            stages: Vec::new(),
            held_until: None,
            gate: None,
            inherits_offers: false,
        }
    }

    /// Ends the open rollout of a group, if there is one. A rollback ends as `RolledBack`, regardless of `state`.
    pub(super) fn end_rollout(&mut self, cx: &mut Context<'_>, group: &str, state: RolloutState, reason: &str) {
        let Some(open) = self.open_rollout(group).cloned() else {
            return;
        };
        if open.state == RolloutState::RollingBack {
            let reason = Arc::clone(&open.reason);
            self.set_rollout_state(cx, &open, RolloutState::RolledBack, &reason);
        } else {
            self.set_rollout_state(cx, &open, state, reason);
        }
    }

    /// Starts rolling back the open rollout of a group. Returns `false` if no rollout of this version is open.
    ///
    /// If no version was settled before, agents keep their configuration.
    pub(super) fn start_rollback(
        &mut self,
        cx: &mut Context<'_>,
        group: &Group,
        hash: ConfigHash,
        reason: &str,
    ) -> bool {
        let Some(open) = self.open_rollout_to(&group.name, hash).cloned() else {
            return false;
        };
        let assignment = group.assignment.as_ref();
        let state = if assignment.is_some_and(|assignment| assignment.settled.is_some()) {
            RolloutState::RollingBack
        } else {
            RolloutState::RolledBack
        };
        self.set_rollout_state(cx, &open, state, reason);
        true
    }

    /// Changes the state of a rollout.
    pub(super) fn set_rollout_state(
        &mut self,
        cx: &mut Context<'_>,
        current: &RolloutRecord,
        state: RolloutState,
        reason: &str,
    ) -> Arc<RolloutRecord> {
        let end = reason.floor_char_boundary(DETAIL_BYTES_MAX.min(reason.len()));
        let mut record = RolloutRecord {
            state,
            reason: reason[..end].into(),
            changed_at: cx.wall_time,
            changed_at_fleet: cx.fleet_time,
            ..current.clone()
        };
        // During a pause, some agents of the current stage may not get the version. The stage must then soak again.
        if let Some(stage) = record.stages.last_mut() {
            stage.may_reopen |= state == RolloutState::Paused && !current.is_between_stages();
        }
        self.put_rollout_record(cx, record)
    }

    pub(super) fn put_rollout_record(&mut self, cx: &mut Context<'_>, record: RolloutRecord) -> Arc<RolloutRecord> {
        cx.effect(Effect::RolloutChanged { rollout: record.id });
        let record = Arc::new(record);
        self.derived.index_rollout_record(&record);
        self.rollout_records.put(cx, record.id, Arc::clone(&record));
        record
    }

    /// Removes rollouts at the end of their retention, and the oldest ended ones if there are too many.
    fn drop_old_rollouts(&mut self, cx: &mut Context<'_>) {
        for _ in 0..REMOVALS_MAX.min(cx.rows_left()) {
            let oldest = self
                .rollout_records
                .iter()
                .find(|(_, record)| !record.is_open())
                .map(|(id, record)| (*id, record.changed_at_fleet));
            let Some((id, ended_at)) = oldest else {
                return;
            };
            let is_within_retention = ended_at + ROLLOUT_KEPT_MS > cx.fleet_time;
            if is_within_retention && self.rollout_records.len() <= ROLLOUT_RECORDS_MAX {
                return;
            }
            self.rollout_records.remove(cx, &id);
            cx.effect(Effect::RolloutChanged { rollout: id });
        }
    }

    /// Appends an audit record for an event of a rollout; see [`Self::record_event`].
    pub(super) fn record_rollout_event(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        record: &RolloutRecord,
        detail: (&'static str, Json),
    ) {
        let RolloutRecord { to, group, .. } = record;
        let target = format!("{}@{} to {group}", to.configuration, to.version);
        let after = Json::object([detail, ("rollout", Json::text(record.id))]);
        self.record_event(cx, ROLLOUT_ACTOR, (action, &target), after);
    }

    /// Appends an audit record for an event that no operator caused.
    ///
    /// The entry must have room for [`super::limits::AUDIT_ROWS`] more rows.
    pub(super) fn record_event(
        &mut self,
        cx: &mut Context<'_>,
        actor: &str,
        (action, target): (&'static str, &str),
        after: Json,
    ) {
        let end = target.floor_char_boundary(TEXT_BYTES_MAX.min(target.len()));
        let change = AuditedChange { action, target: target[..end].into(), before: Json::Null, after };
        self.append_to_audit_chain(cx, actor.into(), "".into(), change);
    }
}

impl super::Derived {
    pub(super) fn index_rollout_record(&mut self, record: &RolloutRecord) {
        if record.is_open() {
            self.open_rollouts.insert_cow(Arc::clone(&record.group), record.id);
        } else if self.open_rollouts.get(&record.group) == Some(&record.id) {
            self.open_rollouts.remove_cow(&record.group);
        }
    }
}
