//! Tests of which configuration is offered, and how often (conformance group K).

use super::*;

/// C-123, C-125, C-126, C-127, C-089.
#[test]
fn a_new_configuration_is_offered_once() {
    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    assert_eq!(test.next_unsolicited(), None);
    assert_eq!(test.reply_to(heartbeat(1).status(&A, APPLYING)), ACK);
    assert_eq!(test.reply_to(heartbeat(2).status(&A, APPLIED)), ACK);
    for number in 3..9 {
        test.advance(OFFER_RETRY_MAX_MS);
        assert_eq!(test.reply_to(heartbeat(number)), ACK);
        assert_eq!(test.next_unsolicited(), None);
    }
}

/// C-127: over HTTP, the server can only reply.
#[test]
fn over_http_an_offer_waits_for_the_next_poll() {
    let mut test = TestSession::with_unknown_agent();
    test.transport = Transport::Http;
    assert_eq!(test.reply_to(full_report(0)), ACK);
    test.session.set_desired(Some(A));
    assert_eq!(test.next_unsolicited(), None);
    assert_eq!(test.session.poll_timeout(), None);
    assert_eq!(test.reply_to(heartbeat(1)), offer(A));
    assert_eq!(test.reply_to(heartbeat(2)), ACK);
}

/// C-121, C-141: the reply contains the offer, and also the flag that requests the full state if that is needed.
#[test]
fn a_reply_can_both_offer_and_request_the_full_state() {
    let mut test = TestSession::with_unknown_agent();
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(heartbeat(9)), Reply { offer: Some(A), ..FULL_STATE });
    assert_eq!(test.reply_to(full_report(10)), ACK);
}

/// C-122.
#[test]
fn a_reported_hash_is_not_offered_whatever_its_status() {
    for status in [UNSET, APPLIED, APPLYING, FAILED] {
        let mut test = TestSession::with_unknown_agent();
        test.session.set_desired(Some(A));
        assert_eq!(test.reply_to(full_report(0).status(&A, status)), ACK, "{status:?}");
    }
}

#[test]
fn an_agent_that_restarts_while_it_applies_is_offered_the_same_hash_once() {
    let mut test = TestSession::with_unknown_agent();
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(full_report(0).status(&A, APPLYING)), ACK);
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    test.reconnect();
    assert_eq!(test.reply_to(full_report(0).status(&A, APPLYING)), offer(A));
    assert_eq!(test.reply_to(heartbeat(1).status(&A, APPLYING)), ACK);
}

/// The agent last reported A, but may have switched to B since B was offered. A is therefore offered again.
#[test]
fn the_previous_configuration_is_offered_again_after_an_unanswered_offer() {
    let mut test = TestSession::with_unknown_agent();
    test.session.set_desired(Some(B));
    assert_eq!(test.reply_to(full_report(0).status(&A, APPLIED)), offer(B));
    test.session.set_desired(Some(A));
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    assert_eq!(test.next_unsolicited(), None);
    for number in 1..5 {
        test.advance(OFFER_RETRY_MAX_MS);
        assert_eq!(test.reply_to(heartbeat(number)), ACK, "the offer should not be repeated");
    }
    assert_eq!(test.reply_to(heartbeat(5).status(&B, FAILED)), offer(A));
    assert_eq!(test.reply_to(heartbeat(6).status(&A, APPLIED)), ACK);
}

/// C-118, C-080, C-135, C-140; nothing is offered without ownership.
#[test]
fn offers_need_the_capability_an_assignment_and_ownership() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(1).status(&[7; 5], APPLIED)), ACK, "nothing is assigned");
    test.session.set_desired(Some(A));
    test.session.set_owned(false);
    assert_eq!((test.reply_to(heartbeat(2)), test.next_unsolicited()), (ACK, None));
    test.session.set_owned(true);
    assert_eq!((test.reply_to(heartbeat(3).capabilities(CAPABILITIES & !2)), test.next_unsolicited()), (ACK, None));
    assert_eq!(test.reply_to(heartbeat(4)), offer(A), "the agent announces the capability again");
    test.session.set_desired(None);
    assert_eq!((test.reply_to(heartbeat(5)), test.next_unsolicited()), (ACK, None));
}

/// C-128, C-129.
#[test]
fn the_newest_configuration_is_offered_while_an_older_one_is_being_applied() {
    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.session.set_desired(Some([0xC; 32]));
    test.session.set_desired(Some(B));
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
    assert_eq!(test.reply_to(heartbeat(1).status(&A, APPLYING)), ACK);
    assert_eq!(test.reply_to(heartbeat(2).status(&A, APPLIED)), ACK);
    assert_eq!(test.reply_to(heartbeat(3).status(&B, APPLYING)), ACK);
    assert_eq!(test.reply_to(heartbeat(4).status(&B, APPLIED)), ACK);
    test.session.set_desired(Some(A));
    assert_eq!(test.next_unsolicited(), Some(offer(A)), "A is desired again");
}

/// C-139.
#[test]
fn without_a_status_an_offer_is_repeated_with_doubling_delays() {
    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    let mut number = 0;
    for wait_s in [60, 120, 240, 480, 960, 1920, 3600, 3600] {
        assert_eq!(test.session.poll_timeout(), Some(test.now + wait_s * 1_000));
        test.advance(wait_s * 1_000 - 1);
        number += 1;
        assert_eq!((test.reply_to(heartbeat(number)), test.next_unsolicited()), (ACK, None), "{wait_s}");
        test.advance(1);
        assert_eq!(test.next_unsolicited(), Some(offer(A)), "{wait_s}");
    }
}

/// C-124.
#[test]
fn without_status_reports_an_offer_is_made_once_across_reconnects() {
    let capabilities = CAPABILITIES & !agent::REPORTS_REMOTE_CONFIG;
    let mut test = TestSession::with_unknown_agent();
    test.session.set_desired(Some(A));
    assert_eq!(
        test.reply_to(full_report(0).capabilities(capabilities)),
        offer(A),
        "the agent sends UNSET although it lacks the capability to report a status (C-082)"
    );
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!((test.reply_to(full_report(1).capabilities(capabilities)), test.next_unsolicited()), (ACK, None));
    test.reconnect();
    assert_eq!((test.reply_to(full_report(2).capabilities(capabilities)), test.next_unsolicited()), (ACK, None));
    assert_eq!(
        test.reply_to(full_report(0).capabilities(capabilities)),
        offer(A),
        "a restarted agent should get the offer again"
    );
    test.session.set_desired(Some(B));
    assert_eq!(test.next_unsolicited(), Some(offer(B)));

    let stored = StoredState { known: true, has_description: true, sent_hash: Some(A), ..StoredState::default() };
    let mut on_other_node = TestSession::from_stored(&stored);
    on_other_node.session.set_desired(Some(A));
    assert_eq!(on_other_node.reply_to(full_report(7).capabilities(capabilities)), ACK);
}

/// C-295: the reply was probably lost, so its offer is repeated.
#[test]
fn a_repeated_message_gets_its_offer_again() {
    let mut test = TestSession::with_known_agent();
    test.transport = Transport::Http;
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(heartbeat(1)), offer(A));
    assert_eq!(test.reply_to(heartbeat(1)), offer(A));
    assert_eq!(test.reply_to(heartbeat(2)), ACK);
    assert_eq!(test.reply_to(heartbeat(2)), ACK);
}

#[test]
fn an_offer_lost_with_its_connection_is_repeated_on_the_next() {
    let mut test = TestSession::with_desired(A);
    test.confirms_writes = false;
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.reconnect();
    test.confirms_writes = true;
    assert_eq!(test.reply_to(heartbeat(1)), offer(A));
    test.reconnect();
    assert_eq!(test.reply_to(heartbeat(2)), offer(A), "the offer was written, but the agent sent nothing afterwards");
    test.reconnect();
    assert_eq!(test.reply_to(heartbeat(3)), ACK, "the next offer is delayed");
    test.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    assert_eq!(test.reply_to(heartbeat(4)), ACK);
    test.reconnect();
    assert_eq!(test.reply_to(heartbeat(5)), ACK, "the agent responded");
}

/// C-121: the agent lost the configuration or changed it.
#[test]
fn a_lost_configuration_is_offered_again_but_not_in_a_loop() {
    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.reply_to(heartbeat(1).status(&A, APPLIED));
    test.reconnect();
    assert_eq!(test.reply_to(heartbeat(2).status(&B, APPLIED)), offer(A));
    test.reply_to(heartbeat(3).status(&A, APPLIED));
    let reply = test.reply_to(heartbeat(4).status(&B, APPLIED));
    assert_eq!(reply, ACK, "a second loss is followed by a delay");
    test.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.reply_to(heartbeat(5).status(&A, APPLIED));
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(
        test.reply_to(heartbeat(6).status(&B, APPLIED)),
        offer(A),
        "B replaced A again, and the delay has passed"
    );
}

/// An agent that keeps its uid across restarts, but not its configuration, gets an offer after every restart.
#[test]
fn each_new_process_without_a_configuration_gets_an_offer_at_once() {
    for transport in [Transport::WebSocket, Transport::Http] {
        // Some clients start with sequence number 1, and some omit the status while they have no configuration.
        let first_messages = [full_report(0), full_report(1), with_description(0).health(true)];
        for first_message in first_messages {
            let mut test = TestSession::with_known_agent();
            test.transport = transport;
            test.session.set_desired(Some(A));
            assert_eq!(test.reply_to(heartbeat(1)), offer(A));
            for number in 2..6 {
                test.reply_to(heartbeat(number).status(&A, APPLIED));
            }
            for _ in 0..6 {
                let first_sequence = first_message.0.sequence_num;
                assert_eq!(test.reply_to(first_message.clone()), offer(A), "{first_sequence}");
                let report = test.report.take().unwrap();
                assert!(report.remote_config_status.is_some(), "an omitted status means no configuration");
                test.reply_to(heartbeat(first_sequence + 1).status(&A, APPLIED));
                assert_eq!(test.reply_to(heartbeat(first_sequence + 2)), ACK);
                test.advance(1_000);
            }
        }
    }
}

/// A process that starts with an older configuration also gets an offer at once, unless it keeps crashing.
#[test]
fn a_process_with_an_older_configuration_is_updated_unless_it_crashes() {
    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    let outdated_report = || full_report(0).status(&B, APPLIED);
    for _ in 0..6 {
        test.reply_to(heartbeat(1).status(&A, APPLIED));
        test.advance(OFFER_RETRY_FIRST_MS);
        assert_eq!(test.reply_to(outdated_report()), offer(A));
    }
    test.reply_to(heartbeat(1).status(&A, APPLIED));
    assert_eq!(test.reply_to(outdated_report()), offer(A));
    test.reply_to(heartbeat(1).status(&A, APPLIED));
    assert_eq!(test.reply_to(outdated_report()), ACK, "the offer should be delayed in a crash loop");
}

/// A proxy may lose a reply. Had the offer arrived, a polling agent would report its status with the next request.
#[test]
fn an_offer_in_a_possibly_lost_reply_is_repeated() {
    let mut test = TestSession::with_known_agent();
    test.transport = Transport::Http;
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(heartbeat(1)), offer(A));
    assert_eq!(test.reply_to(heartbeat(2)), ACK);
    test.advance(OFFER_RETRY_POLL_MS);
    assert_eq!(test.reply_to(heartbeat(3)), offer(A));
    test.advance(OFFER_RETRY_POLL_MS);
    assert_eq!(test.reply_to(heartbeat(4)), ACK, "the delay grows");
    test.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(test.reply_to(heartbeat(5)), offer(A));

    let capabilities = CAPABILITIES & !agent::REPORTS_REMOTE_CONFIG;
    let mut test = TestSession::with_unknown_agent();
    test.transport = Transport::Http;
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(full_report(0).capabilities(capabilities)), offer(A));
    let mut offer_count = 0;
    for number in 1..100 {
        test.advance(5_000);
        let reply = test.reply_to(heartbeat(number).capabilities(capabilities));
        offer_count += u32::from(reply == offer(A));
    }
    assert_eq!(offer_count, 2, "the offer should be repeated exactly twice");

    let stored = StoredState { known: true, has_description: true, sent_hash: Some(A), ..StoredState::default() };
    let mut on_other_node = TestSession::from_stored(&stored);
    on_other_node.transport = Transport::Http;
    on_other_node.session.set_desired(Some(A));
    assert_eq!(on_other_node.reply_to(full_report(100).capabilities(capabilities)), offer(A));
    on_other_node.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(on_other_node.reply_to(heartbeat(101).capabilities(capabilities)), ACK);
}

#[test]
fn a_configuration_that_is_too_large_is_not_retried() {
    let mut test = TestSession::with_desired(A);
    test.confirms_writes = false;
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.session.offer_discarded(A);
    assert_eq!((test.next_unsolicited(), test.reply_to(heartbeat(1))), (None, ACK));
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    test.reconnect();
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!((test.reply_to(full_report(0)), test.session.poll_timeout()), (ACK, None));
    test.session.set_desired(Some(B));
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
}
