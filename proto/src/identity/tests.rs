//! Tests of uid aliases, and of the rules in the documentation of the `identity` module.
//!
//! Numbers such as C-065 refer to the checklist in `docs/internals/conformance.md`.

use ampora_time::{BootTime, WallTime};
use proptest::prelude::*;

use super::*;

const A: ConnectionKey = ConnectionKey(1);
const B: ConnectionKey = ConnectionKey(2);
const C: ConnectionKey = ConnectionKey(3);
/// The `proven_at` of a socket that has answered every ping.
const RESPONSIVE: BootTime = BootTime::from_ms(u64::MAX);
const FINGERPRINT_A: Option<u64> = Some(100);
const FINGERPRINT_B: Option<u64> = Some(200);

fn uid(number: u128) -> InstanceUid {
    InstanceUid::from_u128(number)
}

/// A message that continues the agent's sequence.
fn in_sequence(connection: ConnectionKey, fingerprint: Option<u64>) -> Sender {
    Sender { connection, fingerprint, sequence: 1, previous: Some(0), proven_at: RESPONSIVE }
}

/// A message whose sequence number does not follow that of the previous message with this uid.
fn out_of_sequence(connection: ConnectionKey, fingerprint: Option<u64>) -> Sender {
    Sender { connection, fingerprint, sequence: 0, previous: Some(0), proven_at: RESPONSIVE }
}

/// Passes each step `(time in ms, sender, expected verdict)` to the holder and checks the verdict.
fn assert_verdicts(holder: &mut Holder, steps: &[(u64, Sender, UidAction)]) {
    for (number, (at_ms, sender, expected)) in steps.iter().enumerate() {
        assert_eq!(holder.message(*sender, BootTime::from_ms(*at_ms)), *expected, "step {number}");
    }
}

/// C-065, C-066.
#[test]
fn new_uids_are_uuid_v7_of_the_given_time() {
    let new_uid = uuid_v7(WallTime::from_ms(0x0123_4567_89AB), [0xFF; 10]);
    assert_eq!(new_uid.get_version_num(), 7);
    assert_eq!(new_uid.get_variant(), uuid::Variant::RFC4122);
    assert_eq!(new_uid.as_bytes()[..6], [0x01, 0x23, 0x45, 0x67, 0x89, 0xAB]);
}

/// C-068, C-070.
#[test]
fn a_repeated_request_gets_the_same_uid_and_the_old_uid_resolves_to_it() {
    let mut aliases = Aliases::default();
    assert_eq!(aliases.resolve(A, uid(1), BootTime::ZERO), None);
    assert_eq!(aliases.issue(&[Scope::Anywhere], uid(1), uid(7), BootTime::ZERO), uid(7));
    assert_eq!(aliases.issue(&[Scope::Anywhere], uid(1), uid(8), BootTime::from_ms(1)), uid(7));
    assert_eq!(aliases.resolve(B, uid(1), BootTime::from_ms(2)), Some(uid(7)));
    assert_eq!(aliases.resolve(B, uid(2), BootTime::from_ms(2)), None);
}

#[test]
fn an_alias_expires_ten_minutes_after_its_last_use() {
    let mut aliases = Aliases::default();
    aliases.issue(&[Scope::Anywhere], uid(1), uid(7), BootTime::ZERO);
    assert_eq!(aliases.resolve(A, uid(1), BootTime::from_ms(ALIAS_MS - 1)), Some(uid(7)));
    assert_eq!(aliases.resolve(A, uid(1), BootTime::from_ms(2 * ALIAS_MS - 2)), Some(uid(7)));
    assert_eq!(aliases.resolve(A, uid(1), BootTime::from_ms(3 * ALIAS_MS - 2)), None);
    assert!(aliases.is_empty());
}

#[test]
fn closing_a_connection_removes_its_alias_but_keeps_the_description_alias() {
    let mut aliases = Aliases::default();
    let scopes = [Scope::Connection(B), Scope::Description(200)];
    aliases.issue(&scopes, uid(1), uid(7), BootTime::ZERO);
    assert_eq!(aliases.resolve(A, uid(1), BootTime::ZERO), None);
    assert_eq!(aliases.resolve(B, uid(1), BootTime::ZERO), Some(uid(7)));
    aliases.connection_gone(B);
    assert_eq!(aliases.resolve(B, uid(1), BootTime::ZERO), None);
    assert_eq!(aliases.issue(&[Scope::Connection(C), Scope::Description(200)], uid(1), uid(9), BootTime::ZERO), uid(7));
    assert_eq!(aliases.resolve(C, uid(1), BootTime::ZERO), Some(uid(7)));
}

#[test]
fn the_least_recently_used_alias_is_removed_first() {
    let mut aliases = Aliases::with_limit(2);
    aliases.issue(&[Scope::Anywhere], uid(1), uid(11), BootTime::ZERO);
    aliases.issue(&[Scope::Anywhere], uid(2), uid(12), BootTime::from_ms(1));
    aliases.resolve(A, uid(1), BootTime::from_ms(2));
    aliases.issue(&[Scope::Anywhere], uid(3), uid(13), BootTime::from_ms(3));
    let is_present: Vec<_> = (1..=3).map(|n| aliases.resolve(A, uid(n), BootTime::from_ms(4)).is_some()).collect();
    assert_eq!((aliases.len(), is_present), (2, vec![true, false, true]));
}

/// C-272: an agent keeps its uid if it reconnects while its old connection is still half-open.
#[test]
fn a_reconnect_takes_over_while_the_old_socket_is_silent() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (9, in_sequence(A, None), UidAction::Serve),
            (10, in_sequence(B, None), UidAction::TakeOver { displaced: A }),
            (20, in_sequence(C, FINGERPRINT_A), UidAction::TakeOver { displaced: B }),
            (ALIAS_MS + 20, out_of_sequence(A, None), UidAction::TakeOver { displaced: C }),
        ],
    );
}

/// C-273, C-274: two agents with different descriptions use one uid.
#[test]
fn a_live_first_agent_with_another_description_keeps_the_uid() {
    let mut holder = Holder::default();
    let first_agent_keeps_uid = UidAction::Keep { newcomer: B, fingerprint: FINGERPRINT_B };
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10, out_of_sequence(B, FINGERPRINT_B), UidAction::TakeOver { displaced: A }),
            (11, out_of_sequence(A, None), first_agent_keeps_uid),
            (12, in_sequence(A, None), UidAction::Serve),
            // The second agent reconnects before it has adopted its new uid.
            (500_000, out_of_sequence(C, FINGERPRINT_B), UidAction::NewUid { fingerprint: FINGERPRINT_B }),
            (500_001, in_sequence(A, FINGERPRINT_A), UidAction::Serve),
        ],
    );
    assert_eq!(holder.connection(), Some(A));
}

/// The first agent reconnects after its socket was closed.
#[test]
fn the_first_agent_is_recognized_by_its_description_on_another_connection() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10, out_of_sequence(B, FINGERPRINT_B), UidAction::TakeOver { displaced: A }),
            (20, out_of_sequence(C, FINGERPRINT_A), UidAction::Keep { newcomer: B, fingerprint: FINGERPRINT_B }),
        ],
    );
}

/// A cloned machine: two live sockets with the same description.
#[test]
fn an_identical_displaced_agent_regains_the_uid_with_two_messages_in_a_minute() {
    let mut holder = Holder::default();
    let first_agent_keeps_uid = UidAction::Keep { newcomer: B, fingerprint: None };
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10_000, out_of_sequence(B, FINGERPRINT_A), UidAction::TakeOver { displaced: A }),
            (10_999, out_of_sequence(A, None), UidAction::Bystander),
            (11_000, out_of_sequence(A, None), UidAction::Bystander),
            (69_999, out_of_sequence(A, None), first_agent_keeps_uid),
        ],
    );
}

#[test]
fn two_messages_more_than_a_minute_apart_do_not_regain_the_uid() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10_000, out_of_sequence(B, FINGERPRINT_A), UidAction::TakeOver { displaced: A }),
            (60_000, out_of_sequence(A, None), UidAction::Bystander),
            (120_000, out_of_sequence(A, None), UidAction::Bystander),
        ],
    );
}

#[test]
fn pongs_on_the_displaced_socket_count_as_messages() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10_000, out_of_sequence(B, None), UidAction::TakeOver { displaced: A }),
        ],
    );
    assert_eq!(holder.pong(B, RESPONSIVE, BootTime::from_ms(20_000)), None);
    assert_eq!(holder.pong(C, RESPONSIVE, BootTime::from_ms(20_000)), None);
    assert_eq!(holder.pong(A, RESPONSIVE, BootTime::from_ms(20_000)), None);
    assert_eq!(
        holder.pong(A, RESPONSIVE, BootTime::from_ms(50_000)),
        Some(UidAction::Keep { newcomer: B, fingerprint: None })
    );
}

#[test]
fn late_messages_and_pongs_on_the_old_socket_prove_nothing() {
    // The description changes if the agent was upgraded.
    for (successor, fingerprint) in [(B, FINGERPRINT_A), (B, FINGERPRINT_B), (OTHER_NODE, None), (POLLS, None)] {
        let mut holder = Holder::default();
        let proven_at = BootTime::from_ms(9_999);
        let late = |sequence, fingerprint| Sender { sequence, proven_at, ..in_sequence(A, fingerprint) };
        assert_verdicts(
            &mut holder,
            &[
                (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
                (10_000, out_of_sequence(successor, fingerprint), UidAction::TakeOver { displaced: A }),
                (12_000, late(1, None), UidAction::Bystander),
                (13_000, late(2, None), UidAction::Bystander),
                (14_000, late(3, FINGERPRINT_A), UidAction::Bystander),
            ],
        );
        for now in [15_000, 16_000] {
            assert_eq!(holder.pong(A, proven_at, BootTime::from_ms(now)), None);
        }
    }
}

#[test]
fn an_agent_that_a_gateway_moves_between_its_sockets_keeps_its_uid() {
    let mut holder = Holder::default();
    let on = |connection, sequence| Sender { sequence, ..in_sequence(connection, None) };
    assert_verdicts(
        &mut holder,
        &[
            (0, on(A, 5), UidAction::Serve),
            (10_000, on(B, 6), UidAction::TakeOver { displaced: A }),
            (20_000, on(A, 7), UidAction::TakeOver { displaced: B }),
            (30_000, on(A, 8), UidAction::Serve),
            // The agent restarts.
            (40_000, on(B, 0), UidAction::TakeOver { displaced: A }),
        ],
    );
}

#[test]
fn an_agent_gives_way_to_another_node_only_if_the_agent_there_is_alive() {
    let (since, soon) = (BootTime::from_ms(10), BootTime::from_ms(2_000));
    let keep = UidAction::Keep { newcomer: OTHER_NODE, fingerprint: None };
    for (is_alive, now, expected) in [
        (Some(true), soon, UidAction::NewUid { fingerprint: None }),
        (Some(false), soon, keep),
        (None, soon, UidAction::Probe { since }),
        (None, since + CONTEST_MS, keep),
    ] {
        let mut holder = Holder::default();
        holder.message(out_of_sequence(A, FINGERPRINT_A), BootTime::ZERO);
        holder.record_remote_takeover(BootTime::ZERO);
        holder.message(Sender::on(OTHER_NODE), since);
        assert_eq!(holder.pong(A, since, since), Some(UidAction::Probe { since }));
        assert_eq!(holder.message(in_sequence(A, None), soon), UidAction::Bystander);
        holder.record_probe(A, is_alive, now);
        assert_eq!(holder.pong(A, since, now), Some(expected));
    }
}

#[test]
fn a_contested_uid_moves_at_most_every_five_seconds() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10_000, out_of_sequence(B, FINGERPRINT_A), UidAction::TakeOver { displaced: A }),
            (11_000, out_of_sequence(A, None), UidAction::Bystander),
            (14_999, out_of_sequence(C, None), UidAction::Bystander),
            (15_000, out_of_sequence(C, None), UidAction::TakeOver { displaced: B }),
        ],
    );
}

/// C-266.
#[test]
fn a_closed_connection_is_not_displaced() {
    let mut holder = Holder::default();
    assert_verdicts(&mut holder, &[(0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve)]);
    holder.connection_gone(A);
    assert_verdicts(&mut holder, &[(1, out_of_sequence(B, FINGERPRINT_B), UidAction::Serve)]);
    holder.connection_gone(A);
    assert_eq!(holder.connection(), Some(B));
}

/// C-276: over HTTP, all polls of a uid have the same connection key, so only descriptions distinguish the agents.
#[test]
fn over_http_the_second_agent_gets_a_new_uid_when_the_first_returns() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10_000, out_of_sequence(A, FINGERPRINT_B), UidAction::Serve),
            (20_000, out_of_sequence(A, None), UidAction::Serve),
            (20_001, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (30_000, out_of_sequence(A, FINGERPRINT_B), UidAction::NewUid { fingerprint: FINGERPRINT_B }),
            (31_000, out_of_sequence(A, FINGERPRINT_B), UidAction::NewUid { fingerprint: FINGERPRINT_B }),
            (40_000, in_sequence(A, FINGERPRINT_A), UidAction::Serve),
        ],
    );
}

#[test]
fn a_description_can_change_repeatedly_while_the_sequence_continues() {
    let mut holder = Holder::default();
    assert_verdicts(&mut holder, &[(0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve)]);
    for (step, fingerprint) in [FINGERPRINT_B, FINGERPRINT_A, FINGERPRINT_B, FINGERPRINT_A].into_iter().enumerate() {
        let now = BootTime::from_ms(u64::try_from(step).unwrap());
        assert_eq!(holder.message(in_sequence(A, fingerprint), now), UidAction::Serve);
    }
}

#[test]
fn a_restart_with_another_description_is_not_a_conflict() {
    let mut holder = Holder::default();
    assert_verdicts(
        &mut holder,
        &[
            (0, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (10_000, out_of_sequence(A, FINGERPRINT_B), UidAction::Serve),
            (70_000, out_of_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (80_000, in_sequence(A, FINGERPRINT_A), UidAction::Serve),
            (90_000, in_sequence(A, FINGERPRINT_B), UidAction::Serve),
        ],
    );
}

proptest! {
    /// An agent keeps its uid however often it reconnects, even if its old sockets stay open, as long as they are
    /// silent.
    #[test]
    fn a_single_agent_never_loses_its_uid(steps in prop::collection::vec((0_u64..100_000, any::<bool>(), any::<bool>()), 1..40)) {
        let mut holder = Holder::default();
        let (mut now, mut connection_id) = (BootTime::ZERO, 0);
        for (pause_ms, reconnects, has_description) in steps {
            now += pause_ms;
            connection_id += u64::from(reconnects);
            let fingerprint = if has_description { FINGERPRINT_A } else { None };
            let sender = Sender { connection: ConnectionKey(connection_id), fingerprint, sequence: pause_ms % 3, previous: Some(0), proven_at: now };
            let verdict = holder.message(sender, now);
            prop_assert!(matches!(verdict, UidAction::Serve | UidAction::TakeOver { .. }), "{:?}", verdict);
        }
    }

    #[test]
    fn aliases_stay_within_their_limit(steps in prop::collection::vec((0_u64..200_000, 0_u64..4, 0_u128..9), 1..80)) {
        let mut aliases = Aliases::with_limit(5);
        let mut now = BootTime::ZERO;
        for (pause_ms, key, old) in steps {
            now += pause_ms;
            let scopes = [Scope::Connection(ConnectionKey(key)), Scope::Anywhere];
            let new = aliases.issue(&scopes[..1 + usize::from(key % 2 == 0)], uid(old), uid(now.as_ms().into()), now);
            prop_assert_eq!(aliases.resolve(ConnectionKey(key), uid(old), now), Some(new));
            prop_assert!(aliases.len() <= 5 && aliases.by_use.len() == aliases.len());
        }
    }
}
