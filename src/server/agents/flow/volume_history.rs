//! Records the volume of all groups once a minute. Every node asks all nodes for their counts, and keeps the same sums.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::heavy;
use ampora_fleet::records::Group;
use ampora_fleet::state::Fleet;
use ampora_flow::volume::{NAMED_STREAMS_MAX, Usage};
use ampora_ids::NodeId;
use ampora_index::flow::volume::{self, Gathered};
use ampora_time::WallTime;
use tokio_util::sync::CancellationToken;

use super::{Flow, ask};

const MINUTE_MS: u64 = 60_000;

/// The time after the end of a minute at which it is recorded. It has then ended by the clock of every node.
const DELAY_MS: u64 = 11_000;

/// Runs until `stop` is cancelled.
pub(super) async fn drive(flow: &Arc<Flow>, stop: &CancellationToken) {
    loop {
        // A node that was dead throughout a minute has none of its counts, so the minute is complete without it.
        let mut dead = dead_nodes(&flow.node.consensus.view().fleet);
        let now = flow.node.clock.wall_time();
        let end = now + (MINUTE_MS - now.as_ms() % MINUTE_MS);
        let round = async {
            tokio::time::sleep(Duration::from_millis(end.ms_since(now) + DELAY_MS)).await;
            let fleet = flow.node.consensus.view().fleet.clone();
            dead = &dead & &dead_nodes(&fleet);
            record_minute(flow, fleet, end, &dead).await;
        };
        if stop.run_until_cancelled(round).await.is_none() {
            return;
        }
    }
}

fn dead_nodes(fleet: &Fleet) -> BTreeSet<NodeId> {
    fleet.nodes().filter(|node| !node.live).map(|node| node.id).collect()
}

/// Records the minute before `end`, for the groups whose members have all counted throughout it.
async fn record_minute(flow: &Arc<Flow>, fleet: Fleet, end: WallTime, dead: &BTreeSet<NodeId>) {
    let mut windows = BTreeMap::new();
    for group in fleet.groups(None).filter(|group| group.volume) {
        if let Some(window) = volume::window(&fleet, group, end).filter(|window| window.ends_at(end)) {
            windows.insert(Arc::clone(&group.name), window.last_minute());
        }
    }
    let now = flow.node.clock.wall_time();
    // If the clock was set back, the minute has not ended.
    if windows.is_empty() || now < end {
        return;
    }
    let Gathered { groups, missing } =
        volume::gather(&fleet, &windows, now, |node, question| ask(flow, node, question)).await;
    if !missing.iter().all(|node| dead.contains(node)) {
        return flow.volume_upkeep.note_gap();
    }
    let writer = Arc::clone(flow);
    if heavy(move || store(&writer, &fleet, end - MINUTE_MS, groups)).await.is_ok() {
        flow.volume_upkeep.note_change();
    }
}

/// Stores one minute. The room for names is divided equally between the teams, and then between the groups of each.
fn store(flow: &Flow, fleet: &Fleet, minute: WallTime, groups: BTreeMap<Arc<str>, Usage>) {
    let mut teams = BTreeMap::<_, Vec<(&Group, Usage)>>::new();
    for (name, usage) in groups.into_iter().filter(|(_, usage)| !usage.streams.is_empty()) {
        if let Some(group) = fleet.group(&name) {
            teams.entry(&group.team).or_default().push((group, usage));
        }
    }
    let team_share = NAMED_STREAMS_MAX / teams.len().max(1);
    let cluster_flow = flow.cluster_flow();
    let mut history = cluster_flow.volume_history.write();
    history.retain(|known| {
        fleet.group(&known.name).is_some_and(|group| group.volume && volume::identity(group) == *known)
    });
    for groups in teams.into_values() {
        let share = team_share / groups.len();
        for (group, usage) in groups {
            history.record(&volume::identity(group), minute, usage, share);
        }
    }
}
