//! H. Replies: every message gets one, which reports either success or an error.

use ampora_proto::wire::{CustomMessage, ServerErrorResponseType};
use prost::Message;

use crate::agent::{Agent, BOTH, Via};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{self, BINARY, CLOSE, End};

pub(crate) const ROWS: &[Row] = &[
    row!(83, "MUST", "Every message is answered, regardless of its content.", c_083_every_message_is_answered),
    row!(84, "MUST", "A message that could not be processed is answered with an error.", c_084_failure_is_reported),
    row!(85, "MUST", "A message that was processed is answered without an error.", c_085_success_has_no_error),
    row!(86, "must", "An error reply contains only the error and the UID.", c_086_error_has_no_other_parts),
    row!(87, "derived", "A reply without an error does not contain an empty error.", c_087_no_empty_error),
    row!(
        88,
        "derived",
        "A disconnect message and a Close frame in one TCP segment end the connection normally.",
        c_088_disconnect_message_with_close_frame
    ),
    row!(
        89,
        "derived",
        "A message without changes is answered without changes, so that there is no endless exchange.",
        c_089_no_endless_exchange
    ),
    row!(
        90,
        "SHOULD",
        "Error texts are readable and do not contain parts of the message.",
        c_090_texts_without_secrets
    ),
];

fn c_083_every_message_is_answered() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let heartbeat = agent.message();
        let health = {
            let mut message = agent.message();
            message.health = Some(messages::health(false, "x"));
            message
        };
        let custom = {
            let mut message = agent.message();
            message.custom_message =
                Some(CustomMessage { capability: "org.example.unknown".to_owned(), ..CustomMessage::default() });
            message
        };
        for message in [&heartbeat, &health, &custom, &custom, &custom] {
            let reply = agent.request(message);
            assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
            assert_eq!(reply.error_response, None, "{via:?}");
        }
        assert!(agent.drain().is_empty(), "one reply for each message");
    }
}

fn c_084_failure_is_reported() {
    let server = Server::start(&["agents.max=2"]);
    let _connected = BOTH.map(|via| Agent::introduced(&server, via));
    for via in BOTH {
        let before = server.rejected_count("overload");
        let mut agent = Agent::new(&server, via);
        let reply = agent.hello();
        assert_eq!(messages::error(&reply), Some(ServerErrorResponseType::Unavailable), "{reply:?}");
        assert!(!server.has_agent(agent.uid));
        assert!(server.rejected_count("overload") > before);
    }
}

fn c_085_success_has_no_error() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        for _ in 0..3 {
            let full = agent.full();
            assert_eq!(agent.request(&full).error_response, None);
        }
        assert_eq!(agent.send_part(messages::goodbye).error_response, None);
    }
}

fn c_086_error_has_no_other_parts() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        agent.wait_for_desired(&hash);
        agent.offer();
        let mut broken = agent.message().encode_to_vec();
        broken.extend_from_slice(&[0x2A, 0x05, 1]);
        let mut reply = agent.request_bytes(&broken);
        assert!(messages::is_bad_request(&reply));
        reply.error_response = None;
        reply.instance_uid = Default::default();
        assert_eq!(reply, Default::default(), "only the error and the UID");
    }
}

fn c_087_no_empty_error() {
    let server = server::shared();
    let mut agent = Agent::new(&server, Via::WebSocket);
    let body = agent.full().encode_to_vec();
    agent.ws().send_body(&body);
    let frame = agent.ws().frame().unwrap();
    // `error_response` (field 2, key 0x12) would follow the header byte and the 18 bytes of the UID field
    assert_eq!(frame.opcode, BINARY);
    assert_ne!(frame.payload[19], 0x12);
    assert_eq!(ws::decode_message(&frame).error_response, None);
}

fn c_088_disconnect_message_with_close_frame() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let mut message = agent.message();
    messages::goodbye(&mut message);
    let body = ws::with_header(&message.encode_to_vec());
    let close = ws::frame(0x80 | CLOSE, &1000_u16.to_be_bytes(), true);
    let segment = [ws::frame(0x80 | BINARY, &body, true), close].concat();
    agent.ws().http.send(&segment);
    assert_eq!(agent.end(), End::Close(1000));
    server.wait_for_agent("goodbye", agent.uid, |agent| agent["state"] == "disconnected");
    let uid = agent.uid.to_string();
    let has_warning = server
        .log()
        .lines()
        .any(|line| line.contains(&uid) && (line.contains("\"ERROR\"") || line.contains("\"WARN\"")));
    assert!(!has_warning, "a disconnect is not logged as an error");
}

fn c_089_no_endless_exchange() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        server.assign_yaml(&agent.label, "a: 1\n");
        agent.apply_offer();
        for reply in agent.send_heartbeats(20) {
            assert_eq!((reply.flags, reply.remote_config), (0, None));
            assert_eq!((reply.command, reply.error_response), (None, None));
        }
        // an identical full report is not a change either
        let full = {
            let mut full = agent.full();
            full.remote_config_status = None;
            full
        };
        let reply = agent.request(&full);
        assert_eq!((reply.flags, reply.remote_config), (0, None));
        assert!(agent.drain().is_empty(), "the server sends nothing on its own");
    }
}

fn c_090_texts_without_secrets() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let mut message = agent.message();
        message.health = Some(messages::health(false, "password=hunter2"));
        let mut broken = message.encode_to_vec();
        // append a second health status whose text is not valid UTF-8
        broken.extend(messages::field(5, &messages::field(3, b"token=hunter2\xFF")));
        let reply = agent.request_bytes(&broken);
        let error = reply.error_response.unwrap();
        assert!(error.error_message.len() > 10, "{}", error.error_message);
        for secret in ["hunter2", ".rs:", "panicked", "/src/"] {
            assert!(!error.error_message.contains(secret), "{}", error.error_message);
        }
    }
}
