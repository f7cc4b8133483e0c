//! Tests of sequence numbers, repeated messages, and requests for the full state (conformance group I).

use super::*;

fn known_agent(last_sequence: Option<u64>) -> StoredState {
    StoredState {
        known: true,
        last_sequence,
        capabilities: CAPABILITIES,
        has_description: true,
        ..StoredState::default()
    }
}

/// C-094.
#[test]
fn a_sequence_gap_causes_a_full_state_request() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    assert_eq!(test.reply_to(heartbeat(3)), FULL_STATE);
    assert_eq!(test.events, [SessionEvent::GapSeen, SessionEvent::FullStateRequested]);
    assert_eq!(test.reply_to(full_report(4)), ACK);
    assert_eq!(test.reply_to(heartbeat(2)), FULL_STATE, "a lower number is a gap");
    assert_eq!(test.reply_to(full_report(3)), ACK);
    assert_eq!(test.reply_to(heartbeat(3)), FULL_STATE, "the same number with other bytes is a gap");
}

/// C-094: a step from `u64::MAX` to 0 counts as a gap.
#[test]
fn sequence_numbers_do_not_wrap_around() {
    let mut test = TestSession::from_stored(&known_agent(Some(u64::MAX - 1)));
    assert_eq!(test.reply_to(heartbeat(u64::MAX)), ACK);
    assert_eq!(test.reply_to(heartbeat(0)), FULL_STATE);
    assert_eq!(test.events, [SessionEvent::GapSeen, SessionEvent::FullStateRequested]);
}

/// C-098, C-099.
#[test]
fn one_gap_causes_one_request() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(5)), FULL_STATE);
    assert_eq!(test.reply_to(heartbeat(6)), ACK);
    assert_eq!(test.reply_to(heartbeat(7)), ACK);
    assert_eq!(test.reply_to(full_report(8)), ACK);
    test.now += FULL_STATE_MAX_MS;
    assert_eq!(test.reply_to(heartbeat(9)), ACK);
}

/// C-100: an agent that cannot send its full state is asked with increasing delays.
#[test]
fn an_unanswered_request_is_repeated_with_doubling_delays() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(2)), FULL_STATE);
    let mut number = 2;
    for wait_s in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
        test.now += wait_s * 1_000 - 1;
        number += 1;
        assert_eq!(test.reply_to(heartbeat(number)), ACK, "before {wait_s} s");
        test.now += 1;
        number += 1;
        assert_eq!(test.reply_to(heartbeat(number)), FULL_STATE, "after {wait_s} s");
    }
    assert_eq!(test.reply_to(full_report(number + 1)), ACK);
    assert_eq!(
        test.reply_to(heartbeat(number + 3)),
        FULL_STATE,
        "after an answer, the next gap causes an immediate request"
    );
}

/// Requests for the full state are rate-limited even if every message of a client has a sequence gap.
#[test]
fn a_client_without_valid_numbers_is_not_asked_in_every_reply() {
    let mut test = TestSession::with_known_agent();
    let requests = (0..20).filter(|step: &u64| {
        test.now += 100;
        test.reply_to(with_description(1).health(step.is_multiple_of(2))) == FULL_STATE
    });
    assert_eq!(requests.count(), 1);
}

/// C-096.
#[test]
fn a_gap_with_a_full_report_causes_no_request() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(full_report(9)), ACK);
    assert_eq!(test.events, [SessionEvent::GapSeen]);
    assert_eq!(test.reply_to(with_description(19)), FULL_STATE, "health and status are missing");
}

/// C-113.
#[test]
fn only_announced_parts_are_required() {
    // Capability 0x1 announces status reports, and 0x4 the effective configuration.
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(with_description(9).capabilities(0x1)), ACK);
    assert_eq!(test.reply_to(with_description(19).capabilities(0x5)), FULL_STATE);
    let mut with_config = with_description(29).capabilities(0x5);
    with_config.0.effective_config = Some(wire::EffectiveConfig::default());
    assert_eq!(test.reply_to(with_config), ACK);
}

/// C-097.
#[test]
fn a_restart_causes_no_request() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    assert_eq!(test.reply_to(with_description(0)), ACK);
    assert_eq!(test.events, []);
    assert!(test.report.is_some());
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
}

/// C-095.
#[test]
fn an_unknown_agent_is_asked_unless_it_sends_its_full_state() {
    assert_eq!(TestSession::with_unknown_agent().reply_to(heartbeat(57)), FULL_STATE);
    assert_eq!(TestSession::with_unknown_agent().reply_to(heartbeat(0)), FULL_STATE);
    assert_eq!(TestSession::with_unknown_agent().reply_to(with_description(1)), FULL_STATE);
    assert_eq!(TestSession::with_unknown_agent().reply_to(with_description(0)), ACK);
    assert_eq!(TestSession::with_unknown_agent().reply_to(full_report(57)), ACK);
}

/// C-101, C-102: if the previous session ended cleanly, the next sequence number is known. If its node crashed, the
/// new session accepts any number and requests the full state.
#[test]
fn a_known_agent_continues_its_sequence() {
    assert_eq!(TestSession::from_stored(&known_agent(Some(7))).reply_to(heartbeat(8)), ACK);
    assert_eq!(TestSession::from_stored(&known_agent(Some(7))).reply_to(heartbeat(9)), FULL_STATE);
    let mut after_crash = TestSession::from_stored(&known_agent(None));
    assert_eq!(after_crash.reply_to(heartbeat(9)), FULL_STATE);
    assert_eq!(after_crash.events, [SessionEvent::FullStateRequested], "without a previous number there is no gap");
    assert_eq!(after_crash.reply_to(heartbeat(10)), ACK);
    assert_eq!(TestSession::from_stored(&known_agent(None)).reply_to(full_report(9)), ACK);
    assert_eq!(TestSession::from_stored(&known_agent(None)).reply_to(with_description(0)), ACK);
}

#[test]
fn a_missing_description_is_requested() {
    let mut test = TestSession::from_stored(&StoredState { has_description: false, ..known_agent(Some(7)) });
    assert_eq!(test.reply_to(heartbeat(8)), FULL_STATE);
    assert_eq!(test.reply_to(with_description(9)), ACK);
}

/// C-310: a node has a budget for requests for the full state. If it is exhausted, a later reply has the request.
#[test]
fn a_request_beyond_the_budget_is_made_later() {
    let mut test = TestSession::with_known_agent();
    test.full_state_allowed = false;
    assert_eq!(test.reply_to(heartbeat(5)), ACK);
    assert_eq!(test.reply_to(heartbeat(6)), ACK);
    test.full_state_allowed = true;
    assert_eq!(test.reply_to(heartbeat(7)), FULL_STATE);
}

#[test]
fn the_full_state_is_requested_after_a_body_was_lost() {
    let mut test = TestSession::with_known_agent();
    test.session.request_full_state();
    assert_eq!(test.reply_to(heartbeat(1)), FULL_STATE);
    assert_eq!(test.reply_to(full_report(2)), ACK);
}

/// C-295, C-296, C-083.
#[test]
fn a_repeated_message_gets_a_reply_and_has_no_effect() {
    let mut test = TestSession::with_known_agent();
    let mut sent = heartbeat(1).health(false);
    sent.0.custom_message = Some(wire::CustomMessage::default());
    assert_eq!(test.reply_to(sent.clone()), ACK);
    assert!(test.report.is_some());
    for _ in 0..3 {
        assert_eq!(test.reply_to(sent.clone()), ACK);
        assert_eq!((test.report.take(), test.events.as_slice()), (None, [].as_slice()));
    }
    assert_eq!(test.reply_to(heartbeat(2)), ACK);
}

/// C-103: after a reconnect, older clients continue the sequence and resend all parts except health.
#[test]
fn a_full_report_in_sequence_is_not_a_gap() {
    let mut test = TestSession::with_known_agent();
    test.reconnect();
    assert_eq!(test.reply_to(with_description(1)), ACK);
    assert!(test.report.is_some());
}

/// C-310: a delayed request can be sent as an unsolicited message, so that it need not wait for the next heartbeat.
#[test]
fn a_delayed_request_is_sent_once_without_waiting_for_a_message() {
    let mut test = TestSession::with_known_agent();
    test.full_state_allowed = false;
    assert_eq!(test.reply_to(heartbeat(5)), ACK);
    let now = test.now;
    assert!(!test.session.queue_full_state_request(now, &mut || false));
    assert_eq!(test.next_unsolicited(), None);
    assert!(test.session.queue_full_state_request(now, &mut || true));
    assert_eq!(test.next_unsolicited(), Some(FULL_STATE));
    assert!(!test.session.queue_full_state_request(now, &mut || true));
    assert_eq!(test.next_unsolicited(), None);
    assert_eq!(test.reply_to(full_report(6)), ACK);
}

#[test]
fn a_delayed_request_is_dropped_after_a_full_report_or_a_disconnect() {
    let mut test = TestSession::with_known_agent();
    test.full_state_allowed = false;
    assert_eq!(test.reply_to(heartbeat(5)), ACK);
    let now = test.now;
    assert!(test.session.queue_full_state_request(now, &mut || true));
    assert_eq!(test.reply_to(full_report(6)), ACK);
    assert_eq!(test.next_unsolicited(), None);
    assert_eq!(test.reply_to(heartbeat(9)), ACK);
    assert!(test.session.queue_full_state_request(now, &mut || true));
    test.reconnect();
    assert_eq!(test.next_unsolicited(), None);
    assert!(!test.session.queue_full_state_request(now, &mut || true));
}
