//! Looks for alerts on every node, and records the incidents on the node that has the `notifications` task.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::Flow;
use ampora_base::tasks::heavy;
use ampora_fleet::proposal::NoteIncidents;
use ampora_index::incidents::{Alerts, Recorder, SilenceWatches};
use ampora_index::index::AgentIndex;
use ampora_index::state::StateContext;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::leases::LeaseGuard;

/// The file in the data directory that stores how long each source of data usually pauses. Silence is judged against
/// that.
const PAUSES_FILE: &str = "flow.pauses";

/// The interval between evaluations grows with the fleet, so that they take a small and constant share of a core.
const PERIOD_PER_AGENT: Duration = Duration::from_micros(50);
const PERIOD_MIN: Duration = Duration::from_millis(500);
const PERIOD_MAX: Duration = Duration::from_secs(20);

/// The further time for each agent that an alert is about. Such an agent costs far more than a healthy one.
const PERIOD_PER_AFFECTED_AGENT: Duration = Duration::from_micros(100);

/// The time between two saves. Pauses are remembered in steps of a quarter of an hour.
const SAVE_INTERVAL_MS: u64 = 300_000;

/// Returns the current index of all agents, unless the node is not ready or has no quorum.
pub type IndexSource = Box<dyn Fn() -> BoxFuture<'static, Option<(Arc<AgentIndex>, StateContext)>> + Send + Sync>;

/// Keeps [`Flow::alerts`] current until `stop` is cancelled.
pub async fn watch(flow: Arc<Flow>, index: IndexSource, data_dir: PathBuf, stop: CancellationToken) {
    let node = &flow.node;
    let path = data_dir.join(PAUSES_FILE);
    let loading = node.tasks.spawn_blocking({
        let path = path.clone();
        move || load(&path)
    });
    let mut watches = loading.await.unwrap_or_default();
    let mut saved_at = node.clock.boot_time();
    loop {
        let pause = tokio::time::sleep(period(&flow));
        let current = stop.run_until_cancelled(async { (pause.await, index().await).1 }).await;
        if let Some(Some((index, context))) = current.clone() {
            let cluster_flow = flow.cluster_flow();
            let Ok(found) = heavy(move || (Alerts::find(&index, &cluster_flow, &mut watches, context), watches)).await
            else {
                return;
            };
            *flow.alerts.write() = Arc::new(found.0);
            watches = found.1;
        }
        if !watches.is_empty() && (current.is_none() || node.clock.boot_time() >= saved_at + SAVE_INTERVAL_MS) {
            let path = path.clone();
            let Ok(kept) = node.tasks.spawn_blocking(move || save(&path, watches)).await else { return };
            watches = kept;
            saved_at = node.clock.boot_time();
        }
        if current.is_none() {
            return;
        }
    }
}

/// Returns the time until the next evaluation.
fn period(flow: &Flow) -> Duration {
    let agents = u32::try_from(flow.node.consensus.view().fleet.agent_records_len()).unwrap_or(u32::MAX);
    let alerts = flow.alerts.read();
    let affected = alerts.all.iter().map(|active| active.alert.agents).fold(0, u32::saturating_add);
    (PERIOD_PER_AGENT * agents + PERIOD_PER_AFFECTED_AGENT * affected).clamp(PERIOD_MIN, PERIOD_MAX)
}

fn load(path: &Path) -> SilenceWatches {
    let read = std::fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    read.unwrap_or_else(|error| {
        if error.kind() != std::io::ErrorKind::NotFound {
            tracing::warn!(%error, path = %path.display(), "the usual pauses of sources cannot be read, and are learned anew");
        }
        SilenceWatches::default()
    })
}

fn save(path: &Path, watches: SilenceWatches) -> SilenceWatches {
    let bytes = serde_json::to_vec(&watches).map_err(std::io::Error::from);
    if let Err(error) = bytes.and_then(|bytes| ampora_files::replace(path, &bytes)) {
        tracing::warn!(%error, path = %path.display(), "the usual pauses of sources cannot be saved");
    }
    watches
}

/// Opens and closes incidents while the lease is held.
pub(crate) async fn record(lease: &LeaseGuard, flow: &Flow) {
    let node = lease.node();
    let mut recorder = Recorder::default();
    // Skip the alerts that were computed before this node got the lease: it may have been cut off from the cluster
    // then.
    let mut seen = Arc::clone(&flow.alerts.read());
    loop {
        tokio::time::sleep(PERIOD_MIN / 2).await;
        let alerts = Arc::clone(&flow.alerts.read());
        let fleet = node.consensus.view().fleet.clone();
        if Arc::ptr_eq(&alerts, &std::mem::replace(&mut seen, Arc::clone(&alerts))) {
            continue;
        }
        let steps = recorder.plan(&fleet, &alerts, node.consensus.fleet_time(), node.clock.wall_time());
        drop(fleet);
        for batch in NoteIncidents::batches(steps) {
            match lease.propose(batch).await {
                Ok(Ok(())) => {}
                Ok(Err(rejection)) => tracing::error!(%rejection, "incidents were rejected"),
                Err(error) => {
                    tracing::debug!(%error, "cannot record incidents");
                    break;
                }
            }
        }
    }
}
