//! Finds the *suspects* among this node's agents: those that may lose data because of a new revision.
//!
//! The digest names them, so that a rollout compares them with its control even if they are not in its sample, or if it
//! has already succeeded. See `docs/adr/2026-12-31-reverts.md`.

use std::sync::Arc;

use ampora_base::net::limits::{FairQueue, QuotaKey, Turn};
use ampora_fleet::records::{AgentRecord, Attempt, Rollout};
use ampora_fleet::state::Fleet;
use ampora_flow::{Difference, Track};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_rollouts::watch;
use ampora_time::{FleetTime, WallTime};

use super::{Flow, outlets};

/// The maximum number of suspects in a digest.
const SUSPECTS_MAX: usize = 256;

/// The attempt of an agent whose data a rollout watches.
pub(super) struct WatchedAttempt<'a> {
    rollout: &'a Rollout,
    attempt: &'a Attempt,
    difference: Difference,
    now: FleetTime,
}

impl<'a> WatchedAttempt<'a> {
    /// Returns `None` if no rollout watches the agent, or if its files have not been read yet. They are then requested
    /// for its next export.
    pub(super) fn of(flow: &Flow, fleet: &'a Fleet, agent: &'a AgentRecord, now: FleetTime) -> Option<Self> {
        if !agent.sent_telemetry() {
            return None;
        }
        let (rollout, attempt) = watch::watched_attempt(fleet, agent, now)?;
        let difference = outlets::cached_difference(flow, fleet, rollout, agent, attempt.rollback_target)?;
        Some(Self { rollout, attempt, difference, now })
    }

    /// Returns the fleet time of the offer, which identifies the attempt.
    pub(super) fn offered_at(&self) -> FleetTime {
        self.attempt.offered_at
    }

    /// Returns `true` if the agent may lose data. `offer_seen_at` is this node's earliest sign of the offer.
    pub(super) fn may_lose_data(self, track: &mut Track, offer_seen_at: Option<WallTime>, wall_time: WallTime) -> bool {
        // Fleet time stands still while there is no leader, so the process could seem to be older than its offer.
        let elapsed_ms = offer_seen_at.map_or(0, |at| wall_time.ms_since(at));
        let now = self.now.max(self.attempt.offered_at + elapsed_ms);
        watch::is_suspect((self.rollout, self.attempt), track, self.difference, now, wall_time)
    }
}

/// The suspects of one node, which share the room in its digest: first among teams, then among rollouts.
#[derive(Debug, Default)]
pub(super) struct Suspects(FairQueue<InstanceUid, ()>);

impl Suspects {
    /// Adds an agent that was a suspect under the offer of `offered_at`, unless that attempt or its watch has ended.
    pub(super) fn add_if_watched(&mut self, fleet: &Fleet, agent: &AgentRecord, offered_at: FleetTime, now: FleetTime) {
        if let Some((rollout, attempt)) = watch::watched_attempt(fleet, agent, now)
            && attempt.offered_at == offered_at
        {
            self.add(rollout.id, agent.team().cloned(), agent.uid);
        }
    }

    fn add(&mut self, rollout: RolloutId, team: Option<Arc<str>>, uid: InstanceUid) {
        let share = QuotaKey::account(rollout.to_string()).in_team(team);
        if self.0.len_of(&share) < SUSPECTS_MAX {
            self.0.insert(share, uid, ());
        }
    }

    /// Picks agents from the shares in round-robin order, up to [`SUSPECTS_MAX`].
    pub(super) fn choose(mut self) -> Vec<InstanceUid> {
        let mut chosen = Vec::new();
        while chosen.len() < SUSPECTS_MAX
            && let Some(Turn { quota_key, key: uid, .. }) = self.0.next_turn()
        {
            self.0.remove(&quota_key, &uid);
            chosen.push(uid);
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_large_rollout_nor_a_team_with_many_crowds_out_another_suspect() {
        let mut suspects = Suspects::default();
        for number in 0..1_000_u64 {
            suspects.add(RolloutId(1), None, InstanceUid::from_u128(number.into()));
            let uid = InstanceUid::from_u128(u128::from(number) + 1_000);
            suspects.add(RolloutId(number + 10), Some("hostile".into()), uid);
        }
        let [of_other_rollout, of_other_team] = [5_000, 5_001].map(InstanceUid::from_u128);
        suspects.add(RolloutId(2), None, of_other_rollout);
        suspects.add(RolloutId(1), Some("quiet".into()), of_other_team);
        let chosen = suspects.choose();
        assert_eq!(chosen.len(), SUSPECTS_MAX);
        assert!(chosen.contains(&of_other_rollout) && chosen.contains(&of_other_team));
    }
}
