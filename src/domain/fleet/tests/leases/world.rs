//! The simulated cluster: true time, a network with delays and losses, one log, and checks of the invariants.

mod behaviour;
mod checks;
mod faults;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ampora_fleet::outcome::{OpOutcome, Outcome, Rejection};
use ampora_fleet::proposal::{Entry, NodeBatch, Proposal, SessionOp};
use ampora_fleet::state::Fleet;
use ampora_fleet::time::RenewalStart;
use ampora_ids::{Epoch, Fence, InstanceUid};
use ampora_time::BootTime;

use crate::clocks::Rng;
use crate::leader::{Leader, Pending, Waiter, node_id};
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
const FAULTS_END_MS: u64 = 60_000;
/// The end of the simulation, when every resource must have an owner again. The time after the last failure covers an
/// election, a TTL, a lock delay and some retries.
const END_MS: u64 = 90_000;

/// The safety rule that a simulation disables. Each variant describes the rule as it holds in production.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DisabledRule {
    /// No rule is disabled.
    Nothing,
    /// Fleet time follows the leader's boot time, not its wall clock.
    LeaderBootTime,
    /// Fleet time does not catch up after a stall.
    Rebase,
    /// The holder does not use the last part of its TTL.
    Margin,
    /// The lease is counted from the start of its renewal.
    CountFromRequest,
    /// The clock of the holder continues during suspend.
    HolderBootTime,
    /// Writes under a lease carry its fence.
    Fences,
}

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Violation {
    /// Two nodes act as the owner of the same resource.
    TwoOwners,
    /// A write was accepted with an older fence than an earlier write.
    StaleWrite,
    /// Two replicas differ at the same index.
    ReplicasDiffer,
    /// A node was marked dead while its lease was valid by its own clock.
    DeadWhileValid,
    /// A resource had no owner, or a node was not live, long after the last failure.
    NotHealed,
    /// Fleet time decreased, or ran faster than all clocks.
    InvalidFleetTime,
}

/// A request to the leader, or its response. A `usize` is the index of the requesting node.
#[derive(Debug)]
enum Message {
    Renew(usize, Epoch, RenewalStart),
    Propose(Box<Proposal>, Waiter),
    /// Claims or releases the sessions of agents.
    Claim(usize, Epoch, Vec<SessionOp>),
    Registered(usize, Epoch),
    /// The response to a renewal. The flag is `false` if the node was fenced.
    Renewed(usize, Epoch, RenewalStart, bool),
    Granted(usize, Epoch, Vec<(Resource, Fence)>),
}

impl Message {
    /// The recipient; `None` for the current leader.
    fn recipient(&self) -> Option<usize> {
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
    /// The factor for the probability of each failure, in tenths.
    /// A low rate lets leases expire before the next failure.
    fault_rate: u64,
    /// True time in milliseconds, which no node can observe.
    now: u64,
    nodes: Vec<Node>,
    leader: Option<Leader>,
    /// While no leader is reachable: the time at which the outage began, and the election timeout.
    election_timer: Option<(u64, u64)>,
    /// Messages in flight, ordered by arrival time and then by the order in which they were scheduled.
    messages: BTreeMap<(u64, u64), Message>,
    /// The number of messages scheduled so far.
    message_count: u64,
    fleet: Fleet,
    index: u64,
    /// A second copy of the fleet, which applies the log later.
    replica: Fleet,
    /// Committed entries that `replica` has not applied yet.
    replica_backlog: VecDeque<(u64, Entry)>,
    /// The smallest offset so far of fleet time from the fastest possible clock. The offset can only grow if fleet time
    /// runs faster than that clock.
    min_time_offset_us: i64,
    /// The fence of the last accepted write under each named lease.
    last_write_fences: BTreeMap<&'static str, u64>,
    /// Grants that their nodes have released. A late response must not restore them.
    released: BTreeSet<(Resource, Fence)>,
    violations: BTreeMap<Violation, usize>,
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
            election_timer: None,
            messages: BTreeMap::new(),
            message_count: 0,
            fleet: Fleet::default(),
            index: 0,
            replica: Fleet::default(),
            replica_backlog: VecDeque::new(),
            min_time_offset_us: i64::MAX,
            last_write_fences: BTreeMap::new(),
            released: BTreeSet::new(),
            violations: BTreeMap::new(),
        }
    }

    /// Runs the simulation. Returns how often each invariant was violated.
    pub(crate) fn run(mut self) -> BTreeMap<Violation, usize> {
        while self.now < END_MS {
            self.now += STEP_MS;
            for node in &mut self.nodes {
                let suspended = !node.is_awake(self.now);
                node.clocks.advance(STEP_MS, suspended);
            }
            if self.now < FAULTS_END_MS {
                self.inject_faults();
            }
            self.elect_if_needed();
            self.deliver_due_messages();
            self.tick_if_due();
            self.commit_due_entries();
            for node in 0..NODES {
                self.step_node(node);
            }
            self.check_owners();
            if self.rng.chance(2_000) {
                self.compare_replicas();
            }
        }
        self.compare_replicas();
        self.check_healed();
        self.violations
    }

    fn record_violation(&mut self, violation: Violation) {
        *self.violations.entry(violation).or_default() += 1;
    }

    /// Reads the clock from which `node` derives fleet time when it leads. Without the rule, the wall clock takes
    /// the place of the boot clock.
    fn leader_time(&self, node: usize) -> BootTime {
        let clocks = &self.nodes[node].clocks;
        if self.disabled_rule == DisabledRule::LeaderBootTime {
            BootTime::from_ms(clocks.wall_time().as_ms())
        } else {
            clocks.boot_time()
        }
    }

    fn reachable_nodes(&self) -> Vec<usize> {
        let reachable = (0..NODES).filter(|node| self.nodes[*node].is_reachable(self.now));
        reachable.collect()
    }

    /// Submits a proposal to the leader, which timestamps it. Without a leader, the proposal is lost.
    fn propose(&mut self, proposal: Proposal, waiter: Waiter) {
        let commit_delay_ms =
            if self.rng.chance(20_000) { self.rng.within(500, 4_000) } else { self.rng.within(5, 150) };
        let Some(node) = self.leader.as_ref().map(|leader| leader.node) else {
            return;
        };
        let clock_time = self.leader_time(node);
        if let Some(leader) = &mut self.leader {
            leader.propose(self.now, clock_time, commit_delay_ms, proposal, waiter);
        }
    }

    /// Schedules a message to arrive after `delay_ms`.
    fn schedule_message(&mut self, delay_ms: u64, message: Message) {
        self.message_count += 1;
        self.messages.insert((self.now + delay_ms, self.message_count), message);
    }

    /// Sends a message from a node. The message is lost if the node is unreachable, and sometimes at random.
    fn send(&mut self, from: usize, message: Message) {
        let lost = self.now < FAULTS_END_MS && self.rng.chance(20_000);
        if self.nodes[from].is_reachable(self.now) && !lost {
            let delay_ms = self.rng.within(1, 300);
            self.schedule_message(delay_ms, message);
        }
    }

    /// Delivers the messages that are due. A suspended node receives them when it resumes; an isolated node loses them.
    fn deliver_due_messages(&mut self) {
        let later = self.messages.split_off(&(self.now + 1, 0));
        let due = std::mem::replace(&mut self.messages, later);
        for message in due.into_values() {
            let to = message.recipient().or(self.leader.as_ref().map(|leader| leader.node));
            let Some(to) = to else {
                continue;
            };
            let node = &self.nodes[to];
            if !node.is_awake(self.now) {
                let delay_ms = node.suspended_until - self.now + 1;
                self.schedule_message(delay_ms, message);
            } else if node.is_reachable(self.now) {
                self.handle_message(message);
            }
        }
    }

    fn handle_message(&mut self, message: Message) {
        match message {
            Message::Renew(from, epoch, sent) => {
                if let Some(leader) = &mut self.leader {
                    leader.renewals.retain(|(node, ..)| *node != from);
                    leader.renewals.push((from, epoch, sent));
                }
            }
            Message::Propose(proposal, waiter) => self.propose(*proposal, waiter),
            Message::Claim(from, epoch, ops) => self.propose_batch(from, epoch, ops),
            Message::Registered(to, epoch) => self.nodes[to].reset_epoch(Some(epoch)),
            Message::Renewed(to, epoch, sent, live) => {
                let node = &mut self.nodes[to];
                if node.epoch == Some(epoch) && live {
                    node.finish_renewal(sent, self.disabled_rule);
                } else if node.epoch == Some(epoch) {
                    node.reset_epoch(None);
                }
            }
            Message::Granted(to, epoch, granted) => {
                let node = &mut self.nodes[to];
                if node.epoch == Some(epoch) {
                    let is_held = |grant: &(Resource, Fence)| !self.released.contains(grant);
                    node.resources.extend(granted.into_iter().filter(is_held));
                }
            }
        }
    }

    fn propose_batch(&mut self, from: usize, epoch: Epoch, ops: Vec<SessionOp>) {
        let uids = ops.iter().filter_map(|op| match op {
            SessionOp::Claim { uid, .. } => Some(uid.as_u64_pair().1),
            SessionOp::Release { .. }
            | SessionOp::Report { .. }
            | SessionOp::Rename { .. }
            | SessionOp::Enroll { .. } => None,
        });
        let waiter = Waiter::Claims(from, epoch, uids.collect());
        let last_batch = self.fleet.node(node_id(from)).map_or(0, |node| node.batch);
        let batch = NodeBatch { node: node_id(from), epoch, number: last_batch + 1, agents_max: u32::MAX, ops };
        self.propose(Proposal::NodeBatch(batch), waiter);
    }

    fn tick_if_due(&mut self) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        let node = &self.nodes[leader.node];
        if node.is_reachable(self.now) && node.clocks.boot_time() >= leader.next_tick_at {
            leader.next_tick_at = node.clocks.boot_time() + TICK_MS;
            let (tick, waiter) = leader.tick(TTL_MS);
            self.propose(tick, waiter);
        }
    }

    /// Commits and applies the entries that are due, if the leader reaches a majority.
    fn commit_due_entries(&mut self) {
        loop {
            let reachable = self.reachable_nodes();
            let has_majority = reachable.len() * 2 > NODES;
            let Some(leader) = self.leader.as_mut().filter(|_| has_majority) else {
                return;
            };
            let is_due = leader.pending.front().is_some_and(|next| next.commit_at <= self.now);
            if !is_due || !reachable.contains(&leader.node) {
                return;
            }
            if let Some(next) = leader.pending.pop_front() {
                self.apply(next);
            }
        }
    }

    fn apply(&mut self, pending: Pending) {
        let Pending { stamped_at, entry, waiter, .. } = pending;
        let before = self.fleet.clone();
        self.index += 1;
        let outcome = self.fleet.apply(self.index, &entry).outcome;
        self.replica_backlog.push_back((self.index, entry));
        self.check_time(&before, stamped_at);
        self.check_deaths(&before);
        self.send_outcome(waiter, outcome);
    }

    fn send_outcome(&mut self, waiter: Waiter, outcome: Outcome) {
        let delay_ms = self.rng.within(1, 300);
        match (waiter, outcome) {
            (Waiter::Renewals(renewals), Outcome::Ticked { fenced }) => {
                for (node, epoch, sent) in renewals {
                    let live = !fenced.contains(&node_id(node));
                    self.schedule_message(delay_ms, Message::Renewed(node, epoch, sent, live));
                }
            }
            (Waiter::Registration(node), Outcome::Registered { epoch }) => {
                self.schedule_message(delay_ms, Message::Registered(node, epoch));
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
                self.schedule_message(delay_ms, Message::Granted(node, epoch, granted));
            }
            (Waiter::Lease(node, epoch, name), Outcome::Lease { fence }) => {
                let granted = vec![(Resource::Lease(name), fence)];
                self.schedule_message(delay_ms, Message::Granted(node, epoch, granted));
            }
            (Waiter::Write(..), Outcome::Rejected(Rejection::StaleLease(_))) => {}
            (Waiter::Write(name, fence), _) => {
                let last_fence = self.last_write_fences.insert(name, fence).unwrap_or_default();
                if fence < last_fence {
                    self.record_violation(Violation::StaleWrite);
                }
            }
            (_, _) => {}
        }
    }
}

/// Returns the uid of agent number `n`.
fn uid(n: u64) -> InstanceUid {
    InstanceUid::from_u128(n.into())
}
