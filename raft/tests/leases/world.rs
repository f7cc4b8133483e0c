//! The simulated cluster: true time, a network with delays and losses, one log, and checks of the invariants.

mod behaviour;
mod checks;
mod faults;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{Epoch, Fence, InstanceUid};
use ampora_raft::outcome::{OpOutcome, Outcome, Rejection};
use ampora_raft::proposal::{Entry, NodeBatch, Proposal, SessionOp};
use ampora_raft::time::RenewalStart;

use crate::clocks::Rng;
use crate::leader::{Leader, Pending, Waiter, id};
use crate::nodes::{Node, Resource};

pub(crate) const TTL_MS: u64 = 9_000;
const TICK_MS: u64 = 500;
const GRACE_MS: u64 = 2_000;
const LOCK_DELAY_MS: u64 = 3_000;
const STEP_MS: u64 = 25;
const NODES: usize = 5;
const AGENTS: u64 = 6;
const LEASES: [&str; 2] = ["rollout", "retention"];
/// No failures occur after this time.
const HEALED_MS: u64 = 60_000;
/// By this time, everything must have an owner again: it allows for an election, a TTL, a lock delay and some
/// retries.
const END_MS: u64 = 90_000;

/// The safety rule that is disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DisabledRule {
    Nothing,
    /// Fleet time follows boot time.
    BootStamps,
    /// Fleet time does not catch up after a stall.
    Rebase,
    /// The holder does not use the last part of its TTL.
    Margin,
    /// The lease is counted from the start of its renewal.
    SentTime,
    /// The clock of the holder continues during suspend.
    BootTime,
    /// Writes under a lease carry its fence.
    Fences,
}

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Violation {
    /// I1: two nodes act as the owner of the same object.
    TwoAct,
    /// I2: a write was accepted with an older fence than a previous one.
    StaleWrite,
    /// I3: two replicas differ at the same index.
    ReplicasDiffer,
    /// I4: a node was marked dead while its lease was valid by its own clock.
    DeadWhileValid,
    /// I5: an object had no owner long after the last failure.
    NotHealed,
    /// I6: fleet time decreased, or ran faster than all clocks.
    TimeRuns,
}

#[derive(Debug)]
enum Message {
    Renew(usize, Epoch, RenewalStart),
    Propose(Proposal, Waiter),
    Claim(usize, Epoch, Vec<SessionOp>),
    Registered(usize, Epoch),
    Renewed(usize, Epoch, RenewalStart, bool),
    Granted(usize, Epoch, Vec<(Resource, Fence)>),
}

impl Message {
    /// The recipient; `None` for the current leader.
    fn to(&self) -> Option<usize> {
        match self {
            Self::Renew(..) | Self::Propose(..) | Self::Claim(..) => None,
            Self::Registered(to, ..) | Self::Renewed(to, ..) | Self::Granted(to, ..) => Some(*to),
        }
    }
}

pub(crate) struct World {
    rng: Rng,
    drift_ppm: u64,
    disabled_rule: DisabledRule,
    /// The frequency of failures, in tenths. With few of them, leases can expire undisturbed.
    fault_rate: u64,
    now: u64,
    nodes: Vec<Node>,
    leader: Option<Leader>,
    unheard_since: Option<(u64, u64)>,
    messages: BTreeMap<(u64, u64), Message>,
    sent: u64,
    fleet: Fleet,
    index: u64,
    replica: Fleet,
    behind: VecDeque<(u64, Entry)>,
    /// The smallest distance of fleet time behind the fastest clock.
    slack_us: i64,
    written: BTreeMap<&'static str, u64>,
    given_up: BTreeSet<(Resource, Fence)>,
    broken: BTreeMap<Violation, usize>,
}

impl World {
    pub(crate) fn new(seed: u64, drift_ppm: u64, disabled_rule: DisabledRule) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = (0..NODES).map(|_| Node::new(&mut rng, drift_ppm)).collect();
        let fault_rate = rng.within(2, 11);
        Self {
            rng,
            drift_ppm,
            disabled_rule,
            fault_rate,
            now: 0,
            nodes,
            leader: None,
            unheard_since: None,
            messages: BTreeMap::new(),
            sent: 0,
            fleet: Fleet::default(),
            index: 0,
            replica: Fleet::default(),
            behind: VecDeque::new(),
            slack_us: i64::MAX,
            written: BTreeMap::new(),
            given_up: BTreeSet::new(),
            broken: BTreeMap::new(),
        }
    }

    /// Runs the simulation. Returns how often each invariant was violated.
    pub(crate) fn run(mut self) -> BTreeMap<Violation, usize> {
        while self.now < END_MS {
            self.now += STEP_MS;
            for node in &mut self.nodes {
                let suspended = !node.is_awake(self.now);
                node.clocks.pass(STEP_MS, suspended);
            }
            if self.now < HEALED_MS {
                self.inject_faults();
            }
            self.elect();
            self.deliver();
            self.lead();
            self.commit();
            for node in 0..NODES {
                self.live(node);
            }
            self.check_owners();
            if self.rng.chance(2_000) {
                self.compare_replicas();
            }
        }
        self.compare_replicas();
        self.check_healed();
        self.broken
    }

    fn record_violation(&mut self, broken: Violation) {
        *self.broken.entry(broken).or_default() += 1;
    }

    fn clock_of_stamps(&self, node: usize) -> u64 {
        let clocks = &self.nodes[node].clocks;
        if self.disabled_rule == DisabledRule::BootStamps {
            clocks.wall_ms()
        } else {
            clocks.boot_ms()
        }
    }

    fn reachable(&self) -> Vec<usize> {
        let reachable = (0..NODES).filter(|node| self.nodes[*node].is_reachable(self.now));
        reachable.collect()
    }

    /// Lets the leader assign the time of a proposal.
    fn propose(&mut self, proposal: Proposal, waiter: Waiter) {
        let takes_ms = if self.rng.chance(20_000) {
            self.rng.within(500, 4_000)
        } else {
            self.rng.within(5, 150)
        };
        let Some(node) = self.leader.as_ref().map(|leader| leader.node) else {
            return;
        };
        let clock_ms = self.clock_of_stamps(node);
        if let Some(leader) = &mut self.leader {
            leader.propose(self.now, clock_ms, takes_ms, proposal, waiter);
        }
    }

    fn post(&mut self, delay_ms: u64, message: Message) {
        self.sent += 1;
        self.messages
            .insert((self.now + delay_ms, self.sent), message);
    }

    /// Sends a message from a node. It is lost if the node is isolated.
    fn send(&mut self, from: usize, message: Message) {
        let lost = self.now < HEALED_MS && self.rng.chance(20_000);
        if self.nodes[from].is_reachable(self.now) && !lost {
            let delay_ms = self.rng.within(1, 300);
            self.post(delay_ms, message);
        }
    }

    fn deliver(&mut self) {
        let later = self.messages.split_off(&(self.now + 1, 0));
        let due = std::mem::replace(&mut self.messages, later);
        for message in due.into_values() {
            let to = message
                .to()
                .or(self.leader.as_ref().map(|leader| leader.node));
            let Some(to) = to else {
                continue;
            };
            let node = &self.nodes[to];
            if !node.is_awake(self.now) {
                let until = node.suspended_until - self.now + 1;
                self.post(until, message);
            } else if node.is_reachable(self.now) {
                self.arrive(message);
            }
        }
    }

    fn arrive(&mut self, message: Message) {
        match message {
            Message::Renew(from, epoch, sent) => {
                if let Some(leader) = &mut self.leader {
                    leader.renewals.retain(|(known, ..)| *known != from);
                    leader.renewals.push((from, epoch, sent));
                }
            }
            Message::Propose(proposal, waiter) => self.propose(proposal, waiter),
            Message::Claim(from, epoch, ops) => self.propose_batch(from, epoch, ops),
            Message::Registered(to, epoch) => self.nodes[to].begin(Some(epoch)),
            Message::Renewed(to, epoch, sent, live) => {
                let node = &mut self.nodes[to];
                if node.epoch == Some(epoch) && live {
                    node.answered(sent, self.disabled_rule);
                } else if node.epoch == Some(epoch) {
                    node.begin(None);
                }
            }
            Message::Granted(to, epoch, granted) => {
                let node = &mut self.nodes[to];
                if node.epoch == Some(epoch) {
                    let kept = |given: &(Resource, Fence)| !self.given_up.contains(given);
                    node.owns.extend(granted.into_iter().filter(kept));
                }
            }
        }
    }

    fn propose_batch(&mut self, from: usize, epoch: Epoch, ops: Vec<SessionOp>) {
        let uids = ops.iter().filter_map(|op| match op {
            SessionOp::Claim { uid, .. } | SessionOp::ClaimDescribed { uid, .. } => {
                Some(uid.as_u64_pair().1)
            }
            SessionOp::Release { .. }
            | SessionOp::Report { .. }
            | SessionOp::Rename { .. }
            | SessionOp::Enroll { .. } => None,
        });
        let waiter = Waiter::Claims(from, epoch, uids.collect());
        let last = self.fleet.node(id(from)).map_or(0, |node| node.batch);
        let batch = NodeBatch {
            node: id(from),
            epoch,
            number: last + 1,
            agents_max: u32::MAX,
            ops,
        };
        self.propose(Proposal::NodeBatch(batch), waiter);
    }

    fn lead(&mut self) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        let node = &self.nodes[leader.node];
        if node.is_reachable(self.now) && node.clocks.boot_ms() >= leader.next_tick_ms {
            leader.next_tick_ms = node.clocks.boot_ms() + TICK_MS;
            let (tick, waiter) = leader.tick(TTL_MS);
            self.propose(tick, waiter);
        }
    }

    fn commit(&mut self) {
        loop {
            let reachable = self.reachable();
            let majority = reachable.len() * 2 > NODES;
            let Some(leader) = self.leader.as_mut().filter(|_| majority) else {
                return;
            };
            let due = leader
                .pending
                .front()
                .is_some_and(|next| next.commit_at <= self.now);
            if !due || !reachable.contains(&leader.node) {
                return;
            }
            if let Some(next) = leader.pending.pop_front() {
                self.apply(next);
            }
        }
    }

    fn apply(&mut self, pending: Pending) {
        let Pending {
            stamped_at,
            entry,
            waiter,
            ..
        } = pending;
        let before = self.fleet.clone();
        self.index += 1;
        let outcome = self.fleet.apply(self.index, &entry).outcome;
        self.behind.push_back((self.index, entry));
        self.check_time(&before, stamped_at);
        self.check_deaths(&before);
        self.send_outcome(waiter, outcome);
    }

    fn send_outcome(&mut self, waiter: Waiter, outcome: Outcome) {
        let delay_ms = self.rng.within(1, 300);
        match (waiter, outcome) {
            (Waiter::Renewals(renewals), Outcome::Ticked { fenced }) => {
                for (node, epoch, sent) in renewals {
                    let live = !fenced.contains(&id(node));
                    self.post(delay_ms, Message::Renewed(node, epoch, sent, live));
                }
            }
            (Waiter::Registration(node), Outcome::Registered { epoch }) => {
                self.post(delay_ms, Message::Registered(node, epoch));
            }
            (Waiter::Claims(node, epoch, uids), Outcome::Batch(op_outcomes)) => {
                let granted = uids.into_iter().zip(op_outcomes);
                let granted = granted.filter_map(|(uid, op_outcome)| match op_outcome {
                    OpOutcome::Granted { fence, .. } => Some((Resource::Agent(uid), fence)),
                    OpOutcome::Conflict(_)
                    | OpOutcome::Done
                    | OpOutcome::NotOwner
                    | OpOutcome::AgentLimit
                    | OpOutcome::TooLarge
                    | OpOutcome::NotEnrolled(_) => None,
                });
                let granted = granted.collect();
                self.post(delay_ms, Message::Granted(node, epoch, granted));
            }
            (Waiter::Lease(node, epoch, name), Outcome::Lease { fence }) => {
                let granted = vec![(Resource::Lease(name), fence)];
                self.post(delay_ms, Message::Granted(node, epoch, granted));
            }
            (Waiter::Write(..), Outcome::Rejected(Rejection::StaleLease(_))) => {}
            (Waiter::Write(name, fence), _) => {
                let last = self.written.insert(name, fence).unwrap_or_default();
                if fence < last {
                    self.record_violation(Violation::StaleWrite);
                }
            }
            (_, _) => {}
        }
    }
}

fn uid(n: u64) -> InstanceUid {
    InstanceUid::from_u128(n.into())
}
