//! Tests the obsolete protocol of the crate `otel-opamp-rs` 0.0.14, reproduced byte by byte.
//!
//! That client starts with a `HEAD` request, uses a 26-character ULID as its instance UID, and omits the header of
//! WebSocket messages.
//!
//! The server must reject it without any effect on other agents.

use std::io::{Read, Write};
use std::net::TcpStream;

use ampora_test_kit::{TIMEOUT, eventually};

use super::clients::Transport;
use super::library::{Agent, Library};
use super::testbed::{Testbed, pipeline};

const ULID: &str = "01J9ZC3V5M8Q2R4T6W8Y0A2C4E";

/// Number of rejections: one for each message of the client.
const REFUSALS: f64 = 2.0;

/// Longest response that is read, in bytes.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;

/// Encodes a length-delimited protobuf field. `content` must be shorter than 128 bytes.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let head = [number << 3 | 2, u8::try_from(content.len()).unwrap()];
    [&head, content].concat()
}

/// Returns the first message: UID, sequence number 1, description, capabilities, and an unhealthy status.
fn first_message() -> Vec<u8> {
    let value = field(2, &field(1, b"legacy"));
    let attribute = [field(1, b"service.name"), value].concat();
    let description = field(3, &field(1, &attribute));
    let uid = field(1, ULID.as_bytes());
    [uid, vec![0x10, 1], description, vec![0x20, 7], field(5, &[])].concat()
}

/// Returns the second message, which is sent regardless of the reply: UID, sequence number 2, capabilities, and a
/// healthy status.
fn second_message() -> Vec<u8> {
    let uid = field(1, ULID.as_bytes());
    [uid, vec![0x10, 2, 0x20, 7], field(5, &[0x08, 1])].concat()
}

fn exchange(testbed: &Testbed, request: &[u8], is_complete: impl Fn(&[u8]) -> bool) -> Vec<u8> {
    let mut stream = TcpStream::connect(&testbed.opamp).unwrap();
    stream.write_all(request).unwrap();
    read(&mut stream, is_complete)
}

fn read(stream: &mut TcpStream, is_complete: impl Fn(&[u8]) -> bool) -> Vec<u8> {
    let mut response = Vec::new();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut buffer = [0; 1024];
    while !is_complete(&response) && response.len() < RESPONSE_BYTES_MAX {
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => response.extend(&buffer[..count]),
            Err(error) => panic!("{error}: {}", String::from_utf8_lossy(&response)),
        }
    }
    response
}

fn has_complete_head(response: &[u8]) -> bool {
    response.windows(4).any(|window| window == b"\r\n\r\n")
}

/// Checks that the response is a `ServerErrorResponse` (field 2) with the type "bad request" (field 1 is 1) and a
/// reason.
fn assert_refused(message: &[u8]) {
    let text = String::from_utf8_lossy(message);
    let bad_request = |window: &[u8]| window[0] == 0x12 && window[2..] == [0x08, 1];
    assert!(message.windows(4).any(bad_request), "{message:?}");
    assert!(text.contains("instance_uid"), "{text}");
    assert!(message.len() < 512, "{} bytes", message.len());
}

fn start_healthy_agent(testbed: &Testbed) -> (Agent, String) {
    testbed.deploy(&pipeline("first"));
    let dir = testbed.client_dir("agent");
    let transport = Transport::WebSocket;
    let agent = Agent::start(&dir, &testbed.opamp, Library::Go023, transport);
    let uid = agent.uid();
    agent.wait_listed(testbed);
    agent.wait_applied(testbed, &uid, "first");
    (agent, uid)
}

fn assert_agent_unaffected(testbed: &Testbed, refusals: f64, agent: Agent, uid: &str) {
    let malformed = "ampora_opamp_frames_rejected_total{reason=\"malformed\"}";
    eventually("the rejections are counted", || testbed.node.metric(malformed) == refusals);
    assert_eq!(testbed.node.agents().len(), 1);
    testbed.deploy(&pipeline("second"));
    agent.wait_applied(testbed, uid, "second");
    assert_eq!(agent.connects(), 1);
    agent.assert_no_errors();
}

#[test]
fn a_legacy_client_is_rejected_over_http() {
    let testbed = Testbed::new(&[]);
    let (agent, uid) = start_healthy_agent(&testbed);
    // the client continues after any status except 404
    let head = b"HEAD /v1/opamp HTTP/1.1\r\nhost: ampora\r\n\r\n";
    let response = exchange(&testbed, head, has_complete_head);
    let response = String::from_utf8(response).unwrap();
    assert!(response.starts_with("HTTP/1.1 "), "{response}");
    assert!(!response.starts_with("HTTP/1.1 404"), "{response}");

    for body in [first_message(), second_message()] {
        let post = format!(
            "POST /v1/opamp HTTP/1.1\r\nhost: ampora\r\nconnection: close\r\n\
             content-type: application/x-protobuf\r\napi-key: none\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let request = [post.as_bytes(), &body].concat();
        let response = exchange(&testbed, &request, |_| false);
        let head = response.windows(4).position(|window| window == b"\r\n\r\n");
        let (head, message) = response.split_at(head.unwrap() + 4);
        let head = String::from_utf8(head.to_vec()).unwrap().to_lowercase();
        assert!(head.starts_with("http/1.1 200"), "{head}");
        let content_type = "content-type: application/x-protobuf\r\n";
        assert!(head.contains(content_type), "{head}");
        assert_refused(message);
    }
    assert_agent_unaffected(&testbed, REFUSALS, agent, &uid);
}

#[test]
fn a_legacy_client_is_rejected_over_websocket() {
    let testbed = Testbed::new(&[]);
    let (agent, uid) = start_healthy_agent(&testbed);
    let mut stream = TcpStream::connect(&testbed.opamp).unwrap();
    let upgrade_request = b"GET /v1/opamp HTTP/1.1\r\nhost: ampora\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
        sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream.write_all(upgrade_request).unwrap();
    let upgrade_response = read(&mut stream, has_complete_head);
    assert!(upgrade_response.starts_with(b"HTTP/1.1 101"), "{upgrade_response:?}");

    for body in [first_message(), second_message()] {
        // a binary WebSocket message whose mask is zero
        let length = u8::try_from(body.len()).unwrap();
        assert!(length < 126);
        let frame = [&[0x82, 0x80 | length, 0, 0, 0, 0], body.as_slice()].concat();
        stream.write_all(&frame).unwrap();
        let is_complete = |response: &[u8]| response.len() > 2 && response.len() >= 2 + usize::from(response[1]);
        let response = read(&mut stream, is_complete);
        assert_eq!(response[0], 0x82, "{response:?}");
        assert_eq!(response[2], 0, "no header: {response:?}");
        assert_refused(&response[3..]);
    }
    assert_agent_unaffected(&testbed, REFUSALS, agent, &uid);
}
