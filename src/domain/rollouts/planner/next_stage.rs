//! Chooses the agents of the next stage.

use std::cmp::Reverse;

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{Obstacle, StagedPlan};
use ampora_fleet::state::limits::{FREQUENT_REPORTERS_MAX, STAGE_NAMED_MAX};
use ampora_ids::InstanceUid;

use super::{Next, Planner};
use crate::coverage::{StageMembers, share_of_range, tighten};
use crate::kinds::{Chooser, Survey};
use crate::status::AgentStatus::Works;

/// The number of the busiest agents that export their own metrics often. They hold much of a group's data.
const BUSIEST_REPORTERS: usize = 32;

/// The share of a group's traffic at which the first stage stops adding kinds. The others lead the next stage.
const FIRST_STAGE_TRAFFIC_PERCENT: u64 = 20;

/// The agents that a stage adds.
struct NewStage {
    /// The stage covers the agents whose placement is below this value.
    threshold: u64,
    /// The further agents that it covers.
    named: Vec<InstanceUid>,
    /// The number of all added agents that are connected.
    size: u32,
}

impl NewStage {
    fn of_named(named: Vec<InstanceUid>) -> Self {
        Self { threshold: 0, size: u32::try_from(named.len()).unwrap_or(u32::MAX), named }
    }
}

impl Planner<'_> {
    /// Opens the next stage, or settles the revision if none is left.
    pub(super) fn open_stage(&self) -> Next {
        let Some(survey) = self.census.survey() else {
            return Next::Idle;
        };
        match self.rollout.staged_plan() {
            Some(plan) => self.open_planned_stage(plan, &survey),
            None => self.open_default_stage(&survey),
        }
    }

    fn open_planned_stage(&self, plan: &StagedPlan, survey: &Survey) -> Next {
        let census = self.census;
        let index = self.rollout.stages.len();
        let Some(stage) = plan.stages.get(index) else {
            return Next::Take(Step::Settle);
        };
        // A percentage of an empty group would cover none of the agents that arrive later.
        if census.coverage.is_empty() && census.unchanged.members() == 0 {
            return Next::Blocked(Obstacle::NoAgent);
        }
        let StageMembers { threshold, mut added } = census.coverage.clone().open(index, stage);
        let size = added.iter().map(|agent| u32::from(agent.is_connected)).sum();
        let (threshold, named) =
            stage.percent().map(|percent| tighten(percent, threshold, &mut added)).unwrap_or_default();
        let mut members: Vec<_> = added.iter().filter(|agent| agent.is_connected).collect();
        Chooser::new(survey).sort(&mut members);
        self.open(NewStage { threshold, named, size }, members.iter().map(|agent| agent.uid), survey)
    }

    /// Opens the next stage of slow start: an agent of each kind, then a tenth, half and all of the group. No stage
    /// restarts more than half of it.
    fn open_default_stage(&self, survey: &Survey) -> Next {
        let census = self.census;
        let remaining = census.coverage.connected();
        // An agent can choose a uid whose placement no threshold exceeds. It must not cause further stages.
        let was_last_stage = self.rollout.stages.last().is_some_and(|stage| stage.threshold == u64::MAX);
        if remaining == 0 || was_last_stage || self.passes_by_time() && !census.stages.is_empty() {
            let is_proven = !census.stages.is_empty() || census.unchanged[Works] > 0;
            return if is_proven { Next::Take(Step::Settle) } else { Next::Blocked(Obstacle::NoAgent) };
        }
        let reached: u32 = census.stages.iter().map(|stage| stage.present()).sum();
        let members = reached + remaining;
        let tenth = members.div_ceil(10);
        let half = members / 2;
        let opened = census.stages.len();
        // A stage of a tenth that would not even double the agents is not worth its time.
        let is_tenth_worthwhile = tenth >= 2 * reached && tenth > reached;
        let stage = if opened == 0 {
            self.first_stage(members, survey)
        } else if opened == 1 && is_tenth_worthwhile {
            self.later_stage(tenth - reached, 10, survey)
        } else if opened <= 2 && remaining > half {
            self.later_stage(remaining - half, 50, survey)
        } else {
            NewStage { threshold: u64::MAX, named: Vec::new(), size: remaining }
        };
        self.open(stage, std::iter::empty(), survey)
    }

    /// Names the first agents. A threshold would also cover any number of agents that connect later.
    ///
    /// The canaries of a replaced rollout come first. They restart in any case, and may be waiting for a repair.
    fn first_stage(&self, members: u32, survey: &Survey) -> NewStage {
        let count_max = (members as usize / 2).clamp(1, STAGE_NAMED_MAX);
        let count_min = first_stage_size_min(members);
        let mut candidates = self.census.coverage.candidates();
        let mut chooser = Chooser::new(survey);
        chooser.sort(&mut candidates);
        let earlier: Vec<_> = candidates.extract_if(.., |agent| agent.was_canary).collect();
        let mut named = Vec::new();
        if earlier.len() > count_min {
            // The replaced rollout may have reached half of the group, which is no reason to risk as many agents.
            candidates = earlier;
        } else {
            for agent in earlier {
                chooser.add_canary(agent.uid, &agent.kinds);
                named.push(agent.uid);
            }
        }
        let further = count_min.saturating_sub(named.len())..=count_max - named.len();
        named.extend(chooser.cover(&candidates, further, FIRST_STAGE_TRAFFIC_PERCENT));
        fill_up(&mut named, count_min, candidates.iter().map(|agent| agent.uid));
        NewStage::of_named(named)
    }

    /// Adds `count` agents, which bring the rollout to `percent` of the group. The kinds that the earlier stages had no
    /// room for come first.
    fn later_stage(&self, count: u32, percent: u32, survey: &Survey) -> NewStage {
        let coverage = &self.census.coverage;
        if coverage.has_several_teams {
            // No team must be able to fill the stage with its own agents.
            let threshold = share_of_range(percent);
            let named = NewStage::of_named(coverage.required_beyond(threshold));
            return NewStage { threshold, size: named.size + coverage.connected_below(threshold), ..named };
        }
        if count as usize > STAGE_NAMED_MAX {
            return NewStage { threshold: coverage.threshold_for_connected(count), named: Vec::new(), size: count };
        }
        let mut candidates = coverage.candidates();
        let mut chooser = Chooser::new(survey);
        for canary in &coverage.canaries {
            chooser.add_canary(canary.uid, &canary.kinds);
        }
        chooser.sort(&mut candidates);
        let mut named = chooser.cover(&candidates, 0..=count as usize, 100);
        // The others are taken by chance, so that busy agents get the revision while there is still a control.
        fill_up(&mut named, count as usize, coverage.ranked_candidates().iter().map(|agent| agent.uid));
        NewStage::of_named(named)
    }

    /// Returns the step that opens a stage. The first one also lists the agents that report often: the busiest of the
    /// group, and as many of the stage's `members` as fit.
    fn open(&self, stage: NewStage, members: impl Iterator<Item = InstanceUid>, survey: &Survey) -> Next {
        let mut frequent_reporters = Vec::new();
        if self.rollout.stages.is_empty() && self.rollout.to.flow {
            let mut by_traffic = self.census.coverage.candidates();
            by_traffic.sort_by_key(|agent| Reverse(survey.get(&agent.uid).map(|traffic| traffic.items_per_minute)));
            frequent_reporters.extend(by_traffic.iter().take(BUSIEST_REPORTERS).map(|agent| agent.uid));
            fill_up(&mut frequent_reporters, FREQUENT_REPORTERS_MAX, members);
        }
        let NewStage { threshold, named, size } = stage;
        Next::Take(Step::Open { threshold, named, size, frequent_reporters })
    }
}

/// Returns the fewest agents in the first stage of slow start, for a group of this size. Among two agents, one cannot
/// pass the stage alone. Among three, one cannot stop it by reporting a failure.
fn first_stage_size_min(members: u32) -> usize {
    match members {
        0..4 => 1,
        4..20 => 2,
        20.. => 3,
    }
}

/// Adds candidates to `agents` until it has `count` different ones.
pub(super) fn fill_up(agents: &mut Vec<InstanceUid>, count: usize, candidates: impl IntoIterator<Item = InstanceUid>) {
    for uid in candidates {
        if agents.len() >= count {
            return;
        }
        if !agents.contains(&uid) {
            agents.push(uid);
        }
    }
}
