//! Records the progress of members in the log.
//!
//! Every ten seconds the leader records which entries each member has confirmed. From time to time, it also records a
//! digest of the fleet. Each node compares that digest with its own.

use std::time::Duration;

use ampora_fleet::proposal::NoteProgress;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::CONFIRMED_MAX;
use ampora_ids::{Epoch, NodeId};
use ampora_time::{BootTime, Clock};

use crate::handle::Consensus;
use crate::status::RaftStatus;

/// How often to check whether there is something to record.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often to record progress. If a member loses entries that it confirmed after the last record, a new leader
/// cannot detect the loss.
const RECORD_PERIOD_MS: u64 = 10_000;

/// How often to compute digests while the set of live nodes is unchanged. Each digest reads the whole fleet on every
/// node.
const DIGEST_PERIOD_MS: u64 = 300_000;

/// The progress that the leader has already recorded.
#[derive(Debug, Default)]
struct RecordedProgress {
    /// Boot time at which progress was last recorded.
    recorded_at: Option<BootTime>,
    /// When the last digest was requested, and which nodes and epochs were live then.
    digest_request: Option<(BootTime, Vec<(NodeId, Epoch)>)>,
    /// The log index at which the last recorded digest was computed.
    digest_index: u64,
}

impl RecordedProgress {
    /// Returns the next record if one is due, and counts it as recorded. `own_digest` is this node's latest digest,
    /// with the log index at which it was computed.
    fn take_due(
        &mut self,
        now: BootTime,
        status: &RaftStatus,
        fleet: &Fleet,
        own_digest: Option<(u64, u128)>,
    ) -> Option<NoteProgress> {
        let has_elapsed = |since: BootTime, period_ms| now.ms_since(since) >= period_ms;
        let live_epochs = fleet.nodes().filter(|node| node.live);
        let live_epochs: Vec<_> = live_epochs.map(|node| (node.id, node.epoch)).collect();
        let is_digest_current = self.digest_request.as_ref().is_some_and(|(requested_at, requested_epochs)| {
            *requested_epochs == live_epochs && !has_elapsed(*requested_at, DIGEST_PERIOD_MS)
        });
        let takes_digest = !is_digest_current && all_run_this_version(fleet);
        let digest = own_digest.filter(|(index, _)| *index > self.digest_index);
        let is_due = self.recorded_at.is_none_or(|recorded_at| has_elapsed(recorded_at, RECORD_PERIOD_MS));
        if !is_due && !takes_digest && digest.is_none() {
            return None;
        }
        self.recorded_at = Some(now);
        if takes_digest {
            self.digest_request = Some((now, live_epochs));
        }
        if let Some((index, _)) = digest {
            self.digest_index = index;
        }
        Some(NoteProgress { confirmed: confirmed_indices(status), digest, takes_digest })
    }
}

/// Returns `true` if all nodes last ran the same Ampora version as this one. Digests are not comparable otherwise,
/// because versions may differ in how they apply an entry. A node that is down counts too, since it applies the entry
/// when it returns.
pub(super) fn all_run_this_version(fleet: &Fleet) -> bool {
    fleet.nodes().all(|node| &*node.version == env!("CARGO_PKG_VERSION"))
}

/// The confirmed index of each member, voters first. Members without a known index are omitted.
fn confirmed_indices(status: &RaftStatus) -> Vec<(NodeId, u64)> {
    let members = status.voters.iter().chain(&status.learners);
    let confirmed = members.filter_map(|member| {
        let (_, index) = status.matched.iter().find(|(node, _)| node == member)?;
        let index = (*index).min(status.committed_index);
        (index > 0).then_some((*member, index))
    });
    confirmed.take(CONFIRMED_MAX).collect()
}

impl Consensus {
    /// Records the progress of members while this node leads a cluster of several nodes. Never returns; drop the
    /// future to stop it.
    pub async fn drive_progress(self) {
        let mut period = tokio::time::interval(CHECK_INTERVAL);
        period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut recorded = RecordedProgress::default();
        loop {
            period.tick().await;
            let status = self.status();
            let view = self.view();
            if status.leader != Some(status.node) || !status.quorum {
                recorded = RecordedProgress::default();
                continue;
            }
            let is_alone = status.voters.len() + status.learners.len() < 2;
            if is_alone {
                continue;
            }
            let now = self.clock.boot_time();
            let own_digest = self.digest_comparison.own_digest();
            let Some(note) = recorded.take_due(now, &status, &view.fleet, own_digest) else {
                continue;
            };
            match self.propose_as_leader(note).await {
                Ok(Ok(())) => {}
                Ok(Err(rejection)) => tracing::warn!(%rejection, "the progress of members was not recorded"),
                Err(error) => {
                    tracing::debug!(%error, "the progress of members could not be recorded");
                    recorded = RecordedProgress::default();
                }
            }
        }
    }

    /// Waits until the state of this node differs from the leader's at the same index, and returns the index. The
    /// node must then stop serving.
    pub async fn wait_for_divergence(&self) -> u64 {
        self.digest_comparison.wait_for_divergence().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status() -> RaftStatus {
        RaftStatus {
            committed_index: 90,
            voters: vec![NodeId(1), NodeId(2), NodeId(3)],
            learners: vec![NodeId(4)],
            matched: vec![(NodeId(1), 95), (NodeId(2), 80), (NodeId(3), 0)],
            ..RaftStatus::default()
        }
    }

    #[test]
    fn only_known_and_committed_indices_are_recorded() {
        assert_eq!(confirmed_indices(&status()), [(NodeId(1), 90), (NodeId(2), 80)]);
    }

    #[test]
    fn a_new_leader_requests_a_digest_and_records_the_result_once() {
        let (mut recorded, fleet, status) = (RecordedProgress::default(), Fleet::default(), status());
        let mut next = |now, own_digest| recorded.take_due(now, &status, &fleet, own_digest);
        let first = next(BootTime::ZERO, None).unwrap();
        assert!(first.takes_digest && first.digest.is_none());
        assert_eq!(next(BootTime::from_ms(1_000), None), None);
        let second = next(BootTime::from_ms(2_000), Some((7, 1))).unwrap();
        assert_eq!((second.digest, second.takes_digest), (Some((7, 1)), false));
        assert_eq!(next(BootTime::from_ms(3_000), Some((7, 1))), None);
        let third = next(BootTime::from_ms(2_000 + RECORD_PERIOD_MS), Some((7, 1))).unwrap();
        assert_eq!((third.digest, third.takes_digest), (None, false));
        let later = next(BootTime::from_ms(DIGEST_PERIOD_MS), Some((7, 1))).unwrap();
        assert!(later.takes_digest);
    }
}
