//! Tests which steps of the planner and which commands of operators move a rollout.

use super::*;
use crate::records::StageState;
use crate::state::limits::{FAILED_STEP, FREQUENT_REPORTERS_MAX, ROLLOUT_MOVES_MAX, STAGE_NAMED_MAX};

fn open_for(agents: &[u64]) -> Step {
    Step::Open {
        threshold: 0,
        named: agents.iter().copied().map(uid).collect(),
        size: 2,
        frequent_reporters: Vec::new(),
    }
}

/// Asserts that no step can extend the rollout beyond the first stage.
fn assert_contained(log: &mut Log) {
    for step in [OPEN, Step::Replace(vec![uid(3)]), Step::Settle, Step::End] {
        log.step(step);
        assert_eq!(log.desired()[2..], [1; 2]);
    }
}

#[test]
fn a_step_is_ignored_if_the_rollout_has_changed_since_it_was_planned() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::SlowStart);
    let (resource_version, outdated) = (log.group().resource_version, log.plan_step(Step::Settle));
    assert!(log.step(OPEN) && !log.make_move(outdated));
    let [settle, stop] = [Step::Settle, STOP].map(|step| log.plan_step(step));
    log.fail_offer(1, 2);
    assert!(!log.make_move(settle), "the planner has not seen the failure");
    assert!(log.clone().make_move(stop), "a further failure does not delay the gate");
    assert!(log.step(Step::Settle) && !log.step(Step::Settle));
    assert_eq!((log.group().next(), log.group().resource_version), (None, resource_version));
}

#[test]
fn stages_cover_their_named_agents_and_never_shrink() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::SlowStart);
    log.step(open_for(&[3, 1]));
    assert_eq!(log.desired(), [2, 1, 2, 1]);
    log.step(Step::Replace(vec![uid(2), uid(1)]));
    assert_eq!(log.desired(), [2, 2, 1, 1]);
    for (step, expected) in
        [(open_for(&[3]), [2, 2, 2, 1]), (open_for(&[]), [2, 2, 2, 1]), (OPEN, [2; 4]), (open_for(&[]), [2; 4])]
    {
        assert!(!log.step(step.clone()), "the stage is still open");
        log.steer(PROMOTE).unwrap();
        assert!(!log.step(Step::Replace(Vec::new())) && log.step(step));
        assert_eq!(log.desired(), expected);
    }
    assert_eq!(log.newest().stages.len(), 5);
}

#[test]
fn moves_are_limited() {
    let mut log = Log::offering();
    let frequent_reporters = vec![uid(1); FREQUENT_REPORTERS_MAX + 1];
    let steps = [
        open_for(&[1; STAGE_NAMED_MAX + 1]),
        Step::Open { threshold: 0, named: Vec::new(), size: 0, frequent_reporters },
        Step::MarkFailed(vec![uid(1); FAILED_STEP + 1]),
        Step::OfferAgain(vec![uid(1); FAILED_STEP + 1]),
    ];
    let too_large = steps.map(|step| vec![log.plan_step(step)]);
    let too_many = vec![log.plan_step(Step::Soak); ROLLOUT_MOVES_MAX + 1];
    for moves in too_large.into_iter().chain([too_many]) {
        assert!(matches!(log.outcome(MoveRollouts { moves }.into()), Outcome::Rejected(Rejection::TooLarge(_))));
    }
}

#[test]
fn only_an_operator_ends_a_manual_stage() {
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    for step in [Step::Soak, Step::Pass] {
        assert!(log.step(step));
        assert_contained(&mut log);
    }
    log.assign(2, PlanPreset::SlowStart);
    log.assign(2, PlanPreset::AllAtOnce);
    assert_contained(&mut log);
    let end_first_stage = RolloutCommand::Promote { stage_index: Some(0) };
    log.steer(end_first_stage).unwrap();
    assert!(!log.step(Step::Settle) && log.step(OPEN));
    assert_eq!(log.desired(), [2; 4]);
    log.steer(end_first_stage).unwrap();
    assert!(!log.newest().is_between_stages(), "repeating the command does not end the next stage");
    log.steer(PROMOTE).unwrap();
    assert!(!log.step(OPEN) && log.step(Step::Settle));
}

#[test]
fn the_soak_time_adds_up_across_suspensions() {
    let mut log = Log::offering();
    for _ in 0..2 {
        assert!(!log.step(Step::Pass) && log.step(Step::Soak));
        log.fleet_time += 7;
        assert!(log.step(Step::Suspend));
        log.fleet_time += 100;
    }
    let stage = log.newest().stages.remove(0);
    assert_eq!((stage.state, stage.soaked_ms), (StageState::Running, 14));
}

#[test]
fn a_paused_rollout_reaches_only_agents_that_were_sent_the_revision() {
    let mut log = Log::offering();
    log.record_offer(2, 2);
    log.steer(RolloutCommand::Pause).unwrap();
    assert_eq!(log.desired(), [1, 2, 1, 1]);
    assert!(!log.step(Step::Settle));
    assert_eq!(log.steer(PROMOTE), Err(Rejection::RolloutPaused(log.newest().id)));
    log.steer(RolloutCommand::Resume).unwrap();
    assert_eq!(log.desired(), [2; 4]);
    log.step(Step::Settle);
    assert_eq!(log.steer(RolloutCommand::Pause), Err(Rejection::RolloutSettled(log.newest().id)));
}

#[test]
fn pausing_all_rollouts_skips_those_that_have_settled() {
    let mut log = Log::offering();
    log.put(create("slow", "env=a", 2)).unwrap();
    log.put(PutGroup { plan_preset: Some(PlanPreset::AllAtOnce), ..create("fast", "env=b", 2) }).unwrap();
    assert_eq!(audit_records(&log.apply_change(Edit::PauseAll)).len(), 2);
    assert_eq!(log.states(), [RolloutState::Running, RolloutState::Paused, RolloutState::Paused]);
    assert_eq!(log.apply_change(Edit::PauseAll).dirty, []);
}

#[test]
fn a_closed_window_stops_offers_even_after_resuming_and_promoting() {
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    log.follow_offer(1);
    log.steer(RolloutCommand::Pause).unwrap();
    log.step(Step::Hold(Some(WallTime::MAX)));
    log.steer(RolloutCommand::Resume).unwrap();
    log.steer(PROMOTE).unwrap();
    assert_contained(&mut log);
    assert_eq!(log.desired(), [2, 1, 1, 1]);
    log.step(Step::Hold(None));
    assert_eq!(log.desired(), [2, 2, 1, 1]);
    assert_eq!(log.steer(RolloutCommand::Cancel), Err(Rejection::RolloutStarted(log.newest().id)));
}

#[test]
fn promoting_a_scheduled_rollout_removes_its_start_time() {
    let mut log = Log::settled();
    log.put(start(2, Some(scheduled_plan()))).unwrap();
    assert!(!log.step(OPEN));
    let start_now = RolloutCommand::Promote { stage_index: Some(-1) };
    log.steer(start_now).unwrap();
    assert!(log.step(OPEN));
    log.steer(start_now).unwrap();
    assert!(!log.newest().is_between_stages());
}

#[test]
fn a_gate_pauses_a_rollout_only_once() {
    let mut log = Log::in_canary_stage(GateAction::Pause);
    assert!(log.step(STOP) && !log.step(STOP));
    assert_eq!((log.states(), log.desired()), (vec![RolloutState::Paused], [1; 4]));
}
