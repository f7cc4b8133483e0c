//! Tests where an agent that loses data may return, and what keeps it from that.

use std::collections::BTreeSet;

use ampora_flow::{Cause, Loss, MeasuredLoss, Signal};
use ampora_ids::RevisionSpecId;

use super::*;
use crate::proposal::{LosingAgent, RevisionOptions};
use crate::records::{Approval, ExpectedDrop, RefusalCause, RefusedTarget, RevertOutcome};

/// Returns the step with which the data gate blocks a revision.
fn block() -> Step {
    Step::Halt { gate: Gate::Data, agents: 2, reason: "Logs are lost.".into(), may_roll_back: true }
}

fn refuse(spec: RevisionSpecId) -> Step {
    Step::RefuseTarget(RefusedTarget { spec, cause: RefusalCause::Policy("tls".into()) })
}

fn revert(log: &Log, n: u64) -> Step {
    let loss = Loss { signal: Signal::Logs, cause: Cause::Failing, component: Some("otlp".into()), destination: None };
    let loss = MeasuredLoss { loss, received_per_minute: 600, sent_per_minute: 0 };
    Step::Revert(vec![LosingAgent {
        uid: uid(n),
        offered_at: log.agent(n).attempt().unwrap().offered_at,
        loss,
        is_guest: false,
    }])
}

fn one_way(version: u32, plan_preset: PlanPreset) -> Change {
    Change { is_one_way: true, ..Edit::PutGroup(PutGroup { plan_preset: Some(plan_preset), ..put(version) }).into() }
}

fn actions(applied: &Applied) -> Vec<&str> {
    audit_records(applied).into_iter().map(|record| &*record.action).collect()
}

/// Proposes a step of the newest rollout.
fn apply_step(log: &mut Log, step: Step) -> Applied {
    let moves = vec![log.plan_step(step)];
    log.apply(Proposal::from(MoveRollouts { moves }))
}

#[test]
fn lost_data_only_pauses_a_one_way_change_whatever_its_plan() {
    for plan_preset in [PlanPreset::SlowStart, PlanPreset::AllAtOnce] {
        let mut log = Log::settled();
        let applied = log.apply_change(one_way(2, plan_preset));
        assert_eq!(actions(&applied), ["group.put", "change.one_way"]);
        log.step(OPEN);
        log.follow_offer(1);
        log.step(revert(&log, 1));
        log.step(block());
        assert_eq!((log.states(), log.desired_version(1)), (vec![RolloutState::Paused], 2));
        let reason = "The rollout only pauses, because the change is declared one-way. Logs are lost.";
        assert_eq!(&*log.newest().reason, reason);
        log.steer(RolloutCommand::RollBack).unwrap();
        assert_eq!(log.desired(), [1; 4], "an operator can go back");
    }
}

#[test]
fn a_change_stays_one_way_until_it_has_settled() {
    let mut log = Log::offering();
    log.change(one_way(2, PlanPreset::SlowStart)).unwrap();
    assert!(log.newest().is_one_way(), "an open rollout starts again with the declaration");
    log.assign(3, PlanPreset::SlowStart);
    assert!(log.newest().is_one_way(), "its agents would return to version 1");
    assert!(log.step(Step::Settle));
    log.assign(2, PlanPreset::SlowStart);
    assert_eq!(log.newest().on_gate(), GateAction::RollBack);
}

#[test]
fn a_request_for_approval_differs_if_it_is_one_way() {
    let change = one_way(2, PlanPreset::SlowStart);
    assert_ne!(change.fingerprint(None), Change { is_one_way: false, ..change }.fingerprint(None));
}

#[test]
fn the_options_for_one_revision_apply_to_no_other_and_start_nothing() {
    let expected_drop = ExpectedDrop { logs: 30, ..ExpectedDrop::default() };
    let revision_options = Some(RevisionOptions { revision: 2, expected_drop: Some(expected_drop), is_one_way: true });
    let stating = |version| Edit::PutGroup(PutGroup { revision_options, ..put(version) });
    let mut log = Log::settled();
    log.change(stating(1)).unwrap();
    assert!(log.states().is_empty());
    let applied = log.apply_change(stating(2));
    assert_eq!(actions(&applied), ["group.put", "change.expected_drop", "change.one_way"]);
    assert_eq!((log.newest().expected_drop, log.newest().is_one_way()), (expected_drop, true));
    let applied = log.apply_change(stating(3));
    assert_eq!(actions(&applied), ["group.put"]);
    assert_eq!((log.newest().expected_drop, log.newest().is_one_way()), (ExpectedDrop::default(), false));
}

#[test]
fn a_refused_target_takes_no_further_agent_and_the_pause_names_the_policy() {
    let mut log = Log::offering();
    let from = log.newest().from.unwrap().id;
    log.follow_offer(1);
    log.follow_offer(2);
    for step in [revert(&log, 1), block()] {
        assert_eq!(log.fleet.targets_for_lost_data(&log.newest(), &step), BTreeSet::from([from]));
    }
    assert!(log.fleet.targets_for_lost_data(&log.newest(), &STOP).is_empty());
    log.step(revert(&log, 1));
    let applied = apply_step(&mut log, refuse(from));
    assert_eq!(actions(&applied), ["rollout.target_refused"]);
    log.step(revert(&log, 2));
    log.step(block());
    assert_eq!([log.desired_version(1), log.desired_version(2)], [1, 2]);
    assert_eq!((log.states(), log.blocked_versions("g")), (vec![RolloutState::Paused], Vec::new()));
    assert!(log.newest().reason.contains("the policy tls"), "{}", log.newest().reason);
}

#[test]
fn a_refused_revision_of_another_group_keeps_no_member_from_its_revert() {
    let mut log = Log::offering();
    log.follow_offer(1);
    assert!(log.step(refuse(RevisionSpecId([7; 16]))));
    log.step(revert(&log, 1));
    assert_eq!(log.desired_version(1), 1);
}

#[test]
fn a_refusal_after_the_success_ends_the_watch() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::AllAtOnce);
    log.follow_offer(1);
    assert!(log.step(Step::End));
    assert!(log.step(refuse(log.newest().from.unwrap().id)));
    log.step(revert(&log, 1));
    log.step(block());
    assert_eq!((log.states(), log.desired()), (vec![RolloutState::Succeeded], [2; 4]));
}

#[test]
fn a_revert_is_audited_and_waits_for_nothing_but_the_second_try_obeys_a_pause_and_the_window() {
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    log.follow_offer(1);
    log.put(PutGroup { name: "g".into(), approval: Some(Approval::Always), ..PutGroup::default() }).unwrap();
    log.steer(RolloutCommand::Pause).unwrap();
    log.step(Step::Hold(Some(WallTime::MAX)));
    let step = revert(&log, 1);
    let applied = apply_step(&mut log, step);
    assert_eq!(actions(&applied), ["rollout.agents_reverted"]);
    assert!(audit_records(&applied)[0].after.contains(&uid(1).to_string()));
    assert_eq!((log.desired_version(1), log.fleet.change_requests(None).count()), (1, 0));

    log.follow_offer(1);
    log.step(Step::NoteOutcomes(vec![(uid(1), RevertOutcome::Recovered)]));
    log.step(Step::OfferAgain(vec![uid(1)]));
    let mut only_paused = log.clone();
    only_paused.step(Step::Hold(None));
    log.steer(RolloutCommand::Resume).unwrap();
    assert_eq!([only_paused.desired_version(1), log.desired_version(1)], [1, 1]);
    log.step(Step::Hold(None));
    assert_eq!(log.desired_version(1), 2);
}
