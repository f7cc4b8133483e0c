//! Gives each agent a status with respect to a rollout, and counts the agents by their status.

use std::ops::{AddAssign, Index};

use ampora_fleet::records::{
    AgentRecord, Attempt, Condition, Failure, Gate, ReleaseReason, Released, Rollout, RolloutCounts,
};
use ampora_fleet::state::Fleet;
use ampora_time::FleetTime;

use self::AgentStatus::*;

/// How long an agent that says goodbye keeps its place. The next pod of a DaemonSet has the same UID, so it gets the
/// same revision.
const RETURN_MS: u64 = 8_000;

/// How long an agent has to report that it failed to restart after flow was switched on or off. It does not report a
/// successful restart. A supervisor gives its collector five seconds.
const RESTART_MS: u64 = 6_000;

/// The status of one agent with respect to the revision of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgentStatus {
    /// It is a member, is connected, has confirmed the revision, and is not unhealthy.
    Works,
    /// It is connected, and has not been sent the revision.
    Unsent,
    /// It polls, and has not fetched the revision that waits for it. It may have ended.
    Dormant,
    /// Its node withholds the revision, because a restart would discard a stuck queue, or because the agent has failed
    /// to store the new collector.
    Held,
    /// Its node stopped before an offer to it was recorded. It is expected to connect to another node.
    Expected,
    /// It was sent the revision, and still has time to answer.
    Pending,
    /// It is a bridge, and the pods of its collectors are not known to be ready with the revision.
    Updating,
    /// It was sent the revision, and did not answer in time.
    Silent,
    /// It is starting or has become unhealthy with the revision, but does not count toward a gate yet.
    Suspect,
    /// It was sent the revision, and has stopped sending messages.
    Stale,
    /// It was sent the revision, and has lost its node.
    Displaced,
    /// It was sent the revision, and has just lost its connection or said goodbye. It may return.
    Missing,
    /// It counts toward the gate `failed`.
    Failed,
    /// It counts toward the gate `unhealthy`.
    Unhealthy,
    /// It has lost data, and is kept on its rollback target. `reverts` decides what that means for the revision.
    Reverted,
    /// It was sent the revision, has lost its connection, and has stayed away.
    Lost,
    /// It has a problem, but it is a guest of the group, so its reports are not trusted.
    Guest,
    /// It can give no evidence: it has the same bad health as before the offer, or it failed before the last resume.
    Excused,
    /// It was sent the revision, and has since shut down cleanly, ended together with its node, been locked out, or
    /// moved to another group.
    Left,
    /// It has not been sent the revision, and cannot be reached.
    Absent,
}

impl AgentStatus {
    /// The agents that always count against the revision. The working agents must outnumber them.
    pub(crate) const AGAINST: &[Self] = &[Suspect, Displaced, Failed, Unhealthy];
    /// The agents that seem to be gone. They count against the revision unless the control leaves as often.
    pub(crate) const LEAVING: &[Self] = &[Stale, Missing];
    /// The agents whose answer is still to come.
    pub(crate) const AWAITED: &[Self] = &[Unsent, Expected, Pending, Suspect, Displaced];
    /// The agents that keep their place in a stage in any case.
    pub(crate) const NEVER_REPLACED: &[Self] =
        &[Works, Unsent, Pending, Updating, Silent, Suspect, Displaced, Failed, Unhealthy];
    /// The agents that are no longer, or not yet, part of a stage.
    pub(crate) const GONE: &[Self] = &[Lost, Left, Absent];

    /// Returns `true` if an agent with this status can delay a stage, or count toward a gate.
    pub(crate) fn is_problem(self) -> bool {
        Self::AGAINST.contains(&self) || Self::LEAVING.contains(&self) || matches!(self, Lost | Updating | Held)
    }
}

/// The status of an agent, with the time until which it is valid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedStatus {
    pub(crate) status: AgentStatus,
    /// The fleet time at which the status changes without a new report. For an agent with bad health, it is the time at
    /// which the agent is due to fail, which may have passed.
    pub(crate) changes_at: Option<FleetTime>,
}

impl TimedStatus {
    /// Classifies an agent. `attempt` is its attempt if the rollout made it.
    pub(crate) fn of(
        fleet: &Fleet,
        rollout: &Rollout,
        agent: &AgentRecord,
        attempt: Option<&Attempt>,
        now: FleetTime,
    ) -> Self {
        let Some(attempt) = attempt else {
            return Self::lasting(status_without_attempt(fleet, rollout, agent));
        };
        if let Some(failure) = &attempt.failure {
            Self::lasting(status_after_failure(rollout, failure))
        } else if let Some(session_end) = session_end(agent) {
            Self::of_disconnected(fleet, rollout, agent, session_end, now)
        } else if fleet.session_valid(agent) {
            Self::of_connected(fleet, rollout, agent, attempt, now)
        } else {
            Self::lasting(Displaced)
        }
    }

    /// Returns a status that only a change of the fleet can end.
    pub(crate) fn lasting(status: AgentStatus) -> Self {
        Self { status, changes_at: None }
    }

    /// Returns the status `before` until the time `at`, and the status `after` from then on.
    pub(crate) fn until(now: FleetTime, at: FleetTime, before: AgentStatus, after: AgentStatus) -> Self {
        if now < at { Self { status: before, changes_at: Some(at) } } else { Self::lasting(after) }
    }

    /// Classifies an agent that was sent the revision and has not failed, but whose session has ended.
    fn of_disconnected(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, end: Released, now: FleetTime) -> Self {
        let rules = fleet.rollout_rules();
        if end.reason == ReleaseReason::Revoked || end.at < rollout.counted_since || fleet.is_locked_out(agent.uid) {
            Self::lasting(Left)
        } else if end.reason == ReleaseReason::Goodbye {
            Self::until(now, end.at + RETURN_MS, Missing, Left)
        } else if end.reason == ReleaseReason::Lost {
            Self::until(now, end.at + rules.unhealthy_limit_ms(), Missing, Lost)
        } else {
            // An agent that shuts down while it has no node cannot say goodbye, so the wait for it must end.
            Self::until(now, end.at + rules.confirm_timeout_ms.saturating_mul(2), Displaced, Left)
        }
    }

    /// Classifies a connected agent that was sent the revision, and has not failed.
    fn of_connected(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, attempt: &Attempt, now: FleetTime) -> Self {
        let rules = fleet.rollout_rules();
        let answer_by = attempt.offered_at + rules.confirm_timeout_ms;
        let Some(condition) = fleet.counted_condition(agent, &attempt.bad_health) else {
            // The agent has the same bad health as before the offer.
            let has_answered = agent.runs(&rollout.to) || attempt.timed_out_at.is_some();
            return if has_answered { Self::lasting(Excused) } else { Self::until(now, answer_by, Pending, Excused) };
        };
        if matches!(condition, Condition::Healthy | Condition::Starting) && fleet.silence(agent).is_some() {
            return Self::lasting(Stale);
        }
        if !matches!(condition, Condition::Healthy) {
            let status = if matches!(condition, Condition::Updating) { Updating } else { Suspect };
            return Self { status, changes_at: fleet.fails_at(agent, attempt).map(|(at, _)| at) };
        }
        if !agent.runs(&rollout.to) {
            Self::until(now, answer_by, Pending, Silent)
        } else if switches_only_flow(fleet, rollout, agent, attempt) {
            Self::until(now, attempt.offered_at + RESTART_MS, Pending, Works)
        } else if let Some(since) = attempt.bad_health.since
            && agent.health.is_some()
        {
            // A bridge confirms at once, and its pods are all ready for a moment between two steps of their update.
            Self::until(now, since + rules.ready_ms(), Updating, Works)
        } else {
            Self::lasting(Works)
        }
    }
}

/// Returns how the agent's last session ended, unless it has a session now.
fn session_end(agent: &AgentRecord) -> Option<Released> {
    if agent.session.is_none() { agent.released() } else { None }
}

/// Classifies an agent that the rollout has not sent its revision.
fn status_without_attempt(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord) -> AgentStatus {
    if !fleet.session_valid(agent) {
        // A session that is invalid but has not ended belongs to a dead node.
        let has_just_lost_its_node = session_end(agent).is_none_or(|end| {
            matches!(end.reason, ReleaseReason::OwnerDied | ReleaseReason::Drained) && end.at >= rollout.counted_since
        });
        if has_just_lost_its_node { Expected } else { Absent }
    } else if fleet.silence(agent).is_some() {
        Absent
    } else if !agent.stays_on(&rollout.to) {
        Unsent
    } else if agent.is_unhealthy() {
        Excused
    } else {
        Works
    }
}

fn status_after_failure(rollout: &Rollout, failure: &Failure) -> AgentStatus {
    if failure.gate == Gate::Data {
        Reverted
    } else if failure.at < rollout.counted_since {
        Excused
    } else if failure.gate == Gate::Unhealthy {
        Unhealthy
    } else {
        Failed
    }
}

/// Returns `true` if the revision leaves the agent's files as they were, and only switches flow on or off.
fn switches_only_flow(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, attempt: &Attempt) -> bool {
    let earlier = attempt.rollback_target.and_then(|id| fleet.revision_spec(id)).map(|spec| &spec.reference);
    earlier
        .is_some_and(|earlier| earlier.flow != rollout.to.flow && agent.hash_of(earlier) == agent.hash_of(&rollout.to))
}

/// The number of agents with each status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusCounts {
    by_status: [u32; Absent as usize + 1],
    /// The coarser counts that operators see.
    pub(crate) shown: RolloutCounts,
    /// The [`Unsent`] agents that get the revision once they have stored its collector. No timeout applies to them.
    pub(crate) downloading: u32,
}

impl StatusCounts {
    /// Counts an agent. `failure` is the gate of its failure, and `runs` says whether it has confirmed the revision.
    pub(crate) fn add(&mut self, status: AgentStatus, failure: Option<Gate>, runs: bool) {
        self.by_status[status as usize] += 1;
        if AgentStatus::GONE.contains(&status) {
            return;
        }
        self.shown.agents += 1;
        let has_result = !matches!(status, Unsent | Dormant | Held | Expected | Pending | Updating | Suspect);
        if failure == Some(Gate::Unhealthy) {
            self.shown.unhealthy += 1;
        } else if failure.is_some() {
            self.shown.failed += 1;
        } else if has_result && runs {
            self.shown.confirmed += 1;
        } else if has_result {
            self.shown.silent += 1;
        }
    }

    /// Returns the sum of several counts, such as those of all stages.
    pub(crate) fn total(parts: &[Self]) -> Self {
        let mut total = Self::default();
        for part in parts {
            total += part;
        }
        total
    }

    /// Returns the number of agents with any of these statuses.
    pub(crate) fn sum(&self, statuses: &[AgentStatus]) -> u32 {
        statuses.iter().map(|status| self[*status]).sum()
    }

    /// Returns the number of all agents, including those that are gone.
    pub(crate) fn members(&self) -> u32 {
        self.by_status.iter().sum()
    }

    /// Returns the number of agents that are not gone.
    pub(crate) fn present(&self) -> u32 {
        self.shown.agents
    }

    /// Returns `true` while more than a tenth of the agents are downloading. A few slow links do not delay a rollout.
    pub(crate) fn awaits_downloads(&self) -> bool {
        self.downloading.saturating_mul(10) > self.present()
    }
}

impl Index<AgentStatus> for StatusCounts {
    type Output = u32;

    fn index(&self, status: AgentStatus) -> &u32 {
        &self.by_status[status as usize]
    }
}

impl AddAssign<&StatusCounts> for StatusCounts {
    fn add_assign(&mut self, other: &StatusCounts) {
        for (count, added) in self.by_status.iter_mut().zip(other.by_status) {
            *count += added;
        }
        let RolloutCounts { agents, confirmed, failed, unhealthy, silent, stranded: _ } = other.shown;
        self.downloading += other.downloading;
        self.shown.agents += agents;
        self.shown.confirmed += confirmed;
        self.shown.failed += failed;
        self.shown.unhealthy += unhealthy;
        self.shown.silent += silent;
    }
}
