//! Adds one agent to a census.

use std::sync::Arc;

use ampora_fleet::records::{
    AgentRecord, Attempt, Failure, Gate, Rollout, RolloutFailure, Transport, normalized_words,
};
use ampora_fleet::state::limits::{FAILURE_EXAMPLES_MAX, FAILURE_MESSAGES_MAX};
use ampora_fleet::state::{Fleet, Reason};
use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

use super::{Census, NamedAgent, OwnerReports, Voter, is_unchanged};
use crate::data_gate::Member;
use crate::status::{AgentStatus, StatusCounts, TimedStatus};

/// The time for which a stage without a selector waits for a polling agent to fetch its offer, if another agent works.
const POLL_WAIT_MS: u64 = 10_000;

/// The inputs of a census that are the same for all agents.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) reports: &'a OwnerReports,
    pub(super) now: FleetTime,
}

/// An agent with its relation to the rollout.
struct ClassifiedAgent<'a> {
    record: &'a AgentRecord,
    /// Its attempt, if the rollout made it.
    attempt: Option<&'a Attempt>,
    /// Whether it belongs to the rollout's group. Otherwise it was sent the revision, and has since left the group.
    is_member: bool,
    /// The index of the stage that covers it.
    stage: Option<usize>,
    status: AgentStatus,
    /// See [`TimedStatus::changes_at`].
    changes_at: Option<FleetTime>,
    is_guest: bool,
    /// See [`is_unchanged`].
    is_unchanged: bool,
}

impl ClassifiedAgent<'_> {
    fn failure(&self) -> Option<&Failure> {
        self.attempt?.failure.as_deref()
    }

    /// Returns `true` if the agent's problems may excuse those of others in a comparison with the control.
    fn is_comparable(&self) -> bool {
        !self.is_guest && !self.is_unchanged
    }

    /// Returns the status with which the agent enters the counts. The problems of a guest are counted as a vote
    /// instead, and an agent outside the group is no evidence that the revision works.
    fn counted_status(&self) -> AgentStatus {
        if self.is_guest && self.status.is_problem() {
            AgentStatus::Guest
        } else if self.status == AgentStatus::Works && !self.is_member {
            AgentStatus::Left
        } else {
            self.status
        }
    }
}

impl Census {
    /// Counts a member of the rollout's group, or another agent that the rollout has sent its revision.
    pub(super) fn add(&mut self, inputs: Inputs<'_>, record: &AgentRecord, is_member: bool) {
        let agent = self.classify(inputs, record, is_member);
        self.note_times(&agent, inputs.now);
        self.note_stuck_queue(&agent);
        self.note_health(&agent, inputs.now);
        self.note_failure(inputs.fleet, &agent);
        if is_member {
            self.note_member(inputs, &agent);
        }
        if let Some(attempt) = agent.attempt
            && self.rollout.is_rolling_back()
        {
            self.rollback.add(inputs.fleet, &self.rollout, record, attempt);
        }

        let is_downloading = is_member && self.upgradable.add(&self.rollout, record, agent.status);
        let runs_revision = record.runs(&self.rollout.to);
        let counts = self.counts_for(&agent);
        counts.add(agent.counted_status(), agent.failure().map(|failure| failure.gate), runs_revision);
        counts.downloading += u32::from(is_downloading);
    }

    /// Notes a member that takes no part in the rollout, because it cannot run the revision.
    pub(super) fn add_incompatible(&mut self, fleet: &Fleet, agent: &AgentRecord) {
        let rollout = &self.rollout;
        self.upgradable.note_if_left_behind(rollout, agent);
        let is_awaited = rollout.settled_at.is_some() || rollout.stage_of(agent) == current_stage_index(rollout);
        let cannot_render = || agent.check_can_run(&rollout.to) == Err(Reason::CannotRender);
        self.has_unrenderable |= is_awaited && fleet.session_valid(agent) && agent.accepts_config() && cannot_render();
    }

    fn classify<'a>(&self, inputs: Inputs<'_>, record: &'a AgentRecord, is_member: bool) -> ClassifiedAgent<'a> {
        let rollout = &*self.rollout;
        let attempt = record.attempt().filter(|attempt| rollout.has_made(attempt));
        let stage = if is_member { rollout.stage_of(record) } else { None };
        let mut timed = TimedStatus::of(inputs.fleet, rollout, record, attempt, inputs.now);
        if timed.status == AgentStatus::Unsent {
            timed = status_before_offer(inputs, rollout, record, stage);
        }
        ClassifiedAgent {
            record,
            attempt,
            is_member,
            stage,
            status: timed.status,
            changes_at: timed.changes_at,
            is_guest: self.is_guest(inputs.fleet, record),
            is_unchanged: is_member && is_unchanged(inputs.fleet, rollout, record),
        }
    }

    fn is_guest(&self, fleet: &Fleet, agent: &AgentRecord) -> bool {
        let depends_on_reports = || {
            let group = fleet.group(&self.rollout.group);
            group.is_some_and(|group| group.selector.depends_on_reports(&agent.profile.server_labels))
        };
        self.has_dedicated_token && fleet.was_admitted(agent.uid) && depends_on_reports()
    }

    /// Returns the counts to which an agent belongs.
    fn counts_for(&mut self, agent: &ClassifiedAgent<'_>) -> &mut StatusCounts {
        if agent.is_unchanged {
            &mut self.unchanged
        } else if let Some(index) = agent.stage {
            &mut self.stages[index]
        } else if agent.is_member && agent.attempt.is_none() && self.rollout.settled_at.is_none() {
            &mut self.waiting
        } else {
            &mut self.unstaged
        }
    }

    fn note_times(&mut self, agent: &ClassifiedAgent<'_>, now: FleetTime) {
        if let Some(at) = agent.changes_at
            && at > now
        {
            self.changes_at = Some(self.changes_at.map_or(at, |earliest| earliest.min(at)));
        }
        // Offers to new agents are left out, because new agents may never stop arriving.
        if let Some(attempt) = agent.attempt
            && !self.rollout.predates(agent.record)
        {
            self.last_offer_at = self.last_offer_at.max(Some(attempt.offered_at));
        }
    }

    fn note_stuck_queue(&mut self, agent: &ClassifiedAgent<'_>) {
        let record = agent.record;
        if agent.status == AgentStatus::Held && !agent.is_guest && record.download_error(&self.rollout.to).is_none() {
            self.stuck_queues.agents += 1;
            if self.stuck_queues.names.len() < FAILURE_EXAMPLES_MAX {
                self.stuck_queues.names.push(record.description.name().into());
            }
        }
    }

    fn note_health(&mut self, agent: &ClassifiedAgent<'_>, now: FleetTime) {
        let Some(health) = agent.record.health.as_ref().filter(|health| !health.healthy) else {
            return;
        };
        let Some(attempt) = agent.attempt else {
            let is_control = matches!(agent.status, AgentStatus::Unsent | AgentStatus::Dormant | AgentStatus::Held);
            if is_control && agent.is_comparable() {
                self.unhealthy.add_control(health);
            }
            return;
        };
        if matches!(agent.status, AgentStatus::Suspect | AgentStatus::Updating) {
            let is_due = agent.changes_at.is_some_and(|at| at <= now);
            self.unhealthy.add_new(agent.record, health, attempt, is_due);
        } else if agent.status == AgentStatus::Excused && agent.is_comparable() && attempt.failure.is_none() {
            self.unhealthy.add_preexisting(health, attempt);
        }
    }

    /// Notes the error of an agent that has failed, and the vote if it is a guest.
    fn note_failure(&mut self, fleet: &Fleet, agent: &ClassifiedAgent<'_>) {
        let Some(failure) = agent.failure() else {
            return;
        };
        count_message(&mut self.failures, agent.record.uid, failure);
        if agent.is_guest && matches!(agent.status, AgentStatus::Failed | AgentStatus::Unhealthy) {
            let gate = if agent.status == AgentStatus::Failed { Gate::Failed } else { Gate::Unhealthy };
            let token = fleet.account_of(agent.record.uid).cloned();
            self.votes.entry(Voter::Guests(token)).or_insert(gate);
        }
    }

    /// Notes what only matters for members: their data, their departures, and their place in the stages.
    fn note_member(&mut self, inputs: Inputs<'_>, agent: &ClassifiedAgent<'_>) {
        let Inputs { fleet, reports, now } = inputs;
        let record = agent.record;
        let member = Member {
            agent: record,
            attempt: agent.attempt,
            status: agent.status,
            is_in_stage: agent.stage == current_stage_index(&self.rollout),
            may_lose_data: reports.suspects.contains(&record.uid),
        };
        self.revert_summary.count(&self.rollout, record);
        if let Some(sample) = &mut self.data.sample {
            sample.note_working(member);
        }
        let data = if agent.is_guest { &mut self.data_of_guests } else { &mut self.data };
        data.add(fleet, &self.rollout, member, now);
        if agent.is_comparable() {
            self.departures.add(fleet, &self.rollout, record, agent.attempt, now);
        }
        if agent.is_unchanged {
            self.note_unchanged(agent);
        } else if let Some(index) = agent.stage {
            self.note_covered(agent, index);
        } else if self.rollout.is_under_way() {
            self.note_uncovered(fleet, agent);
        }
    }

    fn note_unchanged(&mut self, agent: &ClassifiedAgent<'_>) {
        let selector = self.selector_of_stage();
        if agent.status == AgentStatus::Works && selector.is_some_and(|selector| selector.matches(agent.record)) {
            self.unchanged_in_stage += 1;
        }
    }

    /// Notes a member of the stage with this index.
    fn note_covered(&mut self, agent: &ClassifiedAgent<'_>, index: usize) {
        let uid = agent.record.uid;
        let status = agent.counted_status();
        let stage = &self.rollout.stages[index];
        let is_named = stage.named.binary_search(&uid).is_ok();
        self.coverage.add_covered(uid, status);
        if !is_named {
            let was_there = status != AgentStatus::Absent && agent.record.arrived_at() <= stage.opened_at_fleet;
            self.initial_members[index] += u32::from(was_there);
        } else if index + 1 == self.stages.len() {
            self.named.push(NamedAgent { uid, status });
        }
    }

    /// Notes a member that a later stage can cover.
    fn note_uncovered(&mut self, fleet: &Fleet, agent: &ClassifiedAgent<'_>) {
        let record = agent.record;
        let is_reachable = fleet.session_valid(record) && fleet.silence(record).is_none();
        // A stage cannot count on an agent that has failed, or from which the revision is withheld.
        let is_available = is_reachable && agent.failure().is_none() && agent.counted_status() != AgentStatus::Held;
        let stages = self.rollout.staged_plan().map_or(&[][..], |plan| &plan.stages);
        self.coverage.add_uncovered(stages, self.rollout.to.hash, record, is_available);
        if let Some(added) = self.coverage.last_added() {
            let earlier = record.attempt().and_then(|attempt| fleet.rollout_of(attempt));
            added.was_canary = earlier.is_some_and(|rollout| rollout.is_replaced_early());
            // Such an agent is restarting with its rollback target, which says nothing about its health.
            added.is_healthy |= added.was_canary;
            added.is_guest = agent.is_guest;
            added.has_rollback_target = fleet.rollback_target_of(record).is_some();
        }
    }
}

pub(super) fn current_stage_index(rollout: &Rollout) -> Option<usize> {
    rollout.stages.len().checked_sub(1)
}

/// Refines the status [`AgentStatus::Unsent`] of an agent in the stage with this index.
fn status_before_offer(
    inputs: Inputs<'_>,
    rollout: &Rollout,
    agent: &AgentRecord,
    stage: Option<usize>,
) -> TimedStatus {
    let has_stuck_queue = inputs.reports.held.contains(&agent.uid) && rollout.spares_queues();
    if has_stuck_queue || agent.download_error(&rollout.to).is_some() {
        TimedStatus::lasting(AgentStatus::Held)
    } else if may_have_ended(rollout, agent, stage) && agent.package_in(&rollout.to).is_none() {
        let awaited_until = rollout.offering_since + POLL_WAIT_MS;
        TimedStatus::until(inputs.now, awaited_until, AgentStatus::Unsent, AgentStatus::Dormant)
    } else {
        TimedStatus::lasting(AgentStatus::Unsent)
    }
}

/// Returns `true` for a polling agent for which an offer is waiting, unless an operator has chosen it with a selector.
/// Such an agent may have ended without a goodbye.
fn may_have_ended(rollout: &Rollout, agent: &AgentRecord, stage: Option<usize>) -> bool {
    let has_selector = |index| rollout.planned_stage(index).is_some_and(|stage| stage.selector().is_some());
    agent.session.is_some_and(|session| session.transport == Transport::Http)
        && stage.map_or(rollout.settled_at.is_some(), |index| !has_selector(index))
}

/// Counts the error message of an agent. The last item of a full list has an empty message, and counts all further ones.
fn count_message(failures: &mut Vec<RolloutFailure>, agent: InstanceUid, failure: &Failure) {
    let known =
        failures.iter().position(|known| normalized_words(&known.message).eq(normalized_words(&failure.message)));
    if known.is_none() && failures.len() < FAILURE_MESSAGES_MAX {
        let is_last = failures.len() + 1 == FAILURE_MESSAGES_MAX;
        let message = if is_last { "".into() } else { Arc::clone(&failure.message) };
        failures.push(RolloutFailure { message, agents: 0, examples: Vec::new(), error_class: failure.error_class });
    }
    let position = known.unwrap_or(failures.len() - 1);
    let counted = &mut failures[position];
    counted.agents += 1;
    if counted.examples.len() < FAILURE_EXAMPLES_MAX {
        counted.examples.push(agent);
    }
}
