//! The parameters of a simulation: number of agents, behavior and connection rate.

use std::net::Ipv4Addr;
use std::time::Duration;

use url::Url;

/// Number of sockets that share one source address. The system has about 28 000 ports per address.
const SOCKETS_PER_SOURCE: usize = 8_000;

/// How agents behave once they are connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Profile {
    /// A heartbeat at the interval, nothing else.
    #[default]
    Idle,
    /// Sends what a real supervisor with a contrib collector sends: bursts of large reports, then heartbeats.
    Supervisor,
    /// Reports a new health message every second, and a new effective configuration every ten seconds.
    Chatty,
    /// Becomes unhealthy every five seconds, each time with a new process ID in the message.
    CrashLooping,
    /// Sends heartbeats as fast as the server answers them.
    FlatOut,
    /// As idle, but it reports that a configuration with `simulate-bad` in it failed.
    Refusing,
    /// As idle, but it becomes unhealthy with such a configuration.
    Breaking,
    /// As idle, but it reports nothing about such a configuration.
    Silent,
    /// As idle, but it is unhealthy, because its exporters cannot connect.
    Degraded,
    /// As idle, but it reports the components for taps and volume. With own metrics, it feeds both with made-up logs.
    #[value(skip)]
    SupportsSampling,
}

/// The marker of a bad configuration for [`Profile::Refusing`] and similar profiles.
pub const BAD_MARKER: &str = "simulate-bad";

/// The marker of a configuration whose exporters all fail, while the agent applies it and stays healthy.
pub(super) const LOSS_MARKER: &str = "simulate-loss";

/// The own metrics that agents send when the server asks for them.
#[derive(Clone, Copy, Debug)]
pub struct OwnMetrics {
    /// The time between two exports, which must not be zero. A real collector takes a minute. The files of an
    /// agent can shorten it.
    pub interval: Duration,
    /// The spans, metric points and log records that arrive at each agent, if it has a pipeline for them.
    pub items_per_second: [u32; 3],
    /// The share, below 1, by which the traffic of all agents rises and falls together within some minutes.
    pub swing: f64,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct SimulationPlan {
    /// The `ws://` or `wss://` URLs of a cluster's nodes. Sockets are spread over them. After a failed attempt, a
    /// socket tries the next URL.
    pub urls: Vec<Url>,
    /// The total number of agents.
    pub agents: usize,
    /// Agents on one socket.
    pub per_socket: usize,
    /// How the agents behave.
    pub profile: Profile,
    /// New connections per second.
    pub connects_per_second: u32,
    /// The heartbeat interval of each agent.
    pub heartbeat: Duration,
    /// Heartbeats in flight per socket, for [`Profile::FlatOut`].
    pub in_flight: usize,
    /// Bytes of the effective configuration that each agent reports when it connects. A supervisor ignores it.
    pub effective_bytes: usize,
    /// Whether agents resume after a reconnect, as opamp-go does since 0.23, instead of resending
    /// their full state.
    pub resume: bool,
    /// Attributes of each agent, which may replace built-in ones. `{#}` in a value is replaced with the agent's number,
    /// counted from 1.
    pub labels: Vec<(String, String)>,
    /// If present, agents obey offers of own metrics and own logs.
    pub own_metrics: Option<OwnMetrics>,
    /// The seed for uids. The same seed produces the same fleet.
    pub seed: u64,
}

/// A plan that cannot be carried out.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum PlanError {
    /// The URL scheme is unsupported.
    #[error("`{0}` is not simulated: use ws:// or wss://")]
    Scheme(String),
    /// A URL lacks a host or port.
    #[error("the address of the server has no host or port")]
    Address,
    /// The named parameter is 0, but must be at least 1.
    #[error("{0} has to be at least 1")]
    Zero(&'static str),
    /// Several supervisors would share a socket.
    #[error("each supervisor needs a socket of its own")]
    SharedSocket,
}

impl SimulationPlan {
    /// Validates the plan.
    ///
    /// # Errors
    /// Returns the first invalid parameter.
    pub fn check(&self) -> Result<(), PlanError> {
        for url in &self.urls {
            if !["ws", "wss"].contains(&url.scheme()) {
                return Err(PlanError::Scheme(url.scheme().to_owned()));
            }
            if url.host_str().is_none() || url.port_or_known_default().is_none() {
                return Err(PlanError::Address);
            }
        }
        for (number, name) in [
            (self.urls.len(), "the number of addresses"),
            (self.agents, "the number of agents"),
            (self.per_socket, "agents per socket"),
            (self.in_flight, "heartbeats in flight"),
            (self.connects_per_second as usize, "connects per second"),
        ] {
            if number == 0 {
                return Err(PlanError::Zero(name));
            }
        }
        if self.own_metrics.is_some_and(|own_metrics| own_metrics.interval.is_zero()) {
            return Err(PlanError::Zero("the interval of own metrics"));
        }
        if self.profile == Profile::Supervisor && self.per_socket > 1 {
            return Err(PlanError::SharedSocket);
        }
        Ok(())
    }

    /// Returns the number of sockets.
    pub fn socket_count(&self) -> usize {
        self.agents.div_ceil(self.per_socket.max(1))
    }

    /// Returns the numbers of the agents on a socket.
    pub fn agents_of(&self, socket: usize) -> std::ops::Range<usize> {
        let first = socket * self.per_socket;
        first..(first + self.per_socket).min(self.agents)
    }

    /// Returns the source address for a socket if the server is on this machine.
    ///
    /// A single address has too few ports for a large fleet.
    pub fn source_address(&self, socket: usize) -> Option<Ipv4Addr> {
        let host: Ipv4Addr = self.urls.first()?.host_str()?.parse().ok()?;
        let offset = u32::try_from(socket / SOCKETS_PER_SOURCE).ok()?;
        host.is_loopback().then(|| Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 0, 1, 1)) + offset))
    }
}

#[cfg(test)]
impl SimulationPlan {
    /// Returns a valid plan for one agent.
    pub(super) fn example() -> Self {
        Self {
            urls: vec![Url::parse("ws://127.0.0.1:4320/v1/opamp").unwrap()],
            agents: 1,
            per_socket: 1,
            profile: Profile::Idle,
            connects_per_second: 100,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: 300,
            resume: false,
            labels: Vec::new(),
            own_metrics: None,
            seed: 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> SimulationPlan {
        SimulationPlan { agents: 250, per_socket: 100, ..SimulationPlan::example() }
    }

    #[test]
    fn agents_are_spread_over_sockets_without_a_gap() {
        let plan = plan();
        assert_eq!(plan.socket_count(), 3);
        let agent_numbers: Vec<_> = (0..3).flat_map(|socket| plan.agents_of(socket)).collect();
        assert_eq!(agent_numbers, (0..250).collect::<Vec<_>>());
    }

    #[test]
    fn source_address_changes_before_its_ports_run_out() {
        let plan = plan();
        assert_eq!(plan.source_address(0), Some(Ipv4Addr::new(127, 0, 1, 1)));
        assert_eq!(plan.source_address(8_000), Some(Ipv4Addr::new(127, 0, 1, 2)));
        let remote = SimulationPlan { urls: vec![Url::parse("ws://203.0.113.1:4320/v1/opamp").unwrap()], ..plan };
        assert_eq!(remote.source_address(0), None);
    }

    #[test]
    fn invalid_parameters_are_reported() {
        assert_eq!(plan().check(), Ok(()));
        let https = Url::parse("https://127.0.0.1/").unwrap();
        let https_plan = SimulationPlan { urls: vec![https], ..plan() };
        assert_eq!(https_plan.check(), Err(PlanError::Scheme("https".to_owned())));
        let without_agents = SimulationPlan { agents: 0, ..plan() };
        assert_eq!(without_agents.check(), Err(PlanError::Zero("the number of agents")));
        let supervisors = SimulationPlan { profile: Profile::Supervisor, ..plan() };
        assert_eq!(supervisors.check(), Err(PlanError::SharedSocket));
    }
}
