//! Runs the peer listener, which accepts connections from other nodes, without the rest of a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ampora_base::observability::metrics::Metrics;
use ampora_base::tasks::Tasks;
use ampora_cluster::peer::{
    AgentActivity, ForwardedPoll, ForwardedReply, Hello, JoinRequest, JoinResponse, KeyHash, NodeKey, PeerHandler,
    PeerIdentity, PeerListener, TrustedKeys,
};
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::{RaftRequest, RaftResponse};
use ampora_test_kit::{TIMEOUT, within};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};

const REFUSALS_METRIC: &str = "ampora_peer_refused_total";

/// Held by each test that runs a peer listener in this process, because all listeners share the counters of rejections.
pub(crate) static LISTENER_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Responds to the requests of these tests.
pub(crate) struct TestHandler;

impl PeerHandler for TestHandler {
    fn raft(&self, _from: NodeId, _request: RaftRequest) -> BoxFuture<'_, RaftResponse> {
        unreachable!("these tests send no consensus requests")
    }

    fn hello(&self, _from: PeerIdentity, hello: Hello) -> BoxFuture<'_, Hello> {
        ready(hello).boxed()
    }

    fn join(&self, _token: KeyHash, _key: KeyHash, _join: JoinRequest) -> BoxFuture<'_, JoinResponse> {
        let (code, text) = ("join_token_spent".into(), "spent".into());
        ready(JoinResponse::Refused { code, text }).boxed()
    }

    fn exchange(&self, _from: NodeId, _exchange: ForwardedPoll) -> BoxFuture<'_, ForwardedReply> {
        unreachable!("these tests forward no polls")
    }

    fn last_seen(&self, _from: NodeId, uids: Vec<InstanceUid>) -> BoxFuture<'_, Vec<Option<AgentActivity>>> {
        ready(vec![None; uids.len()]).boxed()
    }

    fn body(&self, _from: NodeId, _hash: BodyHash) -> BoxFuture<'_, Option<Bytes>> {
        ready(None).boxed()
    }
}

pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    pub(crate) trust: TrustedKeys,
    metrics: Metrics,
    tasks: Tasks,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

impl Node {
    /// Starts the listener. There can be only one in a process, because the counters belong to the process.
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let metrics = Metrics::install().unwrap();
        let (trust, tasks) = (TrustedKeys::new(), Tasks::new());
        let key = NodeKey::load_or_generate(dir.path()).unwrap();
        let any_port = "127.0.0.1:0".parse().unwrap();
        let opened = PeerListener::open(any_port, &key, trust.clone(), Arc::new(TestHandler), &tasks).await;
        Self { address: opened.unwrap(), trust, metrics, tasks }
    }

    /// Returns the numbers of rejections by reason.
    pub(crate) fn refusals(&self) -> BTreeMap<String, u64> {
        let text = self.metrics.render();
        let lines = text.lines().filter_map(|line| line.strip_prefix(REFUSALS_METRIC));
        lines
            .filter_map(|line| {
                let (label, count) = line.rsplit_once(' ')?;
                let reason = label.strip_prefix("{reason=\"")?.strip_suffix("\"}")?;
                Some((reason.to_owned(), count.parse().ok()?))
            })
            .collect()
    }

    /// Waits until exactly these rejections were added since `before`.
    pub(crate) async fn wait_for_refusals(&self, before: &BTreeMap<String, u64>, added: &[(&str, u64)]) {
        let mut expected = before.clone();
        for (reason, count) in added {
            *expected.get_mut(*reason).unwrap() += count;
        }
        self.wait_until(|refused| *refused == expected).await;
    }

    /// Waits until the numbers of rejections meet a condition.
    pub(crate) async fn wait_until(&self, condition: impl Fn(&BTreeMap<String, u64>) -> bool) {
        let check = async || {
            let refusals = self.refusals();
            condition(&refusals).then_some(()).ok_or(format!("{refusals:?}"))
        };
        within(TIMEOUT).until_async("the rejections", check).await.unwrap();
    }
}
