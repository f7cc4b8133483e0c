//! `MoveRollout`: advances a rollout. The step is rejected if the rollout changed since the proposer read it.

use std::sync::Arc;

use super::Fleet;
use super::context::Context;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{MoveRollout, RolloutMove};
use crate::records::{Assignment, Group};

impl Fleet {
    pub(super) fn move_rollout(
        &mut self,
        cx: &mut Context<'_>,
        given: &MoveRollout,
    ) -> Result<Outcome, Rejection> {
        let moved = || Rejection::RolloutMoved(Arc::clone(&given.group));
        let group = self.groups.get(&given.group).ok_or_else(moved)?;
        let rollout = self.rollouts.get(&given.group).ok_or_else(moved)?;
        if rollout.revision != given.seen {
            return Err(moved());
        }
        let assignment = group.assignment.as_ref().ok_or_else(moved)?;
        let mut rollout = (**rollout).clone();
        let next = assignment.next.as_ref().map(|next| next.hash);
        let candidate = rollout.candidate.as_mut().ok_or_else(moved)?;
        let is_under_way = candidate.settled_at_ms.is_none() && Some(candidate.hash) == next;
        if let RolloutMove::Count { unhealthy, members } = &given.to {
            let group = Arc::clone(group);
            return self.count_failures(cx, &group, rollout, unhealthy, *members);
        }
        if !is_under_way || self.is_paused(&given.group) {
            return Err(moved());
        }
        let assignment = match given.to {
            RolloutMove::Count { .. } => return Err(moved()),
            RolloutMove::Window { threshold, size } => {
                if threshold < assignment.threshold {
                    return Err(moved());
                }
                candidate.base = assignment.threshold;
                candidate.size = size;
                candidate.opened_at_ms = cx.time_ms;
                candidate.opened_ms = cx.wall_ms;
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
            ..(**group).clone()
        };
        self.put_group_record(cx, Arc::new(group));
        self.put_rollout(cx, rollout);
        Ok(Outcome::Done)
    }
}
