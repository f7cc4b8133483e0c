//! B. The order of messages on a WebSocket, extensions, and clients that do not read.

use prost::Message;

use crate::agent::{Agent, Via};
use crate::deadline::until;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{self, BINARY, CONTINUATION, End, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(22, "derived", "The server may send messages at any time, not only as replies.", c_022_full_duplex),
    row!(
        23,
        "derived",
        "Several messages may be in transit, and the server may push messages between replies.",
        c_023_several_messages_in_flight
    ),
    row!(24, "derived", "Messages of a connection are processed in order.", c_024_messages_are_processed_in_order),
    row!(25, "derived", "Messages are sent completely, one after the other.", c_025_messages_are_not_interleaved),
    row!(
        26,
        "derived",
        "Compression, if accepted, is accepted without context takeover on both sides.",
        c_026_compression_without_context_takeover
    ),
    row!(
        27,
        "derived",
        "Without negotiated compression, the server never sets RSV1 and rejects frames with it.",
        c_027_no_rsv1
    ),
    row!(
        28,
        "derived",
        "A client that stops reading is disconnected, without any effect on others.",
        c_028_client_that_stops_reading_is_disconnected
    ),
];

fn c_022_full_duplex() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    assert!(agent.drain().is_empty());
    let hash = server.assign_yaml(&agent.label, "receivers: {}\n");
    // the agent sends nothing, so the server pushes this message
    let push = agent.next();
    assert_eq!(push.remote_config.unwrap().config_hash, hash);

    // a large push must not disturb a message that the server has only partly received
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let message = ws::with_header(&agent.message().encode_to_vec());
    let (head, tail) = message.split_at(8);
    assert!(agent.ws().try_send(BINARY, head));
    server.assign_yaml(&agent.label, &format!("a: {}\n", "b".repeat(20_000)));
    agent.next_matching("the offer", |push| push.remote_config.is_some());
    agent.ws().send(CONTINUATION, tail);
    let reply = agent.next_matching("the reply", |reply| reply.remote_config.is_none());
    assert_eq!(reply.error_response, None);
}

fn c_023_several_messages_in_flight() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let hash = server.assign_yaml(&agent.label, "a: 1\n");
    for _ in 0..20 {
        let body = agent.message().encode_to_vec();
        agent.ws().send_body(&body);
    }
    let mut messages = Vec::new();
    until("20 replies and the offer", || {
        messages.push(agent.next());
        let offered = messages.iter().filter_map(|message| message.remote_config.as_ref());
        let offers = offered.filter(|offer| offer.config_hash == hash).count();
        // the offer is part of a reply or a separate message
        (messages.len() >= 20 && offers == 1).then_some(())
    });
    assert!((20..=21).contains(&messages.len()), "{}", messages.len());
    assert!(messages.iter().all(|message| message.error_response.is_none()));
    assert!(agent.drain().len() + messages.len() <= 21);
}

fn c_024_messages_are_processed_in_order() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    for _ in 0..51 {
        let body = agent.message().encode_to_vec();
        agent.ws().send_body(&body);
    }
    for _ in 0..51 {
        let reply = agent.next();
        assert!(!messages::requests_full_state(&reply), "no message was out of order");
    }
}

fn c_025_messages_are_not_interleaved() {
    let server = server::shared();
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    let label = messages::name();
    let uids: Vec<_> = (0..20).map(|_| messages::uid()).collect();
    for uid in &uids {
        let mut message = messages::bare(*uid, 0);
        message.capabilities = 0x3;
        message.agent_description = Some(messages::description(&[("conf", &label)]));
        ws.send_body(&message.encode_to_vec());
        assert_eq!(ws.message().error_response, None);
    }
    let body = vec![b'#'; 200_000];
    server.assign_files(&label, &[("", "text/plain", &body)]);
    for number in 1..=10 {
        for uid in &uids {
            ws.send_body(&messages::bare(*uid, number).encode_to_vec());
        }
    }
    // 20 offers of 200 kB between 200 replies: all messages can be decoded, and none is lost
    let (mut offers, mut messages) = (0, 0);
    while offers < 20 || messages < 200 {
        let message = ws.message();
        messages += 1;
        offers += usize::from(message.remote_config.is_some());
        assert!(uids.iter().any(|uid| message.instance_uid == uid.as_bytes()[..]));
    }
    assert_eq!(offers, 20);
}

fn c_026_compression_without_context_takeover() {
    let server = server::shared();
    let offers = [
        "permessage-deflate; server_no_context_takeover; client_no_context_takeover",
        "permessage-deflate",
        "x-unknown, permessage-deflate; client_max_window_bits",
    ];
    for offer in offers {
        let headers = [("Sec-WebSocket-Extensions", offer)];
        let ws = Ws::try_open(server.opamp_addr, Server::PATH, &headers).unwrap_or_else(|status| panic!("{status}"));
        let mut extensions = ws.response_headers.iter().filter(|(name, _)| name == "sec-websocket-extensions");
        let is_valid = extensions.all(|(_, value)| {
            value.contains("server_no_context_takeover") && value.contains("client_no_context_takeover")
        });
        assert!(is_valid, "{:?}", ws.response_headers);
    }
}

fn c_027_no_rsv1() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    server.assign_files(&agent.label, &[("", "text/plain", &vec![b' '; 100_000])]);
    // the offer would compress well; the `invariants` module checks that its frames have no RSV bits set
    agent.offer();
    let body = agent.message().encode_to_vec();
    agent.ws().try_send(0xC0 | BINARY, &body);
    assert_eq!(agent.end(), End::Close(1002));
}

fn c_028_client_that_stops_reading_is_disconnected() {
    const AGENTS: usize = 400;
    let server = Server::start(&["opamp.write_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    let label = messages::name();
    for _ in 0..AGENTS {
        let mut message = messages::bare(messages::uid(), 0);
        message.capabilities = 0x3;
        message.agent_description = Some(messages::description(&[("conf", &label)]));
        ws.send_body(&message.encode_to_vec());
        ws.message();
    }
    let sessions = "ampora_opamp_active_sessions{transport=\"websocket\"}";
    until("the sessions are counted", || server.metric(sessions) >= 2.0);
    let before = server.peak_memory();
    // the server pushes 24 MB, and the client stops reading
    server.assign_files(&label, &[("", "text/plain", &vec![b'#'; 60_000])]);
    until("the client is disconnected", || {
        assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
        server.metric(sessions) < 2.0
    });
    let growth = server.peak_memory().saturating_sub(before);
    assert!(growth < 32 * 1024 * 1024, "{growth} bytes for one slow peer");
    assert!(server.metric("ampora_opamp_sockets_closed_total{reason=\"slow_reader\"}") > 0.0);
    drop(ws);
}
