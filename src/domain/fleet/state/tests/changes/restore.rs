//! Tests what rollouts and agents do after a restore.

use super::*;
use crate::state::tests::restore::restored;

fn restore(log: &mut Log) {
    (log.fleet, log.index) = (restored(&log.fleet).0, 900);
    log.register(NODE);
}

/// Connects an agent, which sends its full state.
fn connect(log: &mut Log, n: u64, version: u8) {
    let config = status_update(version, ConfigStatus::Applied, "").config;
    let state = AgentUpdate { config, ..env_update(if n <= 2 { "canary" } else { "prod" }) };
    log.apply_batch(vec![claim_described(n, state.clone()), report(n, state)]);
}

#[test]
fn agents_that_have_moved_on_are_held_until_an_operator_starts_a_rollout() {
    let mut log = Log::settled();
    restore(&mut log);
    assert_eq!(log.desired(), [0; 4], "it is unknown what they run");
    // The backup does not know agents 5 and 6.
    for (n, version) in [(1, 1), (2, 9), (3, 9), (4, 2), (5, 9), (6, 1)] {
        connect(&mut log, n, version);
    }
    log.add_agent(7, "prod");
    assert_eq!([1, 2, 3, 4, 5, 6, 7].map(|n| log.desired_version(n)), [1, 0, 0, 0, 0, 1, 1]);
    log.assign(1, PlanPreset::SlowStart);
    assert_eq!(log.states(), [], "assigning the same version is no request for a rollout");
    log.put(start(1, Some(canary_plan(GateAction::RollBack)))).unwrap();
    log.step(OPEN);
    assert_eq!(log.desired(), [1, 1, 0, 0]);
}

#[test]
fn a_scheduled_rollout_of_another_cluster_is_cancelled() {
    let mut log = super::invited::scheduled_by_us();
    restore(&mut log);
    assert_eq!((log.states(), log.group().next()), (vec![RolloutState::Cancelled], None));
}

#[test]
fn a_group_without_a_revision_has_no_rollout_to_start() {
    let mut log = Log::settled();
    log.put(unassign()).unwrap();
    restore(&mut log);
    assert_eq!(log.put(PutGroup { assign: Assign::Keep, ..start(0, None) }), Err(Rejection::NoChange("g".into())));
}

#[test]
fn an_agent_has_unknown_files_until_it_has_applied_known_ones() {
    let has_them = |log: &Log, n| log.agent(n).rollout_history.has_unknown_files;
    let mut log = Log::settled();
    connect(&mut log, 5, 9);
    assert!(!has_them(&log, 5), "without a restore, the files come from another server");

    restore(&mut log);
    // The backup does not know agents 6 and 7.
    for (n, version) in [(1, 1), (2, 9), (5, 9), (6, 9), (7, 1)] {
        connect(&mut log, n, version);
    }
    assert_eq!([1, 2, 5, 6, 7].map(|n| has_them(&log, n)), [false, true, false, true, false]);

    log.put(start(2, None)).unwrap();
    for (version, status) in [(9, ConfigStatus::Applied), (2, ConfigStatus::Applying), (2, ConfigStatus::Failed)] {
        log.update(2, status_update(version, status, ""));
        assert!(has_them(&log, 2), "{status:?}");
    }
    log.update(2, status_update(2, ConfigStatus::Applied, ""));
    assert!(!has_them(&log, 2));
}

#[test]
fn a_held_agent_that_loses_its_files_gets_the_settled_revision() {
    let mut log = Log::settled();
    restore(&mut log);
    for n in [1, 2] {
        connect(&mut log, n, 9);
        log.update(n, AgentUpdate { effective: Some(ampora_ids::BodyHash([9; 32])), ..AgentUpdate::default() });
    }
    let mut empty = status_update(9, ConfigStatus::Unset, "");
    empty.config.as_mut().unwrap().hash.clear();
    log.update(1, empty);
    assert_eq!([1, 2].map(|n| log.desired_version(n)), [1, 0]);
}
