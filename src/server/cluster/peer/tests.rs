//! Tests of RPC between nodes on loopback.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::entropy::Entropy;
use ampora_base::net;
use ampora_base::tasks::Tasks;
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::PeerNetwork;
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::net::TcpListener;

use super::testing::{
    Flow, LARGE_BYTES, LONG, OVERSIZE_HASH, StallingProxy, address_map, connected_pair, forwarded_poll, join_request,
    node, read_index, response, vote, wait_until,
};
use super::*;

mod impostor;

/// A number of calls that exceeds the limit of concurrent calls per connection.
const MANY_CALLS: usize = 200;

/// The number of calls made while another call is stalled. It is small, so that the stalled call does not time out.
const FEW_CALLS: usize = 20;

/// Returns the error kind of a call that must have failed.
fn kind<T: std::fmt::Debug>(answer: io::Result<T>) -> io::ErrorKind {
    answer.expect_err("call should fail").kind()
}

fn hello() -> Hello {
    Hello { version: "1".into(), level: 2, cluster_id: Some(u128::MAX), node: None }
}

#[tokio::test]
async fn nodes_call_each_other_both_ways() {
    let (one, two) = connected_pair().await;
    for (from, to) in [(&one, &two), (&two, &one)] {
        let (peers, id) = (&from.peers, to.id);
        for request in [vote(), read_index()] {
            let answer = peers.call(id, request, LONG).await.unwrap();
            assert_eq!(format!("{answer:?}"), format!("{:?}", response(1)));
        }
        let handler = &to.handler;
        assert_eq!(*handler.caller.borrow(), Some(PeerIdentity::Member(from.id)));
        let reply = peers.hello(id, hello(), LONG).await.unwrap();
        assert_eq!(reply.node, Some(id));
        let poll = forwarded_poll("poll");
        let reply = peers.exchange(id, poll.clone(), LONG).await;
        let reply = reply.unwrap();
        assert_eq!((reply.status, reply.body), (200, poll.body));
        assert_eq!(reply.headers, poll.headers);
        let uids = vec![InstanceUid::from_u128(1), InstanceUid::nil()];
        let activities = peers.last_seen(id, uids, LONG).await.unwrap();
        assert_eq!(activities.iter().map(Option::is_some).collect::<Vec<_>>(), [true, false]);
        let body = peers.body(id, BodyHash([1; 32]), LONG).await.unwrap();
        assert_eq!(body.unwrap().len(), LARGE_BYTES);
        let body = peers.body(id, BodyHash([0; 32]), LONG).await.unwrap();
        assert_eq!(body, None);
    }
}

#[tokio::test]
async fn an_unknown_key_is_refused_in_the_handshake() {
    let (one, two) = connected_pair().await;
    one.trust.set_members(&[].into());
    let refused = two.poll(&one, "poll").await;
    assert_eq!(kind(refused), io::ErrorKind::PermissionDenied);
    assert_eq!(*one.handler.polls.borrow(), 0);
    let (address, keys) = (one.address.to_string(), [one.key.key_hash()]);
    // Neither the key of a non-member nor that of an unknown token is accepted.
    let unknown = NodeKey::from_join_secret(&[9; 32]).unwrap();
    for key in [&*two.key, &unknown] {
        let reply = hello_at(&address, &keys, key, hello(), LONG).await;
        let refused = reply.expect_err("the key should be rejected");
        assert!(refused.get_ref().is_some_and(|why| why.is::<KeyRejected>()), "{refused}");
        let joining = join(&address, &keys, key, &two.key, join_request(), LONG).await;
        assert_eq!(kind(joining), io::ErrorKind::PermissionDenied);
    }
    assert!(one.handler.joined.borrow().is_empty());
}

#[tokio::test]
async fn a_join_token_only_allows_hello_and_join() {
    let member = node(1).await;
    let newcomer = node(2).await;
    let token_key = NodeKey::from_join_secret(&[3; 32]).unwrap();
    let token = token_key.key_hash();
    let (address, keys) = (member.address.to_string(), [[8; 32], member.key.key_hash()]);
    let (address, keys) = (address.as_str(), keys.as_slice());
    member.trust.set_join_tokens(&[token].into());
    let reply = hello_at(address, keys, &token_key, hello(), LONG).await;
    assert_eq!(reply.unwrap().node, Some(member.id));
    let identity = Some(PeerIdentity::TokenHolder(token));
    assert_eq!(*member.handler.caller.borrow(), identity);
    // Try a call that is reserved for members.
    newcomer.add_peers(&[&member]);
    let entropy = Entropy::from_fn(|| u64::MAX / 2);
    let client = Peers::new(
        Arc::new(token_key.clone()),
        newcomer.book.clone(),
        &newcomer.tasks,
        tokio::runtime::Handle::current(),
        entropy,
    );
    let polled = client.exchange(member.id, forwarded_poll("poll"), LONG).await;
    let refused = polled.expect_err("call should fail");
    assert!(refused.to_string().contains("members"), "{refused}");
    assert_eq!(*member.handler.polls.borrow(), 0);

    let joined = join(address, keys, &token_key, &newcomer.key, join_request(), LONG).await;
    let JoinResponse::Joined(joined) = joined.unwrap() else {
        panic!("refused");
    };
    assert_eq!((joined.node, joined.cluster_id), (NodeId(4), 7));
    let node_key = newcomer.key.key_hash();
    assert_eq!(*member.handler.joined.borrow(), [(token, node_key)]);
    // The joining node accepts only the keys listed in the token.
    let other = [[8; 32]];
    let refused = join(address, &other, &token_key, &newcomer.key, join_request(), LONG).await;
    assert_eq!(kind(refused), io::ErrorKind::InvalidData);
    // A deleted token is rejected.
    member.trust.set_join_tokens(&[].into());
    let refused = join(address, keys, &token_key, &newcomer.key, join_request(), LONG).await;
    assert_eq!(kind(refused), io::ErrorKind::PermissionDenied);
    assert_eq!(member.handler.joined.borrow().len(), 1);
}

#[tokio::test]
async fn a_removed_node_gets_only_the_removal_notice() {
    let (one, two) = connected_pair().await;
    let removed = RemovalNotice { cluster_id: 7, node: two.id };
    one.trust.set_members(&[].into());
    one.trust.set_removed(&[(two.key.key_hash(), removed)].into());
    for call in [
        PeerCall::Hello(hello()),
        PeerCall::Raft(vote()),
        PeerCall::Exchange(forwarded_poll("poll")),
        PeerCall::Body(BodyHash([1; 32])),
        PeerCall::Join(join_request()),
    ] {
        let answer = two.peers.request(one.id, &call, LONG).await;
        let answer = answer.unwrap();
        assert!(matches!(answer, PeerAnswer::Removed(notice) if notice == removed), "{answer:?}");
    }
    let refused = two.poll(&one, "poll").await.expect_err("call should fail");
    assert!(refused.to_string().contains("was removed"), "{refused}");
    assert_eq!(*one.handler.caller.borrow(), None);
    assert_eq!(*one.handler.polls.borrow(), 0);
    // A node that joins again with the same key is a member.
    one.trust.set_members(&[(two.key.key_hash(), NodeId(9))].into());
    // Retry until the node's previous connection has closed.
    let retrying = async { while two.poll(&one, "poll").await.is_err() {} };
    let answered = tokio::time::timeout(LONG, retrying).await;
    answered.unwrap();
}

#[tokio::test]
async fn no_call_is_sent_to_a_different_node_at_a_known_address() {
    let (one, two) = connected_pair().await;
    let three = node(3).await;
    three.add_peers(&[&one]);
    // Node 3 listens at the address recorded for node 2.
    let moved = PeerEndpoint { address: three.address.to_string().into(), key: two.key.key_hash() };
    one.book.set(address_map([(two.id, moved)]));
    let refused = one.poll(&two, "poll").await.expect_err("the key should not match");
    let text = refused.to_string();
    assert!(text.contains("a different node answers"), "{text}");
    assert_eq!(refused.kind(), io::ErrorKind::NotConnected);
    assert_eq!(*three.handler.polls.borrow(), 0);
    assert_eq!(*two.handler.polls.borrow(), 0);
}

#[tokio::test]
async fn a_former_member_is_refused_on_open_connections() {
    let (one, two) = connected_pair().await;
    one.poll(&two, "poll").await.unwrap();
    two.trust.set_members(&[].into());
    let error = one.poll(&two, "poll").await.expect_err("call should fail");
    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset, "{error}");
    assert_eq!(*two.handler.polls.borrow(), 1);
}

#[tokio::test]
async fn the_next_call_uses_a_changed_address() {
    let (one, two) = connected_pair().await;
    one.poll(&two, "poll").await.unwrap();
    let moved = node(3).await;
    moved.add_peers(&[&one]);
    one.book.set(address_map([(two.id, moved.endpoint_at(moved.address))]));
    one.poll(&two, "poll").await.unwrap();
    assert_eq!(*moved.handler.polls.borrow(), 1);
    one.book.set(address_map([]));
    assert_eq!(kind(one.poll(&two, "poll").await), io::ErrorKind::NotConnected);
}

#[tokio::test]
async fn concurrent_calls_are_limited() {
    let (one, two) = connected_pair().await;
    let calls = join_all((0..MANY_CALLS).map(|_| one.poll(&two, "wait")));
    let unblock = async {
        wait_until(&two.handler.polls, |polls| *polls == serve::IN_FLIGHT_MAX).await;
        // A Raft call uses a separate connection, so the blocked polls do not delay it.
        one.peers.raft(two.id, vote(), LONG).await.unwrap();
        assert_eq!(*two.handler.polls.borrow(), serve::IN_FLIGHT_MAX);
        two.handler.gate.add_permits(MANY_CALLS);
    };
    let (answers, ()) = tokio::join!(calls, unblock);
    for answer in answers {
        assert_eq!(answer.unwrap(), &b"wait"[..]);
    }
    assert_eq!(*two.handler.polls.borrow(), MANY_CALLS);
}

#[tokio::test]
async fn a_timed_out_call_is_cancelled_on_both_sides() {
    let (one, two) = connected_pair().await;
    let short_timeout = Duration::from_millis(20);
    let calls = join_all((0..MANY_CALLS).map(|_| one.peers.exchange(two.id, forwarded_poll("wait"), short_timeout)));
    for result in calls.await {
        assert_eq!(kind(result), io::ErrorKind::TimedOut);
    }
    // Cancellation has freed the slots, although the handler never finished.
    assert_eq!(one.poll(&two, "poll").await.unwrap(), &b"poll"[..]);
}

#[tokio::test]
async fn pending_calls_fail_when_the_peer_stops() {
    let (one, two) = connected_pair().await;
    let calls = join_all((0..10).map(|_| one.poll(&two, "wait")));
    let stop_peer = async {
        wait_until(&two.handler.polls, |polls| *polls == 10).await;
        two.listening.stop();
    };
    let (answers, ()) = tokio::join!(calls, stop_peer);
    for answer in answers {
        assert_ne!(kind(answer), io::ErrorKind::TimedOut);
    }
    // Later calls fail immediately too.
    for _ in 0..50 {
        assert_ne!(kind(one.poll(&two, "poll").await), io::ErrorKind::TimedOut);
    }
}

#[tokio::test]
async fn an_unreachable_node_is_retried_with_backoff() {
    let (one, two) = connected_pair().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (tasks, attempts) = (Tasks::new(), Arc::new(AtomicUsize::new(0)));
    let attempt_counter = attempts.clone();
    net::accept(
        listener,
        &tasks,
        |error| panic!("{error}"),
        move |stream, _| {
            attempt_counter.fetch_add(1, Ordering::Relaxed);
            drop(stream);
        },
    );
    one.book.set(address_map([(two.id, two.endpoint_at(address))]));
    let start_micros = SystemClock.micros();
    while attempts.load(Ordering::Relaxed) < 6 {
        assert_ne!(kind(one.poll(&two, "poll").await), io::ErrorKind::TimedOut);
    }
    // Six attempts have five pauses between them. The minimum pause starts at 25 ms and doubles each time.
    let minimum = Duration::from_millis(25 + 50 + 100 + 200 + 400);
    assert!(SystemClock.elapsed(start_micros) >= minimum);
    tasks.stop();
}

#[tokio::test]
async fn a_stalled_connection_is_reopened() {
    let (one, two) = connected_pair().await;
    let proxy = StallingProxy::to(&two).await;
    one.book.set(address_map([(two.id, two.endpoint_at(proxy.address))]));
    one.poll(&two, "poll").await.unwrap();
    proxy.flow.send_replace(Flow::Bytes(0));
    let short_timeout = Duration::from_millis(50);
    let until_reconnected = async {
        while proxy.relayed.borrow().len() < 2 {
            let failed = one.peers.exchange(two.id, forwarded_poll("poll"), short_timeout).await;
            let error = failed.expect_err("the proxy should block the response");
            // A call is not sent while the link replaces its connection.
            assert!(matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::NotConnected), "{error}");
        }
    };
    let reconnected = tokio::time::timeout(LONG, until_reconnected).await;
    reconnected.unwrap();
    proxy.flow.send_replace(Flow::Open);
    // Attempts that were already in progress may still fail.
    let retrying = async { while one.poll(&two, "poll").await.is_err() {} };
    let answered = tokio::time::timeout(LONG, retrying).await;
    answered.unwrap();
}

#[tokio::test]
async fn a_large_body_does_not_delay_other_calls() {
    let (one, two) = connected_pair().await;
    let proxy = StallingProxy::to(&two).await;
    one.book.set(address_map([(two.id, two.endpoint_at(proxy.address))]));
    proxy.flow.send_replace(Flow::Bytes(LARGE_BYTES / 4));
    let hash = BodyHash([1; 32]);
    let body_call = one.peers.body(two.id, hash, LONG);
    let small_calls = async {
        // Wait until the body stalls in the proxy.
        wait_until(&proxy.relayed, |relayed| relayed.iter().any(|bytes| *bytes >= LARGE_BYTES / 4)).await;
        for _ in 0..FEW_CALLS {
            one.poll(&two, "poll").await.unwrap();
            one.peers.raft(two.id, vote(), LONG).await.unwrap();
        }
        proxy.flow.send_replace(Flow::Open);
    };
    tokio::pin!(body_call);
    tokio::select! {
        biased;
        body = &mut body_call => panic!("the body call should stall: {body:?}"),
        () = small_calls => {}
    }
    let body = body_call.await.unwrap().unwrap();
    assert_eq!(body.len(), LARGE_BYTES);
}

#[tokio::test]
async fn oversize_calls_are_refused_and_the_connection_stays_open() {
    let (one, two) = connected_pair().await;
    let (peers, id) = (&one.peers, two.id);
    let error = peers.body(id, OVERSIZE_HASH, LONG).await.expect_err("the size should be refused");
    assert!(error.to_string().contains("too large"), "{error}");
    let uids = vec![InstanceUid::nil(); calls::UIDS_MAX + 1];
    let error = peers.last_seen(id, uids, LONG).await.expect_err("the count should be refused");
    assert!(error.to_string().contains("too large"), "{error}");
    let mut many_headers = forwarded_poll("poll");
    many_headers.headers = vec![("a".into(), Bytes::new()); calls::HEADERS_MAX + 1];
    let error = peers.exchange(id, many_headers, LONG).await.expect_err("the count should be refused");
    assert!(error.to_string().contains("too large"), "{error}");
    let mut oversize_poll = forwarded_poll("poll");
    oversize_poll.body = Bytes::from(vec![0; LARGE_BYTES + 64 * 1024]);
    let error = peers.exchange(id, oversize_poll, LONG).await.expect_err("the size should be refused");
    assert!(error.to_string().contains("is larger than"), "{error}");
    let uids = vec![InstanceUid::nil(); calls::UIDS_MAX];
    peers.last_seen(id, uids, LONG).await.unwrap();
    one.poll(&two, "poll").await.unwrap();
}

#[tokio::test]
async fn a_listener_holds_no_more_bodies_than_its_budget() {
    let (one, two) = connected_pair().await;
    let proxy = StallingProxy::to(&two).await;
    one.book.set(address_map([(two.id, two.endpoint_at(proxy.address))]));
    proxy.flow.send_replace(Flow::Bytes(LARGE_BYTES / 4));
    let bodies = (0..24).map(|_| one.peers.body(two.id, BodyHash([1; 32]), LONG));
    let unblock = async {
        wait_until(&two.handler.bodies, |bodies| *bodies >= 7).await;
        for _ in 0..FEW_CALLS {
            one.poll(&two, "poll").await.unwrap();
        }
        // Each response reserves a little more than 8 MiB, so only seven fit into the budget of 64 MiB.
        assert_eq!(*two.handler.bodies.borrow(), 7);
        proxy.flow.send_replace(Flow::Open);
    };
    let (bodies, ()) = tokio::join!(join_all(bodies), unblock);
    for body in bodies {
        assert_eq!(body.unwrap().unwrap().len(), LARGE_BYTES);
    }
}
