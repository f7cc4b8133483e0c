//! Tests that the edits of a change take effect together or not at all, and that entries keep to their limits.

use super::*;
use crate::proposal::{ExpandDispatch, StageEdits};
use crate::records::DispatchState;
use crate::state::limits::{CHANGE_PARTS_MAX, EDITS_MAX, ENTRY_BYTES_MAX, GROUPS_MAX, OPS_MAX, RENAME_ROWS, ROWS_MAX};
use crate::state::sizes::encoded_bytes;

#[test]
fn a_rejected_edit_undoes_the_edits_before_it() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::SlowStart);
    let before = log.fleet.clone();
    let applied = log.apply_change(change_of([put(3), create("h", "*", 2), put(9)].map(Edit::PutGroup)));
    assert!(matches!(applied.outcome, Outcome::Rejected(Rejection::UnknownVersion { version: 9, .. })));
    assert!(applied.dirty.is_empty() && applied.puts.is_empty() && applied.effects.is_empty());
    assert_eq!(log.fleet, before);
}

#[test]
fn each_edit_leaves_an_audit_record_and_so_does_a_skipped_plan() {
    let mut log = Log::settled();
    let edits = [put(2), put(2), create("h", "env=dev", 2)].map(Edit::PutGroup);
    let applied = log.apply_change(Change { skip_plan: Some("outage".into()), ..change_of(edits) });
    let records = audit_records(&applied);
    let actions: Vec<_> = records.iter().map(|record| (&*record.action, &*record.target)).collect();
    assert_eq!(actions, [("group.put", "g"), ("group.put", "h"), ("change.skip_plan", "g, h")]);
    assert!(records[2].after.contains("outage"));
}

#[test]
fn a_change_is_outdated_once_an_operator_has_changed_a_group() {
    let mut log = Log::offering();
    let basis = Some(log.index);
    log.follow_offer(1);
    log.step(Step::Settle);
    log.put(put(2)).unwrap();
    log.change(Change { basis, ..Edit::PutGroup(put(3)).into() }).unwrap();
    assert_eq!(log.change(Change { basis, ..Edit::PutGroup(put(2)).into() }), Err(Rejection::ChangeOutdated));
}

#[test]
fn repeating_an_edit_writes_nothing_even_if_the_revision_has_two_names() {
    let mut log = Log::settled();
    log.add_version("copy", 1);
    log.put(PutGroup { assign: Assign::version("copy", None), ..create("h", "env=dev", 0) }).unwrap();
    assert_eq!(log.apply_change(Edit::PutGroup(put(1))).dirty, []);
}

#[test]
fn a_large_change_is_staged_and_takes_effect_with_its_last_entry() {
    let mut log = Log { is_checked: false, ..Log::settled() };
    let variables = Some([("site".into(), "x".repeat(1_000).into())].into());
    let groups = (0..500).map(|n| PutGroup { variables: variables.clone(), ..create(&format!("h{n}"), "*", 2) });
    let (parts, change) = change_of(groups.map(Edit::PutGroup)).split(7).unwrap();
    assert!(parts.len() > 1 && parts.iter().all(|part| encoded_bytes(&part.edits) <= ENTRY_BYTES_MAX));
    for part in parts.into_iter().rev() {
        assert_eq!(log.change(change.clone()), Err(Rejection::ChangeOutdated), "a part is missing");
        assert!(log.apply(part.into()).effects.is_empty());
        assert_eq!((log.fleet.groups(None).count(), log.desired()), (1, [1; 4]));
    }
    log.change(change).unwrap();
    assert_eq!((log.fleet.open_rollouts().count(), log.fleet.staged_edits.len()), (500, 0));
    assert!(Fleet::load(log.fleet.rows()) == Ok(log.fleet.clone()));
}

#[test]
fn edits_groups_and_staged_parts_are_limited() {
    let mut log = Log::default();
    let group = |n: usize| Edit::PutGroup(PutGroup { assign: Assign::Keep, ..create(&n.to_string(), "*", 0) });
    for change in [change_of(vec![Edit::PauseAll; EDITS_MAX + 1]), change_of((0..=GROUPS_MAX).map(group))] {
        assert!(matches!(log.outcome(change.into()), Outcome::Rejected(Rejection::LimitReached { .. })));
    }
    let stage = |change, part| Proposal::from(StageEdits { change, part, edits: Vec::new() });
    assert!(matches!(log.outcome(stage(0, CHANGE_PARTS_MAX)), Outcome::Rejected(Rejection::LimitReached { .. })));
    for change in 0..200 {
        log.outcome(stage(change, 0)).check().unwrap();
        assert!(log.fleet.staged_edits.len() <= 3 * usize::from(CHANGE_PARTS_MAX));
    }
}

/// Returns a log in which each of `count` agents runs version 1 in one of `groups` groups, which then get version 2.
fn many_rollouts(count: u64, groups: u64) -> Log {
    let mut log = Log { is_checked: false, ..Log::settled() };
    let assign = |version| {
        let puts = (0..groups).map(|n| create(&format!("h{n}"), &format!("env={n}"), version));
        change_of(puts.map(|put| Edit::PutGroup(PutGroup { plan_preset: Some(PlanPreset::AllAtOnce), ..put })))
    };
    log.outcome(assign(1).into()).check().unwrap();
    for n in 10..10 + count {
        log.add_agent(n, &(n % groups).to_string());
        log.follow_offer(n);
    }
    log.outcome(assign(2).into()).check().unwrap();
    log
}

fn failure_of(n: u64) -> SessionOp {
    report(n, AgentUpdate { sent_hash: Some(hash(2)), ..status_update(2, ConfigStatus::Failed, "no") })
}

#[test]
fn a_batch_of_failures_in_many_rollouts_stays_within_the_row_limit() {
    for (count, groups, is_complete) in [(OPS_MAX as u64, 100, false), (400, 100, true)] {
        let mut log = many_rollouts(count, groups);
        let failures = (10..10 + count).map(failure_of).collect();
        let applied = log.apply(batch(NODE, log.epoch(), log.last_batch + 1, failures));
        assert!(applied.dirty.len() <= ROWS_MAX, "{}", applied.dirty.len());
        assert!((10..10 + count).all(|n| log.desired_version(n) == 1));
        let seen: u64 = log.fleet.open_rollouts().map(|open| u64::from(open.failures_seen)).sum();
        assert_eq!(seen == count, is_complete);
    }
}

/// A refused rename is not proposed again, so the reports before it in the batch must leave it enough rows.
#[test]
fn a_batch_of_failures_leaves_room_for_a_rename() {
    let count = (OPS_MAX - RENAME_ROWS - 1) as u64;
    let mut log = many_rollouts(count, 100);
    let mut ops: Vec<_> = (10..10 + count).map(failure_of).collect();
    ops.push(SessionOp::Rename { from: uid(1), to: uid(5) });
    assert_eq!(log.apply_batch(ops).last(), Some(&OpOutcome::Done));
}

#[test]
fn a_push_to_many_failed_agents_retries_each_within_the_row_limit() {
    let mut log = many_rollouts(300, 1);
    log.apply_batch((10..310).map(failure_of).collect());
    let target = Target::Selector(selector("env=0"));
    let push = CreateDispatch { action: DispatchAction::PushConfig, target, requires: 0, expires_in_ms: 60_000 };
    let Outcome::Dispatch(dispatch) = log.outcome(push.into()) else { panic!("rejected") };
    while let DispatchState::Expanding { cursor } = log.fleet.dispatch(dispatch.id).unwrap().state {
        let applied = log.apply(ExpandDispatch { dispatch: dispatch.id, cursor }.into());
        assert!(applied.dirty.len() <= ROWS_MAX, "{}", applied.dirty.len());
    }
    assert!((10..310).all(|n| log.desired_version(n) == 2));
}
