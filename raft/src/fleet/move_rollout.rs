//! `MoveRollout`: advances a rollout. The step is rejected if the rollout changed since the proposer read it.

use std::sync::Arc;

use super::context::Context;
use super::limits::FIRST_BATCH_MAX;
use super::{FIRST_BATCH_THRESHOLD, Fleet};
use crate::ids::InstanceUid;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{MoveRollout, RolloutMove, StageMove};
use crate::records::{Assignment, Candidate, Group, RolloutRecord};

impl Fleet {
    pub(super) fn move_rollout(
        &mut self,
        cx: &mut Context<'_>,
        request: &MoveRollout,
    ) -> Result<Outcome, Rejection> {
        let stale = || Rejection::StaleRollout(Arc::clone(&request.group));
        let group = self.groups.get(&request.group).cloned().ok_or_else(stale)?;
        let rollout = self.rollouts.get(&request.group).ok_or_else(stale)?;
        if rollout.revision != request.seen {
            return Err(stale());
        }
        let assignment = group.assignment.as_ref().ok_or_else(stale)?;
        let mut rollout = (**rollout).clone();
        let next_hash = assignment.next.as_ref().map(|next| next.hash);
        let candidate = rollout.candidate.as_mut().ok_or_else(stale)?;
        let is_in_progress = candidate.settled_at_ms.is_none() && Some(candidate.hash) == next_hash;
        if let RolloutMove::Count { unhealthy, members } = &request.to {
            return self.count_unhealthy_agents(cx, &group, rollout, unhealthy, *members);
        }
        if request.to == RolloutMove::Fail {
            return self.fail_rollout(cx, &group, rollout).ok_or_else(stale);
        }
        if !is_in_progress || !self.allows_step(request, candidate) {
            return Err(stale());
        }
        let assignment = match request.to {
            RolloutMove::Count { .. } | RolloutMove::Fail => return Err(stale()),
            RolloutMove::Stage(ref step) => self
                .move_stage(cx, &group.name, assignment, candidate, step)
                .ok_or_else(stale)?,
            RolloutMove::FirstBatch(ref agents) => {
                if assignment.threshold > FIRST_BATCH_THRESHOLD {
                    return Err(stale());
                }
                self.set_first_batch(cx, &group.name, candidate, agents)?;
                Assignment {
                    threshold: FIRST_BATCH_THRESHOLD,
                    ..assignment.clone()
                }
            }
            RolloutMove::Window { threshold, size } => {
                if threshold < assignment.threshold {
                    return Err(stale());
                }
                candidate.open_batch(assignment.threshold, size, (cx.time_ms, cx.wall_ms));
                Assignment {
                    threshold,
                    ..assignment.clone()
                }
            }
            RolloutMove::Settle => {
                candidate.settled_at_ms = Some(cx.time_ms);
                rollout.previous = assignment.settled.clone().or(rollout.previous.take());
                Assignment {
                    settled: assignment.next.clone(),
                    next: None,
                    threshold: 0,
                }
            }
        };
        let group = Group {
            assignment: Some(assignment),
            ..(*group).clone()
        };
        self.put_group_record(cx, Arc::new(group));
        self.put_rollout(cx, rollout);
        Ok(Outcome::Done)
    }

    /// Returns `true` if the step matches the rollout's plan. While the rollout is paused or held by its schedule,
    /// steps that would offer the version to more agents are not allowed.
    fn allows_step(&self, request: &MoveRollout, candidate: &Candidate) -> bool {
        let staged = self.staged_rollout(&request.group, candidate.hash);
        let may_offer = !self.are_offers_stopped(&request.group);
        match request.to {
            RolloutMove::Window { .. } | RolloutMove::FirstBatch(_) => {
                may_offer && staged.is_none()
            }
            RolloutMove::Settle => {
                may_offer && staged.is_none_or(|open| open.has_passed_all_stages())
            }
            RolloutMove::Stage(StageMove::Open { .. }) => may_offer,
            RolloutMove::Stage(_) | RolloutMove::Count { .. } | RolloutMove::Fail => true,
        }
    }

    /// Replaces the first batch. The confirmation timeout restarts only if the batch gains an agent.
    fn set_first_batch(
        &mut self,
        cx: &mut Context<'_>,
        group: &Arc<str>,
        candidate: &mut Candidate,
        agents: &[InstanceUid],
    ) -> Result<(), Rejection> {
        if agents.len() > FIRST_BATCH_MAX {
            return Err(Rejection::TooLarge("agents".into()));
        }
        let open = self.open_rollout_to(group, candidate.hash);
        let open = open.ok_or_else(|| Rejection::StaleRollout(Arc::clone(group)))?;
        if candidate.size == 0 || agents.iter().any(|uid| !open.first_batch.contains(uid)) {
            candidate.opened_at_ms = cx.time_ms;
            candidate.opened_ms = cx.wall_ms;
        }
        let mut first_batch = agents.to_vec();
        first_batch.sort_unstable();
        first_batch.dedup();
        candidate.size = u32::try_from(first_batch.len()).unwrap_or(u32::MAX);
        let record = RolloutRecord {
            first_batch,
            ..(**open).clone()
        };
        self.put_rollout_record(cx, record);
        Ok(())
    }
}
