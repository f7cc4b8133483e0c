//! Tests which plan a rollout gets, and which changes end a plan.

use ampora_ids::BodyHash;

use super::*;

#[test]
fn a_standing_plan_overrides_the_preset_and_skip_plan_overrides_both() {
    let (standing, requested) = (canary_plan(GateAction::RollBack), canary_plan(GateAction::Pause));
    let cases = [
        (put(2), None, RolloutPlan::Staged(Arc::clone(&standing))),
        (start(2, None), None, RolloutPlan::Staged(Arc::clone(&standing))),
        (start(2, Some(Arc::clone(&requested))), None, RolloutPlan::Staged(requested)),
        (PutGroup { plan: Some(None), ..put(2) }, None, RolloutPlan::AllAtOnce),
        (put(2), Some("outage".into()), RolloutPlan::SlowStart),
    ];
    for (edit, skip_plan, expected) in cases {
        let mut log = Log::settled();
        log.put(PutGroup { plan: Some(Some(Arc::clone(&standing))), ..put(1) }).unwrap();
        log.change(Change { skip_plan, ..Edit::PutGroup(edit).into() }).unwrap();
        assert_eq!(log.newest().plan, expected);
    }
}

#[test]
fn the_end_of_a_plan_is_audited_even_if_the_revision_stays() {
    let log = Log::in_canary_stage(GateAction::RollBack);
    for version in [2, 3] {
        for (replaces, skip_plan) in [(vec![log.newest().id], None), (Vec::new(), Some("outage".into()))] {
            let applied =
                log.clone().apply_change(Change { replaces, skip_plan, ..Edit::PutGroup(put(version)).into() });
            assert!(!audit_records(&applied).is_empty());
        }
    }
}

#[test]
fn a_request_for_a_rollout_is_rejected_unless_one_starts() {
    let mut log = Log::settled();
    assert_eq!(log.put(start(1, None)), Err(Rejection::NoChange("g".into())));
    assert_eq!(log.put(PutGroup { name: "h".into(), ..start(2, None) }), Err(Rejection::UnknownGroup("h".into())));
    for invalid in [start(2, Some(Arc::default())), PutGroup { plan: Some(Some(scheduled_plan())), ..put(2) }] {
        assert!(matches!(log.put(invalid), Err(Rejection::InvalidPlan { .. })));
    }
    log.put(start(2, Some(scheduled_plan()))).unwrap();
    let open = Err(Rejection::RolloutOpen { rollout: log.newest().id, started_by: "somebody".into() });
    for version in 1..=3 {
        assert_eq!(log.put(start(version, None)), open);
    }
}

#[test]
fn a_new_plan_for_the_same_revision_inherits_offers_unless_they_were_rolled_back() {
    for is_rolled_back in [false, true] {
        let mut log = Log::in_canary_stage(GateAction::RollBack);
        log.follow_offer(1);
        if is_rolled_back {
            log.steer(RolloutCommand::RollBack).unwrap();
        }
        let again = Edit::PutGroup(start(2, Some(scheduled_plan())));
        log.change(Change { replaces: vec![log.newest().id], ..again.into() }).unwrap();
        assert_eq!(log.desired_version(1) == 1, is_rolled_back);
        assert_eq!(log.steer(RolloutCommand::Cancel).is_ok(), is_rolled_back);
    }
}

#[test]
fn a_newer_revision_replaces_the_one_being_rolled_out() {
    let mut log = Log::offering();
    log.record_offer(1, 2);
    log.assign(3, PlanPreset::SlowStart);
    assert_eq!(log.desired(), [1; 4]);
    log.report_status(1, 2, ConfigStatus::Failed);
    assert_eq!(log.newest().failures_seen, 0, "failures of the replaced revision do not count");
    log.assign(1, PlanPreset::SlowStart);
    assert_eq!(log.states(), [RolloutState::Cancelled, RolloutState::Replaced]);
    log.assign(2, PlanPreset::SlowStart);
    log.step(OPEN);
    log.assign(2, PlanPreset::SlowStart);
    assert_eq!(log.desired(), [2; 4], "repeating the change has no effect");
    log.assign(2, PlanPreset::AllAtOnce);
    assert_eq!(log.group().next(), None, "a new preset applies to the open rollout");
}

#[test]
fn a_wall_clock_that_jumps_makes_no_agent_older_or_newer() {
    let mut log = Log::with_node();
    let add = |log: &mut Log, n| {
        log.add_agent(n, "prod");
        log.report_status(n, 9, ConfigStatus::Applied);
    };
    add(&mut log, 1);
    log.add_version("edge", 1);
    log.put(create("g", "*", 1)).unwrap();
    log.fleet_time += 1_000;
    add(&mut log, 2);
    let gets_it = |n| {
        let first_seen = log.newest().started_at.offset_by(if n == 1 { 60_000 } else { -60_000 });
        let agent = crate::records::AgentRecord { first_seen, ..crate::records::AgentRecord::clone(log.agent(n)) };
        log.fleet.desired(&agent).version.is_some()
    };
    assert_eq!([1, 2].map(gets_it), [false, true]);
}

/// An agent without a configuration has nothing that a bad revision could break, so it does not wait for its batch.
#[test]
fn agents_without_a_configuration_get_the_first_revision_immediately() {
    let mut log = Log::with_node();
    for n in 1..=4 {
        log.add_agent(n, "prod");
    }
    // The bodies of agents 1 and 4 encode an effective configuration without files.
    for (n, body) in [(2, vec![1]), (1, vec![]), (4, vec![10, 0])] {
        log.update(n, AgentUpdate { effective: Some(BodyHash::of(&body)), ..AgentUpdate::default() });
    }
    log.report_status(3, 9, ConfigStatus::Applied);
    for n in 1..=2 {
        log.add_version("edge", n);
    }
    log.put(create("g", "*", 1)).unwrap();
    assert_eq!(log.desired(), [1, 0, 0, 1]);
    log.report_status(1, 1, ConfigStatus::Applied);
    assert_eq!(log.desired(), [1, 0, 0, 1], "the agent keeps its version");
    let mut failed = log.clone();
    failed.step(STOP);
    assert_eq!(failed.desired(), [0; 4], "there is no rollback target");
    failed.change(roll_back(None)).unwrap();
    assert_eq!(failed.group().assigned, None);
    log.step(Step::Settle);
    log.assign(2, PlanPreset::SlowStart);
    assert_eq!(log.desired(), [1; 4], "only the first revision skips the rollout");
}
