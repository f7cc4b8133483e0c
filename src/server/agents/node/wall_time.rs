//! Records the offset between wall time and fleet time.
//!
//! Fleet time is a replicated clock that stops while there is no leader, so the offset grows during an outage. The
//! next leader uses this growth to compute how long the cluster had no leader.
//!
//! Wall time is taken from a majority of the voters. An entry is written only for a new leader or
//! when the offset changes.

use std::sync::Arc;
use std::time::Duration;

use ampora_cluster::origin;
use ampora_fleet::records::Downtime;
use ampora_ids::NodeId;
use ampora_raft::ClockComparison;
use ampora_time::{BootTime, FleetTime, WallTime};
use tokio_util::sync::CancellationToken;

use super::LocalNode;

/// The interval between checks of the clocks.
const PERIOD: Duration = Duration::from_secs(1);

/// The drift above which the offset is recorded again.
const DRIFT_MAX_MS: u64 = 1_000;

/// The time for which the leader reuses the clock readings of other voters.
const CLOCK_QUERY_PERIOD_MS: u64 = 30_000;

/// Records the offset whenever this node is the leader. Runs until `stop` is cancelled.
pub async fn drive(node: Arc<LocalNode>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let status = node.consensus.status();
    // If this node is the only voter, it has already recorded the offset for this term during startup.
    let mut recorded_term = (status.voters == [status.node]).then_some(status.term);
    // `clock_correction` holds the time of the last query and the amount to add to this node's wall time.
    let mut clock_correction = None;
    let mut logged_nodes = Vec::new();
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        let status = node.consensus.status();
        if status.leader != Some(status.node) {
            recorded_term = None;
            clock_correction = None;
            continue;
        }
        let is_new_term = recorded_term != Some(status.term);
        let now = node.clock.boot_time();
        let is_fresh = |(queried_at, _): &(BootTime, i64)| now.ms_since(*queried_at) < CLOCK_QUERY_PERIOD_MS;
        let cached_correction = if is_new_term { None } else { clock_correction.filter(is_fresh) };
        if cached_correction.is_none() {
            let clocks = node.consensus.clocks().await;
            log_wrong_clocks(&clocks, &mut logged_nodes);
            clock_correction = clocks.correction_ms.map(|correction_ms| (now, correction_ms));
        }
        let Some((_, correction_ms)) = clock_correction else {
            continue;
        };
        let recorded = node.consensus.view().fleet.downtime();
        let wall_time = node.clock.wall_time().offset_by(correction_ms);
        if !is_new_term && !has_drifted(recorded, node.consensus.fleet_time(), wall_time) {
            continue;
        }
        if cached_correction.is_some() {
            // Ask the voters again, because this node's clock may have been changed since the last query.
            clock_correction = None;
            continue;
        }
        let proposal = node.consensus.clock_proposal(is_new_term, correction_ms);
        let origin = origin::of_node(node.id);
        match node.consensus.propose(origin, proposal).await {
            Ok(_) => recorded_term = Some(status.term),
            Err(error) => tracing::warn!(%error, "wall time could not be recorded"),
        }
    }
}

/// Logs the nodes with wrong clocks whenever that set changes.
fn log_wrong_clocks(clocks: &ClockComparison, logged_nodes: &mut Vec<NodeId>) {
    let wrong: Vec<NodeId> = clocks.wrong.iter().map(|(node, _)| *node).collect();
    if wrong == *logged_nodes {
        return;
    }
    for (node, ahead_ms) in &clocks.wrong {
        tracing::warn!(
            peer.id = node.0,
            ahead_seconds = ahead_ms / 1_000,
            is_majority_known = clocks.correction_ms.is_some(),
            "the clock of a node differs from those of the other voters: check its time \
             synchronization"
        );
    }
    *logged_nodes = wrong;
}

/// Returns whether the offset between the clocks has drifted from the recorded one.
fn has_drifted(recorded: Downtime, fleet_time: FleetTime, wall_time: WallTime) -> bool {
    let offset =
        |wall_time: WallTime, fleet_time: FleetTime| i128::from(wall_time.as_ms()) - i128::from(fleet_time.as_ms());
    let difference = offset(wall_time, fleet_time) - offset(recorded.wall_time, recorded.at);
    difference.unsigned_abs() > u128::from(DRIFT_MAX_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stable_offset_is_not_recorded_again() {
        let recorded = Downtime { total_ms: 0, wall_time: WallTime::from_ms(1_000_000), at: FleetTime::from_ms(5_000) };
        // The arguments are fleet time and wall time. The recorded offset is 995 000 ms, with a tolerance of 1 000 ms.
        assert!(!has_drifted(recorded, FleetTime::from_ms(5_000), WallTime::from_ms(1_000_000)));
        assert!(!has_drifted(recorded, FleetTime::from_ms(9_005_000), WallTime::from_ms(10_000_900)));
        assert!(has_drifted(recorded, FleetTime::from_ms(5_000), WallTime::from_ms(1_001_001)));
        assert!(has_drifted(recorded, FleetTime::from_ms(7_000), WallTime::from_ms(1_000_000)));
        assert!(has_drifted(recorded, FleetTime::from_ms(5_000), WallTime::ZERO));
        assert!(has_drifted(Downtime::default(), FleetTime::from_ms(5_000), WallTime::from_ms(1_000_000)));
    }
}
