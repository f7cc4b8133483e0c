//! Periodically deletes the large agent reports (bodies) that no agent record refers to.

use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::state::Fleet;
use ampora_storage::bodies::BodyKey;
use tokio_util::sync::CancellationToken;

use super::Reports;

/// The interval between sweeps.
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);

/// The age that a file must reach before it is deleted. A younger file may belong to a report that is not committed
/// yet. A body in a pack has no file of its own, so it is kept for two sweeps instead, which takes equally long.
const AGE_MIN: Duration = Duration::from_secs(600);

/// The maximum total size of a node's bodies. Above it, the oldest bodies are deleted, and are requested from their
/// agents again when needed.
const BODIES_BYTES_MAX: u64 = 8 * 1024 * 1024 * 1024;

/// Deletes unreferenced bodies periodically until `stop` is cancelled.
pub async fn drive(reports: Arc<Reports>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(SWEEP_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        let view = reports.node.consensus.view();
        let tasks = &reports.node.tasks;
        let reports = reports.clone();
        let sweep_task = tasks.spawn_blocking(move || {
            let mut referenced = referenced_bodies(&view.fleet);
            referenced.extend(reports.known_components.bodies().into_iter().map(BodyKey::from));
            // An old view keeps every record alive that has been replaced since.
            drop(view);
            referenced.sort_unstable();
            let is_served_here = |uid| reports.sessions.registry.get(uid).is_some();
            let is_referenced = |key| referenced.binary_search(&key).is_ok();
            let bodies = &reports.bodies;
            bodies.sweep(BODIES_BYTES_MAX, AGE_MIN, is_referenced, is_served_here)
        });
        match sweep_task.await {
            Ok(Ok(swept)) => tracing::debug!(
                kept = swept.kept_count,
                kept_bytes = swept.kept_bytes,
                removed = swept.removed_count,
                "swept the bodies that agents reported"
            ),
            Ok(Err(error)) => tracing::warn!(%error, "bodies could not be swept"),
            Err(error) => tracing::error!(%error, "the sweep of bodies panicked"),
        }
    }
}

/// Returns the bodies that records refer to.
fn referenced_bodies(fleet: &Fleet) -> Vec<BodyKey> {
    fleet.agent_records(None).flat_map(|agent| agent.bodies()).map(BodyKey::from).collect()
}
