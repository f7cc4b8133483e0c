//! Keeps cluster time current on every node, and records it in the log on the leader.
//!
//! The record lets the fleet see a jump or an outage, and tells it which time it can trust.

use std::time::Duration;

use ampora_fleet::proposal::NoteClock;
use ampora_fleet::records::ClockRecord;
use ampora_time::{Clock, FleetTime, WallTime};

use crate::cluster_time::ClockStatus;
use crate::handle::Consensus;

/// The pause between two comparisons of the clocks.
const PAUSE: Duration = Duration::from_secs(1);

/// The pause while no majority agrees. It is shorter than an election, so that a node which has just started does not lead
/// with a wrong clock.
const PAUSE_WITHOUT_MAJORITY: Duration = Duration::from_millis(250);

/// The difference between cluster time and its record above which it is recorded again.
const DRIFT_MAX_MS: u64 = 1_000;

/// The age at which the record is renewed in any case. A single node may write nothing else for days, and its next restart
/// would then look like a long outage.
const RECORD_AGE_MAX_MS: u64 = 300_000;

impl Consensus {
    /// Compares the clocks of the voters, and records cluster time while this node leads. Never returns; drop the future to
    /// stop it.
    pub async fn drive_clock(self) {
        let mut recorded_term = None;
        let mut logged = ClockStatus { is_agreed: true, ..ClockStatus::default() };
        loop {
            self.compare_clocks().await;
            let status = self.status();
            let clock = self.clock_status();
            if status.quorum {
                log_changes(logged, clock);
                logged = clock;
            } else {
                // A leader that gets its quorum back keeps its term, but the time between was an outage all the same.
                recorded_term = None;
            }
            let begins = recorded_term != Some(status.term);
            let record = self.view().fleet.clock_record();
            let is_due = begins || is_outdated(record, self.fleet_time(), self.clock.wall_time());
            if status.leader == Some(status.node) && clock.is_agreed && is_due {
                match self.propose_as_leader(NoteClock { begins, wall_time: self.clock.wall_time() }).await {
                    Ok(_) => recorded_term = Some(status.term),
                    Err(error) => tracing::debug!(%error, "cluster time could not be recorded"),
                }
            }
            tokio::time::sleep(if clock.is_agreed { PAUSE } else { PAUSE_WITHOUT_MAJORITY }).await;
        }
    }
}

/// Returns `true` if the record is missing, is old, or no longer fits the two clocks.
fn is_outdated(record: ClockRecord, fleet_time: FleetTime, wall_time: WallTime) -> bool {
    fleet_time.ms_since(record.at) > RECORD_AGE_MAX_MS
        || record.wall_time_at(fleet_time).is_none_or(|expected| expected.abs_diff(wall_time) > DRIFT_MAX_MS)
}

fn log_changes(before: ClockStatus, now: ClockStatus) {
    if now.is_machine_wrong() && !before.is_machine_wrong() {
        tracing::warn!(
            ahead_seconds = now.machine_ahead_ms / 1_000,
            "the clock of this machine differs from cluster time: check its time synchronization"
        );
    }
    if before.is_agreed && !now.is_agreed {
        tracing::warn!("no majority of the voters agrees on the time: check their time synchronization");
    }
    if now.has_jumped && !before.has_jumped {
        tracing::warn!(
            "cluster time has jumped, or the cluster was down for long: if the time is wrong, correct it within an hour, \
             before anything is deleted by it"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_is_renewed_after_a_drift_and_every_few_minutes() {
        let (fleet_time, wall_time) = (FleetTime::from_ms(5_000), WallTime::from_ms(1_000_000));
        assert!(is_outdated(ClockRecord::default(), fleet_time, wall_time));
        let record = ClockRecord::default().with_reading(wall_time, fleet_time);
        assert!(!is_outdated(record, fleet_time + 60_000, wall_time + 61_000));
        assert!(is_outdated(record, fleet_time + 60_000, wall_time + 61_001));
        assert!(is_outdated(record, fleet_time + 60_000, wall_time + 58_999));
        assert!(is_outdated(record, fleet_time + 300_001, wall_time + 300_001));
    }
}
