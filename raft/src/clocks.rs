//! Determines wall time from the clocks of a majority of voters.
//!
//! The clock of one node may be wrong by weeks. Deadlines must not depend on that clock, even if it is the leader's.

use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::NoteClock;
use ampora_ids::NodeId;
use ampora_time::WallTime;
use futures_util::future::{BoxFuture, join_all};

use crate::handle::Consensus;
use crate::wire::RaftRequest;

/// How long to wait for the clock of one member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A clock that differs from the majority by more than this is reported as wrong.
const DIFFERENCE_MAX_MS: u64 = 60_000;

/// The result of comparing the clocks of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockComparison {
    /// The correction for the clock of this node, in milliseconds; `None` if no majority agrees.
    pub correction_ms: Option<i64>,
    /// Nodes whose clocks differ from the majority by more than a minute, and by how many milliseconds they are
    /// ahead.
    ///
    /// If no majority agrees, this lists all nodes that responded, or none if their clocks all match this node's.
    pub wrong: Vec<(NodeId, i64)>,
}

impl Consensus {
    /// Compares the clocks of all voters. A single node uses its own clock.
    pub fn clocks(&self) -> BoxFuture<'_, ClockComparison> {
        Box::pin(async move {
            let status = self.status();
            let own_time = self.clock.wall_time();
            let is_alone = status.voters == [status.node] || mutants::is_active(Mutant::LeaderClockTrusted);
            if is_alone {
                return compare_clocks(own_time, &[(status.node, own_time)], 1);
            }
            let others = status.voters.iter().filter(|voter| **voter != status.node);
            let calls = others.map(|voter| async move {
                let request = RaftRequest::member_state();
                let call = self.network.call(*voter, request, REQUEST_TIMEOUT);
                let response = tokio::time::timeout(REQUEST_TIMEOUT, call).await.ok()?.ok()?;
                Some((*voter, response.into_member_state()?.wall_time))
            });
            let responses = join_all(calls).await;
            let mut clocks: Vec<_> = responses.into_iter().flatten().collect();
            let own_time = self.clock.wall_time();
            clocks.push((status.node, own_time));
            compare_clocks(own_time, &clocks, status.voters.len())
        })
    }

    /// Builds the proposal that records wall time, using the corrected clock of this node.
    ///
    /// `begins` means that this leader was just elected.
    pub fn clock_proposal(&self, begins: bool, correction_ms: i64) -> NoteClock {
        let wall_time = self.clock.wall_time().offset_by(correction_ms);
        NoteClock { begins, wall_time }
    }
}

/// Finds the time on which a majority of the voters agrees. A voter that did not respond counts as disagreeing.
fn compare_clocks(own_time: WallTime, clocks: &[(NodeId, WallTime)], voter_count: usize) -> ClockComparison {
    let is_near = |a: WallTime, b: WallTime| a.abs_diff(b) <= DIFFERENCE_MAX_MS;
    let count_agreeing = |reference: WallTime| clocks.iter().filter(|(_, clock)| is_near(*clock, reference)).count();
    let times = clocks.iter().map(|(_, clock)| *clock);
    let agreed_time = times.filter(|clock| count_agreeing(*clock) > voter_count / 2).min();
    let offset_ms = |clock: WallTime, reference: WallTime| {
        let difference = i128::from(clock.as_ms()) - i128::from(reference.as_ms());
        i64::try_from(difference).unwrap_or(i64::MAX)
    };
    let reference_time = agreed_time.unwrap_or(own_time);
    // Without a majority, all clocks are reported as wrong if any of them differs from this node's clock.
    let is_disputed = count_agreeing(own_time) < clocks.len();
    let wrong = clocks.iter().filter(|(_, clock)| agreed_time.map_or(is_disputed, |agreed| !is_near(*clock, agreed)));
    ClockComparison {
        correction_ms: agreed_time.map(|agreed_time| offset_ms(agreed_time, own_time)),
        wrong: wrong.map(|(node, clock)| (*node, offset_ms(*clock, reference_time))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;
    const NOW: WallTime = WallTime::from_ms(20_000 * DAY);

    /// Returns the correction for node 1, and the nodes whose clocks are wrong.
    fn correction_and_outliers(own: WallTime, others: &[WallTime], voters: usize) -> (Option<i64>, Vec<u64>) {
        let clocks = (2..).zip(others).map(|(node, clock)| (NodeId(node), *clock));
        let clocks: Vec<_> = [(NodeId(1), own)].into_iter().chain(clocks).collect();
        let comparison = compare_clocks(own, &clocks, voters);
        let wrong = comparison.wrong.iter().map(|(node, _)| node.0).collect();
        (comparison.correction_ms, wrong)
    }

    #[test]
    fn a_leader_whose_clock_is_wrong_follows_the_majority() {
        let forty_days_ms = 40 * 86_400_000;
        let (ahead, behind) = (NOW + 40 * DAY, NOW - 40 * DAY);
        assert_eq!(correction_and_outliers(ahead, &[NOW, NOW], 3), (Some(-forty_days_ms), vec![1]));
        assert_eq!(correction_and_outliers(behind, &[NOW, NOW], 3), (Some(forty_days_ms), vec![1]));
        assert_eq!(correction_and_outliers(NOW + 5, &[NOW, ahead], 3), (Some(-5), vec![3]));
        assert_eq!(correction_and_outliers(NOW, &[], 1), (Some(0), vec![]));
    }

    #[test]
    fn no_clock_is_corrected_without_a_majority() {
        let ahead = NOW + 40 * DAY;
        assert_eq!(correction_and_outliers(ahead, &[NOW], 3), (None, vec![1, 2]), "one voter is down");
        assert_eq!(correction_and_outliers(NOW, &[NOW], 3), (Some(0), vec![]));
        assert_eq!(correction_and_outliers(NOW, &[], 3), (None, vec![]));
        assert_eq!(correction_and_outliers(NOW, &[NOW], 5), (None, vec![]));
    }
}
