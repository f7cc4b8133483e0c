//! Checks that the encoding of calls and responses between nodes does not change.

use ampora_ids::Fence;
use ampora_storage::codec::{EnvelopeKind, encode_message};
use ampora_storage_history::event::StreamId;
use ampora_storage_history::query::{Item, Position};
use ampora_time::WallTime;
use serde_json::json;

use super::*;

fn position() -> Position {
    Position { at: WallTime::from_ms(300), stream: StreamId(7), seq: 1 }
}

fn sample_calls() -> [PeerCall; 13] {
    let raft = serde_json::from_value(json!("ReadIndex")).unwrap();
    let hello = Hello { version: "1.2".into(), level: 2, cluster_id: Some(3), node: None };
    let join = JoinRequest {
        public_key: Bytes::from_static(b"key"),
        signature: Bytes::from_static(b"sig"),
        peer_address: "a:1".into(),
        name: "n".into(),
        version: "1.2".into(),
        level: 2,
        wanted: Some(NodeId(300)),
    };
    let poll = ForwardedPoll {
        client: [192, 0, 2, 1].into(),
        principal: None,
        headers: vec![("h".into(), Bytes::from_static(b"v"))],
        body: Bytes::from_static(b"body"),
    };
    [
        PeerCall::Raft(raft),
        PeerCall::Hello(hello),
        PeerCall::Exchange(poll),
        PeerCall::LastSeen(vec![InstanceUid::from_u128(5)]),
        PeerCall::Body(BodyHash([7; 32])),
        PeerCall::Join(join),
        PeerCall::History(Query {
            agent: InstanceUid::from_u128(5),
            since: Some(WallTime::from_ms(300)),
            until: None,
            kinds: vec![EventKind::Health],
            below: Some(position()),
            limit: 300,
        }),
        PeerCall::AnnounceAddress("a:1".into()),
        PeerCall::Usage,
        PeerCall::Probe { uid: InstanceUid::from_u128(5), within_ms: 300 },
        PeerCall::Telemetry(Bytes::from_static(b"t")),
        PeerCall::FetchKey(KeyId([7; 16])),
        PeerCall::AcquireKey(KeyId([7; 16])),
    ]
}

fn usage() -> NodeUsage {
    NodeUsage { wall_time: WallTime::from_ms(7), readings: vec![super::super::Reading::new("a", 1, 2)] }
}

fn sample_answers() -> [PeerAnswer; 23] {
    let raft = serde_json::from_value(json!({"ReadIndex": {"Ok": 5}})).unwrap();
    let hello = Hello { version: "1.2".into(), level: 2, cluster_id: None, node: Some(NodeId(1)) };
    let member = MemberAddress { node: NodeId(1), key: [2; 32], address: "a:1".into() };
    let joined = JoinAccepted { node: NodeId(4), cluster_id: 3, members: vec![member.clone()] };
    let refused = JoinResponse::Refused { code: "c".into(), text: "t".into() };
    let poll_reply = ForwardedReply { status: 200, headers: vec![], body: Bytes::from_static(b"body") };
    let removed = RemovalNotice { cluster_id: 3, node: NodeId(4) };
    let activity = AgentActivity { seen_at: WallTime::from_ms(300), silent_ms: 4 };
    [
        PeerAnswer::Raft(raft),
        PeerAnswer::Hello(hello),
        PeerAnswer::Redeemed(JoinResponse::Joined(joined)),
        PeerAnswer::Redeemed(refused),
        PeerAnswer::Exchanged(poll_reply),
        PeerAnswer::LastSeen(vec![None, Some(activity)]),
        PeerAnswer::Body(Some(Bytes::from_static(b"body"))),
        PeerAnswer::Refused(CallRefusal::NotAMember),
        PeerAnswer::Refused(CallRefusal::Unreadable),
        PeerAnswer::Refused(CallRefusal::TooLarge),
        PeerAnswer::Refused(CallRefusal::TimedOut),
        PeerAnswer::Refused(CallRefusal::NoToken),
        PeerAnswer::Refused(CallRefusal::Unproven),
        PeerAnswer::Removed(removed),
        PeerAnswer::History(PartialPage {
            items: vec![Item {
                position: position(),
                node: NodeId(1),
                fence: Fence(300),
                kind: EventKind::Packages,
                body: "{}".to_owned(),
            }],
            next: Some(position()),
        }),
        PeerAnswer::Members(vec![member]),
        PeerAnswer::Usage(Some(usage())),
        PeerAnswer::Probed(ProbeResult::Alive),
        PeerAnswer::Probed(ProbeResult::Undecided),
        PeerAnswer::Probed(ProbeResult::Silent),
        PeerAnswer::Telemetry(Some(Bytes::from_static(b"t"))),
        PeerAnswer::Key(Key::from_text(&format!("{}=", "A".repeat(43)))),
        PeerAnswer::HasKey(true),
    ]
}

fn encode_as_hex(kind: EnvelopeKind, value: &impl Serialize) -> String {
    let bytes = encode_message(kind, value).unwrap();
    // Strip the envelope: a header of 9 bytes and a trailer of 4 bytes.
    hex::encode(&bytes[9..bytes.len() - 4])
}

/// Nodes of different versions communicate during an upgrade. Add entries to `CALLS` and `ANSWERS`, but never change an
/// existing entry.
#[test]
fn the_encoding_of_calls_and_responses_is_stable() {
    let calls = sample_calls().map(|call| encode_as_hex(EnvelopeKind::PeerCall, &call));
    assert_eq!(calls, CALLS.map(str::to_owned));
    let answers = sample_answers().map(|answer| encode_as_hex(EnvelopeKind::PeerAnswer, &answer));
    assert_eq!(answers, ANSWERS.map(str::to_owned));
}

const CALLS: [&str; 13] = [
    "0007",
    "010403312e3202010300",
    "020400c000020100010168017604626f6479",
    "03011000000000000000000000000000000005",
    "040707070707070707070707070707070707070707070707070707070707070707",
    "0507036b65790373696703613a31016e03312e320201fb2c01",
    "0606100000000000000000000000000000000501fb2c010001020103fb2c010701fb2c01",
    "0703613a31",
    "08",
    "09021000000000000000000000000000000005fb2c01",
    "0a0174",
    "0b07070707070707070707070707070707",
    "0c07070707070707070707070707070707",
];
const ANSWERS: [&str; 23] = [
    "00070005",
    "010403312e3202000101",
    "0200030403010301020202020202020202020202020202020202020202020202020202020202020203613a31",
    "02010201630174",
    "0303c80004626f6479",
    "0402000102fb2c0104",
    "050104626f6479",
    "0600",
    "0601",
    "0602",
    "0603",
    "0604",
    "0605",
    "07020304",
    "0802010503fb2c01070101fb2c0106027b7d0103fb2c010701",
    "09010301020202020202020202020202020202020202020202020202020202020202020203613a31",
    "0a010207010301610102",
    "0b00",
    "0b01",
    "0b02",
    "0c010174",
    "0d010000000000000000000000000000000000000000000000000000000000000000",
    "0e01",
];
