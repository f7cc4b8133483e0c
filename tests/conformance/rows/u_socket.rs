//! U. Opening, closing and refusing connections.

use std::time::Duration;

use ampora_test_kit::{Signal, Stopwatch};

use crate::agent::{Agent, Via};
use crate::http::Http;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{CLOSE, End, UPGRADE, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(268, "MUST", "The server closes a WebSocket with a Close frame that contains a code.", c_268_close_frame),
    row!(269, "derived", "A Close frame of the client is answered quickly.", c_269_close_is_answered),
    row!(270, "derived", "A shutdown closes every WebSocket with 1001 and finishes in time.", c_270_orderly_stop),
    row!(
        271,
        "derived",
        "A connection that cannot be served is rejected before the upgrade, with Retry-After.",
        c_271_refused_before_the_upgrade
    ),
    row!(281, "derived", "An upgrade is never redirected.", c_281_no_redirects),
];

/// Time limit for the server to answer a Close frame and close the TCP connection.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(2500);

fn c_268_close_frame() {
    let server = Server::start(&["node.drain_seconds=5"]);
    let mut going_away = Agent::introduced(&server, Via::WebSocket);
    let mut too_large = Ws::open(server.opamp_addr, Server::PATH);
    too_large.http.send(&[0x82, 0xFF, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(too_large.end(), End::Close(1009));
    server.process.signal(Signal::TERM);
    assert_eq!(going_away.end(), End::Close(1001));
    // the server closes the TCP connection once the client has answered the Close frame
    going_away.ws().send(CLOSE, &1001_u16.to_be_bytes());
    assert_eq!(going_away.end(), End::Dropped);
    assert!(server.process.wait_for_exit().success());
}

fn c_269_close_is_answered() {
    let server = server::shared();
    for payload in [&1000_u16.to_be_bytes()[..], &[], &[0x03, 0xE9, b'b', b'y', b'e']] {
        // try up to three times, because a stall of the machine may delay a response
        let is_prompt = (0..3).any(|_| time_close_handshake(&server, payload) < CLOSE_TIMEOUT);
        assert!(is_prompt, "{payload:?}: three answers were late");
    }
}

/// Sends a Close frame, checks the response, and returns how long it took.
fn time_close_handshake(server: &Server, payload: &[u8]) -> Duration {
    let mut agent = Agent::introduced(server, Via::WebSocket);
    let since = Stopwatch::now();
    agent.ws().send(CLOSE, payload);
    let End::Close(code) = agent.end() else { panic!("expected a Close frame") };
    let expected = if payload.is_empty() {
        1000..=1005
    } else {
        let sent = u16::from_be_bytes([payload[0], payload[1]]);
        sent..=sent
    };
    assert!(expected.contains(&code), "{code}");
    assert_eq!(agent.end(), End::Dropped, "the TCP connection ends");
    since.elapsed()
}

fn c_270_orderly_stop() {
    let server = Server::start(&["node.drain_seconds=30"]);
    let mut sockets: Vec<_> = (0..40).map(|_| Ws::open(server.opamp_addr, Server::PATH)).collect();
    for ws in &mut sockets {
        ws.send_body(&prost::Message::encode_to_vec(&messages::bare(messages::uid(), 0)));
        ws.message();
    }
    let since = Stopwatch::now();
    server.process.signal(Signal::TERM);
    for ws in &mut sockets {
        assert_eq!(ws.end(), End::Close(1001));
        ws.try_send(0x80 | CLOSE, &1001_u16.to_be_bytes());
    }
    assert!(server.process.wait_for_exit().success(), "exit code 0");
    // if a connection had stayed open, the server would have waited 24 s, four fifths of `node.drain_seconds`
    assert!(since.elapsed().as_secs() < 20, "{:?}", since.elapsed());
}

fn c_271_refused_before_the_upgrade() {
    let server = Server::start(&["opamp.max_connections=2"]);
    let mut connected = [(); 2].map(|()| Agent::introduced(&server, Via::WebSocket));
    for _ in 0..20 {
        let mut http = Http::connect(server.opamp_addr);
        http.request("GET", Server::PATH, &UPGRADE, b"");
        let refused = http.response();
        assert_eq!(refused.status, 503, "{refused:?}");
        let wait = refused.header("retry-after").expect("a Retry-After header");
        assert!(wait.parse::<u32>().expect("whole seconds") >= 1, "{wait}");
    }
    for agent in &mut connected {
        assert_eq!(agent.send_heartbeat().error_response, None, "connected agents stay connected");
    }
    crate::deadline::until("only admitted connections are counted", || {
        server.metric("ampora_opamp_connections") == 2.0
    });
    drop(connected);
    crate::deadline::until("a connection slot is free", || Ws::try_open(server.opamp_addr, Server::PATH, &[]).is_ok());
}

fn c_281_no_redirects() {
    let server = server::shared();
    for path in ["/v1/opamp/", "/", "//v1/opamp", "/v1/opamp?x=1", "/V1/opamp"] {
        let status = Ws::try_open(server.opamp_addr, path, &[]).err().unwrap_or(101);
        assert!(!(300..400).contains(&status), "{path}: {status}");
    }
}
