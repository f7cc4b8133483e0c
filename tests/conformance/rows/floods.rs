//! Clients that tie up resources by never completing a request or never reading the response.
//!
//! The server must close and count such connections, keep its memory use bounded, and continue to serve other agents.

use std::net::TcpStream;
use std::time::Duration;

use ampora_test_kit::{Stopwatch, eventually, pause};
use prost::Message;

use crate::agent::{Agent, PROTOBUF, Via};
use crate::bomb;
use crate::deadline::{Latencies, until};
use crate::http::{self, Http};
use crate::server::{self, Server};
use crate::ws::{self, BINARY, CLOSE, CONTINUATION, UPGRADE, Ws};

/// The tests by name.
pub(crate) const FLOOD_TESTS: &[(&str, fn())] = &[
    ("silent_agent_connections_are_evicted", silent_agent_connections_are_evicted),
    ("silent_admin_connections_are_evicted", silent_admin_connections_are_evicted),
    ("slow_headers_time_out", slow_headers_time_out),
    ("slow_bodies_time_out", slow_bodies_time_out),
    ("an_endless_message_times_out", an_endless_message_times_out),
    ("unread_poll_responses_time_out", unread_poll_responses_time_out),
    ("unread_admin_responses_time_out", unread_admin_responses_time_out),
];

/// Returns how many connections of a listener the server has closed for the given reason.
fn closed_connections(server: &Server, listener: &str, reason: &str) -> f64 {
    server.metric(&format!("ampora_connections_cut_total{{listener=\"{listener}\",reason=\"{reason}\"}}"))
}

fn silent_agent_connections_are_evicted() {
    const SLOTS: usize = 4096;
    const EXCESS: usize = 200;
    let server = Server::start(&["opamp.request_timeout_seconds=3"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let initial_peak = server.peak_memory();
    let mut silent = Vec::new();
    for number in 0..SLOTS + EXCESS {
        silent.push(TcpStream::connect(server.opamp_addr).unwrap());
        if number % 500 == 0 {
            assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
        }
    }
    // a client that sends a request immediately is served, over both transports
    for via in crate::agent::BOTH {
        assert_eq!(Agent::new(&server, via).hello().error_response, None);
    }
    until("all silent connections are closed", || {
        let closed =
            closed_connections(&server, "opamp", "silent") + closed_connections(&server, "opamp", "overloaded");
        closed >= (SLOTS + EXCESS) as f64
    });
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 64 * 1024 * 1024, "{growth} bytes");
    drop(silent);
}

fn silent_admin_connections_are_evicted() {
    const SLOTS: usize = 2048;
    let server = Server::start(&[]);
    let initial_peak = server.peak_memory();
    let silent: Vec<_> = (0..SLOTS + 100).map(|_| TcpStream::connect(server.admin_addr).unwrap()).collect();
    let mut latencies = Latencies::default();
    for _ in 0..10 {
        let since = Stopwatch::now();
        assert_eq!(server.request_anonymously("GET", "/health/ready").status, 200);
        latencies.record(since.elapsed());
        latencies.assert_at_most_one_reaches(Duration::from_secs(5));
    }
    assert!(closed_connections(&server, "admin", "overloaded") >= 100.0);
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < SLOTS as u64 * 32 * 1024, "{growth} bytes");
    drop(silent);
}

fn slow_headers_time_out() {
    let server = Server::start(&["opamp.request_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let head = http::head("GET", Server::PATH, &UPGRADE);
    for (listener, address) in [("opamp", server.opamp_addr), ("admin", server.admin_addr)] {
        let before = closed_connections(&server, listener, "silent");
        let mut slow_clients: Vec<_> = (0..50).map(|_| Http::connect(address)).collect();
        let mut sent = 0;
        until("all connections are closed", || {
            assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
            assert_eq!(server.request_anonymously("GET", "/health/live").status, 200);
            // send a valid request line and then an endless header, one byte at a time
            let byte = head.get(sent).copied().unwrap_or(b'x');
            sent += 1;
            slow_clients.retain_mut(|http| http.try_send(&[byte]));
            slow_clients.is_empty()
        });
        until("the metric", || closed_connections(&server, listener, "silent") >= before + 50.0);
    }
}

fn slow_bodies_time_out() {
    let server = Server::start(&["opamp.body_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let (before, initial_peak) = (server.rejected_count("malformed"), server.peak_memory());
    let bomb = bomb::gzip(3);
    let mut slow_clients: Vec<_> = (0..60)
        .map(|number| {
            let mut headers = vec![PROTOBUF, ("Transfer-Encoding", "chunked")];
            if number % 2 == 0 {
                headers.push(("Content-Encoding", "gzip"));
            }
            let mut http = Http::connect(server.opamp_addr);
            http.send(&[http::head("POST", Server::PATH, &headers), b"\r\n".to_vec()].concat());
            http
        })
        .collect();
    let mut timeout_responses = 0;
    let since = Stopwatch::now();
    let mut sent = 0;
    while since.elapsed().as_secs() < 3 && sent + 10 < bomb.len() {
        assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
        let chunk = [b"a\r\n".as_slice(), &bomb[sent..sent + 10], b"\r\n"].concat();
        sent += 10;
        for http in &mut slow_clients {
            http.try_send(&chunk);
        }
        pause();
    }
    for http in &mut slow_clients {
        // the response may be lost together with data in transit
        timeout_responses += usize::from(http.try_response().is_some_and(|response| response.status == 408));
    }
    assert!(timeout_responses > 30, "{timeout_responses} of 60 clients received 408");
    until("the metric", || server.rejected_count("malformed") >= before + 60.0);
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 32 * 1024 * 1024, "{growth} bytes");
}

fn an_endless_message_times_out() {
    let server = server::with_short_timeouts();
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let before = server.rejected_count("malformed");
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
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
        until("the connection is closed", || {
            let since = Stopwatch::now();
            assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
            latencies.record(since.elapsed());
            latencies.assert_at_most_one_reaches(Duration::from_secs(2));
            flood.is_finished()
        });
        latencies.assert_progress();
        assert!(flood.join().expect("no sender panics") > 1_000);
    });
    // the Close frame may be lost together with bytes in transit
    while let Some(frame) = ws.frame() {
        assert!(frame.opcode != CLOSE || ws::close_code(&frame) == 1008, "{frame:?}");
    }
    until("the metric", || server.rejected_count("malformed") > before);
}

fn unread_poll_responses_time_out() {
    let server = Server::start(&["opamp.write_timeout_seconds=1"]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign_files(&agent.label, &[("", "application/octet-stream", &vec![0xff; 900_000])]);
    agent.wait_for_desired(&hash);
    let initial_peak = server.peak_memory();
    let body = agent.message().encode_to_vec();
    let length = body.len().to_string();
    let headers = [PROTOBUF, ("Content-Length", length.as_str())];
    let poll = [http::head("POST", Server::PATH, &headers), b"\r\n".to_vec(), body].concat();
    // repeated copies of a poll: each response contains the whole offer, and none is read
    let mut http = Http::connect(server.opamp_addr);
    http.send(&poll.repeat(60));
    until("the connection is closed", || {
        assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
        closed_connections(&server, "opamp", "unread") >= 1.0
    });
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 32 * 1024 * 1024, "{growth} bytes");
}

fn unread_admin_responses_time_out() {
    let server = Server::start(&[]);
    let initial_peak = server.peak_memory();
    let request = [http::head("GET", "/api/v1/openapi.json", &[]), b"\r\n".to_vec()].concat();
    let mut clients: Vec<_> = (0..3).map(|_| Http::connect(server.admin_addr)).collect();
    for http in &mut clients {
        http.stream.set_nonblocking(true).unwrap();
        // send as much as the server accepts
        while http.try_send(&request.repeat(100)) {}
    }
    // The server must first fill the buffers of the connections, and then waits for ten seconds.
    eventually("the connections are closed", || closed_connections(&server, "admin", "unread") >= 3.0);
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 64 * 1024 * 1024, "{growth} bytes");
}
