//! Tests agents that move between groups: by an edit, or by their labels.

use super::*;
use crate::state::tests::labels::set_labels;

/// Returns a log with the empty group `h`, in which version 3 has settled.
fn with_second_group() -> Log {
    let mut log = Log::settled();
    log.put(PutGroup { plan_preset: Some(PlanPreset::AllAtOnce), ..create("h", "team=h", 3) }).unwrap();
    log.step(Step::End);
    log.put(PutGroup { plan_preset: Some(PlanPreset::SlowStart), ..create("h", "team=h", 3) }).unwrap();
    log
}

/// Moves all agents into `h` by an edit of its selector.
fn widen(log: &mut Log, version: u32) -> Result<Changed, Rejection> {
    log.change(change_of([Edit::PutGroup(create("h", "*", version)), log.arrival("h", "g")]))
}

#[test]
fn a_group_that_admits_only_natives_admits_an_agent_whose_labels_change() {
    let mut log = with_second_group();
    log.change(change_of([Edit::PutGroup(create("h", "team=h || env=canary", 3)), log.arrival("h", "g")])).unwrap();
    log.apply(set_labels(3, &[("team", "h")]));
    assert_eq!(log.desired(), [1, 1, 3, 1]);
    log.update(4, env_update("canary"));
    assert_eq!(log.desired(), [1, 1, 3, 3]);
}

#[test]
fn agents_that_have_the_revision_of_their_new_group_start_no_rollout() {
    let mut log = Log::settled();
    log.put(PutGroup { plan_preset: Some(PlanPreset::AllAtOnce), ..create("h", "team=h", 1) }).unwrap();
    log.step(Step::End);
    widen(&mut log, 1).unwrap();
    assert_eq!(log.states(), [RolloutState::Succeeded]);
}

#[test]
fn arrivals_restart_a_rollout_but_end_neither_its_pause_nor_its_slow_start() {
    let mut log = Log::settled();
    log.put(PutGroup { assign: Assign::Nothing, ..create("other", "env=dev", 0) }).unwrap();
    log.change(Change { skip_plan: Some("outage".into()), ..Edit::PutGroup(put(2)).into() }).unwrap();
    log.step(OPEN);
    log.follow_offer(1);
    log.steer(RolloutCommand::Pause).unwrap();
    log.change(change_of([delete_group("other"), log.arrival("g", "other")])).unwrap();
    assert_eq!(log.states(), [RolloutState::Paused, RolloutState::Replaced]);
    assert_eq!((log.newest().plan, log.newest().stages.len()), (RolloutPlan::SlowStart, 0));
    assert_eq!(log.desired(), [2, 1, 1, 1]);
}

#[test]
fn agents_cannot_be_moved_into_a_rollout_of_their_blocked_revision() {
    let mut log = with_second_group();
    log.assign(2, PlanPreset::SlowStart);
    log.step(STOP);
    log.put(create("h", "team=h", 2)).unwrap();
    assert_eq!(widen(&mut log, 2), Err(Rejection::RevisionBlocked("h".into())));
    log.step(Step::Settle);
    log.step(Step::End);
    widen(&mut log, 2).unwrap();
    assert_eq!(log.desired(), [1; 4], "the revision has settled there, but not for them");
}
