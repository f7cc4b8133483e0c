//! Replaces the canaries that have left the current stage, or can give no evidence.
//!
//! The kinds that have no canary come first, so an agent is usually replaced by one of the same kind.

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::Step;
use ampora_fleet::records::OpenedStage;
use ampora_ids::InstanceUid;

use super::Planner;
use super::next_stage::fill_up;
use crate::kinds::Chooser;
use crate::status::AgentStatus::{self, Dormant, Excused, Expected, Guest, Held, Reverted};
use crate::status::StatusCounts;

/// If this many polling agents of a stage have not fetched their offer, and no other has, most of them have ended.
const DORMANT_AGENTS_MIN: u32 = 3;

impl Planner<'_> {
    /// Returns the step that names other members for the vacant places of the current stage, and for required kinds that
    /// have no canary.
    pub(super) fn replace_canaries(&self, stage: &StatusCounts, opened: &OpenedStage) -> Option<Step> {
        if !self.may_replace(stage, opened) {
            return None;
        }
        let census = self.census;
        let replaced = self.replaced_statuses(stage);
        let staying = census.named.iter().filter(|agent| !replaced.contains(&agent.status));
        let mut named: Vec<_> = staying.map(|agent| agent.uid).collect();
        let room = census.named_max.saturating_sub(named.len());
        let remaining = stage.members() - stage.sum(&replaced);
        let vacancies = if stage[Dormant] >= DORMANT_AGENTS_MIN && stage[Dormant] == remaining {
            // Most members have probably ended, so it takes many to find one that still polls.
            room
        } else {
            census.places().saturating_sub(remaining as usize)
        };
        if vacancies == 0 && !census.upgradable.is_untried() {
            return None;
        }
        let chosen = self.choose_replacements(stage, &replaced, vacancies, room)?;
        named.extend(chosen);
        Some(Step::Replace(named))
    }

    /// Chooses an agent for each vacancy. Required kinds may take further places, up to `count_max` in all. Returns `None`
    /// if no agent is chosen.
    fn choose_replacements(
        &self,
        stage: &StatusCounts,
        replaced: &[AgentStatus],
        vacancies: usize,
        count_max: usize,
    ) -> Option<Vec<InstanceUid>> {
        let coverage = &self.census.coverage;
        let mut candidates = coverage.ranked_candidates();
        // No gate would stop a bad revision that moves from guest to guest, or among agents that are unhealthy anyway.
        // An empty stage takes unhealthy agents all the same, because the revision may repair them.
        candidates.retain(|agent| (agent.is_healthy || stage.present() == 0) && (!agent.is_guest || stage[Guest] == 0));
        let survey = self.census.survey().unwrap_or_default();
        let mut chooser = Chooser::new(&survey);
        for canary in coverage.canaries.iter().filter(|canary| !replaced.contains(&canary.status)) {
            chooser.add_canary(canary.uid, &canary.kinds);
        }
        let mut chosen = chooser.cover_required(&candidates, count_max);
        let left = vacancies.saturating_sub(chosen.len());
        chosen.extend(chooser.cover(&candidates, 0..=left, 100));
        fill_up(&mut chosen, vacancies, candidates.iter().map(|agent| agent.uid));
        (!chosen.is_empty()).then_some(chosen)
    }

    fn may_replace(&self, stage: &StatusCounts, opened: &OpenedStage) -> bool {
        // The stage is empty on purpose if the earlier stages cover its share. If those are empty too, no member needed
        // the revision when it opened.
        let has_earlier_members = self.census.stages.iter().any(|other| other.members() > 0);
        let is_empty_on_purpose = opened.size == 0 && stage.members() == 0 && has_earlier_members;
        self.rollout.may_offer()
            && self.census.named_max > 0
            && !self.census.stage_has_selector()
            && !is_empty_on_purpose
            && !self.passes_by_time()
            && !self.are_departures_spreading()
            && !mutants::is_active(Mutant::CanariesNotReplaced)
    }

    /// Returns the statuses of the agents that give up their place in the stage.
    fn replaced_statuses(&self, stage: &StatusCounts) -> Vec<AgentStatus> {
        let mut statuses = AgentStatus::GONE.to_vec();
        statuses.push(Held);
        if self.departures.are_ordinary {
            statuses.extend(AgentStatus::LEAVING);
        }
        if self.now >= self.deadline {
            statuses.push(Expected);
        }
        if !self.can_give_evidence(stage) {
            statuses.extend([Excused, Guest, Reverted]);
        }
        statuses
    }
}
