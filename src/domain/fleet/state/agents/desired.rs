//! Decides which revision an agent should run, and why it does not get the one that is assigned to its group.
//!
//! Every offer comes from [`Fleet::desired`], and every view shows the [`Reason`] that it returns.

use std::sync::{Arc, LazyLock};

use ampora_ids::{BodyHash, ConfigHash, InstanceUid, RolloutId};

use crate::mutants::{self, Mutant};
use crate::records::{
    Admission, AgentKind, AgentRecord, Approval, Attempt, Failure, Group, RevisionSpecRef, Rollout, RolloutState,
};
use crate::state::Fleet;

/// The hashes of effective configurations without files: an empty message, and a message with an empty map.
static EMPTY_CONFIG_HASHES: LazyLock<[BodyHash; 2]> = LazyLock::new(|| [BodyHash::of(&[]), BodyHash::of(&[10, 0])]);

/// The group of an agent, and the revision that it should run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Desired {
    /// The group that the agent belongs to.
    pub group: Option<Arc<Group>>,
    /// The desired revision; `None` if nothing is to be offered.
    pub version: Option<RevisionSpecRef>,
    /// The source of that revision.
    pub basis: Basis,
    /// The reason why the agent does not get the revision that is assigned to its group; `None` if it gets it.
    pub reason: Option<Reason>,
    /// The rollout that can reach the agent, but has yet to.
    pub coming: Option<RolloutId>,
}

impl Desired {
    /// The revision that is assigned to the agent's group.
    pub fn assigned(&self) -> Option<&RevisionSpecRef> {
        self.group.as_ref()?.assigned.as_ref()
    }

    /// Returns `true` if the agent would get its group's revision, but that has failed on the agent.
    pub fn has_failed(&self) -> bool {
        self.reason == Some(Reason::Failed)
    }

    /// Returns `true` if there is nothing to offer the agent. After a restore, that is unknown until the agent reports.
    pub fn has_nothing_to_offer(&self) -> bool {
        self.version.is_none() && self.reason != Some(Reason::Unverified)
    }
}

/// The reason why an agent does not get the revision that is assigned to its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// The agent has not said what it runs since a restore.
    Unverified,
    /// The agent has no group, or its group has no revision.
    Unassigned,
    /// The revision that the group would give the agent has failed on it.
    Failed,
    /// The revision is made for another kind of agent.
    WrongKind,
    /// A gate has stopped the revision, for all agents or for the agent's team.
    RevisionBlocked,
    /// The revision cannot be rendered for the agent.
    CannotRender,
    /// The agent's files would have a secret that was revoked or lost, or would belong to another team.
    Forbidden,
    /// The rollout has not reached the agent.
    Waiting,
    /// An edit has moved the agent into the group, or a backup was restored, and an operator must start or resume a
    /// rollout.
    Held,
}

/// The source of the revision that an agent should run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Basis {
    /// The agent has the revision already, or returns to it. Its group gives it nothing at present.
    #[default]
    Kept,
    /// The revision has settled in its group, and is no longer watched.
    Settled,
    /// This rollout has reached the agent.
    Rollout(RolloutId),
}

/// The revision that a group gives a member, or the reason why it gives none.
type Given<'a> = Result<(&'a RevisionSpecRef, Basis), Reason>;

impl Fleet {
    /// Returns the group of an agent, the revision that it should run, and the reason.
    ///
    /// The agent belongs to the group that [selects](Group::selects) it with the highest priority. In a tie, a group
    /// with conditions wins over one with the selector `*`, and after that the smallest name wins. If the winning group
    /// has no assignment, the agent gets nothing from other groups. The revision is always one that the agent
    /// [can run](AgentRecord::can_run).
    pub fn desired(&self, agent: &AgentRecord) -> Desired {
        self.desired_in(self.group_of(agent).cloned(), agent)
    }

    /// Returns the group that an agent belongs to; see [`Fleet::desired`].
    pub fn group_of(&self, agent: &AgentRecord) -> Option<&Arc<Group>> {
        self.derived.groups.find(agent)
    }

    /// Like [`Fleet::desired`], for a caller that already knows the agent's group.
    pub fn desired_in(&self, group: Option<Arc<Group>>, agent: &AgentRecord) -> Desired {
        let mut desired = self.decide(group.as_deref(), agent, Rollout::may_offer);
        desired.group = group;
        desired
    }

    /// Like [`Fleet::desired`], for a caller whose clock shows that the change window of the group's rollout has closed. The
    /// fleet learns that only from the planner, which is late after an outage.
    pub fn desired_outside_window(&self, agent: &AgentRecord) -> Desired {
        let group = self.group_of(agent);
        Desired { group: group.cloned(), ..self.decide(group.map(Arc::as_ref), agent, |_| false) }
    }

    /// Applies the rules in order. `may_offer` says whether a rollout may reach more agents. The result lacks the group.
    fn decide(&self, group: Option<&Group>, agent: &AgentRecord, may_offer: impl Fn(&Rollout) -> bool) -> Desired {
        let keep = |spec: Option<&RevisionSpecRef>, reason, coming| Desired {
            group: None,
            version: spec.cloned(),
            basis: Basis::Kept,
            reason: Some(reason),
            coming,
        };

        // 1. After a restore, an agent gets nothing until it has said what it runs.
        if agent.rollout_history.is_unverified {
            return keep(None, Reason::Unverified, None);
        }

        // 2. An agent without an assignment is left alone, unless it must give something up.
        let Some((group, assigned)) = group.and_then(|group| Some((group, group.assigned.as_ref()?))) else {
            let kept = self.must_return(agent).then(|| self.kept_spec(agent)).flatten();
            return keep(kept, Reason::Unassigned, None);
        };

        // 3. A rollout that is under way gives its revision to the agents that it has reached.
        let open = self.open_rollout(&group.name).filter(|open| open.is_active());
        let under_way = open.filter(|open| open.is_under_way());
        let of_rollout = under_way.map(|open| self.spec_of_rollout(group, open, agent, may_offer(open)));
        let is_coming = matches!(of_rollout, Some(Err(Reason::Waiting | Reason::Held)));
        let coming = if is_coming { under_way.map(|open| open.id) } else { None };
        let given = match of_rollout {
            Some(Ok(given)) => Ok(given),
            // 4. A restarted bridge waits for the rollout. The settled revision would delete the collectors that the
            // rollout has added. So does an agent that has a one-way change, which the settled revision would undo.
            Some(Err(reason))
                if is_coming && (is_restarted_bridge(agent) || self.has_replaced_one_way_change(agent)) =>
            {
                Err(reason)
            }
            // 5. Other agents get the settled revision, if the group admits them.
            Some(Err(_)) | None => self.settled_spec(group, open.map(Arc::as_ref), agent),
        };

        // While a gate doubts the revision, members that do not have it yet get the last finished one.
        let previous = if given.is_ok() { self.spec_during_doubt(group, agent) } else { None };
        if let Some(from) = previous.filter(|from| self.stop_for(group, agent, from.id).is_none()) {
            let reason = self.blocked_assignment(group).map_or(Reason::Waiting, |_| Reason::RevisionBlocked);
            return keep(Some(from), reason, open.map(|open| open.id));
        }

        // 6. An agent on which that revision has failed returns to an earlier one, if there is any.
        if let Ok((spec, basis)) = given
            && self.has_failed_with(agent, spec, basis)
        {
            let settled = || self.admitted_spec(group, agent).ok();
            return match self.kept_spec(agent).or_else(settled).filter(|kept| kept.id != spec.id) {
                Some(rollback_target) => keep(Some(rollback_target), Reason::Failed, coming),
                None => Desired { basis, ..keep(Some(spec), Reason::Failed, coming) },
            };
        }

        // 7. An agent that is given nothing keeps its revision. If it cannot run the assigned one, it is left alone.
        let (spec, basis) = match given {
            Ok((spec, basis)) => (Some(spec), basis),
            Err(Reason::RevisionBlocked) => (self.spec_for_stopped_team(group, agent), Basis::Kept),
            Err(Reason::Held) if under_way.is_none() && self.is_return_outdated(group, agent) => (None, Basis::Kept),
            Err(_) if agent.can_run(assigned) || self.must_return(agent) => (self.kept_spec(agent), Basis::Kept),
            Err(_) => (None, Basis::Kept),
        };

        // 8. If that is not the assigned revision, the reason is that it is blocked or has failed, or else the first
        //    refusal above.
        let is_rolled_out = under_way.is_some_and(|open| open.to.id == assigned.id);
        let reason = if spec.is_some_and(|spec| spec.id == assigned.id) {
            None
        } else if !is_rolled_out && self.blocked_assignment(group).is_some() {
            Some(if agent.has_kind_for(assigned) { Reason::RevisionBlocked } else { Reason::WrongKind })
        } else if spec.is_none() && is_coming && self.has_failed_with(agent, assigned, Basis::Settled) {
            Some(Reason::Failed)
        } else {
            of_rollout.and_then(Result::err).or(given.err())
        };
        Desired { group: None, version: spec.cloned(), basis, reason, coming }
    }

    /// Returns the revision of a rollout that is under way, if the rollout has reached this member.
    fn spec_of_rollout<'a>(
        &self,
        group: &'a Group,
        open: &'a Rollout,
        agent: &AgentRecord,
        may_offer: bool,
    ) -> Given<'a> {
        self.check_may_give(agent, &open.to)?;
        let is_paused = open.state == RolloutState::Paused;
        let may_offer = may_offer || is_paused && mutants::is_active(Mutant::PauseIgnored);
        // Two kinds of agents do not wait for a group's first revision: an agent without a configuration has nothing to
        // lose, and a new agent may terminate before any stage reaches it.
        let is_new = || agent.rollout_history.is_native && open.predates(agent) && agent.attempt().is_none();
        let is_covered =
            || open.stage_of(agent).is_some() || group.settled.is_none() && (agent.is_unconfigured() || is_new());
        let is_reached = agent.attempt().is_some_and(|attempt| open.has_made(attempt));
        if open.stop_of(agent.team(), open.to.id).is_some_and(|stop| stop.is_returned || !is_reached) {
            return Err(Reason::RevisionBlocked);
        }
        if is_reached || may_offer && is_covered() {
            // The revision may have been assigned under another name since the start.
            let spec = group.assigned.as_ref().filter(|assigned| assigned.id == open.to.id);
            return Ok((spec.unwrap_or(&open.to), Basis::Rollout(open.id)));
        }
        let is_unknown_to_backup = group.admission == Admission::Restored && agent.rollout_history.spec.is_none();
        Err(if is_paused && is_unknown_to_backup && !agent.is_unconfigured() { Reason::Held } else { Reason::Waiting })
    }

    /// Returns the revision that the group's latest rollout replaces, if the agent is new or still runs that revision, and
    /// a gate doubts the new one: it has paused the rollout after the revision had settled, or reverts are undecided.
    fn spec_during_doubt<'a>(&'a self, group: &Group, agent: &AgentRecord) -> Option<&'a RevisionSpecRef> {
        let rollout = self.rollouts.get_own_or_teamless(&group.rollout?)?;
        let is_paused = rollout.is_active() && rollout.settled_at.is_some() && rollout.gate.is_some();
        let is_current = rollout.is_active()
            || rollout.state == RolloutState::Succeeded
                && group.assigned.as_ref().is_some_and(|assigned| assigned.id == rollout.to.id);
        if !(is_paused || is_current && rollout.is_withheld_from(agent)) {
            return None;
        }
        let from = rollout.from.as_ref()?;
        let lacks_new_spec = agent.rollout_history.spec.map_or_else(|| !agent.runs(&rollout.to), |id| id == from.id);
        let has_tried = agent.attempt().is_some_and(|attempt| rollout.has_made(attempt));
        let is_due = from.id != rollout.to.id && lacks_new_spec && !has_tried;
        // After the success, an operator may delete the replaced revision.
        let is_stored = || self.has_versions_of(from) && self.revision_spec(from.id).is_some();
        (is_due && !is_restarted_bridge(agent) && is_stored() && self.check_may_give(agent, from).is_ok())
            .then_some(from)
    }

    /// Returns the revision for a member whose team was stopped from getting the settled revision. A new member gets
    /// the revision that the team runs instead.
    fn spec_for_stopped_team<'a>(&'a self, group: &'a Group, agent: &AgentRecord) -> Option<&'a RevisionSpecRef> {
        let is_allowed = |candidate: &&RevisionSpecRef| {
            self.stop_for(group, agent, candidate.id).is_none() && self.check_may_give(agent, candidate).is_ok()
        };
        let of_team = || self.spec_kept_by(self.stop_for(group, agent, group.settled.as_ref()?.id)?);
        self.kept_spec(agent).or_else(|| of_team().into_iter().chain(&group.previous).find(is_allowed))
    }

    /// Returns the settled revision of a group for a member. `open` is the group's active rollout, whose gates may
    /// still be checking that revision.
    fn settled_spec<'a>(&'a self, group: &'a Group, open: Option<&Rollout>, agent: &AgentRecord) -> Given<'a> {
        if mutants::is_active(Mutant::RollbackKeepsSent)
            && let Some(blocked) = self.blocked_assignment(group)
            && agent.rollout_history.spec == Some(blocked.spec.id)
        {
            return Ok((&blocked.spec, Basis::Settled));
        }
        let watching = open.filter(|open| open.settled_at.is_some());
        Ok((self.admitted_spec(group, agent)?, watching.map_or(Basis::Settled, |open| Basis::Rollout(open.id))))
    }

    /// Returns the settled revision of a group, unless the member needs a rollout to get it, or must not get it.
    fn admitted_spec<'a>(&self, group: &'a Group, agent: &AgentRecord) -> Result<&'a RevisionSpecRef, Reason> {
        let settled = group.settled.as_ref().ok_or(Reason::Held)?;
        self.check_may_give(agent, settled)?;
        if self.stop_for(group, agent, settled.id).is_some() {
            return Err(Reason::RevisionBlocked);
        }
        // Arriving agents can bring a block of the settled revision with them. It is then only a last resort.
        if self.blocked_revision(&group.name, settled.id).is_some() && self.has_alternative_to(agent, settled) {
            return Err(Reason::Held);
        }
        // The bridge may have collectors that are newer than the backup.
        if group.admission == Admission::Restored && is_restarted_bridge(agent) {
            return Err(Reason::Held);
        }
        let rollout_history = &agent.rollout_history;
        // An agent that got its first revision from a rollout has no rollback target of its own, so it uses the
        // group's.
        let is_rollback_target = |attempt: &Attempt| {
            let from = || self.rollout_of(attempt).filter(|rollout| rollout.group == group.name)?.from.as_ref();
            let is_stranded =
                attempt.rollback_target.is_none() && attempt.spec != settled.id && self.is_given_up(agent, attempt);
            is_stranded && from().is_some_and(|from| from.id == settled.id)
        };
        let is_admitted = group.admission == Admission::All
            || rollout_history.is_native && rollout_history.group.as_ref() == Some(&group.name)
            || agent.is_unconfigured()
            || agent.attempt().is_some_and(is_rollback_target);
        if is_admitted { Ok(settled) } else { Err(Reason::Held) }
    }

    /// Returns `true` if a restore holds back the revision that has replaced the one that the agent tried. The agent then
    /// waits for it like the other members, instead of returning to a revision that the group has left.
    fn is_return_outdated(&self, group: &Group, agent: &AgentRecord) -> bool {
        let is_outdated = |attempt: &Attempt| {
            attempt.failure.is_none()
                && self.rollout_of(attempt).is_some_and(|rollout| rollout.is_replaced_early())
                && group.settled.as_ref().is_some_and(|settled| attempt.rollback_target != Some(settled.id))
        };
        group.admission == Admission::Restored && agent.attempt().is_some_and(is_outdated)
    }

    /// Returns `true` if the agent has another revision that has not failed on it, or can return to one.
    fn has_alternative_to(&self, agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
        let has_failed = agent.attempt().is_some_and(|attempt| attempt.failure.is_some());
        let other = if has_failed { self.kept_spec(agent).map(|kept| kept.id) } else { agent.rollout_history.spec };
        other.is_some_and(|other| other != spec.id)
    }

    /// Returns `true` if the agent must give up a revision or temporary parts, whatever its group gives it.
    fn must_return(&self, agent: &AgentRecord) -> bool {
        agent.attempt().is_some_and(|attempt| self.is_given_up(agent, attempt))
            || agent.rollout_history.overlay.is_some()
    }

    /// Returns `true` if the revision has failed on the agent. A new rollout tries again, and so do new labels that
    /// change the agent's files of a settled revision.
    fn has_failed_with(&self, agent: &AgentRecord, spec: &RevisionSpecRef, basis: Basis) -> bool {
        agent.attempt().is_some_and(|attempt| {
            let is_retried = matches!(basis, Basis::Rollout(id) if attempt.rollout != Some(id));
            let has_failed = if attempt.spec == spec.id {
                let has_other_files = |failure: &Failure| spec.recipe.is_some() && failure.hash != agent.hash_of(spec);
                attempt.failure.as_deref().is_some_and(|failure| basis != Basis::Settled || !has_other_files(failure))
            } else {
                // The agent skipped the revision before this attempt, and must not get it in a rollback.
                let was_skipped = ![attempt.rollback_target, agent.rollout_history.spec].contains(&Some(spec.id));
                was_skipped && agent.has_failed_to_apply(spec) && self.is_given_up(agent, attempt)
            };
            has_failed && !is_retried && !self.is_revert_overruled(attempt)
        })
    }

    /// Returns the revision for an agent to which its group gives none. If it cannot return to its rollback target, it
    /// stays on its own revision, and must still get the renewed secrets for that.
    pub(in crate::state) fn kept_spec(&self, agent: &AgentRecord) -> Option<&RevisionSpecRef> {
        self.own_spec_or_rollback_target(agent).or_else(|| {
            let own = &self.revision_spec(agent.rollout_history.spec?)?.reference;
            (agent.renewal_in(own).is_some() && self.may_return_to(agent, own)).then_some(own)
        })
    }

    /// Returns the revision that the agent has, or its rollback target if it must give that revision up.
    ///
    /// A blocked revision is refused, with three exceptions:
    ///
    /// - An agent whose attempt has failed has nothing to lose by it.
    /// - An agent can only lose its temporary parts through an offer of the revision that it has.
    /// - An agent that has missed a rollback follows the other members to the settled revision, which only arriving
    ///   agents can have blocked.
    fn own_spec_or_rollback_target(&self, agent: &AgentRecord) -> Option<&RevisionSpecRef> {
        let given_up = agent
            .attempt()
            .filter(|attempt| agent.rollout_history.spec == Some(attempt.spec) && self.is_given_up(agent, attempt));
        let spec =
            self.revision_spec(given_up.map_or(agent.rollout_history.spec, |attempt| attempt.rollback_target)?)?;
        let has_failed = agent.attempt().is_some_and(|attempt| attempt.failure.is_some());
        let needs_offer = has_failed || given_up.is_none() && agent.rollout_history.overlay.is_some();
        let has_missed_rollback = || given_up.is_some_and(|attempt| self.was_rolled_back_to(attempt, &spec.reference));
        Some(&spec.reference).filter(|spec| {
            self.may_return_to(agent, spec)
                && (needs_offer || !self.is_blocked_for(agent, spec) || has_missed_rollback())
        })
    }

    /// Returns `true` if the group that made an attempt had settled this revision before, and still has.
    fn was_rolled_back_to(&self, attempt: &Attempt, spec: &RevisionSpecRef) -> bool {
        let is_spec = |other: &Option<RevisionSpecRef>| other.as_ref().is_some_and(|other| other.id == spec.id);
        let rollout = self.rollout_of(attempt).filter(|rollout| is_spec(&rollout.from));
        rollout.and_then(|rollout| self.group(&rollout.group)).is_some_and(|group| is_spec(&group.settled))
    }

    /// Returns `true` if a revision is blocked in the agent's group, or in its last group if it has none now.
    fn is_blocked_for(&self, agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
        let group = self.group_of(agent).map(|group| &group.name).or(agent.rollout_history.group.as_ref());
        group.is_some_and(|group| self.blocked_revisions(group).iter().any(|blocked| blocked.spec.id == spec.id))
    }

    /// Returns `true` if the agent may keep a revision that its group does not give it, or may return to that revision.
    pub(in crate::state) fn may_return_to(&self, agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
        self.check_may_give(agent, spec).is_ok() && self.is_trusted_revision(agent, spec)
    }

    /// Returns `false` if an impostor with the agent's uid may have obtained the revision in another group. An agent in
    /// a group that demands approval must not return to such a revision.
    fn is_trusted_revision(&self, agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
        let is_foreign =
            |group: &Arc<Group>| group.approval != Approval::None && self.revision_of(&group.name, spec.id).is_none();
        !(agent.rollout_history.has_strayed && self.group_of(agent).is_some_and(is_foreign))
    }

    fn check_may_give(&self, agent: &AgentRecord, spec: &RevisionSpecRef) -> Result<(), Reason> {
        agent.check_can_run(spec)?;
        if spec.may_reach(agent) && !self.is_revoked_for(agent, spec) { Ok(()) } else { Err(Reason::Forbidden) }
    }

    /// Returns the rollout whose offer is delayed for as long as restarting the agent would discard a stuck exporter
    /// queue. An offer that rolls a revision back or replaces a revoked secret is never delayed, nor is a change of
    /// temporary parts.
    pub fn rollout_sparing_queues(&self, agent: &AgentRecord) -> Option<&Arc<Rollout>> {
        let group = self.group_of(agent)?;
        let open = self.open_rollout(&group.name).filter(|open| open.is_active() && open.spares_queues())?;
        let current = &self.revision_spec(agent.rollout_history.spec?)?.reference;
        let goes_back = group.previous.as_ref().is_some_and(|previous| previous.id == open.to.id);
        let has_new_spec = current.id == open.to.id || agent.offer_of(current) == agent.offer_of(&open.to);
        let is_given_up =
            agent.attempt().is_some_and(|attempt| attempt.spec == current.id && self.is_given_up(agent, attempt));
        let may_keep = !is_given_up && !self.is_revoked(current) && current.may_reach(agent);
        (may_keep && !goes_back && !has_new_spec).then_some(open)
    }

    /// Returns `true` if an agent's attempt has failed, or its rollout was withdrawn from the agent's team.
    pub fn is_given_up(&self, agent: &AgentRecord, attempt: &Attempt) -> bool {
        let takes_it_back = |rollout: &Arc<Rollout>| {
            rollout.is_withdrawn() && !rollout.leaves_agents_in_place()
                || rollout.stop_of(agent.team(), attempt.spec).is_some_and(|stop| stop.is_returned)
        };
        attempt.failure.is_some() || self.rollout_of(attempt).is_some_and(takes_it_back)
    }

    /// Returns `true` if the agent has the revision of a one-way rollout that a newer change has replaced.
    fn has_replaced_one_way_change(&self, agent: &AgentRecord) -> bool {
        let attempt = agent.attempt().filter(|attempt| agent.rollout_history.spec == Some(attempt.spec));
        let working = attempt.filter(|attempt| attempt.failure.is_none());
        working.and_then(|attempt| self.rollout_of(attempt)).is_some_and(|rollout| rollout.leaves_agents_in_place())
    }
}

/// Returns `true` for a bridge that may have collectors of an unknown revision. A bridge has a new UID at each start.
fn is_restarted_bridge(agent: &AgentRecord) -> bool {
    agent.config.reported_hash.is_none()
        && agent.config.sent_hash.is_none()
        && agent.effective.is_none_or(|body| !EMPTY_CONFIG_HASHES.contains(&body))
        && agent.description.kind() == AgentKind::Bridge
}

impl AgentRecord {
    /// Returns `true` if the revision is of the right kind for the agent, and can be rendered for it.
    pub fn can_run(&self, spec: &RevisionSpecRef) -> bool {
        self.check_can_run(spec).is_ok()
    }

    /// Like [`Self::can_run`], with the reason: [`Reason::WrongKind`] or [`Reason::CannotRender`].
    pub fn check_can_run(&self, spec: &RevisionSpecRef) -> Result<(), Reason> {
        if !self.has_kind_for(spec) {
            return Err(Reason::WrongKind);
        }
        if self.can_render(spec) { Ok(()) } else { Err(Reason::CannotRender) }
    }

    /// Returns `true` if the agent has no configuration at all, and so has nothing to lose.
    pub fn is_unconfigured(&self) -> bool {
        let has_files = self.effective.is_some_and(|body| !EMPTY_CONFIG_HASHES.contains(&body));
        self.config.reported_hash.is_none() && self.rollout_history.spec.is_none() && !has_files
    }
}

impl Rollout {
    /// Returns the index of the first opened stage that covers `agent`, which must be a member of the group.
    pub fn stage_of(&self, agent: &AgentRecord) -> Option<usize> {
        let placement = placement(agent.uid, self.to.hash);
        self.stages.iter().enumerate().position(|(index, stage)| {
            match self.planned_stage(index).and_then(|planned| planned.selector()) {
                Some(selector) => selector.matches(agent) || mutants::is_active(Mutant::StageLeaks),
                None => placement < stage.threshold || stage.named.binary_search(&agent.uid).is_ok(),
            }
        })
    }
}

/// The position of an agent in the rollout of a version.
///
/// The position is deterministic, and differs between versions. The algorithm must never change.
///
/// The 16 bytes of the uid and the 32 bytes of the hash are read as six little-endian numbers. Each is added to the
/// state, multiplied by the odd 64-bit fraction of the golden ratio, and mixed with two shift-multiply rounds and a
/// final shift.
pub fn placement(uid: InstanceUid, hash: ConfigHash) -> u64 {
    let mut state = 0x243f_6a88_85a3_08d3_u64;
    for word in uid.as_bytes().chunks_exact(8).chain(hash.0.chunks_exact(8)) {
        let word = word.iter().rev().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
        state = mix(state.wrapping_add(word).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    }
    state
}

fn mix(mut state: u64) -> u64 {
    state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}
