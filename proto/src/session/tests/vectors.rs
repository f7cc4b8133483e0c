//! Replays messages of real clients from `tests/vectors`, in their original order.
//!
//! Each recorded message is called a *vector*. The `README.md` there lists the client and content of each message.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use super::*;
use crate::frame::{Incoming, decode_websocket};

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests", "vectors", name].iter().collect()
}

fn payload(name: &str) -> Bytes {
    Bytes::from(fs::read(path(name)).unwrap())
}

fn is_http(name: &str) -> bool {
    name.contains("http")
}

/// Returns the protobuf message of a vector, without the header byte of WebSocket messages.
fn body(name: &str) -> Bytes {
    let payload = payload(name);
    if is_http(name) { payload } else { payload.slice(1..) }
}

fn incoming(name: &str) -> Incoming {
    let decoded = if is_http(name) { decode_http(payload(name)) } else { decode_websocket(payload(name)) };
    decoded.unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The rows of the table in the README, without its header.
fn readme_rows() -> Vec<Vec<String>> {
    let readme = fs::read_to_string(path("README.md")).unwrap();
    let rows = readme.lines().filter(|line| line.contains(".bin |"));
    let rows: Vec<Vec<String>> = rows.map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect()).collect();
    assert_eq!(rows.len(), 64, "the README should list 64 vectors");
    rows
}

fn present_fields(message: &wire::AgentToServer) -> String {
    let parts = [
        ("description", message.agent_description.is_some()),
        ("health", message.health.is_some()),
        ("effective_config", message.effective_config.is_some()),
        ("remote_config_status", message.remote_config_status.is_some()),
        ("package_statuses", message.package_statuses.is_some()),
        ("disconnect", message.agent_disconnect.is_some()),
        ("connection_settings_request", message.connection_settings_request.is_some()),
        ("custom_capabilities", message.custom_capabilities.is_some()),
        ("custom_message", message.custom_message.is_some()),
        ("available_components", message.available_components.is_some()),
        ("connection_settings_status", message.connection_settings_status.is_some()),
    ];
    let names: Vec<_> = parts.iter().filter(|(_, present)| *present).map(|(name, _)| *name).collect();
    names.join(", ")
}

#[test]
fn every_vector_matches_the_table() {
    for row in readme_rows() {
        let [_, name, bytes, sequence, capabilities, fields, _] = row.as_slice() else {
            panic!("the row does not match the header: {row:?}");
        };
        let message = incoming(name).message;
        let actual = [
            payload(name).len().to_string(),
            message.sequence_num.to_string(),
            format!("{:#x}", message.capabilities),
            present_fields(&message),
        ];
        assert_eq!(actual, [bytes, sequence, capabilities, fields].map(String::clone), "{name}");
    }
}

/// Counts the bytes of a map that Go encodes but prost omits: two for each empty key or value.
fn omitted_bytes<V: Default + PartialEq>(map: &BTreeMap<String, V>, count_nested: fn(&V) -> usize) -> usize {
    let saved = |is_empty: bool| if is_empty { 2 } else { 0 };
    map.iter().map(|(key, value)| saved(key.is_empty()) + saved(*value == V::default()) + count_nested(value)).sum()
}

fn omitted_bytes_in_health(health: &wire::ComponentHealth) -> usize {
    omitted_bytes(&health.component_health_map, omitted_bytes_in_health)
}

fn omitted_bytes_in_details(details: &wire::ComponentDetails) -> usize {
    omitted_bytes(&details.sub_component_map, omitted_bytes_in_details)
}

fn omitted_bytes_in_message(message: &wire::AgentToServer) -> usize {
    let files = message.effective_config.as_ref().and_then(|config| config.config_map.as_ref());
    let components = message.available_components.as_ref();
    files.map_or(0, |files| omitted_bytes(&files.config_map, |_| 0))
        + message.health.as_ref().map_or(0, omitted_bytes_in_health)
        + components.map_or(0, |list| omitted_bytes(&list.components, omitted_bytes_in_details))
}

/// The schema contains all fields that these clients send, so encoding a message again loses nothing.
#[test]
fn the_schema_contains_all_fields_of_the_vectors() {
    for row in readme_rows() {
        let name = row[1].as_str();
        let message = incoming(name).message;
        let omitted_len = omitted_bytes_in_message(&message);
        assert_eq!(message.encoded_len() + omitted_len, body(name).len(), "{name}");
        assert_eq!(wire::AgentToServer::decode(message.encode_to_vec().as_slice()), Ok(*message), "{name}");
    }
}

/// Sends the vectors `{prefix}01.bin`, `{prefix}02.bin` and so on, and compares the replies with `expected`.
fn send_all(test: &mut TestSession, prefix: &str, expected: &[Reply]) {
    for (index, expected) in expected.iter().enumerate() {
        let name = format!("{prefix}{:02}.bin", index + 1);
        send_and_check(test, &name, *expected);
    }
}

fn send_and_check(test: &mut TestSession, name: &str, expected: Reply) {
    test.now += 1_000;
    assert_eq!(test.reply_to_bytes(body(name).to_vec()), expected, "{name}");
    assert!(!test.events.contains(&SessionEvent::GapSeen), "{name}");
}

fn over_http() -> TestSession {
    let mut test = TestSession::with_unknown_agent();
    test.transport = Transport::Http;
    test
}

/// C-255: the first message has only the hash of the component list, and the second has the list.
#[test]
fn the_extension_is_served_without_a_gap() {
    send_all(&mut TestSession::with_unknown_agent(), "ext-ws-in-", &[COMPONENTS, ACK, ACK, ACK, ACK]);
    send_all(&mut over_http(), "ext-http-in-", &[COMPONENTS, ACK, ACK, ACK]);
}

#[test]
fn the_supervisor_over_http_is_served_without_a_gap() {
    send_all(&mut over_http(), "suphttp-in-", &[COMPONENTS, ACK, ACK, ACK, ACK]);
}

#[test]
fn v22_and_v23_clients_over_http_are_served_without_a_gap() {
    for prefix in ["agent22-http-in-", "agent23-http-in-"] {
        send_all(&mut over_http(), prefix, &[COMPONENTS, ACK]);
    }
}

/// C-102: after a reconnect, the v0.23 client continues with only the uid, sequence number and capabilities.
#[test]
fn a_reconnect_that_continues_the_sequence_is_not_a_gap() {
    let mut test = TestSession::with_unknown_agent();
    send_all(&mut test, "agent23-ws-in-", &[COMPONENTS, ACK, ACK, ACK, ACK, ACK]);
    send_and_check(&mut test, "agent23-ws-msg-reassembled.bin", ACK);
    test.reconnect();
    send_and_check(&mut test, "agent23-ws-c002-in-01.bin", ACK);
    send_and_check(&mut test, "agent23-ws-c002-in-02.bin", ACK);
    assert_eq!(test.session.connection(), None, "the agent disconnected");
    assert_eq!(test.session.last_sequence(), Some(8));
}

/// The message with sequence number 7 is missing, which causes one request for the full state.
#[test]
fn a_message_lost_in_a_reconnect_is_a_gap() {
    let mut test = TestSession::with_unknown_agent();
    send_all(&mut test, "agent22-ws-in-", &[COMPONENTS, ACK, ACK, ACK, ACK, ACK]);
    send_and_check(&mut test, "agent22-ws-msg-reassembled.bin", ACK);
    test.reconnect();
    let after_gap = body("agent22-ws-c002-in-06.bin").to_vec();
    assert_eq!(test.reply_to_bytes(after_gap), FULL_STATE);
    assert_eq!(test.events, [SessionEvent::GapSeen, SessionEvent::FullStateRequested]);
    send_and_check(&mut test, "agent22-ws-c002-in-07.bin", ACK);
}

/// The hash reported in a vector.
fn reported_hash(name: &str) -> [u8; 32] {
    let status = incoming(name).message.remote_config_status.unwrap();
    status.last_remote_config_hash.as_ref().try_into().unwrap()
}

/// A supervisor gets a working configuration, one that its collector rejects, the working one again, and a restart.
///
/// The session must send its offers and the command at the same points as in the recording, and detect no sequence gap.
#[test]
fn the_supervisor_is_offered_each_configuration_once() {
    let good = reported_hash("supervisor-in-04.bin");
    let bad = reported_hash("supervisor-in-12.bin");
    let mut test = TestSession::with_unknown_agent();
    let mut number = 0;
    let mut send_next = |test: &mut TestSession, expected: Reply| {
        number += 1;
        send_and_check(test, &format!("supervisor-in-{number:02}.bin"), expected);
        assert_eq!(test.next_unsolicited(), None, "after {number}");
    };

    send_next(&mut test, COMPONENTS);
    send_next(&mut test, ACK);
    send_next(&mut test, ACK);
    test.session.set_desired(Some(good));
    assert_eq!(test.next_unsolicited(), Some(offer(good)));
    for _ in 4..=11 {
        send_next(&mut test, ACK);
    }

    test.session.set_desired(Some(bad));
    assert_eq!(test.next_unsolicited(), Some(offer(bad)));
    for _ in 12..=18 {
        send_next(&mut test, ACK);
    }
    test.advance(OFFER_RETRY_MAX_MS);
    assert_eq!(test.next_unsolicited(), None, "no retry after a failure (C-131)");

    test.session.set_desired(Some(good));
    assert_eq!(test.next_unsolicited(), Some(offer(good)));
    for _ in 19..=21 {
        send_next(&mut test, ACK);
    }

    test.session.restart(DeliveryId(5)).unwrap();
    assert_eq!(test.next_unsolicited(), Some(RESTART));
    for _ in 22..=23 {
        send_next(&mut test, ACK);
        assert_eq!(test.events, []);
    }
    send_next(&mut test, ACK);
    assert_eq!(test.events, [SessionEvent::RestartConfirmed(DeliveryId(5))]);
    for _ in 25..=28 {
        send_next(&mut test, ACK);
    }
    assert!(test.session.can_drop(), "the agent disconnected");
}

/// C-131 with a real report: after a crash of the node, the next session requests the full state and does not offer
/// the configuration again.
#[test]
fn a_failure_that_a_real_client_reported_is_remembered() {
    let bad = reported_hash("supervisor-in-18.bin");
    let mut test =
        TestSession::from_stored(&StoredState { known: true, has_description: true, ..StoredState::default() });
    test.session.set_desired(Some(bad));
    let failed = body("supervisor-in-18.bin").to_vec();
    assert_eq!(test.reply_to_bytes(failed), FULL_STATE);
    send_and_check(&mut test, "supervisor-in-19.bin", ACK);
}

#[test]
fn a_supervisor_gets_offers_and_commands_once_it_has_started_or_five_seconds_have_passed() {
    for (has_started, restarts) in [(true, false), (true, true), (false, false), (false, true)] {
        let (mut test, hash) = (TestSession::with_unknown_agent(), [7; 32]);
        test.session.set_desired(Some(hash));
        send_and_check(&mut test, "supervisor-in-01.bin", COMPONENTS);
        let deadline = test.now + STARTUP_WAIT_MS;
        if restarts {
            test.session.restart(DeliveryId(5)).unwrap();
        }
        send_and_check(&mut test, "supervisor-in-02.bin", ACK);
        assert_eq!((test.next_unsolicited(), test.session.poll_timeout()), (None, Some(deadline)));
        if has_started {
            send_and_check(&mut test, "supervisor-in-03.bin", if restarts { ACK } else { offer(hash) });
        }
        test.advance(if has_started { 0 } else { STARTUP_WAIT_MS });
        if restarts {
            assert!(test.session.poll_timeout().is_some_and(|at| at <= test.now));
            assert_eq!([test.next_unsolicited(), test.next_unsolicited()], [Some(RESTART), None]);
            test.advance(crate::session::TURN_WAIT_MS);
        }
        assert_eq!(test.next_unsolicited(), (restarts || !has_started).then(|| offer(hash)));
        assert!(test.session.poll_timeout().is_none_or(|at| at > test.now));
    }
}
