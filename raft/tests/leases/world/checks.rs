//! Checks of the invariants at each step, after each entry, and at the end.

use std::collections::BTreeSet;

use ampora_raft::fleet::Fleet;

use super::{AGENTS, LEASES, Resource, Violation, World};
use crate::leader::id;

/// Each new leader rounds its start time down by less than a millisecond.
const ROUNDING_US: i64 = 100_000;

impl World {
    /// I1.
    pub(super) fn check_owners(&mut self) {
        let mut acted_for = BTreeSet::new();
        let mut twice = 0;
        for node in &self.nodes {
            if node.is_awake(self.now) && node.may_act(self.disabled_rule) {
                let owns = node.owns.keys();
                twice += owns
                    .filter(|resource| !acted_for.insert(**resource))
                    .count();
            }
        }
        for _ in 0..twice {
            self.record_violation(Violation::TwoAct);
        }
    }

    /// I3: a replica that applies the log later, or is loaded from rows in between, is identical.
    pub(super) fn compare_replicas(&mut self) {
        for (index, entry) in self.behind.drain(..) {
            self.replica.apply(index, &entry);
        }
        if self.rng.chance(300_000) {
            let fleet = &self.replica;
            let rows = fleet.row_keys();
            let rows = rows.filter_map(|key| fleet.row(&key).map(|row| (key, row)));
            self.replica = Fleet::load(rows).expect("rows of a fleet");
        }
        if self.replica.digest_now() != self.fleet.digest_now() {
            self.record_violation(Violation::ReplicasDiffer);
        }
    }

    /// I4, measured with the clock of the holder.
    pub(super) fn check_deaths(&mut self, before: &Fleet) {
        for node_index in 0..self.nodes.len() {
            let (old, new) = (before.node(id(node_index)), self.fleet.node(id(node_index)));
            let (Some(old), Some(new)) = (old, new) else {
                continue;
            };
            let died = old.live && !new.live && self.nodes[node_index].epoch == Some(old.epoch);
            if died && self.nodes[node_index].may_act(self.disabled_rule) {
                self.record_violation(Violation::DeadWhileValid);
            }
        }
    }

    /// I6.
    pub(super) fn check_time(&mut self, before: &Fleet, stamped_at: u64) {
        let (old, new) = (before.meta().time_ms, self.fleet.meta().time_ms);
        let fastest_us = stamped_at * (1_000_000 + self.drift_ppm) / 1_000;
        let slack_us = (new * 1_000).cast_signed() - fastest_us.cast_signed();
        if new < old || slack_us > self.slack_us.saturating_add(ROUNDING_US) {
            self.record_violation(Violation::TimeRuns);
        }
        self.slack_us = self.slack_us.min(slack_us);
    }

    /// I5.
    pub(super) fn check_healed(&mut self) {
        let acting = self
            .nodes
            .iter()
            .filter(|node| node.may_act(self.disabled_rule));
        let owned: BTreeSet<_> = acting.flat_map(|node| node.owns.keys().copied()).collect();
        let agents = (1..=AGENTS).map(Resource::Agent);
        let all = agents.chain(LEASES.map(Resource::Lease));
        let live = self.fleet.nodes().filter(|node| node.live).count();
        if live != self.nodes.len() || all.into_iter().any(|resource| !owned.contains(&resource)) {
            self.record_violation(Violation::NotHealed);
        }
    }
}
