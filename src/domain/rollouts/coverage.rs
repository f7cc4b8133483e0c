//! Divides the agents of a group among the stages of a rollout plan. Previews and rollouts use the same division.
//!
//! Each agent has a placement, a hash of its uid and the revision. A percentage stage has a threshold, and covers the
//! agents whose placement is below it.
//!
//! An agent chooses its uid, and so its placement. One team could therefore fill a stage with its own agents if the
//! threshold were computed from the placements. In a group of several teams, the threshold is a fixed share of all
//! possible placements instead, and the stage names an agent of each required kind, such as a team, that the threshold
//! misses.

use std::cmp::Reverse;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Rollout, Stage};
use ampora_fleet::state::limits::{STAGE_NAMED_MAX, STAGES_MAX};
use ampora_fleet::state::{Fleet, placement};
use ampora_ids::{ConfigHash, InstanceUid};

use crate::kinds::{Chooser, Kind, Survey, kinds_of};
use crate::status::AgentStatus;

/// A group member that accepts remote configuration and is not yet covered by any stage.
#[derive(Clone, Debug)]
pub struct UncoveredAgent {
    pub uid: InstanceUid,
    /// Whether the agent is connected, and nothing keeps the revision from it.
    pub is_connected: bool,
    /// Whether it is healthy, or only restarts because a replaced rollout has sent it back.
    pub(crate) is_healthy: bool,
    /// Whether it is a guest of the group; see [`crate::census`].
    pub(crate) is_guest: bool,
    /// Whether a rollout that was replaced had reached it.
    pub(crate) was_canary: bool,
    /// Whether it could return to an earlier revision.
    pub(crate) has_rollback_target: bool,
    team: Option<Arc<str>>,
    pub(crate) placement: u64,
    /// The kinds that its record shows; empty unless the planner is about to choose agents by them.
    pub(crate) kinds: Vec<Kind>,
    /// For each stage, whether its selector matches the agent.
    matches_stage: [bool; STAGES_MAX],
}

/// The number of group members covered by the stages opened so far, and the members that remain for later stages.
///
/// Percentages include disconnected members. A threshold taken from the few agents that are connected after an outage
/// could cover any share of the disconnected agents.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    covered: usize,
    uncovered: Vec<UncoveredAgent>,
    /// Whether the members belong to several teams, each of which is judged by itself.
    pub(crate) has_several_teams: bool,
    /// The members of the stages that the rollout has opened.
    pub(crate) canaries: Vec<CoveredAgent>,
}

/// A member of an opened stage.
#[derive(Clone, Debug)]
pub(crate) struct CoveredAgent {
    pub(crate) uid: InstanceUid,
    pub(crate) status: AgentStatus,
    /// See [`UncoveredAgent::kinds`].
    pub(crate) kinds: Vec<Kind>,
}

/// The members that a stage of an operator's plan adds.
#[derive(Debug)]
pub struct StageMembers {
    /// The stage's threshold; 0 if it needs none.
    pub threshold: u64,
    pub added: Vec<UncoveredAgent>,
}

impl UncoveredAgent {
    /// Orders the candidates for a stage. Unhealthy agents and guests come last. Of the others, those that cover more
    /// kinds come first, and then those that have a rollback target.
    pub(crate) fn suitability(&self) -> impl Ord + use<> {
        (!self.is_healthy, self.is_guest, Reverse(self.kinds.len()), !self.has_rollback_target)
    }

    /// Orders the candidates by their suitability, and then by chance.
    fn rank(&self) -> impl Ord + use<> {
        (self.suitability(), self.placement)
    }
}

impl Coverage {
    /// Lets the stages take agents of every team, if the uncovered members belong to several.
    pub fn divide_among_teams(&mut self, fleet: &Fleet, rollout: &Rollout) {
        self.has_several_teams = self.uncovered.windows(2).any(|pair| pair[0].team != pair[1].team);
        if self.has_several_teams {
            self.load_kinds(fleet, rollout);
        }
    }

    /// Adds a member of an opened stage.
    pub(crate) fn add_covered(&mut self, uid: InstanceUid, status: AgentStatus) {
        self.covered += 1;
        self.canaries.push(CoveredAgent { uid, status, kinds: Vec::new() });
    }

    /// Adds a member that is not covered by any opened stage. `hash` identifies the revision that is rolled out.
    pub fn add_uncovered(&mut self, stages: &[Stage], hash: ConfigHash, record: &AgentRecord, is_connected: bool) {
        self.uncovered.push(UncoveredAgent {
            uid: record.uid,
            is_connected,
            is_healthy: !record.is_unhealthy(),
            is_guest: false,
            was_canary: false,
            has_rollback_target: false,
            team: record.team().cloned(),
            placement: placement(record.uid, hash),
            kinds: Vec::new(),
            matches_stage: std::array::from_fn(|index| {
                let selector = stages.get(index).and_then(Stage::selector);
                selector.is_some_and(|selector| selector.matches(record))
            }),
        });
    }

    /// Returns the uncovered member that was added last, so that the census can note the facts that rank it.
    pub(crate) fn last_added(&mut self) -> Option<&mut UncoveredAgent> {
        self.uncovered.last_mut()
    }

    /// Looks up the kinds of all members that matter for the choice of canaries.
    pub(crate) fn load_kinds(&mut self, fleet: &Fleet, rollout: &Rollout) {
        let kinds = |uid: InstanceUid| fleet.agent(uid).map(|record| kinds_of(rollout, record)).unwrap_or_default();
        for agent in &mut self.canaries {
            agent.kinds = kinds(agent.uid);
        }
        for agent in self.uncovered.iter_mut().filter(|agent| agent.is_connected) {
            agent.kinds = kinds(agent.uid);
        }
    }

    /// Returns the uncovered members that are connected.
    pub(crate) fn candidates(&self) -> Vec<&UncoveredAgent> {
        self.uncovered.iter().filter(|agent| agent.is_connected).collect()
    }

    /// Opens the stage with this index, and returns the members that it adds.
    pub fn open(&mut self, index: usize, stage: &Stage) -> StageMembers {
        let threshold = stage.percent().map_or(0, |percent| self.threshold(percent));
        let named = if stage.percent().is_some() && self.has_several_teams {
            self.required_beyond(threshold)
        } else {
            Vec::new()
        };
        let is_added = |agent: &mut UncoveredAgent| {
            agent.placement < threshold || agent.matches_stage.get(index) == Some(&true) || named.contains(&agent.uid)
        };
        let added: Vec<_> = self.uncovered.extract_if(.., is_added).collect();
        self.covered += added.len();
        StageMembers { threshold, added }
    }

    /// Returns a connected member of each required kind that has none below a threshold, as far as a stage can name them.
    pub(crate) fn required_beyond(&self, threshold: u64) -> Vec<InstanceUid> {
        let candidates = self.ranked_candidates();
        let survey = Survey::new();
        let mut chooser = Chooser::new(&survey);
        for agent in candidates.iter().filter(|agent| agent.placement < threshold) {
            chooser.add_canary(agent.uid, &agent.kinds);
        }
        chooser.cover_required(&candidates, STAGE_NAMED_MAX)
    }

    /// Returns whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.covered == 0 && self.uncovered.is_empty()
    }

    /// Returns the number of uncovered members that a stage can take: they are reachable, have not failed, and are not held.
    pub(crate) fn connected(&self) -> u32 {
        self.uncovered.iter().map(|agent| u32::from(agent.is_connected)).sum()
    }

    /// Returns the number of uncovered members that are connected, and that a threshold would cover.
    pub(crate) fn connected_below(&self, threshold: u64) -> u32 {
        self.uncovered.iter().map(|agent| u32::from(agent.is_connected && agent.placement < threshold)).sum()
    }

    /// Returns `true` if an uncovered member could give evidence, because it is connected, healthy and no guest.
    pub(crate) fn can_give_evidence(&self) -> bool {
        self.uncovered.iter().any(|agent| agent.is_connected && agent.is_healthy && !agent.is_guest)
    }

    /// Returns the uncovered members that are connected, the most suitable first, and otherwise in a random order.
    pub(crate) fn ranked_candidates(&self) -> Vec<&UncoveredAgent> {
        let mut agents = self.candidates();
        agents.sort_unstable_by_key(|agent| agent.rank());
        agents
    }

    /// Returns the lowest threshold that adds `count` connected members, or the highest one if that is all of them.
    pub(crate) fn threshold_for_connected(&self, count: u32) -> u64 {
        let connected = self.uncovered.iter().filter(|agent| agent.is_connected);
        let mut placements: Vec<_> = connected.map(|agent| agent.placement).collect();
        let last_index = (count as usize).saturating_sub(1);
        if last_index + 1 >= placements.len() {
            return u64::MAX;
        }
        let (_, last_added, _) = placements.select_nth_unstable(last_index);
        last_added.saturating_add(1)
    }

    /// Returns the lowest threshold with which `percent` of all members are covered, or 0 if they already are. Without
    /// members, the threshold covers that share of the agents that come to need the revision.
    fn threshold(&mut self, percent: u32) -> u64 {
        if percent >= 100 || self.is_empty() || self.has_several_teams {
            return share_of_range(percent);
        }
        let target_count = ((self.covered + self.uncovered.len()) * percent as usize).div_ceil(100);
        let Some(last_index) = target_count.checked_sub(self.covered + 1) else {
            return 0;
        };
        let (_, last_added, _) = self.uncovered.select_nth_unstable_by_key(last_index, |agent| agent.placement);
        last_added.placement.saturating_add(1)
    }
}

/// Returns the threshold that covers `percent` of all possible placements.
pub(crate) fn share_of_range(percent: u32) -> u64 {
    u64::MAX.div_ceil(100).saturating_mul(percent.into())
}

/// Lowers a threshold toward `percent` of the placement range. Returns the new threshold and the added agents that it
/// no longer covers, which the stage must list by uid.
///
/// In a small group the highest placement among the added agents can be far above `percent` of the range. A threshold
/// at that placement would cover too many of the agents that join later.
pub(crate) fn tighten(percent: u32, threshold: u64, added: &mut [UncoveredAgent]) -> (u64, Vec<InstanceUid>) {
    added.sort_unstable_by_key(|agent| Reverse(agent.placement));
    // A stage can list only `STAGE_NAMED_MAX` agents, so the threshold must cover the rest.
    let threshold_min = added.get(STAGE_NAMED_MAX).map_or(0, |agent| agent.placement.saturating_add(1));
    let threshold = threshold.min(share_of_range(percent).max(threshold_min));
    let listed_agents = added.iter().take_while(|agent| agent.placement >= threshold);
    (threshold, listed_agents.map(|agent| agent.uid).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stage_of_a_small_group_covers_only_its_share_of_later_agents() {
        let percent = u64::MAX.div_ceil(100);
        let tightened = |first: u64| {
            let agents = (first..90).map(|at| UncoveredAgent {
                uid: InstanceUid::from_u128(at.into()),
                is_connected: true,
                is_healthy: true,
                is_guest: false,
                was_canary: false,
                has_rollback_target: true,
                team: None,
                placement: at * percent,
                kinds: Vec::new(),
                matches_stage: [false; STAGES_MAX],
            });
            let (threshold, listed_agents) = tighten(10, 89 * percent + 1, &mut agents.collect::<Vec<_>>());
            (threshold / percent, listed_agents.len())
        };
        // A single agent at 89 % is listed by uid, so the threshold drops to the requested 10 %.
        assert_eq!(tightened(89), (10, 1));
        // Only `STAGE_NAMED_MAX` of 90 agents can be listed, so the threshold must still cover the others.
        assert_eq!(tightened(0), (89 - STAGE_NAMED_MAX as u64, STAGE_NAMED_MAX));
    }
}
