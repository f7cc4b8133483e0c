//! Computes the numbers of a rollout that are stored in its record, and shown to operators.

use ampora_comparison::Answer;
use ampora_fleet::records::{Obstacle, Progress, RolloutCounts, RolloutFailure, RolloutState, StageProgress};

use super::Planner;
use crate::gates::{GateCounts, Problems};
use crate::status::StatusCounts;

impl Planner<'_> {
    /// Returns the progress, apart from the verdict on the data and the obstacle of the next step.
    pub(super) fn progress(&self) -> Progress {
        let census = self.census;
        let stored = &self.rollout.progress;
        // The numbers of a success stay as they were, unless agents have failed or were reverted since.
        let is_unchanged = census.failures == stored.failures && census.revert_summary == stored.reverts;
        if self.rollout.state == RolloutState::Succeeded && is_unchanged {
            return stored.clone();
        }
        let is_active = self.rollout.is_active();
        let mut progress = Progress {
            counts: StatusCounts::total(&[census.reached(), census.waiting, census.unchanged]).shown,
            stages: (0..census.stages.len()).map(|index| self.stage_progress(index)).collect(),
            failures: census.failures.clone(),
            obstacle: (is_active && self.passes_by_time()).then_some(Obstacle::NoConfirmation),
            is_untried: is_active && census.is_untried(),
            left_behind: self.rollout.settled_at.and_then(|_| census.upgradable.left_behind()),
            reverts: census.revert_summary.clone(),
            ..Progress::default()
        };
        if self.rollout.is_rolling_back() {
            keep_highest(&mut progress, stored);
        }
        progress
    }

    fn stage_progress(&self, index: usize) -> StageProgress {
        let GateCounts { mut counted, limits, .. } =
            GateCounts::of(self.census, &self.departures, self.rules, index + 1, Problems::Confirmed);
        let is_current = index + 1 == self.census.stages.len();
        // If the revision is blamed for departures, the agents that said goodbye are shown too.
        if is_current && self.departures.answer == Answer::Worse {
            counted.disconnected = self.departures.from_new;
        }
        StageProgress { counts: self.census.stages[index].shown, counted, limits }
    }
}

/// Keeps the numbers from falling while agents are rolled back, so that they show how far the rollout came.
fn keep_highest(progress: &mut Progress, stored: &Progress) {
    progress.counts = highest(progress.counts, stored.counts);
    for (stage, stored_stage) in progress.stages.iter_mut().zip(&stored.stages) {
        *stage = StageProgress { counts: highest(stage.counts, stored_stage.counts), ..*stored_stage };
    }
    if failed_agents(&progress.failures) < failed_agents(&stored.failures) {
        progress.failures.clone_from(&stored.failures);
    }
}

fn highest(new: RolloutCounts, stored: RolloutCounts) -> RolloutCounts {
    RolloutCounts {
        agents: new.agents.max(stored.agents),
        failed: new.failed.max(stored.failed),
        unhealthy: new.unhealthy.max(stored.unhealthy),
        ..stored
    }
}

fn failed_agents(failures: &[RolloutFailure]) -> u32 {
    failures.iter().map(|failure| failure.agents).sum()
}
