//! The state that a node keeps about the telemetry of agents, and the task that maintains it.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use ampora_cluster::peer::Peers;
use ampora_index::flow::{ClusterFlow, Digest, Observations};
use ampora_index::incidents::Alerts;
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

use super::archive;
use super::digests::{self, Latest};
use super::intake::{self, Intake};
use super::logs::Logs;
use super::outlets::OutletCache;
use super::samples::Samples;
use super::tracks::Tracks;
use super::volume::Volume;
use crate::node::LocalNode;
use crate::reports::Reports;
use crate::sessions::Sessions;

/// The telemetry of agents on this node. None of it enters the replicated log.
#[derive(Debug)]
pub struct Flow {
    /// This node.
    pub node: Arc<LocalNode>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) reports: Arc<Reports>,
    /// The client for other nodes, once it is available.
    pub peers: OnceLock<Peers>,
    pub(super) intake: Intake,
    pub(super) tracks: Tracks,
    pub(super) outlets: OutletCache,
    pub(super) logs: Logs,
    pub(super) samples: Samples,
    pub(super) volume: Volume,
    pub(super) digests: Latest<Digest>,
    pub(super) observations: Latest<Observations>,
    /// The problems that this node has last detected. The detection needs the agent index, so it runs in another crate.
    pub alerts: RwLock<Arc<Alerts>>,
    pub(super) cluster: RwLock<Arc<ClusterFlow>>,
    /// Whether other nodes may have recorded minutes that the archive lacks.
    pub(super) has_gap: AtomicBool,
    /// Whether the archive has changed since it was saved.
    pub(super) is_unsaved: AtomicBool,
}

impl Flow {
    pub(crate) fn new(sessions: &Arc<Sessions>, reports: &Arc<Reports>) -> Self {
        Self {
            node: sessions.node.clone(),
            sessions: sessions.clone(),
            reports: reports.clone(),
            peers: OnceLock::new(),
            intake: Intake::new(&sessions.teams),
            tracks: Tracks::default(),
            outlets: OutletCache::default(),
            logs: Logs::default(),
            samples: Samples::default(),
            volume: Volume::new(sessions.node.clock.wall_time()),
            digests: Latest::default(),
            observations: Latest::default(),
            alerts: RwLock::default(),
            cluster: RwLock::default(),
            has_gap: AtomicBool::default(),
            is_unsaved: AtomicBool::default(),
        }
    }

    /// Returns the current figures of the whole cluster, in constant time.
    pub fn cluster_flow(&self) -> Arc<ClusterFlow> {
        Arc::clone(&self.cluster.read())
    }
}

/// Passes on samples, exchanges digests and keeps the archive in `data_dir`, until `stop` is cancelled.
pub async fn drive(flow: Arc<Flow>, data_dir: PathBuf, stop: CancellationToken) {
    tokio::join!(intake::drive(&flow, &stop), digests::drive(&flow, &stop), archive::drive(&flow, &data_dir, &stop));
}
