//! Nodes with incompatible versions.
//!
//! In one test, a fake node tries to join a real cluster. In the other, a real node contacts a fake member.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::Secret;
use ampora_base::tasks::Tasks;
use ampora_cluster::peer::{
    AgentActivity, ForwardedPoll, ForwardedReply, Hello, JoinRequest, JoinResponse, KeyHash, NodeKey, PeerHandler,
    PeerIdentity, PeerListener, TrustedKeys,
};
use ampora_cluster::token::DecodedJoinToken;
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::{RaftRequest, RaftResponse};
use ampora_test_kit::{TIMEOUT, eventually};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};

use crate::AMPORA;

fn key() -> NodeKey {
    let dir = tempfile::tempdir().unwrap();
    NodeKey::load_or_generate(dir.path()).unwrap()
}

fn runtime() -> tokio::runtime::Runtime {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.unwrap()
}

#[test]
fn a_node_with_a_lower_feature_level_cannot_join() {
    let cluster = AMPORA.cluster_of_one(&[]);
    let token = DecodedJoinToken::decode(&cluster[1].join_token(1)).unwrap();
    let (token_key, node_key) = (token.derive_holder_key().unwrap(), key());
    let (address, keys) = (&token.addresses[0], &token.keys);
    let join_request = |level| JoinRequest {
        public_key: Bytes::new(),
        signature: Bytes::new(),
        peer_address: "127.0.0.9:1".into(),
        name: "old".into(),
        version: "0.0.1".into(),
        level,
        wanted: None,
    };
    let request = async |level| {
        ampora_cluster::peer::join(address, keys, &token_key, &node_key, join_request(level), TIMEOUT).await
    };
    let received = runtime().block_on(request(0)).unwrap();
    let JoinResponse::Refused { code, text } = received else {
        panic!("the node was accepted: {received:?}");
    };
    assert_eq!(&*code, "incompatible_version");
    assert!(text.contains("use a newer version"), "{text}");
    eventually("both sides report the reason", || {
        let log = cluster[1].log();
        log.contains("incompatible_version") && log.contains("0.0.1")
    });
    assert_eq!(cluster[1].cluster().nodes.len(), 1, "the cluster is unchanged");
}

/// A member that claims to run another version and answers every join request with `join_response`.
struct FakeMember {
    cluster: u128,
    join_response: JoinResponse,
}

impl PeerHandler for FakeMember {
    fn raft(&self, _from: NodeId, _request: RaftRequest) -> BoxFuture<'_, RaftResponse> {
        unreachable!("no node can join")
    }

    fn hello(&self, _from: PeerIdentity, _hello: Hello) -> BoxFuture<'_, Hello> {
        let hello =
            Hello { version: "99.0.0".into(), level: 99, cluster_id: Some(self.cluster), node: Some(NodeId(1)) };
        ready(hello).boxed()
    }

    fn join(&self, _token: KeyHash, _key: KeyHash, _join: JoinRequest) -> BoxFuture<'_, JoinResponse> {
        ready(self.join_response.clone()).boxed()
    }

    fn exchange(&self, _from: NodeId, _exchange: ForwardedPoll) -> BoxFuture<'_, ForwardedReply> {
        unreachable!("no node can join")
    }

    fn last_seen(&self, _from: NodeId, _uids: Vec<InstanceUid>) -> BoxFuture<'_, Vec<Option<AgentActivity>>> {
        unreachable!("no node can join")
    }

    fn body(&self, _from: NodeId, _hash: BodyHash) -> BoxFuture<'_, Option<Bytes>> {
        unreachable!("no node can join")
    }
}

#[test]
fn a_rejected_node_exits_and_prints_the_reason() {
    let _guard = crate::peer::node::LISTENER_LOCK.blocking_lock();
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let (runtime, tasks, node_key, trust) = (runtime(), Tasks::new(), key(), TrustedKeys::new());
    let mut token = DecodedJoinToken {
        cluster: 7,
        addresses: Vec::new(),
        keys: vec![node_key.key_hash()],
        secret: Secret::new([5; 32]),
    };
    trust.set_join_tokens(&[token.derive_holder_key().unwrap().key_hash()].into());
    let member = FakeMember {
        cluster: 7,
        join_response: JoinResponse::Refused {
            code: "incompatible_version".into(),
            text: "the cluster uses feature level 99".into(),
        },
    };
    let any_port: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let opened = runtime.block_on(PeerListener::open(any_port, &node_key, trust, Arc::new(member), &tasks));
    token.addresses = vec![opened.unwrap().to_string().into()];
    let flag = format!("cluster.join={}", token.encode());
    let printed = cluster.start_failing(11, &[&flag]);
    tasks.stop();
    runtime.shutdown_timeout(Duration::from_secs(1));
    assert!(printed.contains("the cluster uses feature level 99"), "{printed}");
    assert!(!cluster.home_of(11).join("data/identity.json").exists());
}
