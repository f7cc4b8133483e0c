//! Clients that consume resources without sending a complete message.
//!
//! A limit closes each kind of connection and counts it, memory use is bounded, and other agents are served.

use std::net::TcpStream;
use std::time::Duration;

use prost::Message;

use crate::agent::{Agent, PROTOBUF, Via};
use crate::bomb;
use crate::deadline::{Latencies, Stopwatch, pause, until_true};
use crate::http::{self, Http};
use crate::server::{self, Server};
use crate::ws::{self, BINARY, CLOSE, CONTINUATION, UPGRADE, Ws};

/// The tests by name.
pub(crate) const FLOODS: &[(&str, fn())] = &[
    ("silent_connections_make_room", silent_connections_make_room),
    ("silent_operators_make_room", silent_operators_make_room),
    ("dripping_headers_are_cut", dripping_headers_are_cut),
    ("dripping_bodies_are_cut", dripping_bodies_are_cut),
    ("message_without_end_is_cut", message_without_end_is_cut),
    ("unread_answers_are_given_up", unread_answers_are_given_up),
    (
        "unread_answers_to_operators_are_given_up",
        unread_answers_to_operators_are_given_up,
    ),
];

/// Returns how many connections of a listener the server has closed for a reason.
fn closed_connections(server: &Server, listener: &str, reason: &str) -> f64 {
    server.metric(&format!(
        "ampora_connections_cut_total{{listener=\"{listener}\",reason=\"{reason}\"}}"
    ))
}

fn silent_connections_make_room() {
    const SILENT: usize = 4096;
    const MORE: usize = 200;
    let server = Server::start(&["opamp.request_timeout_seconds=3"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let memory = server.peak_memory();
    let mut silent = Vec::new();
    for number in 0..SILENT + MORE {
        silent.push(TcpStream::connect(server.opamp).expect("a connection"));
        if number % 500 == 0 {
            assert_eq!(
                bystander.send_heartbeat().error_response,
                None,
                "other agents are served"
            );
        }
    }
    // a client that sends a request immediately is served, over both transports
    for via in crate::agent::BOTH {
        assert_eq!(Agent::new(&server, via).hello().error_response, None);
    }
    until_true("all silent connections are closed", || {
        let all = closed_connections(&server, "opamp", "silent")
            + closed_connections(&server, "opamp", "overloaded");
        all >= (SILENT + MORE) as f64
    });
    let grown = server.peak_memory().saturating_sub(memory);
    assert!(grown < 64 * 1024 * 1024, "{grown} bytes");
    drop(silent);
}

fn silent_operators_make_room() {
    const SLOTS: usize = 2048;
    let server = Server::start(&[]);
    let memory = server.peak_memory();
    let silent: Vec<_> = (0..SLOTS + 100)
        .map(|_| TcpStream::connect(server.admin).expect("a connection"))
        .collect();
    let mut latencies = Latencies::default();
    for _ in 0..10 {
        let since = Stopwatch::now();
        assert_eq!(
            server.request_anonymously("GET", "/health/ready").status,
            200
        );
        latencies.record(since.elapsed());
        latencies.assert_at_most_one_reaches(Duration::from_secs(5));
    }
    assert!(closed_connections(&server, "admin", "overloaded") >= 100.0);
    let grown = server.peak_memory().saturating_sub(memory);
    assert!(grown < SLOTS as u64 * 32 * 1024, "{grown} bytes");
    drop(silent);
}

fn dripping_headers_are_cut() {
    let server = Server::start(&["opamp.request_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let head = http::head("GET", Server::PATH, &UPGRADE);
    for (listener, address) in [("opamp", server.opamp), ("admin", server.admin)] {
        let before = closed_connections(&server, listener, "silent");
        let mut drips: Vec<_> = (0..50).map(|_| Http::connect(address)).collect();
        let mut sent = 0;
        until_true("all connections are closed", || {
            assert_eq!(
                bystander.send_heartbeat().error_response,
                None,
                "other agents are served"
            );
            assert_eq!(
                server.request_anonymously("GET", "/health/live").status,
                200
            );
            // a header that never ends after a valid request line
            let byte = head.get(sent).copied().unwrap_or(b'x');
            sent += 1;
            drips.retain_mut(|http| http.try_send(&[byte]));
            drips.is_empty()
        });
        until_true("a count", || {
            closed_connections(&server, listener, "silent") >= before + 50.0
        });
    }
}

fn dripping_bodies_are_cut() {
    let server = Server::start(&["opamp.body_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let (before, memory) = (server.rejected("malformed"), server.peak_memory());
    let bomb = bomb::gzip(3);
    let mut drips: Vec<_> = (0..60)
        .map(|number| {
            let mut headers = vec![PROTOBUF, ("Transfer-Encoding", "chunked")];
            if number % 2 == 0 {
                headers.push(("Content-Encoding", "gzip"));
            }
            let mut http = Http::connect(server.opamp);
            http.send(&[http::head("POST", Server::PATH, &headers), b"\r\n".to_vec()].concat());
            http
        })
        .collect();
    let mut timeout_responses = 0;
    let since = Stopwatch::now();
    let mut sent = 0;
    while since.elapsed().as_secs() < 3 && sent + 10 < bomb.len() {
        assert_eq!(
            bystander.send_heartbeat().error_response,
            None,
            "other agents are served"
        );
        let chunk = [b"a\r\n".as_slice(), &bomb[sent..sent + 10], b"\r\n"].concat();
        sent += 10;
        for http in &mut drips {
            http.try_send(&chunk);
        }
        pause();
    }
    for http in &mut drips {
        // the response may be lost together with data in transit
        timeout_responses += usize::from(
            http.try_response()
                .is_some_and(|response| response.status == 408),
        );
    }
    assert!(
        timeout_responses > 30,
        "{timeout_responses} of 60 heard why"
    );
    until_true("a count", || server.rejected("malformed") >= before + 60.0);
    let grown = server.peak_memory().saturating_sub(memory);
    assert!(grown < 32 * 1024 * 1024, "{grown} bytes");
}

fn message_without_end_is_cut() {
    let server = server::with_short_timeouts();
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let before = server.rejected("malformed");
    let mut ws = Ws::open(server.opamp, Server::PATH);
    std::thread::scope(|scope| {
        // empty fragments, so that the message never reaches the size limit
        let flood = scope.spawn(|| {
            let mut sent = 1_u64;
            ws.try_send(BINARY, &[]);
            while ws.try_send(CONTINUATION, &[]) {
                sent += 1;
            }
            sent
        });
        let mut latencies = Latencies::default();
        until_true("the cut", || {
            let since = Stopwatch::now();
            assert_eq!(
                bystander.send_heartbeat().error_response,
                None,
                "other agents are served"
            );
            latencies.record(since.elapsed());
            latencies.assert_at_most_one_reaches(Duration::from_secs(2));
            flood.is_finished()
        });
        latencies.assert_progress();
        assert!(flood.join().expect("no sender panics") > 1_000);
    });
    // the Close frame may be lost together with bytes in transit
    while let Some(frame) = ws.frame() {
        assert!(
            frame.opcode != CLOSE || ws::code(&frame) == 1008,
            "{frame:?}"
        );
    }
    until_true("a count", || server.rejected("malformed") > before);
}

fn unread_answers_are_given_up() {
    let server = Server::start(&["opamp.write_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign(&agent.label, &[("", "text/plain", &vec![b'#'; 900_000])]);
    agent.wait_for_desired(&hash);
    let memory = server.peak_memory();
    let body = agent.message().encode_to_vec();
    let length = body.len().to_string();
    let headers = [PROTOBUF, ("Content-Length", length.as_str())];
    let poll = [
        http::head("POST", Server::PATH, &headers),
        b"\r\n".to_vec(),
        body,
    ]
    .concat();
    // repeated copies of a poll: each response contains the whole offer, and none is read
    let mut http = Http::connect(server.opamp);
    http.send(&poll.repeat(60));
    until_true("the cut", || {
        assert_eq!(
            bystander.send_heartbeat().error_response,
            None,
            "other agents are served"
        );
        closed_connections(&server, "opamp", "unread") >= 1.0
    });
    let grown = server.peak_memory().saturating_sub(memory);
    assert!(grown < 32 * 1024 * 1024, "{grown} bytes");
}

fn unread_answers_to_operators_are_given_up() {
    let server = Server::start(&[]);
    let memory = server.peak_memory();
    let request = [
        http::head("GET", "/api/v1/openapi.json", &[]),
        b"\r\n".to_vec(),
    ]
    .concat();
    let mut greedy: Vec<_> = (0..3).map(|_| Http::connect(server.admin)).collect();
    for http in &mut greedy {
        http.stream.set_nonblocking(true).expect("nonblocking");
        // send as much as the server accepts
        while http.try_send(&request.repeat(100)) {}
    }
    until_true("the cuts", || {
        closed_connections(&server, "admin", "unread") >= 3.0
    });
    let grown = server.peak_memory().saturating_sub(memory);
    assert!(grown < 64 * 1024 * 1024, "{grown} bytes");
}
