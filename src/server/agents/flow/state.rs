//! The state that a node keeps about the telemetry of agents, and the task that maintains it.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ampora_cluster::peer::Peers;
use ampora_flow::volume::History;
use ampora_index::flow::{Archive, ClusterFlow, Digest, Observations};
use ampora_index::incidents::Alerts;
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

use super::archive::{self, Upkeep};
use super::digests::{self, Latest};
use super::intake::{self, Intake};
use super::logs::Logs;
use super::outlets::OutletCache;
use super::samples::Samples;
use super::tracks::Tracks;
use super::volume::Volume;
use super::volume_history;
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
    pub(super) series_upkeep: Upkeep,
    pub(super) volume_upkeep: Upkeep,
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
            series_upkeep: Upkeep::default(),
            volume_upkeep: Upkeep::default(),
        }
    }

    /// Returns the current figures of the whole cluster, in constant time.
    pub fn cluster_flow(&self) -> Arc<ClusterFlow> {
        Arc::clone(&self.cluster.read())
    }
}

/// Passes on samples, exchanges digests and keeps the archives in `data_dir`, until `stop` is cancelled.
pub async fn drive(flow: Arc<Flow>, data_dir: PathBuf, stop: CancellationToken) {
    tokio::join!(
        intake::drive(&flow, &stop),
        digests::drive(&flow, &stop),
        volume_history::drive(&flow, &stop),
        archive::drive::<Archive>(&flow, &data_dir, &stop),
        archive::drive::<History>(&flow, &data_dir, &stop)
    );
}
