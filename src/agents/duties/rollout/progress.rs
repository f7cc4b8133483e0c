//! Counts the progress of rollouts for display.
//!
//! The counts are written to the log, so that all nodes show the same numbers and keep them after
//! agents are deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::fleet::limits::ROLLOUT_NOTES_MAX;
use ampora_raft::proposal::{NoteRollouts, RolloutNote, StageNote};
use ampora_raft::records::{Rollout, RolloutCounts, RolloutState};
use ampora_time::FleetTime;

use super::census::Census;
use super::{RETRY_MS, propose};
use crate::duties::leases::LeaseGuard;

/// The minimum interval between log entries that record progress. One entry covers all rollouts.
const PROGRESS_INTERVAL_MS: u64 = 1_000;

/// The member counts of a group's open rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProgressCounts {
    /// Members that are connected, or were sent the version.
    pub agents: u32,
    /// Members that are connected.
    pub connected: u32,
    /// Members that run the version.
    pub confirmed: u32,
    /// Members on which the version failed.
    pub failed: u32,
    /// Members that were sent the version and neither confirmed nor failed in time.
    pub silent: u32,
    /// Connected members that still report the version.
    pub still_reporting: u32,
}

/// One member's progress with the version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberProgress {
    /// The member is connected.
    pub is_connected: bool,
    /// The member was sent the version, or reports it.
    pub has_seen: bool,
    /// The member reports the version, with any status.
    pub reports_version: bool,
    /// The member runs the version.
    pub is_confirmed: bool,
    /// The member counts as failed.
    pub has_failed: bool,
    /// The member's confirmation timeout has expired.
    pub is_late: bool,
    /// The member has become unhealthy with the version.
    pub is_unhealthy: bool,
    /// The opened stage that covers the member.
    pub stage: Option<usize>,
}

impl ProgressCounts {
    /// Counts a member.
    pub fn add(&mut self, member: MemberProgress) {
        let has_answered = member.is_confirmed || member.has_failed;
        let is_silent = member.has_seen && !has_answered && (member.is_late || !member.is_connected);
        self.agents += u32::from(member.is_connected || member.has_seen);
        self.connected += u32::from(member.is_connected);
        self.confirmed += u32::from(member.is_confirmed);
        self.failed += u32::from(member.has_failed && (member.is_connected || member.has_seen));
        self.silent += u32::from(is_silent);
        self.still_reporting += u32::from(member.is_connected && member.reports_version);
    }

    /// Returns the `stored` counts of a rollout or a stage, updated with these counts.
    fn merged_into(self, stored: RolloutCounts, state: RolloutState) -> RolloutCounts {
        // During a rollback, agents return to the old version, so the counts must not drop below the stored ones.
        let minimum = if state == RolloutState::RollingBack { stored } else { RolloutCounts::default() };
        RolloutCounts {
            agents: self.agents.max(minimum.agents),
            confirmed: self.confirmed.max(minimum.confirmed),
            silent: self.silent.max(minimum.silent),
            ..stored
        }
    }
}

/// Returns the progress of the opened stages, or nothing if it has not changed.
fn stage_notes(open: &Rollout, census: &Census) -> Vec<StageNote> {
    let stored =
        open.stages.iter().map(|stage| StageNote { counts: stage.counts, disconnected: stage.counted.disconnected });
    let notes: Vec<_> = stored
        .clone()
        .zip(&census.staged.stages)
        .map(|(stored, observed)| StageNote {
            counts: observed.tally.merged_into(stored.counts, open.state),
            // Once a gate (a failure limit) has been reached, keep the count that was recorded.
            disconnected: open.gate.map_or(observed.disconnected, |_| stored.disconnected),
        })
        .collect();
    if stored.eq(notes.iter().copied()) { Vec::new() } else { notes }
}

/// The condition that an open rollout is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitingFor {
    /// The rollout has finished.
    Nothing,
    /// The rollout cannot finish before this fleet time.
    Time(FleetTime),
    /// The rollout is waiting for agents or an operator.
    AgentsOrOperator,
}

/// Determines what an open rollout is waiting for. `settled_at` is when its version settled.
fn waiting_for(
    open: &Rollout,
    tally: ProgressCounts,
    settled_at: Option<FleetTime>,
    (timeout_ms, now): (u64, FleetTime),
) -> WaitingFor {
    let (from, may_finish) = match open.state {
        // A version that no connected agent runs has not succeeded.
        RolloutState::Running => (settled_at, tally.confirmed > 0 || tally.connected == 0),
        RolloutState::RollingBack if tally.still_reporting == 0 => return WaitingFor::Nothing,
        RolloutState::RollingBack => (Some(open.changed_at_fleet), true),
        RolloutState::Paused
        | RolloutState::Succeeded
        | RolloutState::RolledBack
        | RolloutState::Cancelled
        | RolloutState::Replaced => (None, false),
    };
    let Some(from) = from else {
        return WaitingFor::AgentsOrOperator;
    };
    let deadline = from + timeout_ms;
    match (now > deadline, may_finish) {
        (false, _) => WaitingFor::Time(deadline + 1),
        (true, true) => WaitingFor::Nothing,
        (true, false) => WaitingFor::AgentsOrOperator,
    }
}

/// Returns the fleet time at which the version of an open rollout settled in its group.
fn settled_at(fleet: &Fleet, open: &Rollout) -> Option<FleetTime> {
    let candidate = fleet.rollout(&open.group)?.candidate.as_ref();
    let candidate = candidate.filter(|candidate| candidate.hash == open.to.hash);
    let at = candidate.and_then(|candidate| candidate.settled_at);
    let is_settled = fleet.has_settled(open);
    is_settled.then(|| at.unwrap_or(open.changed_at_fleet))
}

/// Proposes the changed progress of all open rollouts. Returns the time of the next check.
pub async fn propose_progress(
    lease: &LeaseGuard,
    fleet: &Fleet,
    groups: &BTreeMap<Arc<str>, Census>,
    last_proposed_at: &mut FleetTime,
    now: FleetTime,
) -> Option<FleetTime> {
    let timeout_ms = fleet.rollout_rules().confirm_timeout_ms;
    let (mut notes, mut wake_at) = (Vec::new(), None::<FleetTime>);
    for open in fleet.open_rollouts() {
        let Some(census) = groups.get(&open.group) else {
            continue;
        };
        let settled_at = settled_at(fleet, open);
        let waiting_for = waiting_for(open, census.tally, settled_at, (timeout_ms, now));
        if let WaitingFor::Time(until) = waiting_for {
            wake_at = Some(wake_at.map_or(until, |wake_at| wake_at.min(until)));
        }
        let counts = census.tally.merged_into(open.counts, open.state);
        let stages = stage_notes(open, census);
        let is_over = waiting_for == WaitingFor::Nothing;
        if is_over || counts != open.counts || !stages.is_empty() {
            notes.push(RolloutNote { rollout: open.id, seen: open.state, counts, is_over, stages });
        }
    }
    if notes.is_empty() {
        return wake_at;
    }
    let due_at = *last_proposed_at + PROGRESS_INTERVAL_MS;
    if now < due_at {
        return Some(wake_at.map_or(due_at, |wake_at| wake_at.min(due_at)));
    }
    *last_proposed_at = now;
    let has_more = notes.len() > ROLLOUT_NOTES_MAX;
    // Finished rollouts go first: once their note is applied, they no longer take up space in progress entries.
    notes.sort_by_key(|note| !note.is_over);
    notes.truncate(ROLLOUT_NOTES_MAX);
    let is_committed = propose(lease, "*", NoteRollouts { notes }).await;
    let retry_at = (has_more || !is_committed).then_some(now + RETRY_MS);
    [wake_at, retry_at].into_iter().flatten().min()
}

#[cfg(test)]
pub(super) mod tests {
    use ampora_raft::ids::{ConfigHash, RolloutId};
    use ampora_raft::records::{ReleaseRef, RolloutPlan, Synopsis};
    use ampora_time::WallTime;

    use super::*;

    pub(crate) fn record(state: RolloutState) -> Rollout {
        Rollout {
            id: RolloutId(1),
            group: "g".into(),
            from: None,
            to: ReleaseRef {
                configuration: "edge".into(),
                version: 1,
                hash: ConfigHash([1; 32]),
                synopsis: Synopsis::default(),
            },
            plan: RolloutPlan::AllAtOnce,
            started_by: "ada".into(),
            started_at: WallTime::ZERO,
            state,
            reason: "".into(),
            changed_at: WallTime::ZERO,
            changed_at_fleet: FleetTime::from_ms(100),
            counts: RolloutCounts { confirmed: 5, ..RolloutCounts::default() },
            failures: Vec::new(),
            first_batch: Vec::new(),
            stages: Vec::new(),
            held_until: None,
            gate: None,
            inherits_offers: false,
        }
    }

    #[test]
    fn members_are_counted_by_progress() {
        let connected = MemberProgress { is_connected: true, ..MemberProgress::default() };
        let sent = MemberProgress { has_seen: true, reports_version: true, ..connected };
        let mut tally = ProgressCounts::default();
        for member in [
            MemberProgress::default(),
            connected,
            sent,
            MemberProgress { is_late: true, ..sent },
            MemberProgress { is_connected: false, ..sent },
            MemberProgress { is_confirmed: true, is_late: true, ..sent },
            MemberProgress { has_failed: true, is_late: true, ..sent },
        ] {
            tally.add(member);
        }
        let expected =
            ProgressCounts { agents: 6, connected: 5, confirmed: 1, failed: 1, silent: 2, still_reporting: 4 };
        assert_eq!(tally, expected);
    }

    #[test]
    fn rollout_finishes_after_the_timeout_if_an_agent_runs_it() {
        let running = record(RolloutState::Running);
        let at = |tally, settled_at, now| waiting_for(&running, tally, settled_at, (60, now));
        let (empty, mut populated) = (ProgressCounts::default(), ProgressCounts::default());
        populated.connected = 2;
        assert_eq!(
            at(empty, None, FleetTime::from_ms(900)),
            WaitingFor::AgentsOrOperator,
            "the version has not settled"
        );
        assert_eq!(
            at(populated, Some(FleetTime::from_ms(100)), FleetTime::from_ms(160)),
            WaitingFor::Time(FleetTime::from_ms(161))
        );
        assert_eq!(
            at(populated, Some(FleetTime::from_ms(100)), FleetTime::from_ms(161)),
            WaitingFor::AgentsOrOperator,
            "no agent runs the version"
        );
        assert_eq!(at(empty, Some(FleetTime::from_ms(100)), FleetTime::from_ms(161)), WaitingFor::Nothing);
        populated.confirmed = 1;
        assert_eq!(at(populated, Some(FleetTime::from_ms(100)), FleetTime::from_ms(161)), WaitingFor::Nothing);
        let paused = record(RolloutState::Paused);
        assert_eq!(
            waiting_for(&paused, populated, Some(FleetTime::from_ms(100)), (60, FleetTime::from_ms(900))),
            WaitingFor::AgentsOrOperator
        );
    }

    #[test]
    fn rollback_finishes_when_no_connected_agent_has_the_version() {
        let rolling_back = record(RolloutState::RollingBack);
        let mut tally = ProgressCounts { agents: 9, confirmed: 2, still_reporting: 1, ..ProgressCounts::default() };
        assert_eq!(
            waiting_for(&rolling_back, tally, None, (60, FleetTime::from_ms(160))),
            WaitingFor::Time(FleetTime::from_ms(161))
        );
        assert_eq!(
            waiting_for(&rolling_back, tally, None, (60, FleetTime::from_ms(161))),
            WaitingFor::Nothing,
            "a stuck agent should not delay the end beyond the timeout"
        );
        tally.still_reporting = 0;
        assert_eq!(waiting_for(&rolling_back, tally, None, (60, FleetTime::from_ms(101))), WaitingFor::Nothing);
        let counts = tally.merged_into(rolling_back.counts, rolling_back.state);
        assert_eq!((counts.agents, counts.confirmed), (9, 5));
    }
}
