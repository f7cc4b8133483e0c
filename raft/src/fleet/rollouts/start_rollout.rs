//! `StartRollout`: assigns a version to a group with an operator's plan.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::assignment::{DesiredAssignment, is_quarantined, plan_assignment};
use super::steer_rollout::audit_rollout;
use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::ids::RolloutId;
use crate::outcome::Rejection;
use crate::proposal::{Assign, Command, ProposerKind, PutGroup, Rendered};
use crate::records::{Assignment, Group, RolloutPlan, RolloutRecord, RolloutState, StagedPlan, VersionRef};

/// Starts rolling out a version to a group according to a plan, unless the group has an open rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRollout {
    /// The group.
    pub group: Arc<str>,
    /// The configuration.
    pub configuration: Arc<str>,
    /// The version; `None` for the newest.
    pub version: Option<u32>,
    /// The version as rendered with the group's variables.
    pub rendered: Rendered,
    /// The plan; `None` for the default plan of the group's pace.
    pub plan: Option<Arc<StagedPlan>>,
    /// Wall time at which the plan's schedule first allows offers; `None` if it allows them now.
    pub held_until: Option<WallTime>,
    /// The open rollout that this one is allowed to replace.
    pub replaces: Option<RolloutId>,
}

impl StartRollout {
    /// The change of the group that the rollout makes.
    pub fn group_change(&self) -> PutGroup {
        PutGroup {
            name: Arc::clone(&self.group),
            revision: None,
            selector: None,
            priority: None,
            assign: Assign::Version { configuration: Arc::clone(&self.configuration), version: self.version },
            pace: None,
            rendered: None,
        }
    }
}

impl Command for StartRollout {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    const LEVEL: u16 = 1;
    type Output = Arc<RolloutRecord>;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Arc<RolloutRecord>, Rejection> {
        fleet.start_requested_rollout(cx, self)
    }
}

impl Fleet {
    pub(in crate::fleet) fn start_requested_rollout(
        &mut self,
        cx: &mut Context<'_>,
        request: &StartRollout,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let name = &request.group;
        let stored = self.group_at_revision(name, None)?;
        request.plan.as_deref().map_or(Ok(()), StagedPlan::check)?;
        let to = self.rendered_version(&request.group_change(), &request.rendered)?;
        let to = to.ok_or_else(|| Rejection::RenderingOutdated(Arc::clone(name)))?;
        let from = stored.assignment.as_ref().and_then(|assignment| assignment.settled.clone());
        self.check_can_start(&stored, from.as_ref(), &to, request.replaces)?;
        let inherits_offers = self
            .open_rollout_to(name, to.hash)
            .is_some_and(|open| open.state != RolloutState::RollingBack && self.may_have_offered(open));

        // The new rollout inherits neither the threshold nor the failures of the replaced rollout.
        let clean_assignment = Assignment { settled: from.clone(), next: None, threshold: 0 };
        let desired = DesiredAssignment {
            version: Some(to.clone()),
            pace: stored.pace,
            is_staged: request.plan.is_some(),
            restarts_rollout: false,
            now: (cx.fleet_time, cx.wall_time),
        };
        let mut rollout = self.rollout_of(name);
        let mut group =
            Group { assignment: plan_assignment(Some(&clean_assignment), &mut rollout, desired), ..(*stored).clone() };
        self.update_variables(&mut group, &rollout, Some(&request.rendered));
        let group = self.record_operator_change(cx, "rollout.start", &stored, group);
        self.put_rollout(cx, rollout);
        self.end_for_successor(cx, &stored);

        let mut record = self.new_rollout(cx, &group, from, to);
        record.inherits_offers = inherits_offers;
        if let Some(plan) = &request.plan {
            record.plan = RolloutPlan::Staged(Arc::clone(plan));
            record.held_until = request.held_until;
        }
        audit_rollout(cx, "rollout.start", &record);
        let record = self.put_rollout_record(cx, record);
        self.drop_old_rollouts(cx);
        Ok(record)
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
            Err(Rejection::RolloutOpen { rollout: open.id, started_by: Arc::clone(&open.started_by) })
        } else if is_settled {
            Err(Rejection::NoChange(Arc::clone(&group.name)))
        } else if is_quarantined(&self.rollout_of(&group.name), to) {
            Err(Rejection::VersionQuarantined(Arc::clone(&group.name)))
        } else {
            Ok(())
        }
    }
}
