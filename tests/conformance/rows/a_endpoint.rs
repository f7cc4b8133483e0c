//! A. The endpoint for agents, and how the transport is selected.

use prost::Message;

use crate::AMPORA;
use crate::agent::{Agent, BOTH, PROTOBUF, Via, read};
use crate::http::{self, Http};
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::tls::{TlsServer, poll, upgrade};
use crate::ws::{UPGRADE, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(1, "SHOULD", "One endpoint serves WebSocket and plain HTTP.", c_001_both_transports),
    row!(2, "MAY", "The path is `/v1/opamp`, and can be another one.", c_002_path),
    row!(3, "SHOULD", "The port is 4320 by default.", c_003_default_port),
    row!(
        4,
        "SHOULD",
        "A request with the protobuf content type is a plain HTTP exchange. Any other is an upgrade or gets a 4xx status.",
        c_004_content_type_decides
    ),
    row!(5, "derived", "The content type may have parameters and any case.", c_005_content_type_variants),
    row!(
        6,
        "derived",
        "If a request has both upgrade headers and the protobuf content type, the content type decides.",
        c_006_both_at_once
    ),
    row!(
        7,
        "derived",
        "Over TLS, WebSocket needs HTTP/1.1 while plain clients may use h2.",
        c_007_protocols_inside_tls
    ),
    row!(8, "derived", "The server can listen with and without TLS.", c_008_plain_and_tls),
    row!(
        9,
        "derived",
        "Unknown paths and methods are answered with an HTTP status without delay.",
        c_009_unknown_paths_and_methods
    ),
];

fn c_001_both_transports() {
    let server = server::shared();
    for via in BOTH {
        let mut agent = Agent::new(&server, via);
        let reply = agent.hello();
        assert_eq!(reply.instance_uid, agent.uid.as_bytes()[..], "{via:?}");
        assert_eq!(messages::error(&reply), None);
        agent.wait_for_session();
    }
}

fn c_002_path() {
    let server = Server::start(&["opamp.path=/agents/here"]);
    assert!(Ws::try_open(server.opamp_addr, "/agents/here", &[]).is_ok());
    assert_eq!(Ws::try_open(server.opamp_addr, Server::PATH, &[]).err(), Some(404));
    let body = messages::bare(messages::uid(), 0).encode_to_vec();
    let post = |path| http::once(server.opamp_addr, "POST", path, &[PROTOBUF], &body).status;
    assert_eq!((post("/agents/here"), post(Server::PATH)), (200, 404));
    assert!(Ws::try_open(server::shared().opamp_addr, Server::PATH, &[]).is_ok());
}

fn c_003_default_port() {
    let directory = tempfile::TempDir::new().unwrap();
    let output = AMPORA.command(directory.path()).args(["serve", "--check"]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("127.0.0.1:4320"), "{text}");
}

fn c_004_content_type_decides() {
    let server = server::shared();
    let body = messages::bare(messages::uid(), 0).encode_to_vec();
    let plain = http::once(server.opamp_addr, "POST", Server::PATH, &[PROTOBUF], &body);
    assert!(messages::error(&read(&plain)).is_none());
    assert!(Ws::try_open(server.opamp_addr, Server::PATH, &[]).is_ok());
    for headers in [&[][..], &[("Content-Type", "application/json")][..]] {
        let refused = http::once(server.opamp_addr, "POST", Server::PATH, headers, &body);
        assert!((400..500).contains(&refused.status), "{refused:?}");
    }
}

fn c_005_content_type_variants() {
    let server = server::shared();
    for variant in [
        "application/x-protobuf; charset=utf-8",
        "Application/X-Protobuf",
        "application/x-protobuf;proto=opamp.proto.v1.AgentToServer",
    ] {
        let body = messages::bare(messages::uid(), 0).encode_to_vec();
        let headers = [("content-type", variant)];
        let reply = read(&http::once(server.opamp_addr, "POST", Server::PATH, &headers, &body));
        assert!(messages::error(&reply).is_none(), "{variant}");
    }
}

fn c_006_both_at_once() {
    let server = server::shared();
    let uid = messages::uid();
    let body = messages::bare(uid, 0).encode_to_vec();
    let headers = [&UPGRADE[..], &[PROTOBUF]].concat();
    for _ in 0..3 {
        let reply = read(&http::once(server.opamp_addr, "POST", Server::PATH, &headers, &body));
        assert_eq!(reply.instance_uid, uid.as_bytes()[..]);
        let get_response = http::once(server.opamp_addr, "GET", Server::PATH, &headers, b"");
        assert_eq!(get_response.status, 405, "the content type selects plain HTTP, which requires POST");
    }
}

fn c_007_protocols_inside_tls() {
    let secure = TlsServer::start(&[]);
    for (offered, negotiated) in
        [(&[][..], None), (&["http/1.1"], Some("http/1.1")), (&["spdy/1", "http/1.1"], Some("http/1.1"))]
    {
        assert_eq!(secure.open(offered).as_deref(), negotiated, "the protocol negotiated for a WebSocket");
    }
    let response = secure.poll_by_h2(&messages::bare(messages::uid(), 0).encode_to_vec());
    assert!(messages::error(&response).is_none());
    let (negotiated, _) =
        secure.send_body(&["h2", "http/1.1"], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", |received| !received.is_empty());
    assert_eq!(negotiated.as_deref(), Some("h2"));
}

fn c_008_plain_and_tls() {
    let (plain, secure) = (server::shared(), TlsServer::start(&[]));
    let has_full_head = |response: &[u8]| response.windows(4).any(|end| end == b"\r\n\r\n");
    for (request, status_line) in
        [(upgrade(), "HTTP/1.1 101 "), (poll(&messages::bare(messages::uid(), 0).encode_to_vec()), "HTTP/1.1 200 ")]
    {
        let mut http = Http::connect(plain.opamp_addr);
        http.send(&request);
        let (status, _) = http.try_head().unwrap();
        assert!(status_line.contains(&format!(" {status} ")), "{status}");
        let (_, response) = secure.send_body(&[], &request, has_full_head);
        assert!(response.starts_with(status_line.as_bytes()), "{status_line}");
    }
}

fn c_009_unknown_paths_and_methods() {
    let server = server::shared();
    let status = |method, path| {
        let mut http = Http::connect(server.opamp_addr);
        http.request(method, path, &[], b"");
        http.response().status
    };
    for method in ["PUT", "DELETE", "PATCH", "OPTIONS"] {
        let status = status(method, Server::PATH);
        assert!((400..500).contains(&status), "{method}: {status}");
    }
    assert!((400..500).contains(&status("GET", Server::PATH)));
    for path in ["/", "/v1/opamp/more", "/v1", "/v1/opampx", "/metrics", "/api/v1/agents"] {
        assert_eq!(status("POST", path), 404, "{path}");
        assert_eq!(status("GET", path), 404, "{path}");
    }
    let mut agent = Agent::new(&server, Via::Http);
    assert!(messages::error(&agent.hello()).is_none());
}
