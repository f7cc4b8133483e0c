//! Tests what is recorded when a gate stops a rollout.

use super::*;
use crate::records::{ErrorClass, RolloutFailure};
use crate::state::limits::BLOCKED_REVISIONS_MAX;

#[test]
fn a_gate_blocks_the_revision_and_leaves_an_audit_record() {
    for has_settled in [false, true] {
        let mut log = Log::offering();
        assert!(!has_settled || log.step(Step::Settle));
        let error_class = ErrorClass::default();
        let failure =
            RolloutFailure { message: "no such exporter".into(), agents: 3, examples: vec![uid(1)], error_class };
        let progress = Progress { failures: vec![failure], ..Progress::default() };
        let applied = log.apply(MoveRollouts { moves: vec![RolloutMove { progress, ..log.plan_step(STOP) }] }.into());
        assert_eq!((log.blocked_versions("g"), log.desired()), (vec![2], [1; 4]));
        let rollout = log.newest();
        assert_eq!((rollout.state, rollout.gate), (RolloutState::RollingBack, Some(Gate::Failed)));
        assert_eq!(&*rollout.reason, "3 agents failed: no such exporter");
        let [record] = audit_records(&applied)[..] else { panic!("{applied:?}") };
        assert_eq!((&*record.actor, &*record.action, &*record.target), ("rollout", "group.block", "g"));
        assert!(record.after.contains("3 agents failed"), "{}", record.after);
    }
}

#[test]
fn the_class_of_an_error_and_not_its_wording_decides_what_a_reason_quotes() {
    let known_crash = "Agent exited unexpectedly\nno route";
    for (message, error_class, expected) in [
        ("Collector has died\nno route", ErrorClass::of(known_crash), "3 agents failed: no route"),
        (known_crash, ErrorClass::default(), "3 agents failed: Agent exited unexpectedly no route"),
    ] {
        let mut log = Log::offering();
        let failure = RolloutFailure { message: message.into(), agents: 3, examples: Vec::new(), error_class };
        let progress = Progress { failures: vec![failure], ..Progress::default() };
        log.apply(MoveRollouts { moves: vec![RolloutMove { progress, ..log.plan_step(STOP) }] }.into());
        assert_eq!(&*log.newest().reason, expected);
        assert_eq!(log.fleet.blocked_revisions("g")[0].reason(), expected);
    }
}

#[test]
fn blocked_revisions_are_limited() {
    let mut log = Log { is_checked: false, ..Log::settled() };
    for n in 4..=40 {
        log.add_version("edge", n);
        log.assign(n.into(), PlanPreset::SlowStart);
        log.step(STOP);
        assert_eq!(log.desired(), [1; 4]);
    }
    assert_eq!(log.blocked_versions("g").len(), BLOCKED_REVISIONS_MAX);
    assert_eq!(log.blocked_versions("g").last(), Some(&40));
}

#[test]
fn a_reason_is_one_line_that_names_the_problem() {
    let crash = "Agent exited unexpectedly\nCollector log tail:\nError: decoding failed: \n\ninvalid keys: timeuot\n";
    let killed = "PID=7 exited unexpectedly\n[... cut ...]\n{\"msg\":\"Everything is ready\"}";
    let unhealthy = "2 agents became unhealthy for too long or too often";
    let spec = Log::settled().group().settled.clone().unwrap();
    for (gate, error, expected) in [
        (Gate::Failed, crash, "2 agents failed: invalid keys: timeuot"),
        (Gate::Failed, "refused:\n  no route", "2 agents failed: refused: no route"),
        (Gate::Failed, &"é".repeat(81), &format!("2 agents failed: {}…", "é".repeat(80))),
        (Gate::Unhealthy, killed, &format!("{unhealthy}: PID=7 exited unexpectedly")),
        (Gate::Unhealthy, crate::records::NO_REASON, &format!("{unhealthy}: no reason was reported")),
        (Gate::Disconnected, "There were 7 departures.", "There were 7 departures."),
    ] {
        let (spec, message, since) = (spec.clone(), error.into(), WallTime::ZERO);
        let error_class = ErrorClass::of(error);
        let blocked = crate::records::BlockedRevision {
            spec,
            twin: None,
            gate,
            message,
            failures: 2,
            since,
            error_class,
            rejected_inputs: Vec::new(),
        };
        assert_eq!(blocked.reason(), expected);
        assert_eq!(blocked.is_reason_shortened(), !expected.ends_with(error), "{error}");
    }
}
