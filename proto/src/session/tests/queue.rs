//! Tests of restarts, pushes and custom messages (conformance group R).
//!
//! A *push* is an operator's request to offer the desired configuration again.

use ampora_time::BootTime;

use super::*;

const FIRST_ID: DeliveryId = DeliveryId(1);
const SECOND_ID: DeliveryId = DeliveryId(2);

/// C-239.
#[test]
fn an_agent_without_the_capability_gets_no_command() {
    let mut test = TestSession::with_unknown_agent();
    test.reply_to(full_report(0).capabilities(0x1));
    assert_eq!(test.session.restart(FIRST_ID), Err(DeliveryRefusal::Unsupported));
    assert_eq!(test.session.push_config(FIRST_ID), Err(DeliveryRefusal::Unsupported));
    assert_eq!(TestSession::with_known_agent().session.push_config(FIRST_ID), Err(DeliveryRefusal::NothingDesired));
}

/// Without an assignment, there will be no offer that could carry the push.
#[test]
fn a_waiting_push_ends_when_the_assignment_is_removed() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    test.session.push_config(FIRST_ID).unwrap();
    test.session.set_desired(None);
    assert_eq!(test.session.poll_timeout(), Some(BootTime::ZERO));
    assert_eq!(test.session.handle_timeout(BootTime::ZERO), [SessionEvent::PushUnassigned(FIRST_ID)]);
    assert!(test.session.is_idle());
}

/// The connection closes before the push is confirmed as written. The push is queued again, but has nothing to offer.
#[test]
fn a_lost_push_without_an_assignment_ends_with_its_connection() {
    let mut test = TestSession::with_known_agent();
    test.confirms_writes = false;
    test.session.set_desired(Some(A));
    test.session.push_config(FIRST_ID).unwrap();
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.session.set_desired(None);
    assert_eq!(test.session.handle_timeout(BootTime::ZERO), []);
    test.session.connection_lost(test.connection);
    assert_eq!(test.session.handle_timeout(BootTime::ZERO), [SessionEvent::PushUnassigned(FIRST_ID)]);
}

/// C-240: the command and the offer are separate messages; C-242: each is sent once.
#[test]
fn commands_are_sent_in_order_and_separately_from_the_offer() {
    let mut test = TestSession::with_known_agent();
    test.session.restart(FIRST_ID).unwrap();
    test.session.restart(SECOND_ID).unwrap();
    test.session.set_desired(Some(A));
    assert_eq!(test.session.next_unsolicited(BootTime::ZERO).map(|first| first.delivery_ids), Some(vec![FIRST_ID]));
    assert_eq!(test.session.next_unsolicited(BootTime::ZERO).map(|second| second.delivery_ids), Some(vec![SECOND_ID]));
    test.advance(TURN_WAIT_MS);
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    assert_eq!(test.next_unsolicited(), None);
}

#[test]
fn a_restart_waits_for_the_result_of_an_offer_but_not_for_ever() {
    for result in [Some(APPLIED), Some(FAILED), None] {
        let mut test = TestSession::with_known_agent();
        test.session.set_desired(Some(A));
        assert_eq!(test.next_unsolicited(), Some(offer(A)));
        test.session.restart(FIRST_ID).unwrap();
        assert_eq!(test.next_unsolicited(), None);
        // A further offer would prolong the wait.
        test.session.set_desired(Some(B));
        assert_eq!(test.reply_to(heartbeat(1).status(&A, APPLYING)), ACK);
        assert_eq!(test.session.poll_timeout(), Some(test.now + TURN_WAIT_MS));
        test.advance(TURN_WAIT_MS - 1);
        assert_eq!(test.next_unsolicited(), None);
        match result {
            Some(status) => assert_eq!(test.reply_to(heartbeat(2).status(&A, status)), ACK),
            None => assert_eq!(test.advance(1), []),
        }
        assert!(test.session.poll_timeout().is_some_and(|at| at <= test.now));
        assert_eq!(test.next_unsolicited(), Some(RESTART), "{result:?}");
    }
}

#[test]
fn an_offer_waits_for_the_end_of_a_restart_but_not_for_ever() {
    for recovers in [true, false] {
        let mut test = with_restart_sent();
        test.session.set_desired(Some(A));
        assert_eq!(test.reply_to(heartbeat(1).health(false)), ACK);
        assert_eq!(test.session.poll_timeout(), Some(test.now + TURN_WAIT_MS));
        test.advance(TURN_WAIT_MS - 1);
        assert_eq!(test.next_unsolicited(), None);
        test.advance((!recovers).into());
        assert_eq!(test.reply_to(heartbeat(2).health(recovers)), offer(A));
    }
}

/// Over WebSocket, a reply never contains the command.
#[test]
fn over_websocket_commands_are_sent_separately_from_replies() {
    let mut test = TestSession::with_known_agent();
    test.session.restart(FIRST_ID).unwrap();
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    assert_eq!(test.next_unsolicited(), Some(RESTART));
    assert_eq!(test.next_unsolicited(), None);
}

/// C-241, C-242: the command is not repeated, even if the agent repeats its request.
#[test]
fn over_http_a_reply_contains_the_command_and_the_offer_waits() {
    let mut test = TestSession::with_known_agent();
    test.transport = Transport::Http;
    test.session.restart(FIRST_ID).unwrap();
    test.session.set_desired(Some(A));
    assert_eq!(test.reply_to(heartbeat(3)), RESTART, "the request for the full state waits too");
    assert_eq!(test.reply_to(heartbeat(3)), FULL_STATE);
    assert_eq!(test.reply_to(full_report(4).health(false)), ACK);
    assert_eq!(test.reply_to(heartbeat(5).health(true)), offer(A));
}

/// C-242: the command is not sent again, even if it was lost.
#[test]
fn a_restart_is_never_sent_twice() {
    let mut test = TestSession::with_known_agent();
    test.confirms_writes = false;
    test.session.restart(FIRST_ID).unwrap();
    assert_eq!(test.next_unsolicited(), Some(RESTART));
    test.reconnect();
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    assert_eq!(
        test.events,
        [SessionEvent::RestartUnconfirmed(FIRST_ID)],
        "the command was not written completely, so the result is unknown"
    );
    assert_eq!(test.next_unsolicited(), None);
}

#[test]
fn a_restart_waits_for_ownership_and_connection() {
    let mut test = TestSession::with_known_agent();
    test.session.restart(FIRST_ID).unwrap();
    test.session.set_owned(false);
    assert_eq!(test.next_unsolicited(), None);
    test.session.set_owned(true);
    test.session.connection_lost(test.connection);
    assert_eq!(test.next_unsolicited(), None);
    assert!(!test.session.can_drop());
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    assert_eq!(test.next_unsolicited(), Some(RESTART));
}

fn with_restart_sent() -> TestSession {
    let mut test = TestSession::with_known_agent();
    test.session.restart(FIRST_ID).unwrap();
    assert_eq!(test.next_unsolicited(), Some(RESTART));
    test
}

/// C-243.
#[test]
fn a_temporary_loss_of_health_confirms_a_restart() {
    let mut test = with_restart_sent();
    test.reply_to(heartbeat(1).health(true));
    assert_eq!(test.events, [], "an agent that stays healthy confirms nothing");
    test.reply_to(heartbeat(2).health(false));
    assert_eq!(test.events, []);
    test.reply_to(heartbeat(3).health(true));
    assert_eq!(test.events, [SessionEvent::RestartConfirmed(FIRST_ID)]);
    assert!(test.session.is_idle());
}

/// C-243.
#[test]
fn a_new_connection_or_sequence_confirms_a_restart() {
    let mut test = with_restart_sent();
    test.reconnect();
    test.reply_to(heartbeat(1));
    assert_eq!(test.events, [SessionEvent::RestartConfirmed(FIRST_ID)]);

    let mut test = with_restart_sent();
    test.reply_to(full_report(0).health(false));
    assert_eq!(test.events, [SessionEvent::RestartConfirmed(FIRST_ID)]);
}

#[test]
fn a_restart_without_effect_times_out_after_two_minutes() {
    let mut test = with_restart_sent();
    assert_eq!(test.session.poll_timeout(), Some(test.now + RESTART_CONFIRM_MS));
    assert_eq!(test.advance(RESTART_CONFIRM_MS - 1), []);
    assert_eq!(test.advance(1), [SessionEvent::RestartTimedOut(FIRST_ID)]);
    assert_eq!(test.session.poll_timeout(), None);
    test.reconnect();
    test.reply_to(heartbeat(1));
    assert_eq!(test.events, [], "the result is reported once");
}

#[test]
fn deliveries_are_limited_and_waiting_ones_can_be_cancelled() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    for number in 0..16 {
        test.session.restart(DeliveryId(number)).unwrap();
        test.session.push_config(DeliveryId(100 + number)).unwrap();
    }
    assert_eq!(test.session.restart(DeliveryId(16)), Err(DeliveryRefusal::MailboxFull));
    assert_eq!(test.session.push_config(DeliveryId(116)), Err(DeliveryRefusal::MailboxFull));
    assert_eq!(test.next_unsolicited(), Some(RESTART));
    assert_eq!(
        test.session.restart(DeliveryId(16)),
        Err(DeliveryRefusal::MailboxFull),
        "sent restarts should count toward the limit"
    );
    assert!(!test.session.cancel(DeliveryId(0)), "a sent restart cannot be cancelled");
    assert!(test.session.cancel(DeliveryId(1)));
    assert_eq!(test.session.restart(DeliveryId(16)), Ok(()));
}

/// C-244.
#[test]
fn deliveries_end_when_the_agent_drops_the_capability() {
    let mut test = TestSession::with_known_agent();
    test.transport = Transport::Http;
    test.session.set_desired(Some(A));
    test.session.restart(FIRST_ID).unwrap();
    test.session.push_config(SECOND_ID).unwrap();
    assert_eq!(test.reply_to(heartbeat(1).capabilities(0x1)), ACK);
    assert_eq!(test.events, [SessionEvent::Unsupported(FIRST_ID), SessionEvent::Unsupported(SECOND_ID)]);
}

/// C-131: an operator requests a retry.
#[test]
fn a_push_offers_configurations_that_are_in_use_or_failed() {
    for status in [APPLIED, FAILED] {
        let mut test = TestSession::with_unknown_agent();
        test.session.set_desired(Some(A));
        assert_eq!(test.reply_to(full_report(0).status(&A, status)), ACK);
        test.session.push_config(FIRST_ID).unwrap();
        test.session.push_config(SECOND_ID).unwrap();
        let pushed = test.session.next_unsolicited(test.now).unwrap();
        assert_eq!((pushed.offer, pushed.delivery_ids.as_slice()), (Some(A), [FIRST_ID, SECOND_ID].as_slice()));
        assert_eq!(test.next_unsolicited(), None);
    }
}

fn with_push_sent(capabilities: u64) -> TestSession {
    let mut test = TestSession::with_unknown_agent();
    test.session.set_desired(Some(A));
    test.reply_to(full_report(0).capabilities(capabilities).status(&A, APPLIED));
    test.session.push_config(FIRST_ID).unwrap();
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test
}

#[test]
fn a_push_succeeds_if_the_configuration_is_in_use_a_minute_later() {
    let mut test = with_push_sent(CAPABILITIES);
    assert_eq!(test.advance(PUSH_CONFIRM_MS - 1), []);
    assert_eq!(test.advance(1), [SessionEvent::PushSucceeded(FIRST_ID)]);
    assert!(test.session.is_idle());
}

/// A supervisor reports APPLIED for an unchanged hash, even while its collector crashes.
#[test]
fn a_push_to_an_agent_that_stays_unhealthy_fails() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    let mut unhealthy_report = heartbeat(1).health(false).status(&A, FAILED);
    unhealthy_report.0.health.as_mut().unwrap().last_error = "exit code 1".to_owned();
    assert_eq!(test.reply_to(unhealthy_report), ACK);
    for number in [2, 3] {
        test.session.push_config(FIRST_ID).unwrap();
        assert_eq!(test.next_unsolicited(), Some(offer(A)));
        assert_eq!(test.reply_to(heartbeat(number).status(&A, APPLIED)), ACK);
        let text = "still unhealthy: exit code 1".to_owned();
        let events = test.advance(PUSH_CONFIRM_MS);
        assert_eq!(events, [SessionEvent::PushFailed(FIRST_ID, text)]);
        assert_eq!(test.next_unsolicited(), None, "the failed configuration should not be offered automatically");
    }
    test.session.push_config(FIRST_ID).unwrap();
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    assert_eq!(test.reply_to(heartbeat(4).health(true)), ACK);
    let events = test.advance(PUSH_CONFIRM_MS);
    assert_eq!(events, [SessionEvent::PushSucceeded(FIRST_ID)]);
    assert_eq!(test.next_unsolicited(), None, "the agent runs the desired configuration");
}

#[test]
fn a_push_fails_immediately_with_the_error_of_the_agent() {
    let mut test = with_push_sent(CAPABILITIES);
    test.reply_to(heartbeat(1).status(&B, FAILED));
    assert_eq!(test.events, [], "a failure of another hash should be ignored");
    test.reply_to(heartbeat(2).status(&A, FAILED));
    assert_eq!(test.events, [SessionEvent::PushFailed(FIRST_ID, "broken".to_owned())]);
}

#[test]
fn a_push_without_a_status_is_unconfirmed_if_the_agent_reports_statuses() {
    let mut test = with_push_sent(CAPABILITIES);
    test.reply_to(heartbeat(1).status(&B, APPLIED));
    assert_eq!(test.advance(PUSH_CONFIRM_MS), [SessionEvent::PushUnconfirmed(FIRST_ID)]);

    let mut test = with_push_sent(CAPABILITIES & !agent::REPORTS_REMOTE_CONFIG);
    assert_eq!(test.advance(PUSH_CONFIRM_MS), [SessionEvent::PushSucceeded(FIRST_ID)]);
}

#[test]
fn a_push_lost_with_its_connection_is_sent_on_the_next() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    test.session.push_config(FIRST_ID).unwrap();
    test.confirms_writes = false;
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.reconnect();
    test.confirms_writes = true;
    assert_eq!(test.reply_to(heartbeat(1).status(&A, APPLIED)), offer(A));
    assert_eq!(test.advance(PUSH_CONFIRM_MS), [SessionEvent::PushSucceeded(FIRST_ID)]);
}

#[test]
fn a_push_that_is_too_large_fails() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    test.session.push_config(FIRST_ID).unwrap();
    test.confirms_writes = false;
    assert_eq!(test.next_unsolicited(), Some(offer(A)));
    test.session.offer_discarded(A);
    assert_eq!(test.session.poll_timeout(), Some(BootTime::ZERO));
    let events = test.advance(0);
    assert!(
        matches!(events.as_slice(), [SessionEvent::PushFailed(FIRST_ID, text)] if text.contains("limit")),
        "{events:?}"
    );
}

#[test]
fn a_push_known_to_be_too_large_fails_without_being_sent() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    test.session.offer_discarded(A);
    for number in 0..16 {
        test.session.push_config(DeliveryId(number)).unwrap();
    }
    assert_eq!(test.session.push_config(FIRST_ID), Err(DeliveryRefusal::MailboxFull));
    assert_eq!(test.next_unsolicited(), None);
    assert_eq!(test.session.poll_timeout(), Some(BootTime::ZERO));
    let events = test.advance(0);
    assert_eq!(events.len(), 16);
    assert!(matches!(events[0], SessionEvent::PushFailed(DeliveryId(0), _)));
    assert_eq!(test.session.push_config(FIRST_ID), Ok(()));
}

/// Waiting deliveries are never sent after the agent moved to another node, but their results are reported.
#[test]
fn waiting_deliveries_are_not_sent_after_the_session_ended() {
    for moved in [false, true] {
        let mut test = TestSession::with_known_agent();
        test.session.set_desired(Some(A));
        test.session.restart(FIRST_ID).unwrap();
        let sent_ids = test.session.next_unsolicited(BootTime::ZERO).map(|sent| sent.delivery_ids);
        test.session.record_written(None, &sent_ids.unwrap_or_default(), BootTime::ZERO);
        test.session.restart(SECOND_ID).unwrap();
        let events = test.session.abandon_deliveries(moved);
        let confirmed = events.contains(&SessionEvent::RestartConfirmed(FIRST_ID));
        assert_eq!(confirmed, moved, "{events:?}");
        assert!(events.contains(&SessionEvent::RestartUnconfirmed(SECOND_ID)));
        test.session.set_owned(true);
        assert_eq!(test.session.can_drop(), moved);
        let next_message = test.session.next_unsolicited(BootTime::ZERO);
        assert!(next_message.is_none_or(|sent| sent.offer.is_some()));
    }
}

/// C-243: the agent reconnects before the old socket's task has reported the write.
#[test]
fn a_reconnect_that_overtakes_the_write_receipt_waits_for_it() {
    for is_written in [true, false] {
        let mut test = TestSession::with_known_agent();
        test.confirms_writes = false;
        test.session.restart(FIRST_ID).unwrap();
        assert_eq!(test.next_unsolicited(), Some(RESTART));
        test.connection.0 += 1;
        test.reply_to(full_report(0).health(true));
        assert_eq!(test.events, []);
        assert_eq!(test.next_unsolicited(), None);
        if is_written {
            test.session.record_written(None, &[FIRST_ID], test.now);
            assert_eq!(test.advance(0), [SessionEvent::RestartConfirmed(FIRST_ID)]);
        } else {
            assert_eq!(test.advance(RESTART_CONFIRM_MS), [SessionEvent::RestartUnconfirmed(FIRST_ID)]);
        }
        assert!(test.session.is_idle());
    }
}
