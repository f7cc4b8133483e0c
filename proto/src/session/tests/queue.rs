//! Group R: restarts, pushes and custom messages.

use super::*;

const ONE: InstructionId = InstructionId(1);
const TWO: InstructionId = InstructionId(2);

/// C-239.
#[test]
fn an_agent_without_the_capability_gets_no_command() {
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.reply_to(full_report(0).bits(0x1));
    assert_eq!(
        dialogue.session.restart(ONE),
        Err(InstructionError::Unsupported)
    );
    assert_eq!(
        dialogue.session.push_config(ONE),
        Err(InstructionError::Unsupported)
    );
    assert_eq!(
        Dialogue::with_known_agent().session.push_config(ONE),
        Err(InstructionError::NothingDesired)
    );
}

/// Without an assignment, there will be no offer that could carry the push.
#[test]
fn a_waiting_push_ends_when_the_assignment_is_removed() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.set_desired(Some(A));
    dialogue.session.push_config(ONE).unwrap();
    dialogue.session.set_desired(None);
    assert_eq!(dialogue.session.poll_timeout(), Some(0));
    assert_eq!(
        dialogue.session.handle_timeout(0),
        [SessionEvent::PushUnassigned(ONE)]
    );
    assert!(dialogue.session.is_idle());
}

/// The push was sent but not written, and is queued again.
#[test]
fn a_lost_push_without_an_assignment_ends_with_its_connection() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.delivers = false;
    dialogue.session.set_desired(Some(A));
    dialogue.session.push_config(ONE).unwrap();
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.session.set_desired(None);
    assert_eq!(dialogue.session.handle_timeout(0), []);
    dialogue.session.connection_lost(dialogue.connection);
    assert_eq!(
        dialogue.session.handle_timeout(0),
        [SessionEvent::PushUnassigned(ONE)]
    );
}

/// C-240: the command and the offer are separate messages; C-242: each is sent once.
#[test]
fn commands_are_pushed_in_order_and_separately_from_the_offer() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.restart(ONE).unwrap();
    dialogue.session.restart(TWO).unwrap();
    dialogue.session.set_desired(Some(A));
    assert_eq!(
        dialogue.session.next_push(0).map(|first| first.marks),
        Some(vec![ONE])
    );
    assert_eq!(
        dialogue.session.next_push(0).map(|second| second.marks),
        Some(vec![TWO])
    );
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    assert_eq!(dialogue.next_push(), None);
}

/// Over WebSocket, a reply never contains the command.
#[test]
fn over_websocket_commands_are_pushed_and_not_part_of_replies() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.restart(ONE).unwrap();
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
    assert_eq!(dialogue.next_push(), Some(RESTART));
    assert_eq!(dialogue.next_push(), None);
}

/// C-241, C-242: the command is not repeated, even if its message is.
#[test]
fn over_http_a_reply_contains_the_command_and_the_offer_waits() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.transport = Transport::Http;
    dialogue.session.restart(ONE).unwrap();
    dialogue.session.set_desired(Some(A));
    assert_eq!(
        dialogue.reply_to(heartbeat(3)),
        RESTART,
        "the request for the full state waits too"
    );
    assert_eq!(
        dialogue.reply_to(heartbeat(3)),
        Reply {
            offer: Some(A),
            ..FULL_STATE
        }
    );
    assert_eq!(dialogue.reply_to(full_report(4)), ACK);
}

/// C-242: the command is not sent again, even if it was lost.
#[test]
fn a_restart_is_never_sent_twice() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.delivers = false;
    dialogue.session.restart(ONE).unwrap();
    assert_eq!(dialogue.next_push(), Some(RESTART));
    dialogue.reconnect();
    assert_eq!(dialogue.reply_to(heartbeat(1)), ACK);
    assert_eq!(
        dialogue.events,
        [SessionEvent::RestartUnconfirmed(ONE)],
        "it was not written completely, so the result is unknown"
    );
    assert_eq!(dialogue.next_push(), None);
}

#[test]
fn a_restart_waits_for_ownership_and_connection() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.restart(ONE).unwrap();
    dialogue.session.set_owned(false);
    assert_eq!(dialogue.next_push(), None);
    dialogue.session.set_owned(true);
    dialogue.session.connection_lost(dialogue.connection);
    assert_eq!(dialogue.next_push(), None);
    assert!(!dialogue.session.can_drop());
    assert_eq!(dialogue.reply_to(heartbeat(1)), ACK);
    assert_eq!(dialogue.next_push(), Some(RESTART));
}

fn with_restart_sent() -> Dialogue {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.restart(ONE).unwrap();
    assert_eq!(dialogue.next_push(), Some(RESTART));
    dialogue
}

/// C-243.
#[test]
fn a_temporary_loss_of_health_confirms_a_restart() {
    let mut dialogue = with_restart_sent();
    dialogue.reply_to(heartbeat(1).health(true));
    assert_eq!(
        dialogue.events,
        [],
        "an agent that stays healthy confirms nothing"
    );
    dialogue.reply_to(heartbeat(2).health(false));
    assert_eq!(dialogue.events, []);
    dialogue.reply_to(heartbeat(3).health(true));
    assert_eq!(dialogue.events, [SessionEvent::RestartConfirmed(ONE)]);
    assert!(dialogue.session.is_idle());
}

/// C-243.
#[test]
fn a_new_connection_or_sequence_confirms_a_restart() {
    let mut dialogue = with_restart_sent();
    dialogue.reconnect();
    dialogue.reply_to(heartbeat(1));
    assert_eq!(dialogue.events, [SessionEvent::RestartConfirmed(ONE)]);

    let mut dialogue = with_restart_sent();
    dialogue.reply_to(full_report(0).health(false));
    assert_eq!(dialogue.events, [SessionEvent::RestartConfirmed(ONE)]);
}

#[test]
fn a_restart_without_effect_times_out_after_two_minutes() {
    let mut dialogue = with_restart_sent();
    assert_eq!(
        dialogue.session.poll_timeout(),
        Some(dialogue.now_ms + RESTART_CONFIRM_MS)
    );
    assert_eq!(dialogue.advance(RESTART_CONFIRM_MS - 1), []);
    assert_eq!(dialogue.advance(1), [SessionEvent::RestartTimedOut(ONE)]);
    assert_eq!(dialogue.session.poll_timeout(), None);
    dialogue.reconnect();
    dialogue.reply_to(heartbeat(1));
    assert_eq!(dialogue.events, [], "the result is reported once");
}

#[test]
fn instructions_are_limited_and_waiting_ones_can_be_cancelled() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.set_desired(Some(A));
    for number in 0..16 {
        dialogue.session.restart(InstructionId(number)).unwrap();
        dialogue
            .session
            .push_config(InstructionId(100 + number))
            .unwrap();
    }
    assert_eq!(
        dialogue.session.restart(InstructionId(16)),
        Err(InstructionError::MailboxFull)
    );
    assert_eq!(
        dialogue.session.push_config(InstructionId(116)),
        Err(InstructionError::MailboxFull)
    );
    assert_eq!(dialogue.next_push(), Some(RESTART));
    assert_eq!(
        dialogue.session.restart(InstructionId(16)),
        Err(InstructionError::MailboxFull),
        "watched ones count too"
    );
    assert!(!dialogue.session.cancel(InstructionId(0)), "it was sent");
    assert!(dialogue.session.cancel(InstructionId(1)));
    assert_eq!(dialogue.session.restart(InstructionId(16)), Ok(()));
}

/// C-244.
#[test]
fn instructions_end_when_the_agent_drops_the_capability() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.transport = Transport::Http;
    dialogue.session.set_desired(Some(A));
    dialogue.session.restart(ONE).unwrap();
    dialogue.session.push_config(TWO).unwrap();
    assert_eq!(dialogue.reply_to(heartbeat(1).bits(0x1)), ACK);
    assert_eq!(
        dialogue.events,
        [
            SessionEvent::Unsupported(ONE),
            SessionEvent::Unsupported(TWO)
        ]
    );
}

/// C-131: an operator requests a retry.
#[test]
fn a_push_offers_configurations_that_are_in_use_or_failed() {
    for status in [APPLIED, FAILED] {
        let mut dialogue = Dialogue::with_unknown_agent();
        dialogue.session.set_desired(Some(A));
        assert_eq!(dialogue.reply_to(full_report(0).status(&A, status)), ACK);
        dialogue.session.push_config(ONE).unwrap();
        dialogue.session.push_config(TWO).unwrap();
        let pushed = dialogue.session.next_push(dialogue.now_ms).unwrap();
        assert_eq!(
            (pushed.offer, pushed.marks.as_slice()),
            (Some(A), [ONE, TWO].as_slice())
        );
        assert_eq!(dialogue.next_push(), None);
    }
}

fn with_push_sent(bits: u64) -> Dialogue {
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.session.set_desired(Some(A));
    dialogue.reply_to(full_report(0).bits(bits).status(&A, APPLIED));
    dialogue.session.push_config(ONE).unwrap();
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue
}

#[test]
fn a_push_succeeds_if_the_configuration_is_in_use_a_minute_later() {
    let mut dialogue = with_push_sent(BITS);
    assert_eq!(dialogue.advance(PUSH_CONFIRM_MS - 1), []);
    assert_eq!(dialogue.advance(1), [SessionEvent::PushSucceeded(ONE)]);
    assert!(dialogue.session.is_idle());
}

/// A supervisor reports APPLIED for an unchanged hash, even while its collector crashes.
#[test]
fn a_push_to_an_agent_that_stays_unhealthy_fails() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    let mut unhealthy_report = heartbeat(1).health(false).status(&A, FAILED);
    unhealthy_report.0.health.as_mut().unwrap().last_error = "exit code 1".to_owned();
    assert_eq!(dialogue.reply_to(unhealthy_report), ACK);
    for number in [2, 3] {
        dialogue.session.push_config(ONE).unwrap();
        assert_eq!(dialogue.next_push(), Some(offer(A)));
        assert_eq!(
            dialogue.reply_to(heartbeat(number).status(&A, APPLIED)),
            ACK
        );
        let text = "still unhealthy: exit code 1".to_owned();
        let ended = dialogue.advance(PUSH_CONFIRM_MS);
        assert_eq!(ended, [SessionEvent::PushFailed(ONE, text)]);
        assert_eq!(
            dialogue.next_push(),
            None,
            "it is not offered automatically"
        );
    }
    dialogue.session.push_config(ONE).unwrap();
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    assert_eq!(dialogue.reply_to(heartbeat(4).health(true)), ACK);
    let ended = dialogue.advance(PUSH_CONFIRM_MS);
    assert_eq!(ended, [SessionEvent::PushSucceeded(ONE)]);
    assert_eq!(
        dialogue.next_push(),
        None,
        "it runs the desired configuration"
    );
}

#[test]
fn a_push_fails_immediately_with_the_error_of_the_agent() {
    let mut dialogue = with_push_sent(BITS);
    dialogue.reply_to(heartbeat(1).status(&B, FAILED));
    assert_eq!(dialogue.events, [], "another hash");
    dialogue.reply_to(heartbeat(2).status(&A, FAILED));
    assert_eq!(
        dialogue.events,
        [SessionEvent::PushFailed(ONE, "broken".to_owned())]
    );
}

#[test]
fn a_push_without_a_status_is_unconfirmed_if_the_agent_reports_statuses() {
    let mut dialogue = with_push_sent(BITS);
    dialogue.reply_to(heartbeat(1).status(&B, APPLIED));
    assert_eq!(
        dialogue.advance(PUSH_CONFIRM_MS),
        [SessionEvent::PushUnconfirmed(ONE)]
    );

    let mut dialogue = with_push_sent(BITS & !agent::REPORTS_REMOTE_CONFIG);
    assert_eq!(
        dialogue.advance(PUSH_CONFIRM_MS),
        [SessionEvent::PushSucceeded(ONE)]
    );
}

#[test]
fn a_push_lost_with_its_connection_is_sent_on_the_next() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.set_desired(Some(A));
    dialogue.session.push_config(ONE).unwrap();
    dialogue.delivers = false;
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.reconnect();
    dialogue.delivers = true;
    assert_eq!(
        dialogue.reply_to(heartbeat(1).status(&A, APPLIED)),
        offer(A)
    );
    assert_eq!(
        dialogue.advance(PUSH_CONFIRM_MS),
        [SessionEvent::PushSucceeded(ONE)]
    );
}

#[test]
fn a_push_that_is_too_large_fails() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.set_desired(Some(A));
    dialogue.session.push_config(ONE).unwrap();
    dialogue.delivers = false;
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.session.offer_discarded(A);
    assert_eq!(dialogue.session.poll_timeout(), Some(0));
    let events = dialogue.advance(0);
    assert!(
        matches!(events.as_slice(), [SessionEvent::PushFailed(ONE, text)] if text.contains("limit")),
        "{events:?}"
    );
}

#[test]
fn a_push_known_to_be_too_large_fails_without_being_sent() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.session.set_desired(Some(A));
    dialogue.session.offer_discarded(A);
    for number in 0..16 {
        dialogue.session.push_config(InstructionId(number)).unwrap();
    }
    assert_eq!(
        dialogue.session.push_config(ONE),
        Err(InstructionError::MailboxFull)
    );
    assert_eq!(dialogue.next_push(), None);
    assert_eq!(dialogue.session.poll_timeout(), Some(0));
    let events = dialogue.advance(0);
    assert_eq!(events.len(), 16);
    assert!(matches!(
        events[0],
        SessionEvent::PushFailed(InstructionId(0), _)
    ));
    assert_eq!(dialogue.session.push_config(ONE), Ok(()));
}

/// Waiting instructions are never sent after the agent moved to another node, but their results are reported.
#[test]
fn waiting_instructions_are_not_sent_after_the_session_ended() {
    for moved in [false, true] {
        let mut dialogue = Dialogue::with_known_agent();
        dialogue.session.set_desired(Some(A));
        dialogue.session.restart(ONE).unwrap();
        let written = dialogue.session.next_push(0).map(|push| push.marks);
        dialogue
            .session
            .written(None, &written.unwrap_or_default(), 0);
        dialogue.session.restart(TWO).unwrap();
        let events = dialogue.session.abandon_instructions(moved);
        let confirmed = events.contains(&SessionEvent::RestartConfirmed(ONE));
        assert_eq!(confirmed, moved, "{events:?}");
        assert!(events.contains(&SessionEvent::RestartUnconfirmed(TWO)));
        dialogue.session.set_owned(true);
        assert_eq!(dialogue.session.can_drop(), moved);
        let after = dialogue.session.next_push(0);
        assert!(after.is_none_or(|push| push.offer.is_some()));
    }
}
