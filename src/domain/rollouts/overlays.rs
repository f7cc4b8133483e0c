//! Plans how agents get and lose temporary parts, taps and renewed secrets. That happens in batches, apart from any
//! rollout.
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

/// Plans the changes of overlays in all groups.
#[derive(Debug, Default)]
pub struct OverlayPlanner {
    /// The latest batch of each group that has agents to change.
    batches: BTreeMap<GroupName, Batch>,
}

#[derive(Debug)]
struct Batch {
    agents: Vec<BatchAgent>,
    started_at: FleetTime,
}

#[derive(Debug)]
struct BatchAgent {
    uid: InstanceUid,
    /// Whether it was unhealthy before the batch started.
    was_unhealthy: bool,
}

/// Returns `true` if a group or an agent may need an overlay, so that there may be something to plan.
pub fn are_in_use(fleet: &Fleet) -> bool {
    fleet.agents_with_overlay().next().is_some()
        || fleet
            .groups(None)
            .any(|group| group.samples || !group.temporary.is_empty() || fleet.may_need_renewals(group))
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
        let mut agents = Vec::new();
        let mut waiting = BTreeMap::<GroupName, Vec<&AgentRecord>>::new();
        for agent in outdated {
            let overlay = agent.rollout_history.overlay.as_ref();
            if is_reachable(fleet, agent) && overlay.is_none_or(|overlay| overlay.failure.is_none()) {
                waiting.entry(fleet.group_of(agent).map(|group| Arc::clone(&group.name))).or_default().push(agent);
            } else if overlay.is_some_and(|overlay| !overlay.is_empty()) && agents.len() < BATCH_MAX {
                // This agent is away or has failed, so changing its parts needs no batch. An absent agent that has no
                // parts gets them when it is back.
                agents.push(agent.uid);
            }
        }
        self.batches
            .retain(|group, batch| waiting.contains_key(group) || !batch.works(fleet) && !batch.is_overdue(fleet, now));
        for (group, candidates) in waiting {
            if let Some(size) = self.batches.get(&group).map_or(Some(1), |last| last.next_size(fleet, now)) {
                let batch = Batch::new(fleet, candidates, size, now);
                agents.extend(batch.agents.iter().map(|agent| agent.uid));
                self.batches.insert(group, batch);
            }
        }
        agents.chunks(AGENTS_STEP).map(|agents| MoveOverlays { ended: Vec::new(), agents: agents.to_vec() }).collect()
    }

    /// Returns the parts whose time is over, and those with which an agent has failed or has become unhealthy,
    /// unless it was failing before.
    fn ended_parts(&self, fleet: &Fleet, now: FleetTime, wall_time: Option<WallTime>) -> Vec<EndedPart> {
        let mut ended = BTreeMap::new();
        let mut end = |group: &Group, index: usize, failure| {
            let part = EndedPart { group: Arc::clone(&group.name), part: Arc::clone(&group.temporary[index]), failure };
            ended.entry((Arc::clone(&group.name), index)).or_insert(part);
        };
        for (agent, error) in self.failed_agents(fleet, now) {
            let overlay = agent.rollout_history.overlay.as_ref().filter(|overlay| !overlay.was_failing);
            let Some((group, overlay)) = fleet.group_of(agent).zip(overlay) else { continue };
            for (index, temporary) in group.temporary.iter().enumerate() {
                let is_given = overlay.parts.iter().any(|given| given.part.adds_same_as(&temporary.part));
                if is_given && temporary.part.applies_to(agent) {
                    end(group, index, Some(Arc::clone(&error)));
                }
            }
        }
        for group in fleet.groups(None) {
            for (index, temporary) in group.temporary.iter().enumerate() {
                if wall_time.is_some_and(|now| temporary.until <= now) {
                    end(group, index, None);
                }
            }
        }
        ended.into_values().collect()
    }

    /// Returns the agents that have refused their overlay, or are still unhealthy with it when their batch is overdue.
    /// Each comes with its error.
    fn failed_agents<'a>(&self, fleet: &'a Fleet, now: FleetTime) -> Vec<(&'a Arc<AgentRecord>, Arc<str>)> {
        let mut failed = Vec::new();
        for agent in fleet.agents_with_overlay() {
            if let Some(error) = agent.rollout_history.overlay.as_ref().and_then(|overlay| overlay.failure.clone()) {
                failed.push((agent, error));
            }
        }
        let overdue = self.batches.values().filter(|batch| batch.is_overdue(fleet, now));
        for member in overdue.flat_map(|batch| &batch.agents).filter(|member| !member.was_unhealthy) {
            if let Some(agent) = fleet.agent(member.uid).filter(|agent| agent.is_unhealthy()) {
                failed.push((agent, Arc::from("an agent became unhealthy")));
            }
        }
        failed
    }
}

impl Batch {
    /// Takes up to `size` of the candidates. Those that work come first, because only they can show that a part does harm.
    fn new(fleet: &Fleet, mut candidates: Vec<&AgentRecord>, size: usize, now: FleetTime) -> Self {
        candidates.sort_by_cached_key(|agent| (fleet.is_failing(agent), agent.is_unhealthy()));
        let chosen = candidates.iter().take(size);
        let agents = chosen.map(|agent| BatchAgent { uid: agent.uid, was_unhealthy: agent.is_unhealthy() }).collect();
        Self { agents, started_at: now }
    }

    /// Returns the size of the batch that follows this one; `None` while this one still has time to answer.
    fn next_size(&self, fleet: &Fleet, now: FleetTime) -> Option<usize> {
        let size = self.agents.len();
        if self.is_outdated(fleet) {
            Some(size)
        } else if self.works(fleet) {
            Some(BATCH_MAX.min(2 * size))
        } else {
            self.is_overdue(fleet, now).then_some(size)
        }
    }

    /// Returns `true` if every agent has confirmed its new files and is no less healthy, or has been forgotten or has left.
    fn works(&self, fleet: &Fleet) -> bool {
        self.agents.iter().all(|member| {
            fleet.agent(member.uid).filter(|agent| is_reachable(fleet, agent)).is_none_or(|agent| {
                let is_confirmed = fleet.offered_spec(agent).is_none_or(|spec| agent.runs(&spec));
                is_confirmed && (member.was_unhealthy || !agent.is_unhealthy())
            })
        })
    }

    /// Returns `true` if the parts of every agent have changed again, so that their answers would prove nothing.
    fn is_outdated(&self, fleet: &Fleet) -> bool {
        self.agents.iter().all(|member| fleet.agent(member.uid).is_some_and(|agent| !fleet.has_due_parts(agent)))
    }

    fn is_overdue(&self, fleet: &Fleet, now: FleetTime) -> bool {
        now >= self.started_at + fleet.rollout_rules().confirm_timeout_ms
    }
}

fn is_reachable(fleet: &Fleet, agent: &AgentRecord) -> bool {
    fleet.session_valid(agent) && fleet.silence(agent).is_none()
}
