//! The behaviour of a node: it renews its lease, claims unowned resources, writes, and releases resources.

use ampora_fleet::proposal::{AcquireLease, NoteClock, Proposal, RegisterNode, ReleaseLease, SessionOp};
use ampora_fleet::records::{ReleaseReason, Transport};
use ampora_ids::{Epoch, Fence};
use ampora_time::WallTime;

use super::{AGENTS, DisabledRule, FAULTS_END_MS, LEASES, LOCK_DELAY_MS, Message, TTL_MS, World, uid};
use crate::leader::{Waiter, node_id};
use crate::nodes::Resource;

impl World {
    /// Runs one step of a node that is not suspended.
    pub(super) fn step_node(&mut self, node_index: usize) {
        let node = &self.nodes[node_index];
        if !node.is_awake(self.now) {
            return;
        }
        let Some(epoch) = node.epoch else {
            self.register(node_index);
            return;
        };
        let boot_time = node.clocks.boot_time();
        if boot_time >= node.next_renewal_at {
            let sent = node.start_renewal(self.disabled_rule);
            self.nodes[node_index].next_renewal_at = boot_time + TTL_MS / 4;
            self.send(node_index, Message::Renew(node_index, epoch, sent));
        }
        if self.nodes[node_index].may_act(self.disabled_rule) {
            if boot_time >= self.nodes[node_index].next_claim_at {
                self.nodes[node_index].next_claim_at = boot_time + 1_000;
                self.release_untracked(node_index, epoch);
                self.claim_unowned(node_index, epoch);
            }
            self.write_or_release(node_index, epoch);
        }
    }

    fn register(&mut self, node_index: usize) {
        if self.now < self.nodes[node_index].registering_until {
            return;
        }
        self.nodes[node_index].registering_until = self.now + 3_000;
        let register = Proposal::RegisterNode(RegisterNode {
            node: node_id(node_index),
            name: self.nodes[node_index].registration_count.to_string().into(),
            version: "1".into(),
            opamp_address: "".into(),
            admin_address: "".into(),
        });
        self.send(node_index, Message::Propose(Box::new(register), Waiter::Registration(node_index)));
    }

    /// Releases resources that the log assigns to the node, but that the node does not consider its own. This happens
    /// when a response or a release is lost.
    fn release_untracked(&mut self, node_index: usize, epoch: Epoch) {
        let owner = (node_id(node_index), epoch);
        let agents = (1..=AGENTS).filter_map(|n| {
            let session = self.fleet.agent_record(uid(n))?.session?;
            let is_owner = (session.node, session.epoch) == owner;
            is_owner.then_some((Resource::Agent(n), session.fence))
        });
        let leases = LEASES.into_iter().filter_map(|name| {
            let lease = self.fleet.lease(name)?;
            let is_owner = (lease.node, lease.epoch) == owner;
            is_owner.then_some((Resource::Lease(name), lease.fence))
        });
        let assigned: Vec<_> = agents.chain(leases).collect();
        for (resource, fence) in assigned {
            if !self.nodes[node_index].resources.contains_key(&resource) {
                self.release(node_index, epoch, resource, fence);
            }
        }
    }

    /// Claims resources that appear to have no owner.
    fn claim_unowned(&mut self, node_index: usize, epoch: Epoch) {
        let unowned = (1..=AGENTS).filter(|n| {
            let agent = self.fleet.agent_record(uid(*n));
            agent.is_none_or(|agent| !self.fleet.session_valid(agent))
        });
        let claims = unowned.map(|n| SessionOp::Claim {
            uid: uid(n),
            expect: None,
            transport: Transport::WebSocket,
            first: None,
        });
        let claims: Vec<_> = claims.collect();
        if !claims.is_empty() {
            self.send(node_index, Message::Claim(node_index, epoch, claims));
        }
        let name = LEASES[self.rng.pick(LEASES.len())];
        if !self.nodes[node_index].resources.contains_key(&Resource::Lease(name)) {
            let acquire = Proposal::AcquireLease(AcquireLease {
                name: name.into(),
                node: node_id(node_index),
                epoch,
                lock_delay_ms: LOCK_DELAY_MS,
            });
            self.send(node_index, Message::Propose(Box::new(acquire), Waiter::Lease(node_index, epoch, name)));
        }
    }

    /// Randomly releases resources of the node, and writes under its named leases. A write may be delayed.
    fn write_or_release(&mut self, node_index: usize, epoch: Epoch) {
        let resources: Vec<_> = self.nodes[node_index].resources.iter().map(|(k, v)| (*k, *v)).collect();
        for (resource, fence) in resources {
            if self.now < FAULTS_END_MS && self.rng.chance(2_000) {
                self.release(node_index, epoch, resource, fence);
                continue;
            }
            let Resource::Lease(name) = resource else {
                continue;
            };
            if self.rng.chance(20_000) {
                let slow = self.rng.chance(100_000);
                let delay_ms = self.rng.within(1, if slow { 20_000 } else { 500 });
                // Only the fence matters, so an arbitrary proposal serves as the write.
                let write = Proposal::NoteClock(NoteClock { begins: false, wall_time: WallTime::ZERO });
                let write = if self.disabled_rule == DisabledRule::Fences {
                    write
                } else {
                    write.under_lease(name.into(), fence)
                };
                self.schedule_message(delay_ms, Message::Propose(Box::new(write), Waiter::Write(name, fence.0)));
            }
        }
    }

    fn release(&mut self, node_index: usize, epoch: Epoch, resource: Resource, fence: Fence) {
        self.nodes[node_index].resources.remove(&resource);
        self.released.insert((resource, fence));
        match resource {
            Resource::Agent(n) => {
                let release =
                    SessionOp::Release { uid: uid(n), fence, reason: ReleaseReason::Lost, last_sequence: None };
                self.send(node_index, Message::Claim(node_index, epoch, vec![release]));
            }
            Resource::Lease(name) => {
                let name = name.into();
                let release = Proposal::ReleaseLease(ReleaseLease { name, fence });
                self.send(node_index, Message::Propose(Box::new(release), Waiter::NoCaller));
            }
        }
    }
}
