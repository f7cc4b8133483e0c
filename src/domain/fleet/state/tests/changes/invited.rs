//! Tests what an invited cluster may change, and how its rollouts are protected.

use ampora_time::DeadlineTime;

use super::*;
use crate::outcome::RegionRejection;
use crate::proposal::{ChangeRegion, RegionStep};
use crate::records::{Grant, Invitation, StagedPlan, StoppedTeam};

fn change_region(log: &mut Log, step: RegionStep) {
    let change = ChangeRegion { name: "us".into(), own_name: Some("eu".into()), step };
    log.outcome(Proposal::from(change).by_operator("".into())).check().unwrap();
}

fn invited(grant: Grant) -> Log {
    let mut log = Log::settled();
    let (expires_at, rollouts) = (DeadlineTime::from_ms(u64::MAX), [].into());
    let invitation =
        Invitation { hash: [1; 32], expires_at, grant, selector: None, max_affected: None, roster: None, rollouts };
    change_region(&mut log, RegionStep::Invite(invitation));
    log
}

fn by_us(edit: Edit) -> Change {
    Change { cluster: Some("us".into()), ..edit.into() }
}

/// Returns a log in which the cluster `us` has scheduled a rollout of version 2.
pub(super) fn scheduled_by_us() -> Log {
    let mut log = invited(Grant::Rollouts);
    log.change(by_us(Edit::PutGroup(start(2, Some(scheduled_plan()))))).unwrap();
    log
}

#[test]
fn an_invited_cluster_can_only_start_and_steer_its_own_rollouts() {
    let not_granted = Err(RegionRejection::UnknownInvitation("us".into()).into());
    let request = by_us(Edit::PutGroup(start(2, None)));
    assert_eq!(invited(Grant::Read).change(request.clone()), not_granted);
    let mut log = invited(Grant::Rollouts);
    let widened = PutGroup { selector: Some(selector("*")), ..start(2, None) };
    for edit in
        [Edit::PutGroup(put(2)), Edit::PutGroup(widened), delete_group("g"), roll_back(None), retry(), Edit::PauseAll]
    {
        assert_eq!(log.change(by_us(edit)), not_granted);
    }
    assert_eq!(log.change(Change { skip_plan: Some("why".into()), ..request.clone() }), not_granted);
    assert_eq!(log.change(Change { is_one_way: true, ..request.clone() }), not_granted);
    log.assign(3, PlanPreset::SlowStart);
    let rollout = log.newest().id;
    let foreign = Err(RegionRejection::ForeignRollout(rollout).into());
    assert_eq!(log.change(by_us(Edit::Steer { rollout, command: RolloutCommand::Pause })), foreign);
    assert_eq!(log.change(Change { replaces: vec![rollout], ..request.clone() }), foreign);
    assert!(matches!(log.change(request), Err(Rejection::RolloutOpen { .. })));
}

#[test]
fn only_a_change_that_names_the_rollout_of_another_cluster_ends_it() {
    for edit in [Edit::PutGroup(put(3)), Edit::PutGroup(put(1)), Edit::PutGroup(unassign()), delete_group("g")] {
        let mut log = scheduled_by_us();
        let id = log.newest().id;
        for skip_plan in [None, Some("outage".into())] {
            let rejected = log.change(Change { skip_plan, ..edit.clone().into() });
            assert!(matches!(rejected, Err(Rejection::RolloutOpen { .. })), "{edit:?}");
        }
        log.change(Change { replaces: vec![id], ..edit.into() }).unwrap();
        assert!(!log.fleet.rollout(id).unwrap().is_open());
    }
}

#[test]
fn the_rollout_of_another_cluster_stays_protected_during_a_local_pause() {
    let mut log = scheduled_by_us();
    log.change(Edit::PauseAll).unwrap();
    assert!(matches!(log.change(Edit::PutGroup(put(1))), Err(Rejection::RolloutOpen { .. })));
}

#[test]
fn an_invited_cluster_cannot_cut_a_stage_of_the_standing_plan_short() {
    let mut log = invited(Grant::Rollouts);
    let standing = StagedPlan { start_at: None, ..StagedPlan::clone(&scheduled_plan()) };
    log.change(Edit::PutGroup(PutGroup { plan: Some(Some(standing.into())), ..put(1) })).unwrap();
    log.change(by_us(Edit::PutGroup(start(2, None)))).unwrap();
    assert!(log.step(OPEN));
    let rollout = log.newest().id;
    let promote = Edit::Steer { rollout, command: RolloutCommand::Promote { stage_index: None } };
    assert_eq!(log.change(by_us(promote.clone())), Err(RegionRejection::CannotOverrideGroupPlan(rollout).into()));
    log.change(promote).unwrap();
}

#[test]
fn an_invited_cluster_cannot_overrule_a_gate_of_the_standing_plan() {
    let mut log = invited(Grant::Rollouts);
    log.change(Edit::PutGroup(PutGroup { plan: Some(Some(canary_plan(GateAction::Pause))), ..put(1) })).unwrap();
    log.change(by_us(Edit::PutGroup(start(2, None)))).unwrap();
    assert!(log.step(OPEN) && log.step(STOP));
    let rollout = log.newest().id;
    let resume = Edit::Steer { rollout, command: RolloutCommand::Resume };
    assert_eq!(log.change(by_us(resume.clone())), Err(RegionRejection::CannotOverrideGroupPlan(rollout).into()));
    log.change(resume).unwrap();
}

#[test]
fn a_pause_by_an_invited_cluster_leaves_the_gates_their_evidence() {
    let mut log = invited(Grant::Rollouts);
    log.change(by_us(Edit::PutGroup(start(2, Some(canary_plan(GateAction::RollBack)))))).unwrap();
    let (rollout, spec, at) = (log.newest().id, log.newest().to.id, log.newest().counted_since);
    let stop = StoppedTeam { team: None, spec, gate: None, reason: "".into(), is_returned: false, at, kept: None };
    assert!(log.step(OPEN) && log.step(Step::StopTeam(stop)));
    log.fleet_time += 1000;
    for command in [RolloutCommand::Pause, RolloutCommand::Resume] {
        log.change(by_us(Edit::Steer { rollout, command })).unwrap();
    }
    assert_eq!((log.newest().teams_left_out().count(), log.newest().counted_since), (1, at));
}

#[test]
fn a_local_operator_takes_a_rollout_over_by_stopping_it() {
    let rollout = scheduled_by_us().newest().id;
    let steer = |command| Edit::Steer { rollout, command };
    for stop in [steer(RolloutCommand::Pause), steer(RolloutCommand::RollBack), Edit::PauseAll, roll_back(None)] {
        let mut log = scheduled_by_us();
        log.change(by_us(steer(RolloutCommand::Pause))).unwrap();
        log.change(by_us(steer(RolloutCommand::Resume))).unwrap();
        log.change(stop).unwrap();
        assert_eq!(
            log.change(by_us(steer(RolloutCommand::Resume))),
            Err(RegionRejection::ForeignRollout(rollout).into())
        );
    }
}

#[test]
fn revoking_an_invitation_cancels_its_rollouts_that_have_made_no_offer() {
    for (has_started, expected) in [(false, RolloutState::Cancelled), (true, RolloutState::Running)] {
        let mut log = scheduled_by_us();
        assert!(!has_started || log.step(Step::Hold(None)) && log.step(OPEN));
        change_region(&mut log, RegionStep::Revoke);
        assert_eq!(log.states(), [expected]);
    }
}
