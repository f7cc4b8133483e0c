//! U. Connecting and disconnecting agents.

use prost::Message;

use crate::agent::{Agent, BOTH, Via};
use crate::messages;
use crate::row::{Row, row};
use crate::server;
use crate::ws::Ws;

pub(crate) const ROWS: &[Row] = &[
    row!(262, "MUST", "The first report is answered.", c_262_first_report_is_answered),
    row!(
        263,
        "SHOULD",
        "An agent that sends a disconnect message is disconnected immediately and keeps its record.",
        c_263_disconnect_message
    ),
    row!(264, "derived", "Other parts of a disconnect message are processed.", c_264_parts_of_a_disconnect_message),
    row!(265, "SHOULD", "A connection that is lost disconnects all agents on it.", c_265_lost_connection),
    row!(
        266,
        "derived",
        "The delayed end of an old connection does not affect the new one.",
        c_266_late_end_of_old_connection
    ),
    row!(
        267,
        "derived",
        "A message after a disconnect message connects the agent again.",
        c_267_message_after_disconnect
    ),
    row!(272, "MAY", "A new connection replaces a half-open one.", c_272_half_open_reconnect),
    row!(277, "must", "Many agents may share one WebSocket, each with its own messages.", c_277_shared_socket),
    row!(
        278,
        "derived",
        "Each agent on a shared WebSocket has its own sequence numbers.",
        c_278_sequence_numbers_on_a_shared_socket
    ),
    row!(
        279,
        "derived",
        "The disconnect message of one agent affects neither the others nor the connection.",
        c_279_disconnect_on_a_shared_socket
    ),
    row!(
        280,
        "derived",
        "An agent may change its transport. The newest connection is used.",
        c_280_moving_between_transports
    ),
];

fn wait_for_state(server: &server::Server, uid: uuid::Uuid, state: &str) {
    server.wait_for_agent(state, uid, |agent| agent["state"] == state);
}

/// Reports the full state of an agent over a connection that other agents may share. `label` is the value of `conf`.
fn introduce(ws: &mut Ws, uid: uuid::Uuid, label: &str) {
    let mut message = messages::bare(uid, 0);
    message.capabilities = 0x1003;
    message.agent_description = Some(messages::description(&[("conf", label)]));
    message.remote_config_status = Some(Default::default());
    ws.send_body(&message.encode_to_vec());
    let reply = ws.message();
    assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
    assert_eq!(reply.error_response, None);
}

fn c_262_first_report_is_answered() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let reply = agent.hello();
        assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
    }
}

fn c_263_disconnect_message() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let reply = agent.send_part(messages::goodbye);
        assert_eq!(reply.error_response, None);
        // the connection is still open, so only the disconnect message can end the session
        wait_for_state(&server, agent.uid, "disconnected");
        let view = server.wait_for_agent("no node owns the session", agent.uid, |agent| agent["owner_node"].is_null());
        assert_eq!(view["reported_labels"]["conf"], agent.label.as_str());
    }
}

fn c_264_parts_of_a_disconnect_message() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.send_part(|message| {
            message.health = Some(messages::health(false, "Supervisor is shutdown"));
            messages::goodbye(message);
        });
        server.wait_for_agent("the final report", agent.uid, |agent| {
            agent["state"] == "disconnected" && agent["health"]["status"] == "Supervisor is shutdown"
        });
    }
}

fn c_265_lost_connection() {
    let server = server::shared();
    let mut ws = Ws::open(server.opamp_addr, crate::server::Server::PATH);
    let uids = [messages::uid(), messages::uid(), messages::uid()];
    for uid in uids {
        introduce(&mut ws, uid, "shared");
    }
    for uid in uids {
        wait_for_state(&server, uid, "connected");
    }
    drop(ws);
    for uid in uids {
        wait_for_state(&server, uid, "disconnected");
    }
}

fn c_266_late_end_of_old_connection() {
    let server = server::shared();
    let mut first = Agent::introduced(&server, Via::WebSocket);
    let mut second = Agent::with_uid(&server, Via::WebSocket, first.uid, first.label.clone());
    second.sequence = first.sequence;
    assert_eq!(second.send_heartbeat().error_response, None);
    // the server may have closed the first connection already
    first.ws().try_send(0x88, &1000_u16.to_be_bytes());
    first.end();
    drop(first);
    let hash = server.assign_yaml(&second.label, "a: 1\n");
    assert_eq!(second.offer().config_hash, hash, "the second connection is served");
    wait_for_state(&server, second.uid, "connected");
    assert_eq!(second.send_heartbeat().flags, 0);
}

fn c_267_message_after_disconnect() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.send_part(messages::goodbye);
        wait_for_state(&server, agent.uid, "disconnected");
        let reply = agent.send_heartbeat();
        assert_eq!((reply.error_response, reply.flags), (None, 0), "{via:?}");
        wait_for_state(&server, agent.uid, "connected");
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        assert_eq!(agent.offer().config_hash, hash, "{via:?}: it is served again");
    }
}

fn c_272_half_open_reconnect() {
    let server = server::shared();
    for with_report in [false, true] {
        let first = Agent::introduced(&server, Via::WebSocket);
        // the first connection stays open but is silent
        let mut second = Agent::with_uid(&server, Via::WebSocket, first.uid, first.label.clone());
        second.sequence = first.sequence;
        let mut replies = if with_report {
            second.sequence = 0;
            vec![second.hello()]
        } else {
            vec![second.send_heartbeat()]
        };
        let hash = server.assign_yaml(&second.label, "a: 1\n");
        assert_eq!(second.offer().config_hash, hash, "pushes use the new connection");
        replies.extend(second.send_heartbeats(3));
        for reply in replies {
            assert_eq!((reply.error_response, reply.flags), (None, 0));
            assert_eq!(reply.agent_identification, None, "the agent keeps its UID");
        }
        wait_for_state(&server, second.uid, "connected");
        assert_eq!(first.offers_seen, 0);
    }
}

fn c_277_shared_socket() {
    let server = server::shared();
    let mut ws = Ws::open(server.opamp_addr, crate::server::Server::PATH);
    let label = messages::name();
    let special_label = messages::name();
    let uids: Vec<_> = (0..100).map(|_| messages::uid()).collect();
    for (index, uid) in uids.iter().enumerate() {
        introduce(&mut ws, *uid, if index == 42 { &special_label } else { &label });
    }
    wait_for_state(&server, uids[99], "connected");
    let common_hash = server.assign_yaml(&label, "all: 1\n");
    let special_hash = server.assign_yaml(&special_label, "one: 1\n");
    let mut offered = std::collections::BTreeMap::new();
    while offered.len() < uids.len() {
        let message = ws.message();
        let uid = uuid::Uuid::from_slice(&message.instance_uid).unwrap();
        let hash = message.remote_config.unwrap().config_hash;
        assert!(offered.insert(uid, hash).is_none(), "one offer for each agent");
    }
    for (index, uid) in uids.iter().enumerate() {
        let expected = if index == 42 { &special_hash } else { &common_hash };
        assert_eq!(offered[uid], expected, "agent {index} gets its own configuration");
    }
}

fn c_278_sequence_numbers_on_a_shared_socket() {
    let server = server::shared();
    let mut ws = Ws::open(server.opamp_addr, crate::server::Server::PATH);
    let uids = [messages::uid(), messages::uid(), messages::uid()];
    for uid in uids {
        introduce(&mut ws, uid, "shared");
    }
    let mut request = |uid: uuid::Uuid, number| {
        ws.send_body(&messages::bare(uid, number).encode_to_vec());
        let reply = ws.message();
        assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
        messages::requests_full_state(&reply)
    };
    for number in 1..=10 {
        for uid in uids {
            assert!(!request(uid, number));
        }
    }
    assert!(request(uids[1], 20), "this agent has a gap");
    assert!(!request(uids[0], 11) && !request(uids[2], 11), "the other agents have no gap");
}

fn c_279_disconnect_on_a_shared_socket() {
    let server = server::shared();
    let mut ws = Ws::open(server.opamp_addr, crate::server::Server::PATH);
    let uids = [messages::uid(), messages::uid(), messages::uid()];
    for uid in uids {
        introduce(&mut ws, uid, "shared");
    }
    let mut message = messages::bare(uids[1], 1);
    messages::goodbye(&mut message);
    ws.send_body(&message.encode_to_vec());
    ws.message();
    wait_for_state(&server, uids[1], "disconnected");
    for uid in [uids[0], uids[2]] {
        ws.send_body(&messages::bare(uid, 1).encode_to_vec());
        assert_eq!(ws.message().instance_uid, uid.as_bytes()[..]);
        wait_for_state(&server, uid, "connected");
    }
}

fn c_280_moving_between_transports() {
    let server = server::shared();
    for (from, to) in [(Via::WebSocket, Via::Http), (Via::Http, Via::WebSocket)] {
        let first = Agent::introduced(&server, from);
        let mut second = Agent::with_uid(&server, to, first.uid, first.label.clone());
        second.sequence = first.sequence;
        let reply = second.send_heartbeat();
        assert_eq!((reply.error_response, reply.agent_identification), (None, None));
        let name = if to == Via::Http { "http" } else { "websocket" };
        server.wait_for_agent("the transport", second.uid, |agent| {
            agent["transport"] == name && agent["state"] == "connected"
        });
        let hash = server.assign_yaml(&second.label, "a: 1\n");
        assert_eq!(second.offer().config_hash, hash, "{from:?} to {to:?}");
    }
}
