//! Finds the rollouts that have succeeded, and need a census because something has happened during their watch.

use std::collections::{BTreeMap, BTreeSet};

use ampora_fleet::records::{AgentRecord, Attempt, Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_flow::{Canary, Difference, Track, needs_comparison};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_time::{FleetTime, WallTime};

use crate::census::Census;
use crate::data_gate::{change_of, start_of_attempt};
use crate::planner::Decision;

/// An agent's data is watched until its collector has had traffic for this long.
const WATCHED_TRAFFIC_MS: u64 = 3_600_000;

/// The watched rollouts that needed nothing at their last census. This lives in the memory of the task. A new holder of
/// the lease takes one census of each.
#[derive(Clone, Debug, Default)]
pub struct Watch {
    /// The number of failures that each had seen then.
    at_rest: BTreeMap<RolloutId, u32>,
}

impl Watch {
    /// Returns the watched rollouts that need a census. `suspects` are the agents that may lose data, as their owners
    /// report.
    pub fn due(&mut self, fleet: &Fleet, suspects: &BTreeSet<InstanceUid>, now: FleetTime) -> BTreeSet<RolloutId> {
        let rollout_of = |uid: &InstanceUid| Some(fleet.rollout_of(fleet.agent_record(*uid)?.attempt()?)?.id);
        let suspected: BTreeSet<_> = suspects.iter().filter_map(rollout_of).collect();
        let earlier = std::mem::take(&mut self.at_rest);
        let mut due = BTreeSet::new();
        for rollout in fleet.groups(None).filter_map(|group| fleet.watched_rollout(group, now)) {
            if earlier.get(&rollout.id) == Some(&rollout.failures_seen) && !suspected.contains(&rollout.id) {
                self.at_rest.insert(rollout.id, rollout.failures_seen);
            } else {
                due.insert(rollout.id);
            }
        }
        due
    }

    /// Notes the decision about a census.
    pub fn note(&mut self, census: &Census, decision: &Decision) {
        let rollout = &census.rollout;
        // Agents are kept from the revision until a census finds that the last second try has passed.
        let is_decided = !census.has_open_reverts() && rollout.withheld_from.is_empty();
        if rollout.state == RolloutState::Succeeded && decision.rollout_move.is_none() && is_decided {
            self.at_rest.insert(rollout.id, rollout.failures_seen);
        }
    }
}

/// Returns the attempt of an agent whose data a rollout watches, with that rollout. The agent's owner calls this, and then
/// [`is_suspect`], for each export.
pub fn watched_attempt<'a>(
    fleet: &'a Fleet,
    agent: &'a AgentRecord,
    now: FleetTime,
) -> Option<(&'a Rollout, &'a Attempt)> {
    let attempt = agent.attempt().filter(|attempt| attempt.failure.is_none())?;
    let rollout = fleet.rollout_of(attempt).filter(|rollout| rollout.is_active() || fleet.is_watched(rollout, now))?;
    Some((rollout, attempt))
}

/// Returns `true` if a rollout may still act on an agent, or use it as evidence. `busy_ms` is the time for which its
/// collector has had traffic.
pub fn is_being_judged(fleet: &Fleet, agent: &AgentRecord, busy_ms: u64, now: FleetTime) -> bool {
    // The members that a rollout has not reached are its control. An agent also follows the rollout of its attempt
    // outside its group.
    let of_group = fleet.group_of(agent).and_then(|group| fleet.rollout(group.rollout?));
    let of_attempt = agent.attempt().and_then(|attempt| fleet.rollout_of(attempt));
    of_group.into_iter().chain(of_attempt).any(|rollout| {
        let is_watched = fleet.remaining_watch(rollout, now).is_some();
        rollout.is_open() || is_watched && (busy_ms <= WATCHED_TRAFFIC_MS || !rollout.withheld_from.is_empty())
    })
}

/// Returns `true` if the owner of an agent should report that it may lose data. `difference` compares the agent's files
/// before and after the attempt. `now` is `wall_time` on the clock of `track`.
pub fn is_suspect(
    (rollout, attempt): (&Rollout, &Attempt),
    track: &mut Track,
    difference: Difference,
    now: FleetTime,
    wall_time: WallTime,
) -> bool {
    let offered = wall_time - now.ms_since(start_of_attempt(rollout, attempt.offered_at));
    if track.busy_ms() > WATCHED_TRAFFIC_MS || track.process_began().is_none_or(|began| began < offered) {
        return false;
    }
    let canary = Canary::new(track.evidence(offered, wall_time), attempt.confirmed_at.map(|at| now.ms_since(at)));
    needs_comparison(&canary, &change_of(rollout, difference))
}
