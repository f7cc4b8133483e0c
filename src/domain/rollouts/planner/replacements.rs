//! Replaces the canaries that have left the current stage, or can give no evidence.

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::Step;
use ampora_fleet::records::OpenedStage;

use super::Planner;
use crate::status::AgentStatus::{self, Dormant, Excused, Expected, Guest, Held, Reverted};
use crate::status::StatusCounts;

/// If this many polling agents of a stage have not fetched their offer, and no other has, most of them have ended.
const DORMANT_AGENTS_MIN: u32 = 3;

impl Planner<'_> {
    /// Returns the step that names other members for the vacant places of the current stage, if there are any.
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
            (opened.size as usize).clamp(1, census.named_max).saturating_sub(remaining as usize)
        };
        let adds_upgradable = vacancies == 0 && census.upgradable.lacks_canary() && room > 0;
        if vacancies == 0 && !adds_upgradable {
            return None;
        }
        // No gate would stop a bad revision that moves from guest to guest, or among agents that are unhealthy anyway.
        // An empty stage takes unhealthy agents all the same, because the revision may repair them.
        let chosen = census.coverage.pick(vacancies.max(1), |agent| {
            (agent.is_healthy || stage.present() == 0)
                && (!agent.is_guest || stage[Guest] == 0)
                && !(adds_upgradable && agent.keeps_collector)
        });
        if chosen.is_empty() {
            return None;
        }
        named.extend(chosen);
        Some(Step::Replace(named))
    }

    fn may_replace(&self, stage: &StatusCounts, opened: &OpenedStage) -> bool {
        // The stage is empty on purpose if the earlier stages cover its share. If those are empty too, no member needed
        // the revision when it opened.
        let has_earlier_members = self.census.stages.iter().any(|other| other.members() > 0);
        let is_empty_on_purpose = opened.size == 0 && stage.members() == 0 && has_earlier_members;
        self.rollout.may_offer()
            && self.census.named_max > 0
            && !self.stage_has_selector()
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
