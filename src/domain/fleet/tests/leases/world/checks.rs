//! Checks of the invariants at each step, after each entry, and at the end.

use std::collections::BTreeSet;

use ampora_fleet::state::Fleet;

use super::{AGENTS, LEASES, Resource, Violation, World};
use crate::leader::node_id;

/// The tolerance for [`Violation::InvalidFleetTime`]. Each new leader rounds its start time down by less than a
/// millisecond.
const ROUNDING_US: i64 = 100_000;

impl World {
    /// Checks that at most one node acts as the owner of each resource.
    pub(super) fn check_owners(&mut self) {
        let mut acted_for = BTreeSet::new();
        let mut duplicates = 0;
        for node in &self.nodes {
            if node.is_awake(self.now) && node.may_act(self.disabled_rule) {
                let resources = node.resources.keys();
                duplicates += resources.filter(|resource| !acted_for.insert(**resource)).count();
            }
        }
        for _ in 0..duplicates {
            self.record_violation(Violation::TwoOwners);
        }
    }

    /// Checks that a replica that applies the log later, or is reloaded from its rows, is identical to the fleet.
    pub(super) fn compare_replicas(&mut self) {
        for (index, entry) in self.replica_backlog.drain(..) {
            self.replica.apply(index, &entry);
        }
        if self.rng.chance(300_000) {
            let fleet = &self.replica;
            self.replica = Fleet::load(fleet.rows()).unwrap();
        }
        if self.replica.compute_digest() != self.fleet.compute_digest() {
            self.record_violation(Violation::ReplicasDiffer);
        }
    }

    /// Checks that no node is marked dead while its lease is valid by its own clock.
    pub(super) fn check_deaths(&mut self, before: &Fleet) {
        for node_index in 0..self.nodes.len() {
            let (old, new) = (before.node(node_id(node_index)), self.fleet.node(node_id(node_index)));
            let (Some(old), Some(new)) = (old, new) else {
                continue;
            };
            let died = old.live && !new.live && self.nodes[node_index].epoch == Some(old.epoch);
            if died && self.nodes[node_index].may_act(self.disabled_rule) {
                self.record_violation(Violation::DeadWhileValid);
            }
        }
    }

    /// Checks that fleet time neither decreases nor runs faster than the fastest clock.
    pub(super) fn check_time(&mut self, before: &Fleet, stamped_at: u64) {
        let (old, new) = (before.meta().fleet_time, self.fleet.meta().fleet_time);
        let fastest_us = stamped_at * (1_000_000 + self.drift_ppm) / 1_000;
        let time_offset_us = (new.as_ms() * 1_000).cast_signed() - fastest_us.cast_signed();
        if new < old || time_offset_us > self.min_time_offset_us.saturating_add(ROUNDING_US) {
            self.record_violation(Violation::InvalidFleetTime);
        }
        self.min_time_offset_us = self.min_time_offset_us.min(time_offset_us);
    }

    /// Checks that every node is live and every resource has an owner.
    pub(super) fn check_healed(&mut self) {
        let acting = self.nodes.iter().filter(|node| node.may_act(self.disabled_rule));
        let owned: BTreeSet<_> = acting.flat_map(|node| node.resources.keys().copied()).collect();
        let agents = (1..=AGENTS).map(Resource::Agent);
        let resources = agents.chain(LEASES.map(Resource::Lease));
        let live_count = self.fleet.nodes().filter(|node| node.live).count();
        if live_count != self.nodes.len() || resources.into_iter().any(|resource| !owned.contains(&resource)) {
            self.record_violation(Violation::NotHealed);
        }
    }
}
