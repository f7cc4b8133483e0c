//! The path of an agent's report to the Raft log, to history and to the disk.
//!
//! `scrub` removes secrets from a message. `updates` then converts the report, stores its [`bodies`], passes it to the
//! [`recorder`] for history, and queues it in [`batches`], which also carry this node's claims and releases. While
//! those queues are behind, `admission` holds back new agents.

pub(crate) mod admission;
pub mod batches;
pub mod bodies;
pub mod body_nodes;
pub(crate) mod components;
pub mod convert;
mod health;
pub mod labels;
pub mod pending;
pub mod recorder;
pub mod report_limiter;
pub(crate) mod scrub;
pub mod sweep;
pub(crate) mod updates;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_history::queue::HistoryQueue;
use ampora_ids::InstanceUid;
use parking_lot::Mutex;

use self::admission::SocketQueue;
use self::batches::Batcher;
use self::bodies::{BodyReporter, ReportedBodies};
use self::components::KnownComponents;
use crate::node::LocalNode;
use crate::sessions::Sessions;
use crate::sessions::source::MessageSource;

/// The queues and stores for what agents report.
#[derive(Debug)]
pub struct Reports {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) sessions: Arc<Sessions>,
    /// Claims, releases and reports that wait to be proposed to the log.
    pub batches: Batcher,
    /// Events waiting to be written to history.
    pub history: HistoryQueue,
    /// The store for large reports, such as effective configurations and health trees.
    pub bodies: ReportedBodies,
    /// The lists of components that agents need not send again.
    known_components: KnownComponents,
    /// Agents that this node has claimed, and whose bodies it may lack.
    pub(crate) awaiting_bodies: Mutex<BTreeSet<InstanceUid>>,
    /// New sockets that wait until the node can record their agents.
    pub(crate) admission: SocketQueue,
}

impl Reports {
    pub(crate) fn new(sessions: &Arc<Sessions>, history: HistoryQueue, bodies: ReportedBodies) -> Self {
        history.divide_among(&sessions.teams);
        bodies.divide_among(&sessions.teams);
        Self {
            node: sessions.node.clone(),
            sessions: sessions.clone(),
            batches: Batcher::new(sessions.node.liveness.epoch()),
            history,
            bodies,
            known_components: KnownComponents::default(),
            awaiting_bodies: Mutex::default(),
            admission: SocketQueue::default(),
        }
    }

    /// Returns the context for storing the agent's bodies.
    fn body_reporter(&self, uid: InstanceUid, source: &MessageSource) -> BodyReporter {
        let view = self.node.consensus.view();
        let record = view.fleet.agent_record(uid);
        let quota_key = source.quota_key(&self.node, Some(uid));
        BodyReporter::new(uid, quota_key, record.map(|record| &**record), self.node.clock.boot_time())
    }
}
