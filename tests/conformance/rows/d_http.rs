//! D. Plain HTTP: each request (a poll) gets one reply, and no state depends on the TCP connection.

use ampora_test_kit::Stopwatch;
use prost::Message;

use crate::agent::{Agent, Link, PROTOBUF, Via, exchange, read};
use crate::http::{self, Http};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(
        36,
        "MUST",
        "A POST carries one message without a header, and so does the response.",
        c_036_body_without_header
    ),
    row!(37, "derived", "Every request is answered with exactly 200 and a body.", c_037_always_200),
    row!(38, "derived", "The response has the protobuf content type.", c_038_content_type),
    row!(44, "derived", "The UID header is optional.", c_044_uid_header),
    row!(45, "derived", "A UID header that differs from the body is ignored.", c_045_mismatched_uid_header),
    row!(
        46,
        "derived",
        "A poll with only a UID receives the server's pending requests. Omitted capabilities are unchanged.",
        c_046_bare_poll
    ),
    row!(
        47,
        "derived",
        "The next response contains the server's pending requests, but only the newest of each kind.",
        c_047_only_newest_request_is_sent
    ),
    row!(48, "derived", "A client may send the next request immediately after a response.", c_048_back_to_back),
    row!(
        49,
        "derived",
        "Overlapping requests of one agent are answered one after the other.",
        c_049_overlapping_requests
    ),
    row!(50, "derived", "State belongs to the agent, not to the TCP connection.", c_050_new_connection_each_time),
    row!(51, "derived", "Polls may reach any node.", c_051_polls_to_any_node),
    row!(52, "derived", "Requests are answered promptly, without long polling.", c_052_prompt_answers),
    row!(
        53,
        "derived",
        "`Expect: 100-continue` and chunked bodies are accepted.",
        c_053_expect_continue_and_chunked_body
    ),
    row!(54, "derived", "A POST is never redirected in a way that turns it into a GET.", c_054_no_redirects),
];

fn post(server: &Server, headers: &[(&str, &str)], body: &[u8]) -> http::Response {
    let headers = [&[PROTOBUF], headers].concat();
    http::once(server.opamp_addr, "POST", Server::PATH, &headers, body)
}

fn c_036_body_without_header() {
    let server = server::shared();
    let uid = messages::uid();
    let response = post(&server, &[], &messages::bare(uid, 0).encode_to_vec());
    assert_eq!(response.body[..2], [0x0A, 16], "field 1, 16 bytes");
    assert_eq!(read(&response).instance_uid, uid.as_bytes()[..]);
}

fn c_037_always_200() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    for _ in 0..3 {
        let body = agent.message().encode_to_vec();
        let response = post(&server, &[], &body);
        assert_eq!(response.status, 200);
        assert!(!response.body.is_empty(), "an empty reply has a body, too");
    }
    assert_eq!(post(&server, &[], b"nonsense").status, 200);
    assert_eq!(post(&server, &[], b"").status, 200);
}

fn c_038_content_type() {
    let server = server::shared();
    for body in [messages::bare(messages::uid(), 0).encode_to_vec(), b"nonsense".to_vec()] {
        let response = post(&server, &[], &body);
        assert_eq!(response.header("content-type"), Some("application/x-protobuf"));
    }
}

fn c_044_uid_header() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    let uid = agent.uid.to_string();
    for headers in [&[][..], &[("OpAMP-Instance-UID", uid.as_str())]] {
        let body = agent.message().encode_to_vec();
        let reply = read(&post(&server, headers, &body));
        assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
}

fn c_045_mismatched_uid_header() {
    let server = server::shared();
    let mut a = Agent::introduced(&server, Via::Http);
    let mut b = Agent::introduced(&server, Via::Http);
    let before = server.wait_for_agent("b", b.uid, |_| true);
    for header in [b.uid.to_string(), "no uuid".to_owned(), String::new()] {
        let mut message = a.message();
        message.health = Some(messages::health(false, "from a"));
        let headers = [("OpAMP-Instance-UID", header.as_str())];
        let reply = read(&post(&server, &headers, &message.encode_to_vec()));
        assert_eq!(reply.instance_uid, a.uid.as_bytes()[..], "{header}");
        assert_eq!(reply.error_response, None);
    }
    server.wait_for_agent("a's health", a.uid, |agent| agent["health"]["status"] == "from a");
    let after = server.wait_for_agent("b", b.uid, |_| true);
    assert_eq!(before["health"], after["health"]);
    assert_eq!(before["last_seen"], after["last_seen"]);
    assert!(!messages::requests_full_state(&b.send_heartbeat()), "the sequence numbers of agent b are unchanged");
}

fn c_046_bare_poll() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign_yaml(&agent.label, "a: 1\n");
    agent.wait_for_desired(&hash);
    agent.capabilities = 0;
    assert_eq!(agent.offer().config_hash, hash);
    let view = server.wait_for_agent("the agent", agent.uid, |_| true);
    let names = view["capabilities"].as_array().unwrap();
    assert!(names.iter().any(|name| name == "AcceptsRemoteConfig"), "{view}");
}

fn c_047_only_newest_request_is_sent() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    server.assign_yaml(&agent.label, "change: 1\n");
    server.assign_yaml(&agent.label, "change: 2\n");
    let last = server.assign_yaml(&agent.label, "change: 3\n");
    agent.wait_for_desired(&last);
    // The session learns of an assignment slightly later than the REST API. A new report makes it catch up at once.
    agent.hello();
    assert_eq!(agent.offer().config_hash, last);
    let later = agent.send_heartbeats(5);
    assert!(later.iter().all(|reply| reply.remote_config.is_none()));
}

fn c_048_back_to_back() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    for reply in agent.send_heartbeats(100) {
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
    // several requests before the first response is read
    let bodies: Vec<_> = (0..10).map(|_| agent.message().encode_to_vec()).collect();
    let Link::Http(http) = &mut agent.link else { panic!("the agent should use plain HTTP") };
    for body in &bodies {
        http.request("POST", Server::PATH, &[PROTOBUF], body);
    }
    for _ in &bodies {
        let reply = read(&http.response());
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
}

fn c_049_overlapping_requests() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    for _ in 0..10 {
        let body = agent.message().encode_to_vec();
        let replies: Vec<_> = std::thread::scope(|scope| {
            let send_request = || scope.spawn(|| read(&post(&server, &[], &body)));
            let threads = [send_request(), send_request(), send_request()];
            threads.map(|thread| thread.join().unwrap()).to_vec()
        });
        for reply in replies {
            assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..]);
            assert_eq!((reply.error_response, reply.flags), (None, 0), "a repeated message is not a sequence gap");
        }
    }
    assert_eq!(agent.send_heartbeat().flags, 0);
}

fn c_050_new_connection_each_time() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    let fence = server.wait_for_agent("a fence", agent.uid, |_| true)["fence"].clone();
    for _ in 0..10 {
        agent.reconnect();
        let reply = agent.send_heartbeat();
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
    let view = server.wait_for_agent("the agent", agent.uid, |_| true);
    assert_eq!((&view["state"], &view["fence"]), (&"connected".into(), &fence));
}

fn c_051_polls_to_any_node() {
    let nodes = Server::start_pair(&[]);
    assert!((0..5).any(|_| polls_keep_one_session(&nodes)), "forwarded polls timed out in every attempt");
}

/// Polls both nodes alternately and checks that the agent keeps one session.
///
/// Returns false if a forwarded poll timed out, which happens on a busy machine and moves the session.
fn polls_keep_one_session(nodes: &[Server; 2]) -> bool {
    let claimed = "ampora_opamp_polls_forwarded_total{outcome=\"claimed\"}";
    let takeovers = || nodes.each_ref().map(|node| node.metric(claimed));
    let before = takeovers();
    let mut agent = Agent::introduced(&nodes[0], Via::Http);
    let hash = nodes[0].assign_yaml(&agent.label, "receivers: {a: }\n");
    agent.server = &nodes[1];
    agent.wait_for_desired(&hash);
    let uid = agent.uid;
    let session = |server: &Server| {
        let view = server.wait_for_agent("its session", uid, |view| view["owner_node"].is_u64());
        (view["owner_node"].clone(), view["fence"].clone())
    };
    let first_session = session(&nodes[1]);
    let mut replies = Vec::new();
    for round in 0..20 {
        agent.server = &nodes[1 - round % 2];
        agent.reconnect();
        replies.push(agent.send_heartbeat());
        if replies.len() == 10 {
            agent.apply_offer();
        }
    }
    if takeovers() != before {
        return false;
    }
    assert_eq!(agent.offers_seen, 1, "delivered once");
    let unexpected = replies.iter().filter(|reply| {
        messages::requests_full_state(reply) || messages::error(reply).is_some() || reply.agent_identification.is_some()
    });
    assert_eq!(unexpected.count(), 0, "{replies:?}");
    for server in nodes {
        assert_eq!(session(server), first_session, "one session");
    }
    true
}

fn c_052_prompt_answers() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    let mut latencies: Vec<_> = (0..100)
        .map(|_| {
            let since = Stopwatch::now();
            agent.send_heartbeat();
            since.elapsed()
        })
        .collect();
    latencies.sort();
    // percentiles tolerate one long stall of the machine and some responses that are slow under load
    assert!(latencies[50].as_millis() < 500, "{:?}", latencies[50]);
    assert!(latencies[98].as_secs() < 3, "{:?}", latencies[98]);
}

fn c_053_expect_continue_and_chunked_body() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::Http);
    let body = agent.message().encode_to_vec();
    let mut http = Http::connect(server.opamp_addr);
    let length = body.len().to_string();
    let headers = [PROTOBUF, ("Expect", "100-continue"), ("Content-Length", length.as_str())];
    http.send(&[http::head("POST", Server::PATH, &headers), b"\r\n".to_vec()].concat());
    assert_eq!(http.try_head().expect("a `100 Continue` response").0, 100);
    http.send(&body);
    assert_eq!(read(&http.response()).flags, 0);

    let body = agent.message().encode_to_vec();
    let headers = [PROTOBUF, ("Transfer-Encoding", "chunked")];
    let mut request = http::head("POST", Server::PATH, &headers);
    request.extend_from_slice(b"\r\n");
    for byte in &body {
        request.extend_from_slice(&[b"1\r\n", &[*byte][..], b"\r\n"].concat());
    }
    request.extend_from_slice(b"0\r\n\r\n");
    http.send(&request);
    assert_eq!(read(&http.response()).flags, 0);
    // the connection can still be used
    assert_eq!(exchange(&mut http, &agent.message().encode_to_vec()).flags, 0);
}

fn c_054_no_redirects() {
    let server = server::shared();
    let body = messages::bare(messages::uid(), 0).encode_to_vec();
    for path in [Server::PATH, "/v1/opamp/", "//v1/opamp", "/v1/../v1/opamp", "/V1/OPAMP", "/v1/opamp?x=1"] {
        let status = http::once(server.opamp_addr, "POST", path, &[PROTOBUF], &body).status;
        assert!(!(300..400).contains(&status), "{path}: {status}");
    }
}
