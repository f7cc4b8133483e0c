//! Records each agent's offers and their results.
//!
//! An *offer* is a message that gives an agent a configuration, and an *attempt* is the offer of one revision to one
//! agent, with its result. The functions here only record facts about one agent. The rollout planner counts them, and
//! `desired` at once returns an agent that has failed to its earlier revision.

use std::sync::Arc;

use ampora_ids::{ConfigHash, InstanceUid, RevisionSpecId, RolloutId};
use ampora_text::truncate_bytes;
use ampora_time::FleetTime;

use super::desired::Basis;
use crate::effect::Effect;
use crate::records::{
    Admission, AgentRecord, AgentUpdate, Attempt, ConfigStatus, ErrorFact, Gate, Offer, RevisionSpecRef, Rollout,
    RolloutState, Unrenderable,
};
use crate::rows::RowKey;
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{GROUPS_MAX, ROLLBACK_TARGETS_MAX, TEXT_BYTES_MAX, UNRENDERABLE_MAX};

impl Fleet {
    /// Records that a change of the agent's own labels, compared with `before`, has moved it into another group or
    /// team.
    pub fn note_own_move(&self, before: &AgentRecord, agent: &mut AgentRecord) {
        if before.has_labels_of(agent) {
            return;
        }
        let name = |record: &AgentRecord| {
            if record.is_described() { self.group_of(record).map(|group| &group.name) } else { None }
        };
        if let Some(entered) =
            name(agent).filter(|entered| Some(*entered) != name(before) || before.team() != agent.team())
        {
            let settled = self.groups.get(entered).and_then(|group| group.settled.as_ref());
            let has_active_rollout = self.open_rollout(entered).is_some_and(|rollout| rollout.is_active());
            let rollout_history = Arc::make_mut(&mut agent.rollout_history);
            rollout_history.is_native =
                settled.map_or(has_active_rollout, |settled| rollout_history.spec != Some(settled.id));
            rollout_history.group = Some(Arc::clone(entered));
        }
    }

    /// Updates the rollout history of `agent`, which is the record `before` with `update` merged into it.
    pub(in crate::state) fn update_rollout_state(
        &self,
        now: FleetTime,
        before: &AgentRecord,
        update: &AgentUpdate,
        agent: &mut AgentRecord,
    ) {
        self.note_own_move(before, agent);
        self.note_exit(now, before, agent);
        if before.description != agent.description && self.is_protected(before) {
            let [left, entered] =
                [before, &*agent].map(|record| self.group_of(record).map(|group| Arc::clone(&group.name)));
            let rollout_history = Arc::make_mut(&mut agent.rollout_history);
            // The group of a forgotten agent is unknown.
            rollout_history.has_strayed |=
                if before.is_described() { left != entered } else { rollout_history.was_protected };
            rollout_history.was_protected = true;
        }
        if update.description.is_some() || update.config.is_some() {
            self.verify_after_restore(now, before, agent);
        }
        self.note_lost_files(before, agent);
        self.follow_unknown_files(before, update, agent);
        // A node may die before it records an offer. The offer is then inferred from the agent's answer.
        let answered = if update.config.is_some() { agent.config.reported() } else { None };
        let offer = match update.sent_hash {
            Some(hash) => self.find_offer(before, agent, hash, true),
            None => answered.and_then(|hash| self.find_offer(before, agent, hash, false)),
        };
        if let Some((spec, basis)) = offer {
            let is_new = self.note_offer(now, agent, spec, basis, before);
            // An earlier failure of the same files must neither count against this offer nor keep it from being
            // repeated.
            let fails_again = update.config.as_ref().is_some_and(|report| report.status == ConfigStatus::Failed);
            if is_new && !fails_again && update.sent_hash.is_some() && agent.config.failed_hash == update.sent_hash {
                Arc::make_mut(&mut agent.config).clear_failure();
            }
        }
        let keeps_files = update.sent_hash.is_none() || update.sent_hash == before.running_hash();
        if keeps_files
            && before.rollout_history.telemetry != agent.rollout_history.telemetry
            && let Some(attempt) = &mut Arc::make_mut(&mut agent.rollout_history).attempt
        {
            attempt.bad_health.expects_restart = true;
        }
        // Another collector may have the components that the last one lacked.
        if before.profile.components != agent.profile.components && !agent.rollout_history.unrenderable.is_empty() {
            Arc::make_mut(&mut agent.rollout_history).unrenderable = Box::default();
        }
        if let Some(unrenderable) = &update.unrenderable {
            self.note_unrenderable(agent, unrenderable);
        }
        if agent.rollout_history.overlay.is_some() && (update.config.is_some() || update.sent_hash.is_some()) {
            self.follow_overlay(agent);
        }
        self.follow_foreign_files(agent);
        if let Some(attempt) = self.updated_attempt(now, update, before, agent) {
            Arc::make_mut(&mut agent.rollout_history).attempt = Some(attempt);
        }
    }

    /// Treats an agent as new if it has lost its files, as a replaced pod has, and the fleet cannot offer them again. A
    /// hold would only keep it from running anything.
    fn note_lost_files(&self, before: &AgentRecord, agent: &mut AgentRecord) {
        let has_lost_files = before.config.reported_hash.is_some() && agent.config.reported_hash.is_none();
        if has_lost_files
            && self.desired(agent).version.is_none()
            && let Some(group) = self.group_of(agent)
        {
            let rollout_history = Arc::make_mut(&mut agent.rollout_history);
            rollout_history.group = Some(Arc::clone(&group.name));
            rollout_history.is_native = true;
        }
    }

    /// Records that the node could not render the revision that the agent should run. The agent then does not get it.
    fn note_unrenderable(&self, agent: &mut AgentRecord, new: &Unrenderable) {
        let is_current = self.desired(agent).version.is_some_and(|spec| agent.hash_of(&spec) == new.hash);
        let reason: Arc<str> = truncate_bytes(&new.reason, TEXT_BYTES_MAX).into();
        if is_current && !Self::fail_overlay(agent, Arc::clone(&reason)) {
            let known = &mut Arc::make_mut(&mut agent.rollout_history).unrenderable;
            let newest_first = [Unrenderable { reason, ..*new }].into_iter().chain(known.iter().cloned());
            *known = newest_first.take(UNRENDERABLE_MAX).collect();
        }
    }

    /// Records, in a copy of the fleet that is used for a preview, that an offer cannot be rendered for an agent.
    pub fn note_unrenderable_in_preview(&mut self, uid: InstanceUid, offer: Unrenderable) {
        if let Some(mut agent) = self.agents.get(&uid).map(|agent| AgentRecord::clone(agent)) {
            let known = &mut Arc::make_mut(&mut agent.rollout_history).unrenderable;
            *known = known.iter().cloned().chain([offer]).collect();
            self.agents.put_in_memory(agent);
        }
    }

    /// Compares the first report after a restore with the backup. An agent that now runs other files keeps them until a
    /// rollout reaches it, unless they are those of its group's settled revision or unfinished rollout.
    fn verify_after_restore(&self, now: FleetTime, before: &AgentRecord, agent: &mut AgentRecord) {
        let entered = || if before.is_described() { None } else { self.group_of(agent) };
        if !agent.rollout_history.is_unverified && entered().is_none_or(|group| group.admission != Admission::Restored)
        {
            return;
        }
        let expected = [before.config.reported(), before.config.sent_hash];
        let unexpected = agent.config.reported().filter(|hash| !expected.contains(&Some(*hash)));
        let group = self.group_of(agent);
        let settled = group.and_then(|group| group.settled.as_ref());
        // The agent may have lost its temporary parts since the backup.
        let mut known = settled.into_iter().chain(group.and_then(|group| group.assigned.as_ref()));
        if unexpected.is_some_and(|hash| known.all(|spec| agent.hash_of(spec) != hash)) {
            Arc::make_mut(&mut agent.rollout_history).overlay = None;
        }
        let settled = settled.filter(|settled| Some(agent.hash_of(settled)) == unexpected).map(|settled| settled.id);
        let rollout_history = Arc::make_mut(&mut agent.rollout_history);
        rollout_history.is_unverified = false;
        if unexpected.is_some() {
            rollout_history.spec = settled;
            rollout_history.attempt = None;
            rollout_history.is_native &= settled.is_some();
        }
        let latest = group.and_then(|group| self.rollout(group.rollout?));
        let reached_by = latest.filter(|rollout| {
            settled.is_none() && rollout.settled_at.is_none() && Some(agent.hash_of(&rollout.to)) == unexpected
        });
        if let Some(rollout) = reached_by {
            let rollback_target = self.rollback_target_of(before).or(rollout.from.as_ref().map(|from| from.id));
            Arc::make_mut(&mut agent.rollout_history).spec = rollback_target;
            self.note_offer(now, agent, rollout.to.id, Basis::Rollout(rollout.id), before);
        }
    }

    /// Finds the revision whose files have this hash, and why the agent has it. `was_sent` is `true` if the hash is
    /// that of a sent offer, and `false` if it comes from the agent's answer. Any change may have been applied between
    /// the sending of an offer and its Raft log entry.
    fn find_offer(
        &self,
        before: &AgentRecord,
        agent: &AgentRecord,
        hash: ConfigHash,
        was_sent: bool,
    ) -> Option<(RevisionSpecId, Basis)> {
        let current = agent.rollout_history.spec.and_then(|id| self.revision_specs.get(&id));
        if !was_sent && current.is_some_and(|current| agent.hash_of(&current.reference) == hash) {
            return None;
        }
        // Use the configuration status from before the report, because the offer was chosen with that status.
        let unanswered = AgentRecord { config: before.config.clone(), ..agent.clone() };
        let desired = self.desired(&unanswered);
        // An answer contains only the hash of the files, so the rest of the offer cannot be compared.
        let matches_hash = |spec: &RevisionSpecRef| {
            if was_sent { agent.offer_of(spec) == agent.offered_with(hash) } else { agent.hash_of(spec) == hash }
        };
        if let Some(spec) = desired.version.filter(matches_hash) {
            return Some((spec.id, desired.basis));
        }
        if !was_sent {
            return None;
        }
        // The offer may have sent the agent back to its rollback target, and reach the log only after the desired revision
        // has changed again. It must not be taken for an offer of the old rollout that once brought these files.
        let has_given_up = agent.attempt().is_some_and(|attempt| self.is_given_up(agent, attempt));
        if let Some(target) = self.kept_spec(&unanswered).filter(|target| has_given_up && matches_hash(target)) {
            return Some((target.id, Basis::Kept));
        }
        // The agent may have left the group that made the offer, and that group may have been deleted.
        let groups = [desired.group.as_ref().map(|group| &group.name), before.rollout_history.group.as_ref()];
        let recent = || {
            self.rollouts(None)
                .take(GROUPS_MAX)
                .filter(|rollout| rollout.to.may_reach(agent) && matches_hash(&rollout.to))
        };
        // If several groups share the revision spec, the offer belongs to the rollout that can take it back.
        let can_take_back = |rollout: &Rollout| match &desired.group {
            Some(group) => group.rollout == Some(rollout.id) && rollout.settled_at.is_none(),
            None => rollout.is_rolling_back(),
        };
        let offering_rollout = recent()
            .find(|rollout| can_take_back(rollout))
            .or_else(|| recent().find(|rollout| groups.contains(&Some(&rollout.group))))
            .or_else(|| recent().next())?;
        Some((offering_rollout.to.id, Basis::Rollout(offering_rollout.id)))
    }

    /// Records that the agent was given a revision. Returns `true` if that begins an attempt.
    fn note_offer(
        &self,
        now: FleetTime,
        agent: &mut AgentRecord,
        spec: RevisionSpecId,
        basis: Basis,
        before: &AgentRecord,
    ) -> bool {
        let rollout = if let Basis::Rollout(id) = basis { Some(id) } else { None };
        let has_spec = agent.rollout_history.spec == Some(spec);
        let attempt = agent.attempt();
        let is_made_by =
            |id: RolloutId| self.rollout(id).zip(attempt).is_some_and(|(rollout, attempt)| rollout.has_made(attempt));
        let is_return = attempt.is_some_and(|attempt| {
            attempt.rollback_target == Some(spec) && self.is_given_up(agent, attempt) && rollout.is_none()
        });
        let is_retry = attempt.is_some_and(|attempt| attempt.spec == spec && self.is_given_up(agent, attempt));
        let is_new = match basis {
            Basis::Kept => false,
            Basis::Settled => !has_spec && !is_return,
            Basis::Rollout(id) => !has_spec || is_retry && !is_made_by(id),
        };
        // A revision that leaves an agent's files unchanged is never offered to it, but can still be its rollback
        // target.
        let from = rollout.and_then(|id| self.rollout(id)?.from.as_ref());
        // Such a revision may also have been withdrawn from the agent earlier, and have settled since.
        let has_not_failed = attempt.is_some_and(|attempt| attempt.failure.is_none());
        // An agent that reports no status seems to run the new offer already.
        let until_offer = if agent.reports_status() { &*agent } else { before };
        let skipped = from.filter(|from| {
            agent.rollout_history.spec.is_some_and(|id| id != from.id || has_not_failed) && until_offer.runs(from)
        });
        let rollback_target = skipped.filter(|from| from.id != spec).map(|from| from.id);
        let rollback_target = rollback_target
            .or_else(|| self.rollback_target_of(agent))
            .filter(|rollback_target| *rollback_target != spec);
        let earlier_target = if has_spec { attempt.and_then(|attempt| attempt.rollback_target) } else { None };
        let rollback_target = rollback_target.or(earlier_target);
        let group = if basis == Basis::Kept { None } else { self.group_of(agent).map(|group| Arc::clone(&group.name)) };
        let settled_in = if basis == Basis::Settled { self.group_of(agent) } else { None };
        let watched = settled_in
            .and_then(|group| self.watched_or_suspended_rollout(group, now))
            .filter(|watched| watched.to.id == spec);
        let rollout_history = Arc::make_mut(&mut agent.rollout_history);
        rollout_history.spec = Some(spec);
        if !has_spec {
            rollout_history.exits = Vec::new();
        }
        if group.is_some() {
            rollout_history.group = group;
            rollout_history.is_native = false;
        }
        // An agent that is sent back from a withdrawn rollout keeps that attempt, so that the rollback can count it.
        // The files to which it returns may be those of a rollout that is over.
        let is_over = |rollout: &Arc<Rollout>| !rollout.is_open() && !rollout.is_withdrawn();
        let is_from_rollout = rollout.is_some_and(|id| !self.rollout(id).is_some_and(is_over));
        let is_withdrawn = rollout_history.attempt.as_ref().is_some_and(|attempt| self.is_rolling_back(attempt));
        let is_new = is_new && (is_from_rollout || !is_withdrawn);
        if is_new {
            rollout_history.attempt = Some(Attempt {
                spec,
                rollout: rollout.or(watched.map(|watched| watched.id)),
                rollback_target,
                offered_at: now,
                confirmed_at: None,
                bad_health: Self::health_at_offer(now, before),
                timed_out_at: None,
                failure: None,
            });
        }
        is_new
    }

    fn is_rolling_back(&self, attempt: &Attempt) -> bool {
        self.rollout_of(attempt).is_some_and(|rollout| rollout.is_rolling_back())
    }

    /// Returns the last revision that the agent has really run, and that has not been withdrawn from it.
    pub fn rollback_target_of(&self, agent: &AgentRecord) -> Option<RevisionSpecId> {
        let is_unproven = |attempt: &Attempt| {
            let rollout = self.rollout_of(attempt);
            // The confirmation may arrive in one update with the next offer.
            let runs_it = || self.revision_spec(attempt.spec).is_some_and(|spec| agent.runs(&spec.reference));
            let is_confirmed = attempt.confirmed_at.is_some() || agent.reports_status() && runs_it();
            !is_confirmed || self.is_given_up(agent, attempt) || rollout.is_some_and(|rollout| rollout.is_under_way())
        };
        match agent.attempt() {
            Some(attempt) if agent.rollout_history.spec == Some(attempt.spec) && is_unproven(attempt) => {
                attempt.rollback_target
            }
            Some(_) | None => agent.rollout_history.spec,
        }
    }

    /// Returns the offer of the revision that the agent was given last.
    pub fn given_offer(&self, agent: &AgentRecord) -> Option<Offer> {
        self.offer_to(agent, agent.rollout_history.spec)
    }

    /// Returns `true` if the offer is that of the agent's rollback target, now or when its last attempt began. Offers
    /// are compared instead of revisions, because the rollback target can be a revision that changed nothing for the
    /// agent.
    pub fn is_offer_of_rollback_target(&self, agent: &AgentRecord, offer: Option<Offer>) -> bool {
        let mut rollback_targets =
            [self.rollback_target_of(agent)].into_iter().chain(agent.attempt().map(|attempt| attempt.rollback_target));
        rollback_targets.any(|rollback_target| self.offer_to(agent, rollback_target) == offer)
    }

    fn offer_to(&self, agent: &AgentRecord, spec: Option<RevisionSpecId>) -> Option<Offer> {
        Some(agent.offer_of(&self.revision_specs.get(&spec?)?.reference))
    }

    /// Returns the agent's attempt with the update applied, or `None` if the attempt does not change.
    fn updated_attempt(
        &self,
        now: FleetTime,
        update: &AgentUpdate,
        before: &AgentRecord,
        agent: &AgentRecord,
    ) -> Option<Attempt> {
        let stored = agent.attempt().filter(|attempt| agent.rollout_history.spec == Some(attempt.spec))?;
        let is_watched = self.watching_rollout(agent).is_some();
        if stored.confirmed_at.is_some() && stored.failure.is_none() && !is_watched {
            return None;
        }
        let spec = &self.revision_specs.get(&stored.spec)?.reference;
        let hash = agent.hash_of(spec);
        let mut attempt = stored.clone();
        let config = &agent.config;
        let is_confirmed = agent.runs(spec);
        let is_unhealthy = agent.is_unhealthy();
        attempt.confirmed_at = attempt.confirmed_at.or(is_confirmed.then_some(now));
        if is_confirmed && !is_unhealthy {
            attempt.failure.take_if(|failure| failure.gate == Gate::Failed);
        }
        if !is_unhealthy {
            attempt.timed_out_at = None;
        }
        self.follow_health(&mut attempt.bad_health, now, update, before, agent, is_confirmed);
        // After the success, an agent that has run the revision refuses it only if its own labels or host have changed.
        let has_succeeded = self.rollout_of(stored).is_some_and(|rollout| rollout.state == RolloutState::Succeeded);
        let is_own_fault = has_succeeded && stored.confirmed_at.is_some() && !config.error_class.has(ErrorFact::Exited);
        let has_failed = update.config.is_some() && config.failed_hash == Some(hash) && !is_own_fault;
        let may_recover = config.error_class.has(ErrorFact::TimedOut) || config.is_failure_retracted;
        if has_failed && config.reported() == Some(hash) && may_recover {
            attempt.timed_out_at = if is_unhealthy { attempt.timed_out_at.or(Some(now)) } else { None };
        } else if has_failed {
            Self::fail(&mut attempt, agent, hash, Gate::Failed, now);
        } else if is_watched && Self::has_too_many_episodes(&attempt, agent) {
            Self::fail(&mut attempt, agent, hash, Gate::Unhealthy, now);
        }
        (attempt != *stored).then_some(attempt)
    }

    /// Returns the rollout whose gates count the bad health of the agent's attempt.
    pub(super) fn watching_rollout(&self, agent: &AgentRecord) -> Option<RolloutId> {
        let rollout = self.rollout_of(agent.attempt()?)?;
        (rollout.is_active() || self.watches_exits(rollout, self.meta().fleet_time)).then_some(rollout.id)
    }

    /// Stores a changed agent. A new failure or a new rollback target is also recorded in the rollout that counts the
    /// agent.
    pub(in crate::state) fn put_agent_and_update_rollout(
        &mut self,
        cx: &mut Context<'_>,
        before: &AgentRecord,
        mut agent: AgentRecord,
    ) {
        let has_failed = |agent: &AgentRecord| agent.attempt().is_some_and(|attempt| attempt.failure.is_some());
        let is_new_failure = has_failed(&agent) && !has_failed(before);
        let watching = || match self.watching_rollout(&agent) {
            None if is_new_failure => self.watching_rollout(before),
            id => id,
        };
        if before.rollout_history != agent.rollout_history
            && let Some(id) = watching()
        {
            let rollback_target = agent.attempt().and_then(|attempt| attempt.rollback_target);
            let known = self.rollouts.get(&id).map_or(&[][..], |rollout| &rollout.rollback_targets);
            let rollback_target =
                rollback_target.filter(|target| !known.contains(target) && known.len() < ROLLBACK_TARGETS_MAX);
            if (is_new_failure || rollback_target.is_some())
                && (cx.rows_left() > 1 || cx.is_dirty(&RowKey::Rollout(id)))
                && let Some(rollout) = self.rollouts.get_mut(cx, &id)
            {
                rollout.failures_seen = rollout.failures_seen.wrapping_add(is_new_failure.into());
                rollout.rollback_targets.extend(rollback_target);
            }
            // A failure belongs to the rollout that counts it, even if an earlier one made the offer.
            if is_new_failure && let Some(attempt) = &mut Arc::make_mut(&mut agent.rollout_history).attempt {
                attempt.rollout = Some(id);
            }
        }
        let may_change_desired = agent.description != before.description
            || has_failed(&agent) != has_failed(before)
            || agent.rollout_history.is_unverified != before.rollout_history.is_unverified
            || agent.rollout_history.is_native && !before.rollout_history.is_native
            || agent.rollout_history.has_unknown_files != before.rollout_history.has_unknown_files
            || agent.rollout_history.overlay != before.rollout_history.overlay
            || agent.rollout_history.unrenderable != before.rollout_history.unrenderable
            || agent.rollout_history.spec != before.rollout_history.spec
            || agent.package_platform() != before.package_platform()
            || agent.profile.packages != before.profile.packages && agent.package_platform().is_some();
        cx.effect(Effect::AgentChanged { uid: agent.uid, may_change_desired });
        self.put_agent(cx, agent);
    }

    /// Records the failure of a connected agent whose bad health has reached its limit.
    pub(in crate::state) fn fail_if_due(&mut self, cx: &mut Context<'_>, uid: InstanceUid) {
        let Some(before) = self.agents.get(&uid).filter(|agent| self.session_valid(agent)).cloned() else {
            return;
        };
        let mut agent = (*before).clone();
        let Some(attempt) = &mut Arc::make_mut(&mut agent.rollout_history).attempt else {
            return;
        };
        let due = self.fails_at(&before, attempt).filter(|(at, _)| *at <= cx.fleet_time);
        if let Some((_, gate)) = due {
            let spec = self.revision_specs.get(&attempt.spec);
            let hash = spec.map_or(ConfigHash([0; 32]), |spec| before.hash_of(&spec.reference));
            Self::fail(attempt, &before, hash, gate, cx.fleet_time);
            self.put_agent_and_update_rollout(cx, &before, agent);
        }
    }

    /// Clears an agent's failed attempt and its rendering errors, so that the revision is offered again when an
    /// operator pushes the configuration. This may change the agent's row.
    pub(in crate::state) fn clear_failed_attempt(&mut self, cx: &mut Context<'_>, uid: InstanceUid) {
        // The files may have been refused for the hosts of a secret, which can change without a new revision.
        if let Some(before) =
            self.agents.get(&uid).filter(|agent| !agent.rollout_history.unrenderable.is_empty()).cloned()
        {
            let mut agent = (*before).clone();
            Arc::make_mut(&mut agent.rollout_history).unrenderable = Box::default();
            self.put_agent_and_update_rollout(cx, &before, agent);
        }
        if let Some(before) = self.agents.get(&uid).filter(|agent| self.desired(agent).has_failed()).cloned() {
            let mut agent = (*before).clone();
            let rollback_target = self.rollback_target_of(&agent);
            let rollout_history = Arc::make_mut(&mut agent.rollout_history);
            rollout_history.spec = rollback_target;
            rollout_history.attempt = None;
            rollout_history.revert = None;
            self.put_agent_and_update_rollout(cx, &before, agent);
        }
    }
}
