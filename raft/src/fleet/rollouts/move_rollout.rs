//! `MoveRollout`: advances a rollout. The step is rejected if the rollout changed since the proposer read it.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::fleet::context::Context;
use crate::fleet::limits::FIRST_BATCH_MAX;
use crate::fleet::{FIRST_BATCH_THRESHOLD, Fleet};
use crate::ids::InstanceUid;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{Assignment, Candidate, Group, RolloutRecord};

/// Advances a rollout. Proposed by the system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRollout {
    /// The group.
    pub group: Arc<str>,
    /// The revision of the rollout that the proposer read. If it changed, the proposal is rejected.
    pub seen: u64,
    /// The step.
    pub to: RolloutMove,
}

/// A step of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutMove {
    /// Offers the next version to all agents whose placement is below the threshold.
    Batch {
        /// The threshold. It never decreases.
        threshold: u64,
        /// The number of group members below it, for display.
        size: u32,
    },
    /// Ends the rollout: the next version becomes the settled one, which all members should run.
    Settle,
    /// Counts failures without advancing the rollout. If there are too many, the version is quarantined.
    Count {
        /// Agents that stay unhealthy with the new version, at most [`crate::fleet::limits::FORGET_MAX`].
        unhealthy: Vec<InstanceUid>,
        /// The number of connected group members.
        members: u32,
    },
    /// Offers the next version to exactly these agents, at most [`crate::fleet::limits::FIRST_BATCH_MAX`]. It may be
    /// repeated until the first [`Self::Batch`].
    FirstBatch(Vec<InstanceUid>),
    /// Advances a staged plan.
    Stage(StageMove),
    /// Stops the rollout as a gate would. Used if every reachable agent has failed, but there are too few of them to
    /// reach the limit of failures.
    Fail,
}

/// A step of a staged plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageMove {
    /// Opens the next stage.
    Open {
        /// The threshold that covers the percentage of the stage. The group's threshold never decreases.
        threshold: u64,
        /// The number of connected agents that the stage adds.
        agents: u32,
        /// See [`crate::records::OpenedStage::named`].
        named: Vec<InstanceUid>,
    },
    /// Starts the soak time of the current stage.
    Soak,
    /// Ends the soak time. The stage closes, or waits for an operator.
    EndSoak,
    /// Stops offers until this wall time, or allows them again.
    Hold(Option<WallTime>),
    /// Makes the current stage wait for answers again, because some of its agents have not been sent the version.
    Reopen,
}

impl Command for MoveRollout {
    const PROPOSER: ProposerKind = ProposerKind::System;
    const LEVEL: u16 = 1;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let stale = || Rejection::StaleRollout(Arc::clone(&self.group));
        let group = fleet.groups.get(&self.group).cloned().ok_or_else(stale)?;
        let rollout = fleet.rollouts.get(&self.group).ok_or_else(stale)?;
        if rollout.revision != self.seen {
            return Err(stale());
        }
        let assignment = group.assignment.as_ref().ok_or_else(stale)?;
        let mut rollout = (**rollout).clone();
        let next_hash = assignment.next.as_ref().map(|next| next.hash);
        let candidate = rollout.candidate.as_mut().ok_or_else(stale)?;
        let is_in_progress = candidate.settled_at.is_none() && Some(candidate.hash) == next_hash;
        if let RolloutMove::Count { unhealthy, members } = &self.to {
            return fleet.count_unhealthy_agents(cx, &group, rollout, unhealthy, *members);
        }
        if self.to == RolloutMove::Fail {
            return fleet.fail_rollout(cx, &group, rollout).ok_or_else(stale);
        }
        if !is_in_progress || !fleet.allows_step(self, candidate) {
            return Err(stale());
        }
        let assignment = match self.to {
            RolloutMove::Count { .. } | RolloutMove::Fail => return Err(stale()),
            RolloutMove::Stage(ref step) => {
                fleet.move_stage(cx, &group.name, assignment, candidate, step).ok_or_else(stale)?
            }
            RolloutMove::FirstBatch(ref agents) => {
                if assignment.threshold > FIRST_BATCH_THRESHOLD {
                    return Err(stale());
                }
                fleet.set_first_batch(cx, &group.name, candidate, agents)?;
                Assignment { threshold: FIRST_BATCH_THRESHOLD, ..assignment.clone() }
            }
            RolloutMove::Batch { threshold, size } => {
                if threshold < assignment.threshold {
                    return Err(stale());
                }
                candidate.open_batch(assignment.threshold, size, (cx.fleet_time, cx.wall_time));
                Assignment { threshold, ..assignment.clone() }
            }
            RolloutMove::Settle => {
                candidate.settled_at = Some(cx.fleet_time);
                rollout.previous = assignment.settled.clone().or(rollout.previous.take());
                Assignment { settled: assignment.next.clone(), next: None, threshold: 0 }
            }
        };
        let group = Group { assignment: Some(assignment), ..(*group).clone() };
        fleet.put_group_record(cx, Arc::new(group));
        fleet.put_rollout(cx, rollout);
        Ok(())
    }
}

impl Fleet {
    /// Returns `true` if the step matches the rollout's plan. While the rollout is paused or held by its schedule,
    /// steps that would offer the version to more agents are not allowed.
    fn allows_step(&self, request: &MoveRollout, candidate: &Candidate) -> bool {
        let staged = self.staged_rollout(&request.group, candidate.hash);
        let may_offer = !self.are_offers_stopped(&request.group);
        match request.to {
            RolloutMove::Batch { .. } | RolloutMove::FirstBatch(_) => may_offer && staged.is_none(),
            RolloutMove::Settle => may_offer && staged.is_none_or(|open| open.has_passed_all_stages()),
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
            candidate.opened_at_fleet = cx.fleet_time;
            candidate.opened_at = cx.wall_time;
        }
        let mut first_batch = agents.to_vec();
        first_batch.sort_unstable();
        first_batch.dedup();
        candidate.size = u32::try_from(first_batch.len()).unwrap_or(u32::MAX);
        let record = RolloutRecord { first_batch, ..(**open).clone() };
        self.put_rollout_record(cx, record);
        Ok(())
    }
}
