//! Periodically deletes the large agent reports (bodies) that no agent record refers to.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ampora_fleet::state::Fleet;
use ampora_ids::BodyHash;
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
        let now = UNIX_EPOCH + Duration::from_millis(reports.node.clock.wall_time().as_ms());
        let (tasks, reports) = (&reports.node.tasks, reports.clone());
        let sweep_task = tasks.spawn_blocking(move || {
            let mut referenced = referenced_bodies(&view.fleet);
            referenced.extend(reports.known_components.bodies());
            // An old view keeps every record alive that has been replaced since.
            drop(view);
            referenced.sort_unstable();
            let older_than = now.checked_sub(AGE_MIN).unwrap_or(SystemTime::UNIX_EPOCH);
            let is_served_here = |uid| reports.sessions.registry.get(uid).is_some();
            let is_referenced = |hash| referenced.binary_search(&hash).is_ok();
            let bodies = &reports.bodies;
            bodies.sweep(BODIES_BYTES_MAX, older_than, is_referenced, is_served_here)
        });
        match sweep_task.await {
            Ok(Ok(swept)) => tracing::debug!(
                kept = swept.kept,
                kept_bytes = swept.kept_bytes,
                removed = swept.removed,
                "swept the bodies that agents reported"
            ),
            Ok(Err(error)) => tracing::warn!(%error, "bodies could not be swept"),
            Err(error) => tracing::error!(%error, "the sweep of bodies panicked"),
        }
    }
}

/// Returns the bodies that records refer to.
fn referenced_bodies(fleet: &Fleet) -> Vec<BodyHash> {
    let mut referenced = Vec::new();
    for agent in fleet.agent_records(None) {
        referenced.extend(agent.effective);
        referenced.extend(agent.components);
        referenced.extend(agent.health.as_ref().and_then(|health| health.body));
    }
    referenced
}
