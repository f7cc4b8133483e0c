//! Clients of one enrollment token that try to take all of a limit, while an agent of another token must be served.

use serde_json::json;

use crate::agent::{Agent, BOTH, Via};
use crate::messages;
use crate::server::Server;
use crate::ws::{BINARY, End, PING, Ws};

/// The tests by name.
pub(crate) const SHARE_TESTS: &[(&str, fn())] = &[
    ("frame_headers_without_payload_block_nobody", frame_headers_without_payload_block_nobody),
    ("one_token_cannot_hold_all_connections", one_token_cannot_hold_all_connections),
    ("one_token_cannot_use_up_the_accept_rate", one_token_cannot_use_up_the_accept_rate),
];

fn open(server: &Server, token: &str) -> Result<Ws, u16> {
    Ws::try_open(server.opamp_addr, Server::PATH, &[("Authorization", &format!("Bearer {token}"))])
}

/// Opens a socket and sends the header of a masked frame of 8 MiB.
fn announce_frame(server: &Server, token: &str, opcode: u8) -> Ws {
    let mut ws = open(server, token).unwrap();
    ws.http.send(&[&[0x80 | opcode, 0xFF][..], &(8_u64 << 20).to_be_bytes(), &[0; 4]].concat());
    ws
}

fn frame_headers_without_payload_block_nobody() {
    // With the default interval, the server would close the sockets after 90 s.
    let server = Server::start(&["opamp.auth=token", "opamp.ping_interval_seconds=3600"]);
    let (_, token) = server.create_enrollment_token(&json!({}));
    let _stalled = Vec::from_iter((0..40).map(|_| announce_frame(&server, &token, BINARY)));
    assert_eq!(announce_frame(&server, &token, PING).end(), End::Close(1002));
    for via in BOTH {
        let reply = Agent::with_token(&server, via, messages::uid(), &token).hello_with(|message| {
            message.effective_config = Some(messages::effective(&[("", &vec![b'#'; 100 * 1024])]));
        });
        assert_eq!(reply.error_response, None);
    }
}

fn one_token_cannot_hold_all_connections() {
    let server = Server::start(&["opamp.auth=token", "opamp.max_connections=40"]);
    let [(_, greedy), (_, other)] = [(); 2].map(|()| server.create_enrollment_token(&json!({})));
    let _held = Vec::from_iter((0..38).map(|_| open(&server, &greedy).unwrap()));
    assert_eq!(open(&server, &greedy).err(), Some(503));
    assert_eq!(Agent::with_token(&server, Via::WebSocket, messages::uid(), &other).hello().error_response, None);
}

fn one_token_cannot_use_up_the_accept_rate() {
    let server = Server::start(&["opamp.auth=token", "opamp.accept_rate_per_second=20"]);
    let [(_, greedy), (_, other)] = [(); 2].map(|()| server.create_enrollment_token(&json!({})));
    let _opened = Vec::from_iter((0..100).map_while(|_| open(&server, &greedy).ok()));
    assert_eq!(open(&server, &other).err(), None);
}
