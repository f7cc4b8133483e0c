//! `StartRollout`: assigns a version to a group with an operator's plan.

use std::sync::Arc;

use super::super::Fleet;
use super::super::assignment::{DesiredAssignment, is_quarantined, plan_assignment};
use super::super::context::Context;
use super::steer::audit_rollout;
use crate::ids::RolloutId;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::StartRollout;
use crate::records::{Assignment, Group, RolloutPlan, RolloutState, StagedPlan, VersionRef};

impl Fleet {
    pub(in super::super) fn start_requested_rollout(
        &mut self,
        cx: &mut Context<'_>,
        request: &StartRollout,
    ) -> Result<Outcome, Rejection> {
        let name = &request.group;
        let stored = self.group_at_revision(name, None)?;
        request.plan.as_deref().map_or(Ok(()), StagedPlan::check)?;
        let to = self.rendered_version(&request.group_change(), &request.rendered)?;
        let to = to.ok_or_else(|| Rejection::RenderingOutdated(Arc::clone(name)))?;
        let from = stored
            .assignment
            .as_ref()
            .and_then(|assignment| assignment.settled.clone());
        self.check_can_start(&stored, from.as_ref(), &to, request.replaces)?;
        let inherits_offers = self.open_rollout_to(name, to.hash).is_some_and(|open| {
            open.state != RolloutState::RollingBack && self.may_have_offered(open)
        });

        // The new rollout inherits neither the threshold nor the failures of the replaced rollout.
        let clean_assignment = Assignment {
            settled: from.clone(),
            next: None,
            threshold: 0,
        };
        let desired = DesiredAssignment {
            version: Some(to.clone()),
            pace: stored.pace,
            is_staged: request.plan.is_some(),
            restarts_rollout: false,
            now_ms: (cx.time_ms, cx.wall_ms),
        };
        let mut rollout = self.rollout_of(name);
        let group = Group {
            assignment: plan_assignment(Some(&clean_assignment), &mut rollout, desired),
            ..(*stored).clone()
        };
        let variables = self.variables_after_change(&group, &rollout, Some(&request.rendered));
        self.put_variables(cx, name, variables);
        let group = self.record_operator_change(cx, "rollout.start", &stored, group);
        self.put_rollout(cx, rollout);
        self.end_for_successor(cx, &stored);

        let mut record = self.new_rollout(cx, &group, from, to);
        record.inherits_offers = inherits_offers;
        if let Some(plan) = &request.plan {
            record.plan = RolloutPlan::Staged(Arc::clone(plan));
            record.held_until_ms = request.held_until_ms;
        }
        audit_rollout(cx, "rollout.start", &record);
        let record = self.put_rollout_record(cx, record);
        self.drop_old_rollouts(cx);
        Ok(Outcome::Rollout(record))
    }

    fn check_can_start(
        &self,
        group: &Group,
        settled: Option<&VersionRef>,
        to: &VersionRef,
        replaces: Option<RolloutId>,
    ) -> Result<(), Rejection> {
        let is_settled = settled.is_some_and(|settled| settled.hash == to.hash);
        // Returning to the settled version requires a rollback of the open rollout, not a replacement.
        let blocking_rollout = self.open_rollout(&group.name).filter(|open| {
            if is_settled {
                self.is_in_progress(group)
            } else {
                Some(open.id) != replaces && !self.is_fully_confirmed(group)
            }
        });
        if let Some(open) = blocking_rollout {
            Err(Rejection::RolloutOpen {
                rollout: open.id,
                started_by: Arc::clone(&open.started_by),
            })
        } else if is_settled {
            Err(Rejection::NoChange(Arc::clone(&group.name)))
        } else if is_quarantined(&self.rollout_of(&group.name), to) {
            Err(Rejection::VersionQuarantined(Arc::clone(&group.name)))
        } else {
            Ok(())
        }
    }
}
