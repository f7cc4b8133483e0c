//! Tests the rollback of groups and of rollouts: the revision that stays withdrawn, and those that cannot return.

use super::*;

/// Returns a log in which version 1 and then version 2 have settled.
fn after_two_revisions() -> Log {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::AllAtOnce);
    log.step(Step::End);
    log
}

fn assert_nothing_to_roll_back(log: &mut Log, to: Option<u32>) {
    assert_eq!(log.change(roll_back(to)), Err(Rejection::NothingToRollBack("g".into())));
}

/// `apply` skips the withdrawn revision, which is the one that the files still declare.
#[test]
fn going_further_back_keeps_the_first_revision_withdrawn() {
    for rolls_back_first in [false, true] {
        let mut log = after_two_revisions();
        log.put(start(3, Some(scheduled_plan()))).unwrap();
        let declared = log.newest().to.id;
        if rolls_back_first {
            log.change(roll_back(None)).unwrap();
        }
        log.change(roll_back(Some(1))).unwrap();
        assert_eq!((log.desired(), log.group().withdrawn), ([1; 4], Some(declared)));
        assert_nothing_to_roll_back(&mut log, Some(1));
        let mut retried = log.clone();
        retried.change(retry()).unwrap();
        assert_eq!((retried.desired(), retried.group().withdrawn), ([1; 4], None));
        log.change(roll_back(Some(3))).unwrap();
        assert_ne!(log.group().withdrawn, Some(declared));
        log.assign(2, PlanPreset::SlowStart);
        assert_eq!(log.group().withdrawn, None);
    }
}

#[test]
fn a_rollback_does_not_assign_a_deleted_configuration_whose_files_still_exist() {
    let mut log = Log::settled();
    log.add_version("new", 1);
    log.add_version("new", 4);
    log.put(PutGroup { assign: Assign::version("new", None), ..put(0) }).unwrap();
    log.step(Step::End);
    log.delete_configuration("edge").unwrap();
    assert_nothing_to_roll_back(&mut log, None);
}

#[test]
fn a_rollback_restores_only_the_revision_that_the_rollout_started_from() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::AllAtOnce);
    log.assign(3, PlanPreset::SlowStart);
    log.assign(2, PlanPreset::SlowStart);
    assert_eq!(log.steer(RolloutCommand::RollBack).unwrap_err(), Rejection::RolloutOver(log.newest().id));
    assert_eq!(log.desired(), [2; 4]);
    log.put(unassign()).unwrap();
    log.assign(3, PlanPreset::AllAtOnce);
    log.steer(RolloutCommand::RollBack).unwrap();
    assert_eq!(log.desired(), [0; 4]);
}

#[test]
fn a_gate_rolls_a_success_back_unless_the_previous_configuration_was_deleted() {
    let mut log = Log::settled();
    log.add_version("new", 200);
    let assign = Assign::version("new", None);
    log.put(PutGroup { assign, plan_preset: Some(PlanPreset::AllAtOnce), ..put(0) }).unwrap();
    assert!(log.step(Step::End));
    assert!(log.clone().step(STOP));
    log.delete_configuration("edge").unwrap();
    assert!(!log.step(STOP));
}
