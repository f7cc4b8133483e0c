//! Many simulated agents in the process of the test. The kit does not have them, because they need crates of the
//! server.

use std::time::Duration;

use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan, SimulationSummary};
use ampora_test_kit::Node;
use tokio::runtime::Runtime;

/// Returns the plan for agents that connect to these nodes. The seed is fixed, so they always have the same identities.
pub(crate) fn plan(nodes: &[&Node], agents: usize, profile: Profile) -> SimulationPlan {
    SimulationPlan {
        urls: nodes.iter().map(|node| node.opamp_url().parse().unwrap()).collect(),
        agents,
        per_socket: 10,
        profile,
        connects_per_second: 200,
        heartbeat: Duration::from_secs(5),
        in_flight: 1,
        effective_bytes: 300,
        resume: false,
        labels: Vec::new(),
        seed: 1,
        own_metrics: None,
    }
}

/// Connected agents. Dropping the fleet closes their connections.
pub(crate) struct Fleet {
    runtime: Runtime,
    fleet: SimulatedFleet,
}

impl Fleet {
    /// Connects agents that report a change of their health every second.
    pub(crate) fn chatty(agents: usize, node: &Node) -> Self {
        Self::start(plan(&[node], agents, Profile::Chatty))
    }

    /// Connects agents that only report their state once.
    pub(crate) fn quiet(agents: usize, node: &Node) -> Self {
        Self::start(plan(&[node], agents, Profile::Idle))
    }

    /// Connects the agents of a plan.
    pub(crate) fn start(plan: SimulationPlan) -> Self {
        let runtime = Runtime::new().unwrap();
        let mut fleet = runtime.block_on(SimulatedFleet::start(plan)).unwrap();
        let ignore_progress: ProgressCallback = Box::new(|_| {});
        runtime.block_on(fleet.run(None, &ignore_progress));
        Self { runtime, fleet }
    }

    pub(crate) fn summary(&self) -> SimulationSummary {
        self.fleet.summary()
    }

    /// Disconnects all agents. Panics if any of them lost its connection, failed to connect, was rejected, or was given
    /// a new UID.
    pub(crate) fn stop(self) {
        for summary in [self.summary(), self.leave()] {
            let faults = [
                summary.connections_lost,
                summary.connects_failed,
                summary.connects_refused,
                summary.messages_undecodable,
                summary.replies_refusing,
                summary.renamed,
            ];
            assert_eq!(faults, [0; 6], "{summary:?}");
        }
    }

    /// Disconnects all agents, without checking for connection problems.
    pub(crate) fn leave(self) -> SimulationSummary {
        self.runtime.block_on(self.fleet.stop())
    }
}
