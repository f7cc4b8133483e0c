//! B. The framing of messages, and the handling of invalid frames.

use prost::Message;

use crate::agent::{Agent, Via};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{self, BINARY, CLOSE, CONTINUATION, End, PING, PONG, TEXT, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(
        10,
        "MUST",
        "A message is a header of exactly one zero byte, followed by the protobuf body.",
        c_010_header_is_one_zero_byte
    ),
    row!(11, "MUST", "A header may be any varint of value 0.", c_011_padded_header),
    row!(12, "SHOULD", "A message whose header is not 0 is malformed, and its body is ignored.", c_012_unknown_header),
    row!(
        13,
        "derived",
        "Messages of old clients without a header are accepted if they start with the UID.",
        c_013_without_header
    ),
    row!(14, "MUST", "A header without a body is a valid message without a UID.", c_014_header_without_body),
    row!(15, "derived", "An empty message is malformed.", c_015_empty_message),
    row!(16, "derived", "A header whose varint is never terminated is malformed.", c_016_endless_header),
    row!(17, "derived", "A text message closes the connection with 1003 and is ignored.", c_017_text_message),
    row!(18, "derived", "The server never sends text messages.", c_018_binary_only),
    row!(19, "derived", "A message may arrive in fragments with control frames between them.", c_019_fragments),
    row!(
        20,
        "derived",
        "A ping is answered by a pong with its content. Unsolicited pongs are accepted.",
        c_020_ping_and_pong
    ),
    row!(21, "derived", "An unmasked frame closes the connection with 1002.", c_021_unmasked_frame),
];

fn open() -> Ws {
    Ws::open(server::shared().opamp_addr, Server::PATH)
}

/// Checks that the connection still works.
fn assert_still_serves(ws: &mut Ws) {
    let uid = messages::uid();
    ws.send_body(&messages::bare(uid, 0).encode_to_vec());
    let reply = ws.message();
    assert_eq!((reply.instance_uid, reply.error_response), (uid.as_bytes().to_vec().into(), None));
}

/// Returns the first message of an unknown agent, with a description.
fn first_message(uid: uuid::Uuid) -> Vec<u8> {
    let mut message = messages::bare(uid, 0);
    message.agent_description = Some(messages::description(&[]));
    message.encode_to_vec()
}

fn c_010_header_is_one_zero_byte() {
    let mut ws = open();
    ws.send_body(&first_message(messages::uid()));
    let frame = ws.frame().unwrap();
    assert_eq!((frame.opcode, frame.last), (BINARY, true));
    assert_eq!(frame.payload[..2], [0x00, 0x0A], "one zero byte, then field 1");
    assert_eq!(ws::decode_message(&frame).error_response, None);
}

fn c_011_padded_header() {
    let mut ws = open();
    let uid = messages::uid();
    for header in [&[0x00][..], &[0x80, 0x00], &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x00]] {
        ws.send(BINARY, &[header, &first_message(uid)].concat());
        let reply = ws.message();
        assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
        assert_eq!(reply.error_response, None, "{header:?}");
    }
}

fn c_012_unknown_header() {
    let server = server::shared();
    let before = server.rejected_count("malformed");
    let mut ws = open();
    let uid = messages::uid();
    for header in [&[0x01][..], &[0xFF, 0x01], &[0x0B]] {
        ws.send(BINARY, &[header, &first_message(uid)].concat());
        assert!(messages::is_bad_request(&ws.message()), "{header:?}");
    }
    assert_still_serves(&mut ws);
    assert!(!server.has_agent(uid), "the body is ignored");
    assert!(server.rejected_count("malformed") >= before + 3.0);
}

fn c_013_without_header() {
    let mut ws = open();
    let uid = messages::uid();
    ws.send(BINARY, &first_message(uid));
    let reply = ws.message();
    assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
    assert_eq!(reply.error_response, None);
    server::shared().wait_for_agent("a record", uid, |agent| agent["state"] == "connected");
}

fn c_014_header_without_body() {
    let mut ws = open();
    ws.send(BINARY, &[0]);
    assert!(messages::is_bad_request(&ws.message()));
    assert_still_serves(&mut ws);
}

fn c_015_empty_message() {
    let mut ws = open();
    ws.send(BINARY, &[]);
    assert!(messages::is_bad_request(&ws.message()));
    assert_still_serves(&mut ws);
}

fn c_016_endless_header() {
    let mut ws = open();
    for header in [&[0xFF; 10][..], &[0x80], &[0x80, 0x80, 0x80], &[0xFF; 200]] {
        ws.send(BINARY, header);
        assert!(messages::is_bad_request(&ws.message()), "{header:?}");
    }
    assert_still_serves(&mut ws);
}

fn c_017_text_message() {
    let server = server::shared();
    let before = server.rejected_count("malformed");
    let mut ws = open();
    let uid = messages::uid();
    ws.send(TEXT, &ws::with_header(b"hello"));
    assert_eq!(ws.end(), End::Close(1003));
    let mut ws = open();
    ws.send(TEXT, &first_message(uid));
    assert_eq!(ws.end(), End::Close(1003));
    assert!(!server.has_agent(uid));
    assert!(server.rejected_count("malformed") >= before + 2.0);
}

fn c_018_binary_only() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    server.assign_yaml(&agent.label, "a: 1\n");
    agent.apply_offer();
    assert_eq!(server.dispatch("restart", agent.uid).status, 202);
    agent.next_matching("the command", |message| message.command.is_some());
    let ws = agent.ws();
    ws.send(BINARY, b"\x00nonsense");
    ws.send(PING, b"x");
    let mut opcodes = Vec::new();
    while opcodes.len() < 2 {
        opcodes.push(ws.frame().unwrap().opcode);
    }
    assert_eq!(opcodes, [BINARY, PONG]);
    ws.send(CLOSE, &1000_u16.to_be_bytes());
    // the `invariants` module checks that no frame in the suite is a text frame
    assert_eq!(ws.end(), End::Close(1000));
}

fn c_019_fragments() {
    let mut ws = open();
    let uid = messages::uid();
    let message = ws::with_header(&first_message(uid));
    for (index, byte) in message.iter().enumerate() {
        let opcode = if index == 0 { BINARY } else { CONTINUATION };
        let fin_bit = if index + 1 == message.len() { 0x80 } else { 0 };
        ws.try_send(fin_bit | opcode, &[*byte]);
        ws.send(PING, &[*byte]);
    }
    let mut pongs = 0;
    let reply = loop {
        let frame = ws.frame().unwrap();
        match frame.opcode {
            PONG => pongs += 1,
            _ => break ws::decode_message(&frame),
        }
    };
    assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
    assert_eq!(reply.error_response, None);
    while pongs < message.len() {
        pongs += usize::from(ws.frame().unwrap().opcode == PONG);
    }
}

fn c_020_ping_and_pong() {
    let mut ws = open();
    for content in [&b""[..], b"are you there", &[0xA5; 125]] {
        ws.send(PING, content);
        let frame = ws.frame().unwrap();
        assert_eq!((frame.opcode, frame.payload.as_slice()), (PONG, content));
    }
    ws.send(PONG, b"unsolicited");
    ws.send(PONG, b"");
    assert_still_serves(&mut ws);
}

fn c_021_unmasked_frame() {
    let server = server::shared();
    let mut ws = open();
    let uid = messages::uid();
    let body = ws::with_header(&first_message(uid));
    ws.http.send(&ws::frame(0x80 | BINARY, &body, false));
    assert_eq!(ws.end(), End::Close(1002));
    assert!(!server.has_agent(uid));
}
