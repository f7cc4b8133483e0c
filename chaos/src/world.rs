//! One run of the simulation, with a cluster, its clients and its faults, from one seed.
//!
//! True time advances in small steps. In each step, messages arrive and every machine does what is due, one after the
//! other on one thread.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora::cluster::origin;
use ampora::tasks::Tasks;
use ampora_raft::consensus::{BootstrapMode, MemberStep};
use ampora_raft::fleet::FEATURE_LEVEL;
use ampora_raft::ids::NodeId;
use ampora_raft::proposal::Proposal;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::clients::{AGENTS, AgentState, Clients};
use crate::clocks::DRIFT_BOUND_PPM;
use crate::cluster::{Environment, live};
use crate::handle::{NodeHandle, OperatorRequest};
use crate::invariants::Oracle;
use crate::machine::{Machine, Power};
use crate::nemesis::Nemesis;
use crate::network::{Network, Payload};
use crate::rng::Rng;
use crate::trace::Trace;

/// Length of a step in true time.
const STEP_US: u64 = 2_000;

/// Start and end of the period with faults, and the time by which everything must have recovered.
const FAULTS_FROM_US: u64 = 6_000_000;
const FAULTS_UNTIL_US: u64 = 45_000_000;
const RECOVERED_BY_US: u64 = 200_000_000;

/// Interval between checks of the invariant `bounded`.
const STEPS_PER_CHECK: u64 = 250;

/// The wall time at the start of every run.
const WALL_MS: u64 = 1_795_000_000_000;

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
    client_machine: Machine,
    rng: Rng,
    starts: u64,
    bodies: PathBuf,
}

impl World {
    /// Creates the simulation for a seed. Files that are not simulated are stored in `bodies`.
    pub fn new(seed: u64, trace: Trace, bodies: PathBuf) -> Self {
        let mut rng = Rng::new(seed, 0);
        let nodes = if rng.happens(500) { 3 } else { 5 };
        // in one of eight runs, the clocks drift more than leases allow for
        let beyond = rng.happens(125);
        let machines: Vec<_> = (1..=nodes)
            .map(|node| {
                let off = match rng.below(3) {
                    0 => 0,
                    1 => 2 * DRIFT_BOUND_PPM,
                    _ => rng.below(2 * DRIFT_BOUND_PPM),
                };
                let off = if beyond { off * 4 } else { off };
                let bound = if beyond { 4 } else { 1 } * DRIFT_BOUND_PPM;
                Machine::new(NodeId(node), 1_000_000 - bound + off, WALL_MS)
            })
            .collect();
        let handles = machines
            .iter()
            .map(|m| NodeHandle::new(m.node, m.clocks.clone(), m.disk.clone(), !beyond));
        let handles: Arc<Vec<NodeHandle>> = Arc::new(handles.collect());
        let oracle = Oracle::new(trace.clone(), handles.clone());
        let clients = Clients {
            handles: handles.clone(),
            trace: trace.clone(),
            oracle: oracle.clone(),
            agents: Arc::new(Mutex::new(vec![AgentState::default(); AGENTS])),
            tasks: Tasks::new(),
            faults_ended: Arc::new(AtomicBool::new(false)),
        };
        Self {
            network: Network::new(trace.clone(), Rng::new(seed, 1)),
            trace,
            machines,
            handles,
            oracle,
            clients,
            client_machine: Machine::new(NodeId(0), 1_000_000, WALL_MS),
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
        self.trace
            .note("world", format_args!("seed {seed}, {nodes} nodes"));
        for at in 0..nodes {
            self.start(at)?;
        }
        let clients = self.clients.clone();
        let handles = self.handles.clone();
        self.client_machine.start(seed, async move {
            assemble(&handles).await;
            clients.start(seed);
            std::future::pending::<()>().await;
        })?;
        let mut nemesis = Nemesis::new(Rng::new(seed, 2));
        let mut steps: u64 = 0;
        while self.trace.now_us() < RECOVERED_BY_US {
            let now_us = self.trace.now_us();
            if (FAULTS_FROM_US..FAULTS_UNTIL_US).contains(&now_us) {
                nemesis.act(self)?;
            } else if now_us >= FAULTS_UNTIL_US && !nemesis.is_over() {
                nemesis.end(self)?;
                self.clients.faults_ended.store(true, Ordering::Relaxed);
                self.trace.note("world", format_args!("no more faults"));
            }
            self.step();
            steps += 1;
            if steps.is_multiple_of(STEPS_PER_CHECK) {
                self.inspect();
                // later violations are mostly consequences of the first one
                if !self.trace.violations().is_empty() || self.has_recovered() {
                    break;
                }
            }
        }
        if self.trace.violations().is_empty() {
            self.evaluate();
        }
        for machine in &mut self.machines {
            machine.crash(0);
        }
        self.handles.iter().for_each(NodeHandle::clear);
        self.client_machine.crash(0);
        Ok(())
    }

    fn step(&mut self) {
        self.trace.pass(STEP_US);
        let wall_ms = WALL_MS + self.trace.now_us() / 1000;
        for packet in self.network.arrived() {
            let handle = self.handles.iter().find(|handle| handle.node == packet.to);
            let inbox = handle.and_then(|handle| handle.with(|process| process.inbox.clone()));
            if let Some(inbox) = inbox {
                // a full buffer loses messages
                drop(inbox.try_send(packet));
            } else if let Payload::Request(_) = packet.load {
                // the node is not running, so the call times out
            }
        }
        for machine in &mut self.machines {
            machine.step(STEP_US, wall_ms);
        }
        self.client_machine.step(STEP_US, wall_ms);
        let on = self.machines.iter().zip(self.handles.iter());
        let on = on.filter(|(machine, _)| machine.power == Power::On);
        self.oracle.instant(on.map(|(_, handle)| handle));
    }

    /// Switches a machine on.
    ///
    /// # Errors
    /// Fails if its runtime cannot be created.
    pub fn start(&mut self, at: usize) -> anyhow::Result<()> {
        let (Some(machine), Some(handle)) = (self.machines.get_mut(at), self.handles.get(at))
        else {
            return Ok(());
        };
        self.starts += 1;
        let begin = if at == 0 {
            BootstrapMode::Found
        } else {
            BootstrapMode::Join
        };
        let environment = Environment {
            handle: handle.clone(),
            clocks: machine.clocks.clone(),
            disk: machine.disk.clone(),
            stalls: machine.stalls.clone(),
            network: self.network.clone(),
            trace: self.trace.clone(),
            oracle: self.oracle.clone(),
            rng: Rng::new(self.rng.number(), self.starts),
            begin,
            bodies: self.bodies.clone(),
        };
        machine.start(self.rng.number(), live(environment))?;
        Ok(())
    }

    /// Crashes a machine.
    pub fn crash(&mut self, at: usize, survivors: usize) {
        if let Some(handle) = self.handles.get(at) {
            handle.clear();
        }
        if let Some(machine) = self.machines.get_mut(at) {
            machine.crash(survivors);
        }
        if let Some(handle) = self.handles.get(at) {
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
    pub fn power(&self, at: usize) -> Power {
        self.machines
            .get(at)
            .map_or(Power::Off, |machine| machine.power)
    }
}

/// Forms one cluster of all nodes, as operators and joining nodes would.
async fn assemble(handles: &[NodeHandle]) {
    let Some((first, others)) = handles.split_first() else {
        return;
    };
    // the fleet must support leases before it has a second node
    let level = Proposal::SetFeatureLevel {
        level: FEATURE_LEVEL,
    };
    until_done(first, |answer| OperatorRequest::Propose {
        origin: origin::of_node(first.node),
        proposal: Box::new(level.clone().asked("10.0.0.1".into())),
        answer,
    })
    .await;
    let mut steps: Vec<_> = others
        .iter()
        .map(|handle| MemberStep::AddLearner {
            node: handle.node,
            address: handle.name(),
        })
        .collect();
    steps.push(MemberStep::Vote(
        handles.iter().map(|handle| handle.node).collect(),
    ));
    for step in steps {
        until_done(first, |answer| OperatorRequest::Step {
            step: step.clone(),
            answer,
        })
        .await;
    }
}

/// Repeats a request until it succeeds.
async fn until_done<T, E>(
    handle: &NodeHandle,
    ask: impl Fn(oneshot::Sender<Result<T, E>>) -> OperatorRequest,
) {
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let (answer, answered) = oneshot::channel();
        let sender = handle.with(|process| process.requests.clone());
        if sender.is_some_and(|sender| sender.try_send(ask(answer)).is_ok())
            && let Ok(Ok(_)) = answered.await
        {
            return;
        }
    }
}
