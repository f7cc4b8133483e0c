//! Counts the members of a group by the stages of its rollout.

use ampora_raft::fleet::Fleet;
use ampora_raft::records::{AgentRecord, Group, ReleaseReason, Rollout};
use ampora_rollouts::coverage::Coverage;
use ampora_time::FleetTime;

use super::health::UNHEALTHY_MS;
use super::progress::{MemberProgress, ProgressCounts};

/// The member counts of a group with a staged rollout.
#[derive(Debug, Default)]
pub(crate) struct StageCensus {
    /// The counts of each opened stage.
    pub(super) stages: Vec<StageTally>,
    /// The members that the opened stages cover, and those that are left for later stages.
    pub(super) coverage: Coverage,
    /// The earliest fleet time at which an agent that lost its connection starts to count as `disconnected`.
    pub(super) next_check_at: Option<FleetTime>,
}

/// The members of one stage.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StageTally {
    /// All members, connected or not.
    pub(super) members: u32,
    pub(super) tally: ProgressCounts,
    /// Members that are connected and have confirmed.
    pub(super) running: u32,
    /// Members that are expected to report a result and have not done so yet.
    pub(super) outstanding: u32,
    /// Members that are connected and still have to be sent the version.
    pub(super) unsent: u32,
    /// Members that are disconnected because their node has died or shut down.
    pub(super) displaced: u32,
    /// Members that are unhealthy with the version, but do not count as failed yet.
    pub(super) newly_unhealthy: u32,
    /// Members that lost their connection after they were sent the version.
    pub(super) lost: u32,
    /// The members counted in `lost` that have not reconnected in time.
    pub(super) disconnected: u32,
}

impl StageCensus {
    /// Creates the census of a rollout, without members.
    pub(super) fn new(open: &Rollout) -> Self {
        Self { stages: vec![StageTally::default(); open.stages.len()], ..Self::default() }
    }

    /// Counts a member. If it has the version but is not in any opened stage, it counts toward the current stage's
    /// gates, but cannot confirm that stage.
    pub(super) fn add(
        &mut self,
        fleet: &Fleet,
        (group, open): (&Group, &Rollout),
        record: &AgentRecord,
        member: MemberProgress,
        now: FleetTime,
    ) {
        let Some(plan) = open.staged_plan() else {
            return;
        };
        match member.stage {
            Some(_) => self.coverage.add_covered(),
            None => self.coverage.add_uncovered(&plan.stages, open.to.hash, record, member.is_connected),
        }
        let current = open.stages.len().checked_sub(1).filter(|_| member.has_seen);
        let index = member.stage.or(current);
        let Some((stage, stored_stage)) =
            index.and_then(|index| self.stages.get_mut(index).zip(open.stages.get(index)))
        else {
            return;
        };
        let left_before_stage = record.session.is_none()
            && record.released().is_none_or(|release| release.wall_time < stored_stage.opened_at);
        stage.members += u32::from(member.stage.is_some());
        if member.stage.is_some() && !left_before_stage {
            stage.tally.add(member);
            stage.running += u32::from(member.is_connected && member.is_confirmed);
            stage.unsent += u32::from(member.is_connected && !member.has_seen && !member.has_failed);
        }
        stage.newly_unhealthy +=
            u32::from(member.is_unhealthy && !member.has_failed && !fleet.is_guest(group, record.uid));

        // The agents of a node that has died or shut down are about to connect to another one.
        let release = record
            .released()
            .filter(|release| record.session.is_none() && release.at >= stored_stage.counted_since_fleet);
        let reason = release.map(|release| release.reason);
        let is_result_expected =
            record.session.is_some() || reason.is_some_and(|reason| reason != ReleaseReason::Goodbye);
        stage.outstanding += u32::from(is_result_expected && !member.is_confirmed && !member.has_failed);

        let is_displaced = is_result_expected && !member.is_connected && reason != Some(ReleaseReason::Lost);
        stage.displaced += u32::from(is_displaced);

        let lost_session = release.filter(|release| {
            release.reason == ReleaseReason::Lost && member.has_seen && !fleet.is_guest(group, record.uid)
        });
        let Some(lost_session) = lost_session else {
            return;
        };
        stage.lost += 1;
        let deadline = lost_session.at + UNHEALTHY_MS.min(fleet.rollout_rules().confirm_timeout_ms);
        if now >= deadline {
            stage.disconnected += 1;
        } else {
            self.next_check_at = Some(deadline.min(self.next_check_at.unwrap_or(FleetTime::MAX)));
        }
    }
}
