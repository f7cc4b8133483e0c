//! Decides how many agents a node asks to reconnect. This module has no I/O.
//!
//! A node cannot choose where an agent reconnects, so it judges by the results. Each request spends a *credit*, and each
//! agent that reaches a node below the mean earns several. A load balancer with sticky sessions soon uses them up.

use std::collections::BTreeMap;

use ampora_ids::{Epoch, NodeId};
use ampora_time::BootTime;

/// The number of rounds in a minute.
pub(super) const ROUNDS_PER_MINUTE: u32 = 6;

/// The time for which the same nodes must have been out of balance. It outlasts the steps of a rolling restart.
const SETTLING_MS: u64 = 60_000;

/// A node lacks agents if it is below the mean by more than this share, and by more than [`TOLERATED_AGENTS`].
const TOLERATED_PERCENT: usize = 10;
const TOLERATED_AGENTS: usize = 10;

/// The number of requests in a row that may be in vain. If one of five nodes lacks agents, a random load balancer misses
/// it that often once in 7 500 times.
const CREDITS: usize = 40;

/// Rebalancing goes on while one request of this many improves the balance.
const CREDITS_PER_IMPROVEMENT: usize = 20;

/// The most requests in a round. Their claims take a small part of what the Raft log can commit.
const STEP_MAX: usize = 1_000;

/// The first pause after an attempt that was given up. Each further one is four times as long, up to a day.
const PAUSE_FIRST_MS: u64 = 15 * 60_000;
const PAUSE_MAX_MS: u64 = 24 * 60 * 60_000;

/// A node that accepts agents.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeLoad {
    pub(super) epoch: Epoch,
    pub(super) agents: usize,
}

/// All nodes that accept agents.
#[derive(Clone, Debug)]
pub(super) struct Loads(pub(super) BTreeMap<NodeId, NodeLoad>);

impl Loads {
    fn mean(&self) -> usize {
        self.0.values().map(|node| node.agents).sum::<usize>().div_ceil(self.0.len().max(1))
    }

    fn agents_of(&self, node: NodeId) -> usize {
        self.0.get(&node).map_or(0, |node| node.agents)
    }

    /// Returns the number of agents that a node has above the mean; 0 unless another node lacks agents.
    fn surplus_of(&self, node: NodeId) -> usize {
        let mean = self.mean();
        let tolerated = TOLERATED_AGENTS.max(mean * TOLERATED_PERCENT / 100);
        let is_unbalanced = self.0.values().any(|other| other.agents + tolerated < mean);
        if is_unbalanced { self.agents_of(node).saturating_sub(mean) } else { 0 }
    }

    /// Counts the results of a round that began with these loads. `owners` has the present owner of each agent that was
    /// asked to reconnect.
    pub(super) fn results(&self, owners: impl Iterator<Item = Option<NodeId>>) -> Results {
        let mean = self.mean();
        let mut results = Results::default();
        for owner in owners {
            match owner {
                Some(owner) if self.agents_of(owner) < mean => results.improved += 1,
                Some(_) => results.unchanged += 1,
                None => results.missing += 1,
            }
        }
        results
    }
}

/// The numbers of agents of one round, by where they have reconnected.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Results {
    /// Those at a node below the mean.
    pub(super) improved: usize,
    /// Those at the same node, or at another one that had enough.
    pub(super) unchanged: usize,
    /// Those that have not reconnected.
    pub(super) missing: usize,
}

/// The state of one node's rebalancing.
#[derive(Debug)]
pub(super) struct Planner {
    node: NodeId,
    percent_per_minute: u32,
    /// The nodes of the last round. A node that joins or restarts begins a new attempt.
    members: Vec<(NodeId, Epoch)>,
    /// No agent is asked before this time.
    not_before: BootTime,
    next_pause_ms: u64,
    credits: usize,
    /// The most requests in the next round. It starts at 1 and doubles, in case agents cannot reconnect at all.
    step_max: usize,
}

impl Planner {
    pub(super) fn new(node: NodeId, percent_per_minute: u32) -> Self {
        Self {
            node,
            percent_per_minute,
            members: Vec::new(),
            not_before: BootTime::ZERO,
            next_pause_ms: PAUSE_FIRST_MS,
            credits: CREDITS,
            step_max: 1,
        }
    }

    /// Returns the number of agents to ask in this round.
    pub(super) fn next_step(&mut self, loads: &Loads, now: BootTime) -> usize {
        let members = Vec::from_iter(loads.0.iter().map(|(id, node)| (*id, node.epoch)));
        if members != self.members {
            *self = Self { members, not_before: now + SETTLING_MS, ..Self::new(self.node, self.percent_per_minute) };
        }
        let surplus = loads.surplus_of(self.node);
        if surplus == 0 {
            self.not_before = self.not_before.max(now + SETTLING_MS);
            self.step_max = 1;
        }
        if now < self.not_before {
            return 0;
        }
        let allowed =
            (loads.agents_of(self.node) * self.percent_per_minute as usize).div_ceil(100 * ROUNDS_PER_MINUTE as usize);
        surplus.min(allowed).min(self.credits).min(self.step_max)
    }

    /// Takes the results of a round in which agents were asked. If the attempt is given up, returns the pause before the
    /// next one in milliseconds.
    pub(super) fn record(&mut self, results: Results, now: BootTime) -> Option<u64> {
        let asked = results.improved + results.unchanged + results.missing;
        self.step_max = (2 * asked).clamp(1, STEP_MAX);
        let credits = (self.credits + results.improved * CREDITS_PER_IMPROVEMENT).saturating_sub(asked);
        self.credits = credits.min(CREDITS.max(self.step_max));
        if self.credits > 0 && results.missing == 0 {
            return None;
        }
        let pause_ms = self.next_pause_ms;
        self.next_pause_ms = (4 * pause_ms).min(PAUSE_MAX_MS);
        self.not_before = now + pause_ms;
        self.credits = CREDITS;
        self.step_max = 1;
        Some(pause_ms)
    }
}
