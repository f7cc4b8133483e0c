//! W. Malformed and repeated messages.

use std::time::Duration;

use ampora_test_kit::{Stopwatch, pause};
use prost::Message;

use crate::agent::{Agent, BOTH, PROTOBUF, Via, read};
use crate::deadline::Latencies;
use crate::http;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{BINARY, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(291, "MUST", "A malformed message is answered with BadRequest.", c_291_malformed_message),
    row!(292, "SHOULD", "The error message describes the problem.", c_292_error_message_describes_the_problem),
    row!(293, "derived", "Over plain HTTP, the response has status 200 and contains the error.", c_293_error_in_a_200),
    row!(
        294,
        "derived",
        "The reply contains the UID if it could be read, otherwise an empty one.",
        c_294_uid_where_it_could_be_read
    ),
    row!(295, "MUST", "Every repetition of a message is answered.", c_295_every_copy_is_answered),
    row!(296, "derived", "A repeated message has no second effect.", c_296_copies_have_no_effect),
    row!(297, "must", "Only the newest pending request of each kind is sent.", c_297_only_newest_request_is_sent),
    row!(
        298,
        "derived",
        "A client that keeps sending malformed messages is throttled. Other agents are not.",
        c_298_flood_of_malformed_input
    ),
    row!(
        299,
        "derived",
        "A malformed message of one agent does not affect others on the same connection.",
        c_299_others_on_the_socket
    ),
];

/// Returns bodies that are malformed in different ways.
fn malformed_bodies() -> Vec<Vec<u8>> {
    let uid = messages::uid();
    let uid_field = messages::field(1, uid.as_bytes());
    let mut bodies = vec![
        vec![0xFF; 40],
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        // a field whose length extends past the end of the message
        [&uid_field[..], &[0x1A, 0x7F, 1]].concat(),
        // a varint that never ends
        [&uid_field[..], &[0x10], &[0xFF; 11]].concat(),
        // health is encoded as a number
        [&uid_field[..], &[0x28, 1]].concat(),
        // field number 0
        [&uid_field[..], &[0x02, 0]].concat(),
        // a protobuf group without an end tag
        [&uid_field[..], &[0xA3, 0x06]].concat(),
    ];
    let bytes: [u8; 200] = ampora_base::entropy::bytes();
    bodies.push([&[0x07], &bytes[..]].concat());
    bodies
}

fn c_291_malformed_message() {
    let server = server::shared();
    for via in BOTH {
        let before = server.rejected_count("malformed");
        let mut agent = Agent::introduced(&server, via);
        let bodies = malformed_bodies();
        for body in &bodies {
            let reply = agent.request_bytes(body);
            assert!(messages::is_bad_request(&reply), "{via:?}: {body:?}: {reply:?}");
        }
        assert!(server.rejected_count("malformed") >= before + bodies.len() as f64);
        assert_eq!(agent.send_heartbeat().error_response, None, "the connection can still be used");
    }
}

fn c_292_error_message_describes_the_problem() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let text = |body: &[u8], agent: &mut Agent<'_>| agent.request_bytes(body).error_response.unwrap().error_message;
        let wrong_uid = text(&messages::field(1, b"short"), &mut agent);
        assert!(wrong_uid.contains("instance_uid"), "{wrong_uid}");
        let wrong_bytes = text(&[0xFF; 9], &mut agent);
        assert_ne!(wrong_uid, wrong_bytes);
        assert!(wrong_bytes.len() > 10, "{wrong_bytes}");
    }
}

fn c_293_error_in_a_200() {
    let server = server::shared();
    for body in malformed_bodies() {
        let response = http::once(server.opamp_addr, "POST", Server::PATH, &[PROTOBUF], &body);
        assert!(messages::is_bad_request(&read(&response)));
        assert_eq!(response.header("content-type"), Some("application/x-protobuf"));
    }
}

fn c_294_uid_where_it_could_be_read() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let body = [messages::field(1, agent.uid.as_bytes()), vec![0x1A, 0x7F]].concat();
        assert_eq!(agent.request_bytes(&body).instance_uid, agent.uid.as_bytes()[..]);
        assert!(agent.request_bytes(&[0xFF; 8]).instance_uid.is_empty(), "{via:?}");
    }
}

fn c_295_every_copy_is_answered() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let message = agent.message();
        for _ in 0..3 {
            let reply = agent.request(&message);
            assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
            assert_eq!(reply.error_response, None, "{via:?}");
        }
        assert!(agent.drain().is_empty());
    }
}

fn c_296_copies_have_no_effect() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        let hash = server.assign_yaml(&agent.label, "a: 1\n");
        assert_eq!(agent.offer().config_hash, hash);
        let mut message = agent.message();
        message.health = Some(messages::health(false, "once"));
        assert_eq!(agent.request(&message).flags, 0);
        let view = server.wait_for_agent("the report", agent.uid, |agent| agent["health"]["status"] == "once");
        for _ in 0..3 {
            let reply = agent.request(&message);
            assert_eq!((reply.flags, reply.remote_config), (0, None), "{via:?}: a copy is not a gap");
        }
        let after = server.wait_for_agent("the agent", agent.uid, |_| true);
        assert_eq!(view["health"], after["health"]);
        assert_eq!(view["last_change"], after["last_change"], "{via:?}");
        assert_eq!(agent.send_heartbeat().flags, 0, "the next message is accepted");
    }
}

fn c_297_only_newest_request_is_sent() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::introduced(&server, via);
        agent.send_part(messages::goodbye);
        server.wait_for_agent("goodbye", agent.uid, |agent| agent["state"] == "disconnected");
        let mut last = Vec::new();
        for change in 0..30 {
            last = server.assign_yaml(&agent.label, &format!("change: {change}\n"));
        }
        agent.reconnect();
        agent.send_heartbeat();
        assert_eq!(agent.offer().config_hash, last);
        agent.send_heartbeats(5);
        assert_eq!(agent.offers_seen, 1, "{via:?}");
    }
}

fn c_298_flood_of_malformed_input() {
    let server = server::shared();
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    std::thread::scope(|scope| {
        let flood = scope.spawn(|| {
            let mut ws = Ws::open(server.opamp_addr, Server::PATH);
            let since = Stopwatch::now();
            let mut sent = 0;
            while since.elapsed().as_secs() < 6 && ws.try_send(0x80 | BINARY, &[0xFF; 100]) {
                assert!(messages::is_bad_request(&ws.message()), "each message is answered");
                sent += 1;
            }
            sent
        });
        let mut latencies = Latencies::default();
        while !flood.is_finished() {
            let since = Stopwatch::now();
            assert_eq!(bystander.send_heartbeat().error_response, None);
            latencies.record(since.elapsed());
            latencies.assert_at_most_one_reaches(Duration::from_secs(2));
            pause();
        }
        latencies.assert_progress();
        let sent = flood.join().expect("no sender panics");
        assert!((10..100).contains(&sent), "{sent} answers in 6 s");
    });
}

fn c_299_others_on_the_socket() {
    let server = server::shared();
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    let (good, bad) = (messages::uid(), messages::uid());
    for number in 0..5 {
        ws.send_body(&[messages::field(1, bad.as_bytes()), vec![0x1A, 0x7F]].concat());
        let reply = ws.message();
        assert!(messages::is_bad_request(&reply));
        assert_eq!(reply.instance_uid, bad.as_bytes()[..], "the error is addressed to the right agent");
        let mut message = messages::bare(good, number);
        message.agent_description = (number == 0).then(|| messages::description(&[]));
        ws.send_body(&message.encode_to_vec());
        let reply = ws.message();
        assert_eq!(reply.instance_uid, good.as_bytes()[..]);
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
    assert!(!server.has_agent(bad));
}
