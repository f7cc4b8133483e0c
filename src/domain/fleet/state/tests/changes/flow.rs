//! Tests that flow is part of a revision, and the streams of agents' logs.

use super::*;
use crate::proposal::StreamLogs;
use crate::records::ReleaseReason::{Goodbye, Lost};
use crate::records::TelemetryOffer;

fn switch_on() -> PutGroup {
    PutGroup { name: "g".into(), flow: Some(true), plan_preset: Some(PlanPreset::SlowStart), ..PutGroup::default() }
}

impl Log {
    /// Returns a log in which slow start switches flow on. Agent 1 has been offered it, and agent 2 cannot send it.
    fn switching() -> Self {
        let mut log = Self::settled();
        let capabilities = Some(!0xc0);
        log.update(2, AgentUpdate { capabilities, ..AgentUpdate::default() });
        log.put(switch_on()).unwrap();
        assert!(log.step(OPEN));
        assert!(!log.agent(1).runs(&log.newest().to) && log.agent(2).runs(&log.newest().to));
        log.offer_telemetry(Some(1), false);
        log
    }

    fn offer_telemetry(&mut self, version: Option<u8>, has_logs: bool) {
        let offer = Arc::new(TelemetryOffer { url: "http://a".into(), credential_tag: [0; 4], has_logs });
        let sent_hash = version.map(hash);
        self.update(1, AgentUpdate { sent_hash, sent_telemetry: Some(Some(offer)), ..AgentUpdate::default() });
    }

    fn desires_flow(&self) -> bool {
        self.fleet.desired(self.agent(1)).version.unwrap().flow
    }
}

#[test]
fn a_switch_is_an_attempt_and_a_failure_of_the_same_files_ends_it() {
    let mut log = Log::switching();
    assert!(log.agent(1).runs(&log.newest().to) && log.desires_flow());
    assert_eq!(log.agent(1).attempt().unwrap().rollback_target, log.newest().from.map(|from| from.id));
    log.report_status(1, 1, ConfigStatus::Failed);
    assert!(!log.desires_flow());
}

#[test]
fn a_rollback_switches_flow_back() {
    let mut log = Log::switching();
    log.change(roll_back(None)).unwrap();
    assert!(!log.group().flow && !log.desires_flow());
}

#[test]
fn a_switch_does_not_offer_blocked_files_again() {
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    log.fail_offer(1, 2);
    assert!(log.step(STOP));
    assert_eq!(log.blocked_versions("g"), [2]);
    log.put(switch_on()).unwrap();
    assert_eq!((log.newest().to.version, log.newest().to.flow), (1, true));
    log.put(PutGroup { assign: put(2).assign, ..switch_on() }).unwrap();
    assert!(log.fleet.blocked_assignment(log.group()).is_some());
    assert_eq!(log.newest().to.version, 1);
}

#[test]
fn a_switch_that_fails_does_not_block_the_files() {
    let mut log = Log::switching();
    log.report_status(1, 1, ConfigStatus::Failed);
    assert!(log.step(STOP));
    let Rollout { from, to, .. } = log.newest();
    assert!(log.fleet.blocked_revision("g", to.id).is_some());
    assert!(log.fleet.blocked_revision("g", from.unwrap().id).is_none());
}

#[test]
fn the_restarts_of_a_log_stream_are_not_bad_health() {
    let mut log = Log::switching();
    for has_logs in [false, true, false, true] {
        log.offer_telemetry(None, has_logs);
        log.report_health(1, false);
        log.report_health(1, true);
    }
    let attempt = log.agent(1).attempt().unwrap();
    assert_eq!((attempt.bad_health.episodes, attempt.bad_health.past_ms, &attempt.failure), (0, 0, &None));
}

#[test]
fn clean_restarts_are_not_flapping_unless_the_agent_names_an_error() {
    for (reason, error, fails) in
        [(Goodbye, "", false), (Goodbye, "exited", true), (Lost, "", false), (Lost, "exited", true)]
    {
        let mut log = Log::switching();
        for _ in 0..4 {
            let health = Health::new(false, "StatusStopping", error);
            log.update(1, AgentUpdate { health: Some(health), ..AgentUpdate::default() });
            let fence = log.agent(1).session.unwrap().fence;
            log.apply_batch(vec![SessionOp::Release { uid: uid(1), fence, reason, last_sequence: None }]);
            log.claim(1);
            log.report_health(1, true);
        }
        assert_eq!(log.agent(1).attempt().unwrap().failure.is_some(), fails, "{reason:?} {error}");
    }
}

/// The first message of a process has its description.
#[test]
fn the_third_start_without_a_goodbye_is_a_failure() {
    for (reason, expected) in [(Goodbye, None), (Lost, Some(Gate::Unhealthy))] {
        let mut log = Log::switching();
        for _ in 0..3 {
            assert_eq!(log.agent(1).attempt().unwrap().failure, None);
            let fence = log.agent(1).session.unwrap().fence;
            log.apply_batch(vec![SessionOp::Release { uid: uid(1), fence, reason, last_sequence: None }]);
            log.claim(1);
            let starting = Health::new(false, "StatusStarting", "");
            log.update(1, AgentUpdate { health: Some(starting), ..env_update("canary") });
            log.report_health(1, true);
        }
        let failure = log.agent(1).attempt().unwrap().failure.as_ref();
        assert_eq!(failure.map(|failure| failure.gate), expected, "{reason:?}");
    }
}

#[test]
fn a_log_stream_needs_the_capability_and_ends_by_itself() {
    let mut log = Log::switching();
    let mut stream = |n, seconds| {
        let proposal = Proposal::from(StreamLogs { agent: uid(n), seconds });
        log.outcome(proposal.by_operator("".into())).check()
    };
    assert_eq!(stream(2, 60), Err(Rejection::LacksCapability));
    assert_eq!(stream(1, 3601), Err(Rejection::TooLarge("duration of a log stream".into())));
    assert_eq!(stream(1, 60), Ok(()));
    let now = log.fleet.meta().fleet_time;
    assert!(log.fleet.log_stream(uid(1), now + 59_999).is_some());
    assert!(log.fleet.log_stream(uid(1), now + 60_000).is_none());
}
