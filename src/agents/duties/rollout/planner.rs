//! Plans the next step of a rollout, as a pure function of the members' status and time.
//!
//! If an operator supplied a plan, its stages are the batches. Otherwise this module chooses the batches.
//!
//! The algorithm resembles TCP slow start. The first batch has ten agents, or one in a small group.
//! When a batch is complete, the number of covered agents grows in proportion to the share of the batch that confirmed
//! the version: it doubles if all agents did, and stays the same if none did. A batch that has shrunk below ten agents
//! is evaluated together with agents of earlier batches.
//!
//! Each agent has a fixed position in the rollout order, its placement. A rollout normally covers the agents whose
//! placement is below a threshold. Until an agent has confirmed the version, the batch is an explicit list of agents
//! instead, because a threshold would also cover any number of agents that connect later.
//!
//! A polling agent can be dead for minutes without being noticed, so it only counts from its first
//! request after the batch was opened.

pub(super) mod stages;

use ampora_raft::fleet::FIRST_BATCH_THRESHOLD;
use ampora_raft::fleet::limits::FIRST_BATCH_MAX;
use ampora_raft::ids::InstanceUid;
use ampora_raft::proposal::RolloutMove;
use ampora_raft::records::Candidate;
use ampora_rollouts::phase::PAUSE_MS;
use ampora_time::FleetTime;

/// The size of the first batch, unless the group is small.
pub const FIRST_BATCH: usize = 10;

/// Groups below this size start with a single agent.
pub const SMALL_GROUP_LIMIT: usize = 2 * FIRST_BATCH;

/// If no agent of a batch has polled within this time, the batch is extended to other agents.
pub const POLL_WAIT_MS: u64 = 10_000;

/// A member's status with respect to the next version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    /// The agent runs the version.
    Confirmed,
    /// The agent failed in this rollout.
    Failed,
    /// The agent is connected, but has not reported a result or is unhealthy.
    Waiting,
    /// The agent has not polled since it became eligible.
    NotPolled,
    /// The agent received the version and disconnected, possibly because of it.
    Gone,
}

/// A member that takes part in the rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolloutMember {
    /// The agent.
    pub uid: InstanceUid,
    /// Its position in the rollout order.
    pub placement: u64,
    /// Its status.
    pub status: MemberStatus,
}

/// The input of the planner.
#[derive(Clone, Copy, Debug)]
pub struct PlannerInput<'a> {
    /// Members in the order of their placement.
    pub members: &'a [RolloutMember],
    /// Agents placed below this value are offered the next version.
    pub threshold: u64,
    /// Whether the rollout has a record in which its first batch can be stored. Older feature levels have no records.
    pub has_record: bool,
    /// The candidate version and its current batch.
    pub candidate: &'a Candidate,
    /// The time within which the agents of a batch must confirm the version.
    pub timeout_ms: u64,
    /// Fleet time at which the batch was opened or this duty started, whichever is later.
    pub since: FleetTime,
    /// Fleet time at which the batch was first seen to be complete.
    pub complete_since: Option<FleetTime>,
    /// Fleet time.
    pub now: FleetTime,
}

/// The planner's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// This step is due.
    Move(RolloutMove),
    /// No step is due yet.
    Wait {
        /// Fleet time of the next check; `None` if only a change of the fleet can make a step due.
        until: Option<FleetTime>,
        /// Whether the planner has stopped waiting for results from the current batch.
        is_complete: bool,
    },
}

/// The member counts of the current batch.
struct BatchCounts {
    /// Agents whose placement is below the threshold, including those of earlier batches.
    covered: usize,
    /// Agents added by this batch.
    added: usize,
    /// Agents added by this batch, except those that have not polled.
    added_polled: usize,
    /// The number of agents evaluated. The batch is padded to ten with preceding agents, and agents that have not
    /// polled are left out.
    evaluated: usize,
    confirmed: usize,
    waiting: usize,
}

/// Decides the next step of a rollout.
pub fn plan(input: &PlannerInput<'_>) -> Decision {
    let decision = plan_by_threshold(input);
    let covered = input.members.partition_point(|member| member.placement < input.threshold);
    let batch = &input.members[..covered];
    // A rollout only grows beyond its first batch after an agent has confirmed the version.
    let is_confirmed_by_any =
        input.threshold > FIRST_BATCH_THRESHOLD || batch.iter().any(|member| member.status == MemberStatus::Confirmed);
    if is_confirmed_by_any || !input.has_record {
        return decision;
    }
    let first_batch_of = |members: &[RolloutMember]| {
        let agents = members.iter().map(|member| member.uid).collect();
        Decision::Move(RolloutMove::FirstBatch(agents))
    };
    // The batch grows while none of its agents has polled. Shrink it again as soon as one has.
    let (polled, not_polled): (Vec<RolloutMember>, Vec<_>) =
        batch.iter().partition(|member| member.status != MemberStatus::NotPolled);
    let batch_size = polled.len().max(FIRST_BATCH);
    if !polled.is_empty() && covered > batch_size {
        return first_batch_of(&[polled, not_polled].concat()[..batch_size]);
    }
    match decision {
        Decision::Move(RolloutMove::Batch { .. }) if covered >= FIRST_BATCH_MAX => wait(None, true),
        Decision::Move(RolloutMove::Batch { size, .. }) => {
            first_batch_of(&input.members[..FIRST_BATCH_MAX.min(size as usize)])
        }
        Decision::Move(_) | Decision::Wait { .. } => decision,
    }
}

/// Decides when the rollout grows, and to how many agents.
fn plan_by_threshold(input: &PlannerInput<'_>) -> Decision {
    let total = input.members.len();
    let batch = count_batch(input);
    let deadline = input.since + input.timeout_ms;
    // The size is 0 until the first batch opens.
    let is_opened = input.candidate.size > 0;
    let is_timed_out = is_opened && input.now >= deadline;
    if batch.waiting > 0 && !is_timed_out {
        return wait(Some(deadline), false);
    }
    if total == 0 {
        return wait(None, true);
    }
    let poll_deadline = deadline.min(input.since + POLL_WAIT_MS);
    if is_opened && batch.added > 0 && batch.added_polled == 0 && input.now < poll_deadline {
        return wait(Some(poll_deadline), false);
    }
    if batch.covered == total && is_opened {
        let any_member = |status| input.members.iter().any(|member| member.status == status);
        if any_member(MemberStatus::NotPolled) && !is_timed_out {
            return wait(Some(deadline), true);
        }
        // A version that no agent runs is untested and must not settle.
        return if any_member(MemberStatus::Confirmed) {
            Decision::Move(RolloutMove::Settle)
        } else {
            wait(None, true)
        };
    }
    let target = next_coverage(&batch, total, is_opened, is_timed_out).min(total);
    if target <= batch.covered {
        return wait((is_opened && !is_timed_out).then_some(deadline), true);
    }
    if is_opened {
        let since = input.complete_since.unwrap_or(input.now);
        let pause_until = since + PAUSE_MS;
        if input.now < pause_until {
            return wait(Some(pause_until), true);
        }
    }
    Decision::Move(RolloutMove::Batch {
        threshold: input.members[target - 1].placement.saturating_add(1),
        size: u32::try_from(target).unwrap_or(u32::MAX),
    })
}

pub(super) fn wait(until: Option<FleetTime>, is_complete: bool) -> Decision {
    Decision::Wait { until, is_complete }
}

fn count_batch(input: &PlannerInput<'_>) -> BatchCounts {
    let count_below = |limit: u64| input.members.partition_point(|member| member.placement < limit);
    let covered = count_below(input.threshold);
    let base = count_below(input.candidate.base).min(covered);
    // A batch of fewer than ten agents is too small a sample, so include the agents that precede it.
    let from = base.min(covered.saturating_sub(FIRST_BATCH));
    let count_status_from = |from: usize, status: MemberStatus| {
        let members = input.members[from..covered].iter();
        members.filter(|member| member.status == status).count()
    };
    BatchCounts {
        covered,
        added: covered - base,
        added_polled: covered - base - count_status_from(base, MemberStatus::NotPolled),
        evaluated: covered - from - count_status_from(from, MemberStatus::NotPolled),
        confirmed: count_status_from(from, MemberStatus::Confirmed),
        waiting: count_status_from(from, MemberStatus::Waiting),
    }
}

/// Returns the total number of agents that the next step may cover.
///
/// If no agent of the batch has polled, others are added in their place, because none has received the version. Agents
/// that received it and then stopped responding are not replaced. In a small group, one agent at a time is added until
/// one confirms.
fn next_coverage(batch: &BatchCounts, total: usize, is_opened: bool, is_timed_out: bool) -> usize {
    let first_size = if total < SMALL_GROUP_LIMIT { 1 } else { FIRST_BATCH };
    if !is_opened || batch.covered == 0 {
        return first_size;
    }
    let growth = (batch.covered * batch.confirmed).div_ceil(batch.evaluated.max(1));
    let none_polled = batch.added > 0 && batch.added_polled == 0;
    if growth == 0 && batch.covered < FIRST_BATCH {
        return batch.covered + usize::from(is_timed_out || none_polled);
    }
    let replacements = match batch.added {
        0 if is_timed_out => FIRST_BATCH,
        added if none_polled => added,
        _ => 0,
    };
    (batch.covered + growth.max(replacements)).max(FIRST_BATCH)
}

#[cfg(test)]
mod tests;
