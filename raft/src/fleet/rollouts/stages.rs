//! Advances a rollout that has a staged plan.
//!
//! A stage is a batch of agents that an operator chose. After its agents have answered, the stage is watched for a
//! while (it soaks) before the next stage opens.

use std::sync::Arc;

use ampora_time::WallTime;

use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::fleet::limits::STAGE_NAMED_MAX;
use crate::fleet::{FIRST_BATCH_THRESHOLD, Fleet};
use crate::proposal::StageMove;
use crate::records::{Assignment, Candidate, OpenedStage, RolloutCounts, RolloutRecord, StageState};

impl RolloutRecord {
    /// Returns `true` if no stage is in progress, so that the next one may open.
    pub fn is_between_stages(&self) -> bool {
        self.stages.last().is_none_or(|stage| matches!(stage.state, StageState::Closed { .. }))
    }

    /// Returns `true` if all planned stages are closed.
    pub(in crate::fleet) fn has_passed_all_stages(&self) -> bool {
        self.is_between_stages() && self.staged_plan().is_none_or(|plan| plan.stages.len() == self.stages.len())
    }
}

impl Fleet {
    /// Performs a step and returns the group's new assignment. If the step is not valid in the current state, changes
    /// nothing and returns `None`.
    pub(in crate::fleet) fn move_stage(
        &mut self,
        cx: &mut Context<'_>,
        group: &str,
        assignment: &Assignment,
        candidate: &mut Candidate,
        step: &StageMove,
    ) -> Option<Assignment> {
        let stored = Arc::clone(self.staged_rollout(group, candidate.hash)?);
        let planned_stages = &stored.staged_plan()?.stages;
        let (mut record, mut assignment) = ((*stored).clone(), assignment.clone());
        match *step {
            StageMove::Open { ref named, .. } if named.len() > STAGE_NAMED_MAX => return None,
            StageMove::Open { threshold, agents, ref named } => {
                let stage = planned_stages.get(stored.stages.len()).filter(|_| stored.is_between_stages())?;
                let size = candidate.size.saturating_add(agents);
                candidate.open_batch(assignment.threshold, size, (cx.fleet_time, cx.wall_time));
                // The proposed threshold only applies to a stage that is defined by a percentage.
                let threshold = stage.percent().map_or(0, |_| threshold);
                assignment.threshold = assignment.threshold.max(threshold).max(FIRST_BATCH_THRESHOLD);
                record.stages.push(OpenedStage {
                    threshold: assignment.threshold,
                    named: named.clone(),
                    opened_at: cx.wall_time,
                    counts: RolloutCounts { agents, ..RolloutCounts::default() },
                    counted_since_fleet: cx.fleet_time,
                    counted_since: cx.wall_time,
                    may_reopen: true,
                    ..OpenedStage::default()
                });
                self.audit_stage_opened(cx, &record, planned_stages.len());
            }
            StageMove::Soak => {
                let stage = record.stages.last_mut().filter(|stage| stage.state == StageState::Running)?;
                stage.state = StageState::Soaking { since: cx.fleet_time };
            }
            StageMove::EndSoak => {
                let (stage, plan) = record.stages.iter_mut().zip(planned_stages).next_back()?;
                stage.state = match stage.state {
                    StageState::Soaking { .. } if plan.is_manual => StageState::Waiting,
                    StageState::Soaking { .. } => StageState::Closed { closed_at: cx.wall_time },
                    StageState::Running | StageState::Waiting | StageState::Closed { .. } => {
                        return None;
                    }
                };
            }
            StageMove::Reopen => reopen(record.stages.last_mut()?)?,
            StageMove::Hold(until) => set_held_until(cx, &mut record, candidate, until),
        }
        self.put_rollout_record(cx, record);
        Some(assignment)
    }

    fn audit_stage_opened(&mut self, cx: &mut Context<'_>, record: &RolloutRecord, stage_count: usize) {
        let text = Json::Text(format!("stage {} of {stage_count}", record.stages.len()));
        self.record_rollout_event(cx, "rollout.stage_opened", record, ("reason", text));
    }
}

/// Returns a stage to `Running`, so that it has to soak again. Returns `None` if the stage may not reopen.
fn reopen(stage: &mut OpenedStage) -> Option<()> {
    std::mem::take(&mut stage.may_reopen).then(|| stage.state = StageState::Running)
}

/// Suspends offers until a given time, or resumes them if it is `None`.
///
/// When offers resume, the time limit for confirming the version restarts. Bad health that began while offers were
/// suspended does not count as a failure.
fn set_held_until(cx: &Context<'_>, record: &mut RolloutRecord, candidate: &mut Candidate, until: Option<WallTime>) {
    record.held_until = until;
    if until.is_none() && !record.stages.is_empty() {
        (candidate.opened_at_fleet, candidate.opened_at) = (cx.fleet_time, cx.wall_time);
        for stage in &mut record.stages {
            stage.counted_since = cx.wall_time;
        }
    }
}
