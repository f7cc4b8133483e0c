//! Derives *cluster time*, the time of day on which a majority of the voters agrees.
//!
//! The clock of one machine may be wrong by weeks, so this module is the only part of a node that reads it. Cluster time
//! advances with boot time, and is set only after a comparison of the voters' clocks. It therefore keeps running without a
//! quorum, and a step of this machine's clock alone never reaches it. See `docs/adr/2027-01-01-cluster-time.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_ids::NodeId;
use ampora_time::{BootTime, Clock, DeadlineTime, WallTime};
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;

use crate::handle::Consensus;
use crate::wire::RaftRequest;

/// Two clocks agree if they differ by at most this much.
pub const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// How long to wait for the clock of one voter.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Smaller differences are not corrected, so that rounding does not move cluster time back and forth.
const CORRECTION_MIN_MS: u64 = 20;

/// The state of cluster time, as one node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockStatus {
    /// Whether the clocks of a majority of the voters agreed at the last comparison.
    pub is_agreed: bool,
    /// Whether cluster time has jumped within the last hour, or the cluster has returned from a long outage.
    pub has_jumped: bool,
    /// By how much this machine's clock is ahead of cluster time; negative if it is behind.
    pub machine_ahead_ms: i64,
}

impl ClockStatus {
    /// Returns `true` if cluster time may be wrong.
    pub fn is_in_doubt(self) -> bool {
        !self.is_agreed || self.has_jumped
    }

    /// Returns `true` if this machine's clock does not agree with cluster time.
    pub fn is_machine_wrong(self) -> bool {
        self.machine_ahead_ms.unsigned_abs() > CLOCK_TOLERANCE_MS
    }
}

/// The boot time of this machine, and cluster time.
pub(super) struct ClusterClock {
    pub(super) machine: Arc<dyn Clock>,
    /// Cluster time minus boot time.
    offset_ms: AtomicI64,
    agreement: Mutex<Agreement>,
    /// Held during a comparison, whose readings are relative to `offset_ms`.
    comparing: tokio::sync::Mutex<()>,
}

/// Whether a majority of the clocks agrees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Agreement {
    /// None has agreed since this node started, so this machine's clock is the best guess.
    NotYet,
    Present,
    Lost,
}

impl ClusterClock {
    /// Starts from the machine's clock.
    pub(super) fn new(machine: Arc<dyn Clock>) -> Self {
        let offset_ms = machine.wall_time().offset_from(WallTime::from_ms(machine.boot_time().as_ms()));
        Self {
            machine,
            offset_ms: offset_ms.into(),
            agreement: Mutex::new(Agreement::NotYet),
            comparing: tokio::sync::Mutex::default(),
        }
    }

    fn machine_ahead_ms(&self) -> i64 {
        let before = self.wall_time();
        let reading = self.machine.wall_time();
        ahead_ms(reading, before, self.wall_time())
    }

    /// Takes over the result of a comparison: by how much the majority is ahead of cluster time, if there is one.
    fn follow(&self, majority_ahead_ms: Option<i64>) {
        let mut agreement = self.agreement.lock();
        let correction_ms = match (majority_ahead_ms, *agreement) {
            (Some(ahead_ms), _) => {
                *agreement = Agreement::Present;
                ahead_ms
            }
            (None, Agreement::NotYet) => self.machine_ahead_ms(),
            (None, Agreement::Present | Agreement::Lost) => {
                *agreement = Agreement::Lost;
                0
            }
        };
        if correction_ms.unsigned_abs() >= CORRECTION_MIN_MS {
            self.offset_ms.fetch_add(correction_ms, Ordering::Relaxed);
        }
    }
}

impl Clock for ClusterClock {
    fn boot_time(&self) -> BootTime {
        self.machine.boot_time()
    }

    fn wall_time(&self) -> WallTime {
        WallTime::from_ms(self.boot_time().as_ms()).offset_by(self.offset_ms.load(Ordering::Relaxed))
    }
}

impl Consensus {
    /// Returns the clock of this node. Its wall time is cluster time.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// Returns the current deadline time. What has passed its deadline must be refused.
    pub fn deadline_time(&self) -> DeadlineTime {
        self.view().fleet.deadline_time(self.fleet_time(), self.clock.wall_time())
    }

    /// Returns the time by which old things may be deleted. It is behind cluster time while that is in doubt.
    pub fn trusted_time(&self) -> WallTime {
        self.view().fleet.trusted_time(self.fleet_time())
    }

    /// Returns what this node knows about the time.
    pub fn clock_status(&self) -> ClockStatus {
        let is_agreed = *self.clock.agreement.lock() == Agreement::Present;
        ClockStatus {
            is_agreed,
            has_jumped: self.view().fleet.clock_record().doubted_jump(self.fleet_time()).is_some(),
            machine_ahead_ms: self.clock.machine_ahead_ms(),
        }
    }

    /// Compares the clocks of the voters, and sets cluster time if a majority agrees. Takes at most two seconds.
    pub fn compare_clocks(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _comparing = self.clock.comparing.lock().await;
            let status = self.status();
            let voters = if mutants::is_active(Mutant::OwnClockTrusted) { vec![status.node] } else { status.voters };
            let readings = join_all(voters.iter().map(|voter| self.read_clock(*voter, status.node))).await;
            self.clock.follow(majority_ahead_ms(readings.into_iter().flatten().collect(), voters.len()));
        })
    }

    /// Returns by how much the machine's clock of a voter is ahead of cluster time; `None` if the voter does not answer.
    async fn read_clock(&self, voter: NodeId, own_id: NodeId) -> Option<i64> {
        if voter == own_id {
            return Some(self.clock.machine_ahead_ms());
        }
        let before = self.clock.wall_time();
        let call = self.network.call(voter, RaftRequest::member_state(), REQUEST_TIMEOUT);
        let response = tokio::time::timeout(REQUEST_TIMEOUT, call).await.ok()?.ok()?;
        Some(ahead_ms(response.into_member_state()?.wall_time, before, self.clock.wall_time()))
    }
}

/// Returns by how much a clock is ahead that was read between the cluster times `before` and `after`. The time that the
/// reading took counts in the clock's favor.
fn ahead_ms(reading: WallTime, before: WallTime, after: WallTime) -> i64 {
    reading.offset_from(reading.max(before).min(after))
}

/// Returns the median of the clocks that agree with a majority of all voters; `None` if there are none. Each clock is given by
/// how much it is ahead of cluster time. Of two medians, the one that needs the smaller correction is taken.
fn majority_ahead_ms(mut clocks: Vec<i64>, voter_count: usize) -> Option<i64> {
    clocks.sort_unstable();
    let count_agreeing = |clock: i64| clocks.iter().filter(|other| other.abs_diff(clock) <= CLOCK_TOLERANCE_MS).count();
    let agreed: Vec<i64> = clocks.iter().copied().filter(|clock| count_agreeing(*clock) > voter_count / 2).collect();
    let medians = agreed.get(agreed.len().checked_sub(1)? / 2..=agreed.len() / 2)?;
    medians.iter().copied().min_by_key(|clock| clock.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const START: WallTime = WallTime::from_ms(1_700_000_000_000);

    #[derive(Default)]
    struct Machine {
        boot_ms: AtomicU64,
        error_ms: AtomicI64,
    }

    impl Clock for Machine {
        fn boot_time(&self) -> BootTime {
            BootTime::from_ms(self.boot_ms.load(Ordering::Relaxed))
        }

        fn wall_time(&self) -> WallTime {
            (START + self.boot_time().as_ms()).offset_by(self.error_ms.load(Ordering::Relaxed))
        }
    }

    #[test]
    fn one_wrong_clock_of_three_is_outvoted_however_wrong_it_is() {
        for error_ms in [30_000, -30_000, 2 * HOUR_MS, -2 * HOUR_MS] {
            assert_eq!(majority_ahead_ms(vec![error_ms, 0, 0], 3), Some(0));
            assert_eq!(majority_ahead_ms(vec![0, -error_ms, -error_ms], 3), Some(-error_ms));
        }
    }

    #[test]
    fn a_voter_that_does_not_answer_counts_as_disagreeing() {
        assert_eq!(majority_ahead_ms(vec![0, HOUR_MS], 3), None);
        assert_eq!(majority_ahead_ms(vec![0], 3), None);
        assert_eq!(majority_ahead_ms(vec![0, 5], 4), None);
        assert_eq!(majority_ahead_ms(Vec::new(), 0), None);
        assert_eq!(majority_ahead_ms(vec![-30_000, 5], 3), Some(5));
        assert_eq!(majority_ahead_ms(vec![-HOUR_MS], 1), Some(-HOUR_MS));
    }

    #[test]
    fn a_slow_answer_is_no_difference() {
        let (before, after) = (START, START + 900);
        assert_eq!(
            [START - 5, START + 1, START + 899, START + 905].map(|at| ahead_ms(at, before, after)),
            [-5, 0, 0, 5]
        );
    }

    #[test]
    fn the_machine_sets_the_time_only_until_a_majority_has_agreed() {
        let machine = Arc::new(Machine::default());
        machine.error_ms.store(HOUR_MS, Ordering::Relaxed);
        let clock = ClusterClock::new(machine.clone());
        assert_eq!(clock.wall_time().offset_from(START), HOUR_MS);

        machine.error_ms.store(2 * HOUR_MS, Ordering::Relaxed);
        clock.follow(None);
        assert_eq!(clock.wall_time().offset_from(START), 2 * HOUR_MS);

        clock.follow(Some(-2 * HOUR_MS));
        assert_eq!((clock.wall_time(), clock.machine_ahead_ms()), (START, 2 * HOUR_MS));

        // Without a quorum, the time keeps running, whatever the machine's clock does.
        machine.boot_ms.store(600_000, Ordering::Relaxed);
        machine.error_ms.store(-HOUR_MS, Ordering::Relaxed);
        clock.follow(None);
        assert_eq!(clock.wall_time(), START + 600_000);
    }
}
