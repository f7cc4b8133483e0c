//! Moves an agent's bodies to the node that serves it, and reads bodies from other nodes.
//!
//! An agent's *body node* is the last node that stored all its bodies. A node that claims an agent copies the missing
//! bodies from there, one at a time. If that fails, it requests the agent's full state, subject to the rate limit of
//! [`crate::sessions::full_states`]. It becomes the body node once it has them all. Bodies that a full or damaged
//! disk has lost are collected in the same way.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::records::{AgentRecord, AgentUpdate};
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_time::BootTime;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio_util::sync::CancellationToken;

use super::Reports;
use crate::node::LocalNode;

/// How long to wait after a claim before collecting an agent's bodies. Most agents send their full state in this time
/// without being asked.
const ARRIVAL_DELAY: Duration = Duration::from_millis(500);

/// The shortest interval between two searches for lost bodies. A search visits all agents of this node.
const SEARCH_INTERVAL_MS: u64 = 30_000;

/// The timeout for fetching a body of several megabytes from another node.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Collects the bodies of claimed agents until `stop` is cancelled.
pub async fn drive(reports: Arc<Reports>, stop: CancellationToken) {
    let work = async {
        let mut next_search_at = BootTime::ZERO;
        loop {
            let now = reports.node.clock.boot_time();
            if now >= next_search_at && reports.bodies.take_loss() {
                next_search_at = now + SEARCH_INTERVAL_MS;
                await_lost_bodies(&reports).await;
            }
            let arrivals = reports.awaiting_bodies.lock().clone();
            tokio::time::sleep(ARRIVAL_DELAY).await;
            let mut unreachable = BTreeSet::new();
            for uid in arrivals {
                let is_waiting = reports.awaiting_bodies.lock().remove(&uid);
                if is_waiting {
                    collect(&reports, uid, &mut unreachable).await;
                }
                tokio::task::consume_budget().await;
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Schedules a collection for each agent of this node that lacks one of its bodies here.
async fn await_lost_bodies(reports: &Reports) {
    for uid in reports.sessions.registry.uids() {
        let record = owned_record(&reports.node, uid);
        if record.is_some_and(|record| record.bodies().any(|hash| !reports.bodies.contains(hash))) {
            reports.awaiting_bodies.lock().insert(uid);
        }
        tokio::task::consume_budget().await;
    }
}

/// Copies the bodies that this node lacks, or requests them from the agent. A body node that does not answer is added
/// to `unreachable`, so that it delays only one agent.
async fn collect(reports: &Reports, uid: InstanceUid, unreachable: &mut BTreeSet<NodeId>) {
    let Some((record, agent)) = owned_record(&reports.node, uid).zip(reports.sessions.registry.get(uid)) else {
        return;
    };
    let quota_key = agent.lock().quota_key(&reports.node, Some(uid));
    let mut update = AgentUpdate::default();
    for hash in missing_bodies(reports, &record, &update) {
        let fetched = if unreachable.contains(&record.body_node) {
            Ok(None)
        } else {
            fetch_from(&reports.node, record.body_node, hash).await
        };
        if fetched.is_err() {
            unreachable.insert(record.body_node);
        }
        let Ok(Some(body)) = fetched else {
            reports.sessions.request_full_states(BTreeSet::from([uid]));
            return;
        };
        let is_effective = record.effective == Some(hash);
        let body = if is_effective { reports.bodies.compact(quota_key.clone(), hash, body) } else { body.into() };
        reports.bodies.put_untracked(&quota_key, hash, body);
    }
    update.moves_body_node = completes_move(reports, uid, &update);
    if update.moves_body_node {
        reports.batches.report(uid, quota_key, update, &reports.node.consensus, reports.node.clock.boot_time());
    }
}

/// Returns whether this node, which has stored the bodies of `update`, can become the agent's new body node. If so,
/// nothing remains to be collected.
pub(super) fn completes_move(reports: &Reports, uid: InstanceUid, update: &AgentUpdate) -> bool {
    let record = owned_record(&reports.node, uid).filter(|record| record.body_node != reports.node.id);
    let is_complete = record.is_some_and(|record| missing_bodies(reports, &record, update).is_empty());
    if is_complete {
        reports.awaiting_bodies.lock().remove(&uid);
    }
    is_complete
}

/// Returns the agent's record if this node owns the agent, so that no other node can add bodies to the record.
fn owned_record(node: &LocalNode, uid: InstanceUid) -> Option<Arc<AgentRecord>> {
    node.recorded_fence(uid)?;
    node.consensus.view().fleet.agent_record(uid).cloned()
}

/// Returns the bodies of a record that this node lacks, and that `update` does not replace.
fn missing_bodies(reports: &Reports, record: &AgentRecord, update: &AgentUpdate) -> Vec<BodyHash> {
    let has_other_components =
        update.components_hash.as_deref().is_some_and(|hash| record.profile.components_hash.as_deref() != Some(hash));
    let kept = [
        if update.effective.is_none() { record.effective } else { None },
        if update.health.is_none() { record.health.as_ref().and_then(|health| health.body) } else { None },
        if update.components.is_none() && !has_other_components { record.profile.components } else { None },
    ];
    kept.into_iter().flatten().filter(|hash| !reports.bodies.pin_if_stored(*hash)).collect()
}

/// Fetches a body from an agent's `body_node`, or else from any other live node, because the bodies of an agent that
/// has just moved can be on several nodes.
///
/// Returns `None` if no reachable node has the body.
pub async fn fetch(node: &LocalNode, hash: BodyHash, body_node: NodeId) -> Option<Bytes> {
    if let Ok(Some(body)) = fetch_from(node, body_node, hash).await {
        return Some(body);
    }
    let view = node.consensus.view();
    let others = view.fleet.nodes().filter(|other| other.live && other.id != body_node);
    let mut fetches: FuturesUnordered<_> = others.map(|other| fetch_from(node, other.id, hash)).collect();
    while let Some(fetched) = fetches.next().await {
        if let Ok(Some(body)) = fetched {
            return Some(body);
        }
    }
    None
}

/// Fetches a body from `peer`. Returns `None` if that is this node, or if it has no intact copy.
async fn fetch_from(node: &LocalNode, peer: NodeId, hash: BodyHash) -> io::Result<Option<Bytes>> {
    if peer == node.id {
        return Ok(None);
    }
    let Some(remote_nodes) = node.remote_nodes.get() else {
        return Ok(None);
    };
    let fetched = remote_nodes.body(peer, hash, FETCH_TIMEOUT).await;
    let body = fetched
        .inspect_err(|error| tracing::debug!(peer.id = peer.0, %error, "could not fetch a body from another node"))?;
    Ok(body.filter(|body| BodyHash::of(body) == hash))
}

#[cfg(test)]
mod tests;
