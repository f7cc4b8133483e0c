//! Tests of the offers of own telemetry.

use super::*;

const METRICS: OwnTelemetry = OwnTelemetry { credential_tag: [1; 4], has_logs: false };
const WITH_LOGS: OwnTelemetry = OwnTelemetry { has_logs: true, ..METRICS };

fn change(to: Option<OwnTelemetry>, kept_hash: Option<[u8; 32]>) -> Reply {
    Reply { telemetry: Some(TelemetryChange { to, kept_hash }), ..ACK }
}

/// A heartbeat that keeps the agent's capabilities.
fn beat(sequence_num: u64) -> AgentMessage {
    AgentMessage(wire::AgentToServer { capabilities: 0, ..heartbeat(sequence_num).0 })
}

/// Returns the new session of an agent that runs `A` and has sent message 1.
fn running(capabilities: u64, sent_telemetry: Option<OwnTelemetry>) -> TestSession {
    let mut test = TestSession::from_stored(&StoredState {
        known: true,
        has_description: true,
        last_sequence: Some(0),
        capabilities: CAPABILITIES | capabilities,
        reported_hash: Some(Bytes::from_static(&A)),
        status: APPLIED,
        sent_telemetry,
        ..StoredState::default()
    });
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(beat(1)), ACK);
    test
}

#[test]
fn a_switch_is_sent_once_and_names_the_kept_configuration() {
    let mut test = running(agent::REPORTS_OWN_METRICS, None);
    for to in [Some(METRICS), None] {
        test.session.set_telemetry(to);
        assert_eq!(test.next_unsolicited(), Some(change(to, Some(A))));
        assert_eq!(test.next_unsolicited(), None);
    }
}

#[test]
fn a_switch_travels_with_a_new_configuration() {
    let mut test = running(agent::REPORTS_OWN_METRICS, None);
    test.session.set_desired(Some(B));
    test.session.set_telemetry(Some(METRICS));
    assert_eq!(test.next_unsolicited(), Some(Reply { offer: Some(B), ..change(Some(METRICS), None) }));
    assert_eq!(test.next_unsolicited(), None);
}

#[test]
fn signals_need_their_capabilities() {
    let both = agent::REPORTS_OWN_METRICS | agent::REPORTS_OWN_LOGS;
    for (capabilities, expected) in
        [(0, None), (agent::REPORTS_OWN_METRICS, None), (both, Some(change(Some(WITH_LOGS), None)))]
    {
        let mut test = running(capabilities, Some(METRICS));
        test.session.set_telemetry(Some(WITH_LOGS));
        assert_eq!(test.next_unsolicited(), expected);
    }
}

#[test]
fn an_offer_is_repeated_only_if_the_agent_may_lack_it() {
    let mut test = running(agent::REPORTS_OWN_METRICS, None);
    test.session.set_telemetry(Some(METRICS));
    test.confirms_writes = false;
    assert_eq!(test.reply_to(beat(2)), change(Some(METRICS), Some(A)));
    test.confirms_writes = true;
    test.reconnect();
    assert_eq!(test.reply_to(beat(3)), change(Some(METRICS), Some(A)), "the offer was never written");
    assert_eq!(test.reply_to(beat(3)), change(Some(METRICS), None), "the reply was lost");
    assert_eq!(test.reply_to(beat(4)), ACK);
    test.reconnect();
    assert_eq!(test.reply_to(beat(5)), ACK);
    let restarted = AgentMessage(wire::AgentToServer { capabilities: 0, ..full_report(0).0 });
    assert_eq!(test.reply_to(restarted).telemetry.unwrap().to, Some(METRICS));
}

#[test]
fn a_starting_collector_with_own_metrics_gets_no_offer_before_it_can_report_its_readers() {
    for (own_metrics, waits) in [(agent::REPORTS_OWN_METRICS, true), (0, false)] {
        let mut test = TestSession::with_unknown_agent();
        test.session.set_desired(Some(A));
        let mut first = full_report(0).capabilities(CAPABILITIES | own_metrics);
        first.0.health = Some(wire::ComponentHealth { status: "StatusStarting".to_owned(), ..Default::default() });
        assert_eq!(test.reply_to(first).offer.is_none(), waits);
        assert_eq!(test.reply_to(beat(1).health(true)).offer.is_some(), waits);
    }
}
