//! Keeps noted how wall time stands to fleet time, so that the next leader can tell how long no node led. Wall time is
//! what a majority of the voters has on its clocks. While both run alike nothing is written; a step of the wall clock, or a
//! new leadership, is one entry.

use std::sync::Arc;
use std::time::Duration;

use ampora_raft::consensus::Clocks;
use ampora_raft::ids::NodeId;
use ampora_raft::records::Downtime;
use tokio_util::sync::CancellationToken;

use crate::agents::server::AgentServer;
use crate::cluster::origin;

/// Between two looks at the clocks.
const PERIOD: Duration = Duration::from_secs(1);

/// What the clocks may differ from the note before it is written again.
const STRAY_MAX_MS: u64 = 1_000;

/// For how long a leader believes what the clocks of others said.
const ASK_PERIOD_MS: u64 = 30_000;

/// Runs until `stop`.
pub(super) async fn drive(server: Arc<AgentServer>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let status = server.consensus.status();
    // the start of a node alone was the beginning of this leadership
    let mut begun = (status.voters == [status.node]).then_some(status.term);
    let (mut corrected, mut told) = (None, Vec::new());
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        let status = server.consensus.status();
        if status.leader != Some(status.node) {
            (begun, corrected) = (None, None);
            continue;
        }
        let begins = begun != Some(status.term);
        let now_ms = server.clock.boot_ms();
        let is_known =
            |(asked_ms, _): &(u64, i64)| now_ms.saturating_sub(*asked_ms) < ASK_PERIOD_MS;
        let known = corrected.filter(is_known).filter(|_| !begins);
        if known.is_none() {
            let clocks = server.consensus.clocks().await;
            tell(&clocks, &mut told);
            corrected = clocks
                .correction_ms
                .map(|correction_ms| (now_ms, correction_ms));
        }
        let Some((_, correction_ms)) = corrected else {
            continue;
        };
        let noted = server.consensus.view().fleet.downtime();
        let wall_ms = server.clock.wall_ms().saturating_add_signed(correction_ms);
        if !begins && !has_strayed(noted, server.consensus.fleet_time_ms(), wall_ms) {
            continue;
        }
        if known.is_some() {
            // the clock of this node may have been set since the others were asked
            corrected = None;
            continue;
        }
        let proposal = server.consensus.clock_note(begins, correction_ms);
        let origin = origin::of_node(server.author.node);
        match server.consensus.propose(origin, proposal).await {
            Ok(_) => begun = Some(status.term),
            Err(error) => tracing::warn!(%error, "wall time could not be noted"),
        }
    }
}

/// Names the nodes whose clocks are wrong, once.
fn tell(clocks: &Clocks, told: &mut Vec<NodeId>) {
    let wrong: Vec<NodeId> = clocks.wrong.iter().map(|(node, _)| *node).collect();
    if wrong == *told {
        return;
    }
    for (node, ahead_ms) in &clocks.wrong {
        tracing::warn!(
            peer.id = node.0,
            ahead_seconds = ahead_ms / 1_000,
            is_majority_known = clocks.correction_ms.is_some(),
            "the clock of this node differs from those of the other voters: set it right"
        );
    }
    *told = wrong;
}

/// Whether the clocks stand to each other otherwise than when it was noted.
fn has_strayed(noted: Downtime, fleet_ms: u64, wall_ms: u64) -> bool {
    let ahead = |wall_ms: u64, fleet_ms: u64| i128::from(wall_ms) - i128::from(fleet_ms);
    let difference = ahead(wall_ms, fleet_ms) - ahead(noted.wall_ms, noted.at_ms);
    difference.unsigned_abs() > u128::from(STRAY_MAX_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_that_run_alike_are_not_noted_again() {
        let noted = Downtime {
            total_ms: 0,
            wall_ms: 1_000_000,
            at_ms: 5_000,
        };
        assert!(!has_strayed(noted, 5_000, 1_000_000));
        assert!(!has_strayed(noted, 9_005_000, 10_000_900));
        assert!(has_strayed(noted, 5_000, 1_001_001));
        assert!(has_strayed(noted, 7_000, 1_000_000));
        assert!(has_strayed(noted, 5_000, 0));
        assert!(has_strayed(Downtime::default(), 5_000, 1_000_000));
    }
}
