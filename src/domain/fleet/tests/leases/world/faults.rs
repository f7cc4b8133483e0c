//! Injects failures: suspends, isolated nodes, jumps of the wall clock, crashes and changes of leader.

use std::collections::VecDeque;

use ampora_fleet::proposal::{DrainNode, LeaderStart, LeaveNode, Proposal};

use super::{FAULTS_END_MS, GRACE_MS, Message, NODES, World};
use crate::leader::{Leader, Waiter, node_id};

impl World {
    fn fault_occurs(&mut self, ppm: u64) -> bool {
        self.rng.chance(ppm * self.fault_rate / 10)
    }

    /// Returns a time between `from` and `to` milliseconds from now, but no later than `FAULTS_END_MS`.
    fn random_end_time(&mut self, from: u64, to: u64) -> u64 {
        (self.now + self.rng.within(from, to)).min(FAULTS_END_MS)
    }

    pub(super) fn inject_faults(&mut self) {
        let node = self.rng.pick(NODES);
        let resume_at = self.random_end_time(500, 25_000);
        if self.fault_occurs(3_000) {
            self.nodes[node].suspended_until = resume_at;
        }
        // All nodes are suspended together, as on one physical machine.
        if self.fault_occurs(500) {
            for node in &mut self.nodes {
                node.suspended_until = resume_at;
            }
        }
        if self.fault_occurs(3_000) {
            self.nodes[node].isolated_until = self.random_end_time(1_000, 15_000);
        }
        if self.fault_occurs(5_000) {
            // The wall clock jumps by up to a minute in either direction.
            let jump_ms = self.rng.within(0, 120_000) as i64 - 60_000;
            self.nodes[node].clocks.jump_wall(jump_ms);
        }
        if self.fault_occurs(1_500) {
            // The node crashes, and restarts after a while.
            self.nodes[node].reset_epoch(None);
            self.nodes[node].suspended_until = self.random_end_time(100, 8_000);
        }
        if self.fault_occurs(1_000) {
            self.leave(node);
        }
    }

    /// Shuts down a node gracefully. The node stops acting before it releases its lease.
    fn leave(&mut self, node_index: usize) {
        let Some(epoch) = self.nodes[node_index].epoch else {
            return;
        };
        self.nodes[node_index].reset_epoch(None);
        self.nodes[node_index].registering_until = self.now + self.rng.within(500, 4_000);
        let node = node_id(node_index);
        let delay_ms = 10;
        for proposal in [Proposal::DrainNode(DrainNode { node, epoch }), Proposal::LeaveNode(LeaveNode { node, epoch })]
        {
            self.schedule_message(delay_ms, Message::Propose(Box::new(proposal), Waiter::NoCaller));
        }
    }

    /// Elects another leader if the current one was unreachable for a while, and occasionally at random.
    pub(super) fn elect_if_needed(&mut self) {
        let reachable = self.reachable_nodes();
        let leader_node = self.leader.as_ref().map(|leader| leader.node);
        if leader_node.is_some_and(|leader| reachable.contains(&leader)) {
            self.election_timer = None;
            if self.now >= FAULTS_END_MS || !self.fault_occurs(1_500) {
                return;
            }
        } else {
            let timeout_ms = if self.rng.chance(200_000) && self.now < FAULTS_END_MS {
                self.rng.within(1_500, 30_000)
            } else {
                self.rng.within(500, 1_500)
            };
            let (since, timeout_ms) = *self.election_timer.get_or_insert((self.now, timeout_ms));
            let timeout_ms = if self.now < FAULTS_END_MS { timeout_ms } else { 500 };
            if self.now < since + timeout_ms {
                return;
            }
        }
        if reachable.len() * 2 <= NODES {
            return;
        }
        let next_leader = reachable[self.rng.pick(reachable.len())];
        // The next leader commits the entries that a majority already has, but their proposers get no response. Writes
        // keep their waiter, so that their fences are still checked.
        let mut uncommitted = self.leader.take().map_or(VecDeque::new(), |old| old.pending);
        let replicated_count = self.rng.pick(uncommitted.len() + 1);
        for mut pending in uncommitted.drain(..replicated_count) {
            if !matches!(pending.waiter, Waiter::Write(..)) {
                pending.waiter = Waiter::NoCaller;
            }
            self.apply(pending);
        }
        let clock_time = self.leader_time(next_leader);
        let fleet_time = self.fleet.meta().fleet_time;
        self.leader = Some(Leader::new(next_leader, fleet_time, clock_time, self.disabled_rule));
        self.election_timer = None;
        let start = Proposal::LeaderStart(LeaderStart { grace_ms: GRACE_MS });
        self.propose(start, Waiter::NoCaller);
    }
}
