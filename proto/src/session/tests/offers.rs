//! Group K: which configuration is offered, and how often.

use super::*;

/// C-123, C-125, C-126, C-127, C-089.
#[test]
fn a_new_configuration_is_pushed_once() {
    let mut dialogue = Dialogue::with_desired(A);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    assert_eq!(dialogue.next_push(), None);
    assert_eq!(dialogue.reply_to(heartbeat(1).status(&A, APPLYING)), ACK);
    assert_eq!(dialogue.reply_to(heartbeat(2).status(&A, APPLIED)), ACK);
    for number in 3..9 {
        dialogue.advance(OFFER_RETRY_MAX_MS);
        assert_eq!(dialogue.reply_to(heartbeat(number)), ACK);
        assert_eq!(dialogue.next_push(), None);
    }
}

/// C-127: over HTTP, the server can only reply.
#[test]
fn over_http_an_offer_waits_for_the_next_poll() {
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.transport = Transport::Http;
    assert_eq!(dialogue.reply_to(full_report(0)), ACK);
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.next_push(), None);
    assert_eq!(dialogue.session.poll_timeout(), None);
    assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
    assert_eq!(dialogue.reply_to(heartbeat(2)), ACK);
}

/// C-121, C-141: the reply contains the offer, and the flag if needed.
#[test]
fn the_reply_contains_the_offer_and_the_flag() {
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.session.set_desired(Some(A));
    assert_eq!(
        dialogue.reply_to(heartbeat(9)),
        Reply {
            offer: Some(A),
            ..FULL_STATE
        }
    );
    assert_eq!(dialogue.reply_to(full_report(10)), ACK);
}

/// C-122.
#[test]
fn a_reported_hash_is_not_offered_whatever_its_status() {
    for status in [UNSET, APPLIED, APPLYING, FAILED] {
        let mut dialogue = Dialogue::with_unknown_agent();
        dialogue.session.set_desired(Some(A));
        assert_eq!(
            dialogue.reply_to(full_report(0).status(&A, status)),
            ACK,
            "{status:?}"
        );
    }
}

/// After another offer, the previously reported status is outdated.
#[test]
fn the_previous_configuration_is_offered_again_after_an_unanswered_offer() {
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.session.set_desired(Some(B));
    assert_eq!(
        dialogue.reply_to(full_report(0).status(&A, APPLIED)),
        offer(B)
    );
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    assert_eq!(dialogue.next_push(), None);
    for number in 1..5 {
        dialogue.advance(OFFER_RETRY_MAX_MS);
        assert_eq!(
            dialogue.reply_to(heartbeat(number)),
            ACK,
            "it is offered once"
        );
    }
    assert_eq!(dialogue.reply_to(heartbeat(5).status(&B, FAILED)), offer(A));
    assert_eq!(dialogue.reply_to(heartbeat(6).status(&A, APPLIED)), ACK);
}

/// C-118, C-080, C-135, C-140; nothing is offered without ownership.
#[test]
fn offers_need_the_capability_an_assignment_and_ownership() {
    let mut dialogue = Dialogue::with_known_agent();
    assert_eq!(
        dialogue.reply_to(heartbeat(1).status(&[7; 5], APPLIED)),
        ACK,
        "nothing is assigned"
    );
    dialogue.session.set_desired(Some(A));
    dialogue.session.set_owned(false);
    assert_eq!(
        (dialogue.reply_to(heartbeat(2)), dialogue.next_push()),
        (ACK, None)
    );
    dialogue.session.set_owned(true);
    assert_eq!(
        (
            dialogue.reply_to(heartbeat(3).bits(BITS & !2)),
            dialogue.next_push()
        ),
        (ACK, None)
    );
    assert_eq!(
        dialogue.reply_to(heartbeat(4)),
        offer(A),
        "the capability is back"
    );
    dialogue.session.set_desired(None);
    assert_eq!(
        (dialogue.reply_to(heartbeat(5)), dialogue.next_push()),
        (ACK, None)
    );
}

/// C-128, C-129.
#[test]
fn the_newest_configuration_is_offered_while_an_older_one_is_applied() {
    let mut dialogue = Dialogue::with_desired(A);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.session.set_desired(Some([0xC; 32]));
    dialogue.session.set_desired(Some(B));
    assert_eq!(dialogue.next_push(), Some(offer(B)));
    assert_eq!(dialogue.reply_to(heartbeat(1).status(&A, APPLYING)), ACK);
    assert_eq!(dialogue.reply_to(heartbeat(2).status(&A, APPLIED)), ACK);
    assert_eq!(dialogue.reply_to(heartbeat(3).status(&B, APPLYING)), ACK);
    assert_eq!(dialogue.reply_to(heartbeat(4).status(&B, APPLIED)), ACK);
    dialogue.session.set_desired(Some(A));
    assert_eq!(
        dialogue.next_push(),
        Some(offer(A)),
        "the first one is desired again"
    );
}

/// C-139.
#[test]
fn without_a_status_an_offer_is_repeated_with_doubling_delays() {
    let mut dialogue = Dialogue::with_desired(A);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    let mut number = 0;
    for wait_s in [60, 120, 240, 480, 960, 1920, 3600, 3600] {
        assert_eq!(
            dialogue.session.poll_timeout(),
            Some(dialogue.now_ms + wait_s * 1_000)
        );
        dialogue.advance(wait_s * 1_000 - 1);
        number += 1;
        assert_eq!(
            (dialogue.reply_to(heartbeat(number)), dialogue.next_push()),
            (ACK, None),
            "{wait_s}"
        );
        dialogue.advance(1);
        assert_eq!(dialogue.next_push(), Some(offer(A)), "{wait_s}");
    }
}

/// C-124.
#[test]
fn without_status_reports_an_offer_is_made_once_across_reconnects() {
    let bits = BITS & !agent::REPORTS_REMOTE_CONFIG;
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.session.set_desired(Some(A));
    assert_eq!(
        dialogue.reply_to(full_report(0).bits(bits)),
        offer(A),
        "UNSET without the bit (C-082)"
    );
    dialogue.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(
        (
            dialogue.reply_to(full_report(1).bits(bits)),
            dialogue.next_push()
        ),
        (ACK, None)
    );
    dialogue.reconnect();
    assert_eq!(
        (
            dialogue.reply_to(full_report(2).bits(bits)),
            dialogue.next_push()
        ),
        (ACK, None)
    );
    assert_eq!(
        dialogue.reply_to(full_report(0).bits(bits)),
        offer(A),
        "another process"
    );
    dialogue.session.set_desired(Some(B));
    assert_eq!(dialogue.next_push(), Some(offer(B)));

    let sent = StoredState {
        known: true,
        has_description: true,
        sent_hash: Some(A),
        ..StoredState::default()
    };
    let mut elsewhere = Dialogue::with(&sent);
    elsewhere.session.set_desired(Some(A));
    assert_eq!(elsewhere.reply_to(full_report(7).bits(bits)), ACK);
}

/// C-295: the reply was probably lost, so its offer is repeated.
#[test]
fn a_repeated_message_gets_its_offer_again() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.transport = Transport::Http;
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
    assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
    assert_eq!(dialogue.reply_to(heartbeat(2)), ACK);
    assert_eq!(dialogue.reply_to(heartbeat(2)), ACK);
}

#[test]
fn an_offer_lost_with_its_connection_is_repeated_on_the_next() {
    let mut dialogue = Dialogue::with_desired(A);
    dialogue.delivers = false;
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.reconnect();
    dialogue.delivers = true;
    assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
    dialogue.reconnect();
    assert_eq!(
        dialogue.reply_to(heartbeat(2)),
        offer(A),
        "it was written, but the agent sent nothing afterwards"
    );
    dialogue.reconnect();
    assert_eq!(
        dialogue.reply_to(heartbeat(3)),
        ACK,
        "the next offer is delayed"
    );
    dialogue.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    assert_eq!(dialogue.reply_to(heartbeat(4)), ACK);
    dialogue.reconnect();
    assert_eq!(dialogue.reply_to(heartbeat(5)), ACK, "the agent responded");
}

/// C-121: the agent lost the configuration or changed it.
#[test]
fn a_lost_configuration_is_offered_again_but_not_in_a_loop() {
    let mut dialogue = Dialogue::with_desired(A);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.reply_to(heartbeat(1).status(&A, APPLIED));
    dialogue.reconnect();
    assert_eq!(
        dialogue.reply_to(heartbeat(2).status(&B, APPLIED)),
        offer(A)
    );
    dialogue.reply_to(heartbeat(3).status(&A, APPLIED));
    let again = dialogue.reply_to(heartbeat(4).status(&B, APPLIED));
    assert_eq!(again, ACK, "a second loss is followed by a delay");
    dialogue.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.reply_to(heartbeat(5).status(&A, APPLIED));
    dialogue.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(
        dialogue.reply_to(heartbeat(6).status(&B, APPLIED)),
        offer(A),
        "another configuration replaced it"
    );
}

/// A process that keeps its uid but not its configuration gets an offer with the first reply, each time.
#[test]
fn each_new_process_without_a_configuration_is_offered_it_at_once() {
    for transport in [Transport::WebSocket, Transport::Http] {
        // Some clients start with 1, and some omit a status that they do not have.
        let starts = [full_report(0), full_report(1), described(0).health(true)];
        for start in starts {
            let mut dialogue = Dialogue::with_known_agent();
            dialogue.transport = transport;
            dialogue.session.set_desired(Some(A));
            assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
            for number in 2..6 {
                dialogue.reply_to(heartbeat(number).status(&A, APPLIED));
            }
            for _ in 0..6 {
                let first_sequence = start.0.sequence_num;
                assert_eq!(
                    dialogue.reply_to(start.clone()),
                    offer(A),
                    "{first_sequence}"
                );
                let report = dialogue.report.take().expect("a report");
                assert!(
                    report.remote_config_status.is_some(),
                    "an omitted status means no configuration"
                );
                dialogue.reply_to(heartbeat(first_sequence + 1).status(&A, APPLIED));
                assert_eq!(dialogue.reply_to(heartbeat(first_sequence + 2)), ACK);
                dialogue.advance(1_000);
            }
        }
    }
}

/// A process that starts with an older configuration also gets an offer at once, unless it keeps crashing.
#[test]
fn a_process_with_an_older_configuration_is_updated_unless_it_crashes() {
    let mut dialogue = Dialogue::with_desired(A);
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    let old = || full_report(0).status(&B, APPLIED);
    for _ in 0..6 {
        dialogue.reply_to(heartbeat(1).status(&A, APPLIED));
        dialogue.advance(OFFER_RETRY_FIRST_MS);
        assert_eq!(dialogue.reply_to(old()), offer(A));
    }
    dialogue.reply_to(heartbeat(1).status(&A, APPLIED));
    assert_eq!(dialogue.reply_to(old()), offer(A));
    dialogue.reply_to(heartbeat(1).status(&A, APPLIED));
    assert_eq!(dialogue.reply_to(old()), ACK, "the agent crashes");
}

/// A proxy may lose a reply. Had the offer arrived, a polling agent would report its status with the next request.
#[test]
fn an_offer_in_a_possibly_lost_reply_is_repeated() {
    let mut dialogue = Dialogue::with_known_agent();
    dialogue.transport = Transport::Http;
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.reply_to(heartbeat(1)), offer(A));
    assert_eq!(dialogue.reply_to(heartbeat(2)), ACK);
    dialogue.advance(OFFER_RETRY_POLL_MS);
    assert_eq!(dialogue.reply_to(heartbeat(3)), offer(A));
    dialogue.advance(OFFER_RETRY_POLL_MS);
    assert_eq!(dialogue.reply_to(heartbeat(4)), ACK, "the delay grows");
    dialogue.advance(OFFER_RETRY_FIRST_MS);
    assert_eq!(dialogue.reply_to(heartbeat(5)), offer(A));

    let bits = BITS & !agent::REPORTS_REMOTE_CONFIG;
    let mut dialogue = Dialogue::with_unknown_agent();
    dialogue.transport = Transport::Http;
    dialogue.session.set_desired(Some(A));
    assert_eq!(dialogue.reply_to(full_report(0).bits(bits)), offer(A));
    let mut offers = 0;
    for number in 1..100 {
        dialogue.advance(5_000);
        let reply = dialogue.reply_to(heartbeat(number).bits(bits));
        offers += u32::from(reply == offer(A));
    }
    assert_eq!(offers, 2, "twice more, then never");
}

#[test]
fn a_configuration_that_is_too_large_is_not_retried() {
    let mut dialogue = Dialogue::with_desired(A);
    dialogue.delivers = false;
    assert_eq!(dialogue.next_push(), Some(offer(A)));
    dialogue.session.offer_discarded(A);
    assert_eq!(
        (dialogue.next_push(), dialogue.reply_to(heartbeat(1))),
        (None, ACK)
    );
    assert_eq!(dialogue.reply_to(heartbeat(1)), ACK);
    dialogue.reconnect();
    dialogue.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(
        (
            dialogue.reply_to(full_report(0)),
            dialogue.session.poll_timeout()
        ),
        (ACK, None)
    );
    dialogue.session.set_desired(Some(B));
    assert_eq!(dialogue.next_push(), Some(offer(B)));
}
