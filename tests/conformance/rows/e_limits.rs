//! E. The size limit of HTTP bodies in both directions.

use super::c_limits::{SMALL_LIMIT, message_of_size};
use super::d_encoding::gzip;
use crate::agent::{Agent, PROTOBUF, Via, read};
use crate::bomb;
use crate::deadline::until;
use crate::http::{self, Http};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    row!(
        55,
        "recommended",
        "A limit of exactly 64 MiB for bodies can be set, and other limits as well.",
        c_055_exact_limit
    ),
    row!(56, "MUST", "The limit also applies after decompression, and memory use stays bounded.", c_056_gzip_bomb),
    row!(57, "MUST", "A body above the limit is answered with 413.", c_057_status_413),
    row!(58, "derived", "A body above the limit is not read to its end.", c_058_endless_body),
    row!(59, "MUST", "A response above the limit is not sent, but the agent still gets a reply.", c_059_outbound_limit),
    row!(60, "SHOULD", "The discarded message is logged.", c_060_discarded_offer_is_recorded),
];

fn post(server: &Server, headers: &[(&str, &str)], body: &[u8]) -> http::Response {
    let headers = [&[PROTOBUF], headers].concat();
    http::once(server.opamp_addr, "POST", Server::PATH, &headers, body)
}

fn assert_exact_limit(server: &Server, limit: usize) {
    let uid = messages::uid();
    assert_eq!(read(&post(server, &[], &message_of_size(uid, 0, limit))).error_response, None);
    let mut http = Http::connect(server.opamp_addr);
    let length = (limit + 1).to_string();
    let headers = [PROTOBUF, ("Content-Length", length.as_str())];
    http.send(&[http::head("POST", Server::PATH, &headers), b"\r\n".to_vec()].concat());
    // the server may reject the request because of its `Content-Length`, before the body is sent
    http.try_send(&message_of_size(uid, 1, limit + 1));
    assert_eq!(http.response().status, 413);
}

fn c_055_exact_limit() {
    assert_exact_limit(&server::with_large_limit(), 64 * 1024 * 1024);
    assert_exact_limit(&server::shared(), 10 * 1024 * 1024);
    assert_exact_limit(&server::with_small_limit(), SMALL_LIMIT);
}

fn c_056_gzip_bomb() {
    let server = Server::start(&[]);
    let mut bystander = Agent::introduced(&server, Via::WebSocket);
    let initial_peak = server.peak_memory();
    // 5 MB that expand to 5 GiB
    let bomb = bomb::gzip(320);
    assert!(bomb.len() < 10 * 1024 * 1024, "{}", bomb.len());
    for _ in 0..3 {
        let mut http = Http::connect(server.opamp_addr);
        let length = bomb.len().to_string();
        let headers = [PROTOBUF, ("Content-Encoding", "gzip"), ("Content-Length", length.as_str())];
        http.send(&[http::head("POST", Server::PATH, &headers), b"\r\n".to_vec()].concat());
        http.try_send(&bomb);
        assert_eq!(http.response().status, 413);
    }
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 96 * 1024 * 1024, "{growth} bytes");
    assert!(server.rejected_count("oversize") >= 3.0, "each is counted");
    assert_eq!(bystander.send_heartbeat().error_response, None, "other agents are served");
    // a body whose decompressed size equals the limit is accepted
    let uid = messages::uid();
    let body = gzip(&message_of_size(uid, 0, 10 * 1024 * 1024));
    let reply = read(&post(&server, &[("Content-Encoding", "gzip")], &body));
    assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
}

fn c_057_status_413() {
    let server = server::with_small_limit();
    let before = server.rejected_count("oversize");
    let uid = messages::uid();
    let mut body = messages::field(1, uid.as_bytes());
    body.extend(messages::field(200, &vec![1; SMALL_LIMIT]));
    assert_eq!(post(&server, &[], &body).status, 413);
    assert_eq!(post(&server, &[("Content-Encoding", "gzip")], &gzip(&body)).status, 413);
    assert!(!server.has_agent(uid));
    until("the metric", || server.rejected_count("oversize") >= before + 2.0);
}

fn c_058_endless_body() {
    let server = server::with_small_limit();
    let initial_peak = server.peak_memory();
    let mut http = Http::connect(server.opamp_addr);
    let headers = [PROTOBUF, ("Transfer-Encoding", "chunked")];
    http.send(&[http::head("POST", Server::PATH, &headers), b"\r\n".to_vec()].concat());
    let chunk = [b"1000\r\n".as_slice(), &[7; 0x1000], b"\r\n"].concat();
    let mut bytes = 0_usize;
    while http.try_send(&chunk) {
        bytes += 0x1000;
        assert!(bytes < 256 * 1024 * 1024, "the server should have stopped reading the body");
    }
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 64 * 1024 * 1024, "{growth} bytes");
}

fn c_059_outbound_limit() {
    let server = server::with_small_limit();
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign_files(&agent.label, &[("", "text/plain", &[b'#'; 2 * SMALL_LIMIT])]);
    agent.wait_for_desired(&hash);
    for reply in agent.send_heartbeats(5) {
        assert_eq!((reply.error_response, reply.remote_config), (None, None));
    }
    let hash = server.assign_files(&agent.label, &[("", "text/plain", b"# small")]);
    assert_eq!(agent.offer().config_hash, hash);
}

fn c_060_discarded_offer_is_recorded() {
    let server = server::with_small_limit();
    let name = "ampora_opamp_offers_discarded_total{reason=\"oversize\"}";
    let before = server.metric(name);
    let mut agent = Agent::introduced(&server, Via::Http);
    let hash = server.assign_files(&agent.label, &[("", "text/plain", &[b'#'; 2 * SMALL_LIMIT])]);
    agent.wait_for_desired(&hash);
    until("the metric", || {
        agent.send_heartbeat();
        server.metric(name) > before
    });
}
