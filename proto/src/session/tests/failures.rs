//! Tests of configurations that failed on an agent, and of their retries (conformance group K).

use super::*;

/// An operator requests a retry of a failed configuration.
#[test]
fn a_failed_configuration_is_offered_again_on_request() {
    for rolled_back in [false, true] {
        let mut test = TestSession::with_desired(A);
        assert_eq!(test.next_unsolicited(), Some(offer(A)));
        assert_eq!(test.reply_to(heartbeat(1).status(&A, FAILED)), ACK);
        if rolled_back {
            assert_eq!(test.reply_to(heartbeat(2).status(&B, APPLIED)), ACK);
        }
        test.session.set_desired(None);
        test.session.set_desired(Some(A));
        assert_eq!(test.next_unsolicited(), None, "no retry was requested");
        test.session.forget_failure(B);
        assert_eq!(test.next_unsolicited(), None, "the retry was for another hash");
        test.session.forget_failure(A);
        assert_eq!(test.next_unsolicited(), Some(offer(A)));
        let number = if rolled_back { 3 } else { 2 };
        assert_eq!(test.reply_to(heartbeat(number).status(&A, FAILED)), ACK);
        assert_eq!(test.next_unsolicited(), None);
    }
}

/// C-131: B fails, and the agent rolls back to A.
#[test]
fn a_failed_hash_is_not_offered_again() {
    let mut test = TestSession::with_unknown_agent();
    test.session.set_desired(Some(B));
    assert_eq!(test.reply_to(full_report(0).status(&A, APPLIED)), offer(B));
    assert_eq!(test.reply_to(heartbeat(1).status(&B, APPLYING)), ACK);
    assert_eq!(test.reply_to(heartbeat(2).status(&B, FAILED)), ACK);
    for number in 3..9 {
        test.advance(OFFER_RETRY_MAX_MS);
        assert_eq!(test.reply_to(heartbeat(number).status(&A, APPLIED)), ACK);
        assert_eq!(test.next_unsolicited(), None);
    }
    test.reconnect();
    assert_eq!(test.reply_to(full_report(0).status(&A, APPLIED)), ACK);
    test.session.set_desired(None);
    test.session.set_desired(Some(B));
    assert_eq!(test.next_unsolicited(), None, "no other configuration was desired in between");
    test.session.set_desired(Some(A));
    test.session.set_desired(Some(B));
    assert_eq!(
        test.reply_to(heartbeat(1).status(&A, APPLIED)),
        offer(B),
        "desiring another configuration in between should clear the failure"
    );
}

/// C-131 also holds after the agent has moved to another node.
#[test]
fn a_hash_that_failed_before_this_session_is_not_offered() {
    let stored = StoredState {
        known: true,
        last_sequence: Some(4),
        capabilities: CAPABILITIES,
        has_description: true,
        reported_hash: Some(Bytes::copy_from_slice(&A)),
        failed_hash: Some(B),
        sent_hash: Some(B),
        ..StoredState::default()
    };
    let mut test = TestSession::from_stored(&stored);
    test.session.set_desired(Some(B));
    assert_eq!(test.reply_to(heartbeat(5)), ACK);
    let mut test = TestSession::from_stored(&StoredState { failed_hash: None, ..stored });
    test.session.set_desired(Some(B));
    assert_eq!(test.reply_to(heartbeat(5)), offer(B), "another session's offer may have been lost");
}

/// If a collector starts more slowly than its supervisor's timeout, the supervisor reports FAILED although the
/// collector runs. The supervisor reports APPLIED when the same configuration is offered again.
#[test]
fn a_failed_configuration_is_offered_once_more_when_the_agent_is_healthy() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let mut test = TestSession::with_known_agent();
        test.transport = transport;
        test.session.set_desired(Some(A));
        let is_offered = |test: &mut TestSession, sent: AgentMessage| {
            let is_in_reply = test.reply_to(sent) == offer(A);
            is_in_reply || test.next_unsolicited() == Some(offer(A))
        };
        assert!(is_offered(&mut test, heartbeat(1)));
        assert!(!is_offered(&mut test, heartbeat(2).health(false)));
        assert!(!is_offered(&mut test, heartbeat(3).status(&A, FAILED)));
        test.advance(OFFER_RETRY_MAX_MS);
        assert!(
            !is_offered(&mut test, heartbeat(4)),
            "the configuration should not be offered while the agent is unhealthy"
        );
        assert!(!is_offered(&mut test, heartbeat(5).health(true)));
        test.advance(RECOVERED_AFTER_MS - 1);
        assert!(
            !is_offered(&mut test, heartbeat(6).health(false)),
            "the agent became unhealthy again before the delay had passed"
        );
        test.advance(OFFER_RETRY_MAX_MS);
        assert!(!is_offered(&mut test, heartbeat(7).health(true)));
        test.advance(RECOVERED_AFTER_MS);
        assert!(is_offered(&mut test, heartbeat(8)));
        assert!(!is_offered(&mut test, heartbeat(9).status(&A, FAILED)));
        assert!(!is_offered(&mut test, heartbeat(10).health(false)));
        assert!(!is_offered(&mut test, heartbeat(11).health(true)));
        test.advance(OFFER_RETRY_MAX_MS);
        assert!(!is_offered(&mut test, heartbeat(12)), "only one retry is allowed");
    }
}

/// Good health that is reported together with the failure, or after a rollback, does not count as a recovery.
#[test]
fn an_agent_with_another_configuration_has_not_recovered() {
    let mut test = TestSession::with_desired(B);
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
    test.reply_to(heartbeat(1).status(&B, FAILED).health(true));
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!((test.reply_to(heartbeat(2)), test.next_unsolicited()), (ACK, None));

    let mut test = TestSession::with_desired(B);
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
    test.reply_to(heartbeat(1).status(&B, FAILED).health(false));
    test.reply_to(heartbeat(2).health(true));
    test.advance(5_000);
    assert_eq!(test.reply_to(heartbeat(3).status(&A, APPLIED)), ACK);
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!((test.reply_to(heartbeat(4)), test.next_unsolicited()), (ACK, None));
}

/// The agent rolled back a configuration that it was applying, without reporting a failure.
#[test]
fn a_silently_rolled_back_configuration_is_not_offered_again() {
    let mut test = TestSession::with_desired(B);
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
    test.reply_to(heartbeat(1).status(&B, APPLYING));
    assert_eq!(test.reply_to(heartbeat(2).status(&A, APPLIED)), ACK);
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(test.reply_to(full_report(0).status(&A, APPLIED)), ACK);
    assert_eq!(test.next_unsolicited(), None);
}

/// A failed configuration is offered again when the agent becomes healthy, even if it has moved to another node.
#[test]
fn a_recovery_is_detected_by_the_next_session() {
    let stored = StoredState {
        known: true,
        last_sequence: Some(4),
        capabilities: CAPABILITIES,
        has_description: true,
        reported_hash: Some(Bytes::copy_from_slice(&A)),
        status: FAILED,
        failed_hash: Some(A),
        sent_hash: Some(A),
        unhealthy: Some(String::new()),
        ..StoredState::default()
    };
    let mut test = TestSession::from_stored(&stored);
    test.session.set_desired(Some(A));
    let first_report = full_report(5).status(&A, FAILED);
    assert_eq!(test.reply_to(first_report), ACK);
    test.advance(RECOVERED_AFTER_MS);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
}

/// Sends a message with a FAILED status that has no hash. Returns the hash in the report.
fn fail_without_hash(test: &mut TestSession, sent: AgentMessage) -> Vec<u8> {
    test.reply_to(sent.status(&[], FAILED));
    test.report.take().unwrap().remote_config_status.unwrap().last_remote_config_hash.to_vec()
}

#[test]
fn a_failure_without_a_hash_belongs_to_the_offer_that_awaits_its_result() {
    // The full state is the first to report the failure if an earlier message was lost.
    for sent in [heartbeat(2), full_report(2), full_report(7)] {
        for progress in [heartbeat(1), heartbeat(1).status(&A, APPLYING), heartbeat(1).status(&[], APPLYING)] {
            let mut test = TestSession::with_desired(A);
            assert_eq!(test.next_unsolicited(), Some(offer(A)));
            test.reply_to(progress);
            assert_eq!(fail_without_hash(&mut test, sent.clone()), A);
            test.advance(OFFER_RETRY_MAX_MS);
            assert_eq!(test.next_unsolicited(), None, "a failed configuration is not offered again");
        }
    }
}

#[test]
fn a_failure_without_a_hash_belongs_to_no_offer_that_is_unwritten_or_applied() {
    let mut test = TestSession::with_desired(A);
    test.confirms_writes = false;
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    assert!(fail_without_hash(&mut test, heartbeat(1)).is_empty());

    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.reply_to(heartbeat(1).status(&A, APPLIED));
    assert!(fail_without_hash(&mut test, heartbeat(2)).is_empty());
}

#[test]
fn a_repeated_failure_without_a_hash_stays_with_its_offer() {
    for (reconnects, sent) in
        [(false, full_report(2)), (false, heartbeat(5)), (true, heartbeat(2)), (true, full_report(0))]
    {
        let mut test = TestSession::with_desired(A);
        assert_eq!(test.next_unsolicited(), Some(offer(A)));
        assert_eq!(fail_without_hash(&mut test, heartbeat(1)), A);
        test.session.set_desired(Some(B));
        assert_eq!(test.next_unsolicited(), Some(offer(B)));
        if reconnects {
            test.reconnect();
        }
        let next = sent.0.sequence_num + 1;
        assert_eq!(fail_without_hash(&mut test, sent), A);
        assert_eq!(fail_without_hash(&mut test, heartbeat(next)), B, "a new failure counts");
    }
}

#[test]
fn a_repeated_failure_without_a_hash_stays_with_its_offer_in_the_next_session() {
    for sent_hash in [A, B] {
        let mut test = TestSession::from_stored(&StoredState {
            known: true,
            last_sequence: Some(4),
            capabilities: CAPABILITIES,
            has_description: true,
            reported_hash: Some(Bytes::copy_from_slice(&A)),
            status: FAILED,
            failed_hash: Some(A),
            sent_hash: Some(sent_hash),
            ..StoredState::default()
        });
        test.session.set_desired(Some(sent_hash));
        assert_eq!(fail_without_hash(&mut test, heartbeat(5)), A);
    }
}

#[test]
fn a_failure_in_a_full_state_gets_no_hash_if_either_of_two_offers_may_have_caused_it() {
    let mut test = TestSession::with_desired(A);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.session.set_desired(Some(B));
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
    assert!(fail_without_hash(&mut test, full_report(2)).is_empty());
    test.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(test.next_unsolicited(), Some(offer(B)));
    assert_eq!(fail_without_hash(&mut test, heartbeat(3)), B);
}
