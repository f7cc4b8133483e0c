//! Sends invalid input to the peer listener, on which the nodes of a cluster communicate with each other.
//!
//! Such input is rejected and counted by reason, and the node continues to work.
//!
//! All checks run one after another in one process, because the counters belong to the process.

mod client;
pub(crate) mod node;

use std::io;

use ampora_cluster::peer::{CallRefusal, Hello, JoinRequest, JoinResponse, PeerAnswer, PeerCall, RemovalNotice};
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_storage::codec::{EnvelopeKind, decode_message, encode_message};
use ampora_test_kit::TIMEOUT;
use bytes::Bytes;
use client::{Client, Key, as_node, frame, header, settings, with_stolen_certificate};
use node::Node;
use rustls::AlertDescription::{
    AccessDenied, CertificateRequired, DecryptError, NoApplicationProtocol, ProtocolVersion,
};
use rustls::version::{TLS12, TLS13};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// Maximum frame sizes for a member and for a stranger, which is a client without a member's key.
const FRAME_BYTES_MAX: u32 = 8 * 1024 * 1024 + 64 * 1024;
const STRANGER_BYTES_MAX: u32 = 64 * 1024;

/// Limits on the connections of strangers, and on unfinished handshakes from one address.
const STRANGERS_MAX: usize = 8;
const HANDSHAKES_MAX: usize = 16;

fn hello() -> Vec<u8> {
    hello_with_version("1")
}

fn hello_with_version(version: &str) -> Vec<u8> {
    encoded(&PeerCall::Hello(Hello { version: version.into(), level: 2, cluster_id: None, node: None }))
}

fn join_request(public_key: Bytes, signature: Bytes) -> Vec<u8> {
    encoded(&PeerCall::Join(JoinRequest {
        public_key,
        signature,
        peer_address: "127.0.0.1:1".into(),
        name: "newcomer".into(),
        version: "1".into(),
        level: 2,
        wanted: None,
    }))
}

fn encoded(call: &PeerCall) -> Vec<u8> {
    encode_message(EnvelopeKind::PeerCall, call).unwrap()
}

async fn read_reply(client: &mut Client, number: u64) -> PeerAnswer {
    let (reply_number, body) = client.read_response().await.unwrap();
    assert_eq!(reply_number, number);
    decode_message(EnvelopeKind::PeerAnswer, &body).unwrap()
}

/// Checks that a member is served on a new connection.
async fn assert_serves(node: &Node, member: &Key) {
    let mut client = Client::open(node.address, as_node(member)).await;
    let client = client.as_mut().unwrap();
    client.send(&frame(1, 1, &hello())).await;
    assert!(matches!(read_reply(client, 1).await, PeerAnswer::Hello(_)));
}

fn alert(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

#[tokio::test]
async fn invalid_input_is_rejected_and_counted_and_the_node_keeps_serving() {
    let _guard = node::LISTENER_LOCK.lock().await;
    let (node, member) = (Node::start().await, Key::new());
    node.trust.set_members(&[(member.hash(), NodeId(2))].into());
    assert_eq!(node.refusals().len(), 8, "the metric contains every reason from the start");
    assert_serves(&node, &member).await;
    check_handshakes(&node, &member).await;
    check_keys(&node, &member).await;
    check_frames(&node, &member).await;
    check_join_tokens(&node).await;
    check_key_proofs(&node, &member).await;
    check_removed_node(&node).await;
    check_connection_limits(&node, &member).await;
    assert_serves(&node, &member).await;
}

async fn check_handshakes(node: &Node, member: &Key) {
    let before = node.refusals();
    let mut plain = TcpStream::connect(node.address).await.unwrap();
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    Client::wait_for_close(&mut plain).await;
    node.wait_for_refusals(&before, &[("handshake", 1)]).await;

    let before = node.refusals();
    let old = Client::open(node.address, settings(Some(member), &TLS12, Some("ampora-peer/3")));
    let close_reason = old.await.err().expect("only TLS 1.3 is accepted");
    assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(ProtocolVersion)));
    for protocol in ["h2", "ampora-peer/1"] {
        let other = Client::open(node.address, settings(Some(member), &TLS13, Some(protocol))).await;
        let close_reason = other.err().unwrap();
        assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(NoApplicationProtocol)));
    }
    node.wait_for_refusals(&before, &[("handshake", 3)]).await;

    let before = node.refusals();
    let without = Client::open(node.address, settings(Some(member), &TLS13, None)).await;
    without.unwrap().read_error().await;
    node.wait_for_refusals(&before, &[("handshake", 1)]).await;
}

async fn check_keys(node: &Node, member: &Key) {
    // with TLS 1.3, the handshake of the client is complete before the server has checked its certificate
    for (key, expected) in [(None, CertificateRequired), (Some(Key::new()), AccessDenied)] {
        let before = node.refusals();
        let settings = settings(key.as_ref(), &TLS13, Some("ampora-peer/3"));
        let mut client = Client::open(node.address, settings).await.unwrap();
        client.send(&frame(1, 1, &hello())).await;
        let close_reason = client.read_error().await;
        assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(expected)));
        node.wait_for_refusals(&before, &[("key", 1)]).await;
    }
    assert_serves(node, member).await;

    // a certificate is not secret, so the signature must match its key
    let before = node.refusals();
    let settings = with_stolen_certificate(member, &Key::new());
    let mut client = Client::open(node.address, settings).await.unwrap();
    let close_reason = client.read_error().await;
    assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(DecryptError)));
    node.wait_for_refusals(&before, &[("key", 1)]).await;

    // a TLS session cannot be resumed, because the client would skip authentication
    let settings = as_node(member);
    let mut client = Client::open(node.address, settings.clone()).await.unwrap();
    client.send(&frame(1, 1, &hello())).await;
    read_reply(&mut client, 1).await;
    node.trust.set_members(&[].into());
    let before = node.refusals();
    let mut again = Client::open(node.address, settings).await.unwrap();
    let close_reason = again.read_error().await;
    assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(AccessDenied)));
    // the existing connection can no longer be used either
    client.send(&frame(2, 1, &hello())).await;
    client.read_error().await;
    node.wait_for_refusals(&before, &[("key", 2)]).await;
    node.trust.set_members(&[(member.hash(), NodeId(2))].into());
    assert_serves(node, member).await;
}

async fn check_frames(node: &Node, member: &Key) {
    let fatal_frames: [(&str, Vec<u8>); 6] = [
        ("oversize", header(FRAME_BYTES_MAX + 1, 1, 1)),
        ("oversize", header(u32::MAX, 1, 1)),
        ("malformed", header(4, 1, 9)),
        ("unsolicited", frame(1, 2, b"what?")),
        ("replayed", frame(0, 1, &hello())),
        ("malformed", vec![0; 4096]),
    ];
    for (reason, bytes) in fatal_frames {
        let before = node.refusals();
        let mut client = Client::open(node.address, as_node(member)).await.unwrap();
        client.send(&bytes).await;
        client.read_error().await;
        node.wait_for_refusals(&before, &[(reason, 1)]).await;
    }

    let before = node.refusals();
    let mut client = Client::open(node.address, as_node(member)).await.unwrap();
    client.send(&frame(5, 1, &hello())).await;
    assert!(matches!(read_reply(&mut client, 5).await, PeerAnswer::Hello(_)));
    client.send(&frame(5, 1, &hello())).await;
    client.read_error().await;
    node.wait_for_refusals(&before, &[("replayed", 1)]).await;

    // a complete frame with invalid content is answered, and the connection stays open
    let before = node.refusals();
    let mut client = Client::open(node.address, as_node(member)).await.unwrap();
    let mut damaged = hello();
    damaged[12] ^= 1;
    let too_many_uids = PeerCall::LastSeen(vec![InstanceUid::nil(); 1001]);
    let bad: [(Vec<u8>, CallRefusal); 5] = [
        (b"garbage".to_vec(), CallRefusal::Unreadable),
        (damaged, CallRefusal::Unreadable),
        (Vec::new(), CallRefusal::Unreadable),
        (encoded(&too_many_uids), CallRefusal::TooLarge),
        (hello_with_version(&"1".repeat(1025)), CallRefusal::TooLarge),
    ];
    for (number, (body, expected)) in (1..).zip(bad) {
        client.send(&frame(number, 1, &body)).await;
        let PeerAnswer::Refused(refusal) = read_reply(&mut client, number).await else {
            panic!("the invalid call was served");
        };
        assert_eq!(refusal, expected);
    }
    client.send(&frame(9, 1, &hello())).await;
    assert!(matches!(read_reply(&mut client, 9).await, PeerAnswer::Hello(_)));
    node.wait_for_refusals(&before, &[("malformed", 3), ("oversize", 2)]).await;

    // a client that disconnects in the middle of a frame is not counted
    let before = node.refusals();
    let whole = frame(1, 1, &hello());
    for end in [1, 16, 17, whole.len() - 1] {
        let mut client = Client::open(node.address, as_node(member)).await.unwrap();
        client.send(&whole[..end]).await;
    }
    assert_serves(node, member).await;
    assert_eq!(node.refusals(), before);
}

/// The owner of a join token authenticates with a key derived from the token's secret. Other keys are rejected.
async fn check_join_tokens(node: &Node) {
    let bearer = Key::from_join_secret([3; 32]);
    node.trust.set_join_tokens(&[bearer.hash()].into());
    let before = node.refusals();
    for other in [Key::from_join_secret([4; 32]), Key::new()] {
        let mut client = Client::open(node.address, as_node(&other)).await.unwrap();
        client.send(&frame(1, 1, &hello())).await;
        let close_reason = client.read_error().await;
        assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(AccessDenied)));
    }
    node.wait_for_refusals(&before, &[("key", 2)]).await;

    let before = node.refusals();
    let mut client = Client::open(node.address, as_node(&bearer)).await.unwrap();
    for (number, call) in [(1, PeerCall::LastSeen(vec![])), (2, PeerCall::Body(BodyHash([1; 32])))] {
        client.send(&frame(number, 1, &encoded(&call))).await;
        let refused = read_reply(&mut client, number).await;
        assert!(matches!(refused, PeerAnswer::Refused(CallRefusal::NotAMember)), "{refused:?}");
    }
    node.wait_for_refusals(&before, &[("stranger", 2)]).await;
    // A stranger may make only four calls on a connection, so the fifth closes it.
    for number in 3..=5 {
        client.send(&frame(number, 1, &hello())).await;
    }
    for number in 3..=4 {
        assert!(matches!(read_reply(&mut client, number).await, PeerAnswer::Hello(_)));
    }
    client.read_error().await;

    let before = node.refusals();
    let mut client = Client::open(node.address, as_node(&bearer)).await.unwrap();
    client.send(&header(STRANGER_BYTES_MAX + 1, 1, 1)).await;
    client.read_error().await;
    node.wait_for_refusals(&before, &[("oversize", 1)]).await;
    node.trust.set_join_tokens(&[].into());
    let mut client = Client::open(node.address, as_node(&bearer)).await.unwrap();
    let close_reason = client.read_error().await;
    assert_eq!(alert(&close_reason), Some(&rustls::Error::AlertReceived(AccessDenied)));
}

/// A new node must prove in its TLS session that it holds its own key.
async fn check_key_proofs(node: &Node, member: &Key) {
    let (bearer, own, other) = (Key::from_join_secret([3; 32]), Key::new(), Key::new());
    node.trust.set_join_tokens(&[bearer.hash()].into());
    let mut client = Client::open(node.address, as_node(&bearer)).await.unwrap();
    let channel = client.channel_binding();
    let (public, signature) = own.prove(&channel);
    let before = node.refusals();
    let bad = [
        // another node's key, a signature for another session, and an empty proof
        (other.prove(&channel).0, signature.clone()),
        own.prove(&[0; 32]),
        (Bytes::new(), Bytes::new()),
    ];
    for (number, (public, signature)) in (1..).zip(bad) {
        client.send(&frame(number, 1, &join_request(public, signature))).await;
        let refused = read_reply(&mut client, number).await;
        assert!(matches!(refused, PeerAnswer::Refused(CallRefusal::Unproven)), "{refused:?}");
    }
    node.wait_for_refusals(&before, &[("key", 3)]).await;
    client.send(&frame(4, 1, &join_request(public.clone(), signature.clone()))).await;
    let received = read_reply(&mut client, 4).await;
    assert!(
        matches!(&received, PeerAnswer::Redeemed(JoinResponse::Refused { code, .. }) if **code == *"join_token_spent"),
        "{received:?}"
    );
    // a proof is not valid in another session
    let mut again = Client::open(node.address, as_node(&bearer)).await.unwrap();
    again.send(&frame(1, 1, &join_request(public, signature))).await;
    let refused = read_reply(&mut again, 1).await;
    assert!(matches!(refused, PeerAnswer::Refused(CallRefusal::Unproven)));
    // a member does not use a join token
    let mut client = Client::open(node.address, as_node(member)).await.unwrap();
    let (public, signature) = own.prove(&client.channel_binding());
    client.send(&frame(1, 1, &join_request(public, signature))).await;
    let refused = read_reply(&mut client, 1).await;
    assert!(matches!(refused, PeerAnswer::Refused(CallRefusal::NoToken)));
    node.trust.set_join_tokens(&[].into());
}

/// A removed node is informed of its removal, regardless of its request. This is not counted as a rejection.
async fn check_removed_node(node: &Node) {
    let removed = Key::new();
    let notice = RemovalNotice { cluster_id: 7, node: NodeId(5) };
    node.trust.set_removed(&[(removed.hash(), notice)].into());
    let before = node.refusals();
    let mut client = Client::open(node.address, as_node(&removed)).await.unwrap();
    let seen = encoded(&PeerCall::LastSeen(vec![]));
    for (number, call) in [(1, hello()), (2, seen)] {
        client.send(&frame(number, 1, &call)).await;
        let received = read_reply(&mut client, number).await;
        assert!(matches!(received, PeerAnswer::Removed(received) if received == notice), "{received:?}");
    }
    assert_eq!(node.refusals(), before);
    node.trust.set_removed(&[].into());
}

/// Connections without a member's key are limited, and do not affect members.
async fn check_connection_limits(node: &Node, member: &Key) {
    let (key, mut held) = (Key::from_join_secret([3; 32]), Vec::new());
    node.trust.set_join_tokens(&[key.hash()].into());
    while held.len() < STRANGERS_MAX {
        let mut client = Client::open(node.address, as_node(&key)).await.unwrap();
        client.send(&frame(1, 1, &hello())).await;
        // the slots of earlier connections may become free a moment later
        if client.read_response().await.is_ok() {
            held.push(client);
        }
    }
    let before = node.refusals();
    let mut client = Client::open(node.address, as_node(&key)).await.unwrap();
    client.send(&frame(1, 1, &hello())).await;
    client.read_error().await;
    node.wait_for_refusals(&before, &[("overloaded", 1)]).await;
    assert_serves(node, member).await;
    drop(held);
    node.trust.set_join_tokens(&[].into());

    // silent connections only affect their own address, and only for a limited time
    let before = node.refusals()["overloaded"];
    let mut silent = Vec::new();
    for _ in 0..2 * HANDSHAKES_MAX {
        silent.push(TcpStream::connect(node.address).await.unwrap());
    }
    node.wait_until(|refused| refused["overloaded"] >= before + HANDSHAKES_MAX as u64).await;
    drop(silent);
    let again = async {
        loop {
            let mut client = Client::open(node.address, as_node(member)).await;
            let Ok(client) = client.as_mut() else {
                continue;
            };
            client.send(&frame(1, 1, &hello())).await;
            if client.read_response().await.is_ok() {
                return;
            }
        }
    };
    let served = tokio::time::timeout(TIMEOUT, again).await;
    served.unwrap();

    // a connection that stays silent is closed
    let before = node.refusals();
    let mut silent = TcpStream::connect(node.address).await.unwrap();
    Client::wait_for_close(&mut silent).await;
    node.wait_for_refusals(&before, &[("handshake", 1)]).await;
}
