//! Tests of RPC between nodes on loopback.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ampora_raft::consensus::PeerNetwork;
use ampora_raft::ids::{BodyHash, InstanceUid, NodeId};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::net::TcpListener;

use super::testing::{
    Flow, LARGE_BYTES, LONG, StallingProxy, TOO_LARGE, exchange, join_request, known, node, pair,
    read_index, response, until, vote,
};
use super::*;
use crate::clock::SystemClock;
use crate::entropy::Entropy;
use crate::net;
use crate::tasks::Tasks;

mod impostor;

/// More than the limit of concurrent calls per connection.
const MANY_CALLS: usize = 200;

/// The number of calls made while another call is stalled. It is small, so that the stalled call does not time out.
const FEW_CALLS: usize = 20;

fn kind<T: std::fmt::Debug>(answer: io::Result<T>) -> io::ErrorKind {
    answer.expect_err("refused").kind()
}

fn hello() -> Hello {
    Hello {
        version: "1".into(),
        level: 2,
        cluster_id: Some(u128::MAX),
        node: None,
    }
}

#[tokio::test]
async fn nodes_call_each_other_both_ways() {
    let (one, two) = pair().await;
    for (from, to) in [(&one, &two), (&two, &one)] {
        let (peers, id) = (&from.peers, to.id);
        for request in [vote(), read_index()] {
            let answer = peers.call(id, request, LONG).await.expect("answered");
            assert_eq!(format!("{answer:?}"), format!("{:?}", response(1)));
        }
        let answers = &to.answers;
        assert_eq!(
            *answers.caller.borrow(),
            Some(PeerIdentity::Member(from.id))
        );
        let greeted = peers.hello(id, hello(), LONG).await.expect("answered");
        assert_eq!(greeted.node, Some(id));
        let poll = exchange("poll");
        let exchanged = peers.exchange(id, poll.clone(), LONG).await;
        let exchanged = exchanged.expect("answered");
        assert_eq!((exchanged.status, exchanged.body), (200, poll.body));
        assert_eq!(exchanged.headers, poll.headers);
        let uids = vec![InstanceUid::from_u128(1), InstanceUid::nil()];
        let seen = peers.last_seen(id, uids, LONG).await.expect("answered");
        assert_eq!(
            seen.iter().map(Option::is_some).collect::<Vec<_>>(),
            [true, false]
        );
        let body = peers
            .body(id, BodyHash([1; 32]), LONG)
            .await
            .expect("answered");
        assert_eq!(body.expect("the body exists").len(), LARGE_BYTES);
        let body = peers
            .body(id, BodyHash([0; 32]), LONG)
            .await
            .expect("answered");
        assert_eq!(body, None);
    }
}

#[tokio::test]
async fn a_key_that_is_not_known_is_refused_in_the_handshake() {
    let (one, two) = pair().await;
    one.trust.set_members(&[].into());
    let refused = two.poll(&one, "poll").await;
    assert_eq!(kind(refused), io::ErrorKind::PermissionDenied);
    assert_eq!(*one.answers.began.borrow(), 0);
    let (address, keys) = (one.address.to_string(), [one.key.key_hash()]);
    // Neither the key of a non-member nor that of an unknown token is accepted.
    let unknown = NodeKey::from_join_secret(&[9; 32]).expect("a key");
    for key in [&*two.key, &unknown] {
        let greeted = hello_at(&address, &keys, key, hello(), LONG).await;
        let refused = greeted.expect_err("rejected");
        assert!(
            refused.get_ref().is_some_and(|why| why.is::<KeyRejected>()),
            "{refused}"
        );
        let joining = join(&address, &keys, key, &two.key, join_request(), LONG).await;
        assert_eq!(kind(joining), io::ErrorKind::PermissionDenied);
    }
    assert!(one.answers.joined.borrow().is_empty());
}

#[tokio::test]
async fn a_join_token_only_allows_hello_and_join() {
    let member = node(1).await;
    let newcomer = node(2).await;
    let token_key = NodeKey::from_join_secret(&[3; 32]).expect("a key");
    let token = token_key.key_hash();
    let (address, keys) = (member.address.to_string(), [[8; 32], member.key.key_hash()]);
    let (address, keys) = (address.as_str(), keys.as_slice());
    member.trust.set_join_tokens(&[token].into());
    let greeted = hello_at(address, keys, &token_key, hello(), LONG).await;
    assert_eq!(greeted.expect("may greet").node, Some(member.id));
    let identity = Some(PeerIdentity::TokenHolder(token));
    assert_eq!(*member.answers.caller.borrow(), identity);
    // Try a call that is reserved for members.
    newcomer.add_peers(&[&member]);
    let entropy = Entropy::from_fn(|| u64::MAX / 2);
    let as_bearer = Peers::new(
        Arc::new(token_key.clone()),
        newcomer.book.clone(),
        &newcomer.tasks,
        entropy,
    );
    let polled = as_bearer.exchange(member.id, exchange("poll"), LONG).await;
    let refused = polled.expect_err("not a member");
    assert!(refused.to_string().contains("members"), "{refused}");
    assert_eq!(*member.answers.began.borrow(), 0);

    let joined = join(
        address,
        keys,
        &token_key,
        &newcomer.key,
        join_request(),
        LONG,
    )
    .await;
    let JoinResponse::Joined(joined) = joined.expect("may join") else {
        panic!("refused");
    };
    assert_eq!((joined.node, joined.cluster_id), (NodeId(4), 7));
    let own = newcomer.key.key_hash();
    assert_eq!(*member.answers.joined.borrow(), [(token, own)]);
    // The joining node accepts only the keys listed in the token.
    let other = [[8; 32]];
    let refused = join(
        address,
        &other,
        &token_key,
        &newcomer.key,
        join_request(),
        LONG,
    )
    .await;
    assert_eq!(kind(refused), io::ErrorKind::InvalidData);
    // A deleted token is rejected.
    member.trust.set_join_tokens(&[].into());
    let refused = join(
        address,
        keys,
        &token_key,
        &newcomer.key,
        join_request(),
        LONG,
    )
    .await;
    assert_eq!(kind(refused), io::ErrorKind::PermissionDenied);
    assert_eq!(member.answers.joined.borrow().len(), 1);
}

#[tokio::test]
async fn a_removed_node_gets_only_the_removal_notice() {
    let (one, two) = pair().await;
    let removed = RemovalNotice {
        cluster_id: 7,
        node: two.id,
    };
    one.trust.set_members(&[].into());
    one.trust
        .set_removed(&[(two.key.key_hash(), removed)].into());
    for call in [
        PeerCall::Hello(hello()),
        PeerCall::Raft(vote()),
        PeerCall::Exchange(exchange("poll")),
        PeerCall::Body(BodyHash([1; 32])),
        PeerCall::Join(join_request()),
    ] {
        let answer = two.peers.request(one.id, &call, LONG).await;
        let answer = answer.expect("answered");
        assert!(
            matches!(answer, PeerAnswer::Removed(notice) if notice == removed),
            "{answer:?}"
        );
    }
    let refused = two.poll(&one, "poll").await.expect_err("not a member");
    assert!(refused.to_string().contains("was removed"), "{refused}");
    assert_eq!(*one.answers.caller.borrow(), None);
    assert_eq!(*one.answers.began.borrow(), 0);
    // A node that joins again with the same key is a member.
    one.trust
        .set_members(&[(two.key.key_hash(), NodeId(9))].into());
    // Retry until its previous connection has closed.
    let again = async { while two.poll(&one, "poll").await.is_err() {} };
    let answered = tokio::time::timeout(LONG, again).await;
    answered.expect("a member");
}

#[tokio::test]
async fn no_call_is_sent_to_a_different_node_at_a_known_address() {
    let (one, two) = pair().await;
    let three = node(3).await;
    three.add_peers(&[&one]);
    // Node 3 listens at the address recorded for node 2.
    let moved = PeerEndpoint {
        address: three.address.to_string().into(),
        key: two.key.key_hash(),
    };
    one.book.set(known([(two.id, moved)]));
    let refused = one.poll(&two, "poll").await.expect_err("another key");
    let text = refused.to_string();
    assert!(text.contains("a different node answers"), "{text}");
    assert_eq!(refused.kind(), io::ErrorKind::NotConnected);
    assert_eq!(*three.answers.began.borrow(), 0);
    assert_eq!(*two.answers.began.borrow(), 0);
}

#[tokio::test]
async fn a_former_member_is_refused_on_open_connections() {
    let (one, two) = pair().await;
    one.poll(&two, "poll").await.expect("a member");
    two.trust.set_members(&[].into());
    one.poll(&two, "poll").await.expect_err("not a member");
    assert_eq!(*two.answers.began.borrow(), 1);
}

#[tokio::test]
async fn a_node_that_moved_is_found_with_the_next_call() {
    let (one, two) = pair().await;
    one.poll(&two, "poll").await.expect("answered");
    let again = node(3).await;
    again.add_peers(&[&one]);
    one.book.set(known([(two.id, again.known(again.address))]));
    one.poll(&two, "poll").await.expect("answered");
    assert_eq!(*again.answers.began.borrow(), 1);
    one.book.set(known([]));
    assert_eq!(
        kind(one.poll(&two, "poll").await),
        io::ErrorKind::NotConnected
    );
}

#[tokio::test]
async fn concurrent_calls_are_limited() {
    let (one, two) = pair().await;
    let all = join_all((0..MANY_CALLS).map(|_| one.poll(&two, "wait")));
    let served = async {
        until(&two.answers.began, |began| *began == serve::IN_FLIGHT_MAX).await;
        // The other lanes are free, and answers can arrive in any order.
        one.peers
            .raft(two.id, vote(), LONG)
            .await
            .expect("answered");
        assert_eq!(*two.answers.began.borrow(), serve::IN_FLIGHT_MAX);
        two.answers.gate.add_permits(MANY_CALLS);
    };
    let (answers, ()) = tokio::join!(all, served);
    for answer in answers {
        assert_eq!(answer.expect("answered"), &b"wait"[..]);
    }
    assert_eq!(*two.answers.began.borrow(), MANY_CALLS);
}

#[tokio::test]
async fn a_timed_out_call_is_cancelled_on_both_sides() {
    let (one, two) = pair().await;
    let short = Duration::from_millis(20);
    let calls =
        join_all((0..MANY_CALLS).map(|_| one.peers.exchange(two.id, exchange("wait"), short)));
    for late in calls.await {
        assert_eq!(kind(late), io::ErrorKind::TimedOut);
    }
    // Cancellation has freed the slots, although the handler never finished.
    assert_eq!(
        one.poll(&two, "poll").await.expect("answered"),
        &b"poll"[..]
    );
}

#[tokio::test]
async fn pending_calls_fail_when_the_peer_stops() {
    let (one, two) = pair().await;
    let calls = join_all((0..10).map(|_| one.poll(&two, "wait")));
    let stop_peer = async {
        until(&two.answers.began, |began| *began == 10).await;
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
    let (one, two) = pair().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let (tasks, tries) = (Tasks::new(), Arc::new(AtomicUsize::new(0)));
    let counted = tries.clone();
    net::accept(
        listener,
        &tasks,
        |error| panic!("{error}"),
        move |stream, _| {
            counted.fetch_add(1, Ordering::Relaxed);
            drop(stream);
        },
    );
    one.book.set(known([(two.id, two.known(address))]));
    let since = SystemClock.micros();
    while tries.load(Ordering::Relaxed) < 6 {
        assert_ne!(kind(one.poll(&two, "poll").await), io::ErrorKind::TimedOut);
    }
    // There are five pauses. The first lasts at least 25 ms, and each minimum is twice the previous one.
    let minimum = Duration::from_millis(25 + 50 + 100 + 200 + 400);
    assert!(SystemClock.elapsed(since) >= minimum);
    tasks.stop();
}

#[tokio::test]
async fn a_stalled_connection_is_reopened() {
    let (one, two) = pair().await;
    let proxy = StallingProxy::to(&two).await;
    one.book.set(known([(two.id, two.known(proxy.address))]));
    one.poll(&two, "poll").await.expect("answered");
    proxy.flow.send_replace(Flow::Bytes(0));
    let short = Duration::from_millis(50);
    let stuck = async {
        while proxy.carried.borrow().len() < 2 {
            let failed = one.peers.exchange(two.id, exchange("poll"), short).await;
            failed.expect_err("nothing comes through");
        }
    };
    let reconnected = tokio::time::timeout(LONG, stuck).await;
    reconnected.expect("another connection");
    proxy.flow.send_replace(Flow::Open);
    // Attempts that were already in progress may still fail.
    let again = async { while one.poll(&two, "poll").await.is_err() {} };
    let answered = tokio::time::timeout(LONG, again).await;
    answered.expect("over a new connection");
}

#[tokio::test]
async fn a_large_body_does_not_delay_other_calls() {
    let (one, two) = pair().await;
    let proxy = StallingProxy::to(&two).await;
    one.book.set(known([(two.id, two.known(proxy.address))]));
    proxy.flow.send_replace(Flow::Bytes(LARGE_BYTES / 4));
    let hash = BodyHash([1; 32]);
    let large = one.peers.body(two.id, hash, LONG);
    let small = async {
        // Wait until the body stalls in the proxy.
        until(&proxy.carried, |carried| {
            carried.iter().any(|bytes| *bytes >= LARGE_BYTES / 4)
        })
        .await;
        for _ in 0..FEW_CALLS {
            one.poll(&two, "poll").await.expect("answered");
            one.peers
                .raft(two.id, vote(), LONG)
                .await
                .expect("answered");
        }
        proxy.flow.send_replace(Flow::Open);
    };
    tokio::pin!(large);
    tokio::select! {
        biased;
        body = &mut large => panic!("passed a stalled proxy: {body:?}"),
        () = small => {}
    }
    let body = large.await.expect("answered").expect("the body exists");
    assert_eq!(body.len(), LARGE_BYTES);
}

#[tokio::test]
async fn oversize_calls_are_refused_and_the_connection_stays_open() {
    let (one, two) = pair().await;
    let (peers, id) = (&one.peers, two.id);
    let answer = peers
        .body(id, TOO_LARGE, LONG)
        .await
        .expect_err("too large");
    assert!(answer.to_string().contains("too large"), "{answer}");
    let uids = vec![InstanceUid::nil(); calls::UIDS_MAX + 1];
    let error = peers.last_seen(id, uids, LONG).await.expect_err("too many");
    assert!(error.to_string().contains("too large"), "{error}");
    let mut headers = exchange("poll");
    headers.headers = vec![("a".into(), Bytes::new()); calls::HEADERS_MAX + 1];
    let error = peers
        .exchange(id, headers, LONG)
        .await
        .expect_err("too many");
    assert!(error.to_string().contains("too large"), "{error}");
    let mut long = exchange("poll");
    long.body = Bytes::from(vec![0; LARGE_BYTES + 64 * 1024]);
    peers.exchange(id, long, LONG).await.expect_err("too large");
    let uids = vec![InstanceUid::nil(); calls::UIDS_MAX];
    peers.last_seen(id, uids, LONG).await.expect("a page");
    one.poll(&two, "poll").await.expect("answered");
}

#[tokio::test]
async fn a_listener_holds_no_more_bodies_than_its_budget() {
    let (one, two) = pair().await;
    let proxy = StallingProxy::to(&two).await;
    one.book.set(known([(two.id, two.known(proxy.address))]));
    proxy.flow.send_replace(Flow::Bytes(LARGE_BYTES / 4));
    let bodies = (0..24).map(|_| one.peers.body(two.id, BodyHash([1; 32]), LONG));
    let served = async {
        until(&two.answers.bodies, |bodies| *bodies >= 7).await;
        for _ in 0..FEW_CALLS {
            one.poll(&two, "poll").await.expect("answered");
        }
        // Only seven bodies fit into the budget of 64 MiB.
        assert_eq!(*two.answers.bodies.borrow(), 7);
        proxy.flow.send_replace(Flow::Open);
    };
    let (bodies, ()) = tokio::join!(join_all(bodies), served);
    for body in bodies {
        assert_eq!(
            body.expect("answered").expect("the body exists").len(),
            LARGE_BYTES
        );
    }
}
