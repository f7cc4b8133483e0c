//! The invariant `rollback_reaches_all`: a rollout is not `rolled_back` while a connected agent has yet to return.
//!
//! The check follows the agents that run the version when the rollback begins, for as long as their sessions last. An
//! agent that connects later may do so after the planner's last census.

use std::collections::{BTreeMap, BTreeSet};

use ampora_fleet::records::{AgentRecord, RolloutState};
use ampora_fleet::rows::Row;
use ampora_fleet::state::Fleet;
use ampora_ids::{InstanceUid, RolloutId};

use super::RowChange;

/// The agents that each rollback has yet to restore.
#[derive(Debug, Default)]
pub(super) struct Check {
    awaited: BTreeMap<RolloutId, BTreeSet<InstanceUid>>,
}

impl Check {
    pub(super) fn on_row_changed(&mut self, changed: &RowChange<'_>) {
        let fleet = changed.fleet_before;
        match (&changed.before, &changed.after) {
            (Some(Row::Agent(before)), Some(Row::Agent(after)))
                if before.session != after.session || before.running_hash() != after.running_hash() =>
            {
                self.awaited.values_mut().for_each(|agents| agents.retain(|uid| *uid != after.uid));
            }
            (_, Some(Row::Rollout(rollout))) if rollout.state == RolloutState::RollingBack => {
                self.awaited.entry(rollout.id).or_insert_with(|| {
                    let holders = fleet.agents(None).filter(|agent| agent.runs(&rollout.to));
                    holders.filter(|agent| is_connected(fleet, agent)).map(|agent| agent.uid).collect()
                });
            }
            (_, Some(Row::Rollout(rollout))) => {
                let mut awaited = self.awaited.remove(&rollout.id).into_iter().flatten();
                let left_behind =
                    awaited.find(|uid| fleet.agent_record(*uid).is_some_and(|it| is_connected(fleet, it)));
                if let Some(uid) = left_behind.filter(|_| rollout.state == RolloutState::RolledBack) {
                    let text = format_args!("rollout {} is rolled back, but {uid} runs its version", rollout.id);
                    changed.trace.violation("rollback_reaches_all", text);
                }
            }
            _ => {}
        }
    }
}

fn is_connected(fleet: &Fleet, agent: &AgentRecord) -> bool {
    fleet.session_valid(agent) && fleet.silence(agent).is_none()
}
