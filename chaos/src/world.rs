//! One run of the simulation, with a cluster, its clients and its faults, from one seed.
//!
//! *True time*, the simulation's reference time, advances in small steps. In each step, messages are delivered, and the
//! machines run their due tasks one after the other on one thread.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora_base::tasks::Tasks;
use ampora_ids::NodeId;
use ampora_raft::{BootstrapMode, MemberStep};
use ampora_time::WallTime;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::clients::{AGENTS, AgentState, Clients};
use crate::clocks::DRIFT_BOUND_PPM;
use crate::cluster::{Environment, run_node};
use crate::handle::{NodeHandle, OperatorRequest};
use crate::invariants::Oracle;
use crate::machine::{Machine, PowerState};
use crate::nemesis::Nemesis;
use crate::network::{Network, Payload};
use crate::rng::Rng;
use crate::trace::Trace;

/// Length of a step in true time.
const STEP_US: u64 = 2_000;

/// Start and end of the period with faults.
const FAULTS_FROM_US: u64 = 6_000_000;
const FAULTS_UNTIL_US: u64 = 45_000_000;

/// The time limit for recovery. It applies after the random faults, and again after the drill (a simulated operational
/// accident).
pub(crate) const RECOVERY_US: u64 = 155_000_000;

/// Interval between checks of the invariant `bounded`.
const STEPS_PER_CHECK: u64 = 250;

/// The wall time at the start of every run.
const WALL_TIME: WallTime = WallTime::from_ms(1_795_000_000_000);

/// The state of a run.
#[derive(Debug)]
pub struct World {
    /// The trace and the violations.
    pub trace: Trace,
    /// The machines of the nodes.
    pub machines: Vec<Machine>,
    /// The network between the nodes.
    pub network: Network,
    pub(crate) handles: Arc<Vec<NodeHandle>>,
    pub(crate) oracle: Oracle,
    pub(crate) clients: Clients,
    pub(crate) client_machine: Machine,
    pub(crate) rng: Rng,
    starts: u64,
    bodies: PathBuf,
}

impl World {
    /// Creates the simulation for a seed. The large reports of agents (bodies) are stored as real files in the
    /// directory `bodies`.
    pub fn new(seed: u64, trace: Trace, bodies: PathBuf) -> Self {
        let mut rng = Rng::new(seed, 0);
        let nodes = if rng.chance(500) { 3 } else { 5 };
        // in one run out of eight, the clocks drift more than leases are designed to tolerate
        let exceeds_bound = rng.chance(125);
        let machines: Vec<_> = (1..=nodes)
            .map(|node| {
                let rate_offset = match rng.below(3) {
                    0 => 0,
                    1 => 2 * DRIFT_BOUND_PPM,
                    _ => rng.below(2 * DRIFT_BOUND_PPM),
                };
                let rate_offset = if exceeds_bound { rate_offset * 4 } else { rate_offset };
                let bound = if exceeds_bound { 4 } else { 1 } * DRIFT_BOUND_PPM;
                Machine::new(NodeId(node), 1_000_000 - bound + rate_offset, WALL_TIME)
            })
            .collect();
        let handles =
            machines.iter().map(|m| NodeHandle::new(m.node, m.clocks.clone(), m.disk.clone(), !exceeds_bound));
        let handles: Arc<Vec<NodeHandle>> = Arc::new(handles.collect());
        let oracle = Oracle::new(trace.clone(), handles.clone());
        let clients = Clients {
            handles: handles.clone(),
            trace: trace.clone(),
            oracle: oracle.clone(),
            agents: Arc::new(Mutex::new(vec![AgentState::default(); AGENTS])),
            tasks: Tasks::new(),
            faults_ended: Arc::new(AtomicBool::new(false)),
            must_heal: Arc::default(),
        };
        Self {
            network: Network::new(trace.clone(), Rng::new(seed, 1)),
            trace,
            machines,
            handles,
            oracle,
            clients,
            client_machine: Machine::new(NodeId(0), 1_000_000, WALL_TIME),
            rng,
            starts: 0,
            bodies,
        }
    }

    /// Runs the simulation. Violations are recorded in the trace.
    ///
    /// # Errors
    /// Fails if the simulation itself cannot continue.
    pub fn run(&mut self, seed: u64) -> anyhow::Result<()> {
        let nodes = self.machines.len();
        self.trace.note("world", format_args!("seed {seed}, {nodes} nodes"));
        for index in 0..nodes {
            self.start(index)?;
        }
        let clients = self.clients.clone();
        let handles = self.handles.clone();
        self.client_machine.start(seed, async move {
            form_cluster(&handles).await;
            clients.start(seed);
            std::future::pending::<()>().await;
        })?;
        self.run_for(FAULTS_FROM_US);
        let backups: Vec<_> = self.machines.iter().map(|machine| machine.disk.after_crash(0)).collect();
        self.inject_faults(Rng::new(seed, 2), FAULTS_UNTIL_US)?;
        self.clients.faults_ended.store(true, Ordering::Relaxed);
        self.trace.note("world", format_args!("no more faults"));
        self.recover();
        if self.is_clean() {
            self.run_drill(seed, &backups)?;
            self.recover();
        }
        if self.is_clean() && seed % 4 == 1 {
            self.roll_out_in_stages(seed)?;
        }
        if self.is_clean() && seed % 4 == 2 {
            self.run_lasting_faults()?;
        }
        for machine in &mut self.machines {
            machine.crash(0);
        }
        self.handles.iter().for_each(NodeHandle::clear);
        self.client_machine.crash(0);
        Ok(())
    }

    pub(crate) fn inject_faults(&mut self, rng: Rng, until_us: u64) -> anyhow::Result<()> {
        let mut nemesis = Nemesis::new(rng);
        while self.trace.now_us() < until_us && self.is_clean() {
            nemesis.act(self)?;
            self.step();
        }
        nemesis.end(self)
    }

    /// Returns `true` if no invariant was violated. A run ends at the first violation, which usually causes later ones.
    pub(crate) fn is_clean(&self) -> bool {
        self.trace.violations().is_empty()
    }

    /// Runs until everything has recovered or the recovery period is over, and checks the result.
    pub(crate) fn recover(&mut self) {
        let until_us = self.trace.now_us() + RECOVERY_US;
        while self.trace.now_us() < until_us && self.is_clean() {
            self.run_for(STEPS_PER_CHECK * STEP_US);
            if self.has_recovered() {
                break;
            }
        }
        if self.is_clean() {
            self.evaluate();
        }
    }

    /// Advances true time without injecting faults.
    pub(crate) fn run_for(&mut self, us: u64) {
        for _ in 0..us / STEP_US {
            self.step();
        }
    }

    pub(crate) fn step(&mut self) {
        self.trace.advance(STEP_US);
        let wall_time = true_wall_time(&self.trace);
        for packet in self.network.take_arrived() {
            let handle = self.handles.iter().find(|handle| handle.node == packet.to);
            let inbox = handle.and_then(|handle| handle.with(|process| process.inbox.clone()));
            if let Some(inbox) = inbox {
                // a full buffer loses messages
                drop(inbox.try_send(packet));
            } else if let Payload::Response(bytes) = packet.payload {
                // a starting node has no inbox yet, but its restart checks need their responses
                self.network.deliver_response(packet.call, bytes);
            }
        }
        for machine in &mut self.machines {
            machine.step(STEP_US, wall_time);
        }
        self.client_machine.step(STEP_US, wall_time);
        let running = self.machines.iter().zip(self.handles.iter());
        let running = running.filter(|(machine, _)| machine.power == PowerState::On);
        self.oracle.check_lease_holders(running.map(|(_, handle)| handle));
        if self.trace.now_us().is_multiple_of(STEPS_PER_CHECK * STEP_US) {
            self.inspect();
        }
    }

    /// Switches a machine on.
    ///
    /// # Errors
    /// Fails if its runtime cannot be created.
    pub fn start(&mut self, index: usize) -> anyhow::Result<()> {
        let environment = self.environment(index);
        self.machines[index].start(self.rng.number(), run_node(environment))?;
        Ok(())
    }

    /// Returns the IDs of all nodes.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.machines.iter().map(|machine| machine.node).collect()
    }

    /// Returns the environment for a new process on a machine.
    pub(crate) fn environment(&mut self, index: usize) -> Environment {
        let (machine, handle) = (&self.machines[index], &self.handles[index]);
        self.starts += 1;
        let begin = if index == 0 { BootstrapMode::Create } else { BootstrapMode::Join };
        Environment {
            members: self.members(),
            handle: handle.clone(),
            clocks: machine.clocks.clone(),
            disk: machine.disk.clone(),
            is_stalling: machine.is_stalling.clone(),
            network: self.network.clone(),
            trace: self.trace.clone(),
            oracle: self.oracle.clone(),
            rng: Rng::new(self.rng.number(), self.starts),
            begin,
            bodies: self.bodies.clone(),
        }
    }

    /// Crashes a machine. Only the first `kept_batches` unflushed batches remain on its disk.
    pub fn crash(&mut self, index: usize, kept_batches: usize) {
        if let Some(handle) = self.handles.get(index) {
            handle.clear();
        }
        if let Some(machine) = self.machines.get_mut(index) {
            machine.crash(kept_batches);
        }
        if let Some(handle) = self.handles.get(index) {
            handle.clear();
        }
    }

    /// Returns the index of a node that considers itself the leader, if there is one.
    pub fn leader(&self) -> Option<usize> {
        self.handles.iter().position(|handle| {
            handle.consensus().is_some_and(|consensus| {
                let status = consensus.status();
                status.leader == Some(status.node)
            })
        })
    }

    /// Returns the power state of a machine.
    pub fn power(&self, index: usize) -> PowerState {
        self.machines.get(index).map_or(PowerState::Off, |machine| machine.power)
    }
}

/// Returns the time that a correct wall clock shows.
pub(crate) fn true_wall_time(trace: &Trace) -> WallTime {
    WALL_TIME + trace.now_us() / 1000
}

/// Forms one cluster of all nodes, as operators and joining nodes would.
async fn form_cluster(handles: &[NodeHandle]) {
    let Some((first, others)) = handles.split_first() else {
        return;
    };
    let mut steps: Vec<_> =
        others.iter().map(|handle| MemberStep::AddLearner { node: handle.node, address: handle.name() }).collect();
    steps.push(MemberStep::SetVoters(handles.iter().map(|handle| handle.node).collect()));
    for step in steps {
        retry_until_success(first, |reply_tx| OperatorRequest::Step { step: step.clone(), reply_tx }).await;
    }
}

/// Repeats a request until it succeeds.
pub(crate) async fn retry_until_success<T, E>(
    handle: &NodeHandle,
    make_request: impl Fn(oneshot::Sender<Result<T, E>>) -> OperatorRequest,
) {
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let (reply_tx, reply_rx) = oneshot::channel();
        let sender = handle.with(|process| process.requests.clone());
        if sender.is_some_and(|sender| sender.try_send(make_request(reply_tx)).is_ok())
            && let Ok(Ok(_)) = reply_rx.await
        {
            return;
        }
    }
}
