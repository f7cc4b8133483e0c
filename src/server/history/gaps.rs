//! Records lost events as gaps in the replicated state, and says which gaps concern an answer.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::history::DropReason;
use ampora_cluster::origin;
use ampora_fleet::proposal::NoteHistoryGap;
use ampora_fleet::records::{GapCause, HistoryGap, HistoryGaps};
use ampora_ids::NodeId;
use ampora_raft::{Consensus, ProposeError};
use ampora_time::WallTime;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The interval at which this node's gaps are recorded.
const PERIOD: Duration = Duration::from_secs(1);

/// The gaps of this node that the replicated state does not have yet. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct PendingGaps(Arc<Mutex<HistoryGaps>>);

impl PendingGaps {
    /// Counts lost events, and notes their period as a gap. An end of [`WallTime::MAX`] stands for the present.
    pub fn lose(&self, reason: DropReason, events: u64, period: RangeInclusive<WallTime>) {
        let cause = match reason {
            DropReason::QueueFull | DropReason::Stopped | DropReason::Superseded => GapCause::Overload,
            DropReason::Collapsed | DropReason::SpoolFull | DropReason::DiskFull | DropReason::Overdue => {
                GapCause::NoSpace
            }
            DropReason::SpoolFailed | DropReason::Damaged => GapCause::Damage,
            DropReason::DatabaseRestored => GapCause::DatabaseWentBack,
        };
        if events > 0 {
            reason.count(events);
            self.add(HistoryGap { cause, since: *period.start(), until: *period.end(), events: Some(events) });
        }
    }

    /// Notes a gap. An end of [`WallTime::MAX`] stands for the present.
    pub fn add(&self, gap: HistoryGap) {
        self.0.lock().add(gap);
    }

    /// Returns the pending gaps.
    pub fn pending(&self) -> HistoryGaps {
        self.0.lock().clone()
    }

    /// Returns the recorded gaps together with the pending ones.
    pub(crate) fn with_recorded(&self, consensus: &Consensus) -> Vec<HistoryGap> {
        let mut gaps = consensus.view().fleet.history_gaps().clone();
        let now = consensus.clock().wall_time();
        self.pending().as_slice().iter().for_each(|gap| gaps.add(ended_by(*gap, now)));
        gaps.as_slice().to_vec()
    }

    /// Records the pending gaps every second, and a last time when `stop` is cancelled.
    pub async fn drive(self, consensus: Consensus, stop: CancellationToken) {
        while !stop.is_cancelled() {
            stop.run_until_cancelled(tokio::time::sleep(PERIOD)).await;
            let pending = std::mem::take(&mut *self.0.lock());
            for gap in pending.as_slice() {
                let gap = ended_by(*gap, consensus.clock().wall_time());
                if let Err(error) = record(&consensus, gap).await {
                    tracing::debug!(%error, "cannot record a gap of history yet");
                    // If the entry was committed after all, a second one would count the events twice.
                    let events = if error == ProposeError::OutcomeUnknown { None } else { gap.events };
                    self.add(HistoryGap { events, ..gap });
                }
            }
        }
    }
}

fn ended_by(gap: HistoryGap, now: WallTime) -> HistoryGap {
    if gap.until == WallTime::MAX { HistoryGap { until: now, ..gap } } else { gap }
}

async fn record(consensus: &Consensus, gap: HistoryGap) -> Result<(), ProposeError> {
    let status = consensus.status();
    if !status.quorum {
        // A proposal would wait for a leader, and its gap would be missing from answers meanwhile.
        return Err(ProposeError::not_leader(None));
    }
    consensus.propose(origin::of_node(status.node), NoteHistoryGap { gap }).await.map(drop)
}

/// A store of history that has not contributed to an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingSource {
    /// The spool of this node.
    Node(NodeId),
    /// Postgres has not answered.
    Postgres,
    /// Only a replica of Postgres has answered, which may be behind.
    Primary,
    /// Postgres has answered, but a dump is still being restored into it.
    UnfinishedRestore,
}

/// The gaps and limits of an answer from history. The default is an answer that lacks nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The time to which history reaches back, if the answer would otherwise include older events.
    pub complete_since: Option<WallTime>,
    /// The gaps in the period of the answer.
    pub gaps: Vec<HistoryGap>,
    pub missing_sources: Vec<MissingSource>,
}

impl Coverage {
    /// Returns the coverage of an answer about `period`, given all gaps and the time to which history reaches back.
    pub(crate) fn of(period: &RangeInclusive<WallTime>, mut gaps: Vec<HistoryGap>, start: Option<WallTime>) -> Self {
        let since = start.unwrap_or_default().max(*period.start());
        gaps.retain(|gap| gap.until >= since && gap.since <= *period.end());
        Self { complete_since: start.filter(|start| start > period.start()), gaps, missing_sources: Vec::new() }
    }

    /// Returns `true` if the answer has all events since [`Self::complete_since`].
    pub fn is_complete(&self) -> bool {
        self.gaps.is_empty() && self.missing_sources.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_names_only_the_limits_of_its_own_period() {
        let at = WallTime::from_ms;
        let gap = HistoryGap { cause: GapCause::NoSpace, since: at(20), until: at(30), events: Some(5) };
        let coverage =
            |since, until, start: Option<u64>| Coverage::of(&(at(since)..=at(until)), vec![gap], start.map(at));
        assert_eq!(coverage(31, 99, Some(10)), Coverage::default());
        assert_eq!(coverage(10, 19, None), Coverage::default());
        assert_eq!(coverage(30, 99, None).gaps, [gap]);
        assert_eq!(coverage(0, 99, Some(31)), Coverage { complete_since: Some(at(31)), ..Coverage::default() });
    }
}
