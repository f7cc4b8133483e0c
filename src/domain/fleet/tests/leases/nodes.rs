//! The local state of a simulated node: its epoch, its lease, and the resources that it considers its own.
//!
//! Each registration of a node starts a new *epoch*.

use std::collections::BTreeMap;

use ampora_fleet::time::{LeaseClock, RenewalStart};
use ampora_ids::{Epoch, Fence};
use ampora_time::BootTime;

use crate::clocks::{Clocks, Rng};
use crate::world::{DisabledRule, TTL_MS};

/// Something that a node can own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    Agent(u64),
    Lease(&'static str),
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) clocks: Clocks,
    pub(crate) suspended_until: u64,
    pub(crate) isolated_until: u64,
    pub(crate) epoch: Option<Epoch>,
    /// The number of registrations that the node has requested.
    pub(crate) registration_count: u64,
    /// When the current registration request times out.
    pub(crate) registering_until: u64,
    lease: LeaseClock,
    /// The end of the lease if it is counted from the response. Only used with `DisabledRule::CountFromRequest`.
    late_lease_end: BootTime,
    pub(crate) resources: BTreeMap<Resource, Fence>,
    pub(crate) next_renewal_at: BootTime,
    pub(crate) next_claim_at: BootTime,
}

impl Node {
    pub(crate) fn new(rng: &mut Rng, drift_ppm: u64) -> Self {
        Self {
            clocks: Clocks::new(rng, drift_ppm),
            suspended_until: 0,
            isolated_until: 0,
            epoch: None,
            registration_count: 0,
            registering_until: 0,
            lease: LeaseClock::default(),
            late_lease_end: BootTime::ZERO,
            resources: BTreeMap::new(),
            next_renewal_at: BootTime::ZERO,
            next_claim_at: BootTime::ZERO,
        }
    }

    pub(crate) fn is_awake(&self, now: u64) -> bool {
        now >= self.suspended_until
    }

    /// Returns `true` if the node can reach the others.
    pub(crate) fn is_reachable(&self, now: u64) -> bool {
        self.is_awake(now) && now >= self.isolated_until
    }

    /// Reads the clock that the node uses for its lease.
    fn lease_time(&self, disabled_rule: DisabledRule) -> BootTime {
        if disabled_rule == DisabledRule::HolderBootTime {
            self.clocks.monotonic_time()
        } else {
            self.clocks.boot_time()
        }
    }

    pub(crate) fn start_renewal(&self, disabled_rule: DisabledRule) -> RenewalStart {
        self.lease.start_renewal(self.lease_time(disabled_rule))
    }

    pub(crate) fn finish_renewal(&mut self, sent: RenewalStart, disabled_rule: DisabledRule) {
        match disabled_rule {
            DisabledRule::Margin => {
                // `extend` subtracts a margin of 10 %. This inflated TTL cancels it.
                self.lease.extend(sent, (TTL_MS * 10).div_ceil(9));
            }
            DisabledRule::CountFromRequest => {
                let now = self.lease_time(disabled_rule);
                let mut late_lease = LeaseClock::default();
                late_lease.extend(late_lease.start_renewal(now), TTL_MS);
                self.late_lease_end = self.late_lease_end.max(late_lease.valid_until());
            }
            DisabledRule::Nothing
            | DisabledRule::LeaderBootTime
            | DisabledRule::Rebase
            | DisabledRule::HolderBootTime
            | DisabledRule::Fences => {
                self.lease.extend(sent, TTL_MS);
            }
        }
    }

    /// Returns `true` if the node may act according to its own clock.
    pub(crate) fn may_act(&self, disabled_rule: DisabledRule) -> bool {
        let until = self.lease.valid_until().max(self.late_lease_end);
        self.epoch.is_some() && self.lease_time(disabled_rule) < until
    }

    /// Discards the lease and all resources, and enters `epoch`. With `None`, the node must register again.
    pub(crate) fn reset_epoch(&mut self, epoch: Option<Epoch>) {
        self.registration_count += u64::from(epoch.is_none());
        self.epoch = epoch;
        self.lease = LeaseClock::default();
        self.late_lease_end = BootTime::ZERO;
        self.resources.clear();
        self.next_renewal_at = BootTime::ZERO;
    }
}
