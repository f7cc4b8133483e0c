//! Tests agents that move between groups: by an edit, by a rename of their group, or by their own labels.

use super::*;
use crate::state::tests::labels::set_labels;

/// Creates the group `canary`, which takes agents 1 and 2 from `g`.
fn split(log: &mut Log, version: u32, pace: Pace) {
    let canary = PutGroup { pace: Some(pace), ..create("canary", "env=canary", version) };
    log.change(change_of([Edit::PutGroup(canary), log.arrival("canary", "g")])).unwrap();
}

fn rename(log: &mut Log, version: u32) {
    let edits = [Edit::PutGroup(create("h", "*", version)), delete_group("g"), log.arrival("h", "g")];
    log.change(change_of(edits)).unwrap();
}

/// Returns a log with the empty group `h`, in which version 3 has settled.
fn with_second_group(plan: Option<Arc<StagedPlan>>) -> Log {
    let mut log = Log::settled();
    log.put(PutGroup { pace: Some(Pace::AllAtOnce), ..create("h", "team=h", 3) }).unwrap();
    log.step(Step::End);
    log.put(PutGroup { pace: Some(Pace::SlowStart), plan: Some(plan), ..create("h", "team=h", 3) }).unwrap();
    log
}

/// Moves all agents into `h` by an edit of its selector.
fn widen(log: &mut Log, version: u32) -> Result<Changed, Rejection> {
    log.change(change_of([Edit::PutGroup(create("h", "*", version)), log.arrival("h", "g")]))
}

#[test]
fn agents_that_an_edit_moves_follow_the_plan_of_their_new_group() {
    let mut log = with_second_group(Some(canary_plan(GateAction::RollBack)));
    widen(&mut log, 3).unwrap();
    let rollout = log.newest();
    assert_eq!((rollout.from.as_ref(), rollout.staged_plan().is_some()), (Some(&rollout.to), true));
    assert_eq!(log.desired(), [1; 4], "they keep what they run");
    log.step(OPEN);
    assert_eq!(log.desired(), [3, 3, 1, 1]);
    log.add_agent(5, "prod");
    log.report_status(5, 9, ConfigStatus::Applied);
    assert_eq!(log.desired_version(5), 3, "a new agent does not wait");
    log.follow_offer(1);
    log.step(STOP);
    assert_eq!(log.desired(), [1; 4]);
}

#[test]
fn an_agent_whose_own_labels_change_gets_the_settled_release_at_once() {
    let mut log = with_second_group(None);
    log.change(change_of([Edit::PutGroup(create("h", "team=h || env=canary", 3)), log.arrival("h", "g")])).unwrap();
    log.apply(set_labels(3, &[("team", "h")]));
    assert_eq!(log.desired(), [1, 1, 3, 1]);
    log.update(4, env_update("canary"));
    assert_eq!(log.desired(), [1, 1, 3, 3]);
}

#[test]
fn agents_that_have_the_release_of_their_new_group_start_no_rollout() {
    let mut log = Log::settled();
    log.put(PutGroup { pace: Some(Pace::AllAtOnce), ..create("h", "team=h", 1) }).unwrap();
    log.step(Step::End);
    widen(&mut log, 1).unwrap();
    assert_eq!(log.states(), [RolloutState::Succeeded]);
}

#[test]
fn arrivals_restart_a_rollout_but_end_neither_its_pause_nor_its_slow_start() {
    let mut log = Log::settled();
    log.put(PutGroup { assign: Assign::Nothing, ..create("other", "env=dev", 0) }).unwrap();
    log.change(Change { now: Some("outage".into()), ..Edit::PutGroup(put(2)).into() }).unwrap();
    log.step(OPEN);
    log.follow_offer(1);
    log.steer(RolloutCommand::Pause).unwrap();
    log.change(change_of([delete_group("other"), log.arrival("g", "other")])).unwrap();
    assert_eq!(log.states(), [RolloutState::Paused, RolloutState::Replaced]);
    assert_eq!((log.newest().plan, log.newest().stages.len()), (RolloutPlan::SlowStart, 0));
    assert_eq!(log.desired(), [2, 1, 1, 1]);
}

#[test]
fn a_new_group_returns_its_agents_to_what_they_ran_before() {
    for (pace, uses_gate) in
        [(Pace::SlowStart, true), (Pace::AllAtOnce, true), (Pace::SlowStart, false), (Pace::AllAtOnce, false)]
    {
        let mut log = Log::settled();
        split(&mut log, 2, pace);
        log.step(OPEN);
        log.follow_offer(1);
        assert_eq!(log.desired(), [2, 2, 1, 1]);
        if uses_gate {
            log.step(STOP);
        } else {
            log.change(Edit::Revert { name: "canary".into(), revision: None, to: None }).unwrap();
        }
        assert_eq!(log.desired_version(1), 1, "{pace:?} {uses_gate}");
        assert_ne!(log.desired_version(2), 2);
    }
}

#[test]
fn a_rollback_reaches_agents_that_have_left_the_group() {
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    log.put(PutGroup { selector: Some(selector("env!=gone")), ..put(2) }).unwrap();
    log.follow_offer(1);
    log.update(1, env_update("gone"));
    assert_eq!(log.desired_version(1), 0, "no group manages it");
    log.steer(RolloutCommand::RollBack).unwrap();
    assert_eq!(log.desired(), [1; 4]);
}

#[test]
fn deleting_or_unassigning_a_group_returns_its_canaries() {
    for edit in [delete_group("g"), Edit::PutGroup(unassign())] {
        let mut log = Log::in_canary_stage(GateAction::RollBack);
        log.follow_offer(1);
        log.change(edit).unwrap();
        assert_eq!((log.states(), log.desired()), (vec![RolloutState::RollingBack], [1, 0, 0, 0]));
        assert!(matches!(log.delete_configuration("edge"), Err(Rejection::ConfigurationInUse { .. })));
        assert!(log.step(Step::End));
    }
}

#[test]
fn a_renamed_group_continues_with_its_releases_and_its_plan() {
    let mut log = Log::settled();
    rename(&mut log, 1);
    assert_eq!((log.states(), log.desired()), (vec![], [1; 4]));
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    let old = log.newest();
    log.follow_offer(1);
    rename(&mut log, 2);
    let new = log.newest();
    assert_eq!((&*new.group, new.plan, new.plan_of, new.from), ("h", old.plan, Some(old.id), old.from));
    assert_eq!(log.desired(), [2, 1, 1, 1]);
    log.report_status(1, 2, ConfigStatus::Failed);
    assert_eq!((log.newest().failures_seen, log.desired()), (1, [1; 4]));
}

#[test]
fn a_quarantine_follows_the_agents_into_other_groups() {
    let moves: [fn(&mut Log) -> &'static str; 2] = [
        |log| {
            rename(log, 2);
            "h"
        },
        |log| {
            split(log, 2, Pace::AllAtOnce);
            "canary"
        },
    ];
    for move_agents in moves {
        let mut log = Log::offering();
        log.step(STOP);
        log.step(Step::End);
        let group = move_agents(&mut log);
        assert_eq!((log.quarantined(group), log.desired()), (vec![2], [1; 4]));
        assert_eq!(log.states(), [RolloutState::RolledBack]);
    }
}

#[test]
fn agents_cannot_be_moved_into_a_rollout_of_their_quarantined_release() {
    let mut log = with_second_group(None);
    log.assign(2, Pace::SlowStart);
    log.step(STOP);
    log.put(create("h", "team=h", 2)).unwrap();
    assert_eq!(widen(&mut log, 2), Err(Rejection::VersionQuarantined("h".into())));
    log.step(Step::Settle);
    log.step(Step::End);
    widen(&mut log, 2).unwrap();
    assert_eq!(log.desired(), [1; 4], "the release has settled there, but not for them");
}
