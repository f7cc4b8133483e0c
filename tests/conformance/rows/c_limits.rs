//! C. The size limit of WebSocket messages in both directions.

use prost::Message;

use crate::agent::{Agent, Via};
use crate::bomb;
use crate::deadline::until;
use crate::messages;
use crate::row::{Row, row};
use crate::server::{self, Server};
use crate::ws::{self, BINARY, CONTINUATION, End, Ws};

pub(crate) const ROWS: &[Row] = &[
    row!(
        29,
        "recommended",
        "A limit of exactly 64 MiB for header and data can be set (the default is 10 MiB).",
        c_029_recommended_limit
    ),
    row!(30, "SHOULD", "The limit can be configured.", c_030_configured_limit),
    row!(31, "MUST", "The inbound limit is enforced, also for decompressed data.", c_031_inbound_limit),
    row!(32, "SHOULD", "A message above the limit closes the connection with 1009.", c_032_close_code),
    row!(33, "derived", "The limit applies to fragments before they are reassembled.", c_033_endless_fragments),
    row!(
        34,
        "MUST",
        "An outbound message above the limit is not sent, but the agent still gets a reply.",
        c_034_outbound_limit
    ),
    row!(35, "SHOULD", "The discarded message is logged.", c_035_discarded_offer_is_recorded),
];

/// The message size limit of [`server::with_small_limit`], in bytes.
pub(super) const SMALL_LIMIT: usize = 65_536;

/// Returns an encoded message that is padded to exactly `size` bytes with an unknown field.
pub(super) fn message_of_size(uid: uuid::Uuid, number: u64, size: usize) -> Vec<u8> {
    let message = messages::bare(uid, number).encode_to_vec();
    let fill = |length: usize| [message.as_slice(), &messages::field(200, &vec![7; length])].concat();
    let overhead = fill(size - message.len()).len() - size;
    let body = fill(size - message.len() - overhead);
    assert_eq!(body.len(), size);
    body
}

fn assert_exact_limit(server: &Server, limit: usize) {
    let uid = messages::uid();
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    // the limit includes the header byte
    ws.send_body(&message_of_size(uid, 0, limit - 1));
    assert_eq!(ws.message().error_response, None);
    ws.try_send(0x80 | BINARY, &ws::with_header(&message_of_size(uid, 1, limit)));
    assert_eq!(ws.end(), End::Close(1009));
}

fn c_029_recommended_limit() {
    assert_exact_limit(&server::with_large_limit(), 64 * 1024 * 1024);
    assert_exact_limit(&server::shared(), 10 * 1024 * 1024);
}

fn c_030_configured_limit() {
    assert_exact_limit(&server::with_small_limit(), SMALL_LIMIT);
}

fn c_031_inbound_limit() {
    let server = server::with_small_limit();
    let before = server.rejected_count("oversize");
    let initial_peak = server.peak_memory();
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    let frame_header = [0x80 | BINARY, 0x80 | 127, 0, 0, 0, 16, 0, 0, 0, 0, 1, 2, 3, 4];
    // a frame that only announces a length of 64 GiB
    ws.http.send(&frame_header);
    assert_eq!(ws.end(), End::Close(1009));
    // about 48 kB that expand to 48 MiB: the client offers compression and uses it even if the server declines
    let offer = [("Sec-WebSocket-Extensions", "permessage-deflate")];
    let mut ws = Ws::try_open(server.opamp_addr, Server::PATH, &offer).unwrap_or_else(|status| panic!("{status}"));
    let mut compressed = bomb::deflate(3);
    compressed.truncate(SMALL_LIMIT - 1);
    ws.try_send(0xC0 | BINARY, &compressed);
    let End::Close(code) = ws.end() else { panic!("expected a Close frame") };
    assert!(matches!(code, 1002 | 1009), "{code}");
    assert!(server.rejected_count("oversize") > before);
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 64 * 1024 * 1024, "{growth} bytes");
}

fn c_032_close_code() {
    let server = server::with_small_limit();
    let before = server.rejected_count("oversize");
    let uid = messages::uid();
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    ws.try_send(0x80 | BINARY, &ws::with_header(&message_of_size(uid, 0, 2 * SMALL_LIMIT)));
    assert_eq!(ws.end(), End::Close(1009));
    assert!(!server.has_agent(uid), "the message is ignored");
    until("the metric", || server.rejected_count("oversize") > before);
}

fn c_033_endless_fragments() {
    let server = server::with_small_limit();
    let initial_peak = server.peak_memory();
    let mut ws = Ws::open(server.opamp_addr, Server::PATH);
    let mut sent = ws.try_send(BINARY, &[0; 1000]);
    let mut bytes = 1000_usize;
    while sent && bytes < 512 * 1024 * 1024 {
        sent = ws.try_send(CONTINUATION, &[0; 1000]);
        bytes += 1000;
    }
    assert!(!sent, "the server stops reading");
    // the Close frame may be lost together with bytes in transit
    assert!(matches!(ws.end(), End::Close(1009) | End::Dropped));
    let growth = server.peak_memory().saturating_sub(initial_peak);
    assert!(growth < 64 * 1024 * 1024, "{growth} bytes");
    let mut agent = Agent::new(&server, Via::WebSocket);
    assert_eq!(agent.hello().error_response, None, "other agents are served");
}

fn c_034_outbound_limit() {
    let server = server::with_small_limit();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let hash = server.assign_files(&agent.label, &[("", "text/plain", &[b'#'; 2 * SMALL_LIMIT])]);
    agent.wait_for_desired(&hash);
    for reply in agent.send_heartbeats(5) {
        assert_eq!((reply.error_response, reply.remote_config), (None, None));
    }
    // if the offer would make a reply too large, the reply is sent without it
    let mut second = Agent::with_uid(&server, Via::WebSocket, messages::uid(), agent.label.clone());
    let reply = second.hello();
    assert_eq!((reply.error_response, reply.remote_config), (None, None));
    // a smaller configuration is offered as usual
    let hash = server.assign_files(&agent.label, &[("", "text/plain", b"# small")]);
    assert_eq!(agent.offer().config_hash, hash);
}

fn c_035_discarded_offer_is_recorded() {
    let server = server::with_small_limit();
    let name = "ampora_opamp_offers_discarded_total{reason=\"oversize\"}";
    let before = server.metric(name);
    let agent = Agent::introduced(&server, Via::WebSocket);
    let hash = server.assign_files(&agent.label, &[("", "text/plain", &[b'#'; 2 * SMALL_LIMIT])]);
    agent.wait_for_desired(&hash);
    until("the metric", || server.metric(name) > before);
    let uid = agent.uid.to_string();
    until("the log message", || {
        server.log().lines().any(|line| line.contains("exceeds the message size limit") && line.contains(&uid))
    });
    let view = server.wait_for_agent("the agent", agent.uid, |_| true);
    assert_eq!(view["config"]["outdated"], true, "{view}");
}
