//! The simulated leader. It timestamps proposals, queues them for commit, and combines lease renewals into periodic
//! `Tick` entries.

use std::collections::VecDeque;

use ampora_fleet::proposal::{Entry, Idempotency, Origin, Proposal, Tick};
use ampora_fleet::time::{RenewalStart, STEP_MAX_MS, Stamper};
use ampora_ids::{Epoch, NodeId};
use ampora_time::{BootTime, FleetTime, WallTime};

use crate::world::DisabledRule;

/// The request that waits for the outcome of an entry. A `usize` is the index of the requesting node.
#[derive(Clone, Debug)]
pub(crate) enum Waiter {
    NoCaller,
    Renewals(Vec<(usize, Epoch, RenewalStart)>),
    Registration(usize),
    /// A batch of session operations, with the numbers of the agents that it claims.
    Claims(usize, Epoch, Vec<u64>),
    Lease(usize, Epoch, &'static str),
    /// A write under a named lease, with the name and fence of that lease.
    Write(&'static str, u64),
}

/// An entry that the leader has timestamped but not yet committed.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) commit_at: u64,
    /// The true time of the simulation at which the entry was stamped.
    pub(crate) stamped_at: u64,
    pub(crate) entry: Entry,
    pub(crate) waiter: Waiter,
}

/// How fleet time is computed: as in production, or with a disabled rule.
#[derive(Debug)]
enum TimeSource {
    Production(Stamper),
    /// Follows the wall clock of the leader, including its forward jumps.
    Wall {
        base: FleetTime,
        base_clock_time: BootTime,
        last: FleetTime,
    },
    /// Limits each step of fleet time, but keeps the base. After a stall, fleet time therefore runs too fast until it
    /// has caught up with the clock.
    Clamped {
        base: FleetTime,
        base_boot_time: BootTime,
        last: FleetTime,
    },
}

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) node: usize,
    time_source: TimeSource,
    pub(crate) renewals: Vec<(usize, Epoch, RenewalStart)>,
    pub(crate) next_tick_at: BootTime,
    pub(crate) pending: VecDeque<Pending>,
}

impl Leader {
    /// Makes `node` the leader. `clock_time` must be read after all earlier entries were applied.
    pub(crate) fn new(node: usize, fleet_time: FleetTime, clock_time: BootTime, disabled_rule: DisabledRule) -> Self {
        let time_source = match disabled_rule {
            DisabledRule::Rebase => {
                TimeSource::Clamped { base: fleet_time, base_boot_time: clock_time, last: fleet_time }
            }
            DisabledRule::LeaderBootTime => {
                TimeSource::Wall { base: fleet_time, base_clock_time: clock_time, last: fleet_time }
            }
            DisabledRule::Nothing
            | DisabledRule::Margin
            | DisabledRule::CountFromRequest
            | DisabledRule::HolderBootTime
            | DisabledRule::Fences => TimeSource::Production(Stamper::new(fleet_time, clock_time)),
        };
        Self { node, time_source, renewals: Vec::new(), next_tick_at: BootTime::ZERO, pending: VecDeque::new() }
    }

    fn stamp(&mut self, clock_time: BootTime) -> FleetTime {
        match &mut self.time_source {
            TimeSource::Production(stamper) => stamper.stamp(clock_time),
            TimeSource::Wall { base, base_clock_time, last } => {
                let unclamped = *base + clock_time.ms_since(*base_clock_time);
                *last = unclamped.max(*last);
                *last
            }
            TimeSource::Clamped { base, base_boot_time, last } => {
                let unclamped = *base + clock_time.ms_since(*base_boot_time);
                *last = unclamped.clamp(*last, *last + STEP_MAX_MS);
                *last
            }
        }
    }

    /// Timestamps a proposal and queues it. Proposals are committed in order, after at least `commit_delay_ms`.
    pub(crate) fn propose(
        &mut self,
        now: u64,
        clock_time: BootTime,
        commit_delay_ms: u64,
        proposal: Proposal,
        waiter: Waiter,
    ) {
        // A delayed registration can arrive in addition to its retry. The idempotency key prevents the duplicate from
        // ending the new epoch.
        let mut idempotency = None;
        if let Proposal::RegisterNode(node) = &proposal {
            idempotency = Some(Idempotency { key: format!("{}/{}", node.node, node.name).into(), digest: [0; 32] });
        }
        let entry = Entry {
            fleet_time: self.stamp(clock_time),
            wall_time: WallTime::ZERO,
            origin: Origin { actor: "node".into(), request_id: "".into(), idempotency, team: None, trace: None },
            proposal,
        };
        let last_commit_at = self.pending.back().map_or(0, |last| last.commit_at);
        self.pending.push_back(Pending {
            commit_at: last_commit_at.max(now + commit_delay_ms),
            stamped_at: now,
            entry,
            waiter,
        });
    }

    /// Returns the next tick, with all renewals since the last one.
    pub(crate) fn tick(&mut self, ttl_ms: u64) -> (Proposal, Waiter) {
        let requests = std::mem::take(&mut self.renewals);
        let renewals = requests.iter();
        let renewals = renewals.map(|(node, epoch, _)| (node_id(*node), *epoch));
        let tick = Proposal::Tick(Tick { ttl_ms, renewals: renewals.collect() });
        (tick, Waiter::Renewals(requests))
    }
}

pub(crate) fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
