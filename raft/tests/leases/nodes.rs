//! A node's own view: its epoch, its lease, and what it owns.

use std::collections::BTreeMap;

use ampora_raft::ids::{Epoch, Fence};
use ampora_raft::time::{LeaseClock, RenewalStart};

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
    pub(crate) cut_until: u64,
    pub(crate) epoch: Option<Epoch>,
    /// The number of registrations that the node has requested.
    pub(crate) registration_count: u64,
    /// When the current registration request times out.
    pub(crate) registering_until: u64,
    lease: LeaseClock,
    /// Used instead of `lease` if a rule is disabled.
    careless_until_ms: u64,
    pub(crate) owns: BTreeMap<Resource, Fence>,
    pub(crate) next_renewal_ms: u64,
    pub(crate) next_try_ms: u64,
}

impl Node {
    pub(crate) fn new(rng: &mut Rng, drift_ppm: u64) -> Self {
        Self {
            clocks: Clocks::new(rng, drift_ppm),
            suspended_until: 0,
            cut_until: 0,
            epoch: None,
            registration_count: 0,
            registering_until: 0,
            lease: LeaseClock::default(),
            careless_until_ms: 0,
            owns: BTreeMap::new(),
            next_renewal_ms: 0,
            next_try_ms: 0,
        }
    }

    pub(crate) fn is_awake(&self, now: u64) -> bool {
        now >= self.suspended_until
    }

    /// Returns `true` if the node can reach the others.
    pub(crate) fn is_reachable(&self, now: u64) -> bool {
        self.is_awake(now) && now >= self.cut_until
    }

    /// The clock that the node uses for its lease.
    fn own_ms(&self, disabled_rule: DisabledRule) -> u64 {
        if disabled_rule == DisabledRule::BootTime {
            self.clocks.monotonic_ms()
        } else {
            self.clocks.boot_ms()
        }
    }

    pub(crate) fn sent(&self, disabled_rule: DisabledRule) -> RenewalStart {
        self.lease.sent(self.own_ms(disabled_rule))
    }

    pub(crate) fn answered(&mut self, sent: RenewalStart, disabled_rule: DisabledRule) {
        match disabled_rule {
            DisabledRule::Margin => {
                // The smallest TTL that yields the full duration after the margin is subtracted.
                self.lease.answered(sent, (TTL_MS * 10).div_ceil(9));
            }
            DisabledRule::SentTime => {
                let now_ms = self.own_ms(disabled_rule);
                let mut late = LeaseClock::default();
                late.answered(late.sent(now_ms), TTL_MS);
                self.careless_until_ms = self.careless_until_ms.max(late.valid_until_ms());
            }
            DisabledRule::Nothing
            | DisabledRule::BootStamps
            | DisabledRule::Rebase
            | DisabledRule::BootTime
            | DisabledRule::Fences => {
                self.lease.answered(sent, TTL_MS);
            }
        }
    }

    /// Returns `true` if the node may act according to its own clock.
    pub(crate) fn may_act(&self, disabled_rule: DisabledRule) -> bool {
        let until = self.lease.valid_until_ms().max(self.careless_until_ms);
        self.epoch.is_some() && self.own_ms(disabled_rule) < until
    }

    /// Starts a new epoch. It owns nothing and has no lease yet.
    pub(crate) fn begin(&mut self, epoch: Option<Epoch>) {
        self.registration_count += u64::from(epoch.is_none());
        self.epoch = epoch;
        self.lease = LeaseClock::default();
        self.careless_until_ms = 0;
        self.owns.clear();
        self.next_renewal_ms = 0;
    }
}
