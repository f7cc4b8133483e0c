//! Injects failures: suspends, isolated nodes, jumps of the wall clock, crashes and changes of leader.

use std::collections::VecDeque;

use ampora_raft::proposal::Proposal;

use super::{GRACE_MS, HEALED_MS, Message, NODES, World};
use crate::leader::{Leader, Waiter, id};

impl World {
    fn fault_occurs(&mut self, ppm: u64) -> bool {
        self.rng.chance(ppm * self.fault_rate / 10)
    }

    /// Returns a random time in the future, before all failures end.
    fn until(&mut self, from: u64, to: u64) -> u64 {
        (self.now + self.rng.within(from, to)).min(HEALED_MS)
    }

    pub(super) fn inject_faults(&mut self) {
        let node = self.rng.pick(NODES);
        let long = self.until(500, 25_000);
        if self.fault_occurs(3_000) {
            self.nodes[node].suspended_until = long;
        }
        // All nodes are suspended together, as on one physical machine.
        if self.fault_occurs(500) {
            for node in &mut self.nodes {
                node.suspended_until = long;
            }
        }
        if self.fault_occurs(3_000) {
            self.nodes[node].cut_until = self.until(1_000, 15_000);
        }
        if self.fault_occurs(5_000) {
            let by = self.rng.within(0, 120_000) as i64 - 60_000;
            self.nodes[node].clocks.jump_wall(by);
        }
        if self.fault_occurs(1_500) {
            self.nodes[node].begin(None);
            self.nodes[node].suspended_until = self.until(100, 8_000);
        }
        if self.fault_occurs(1_000) {
            self.leave(node);
        }
    }

    /// Shuts down a node in order. It stops acting before it releases its lease.
    fn leave(&mut self, node_index: usize) {
        let Some(epoch) = self.nodes[node_index].epoch else {
            return;
        };
        self.nodes[node_index].begin(None);
        self.nodes[node_index].registering_until = self.now + self.rng.within(500, 4_000);
        let node = id(node_index);
        let at_once = 10;
        for proposal in [
            Proposal::DrainNode { node, epoch },
            Proposal::LeaveNode { node, epoch },
        ] {
            self.post(at_once, Message::Propose(proposal, Waiter::NoCaller));
        }
    }

    /// Elects another leader if the current one was unreachable for a while, and sometimes without a reason.
    pub(super) fn elect(&mut self) {
        let reachable = self.reachable();
        let leads = self.leader.as_ref().map(|leader| leader.node);
        if leads.is_some_and(|leader| reachable.contains(&leader)) {
            self.unheard_since = None;
            if self.now >= HEALED_MS || !self.fault_occurs(1_500) {
                return;
            }
        } else {
            let timeout_ms = if self.rng.chance(200_000) && self.now < HEALED_MS {
                self.rng.within(1_500, 30_000)
            } else {
                self.rng.within(500, 1_500)
            };
            let (since, timeout_ms) = *self.unheard_since.get_or_insert((self.now, timeout_ms));
            let timeout_ms = if self.now < HEALED_MS {
                timeout_ms
            } else {
                500
            };
            if self.now < since + timeout_ms {
                return;
            }
        }
        if reachable.len() * 2 <= NODES {
            return;
        }
        let next = reachable[self.rng.pick(reachable.len())];
        // The next leader commits entries that a majority already has, but the proposers get no response.
        let mut kept = self
            .leader
            .take()
            .map_or(VecDeque::new(), |old| old.pending);
        let known = self.rng.pick(kept.len() + 1);
        for mut pending in kept.drain(..known) {
            if !matches!(pending.waiter, Waiter::Write(..)) {
                pending.waiter = Waiter::NoCaller;
            }
            self.apply(pending);
        }
        let clock_ms = self.clock_of_stamps(next);
        let fleet_ms = self.fleet.meta().time_ms;
        self.leader = Some(Leader::new(next, fleet_ms, clock_ms, self.disabled_rule));
        self.unheard_since = None;
        let start = Proposal::LeaderStart { grace_ms: GRACE_MS };
        self.propose(start, Waiter::NoCaller);
    }
}
