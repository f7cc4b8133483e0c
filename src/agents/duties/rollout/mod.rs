//! The `rollout` duty, which advances rollouts of new configuration versions to groups of agents.
//!
//! The duty is level-triggered: each round reads the fleet and proposes the due steps as
//! compare-and-set operations. Extra or concurrent rounds are harmless, so the lease only avoids
//! duplicate work.
//!
//! `Fleet::apply` counts the agents that reject a version during a rollout. Two checks are left to this duty, because
//! they depend on time or on the size of the group: whether agents stay unhealthy, and whether a version fails on too
//! many agents after it has settled.

pub mod census;
pub mod health;
pub mod planner;
pub mod progress;
pub mod quarantine_log;
mod stage_census;
mod transitions;
pub mod webhook;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::fleet::Fleet;
use ampora_raft::fleet::limits::FORGET_MAX;
use ampora_raft::ids::{ConfigHash, InstanceUid};
use ampora_raft::outcome::Rejection;
use ampora_raft::proposal::{Command, ForgetFailures, MoveRollout, RolloutMove, StageMove};
use ampora_raft::records::{Candidate, Group, Rollout, RolloutState, StageState};
use ampora_time::FleetTime;

use self::census::Census;
use self::health::{HealthWatch, UNHEALTHY_MS};
use self::planner::stages::{self, StagedInput};
use self::planner::{Decision, PlannerInput, plan};
use self::quarantine_log::QuarantineTracker;
use self::transitions::Transitions;
use crate::duties::leases::LeaseGuard;

/// The minimum pause between rounds, during which changes accumulate.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// The pause after a round, as a multiple of the time that its census took. Limits the duty to 5% of a core.
const PAUSE_FACTOR: u32 = 20;

/// The retry delay after a failed proposal.
const RETRY_MS: u64 = 1_000;

/// The state carried from one round to the next.
#[derive(Debug, Default)]
struct RoundState {
    groups: BTreeMap<Arc<str>, GroupWatch>,
    /// Fleet time at which rollout progress was last proposed.
    progress_proposed_at: FleetTime,
}

/// The state of one group between rounds.
#[derive(Debug, Default)]
struct GroupWatch {
    /// The rollout's revision, and the time at which its batch became complete.
    batch_completed: Option<(u64, FleetTime)>,
    health: HealthWatch,
    /// The candidate version, and the highest number of members that were connected during its rollout.
    peak: Option<(ConfigHash, u32)>,
}

impl GroupWatch {
    /// Plans a step of slow start, and records the time at which the batch of this revision became complete.
    fn plan_slow_start(&mut self, revision: u64, input: PlannerInput<'_>) -> Decision {
        let batch_completed = self.batch_completed.filter(|(seen_revision, _)| *seen_revision == revision);
        let complete_since = batch_completed.map(|(_, since)| since);
        let decision = plan(&PlannerInput { complete_since, ..input });
        let is_complete = matches!(decision, Decision::Wait { is_complete: true, .. });
        self.batch_completed = is_complete.then(|| batch_completed.unwrap_or((revision, input.now)));
        decision
    }

    /// Returns the group size from which the failure limit of a settled version is computed.
    ///
    /// It never shrinks during a rollout. Otherwise the restart of a node or proxy would turn a few
    /// tolerated failures into a quarantine.
    fn peak_size(&mut self, hash: ConfigHash, connected: u32) -> u32 {
        let peak = self.peak.filter(|(peak_hash, _)| *peak_hash == hash);
        let size = peak.map_or(connected, |(_, peak)| peak.max(connected));
        self.peak = Some((hash, size));
        size
    }
}

/// Performs the duty while the lease is held.
pub async fn perform(lease: LeaseGuard) {
    let server = lease.server().clone();
    let duty_started_at = server.consensus.fleet_time();
    let (mut state, mut quarantine_log) = (RoundState::default(), QuarantineTracker::default());
    let mut transitions = Transitions::new(&server.consensus.view().fleet);
    loop {
        transitions.update_metrics(&server.consensus.view().fleet);
        quarantine_log.log_new(&server.consensus.view().fleet, server.clock.wall_time());
        let (until, census_time) = run_round(&lease, &mut state, duty_started_at).await;
        let pause = ROUND_PAUSE.max(census_time.saturating_mul(PAUSE_FACTOR));
        tokio::time::sleep(pause).await;
        let now = server.consensus.fleet_time();
        let remaining = until.map(|until| Duration::from_millis(until.ms_since(now)));
        tokio::select! {
            () = server.changes.next_rollout() => {}
            () = tokio::time::sleep(remaining.unwrap_or(Duration::MAX)), if remaining.is_some() => {}
        }
    }
}

/// Checks every active rollout once. Returns the fleet time of the next check and the duration of
/// the census.
///
/// The duration excludes the time spent waiting for commits, because the pause after a round is a multiple of it:
/// a commit delayed by a leader failure would otherwise pause the duty for minutes.
async fn run_round(
    lease: &LeaseGuard,
    state: &mut RoundState,
    duty_started_at: FleetTime,
) -> (Option<FleetTime>, Duration) {
    let server = lease.server();
    let view = server.consensus.view();
    let fleet = &view.fleet;
    let now = server.consensus.fleet_time();
    if fleet.candidates(now).next().is_none() && fleet.open_rollouts().next().is_none() {
        state.groups.clear();
        return (None, Duration::ZERO);
    }
    let began_at = server.clock.boot_time();
    let groups = census::take(fleet, now).await;
    let census_time = Duration::from_millis(server.clock.boot_time().ms_since(began_at));
    let now = server.consensus.fleet_time();
    state.groups.retain(|name, _| groups.contains_key(name));
    let mut wake_at: Option<FleetTime> = None;
    for (name, census) in &groups {
        let watch = state.groups.entry(Arc::clone(name)).or_default();
        let until = advance_group(lease, fleet, (name, census), watch, duty_started_at, now).await;
        wake_at = [wake_at, until].into_iter().flatten().min();
    }
    let until = progress::propose_progress(lease, fleet, &groups, &mut state.progress_proposed_at, now).await;
    wake_at = [wake_at, until].into_iter().flatten().min();
    (wake_at, census_time)
}

/// Advances the rollout of one group. Returns the time of the next check.
async fn advance_group(
    lease: &LeaseGuard,
    fleet: &Fleet,
    (name, census): (&Arc<str>, &Census),
    watch: &mut GroupWatch,
    duty_started_at: FleetTime,
    now: FleetTime,
) -> Option<FleetTime> {
    let group = fleet.group(name)?;
    let rollout = fleet.rollout(name)?;
    let candidate = rollout.candidate.as_ref()?;
    let timeout_ms = fleet.rollout_rules().confirm_timeout_ms;
    let open = fleet.open_rollout_to(name, candidate.hash).map(|open| &**open);
    let since = candidate.opened_at_fleet.max(duty_started_at);
    let deadline = since + timeout_ms;
    let counts_failures = candidate.settled_at.is_none_or(|settled_at| now <= settled_at + timeout_ms);
    let limit_ms = UNHEALTHY_MS.min(timeout_ms);
    let (still_unhealthy, next_at) = watch.health.observe(&census.unhealthy, limit_ms, now);
    let members = watch.peak_size(candidate.hash, census.connected);
    // The rollout fails only after the timeout, because a slow collector may still recover, which clears its failure.
    let all_failed = open.is_some_and(|open| have_all_failed(open, census, candidate, members))
        && fleet.has_non_guest_failure(group, candidate);
    let is_paused = open.is_some_and(|open| open.state == RolloutState::Paused);
    let decision =
        if counts_failures && let Some(count) = failures_to_count(fleet, group, candidate, members, still_unhealthy) {
            Decision::Move(count)
        } else if all_failed && now >= deadline {
            Decision::Move(RolloutMove::Fail)
        } else if candidate.settled_at.is_some() {
            planner::wait(None, false)
        } else if let Some(record) = open
            && let Some(plan) = record.staged_plan()
        {
            stages::plan(&StagedInput {
                record,
                plan,
                census: &census.staged,
                rules: fleet.rollout_rules(),
                since,
                now,
                wall_time: lease.server().clock.wall_time(),
                offering_since: candidate.opened_at,
            })
        } else if is_paused {
            planner::wait(None, false)
        } else {
            let input = PlannerInput {
                members: &census.members,
                threshold: group.assignment.as_ref()?.threshold,
                has_record: open.is_some(),
                candidate,
                timeout_ms,
                since,
                complete_since: None,
                now,
            };
            watch.plan_slow_start(rollout.revision, input)
        };
    let until = match decision {
        Decision::Wait { until, .. } => until,
        Decision::Move(to) => {
            let retried = retried_agents(open, census, &to);
            // A committed step changes the fleet, which wakes the duty, so only a failed step needs a timer.
            let is_committed = execute_step(lease, rollout, candidate.hash, &retried, to).await;
            return (!is_committed).then_some(now + RETRY_MS);
        }
    };
    let fail_at = all_failed.then_some(deadline);
    let checks = [until, next_at, census.staged.next_check_at, fail_at];
    checks.into_iter().flatten().min()
}

/// Returns whether all agents of a running rollout have failed. In a staged rollout, only the current stage counts.
fn have_all_failed(open: &Rollout, census: &Census, candidate: &Candidate, members: u32) -> bool {
    let all_failed = match open.stages.last().zip(census.staged.stages.last()) {
        Some((stage, observed)) => {
            let failures = stage.counted.failed.saturating_add(stage.counted.unhealthy);
            stage.state == StageState::Running && observed.outstanding == 0 && failures >= observed.tally.agents.max(1)
        }
        None => {
            let agents = census.tally.agents.max(members).max(1);
            open.staged_plan().is_none() && census.tally.failed >= agents && candidate.failed.len() >= agents as usize
        }
    };
    all_failed && open.state == RolloutState::Running
}

/// Returns a `Count` step if agents have stayed unhealthy and are not yet counted as failed, or if a gate (a limit on
/// failed agents) has already been reached.
fn failures_to_count(
    fleet: &Fleet,
    group: &Group,
    candidate: &Candidate,
    members: u32,
    mut unhealthy: Vec<InstanceUid>,
) -> Option<RolloutMove> {
    unhealthy.retain(|uid| fleet.should_count_failure(group, candidate, *uid));
    unhealthy.truncate(FORGET_MAX);
    let is_gate_exceeded = fleet.exceeded_gate(group, candidate, members).is_some();
    let is_due = is_gate_exceeded || !unhealthy.is_empty();
    is_due.then_some(RolloutMove::Count { unhealthy, members })
}

/// Returns the agents that a step covers and that failed with the same version in an earlier rollout.
fn retried_agents(open: Option<&Rollout>, census: &Census, to: &RolloutMove) -> Vec<InstanceUid> {
    let mut added = BTreeSet::new();
    if let (Some(open), RolloutMove::Stage(StageMove::Open { .. })) = (open, to)
        && let Some(stage) = open.staged_plan().and_then(|plan| plan.stages.get(open.stages.len()))
        && !census.earlier_failures.is_empty()
    {
        let (_, agents) = census.staged.coverage.clone().open(open.stages.len(), stage);
        added.extend(agents.iter().map(|agent| agent.uid));
    }
    let covered = census.earlier_failures.iter().filter(|(placement, uid)| match to {
        RolloutMove::Batch { threshold, .. } => placement < threshold,
        RolloutMove::FirstBatch(agents) => agents.contains(uid),
        RolloutMove::Stage(_) => added.contains(uid),
        RolloutMove::Settle | RolloutMove::Count { .. } | RolloutMove::Fail => false,
    });
    covered.map(|(_, uid)| *uid).collect()
}

/// Clears the failures of the retried agents, then takes a step. Returns `false` if the step should be retried.
async fn execute_step(
    lease: &LeaseGuard,
    rollout: &Rollout,
    hash: ConfigHash,
    retried: &[InstanceUid],
    to: RolloutMove,
) -> bool {
    let name = &rollout.group;
    for chunk in retried.chunks(FORGET_MAX) {
        let agents = chunk.to_vec();
        let forget = ForgetFailures { hash, agents };
        if !propose(lease, name, forget).await {
            return false;
        }
    }
    let step = MoveRollout { group: Arc::clone(name), seen: rollout.revision, to };
    propose(lease, name, step).await
}

/// Proposes a step. Returns `false` if it should be retried.
async fn propose(lease: &LeaseGuard, name: &str, proposal: impl Command<Output = ()>) -> bool {
    match lease.propose(proposal).await {
        Ok(Ok(()) | Err(Rejection::StaleRollout(_))) => true,
        Ok(Err(rejection)) => {
            tracing::error!(group = name, %rejection, "a rollout step was rejected");
            true
        }
        Err(error) => {
            tracing::debug!(group = name, %error, "cannot commit a rollout step");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disconnects_do_not_lower_the_failure_limit_of_a_version() {
        let mut watch = GroupWatch::default();
        let sizes = [(1, 80), (1, 100), (1, 20), (2, 20)]
            .map(|(version, connected)| watch.peak_size(ConfigHash([version; 32]), connected));
        assert_eq!(sizes, [80, 100, 100, 20]);
    }
}
