//! Group K: configurations that failed on an agent, and their retries.

use super::*;

/// An operator requests a retry of a failed configuration.
#[test]
fn a_failed_configuration_is_offered_again_on_request() {
    for rolled_back in [false, true] {
        let mut dialogue = Dialogue::with_desired(A);
        assert_eq!(dialogue.next_push(), Some(offer(A)));
        assert_eq!(dialogue.reply_to(heartbeat(1).status(&A, FAILED)), ACK);
        if rolled_back {
            assert_eq!(dialogue.reply_to(heartbeat(2).status(&B, APPLIED)), ACK);
        }
        dialogue.session.set_desired(None);
        dialogue.session.set_desired(Some(A));
        assert_eq!(dialogue.next_push(), None, "no retry was requested");
        dialogue.session.forget_failure(B);
        assert_eq!(dialogue.next_push(), None, "the retry was for another hash");
        dialogue.session.forget_failure(A);
        assert_eq!(dialogue.next_push(), Some(offer(A)));
        let next = if rolled_back { 3 } else { 2 };
        assert_eq!(dialogue.reply_to(heartbeat(next).status(&A, FAILED)), ACK);
        assert_eq!(dialogue.next_push(), None);
    }
}

/// C-131: B fails, and the agent rolls back to A.
#[test]
fn a_failed_hash_is_not_offered_again() {
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.session.set_desired(Some(B));
    assert_eq!(
        dialogue.reply_to(full_report(0).status(&A, APPLIED)),
        offer(B)
    );
    assert_eq!(dialogue.reply_to(heartbeat(1).status(&B, APPLYING)), ACK);
    assert_eq!(dialogue.reply_to(heartbeat(2).status(&B, FAILED)), ACK);
    for number in 3..9 {
        dialogue.advance(OFFER_RETRY_MAX_MS);
        assert_eq!(
            dialogue.reply_to(heartbeat(number).status(&A, APPLIED)),
            ACK
        );
        assert_eq!(dialogue.next_push(), None);
    }
    dialogue.reconnect();
    assert_eq!(dialogue.reply_to(full_report(0).status(&A, APPLIED)), ACK);
    dialogue.session.set_desired(None);
    dialogue.session.set_desired(Some(B));
    assert_eq!(
        dialogue.next_push(),
        None,
        "no other configuration was desired in between"
    );
    dialogue.session.set_desired(Some(A));
    dialogue.session.set_desired(Some(B));
    assert_eq!(
        dialogue.reply_to(heartbeat(1).status(&A, APPLIED)),
        offer(B),
        "it is desired again after another one"
    );
}

/// C-131 after the agent moved to another node.
#[test]
fn a_hash_that_failed_before_this_session_is_not_offered() {
    let known = StoredState {
        known: true,
        last_sequence: Some(4),
        capabilities: BITS,
        has_description: true,
        reported_hash: Some(Bytes::copy_from_slice(&A)),
        failed_hash: Some(B),
        sent_hash: Some(B),
        ..StoredState::default()
    };
    let mut dialogue = Dialogue::with(&known);
    dialogue.session.set_desired(Some(B));
    assert_eq!(dialogue.reply_to(heartbeat(5)), ACK);
    let mut dialogue = Dialogue::with(&StoredState {
        failed_hash: None,
        ..known
    });
    dialogue.session.set_desired(Some(B));
    assert_eq!(
        dialogue.reply_to(heartbeat(5)),
        offer(B),
        "another session's offer may have been lost"
    );
}

/// If a collector starts more slowly than its supervisor's timeout, the supervisor reports FAILED although it runs.
/// It reports APPLIED when the same configuration is offered again.
#[test]
fn a_failed_configuration_is_offered_once_more_when_the_agent_is_healthy() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let mut dialogue = Dialogue::with_known_agent();
        dialogue.transport = transport;
        dialogue.session.set_desired(Some(A));
        let offers = |dialogue: &mut Dialogue, sent: AgentMessage| {
            let replied = dialogue.reply_to(sent) == offer(A);
            replied || dialogue.next_push() == Some(offer(A))
        };
        assert!(offers(&mut dialogue, heartbeat(1)));
        assert!(!offers(&mut dialogue, heartbeat(2).health(false)));
        assert!(!offers(&mut dialogue, heartbeat(3).status(&A, FAILED)));
        dialogue.advance(OFFER_RETRY_MAX_MS);
        assert!(
            !offers(&mut dialogue, heartbeat(4)),
            "it is not offered before that"
        );
        assert!(!offers(&mut dialogue, heartbeat(5).health(true)));
        dialogue.advance(RECOVERED_AFTER_MS - 1);
        assert!(
            !offers(&mut dialogue, heartbeat(6).health(false)),
            "it crashes"
        );
        dialogue.advance(OFFER_RETRY_MAX_MS);
        assert!(!offers(&mut dialogue, heartbeat(7).health(true)));
        dialogue.advance(RECOVERED_AFTER_MS);
        assert!(offers(&mut dialogue, heartbeat(8)));
        assert!(!offers(&mut dialogue, heartbeat(9).status(&A, FAILED)));
        assert!(!offers(&mut dialogue, heartbeat(10).health(false)));
        assert!(!offers(&mut dialogue, heartbeat(11).health(true)));
        dialogue.advance(OFFER_RETRY_MAX_MS);
        assert!(!offers(&mut dialogue, heartbeat(12)), "it is retried once");
    }
}

/// Health in the same message as the failure, or after a rollback, does not count as a recovery.
#[test]
fn an_agent_with_another_configuration_has_not_recovered() {
    let mut dialogue = Dialogue::with_desired(B);
    assert_eq!(dialogue.next_push(), Some(offer(B)));
    dialogue.reply_to(heartbeat(1).status(&B, FAILED).health(true));
    dialogue.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(
        (dialogue.reply_to(heartbeat(2)), dialogue.next_push()),
        (ACK, None)
    );

    let mut dialogue = Dialogue::with_desired(B);
    assert_eq!(dialogue.next_push(), Some(offer(B)));
    dialogue.reply_to(heartbeat(1).status(&B, FAILED).health(false));
    dialogue.reply_to(heartbeat(2).health(true));
    dialogue.advance(5_000);
    assert_eq!(dialogue.reply_to(heartbeat(3).status(&A, APPLIED)), ACK);
    dialogue.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(
        (dialogue.reply_to(heartbeat(4)), dialogue.next_push()),
        (ACK, None)
    );
}

/// The agent rolled back a configuration that it was applying, without reporting a failure.
#[test]
fn a_silently_rolled_back_configuration_is_not_offered_again() {
    let mut dialogue = Dialogue::with_desired(B);
    assert_eq!(dialogue.next_push(), Some(offer(B)));
    dialogue.reply_to(heartbeat(1).status(&B, APPLYING));
    assert_eq!(dialogue.reply_to(heartbeat(2).status(&A, APPLIED)), ACK);
    dialogue.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(dialogue.reply_to(full_report(0).status(&A, APPLIED)), ACK);
    assert_eq!(dialogue.next_push(), None);
}

/// A recovery also triggers the retry after the agent moved to another node.
#[test]
fn a_recovery_is_detected_by_the_next_session() {
    let known = StoredState {
        known: true,
        last_sequence: Some(4),
        capabilities: BITS,
        has_description: true,
        reported_hash: Some(Bytes::copy_from_slice(&A)),
        status: FAILED,
        failed_hash: Some(A),
        sent_hash: Some(A),
        unhealthy: Some(String::new()),
        ..StoredState::default()
    };
    let mut dialogue = Dialogue::with(&known);
    dialogue.session.set_desired(Some(A));
    let back = full_report(5).status(&A, FAILED);
    assert_eq!(dialogue.reply_to(back), ACK);
    dialogue.advance(RECOVERED_AFTER_MS);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
}
