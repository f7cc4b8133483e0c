//! S. Custom messages.

use ampora_proto::wire::{CustomCapabilities, CustomMessage, ServerToAgent};
use ampora_test_kit::Response;
use base64::Engine;

use crate::agent::{Agent, BOTH, Via};
use crate::deadline::until;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(
        245,
        "should",
        "The server sends its custom capabilities when they change. It has none.",
        c_245_no_custom_capabilities
    ),
    row!(
        246,
        "must",
        "An agent that has never sent custom capabilities supports none.",
        c_246_no_capabilities_unless_announced
    ),
    row!(
        247,
        "should",
        "A new list replaces the old one, and an empty list clears it.",
        c_247_new_list_replaces_the_old_one
    ),
    row!(248, "must", "Capabilities are compared as whole names.", c_248_whole_names),
    row!(
        249,
        "should",
        "A custom message is sent only if the agent has its capability.",
        c_249_message_requires_the_capability
    ),
    row!(
        250,
        "MUST",
        "An unsupported custom message is answered, and the rest of the message is processed.",
        c_250_unknown_custom_message
    ),
    row!(251, "derived", "Custom messages are delivered in order and only once.", c_251_in_order_and_once),
    row!(
        252,
        "derived",
        "A message contains at most one custom message, and the queue is bounded.",
        c_252_bounded_queue
    ),
    row!(253, "must", "Data is opaque and may be empty.", c_253_opaque_data),
    row!(254, "derived", "A lost custom message is not repeated automatically.", c_254_lost_message_is_not_repeated),
];

const CAPABILITY: &str = "org.example.cap";

/// Announces the custom capabilities of the agent.
fn announce(agent: &mut Agent<'_>, names: &[&str]) {
    agent.send_part(|message| {
        message.custom_capabilities =
            Some(CustomCapabilities { capabilities: names.iter().map(|name| (*name).to_owned()).collect() });
    });
    agent.server.wait_for_agent("its capabilities", agent.uid, |agent| {
        agent["custom_capabilities"] == serde_json::json!(names)
    });
}

/// Connects an agent that supports [`CAPABILITY`].
fn capable_agent(server: &Server, via: Via) -> Agent<'_> {
    let mut agent = Agent::introduced(server, via);
    announce(&mut agent, &[CAPABILITY]);
    agent
}

/// Disconnects the agent and waits until the server reports it as disconnected.
fn disconnect(agent: &mut Agent<'_>) {
    agent.send_part(messages::goodbye);
    agent.server.wait_for_agent("goodbye", agent.uid, |agent| agent["state"] == "disconnected");
}

/// Asks the server to send a custom message to the agent. Returns the status and the response.
fn send(agent: &Agent<'_>, capability: &str, data: &[u8]) -> Response {
    let body = serde_json::json!({
        "action": {"custom_message": {
            "capability": capability,
            "type": "t",
            "data_base64": base64::prelude::BASE64_STANDARD.encode(data),
        }},
        "target": {"agent": agent.uid.to_string()},
    });
    agent.server.post("/dispatches", &body)
}

fn queue_message(agent: &Agent<'_>, data: &[u8]) -> String {
    let dispatch = send(agent, CAPABILITY, data).expect_status(202);
    format!("/dispatches/{}", dispatch["id"].as_str().unwrap())
}

fn next_custom_message(agent: &mut Agent<'_>) -> CustomMessage {
    let message = agent.next_matching("a custom message", |m| m.custom_message.is_some());
    message.custom_message.expect("a custom message")
}

fn c_245_no_custom_capabilities() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let mut received = vec![agent.hello()];
        announce(&mut agent, &[CAPABILITY]);
        received.extend(agent.send_heartbeats(3));
        let announces = |message: &ServerToAgent| message.custom_capabilities.is_some();
        assert!(!received.iter().any(announces), "{via:?}");
    }
}

fn c_246_no_capabilities_unless_announced() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        send(&agent, CAPABILITY, b"x").expect_problem(409, "lacks_capability");
        let received = agent.send_heartbeats(3);
        assert!(received.iter().all(|message| message.custom_message.is_none()));
    }
}

fn c_247_new_list_replaces_the_old_one() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        announce(&mut agent, &["a", "b"]);
        assert_eq!(send(&agent, "a", b"").status, 202);
        assert_eq!(next_custom_message(&mut agent).capability, "a");
        announce(&mut agent, &["b"]);
        assert_eq!(send(&agent, "a", b"").status, 409);
        assert_eq!(send(&agent, "b", b"").status, 202);
        assert_eq!(next_custom_message(&mut agent).capability, "b");
        announce(&mut agent, &[]);
        assert_eq!(send(&agent, "b", b"").status, 409);
    }
}

fn c_248_whole_names() {
    let server = server::shared();
    for via in BOTH {
        let agent = capable_agent(&server, via);
        for other in ["org.example.cap/v2", "org.example", "ORG.EXAMPLE.CAP"] {
            assert_eq!(send(&agent, other, b"").status, 409, "{other}");
        }
        assert_eq!(send(&agent, CAPABILITY, b"").status, 202);
    }
}

/// The agent withdraws the capability while a message for it is queued.
fn c_249_message_requires_the_capability() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = capable_agent(&server, via);
        disconnect(&mut agent);
        let path = queue_message(&agent, b"too late");
        agent.reconnect();
        let mut received = vec![agent.send_part(|message| {
            message.custom_capabilities = Some(CustomCapabilities::default());
        })];
        until("the delivery has failed", || {
            received.extend(agent.send_heartbeats(3));
            server.get(&path)["deliveries"][0]["state"] == "failed"
        });
        assert!(received.iter().all(|message| message.custom_message.is_none()));
        check_many_capabilities(&mut agent);
    }
}

/// Checks that all 200 capabilities of an agent can be used, although its stored record contains only some of them.
fn check_many_capabilities(agent: &mut Agent<'_>) {
    let names: Vec<String> = (0..200).map(|n| format!("org.example.cap.{n}")).collect();
    agent.send_part(|message| {
        message.custom_capabilities = Some(CustomCapabilities { capabilities: names.clone() });
    });
    agent.server.wait_for_agent("its capabilities", agent.uid, |agent| agent["custom_capabilities_truncated"] == true);
    for name in [&names[0], &names[4], &names[199]] {
        assert_eq!(send(agent, name, b"").status, 202, "{name}");
        assert_eq!(next_custom_message(agent).capability, *name);
    }
    let dispatch = send(agent, "org.example.cap.200", b"").expect_status(202);
    let path = format!("/dispatches/{}", dispatch["id"].as_str().unwrap());
    agent.send_heartbeats(1);
    agent.server.wait_for_delivery(&path, "failed");
}

fn c_251_in_order_and_once() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = capable_agent(&server, via);
        let paths: Vec<_> = (0..5_u8).map(|n| queue_message(&agent, &[n])).collect();
        let received: Vec<u8> = (0..5).map(|_| next_custom_message(&mut agent).data[0]).collect();
        assert_eq!(received, [0, 1, 2, 3, 4], "{via:?}");
        let later = agent.send_heartbeats(3);
        assert!(later.iter().all(|message| message.custom_message.is_none()));
        for path in paths {
            agent.server.wait_for_delivery(&path, "succeeded");
        }
    }
}

/// Sends a disconnected agent more messages than the queue of a session can hold. All of them must be delivered, one
/// at a time.
fn c_252_bounded_queue() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = capable_agent(&server, via);
        disconnect(&mut agent);
        let paths: Vec<_> = (0..20_u8).map(|n| queue_message(&agent, &[n])).collect();
        agent.reconnect();
        // over HTTP, the first response contains the first message
        let first = agent.send_heartbeat().custom_message;
        let mut received: Vec<u8> = first.iter().map(|message| message.data[0]).collect();
        while received.len() < 20 {
            received.push(next_custom_message(&mut agent).data[0]);
        }
        assert_eq!(received, (0..20).collect::<Vec<u8>>(), "{via:?}");
        for path in paths {
            agent.server.wait_for_delivery(&path, "succeeded");
        }
    }
}

fn c_253_opaque_data() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = capable_agent(&server, via);
        for data in [&b""[..], &[0, 255, 128, 10], &[7; 3000]] {
            queue_message(&agent, data);
            let message = next_custom_message(&mut agent);
            assert_eq!((&message.data[..], &*message.r#type), (data, "t"));
        }
    }
}

fn c_254_lost_message_is_not_repeated() {
    let server = Server::start(&[]);
    let mut agent = capable_agent(&server, Via::WebSocket);
    queue_message(&agent, b"once");
    assert_eq!(next_custom_message(&mut agent).data[..], b"once"[..]);
    let (uid, sequence, label) = (agent.uid, agent.sequence, agent.label.clone());
    drop(agent);
    let server = server.kill_and_restart();
    let mut agent = Agent::with_uid(&server, Via::WebSocket, uid, label);
    agent.sequence = sequence;
    let mut received = agent.send_heartbeats(2);
    agent.wait_for_session();
    received.extend(agent.send_heartbeats(3));
    assert!(received.iter().all(|message| message.custom_message.is_none()));
}

fn c_250_unknown_custom_message() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let reply = agent.send_part(|message| {
            message.health = Some(messages::health(false, "beside a custom message"));
            message.custom_capabilities = Some(CustomCapabilities { capabilities: vec!["org.example.a".to_owned()] });
            message.custom_message = Some(CustomMessage {
                capability: "org.example.unknown/v7".to_owned(),
                r#type: "whatever".to_owned(),
                data: vec![0, 255, 1].into(),
            });
        });
        assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
        assert_eq!(reply.error_response, None);
        server.wait_for_agent("health", agent.uid, |agent| agent["health"]["status"] == "beside a custom message");
    }
}
