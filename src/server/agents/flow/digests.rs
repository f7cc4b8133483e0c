//! Sends this node's *digest*, a summary of the flow of its agents, to all other nodes, and merges the digests of all
//! nodes into the figures of the whole cluster (`ClusterFlow`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::heavy;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_index::flow::{ClusterFlow, Figures, Observations, Tiers};
use ampora_time::BootTime;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::messages::{self, Message};
use super::tracks::handover::Departures;
use super::{Flow, intake, outlets, tracks};
use crate::node::LocalNode;

/// The time between digests grows with the fleet, so that they take a small and constant share of a core.
const PERIOD_PER_AGENT: Duration = Duration::from_micros(100);
const PERIOD_MIN: Duration = Duration::from_secs(1);
const PERIOD_MAX: Duration = Duration::from_secs(10);

/// The age at which a digest no longer counts.
const DIGEST_AGE_MAX_MS: u64 = 35_000;

/// The latest digest, or the latest observations, of each node, with the time at which they arrived.
#[derive(Debug, Default)]
pub(super) struct Latest<T>(Mutex<BTreeMap<NodeId, (BootTime, Arc<T>)>>);

impl<T> Latest<T> {
    pub(super) fn insert(&self, node: NodeId, digest: Arc<T>, now: BootTime) {
        self.0.lock().insert(node, (now, digest));
    }

    /// Returns the recent digests of live nodes, and drops the others.
    fn current(&self, fleet: &Fleet, now: BootTime) -> BTreeMap<NodeId, Arc<T>> {
        let mut digests = self.0.lock();
        digests.retain(|node, (at, _)| {
            now.ms_since(*at) < DIGEST_AGE_MAX_MS && fleet.node(*node).is_some_and(|record| record.live)
        });
        digests.iter().map(|(node, (_, digest))| (*node, Arc::clone(digest))).collect()
    }
}

/// Returns the live nodes other than this one.
pub(super) fn other_nodes(node: &LocalNode, fleet: &Fleet) -> Vec<NodeId> {
    fleet.nodes().filter(|other| other.live && other.id != node.id).map(|other| other.id).collect()
}

/// Exchanges digests until `stop` is cancelled. Nothing is sent while flow is not measured and no host was recently
/// refused.
pub(super) async fn drive(flow: &Arc<Flow>, stop: &CancellationToken) {
    let mut was_in_use = false;
    loop {
        let fleet = flow.node.consensus.view().fleet.clone();
        let agents = u32::try_from(fleet.agent_records_len()).unwrap_or(u32::MAX);
        let pause = tokio::time::sleep(PERIOD_PER_AGENT.saturating_mul(agents).clamp(PERIOD_MIN, PERIOD_MAX));
        let round = async { tokio::join!(exchange(flow, fleet, was_in_use), pause).0 };
        let Some(is_in_use) = stop.run_until_cancelled(round).await else { return };
        was_in_use = is_in_use;
    }
}

/// Computes this node's digest, rebuilds the cluster's figures, and sends the digest to the other nodes. Returns
/// whether there was anything to send.
async fn exchange(flow: &Arc<Flow>, fleet: Fleet, was_in_use: bool) -> bool {
    let fleet_time = flow.node.consensus.fleet_time();
    let this_node = Some(flow.node.id);
    flow.logs.retain(|uid| fleet.log_stream(uid, fleet_time).is_some() && intake::owner(&fleet, uid) == this_node);
    flow.samples.sweep(&flow.node, &fleet);
    // Agents keep exporting while a rollout switches flow off, and some export without being asked.
    let has_flow = !flow.cluster_flow().statuses.is_empty()
        || fleet.groups(None).any(|group| group.flow || group.settled.as_ref().is_some_and(|settled| settled.flow));
    let summing = {
        let flow = Arc::clone(flow);
        let fleet = fleet.clone();
        heavy(move || {
            flow.volume.sweep(&fleet, flow.node.clock.wall_time());
            let mut departures = Departures::default();
            let (digest, mut observations) = tracks::sweep(&flow, &fleet, has_flow, &mut departures);
            observations.refusals = flow.node.refusals.current(flow.node.clock.wall_time());
            let digest = Arc::new(digest);
            let observations = Arc::new(observations);
            flow.observations.insert(flow.node.id, Arc::clone(&observations), flow.node.clock.boot_time());
            flow.digests.insert(flow.node.id, Arc::clone(&digest), flow.node.clock.boot_time());
            publish(&flow, &fleet, has_flow);
            (digest, observations, departures)
        })
    };
    let Ok((digest, observations, departures)) = summing.await else { return was_in_use };
    let is_in_use = has_flow || !digest.statuses.is_empty() || !observations.refusals.is_empty();
    if is_in_use || was_in_use {
        let all = [Message::Observations(observations), Message::Digest(digest)];
        let nodes = other_nodes(&flow.node, &fleet);
        join_all(nodes.iter().flat_map(|node| all.iter().map(|message| messages::send(flow, *node, message)))).await;
    }
    departures.send(flow).await;
    outlets::load_requested(flow, &fleet).await;
    is_in_use
}

/// Merges the digests into a new cluster flow, and records its rates in the archive.
fn publish(flow: &Flow, fleet: &Fleet, has_flow: bool) {
    let old = flow.cluster_flow();
    let digests = flow.digests.current(fleet, flow.node.clock.boot_time());
    let mut figures = Figures::default();
    // A time in the future comes from a clock that was corrected since, and would hide all later reports.
    figures.at = old.figures.at.filter(|at| *at <= flow.node.clock.wall_time());
    digests.values().for_each(|digest| figures.merge(&digest.figures.within(fleet)));
    let statuses = digests.values().flat_map(|digest| digest.statuses.iter().copied()).collect();
    let mut missing = other_nodes(&flow.node, fleet);
    missing.retain(|node| has_flow && !digests.contains_key(node));
    let seen = flow.observations.current(fleet, flow.node.clock.boot_time());
    let mut observations = Observations::default();
    seen.values().for_each(|part| observations.merge(part));
    let is_complete = !has_flow || other_nodes(&flow.node, fleet).iter().all(|node| seen.contains_key(node));
    let observations = is_complete.then_some(observations);
    let tiers = Tiers::of(fleet);
    let traffic = figures.traffic(&tiers, None);
    if !missing.is_empty() {
        // Rates that lack some nodes would look like a loss of data, so they are not recorded.
        flow.series_upkeep.note_gap();
    } else if !traffic.groups.is_empty() {
        old.archive.write().record(flow.node.clock.wall_time(), &traffic, &tiers);
        flow.series_upkeep.note_change();
    }
    let statuses = old.statuses.replaced_by(statuses);
    let suspects: BTreeSet<_> = digests.values().flat_map(|digest| digest.suspects.iter().copied()).collect();
    let have_suspects_changed = suspects != old.suspects;
    let archive = Arc::clone(&old.archive);
    let volume_history = Arc::clone(&old.volume_history);
    *flow.cluster.write() =
        Arc::new(ClusterFlow { figures, statuses, suspects, missing, observations, archive, volume_history });
    if have_suspects_changed {
        flow.node.changes.check_rollouts();
    }
}
