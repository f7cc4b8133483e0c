//! Classifies one agent with respect to a rollout, and counts the classes.

use std::ops::{AddAssign, Index};

use ampora_fleet::records::{AgentRecord, Attempt, Condition, Gate, ReleaseReason, Rollout, RolloutCounts};
use ampora_fleet::state::Fleet;
use ampora_time::FleetTime;

/// What is known about an agent and the release of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It is a member, is connected, has confirmed the release, and is not unhealthy.
    Works,
    /// It is connected, and has not been sent the release.
    Unsent,
    /// It polls, and has not come for the release that waits for it. It may have ended.
    Dormant,
    /// Its node withholds the release, because a restart would discard a stuck queue, or it has failed to store the
    /// collector.
    Held,
    /// Its node stopped before an offer to it was recorded. It is expected at another node.
    Expected,
    /// It was sent the release, and still has time to answer.
    Pending,
    /// It is a bridge, and the pods of its collectors are not known to be ready with the release.
    Updating,
    /// It was sent the release, and did not answer in time.
    Silent,
    /// It is starting or has become unhealthy with the release, but does not count toward a gate yet.
    Suspect,
    /// It was sent the release, and has stopped sending messages.
    Stale,
    /// It was sent the release, and has lost its node.
    Displaced,
    /// It was sent the release, and has just lost its connection or said goodbye. It may return.
    Missing,
    /// It counts toward the gate `failed`.
    Failed,
    /// It counts toward the gate `unhealthy`.
    Unhealthy,
    /// It has lost data, and is kept on its rollback target. `reverts` decides what that means for the revision.
    Reverted,
    /// It was sent the release, has lost its connection, and has stayed away.
    Lost,
    /// It has a problem, but is a guest of the group, whose word is not trusted.
    Guest,
    /// It can give no evidence: it is as ill as it was before the offer, or it failed before the last resume.
    Excused,
    /// It was sent the release, and has left cleanly, ended with its node or was locked out, or works but has left the group.
    Left,
    /// It has not been sent the release, and cannot be reached.
    Absent,
}

use Standing::*;

impl Standing {
    /// The agents that the working ones must outnumber in any case.
    pub(crate) const AGAINST: &[Self] = &[Suspect, Displaced, Failed, Unhealthy];
    /// The agents that seem to be gone. They speak against the release unless the control leaves as often.
    pub(crate) const LEAVING: &[Self] = &[Stale, Missing];
    /// The agents whose answer is still to come.
    pub(crate) const AWAITED: &[Self] = &[Unsent, Expected, Pending, Suspect, Displaced];
    /// The agents that are no longer, or not yet, part of a stage.
    pub(crate) const GONE: &[Self] = &[Lost, Left, Absent];

    /// Classifies an agent. `attempt` is its attempt if the rollout made it. Also returns the fleet time at which the
    /// standing changes by itself.
    pub(crate) fn of(
        fleet: &Fleet,
        rollout: &Rollout,
        agent: &AgentRecord,
        attempt: Option<&Attempt>,
        now: FleetTime,
    ) -> (Self, Option<FleetTime>) {
        let rules = fleet.rollout_rules();
        let (is_connected, is_stale) = (fleet.session_valid(agent), fleet.silence(agent).is_some());
        let released = agent.released().filter(|_| agent.session.is_none());
        let reason = released.map_or(ReleaseReason::OwnerDied, |released| released.reason);
        let Some(attempt) = attempt else {
            let has_it = agent.stays_on(&rollout.to);
            let has_just_lost_its_node = matches!(reason, ReleaseReason::OwnerDied | ReleaseReason::Drained)
                && released.is_none_or(|released| released.at >= rollout.counted_since);
            let standing = match (is_connected, is_stale, has_it) {
                (true, false, true) if agent.is_unhealthy() => Excused,
                (true, false, true) => Works,
                (true, false, false) => Unsent,
                (false, ..) if has_just_lost_its_node => Expected,
                _ => Absent,
            };
            return (standing, None);
        };
        match (&attempt.failure, released) {
            (Some(failure), _) if failure.gate == Gate::Data => (Reverted, None),
            (Some(failure), _) if failure.at < rollout.counted_since => (Excused, None),
            (Some(failure), _) => (if failure.gate == Gate::Unhealthy { Unhealthy } else { Failed }, None),
            (None, Some(_)) if reason == ReleaseReason::Revoked => (Left, None),
            (None, Some(released)) if released.at < rollout.counted_since || fleet.is_locked_out(agent.uid) => {
                (Left, None)
            }
            (None, Some(released)) if reason == ReleaseReason::Goodbye => {
                until(now, released.at + RETURN_MS, Missing, Left)
            }
            (None, Some(released)) if reason == ReleaseReason::Lost => {
                until(now, released.at + rules.unhealthy_limit_ms(), Missing, Lost)
            }
            // An agent may end while it has no node, and then never says so.
            (None, Some(released)) => {
                until(now, released.at + rules.confirm_timeout_ms.saturating_mul(2), Displaced, Left)
            }
            _ if !is_connected => (Displaced, None),
            _ => Self::of_connected(fleet, rollout, (agent, attempt), now),
        }
    }

    /// Classifies a connected agent that was sent the release, and has not failed.
    fn of_connected(
        fleet: &Fleet,
        rollout: &Rollout,
        (agent, attempt): (&AgentRecord, &Attempt),
        now: FleetTime,
    ) -> (Self, Option<FleetTime>) {
        let (rules, until) = (fleet.rollout_rules(), |at, before, after| until(now, at, before, after));
        let answer_by = attempt.offered_at + rules.confirm_timeout_ms;
        let fails_at = || fleet.fails_at(agent, attempt).map(|(at, _)| at);
        match fleet.counted_condition(agent, &attempt.bad_health) {
            None if agent.runs(&rollout.to) || attempt.timed_out_at.is_some() => (Excused, None),
            None => until(answer_by, Pending, Excused),
            Some(Condition::Healthy | Condition::Starting) if fleet.silence(agent).is_some() => (Stale, None),
            Some(Condition::Failing | Condition::Starting) => (Suspect, fails_at()),
            Some(Condition::Updating) => (Updating, fails_at()),
            Some(Condition::Healthy) if !agent.runs(&rollout.to) => until(answer_by, Pending, Silent),
            Some(Condition::Healthy) if switches_only_flow(fleet, rollout, agent, attempt) => {
                until(attempt.offered_at + RESTART_MS, Pending, Works)
            }
            // A bridge confirms at once, and its pods are all ready for a moment between two steps of their update.
            Some(Condition::Healthy) => match attempt.bad_health.since.filter(|_| agent.health.is_some()) {
                Some(since) => until(since + rules.ready_ms(), Updating, Works),
                None => (Works, None),
            },
        }
    }
}

/// Returns the standing `before` with the time of its end, or the standing `after` from that time on.
pub(crate) fn until(now: FleetTime, at: FleetTime, before: Standing, after: Standing) -> (Standing, Option<FleetTime>) {
    if now < at { (before, Some(at)) } else { (after, None) }
}

/// How long an agent that says goodbye keeps its place. The next pod of a DaemonSet has the same UID, and so the release.
const RETURN_MS: u64 = 8_000;

/// How long an agent has to report that the restart for an offer of telemetry went wrong. It reports no success. A
/// supervisor gives its collector five seconds.
const RESTART_MS: u64 = 6_000;

fn switches_only_flow(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, attempt: &Attempt) -> bool {
    let rollback_target =
        attempt.rollback_target.and_then(|id| fleet.revision_spec(id)).map(|release| &release.reference);
    rollback_target.is_some_and(|it| it.flow != rollout.to.flow && agent.hash_of(it) == agent.hash_of(&rollout.to))
}

/// The number of agents with each standing, and the counts that operators see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    by_standing: [u32; Absent as usize + 1],
    pub(crate) shown: RolloutCounts,
    /// The [`Unsent`] agents that get the release once they have stored its collector. No timeout applies to them.
    pub(crate) downloading: u32,
}

impl Tally {
    /// Counts an agent. `failure` is the gate of its failure, and `runs` says whether it has confirmed the release.
    pub(crate) fn add(&mut self, standing: Standing, failure: Option<Gate>, runs: bool) {
        self.by_standing[standing as usize] += 1;
        if Standing::GONE.contains(&standing) {
            return;
        }
        let shown = &mut self.shown;
        shown.agents += 1;
        match (failure, standing) {
            (Some(Gate::Unhealthy), _) => shown.unhealthy += 1,
            (Some(_), _) => shown.failed += 1,
            (None, Unsent | Dormant | Held | Expected | Pending | Updating | Suspect) => {}
            (None, _) if runs => shown.confirmed += 1,
            (None, _) => shown.silent += 1,
        }
    }

    /// Returns the number of agents with any of these standings.
    pub(crate) fn sum(&self, standings: &[Standing]) -> u32 {
        standings.iter().map(|standing| self[*standing]).sum()
    }

    /// Returns the number of all agents, including those that are gone.
    pub(crate) fn members(&self) -> u32 {
        self.by_standing.iter().sum()
    }

    /// Returns `true` while more than a tenth of the agents are downloading. A few slow links hold nothing back.
    pub(crate) fn awaits_downloads(&self) -> bool {
        self.downloading.saturating_mul(10) > self.present()
    }

    /// Returns the number of agents that are not gone.
    pub(crate) fn present(&self) -> u32 {
        self.shown.agents
    }
}

impl Index<Standing> for Tally {
    type Output = u32;

    fn index(&self, standing: Standing) -> &u32 {
        &self.by_standing[standing as usize]
    }
}

impl AddAssign<&Tally> for Tally {
    fn add_assign(&mut self, other: &Tally) {
        self.by_standing.iter_mut().zip(other.by_standing).for_each(|(own, other)| *own += other);
        let RolloutCounts { agents, confirmed, failed, unhealthy, silent, stranded: _ } = other.shown;
        self.downloading += other.downloading;
        self.shown.agents += agents;
        self.shown.confirmed += confirmed;
        self.shown.failed += failed;
        self.shown.unhealthy += unhealthy;
        self.shown.silent += silent;
    }
}
