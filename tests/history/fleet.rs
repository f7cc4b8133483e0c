//! Simulated agents that send reports continuously.

use std::net::SocketAddr;
use std::time::Duration;

use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan, SimulationSummary};
use tokio::runtime::Runtime;

/// Number of agents that share a connection.
const PER_SOCKET: usize = 10;

/// New connections per second.
const CONNECTS_PER_SECOND: u32 = 200;

/// Size of an effective configuration in bytes.
const EFFECTIVE_BYTES: usize = 300;

pub(crate) struct Fleet {
    runtime: Runtime,
    fleet: SimulatedFleet,
}

impl Fleet {
    /// Connects agents that report a change of their health every second.
    pub(crate) fn chatty(agents: usize, endpoints: &[SocketAddr]) -> Self {
        Self::start(agents, endpoints, Profile::Chatty, EFFECTIVE_BYTES)
    }

    /// Like [`Self::chatty`], with large effective configurations.
    pub(crate) fn with_large_configs(agents: usize, endpoints: &[SocketAddr], bytes: usize) -> Self {
        Self::start(agents, endpoints, Profile::Chatty, bytes)
    }

    /// Connects agents that only report their state once.
    pub(crate) fn quiet(agents: usize, endpoints: &[SocketAddr]) -> Self {
        Self::start(agents, endpoints, Profile::Idle, EFFECTIVE_BYTES)
    }

    fn start(agents: usize, endpoints: &[SocketAddr], profile: Profile, effective_bytes: usize) -> Self {
        let url = |endpoint| format!("ws://{endpoint}/v1/opamp").parse().unwrap();
        let plan = SimulationPlan {
            urls: endpoints.iter().map(url).collect(),
            agents,
            per_socket: PER_SOCKET,
            profile,
            connects_per_second: CONNECTS_PER_SECOND,
            heartbeat: Duration::from_secs(5),
            in_flight: 1,
            effective_bytes,
            resume: false,
            labels: Vec::new(),
            seed: 1,
        };
        let runtime = Runtime::new().unwrap();
        let fleet = runtime.block_on(async {
            let mut fleet = SimulatedFleet::start(plan).await.expect("an address");
            let ignore_progress: ProgressCallback = Box::new(|_| {});
            fleet.run(None, &ignore_progress).await;
            fleet
        });
        Self { runtime, fleet }
    }

    pub(crate) fn summary(&self) -> SimulationSummary {
        self.fleet.summary()
    }

    /// Disconnects all agents. Panics if any of them had a connection problem or was rejected.
    pub(crate) fn stop(self) {
        assert_undisturbed(&self.summary());
        assert_undisturbed(&self.runtime.block_on(self.fleet.stop()));
    }

    /// Disconnects all agents, without checking for connection problems.
    pub(crate) fn leave(self) {
        self.runtime.block_on(self.fleet.stop());
    }
}

/// Checks that no agent lost its connection, failed to connect, was rejected, or was given a new UID.
fn assert_undisturbed(summary: &SimulationSummary) {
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
