//! Plans how temporary parts and taps come and go: by slow start, and apart from any rollout.
//!
//! In each group, one agent changes first. Each further batch is twice as large, and starts once the agents of the last
//! one work. The batches are kept only in memory; another node that takes over begins with one agent again.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::proposal::{EndedPart, MoveOverlays};
use ampora_fleet::records::{AgentRecord, Group};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{AGENTS_STEP, PARTS_MAX};
use ampora_ids::InstanceUid;
use ampora_time::{FleetTime, WallTime};

use crate::impact::GroupName;

/// The size of the largest batch.
const BATCH_MAX: usize = 16 * AGENTS_STEP;

/// The latest batch of each group that has agents to change.
#[derive(Debug, Default)]
pub struct OverlayPlanner(BTreeMap<GroupName, Batch>);

#[derive(Debug)]
struct Batch {
    /// The agents, each with whether it was unhealthy before.
    agents: Vec<(InstanceUid, bool)>,
    started_at: FleetTime,
}

/// Returns `true` if a group or an agent has temporary parts or taps, so that there may be something to plan.
pub fn are_in_use(fleet: &Fleet) -> bool {
    fleet.agents_with_overlay().next().is_some() || fleet.groups(None).any(|it| it.samples || !it.temporary.is_empty())
}

impl OverlayPlanner {
    /// Returns the proposals that are due. `outdated` holds the agents that [lack their due parts](Fleet::has_due_parts).
    /// `wall_time` is the time on which the majority of nodes agree, if it is known.
    pub fn plan(
        &mut self,
        fleet: &Fleet,
        outdated: &[&AgentRecord],
        (now, wall_time): (FleetTime, Option<WallTime>),
    ) -> Vec<MoveOverlays> {
        let mut ended = self.ended_parts(fleet, now, wall_time);
        if !ended.is_empty() {
            ended.truncate(PARTS_MAX);
            return vec![MoveOverlays { ended, agents: Vec::new() }];
        }
        let (mut agents, mut waiting) = (Vec::new(), BTreeMap::<GroupName, Vec<&AgentRecord>>::new());
        for agent in outdated {
            let overlay = agent.rollout_history.overlay.as_ref();
            if is_reachable(fleet, agent) && overlay.is_none_or(|overlay| overlay.failure.is_none()) {
                waiting.entry(fleet.group_of(agent).map(|group| Arc::clone(&group.name))).or_default().push(agent);
            } else if overlay.is_some_and(|overlay| !overlay.is_empty()) && agents.len() < BATCH_MAX {
                // No collector restarts for this. An absent agent that has no parts gets them when it is back.
                agents.push(agent.uid);
            }
        }
        self.0
            .retain(|group, batch| waiting.contains_key(group) || !batch.works(fleet) && !batch.is_overdue(fleet, now));
        for (group, mut candidates) in waiting {
            let size = match self.0.get(&group) {
                Some(last) if last.is_outdated(fleet) => last.agents.len(),
                Some(last) if last.works(fleet) => BATCH_MAX.min(2 * last.agents.len()),
                Some(last) if last.is_overdue(fleet, now) => last.agents.len(),
                Some(_) => continue,
                None => 1,
            };
            // Only an agent that works can show that a part does harm.
            candidates.sort_by_cached_key(|agent| (fleet.is_failing(agent), agent.is_unhealthy()));
            let batch: Vec<_> = candidates.iter().take(size).map(|agent| (agent.uid, agent.is_unhealthy())).collect();
            agents.extend(batch.iter().map(|(uid, _)| *uid));
            self.0.insert(group, Batch { agents: batch, started_at: now });
        }
        agents.chunks(AGENTS_STEP).map(|agents| MoveOverlays { ended: Vec::new(), agents: agents.to_vec() }).collect()
    }

    /// Returns the parts whose time is over, and those with which an agent has failed or has become unhealthy,
    /// unless it was failing before.
    fn ended_parts(&self, fleet: &Fleet, now: FleetTime, wall_time: Option<WallTime>) -> Vec<EndedPart> {
        let refused = fleet
            .agents_with_overlay()
            .filter_map(|it| Some((it, it.rollout_history.overlay.as_ref()?.failure.clone()?)));
        let overdue = self.0.values().filter(|batch| batch.is_overdue(fleet, now)).flat_map(|batch| &batch.agents);
        let were_healthy = overdue.filter(|(_, was_unhealthy)| !was_unhealthy).filter_map(|(uid, _)| fleet.agent(*uid));
        let hurt = were_healthy.filter(|it| it.is_unhealthy()).map(|it| (it, Arc::from("an agent became unhealthy")));
        let mut ended = BTreeMap::new();
        let mut end = |group: &Group, index: usize, failure| {
            let part = EndedPart { group: Arc::clone(&group.name), part: Arc::clone(&group.temporary[index]), failure };
            ended.entry((Arc::clone(&group.name), index)).or_insert(part);
        };
        for (agent, error) in refused.chain(hurt) {
            let overlay = agent.rollout_history.overlay.as_ref().filter(|overlay| !overlay.was_failing);
            let Some((group, overlay)) = fleet.group_of(agent).zip(overlay) else { continue };
            for (index, it) in group.temporary.iter().enumerate() {
                if it.part.applies_to(agent) && overlay.parts.iter().any(|held| held.part.adds_same_as(&it.part)) {
                    end(group, index, Some(Arc::clone(&error)));
                }
            }
        }
        for group in fleet.groups(None) {
            for (index, it) in group.temporary.iter().enumerate() {
                if wall_time.is_some_and(|now| it.until <= now) {
                    end(group, index, None);
                }
            }
        }
        ended.into_values().collect()
    }
}

impl Batch {
    /// Returns `true` if every agent has confirmed its new files and is no less healthy, or has been forgotten or has left.
    fn works(&self, fleet: &Fleet) -> bool {
        self.agents.iter().all(|(uid, was_unhealthy)| {
            fleet.agent(*uid).filter(|agent| is_reachable(fleet, agent)).is_none_or(|agent| {
                let is_confirmed = fleet.desired(agent).version.is_none_or(|release| agent.runs(&release));
                is_confirmed && (*was_unhealthy || !agent.is_unhealthy())
            })
        })
    }

    /// Returns `true` if the parts of every agent have changed again, so that their answers would prove nothing.
    fn is_outdated(&self, fleet: &Fleet) -> bool {
        self.agents.iter().all(|(uid, _)| fleet.agent(*uid).is_some_and(|agent| !fleet.has_due_parts(agent)))
    }

    fn is_overdue(&self, fleet: &Fleet, now: FleetTime) -> bool {
        now >= self.started_at + fleet.rollout_rules().confirm_timeout_ms
    }
}

fn is_reachable(fleet: &Fleet, agent: &AgentRecord) -> bool {
    fleet.session_valid(agent) && fleet.silence(agent).is_none()
}
