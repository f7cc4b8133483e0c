//! The clients of the cluster: agents that connect to any node, and operators that send requests to any node.
//!
//! They run on a machine of their own, which never fails and has an exact clock.

mod agent;
mod operator;
mod reporter;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use agent::AgentState;
use ampora_base::tasks::Tasks;
pub(crate) use operator::staged::{assign_blocked, roll_out_by_percent, roll_out_to_canaries};
use parking_lot::Mutex;

use crate::handle::NodeHandle;
use crate::invariants::Oracle;
use crate::rng::Rng;
use crate::trace::Trace;

/// Number of agents. It exceeds the agents that the first stage of slow start may reach.
pub const AGENTS: usize = 24;

/// State that all clients share.
#[derive(Clone, Debug)]
pub struct Clients {
    /// The nodes.
    pub handles: Arc<Vec<NodeHandle>>,
    /// The trace.
    pub trace: Trace,
    /// Checks the invariants.
    pub oracle: Oracle,
    /// The state of the agents.
    pub agents: Arc<Mutex<Vec<AgentState>>>,
    /// The tasks of agents and operators.
    pub tasks: Tasks,
    /// Set when fault injection has ended. Operators then stop sending requests.
    pub faults_ended: Arc<AtomicBool>,
    /// Set when unhealthy agents are to become healthy.
    pub must_heal: Arc<AtomicBool>,
}

impl Clients {
    /// Starts all agents and operators.
    pub fn start(&self, seed: u64) {
        for number in 0..AGENTS {
            let purpose = 1_000 + u64::try_from(number).unwrap_or(0);
            self.tasks.spawn(agent::run(self.clone(), number, Rng::new(seed, purpose)));
        }
        let operators = [
            operator::Role::Configurations,
            operator::Role::Dispatches,
            operator::Role::Registers,
            operator::Role::Registers,
            operator::Role::Registers,
            operator::Role::LinkedGroups,
            operator::Role::Objects,
        ];
        for (number, role) in (2_000..).zip(operators) {
            self.tasks.spawn(operator::run(self.clone(), number, role, Rng::new(seed, number)));
        }
    }

    /// Returns whether fault injection has ended.
    pub fn have_faults_ended(&self) -> bool {
        self.faults_ended.load(Ordering::Relaxed)
    }
}
