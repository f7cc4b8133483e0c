//! Runs a simulation: opens sockets at the planned rate and keeps them connected.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::net::trust::ServerTrust;
use ampora_base::tasks::Tasks;
use ampora_time::Clock;
use url::Url;

use super::agent::SimulatedAgent;
use super::behavior::Agent;
use super::plan::{Profile, SimulationPlan};
use super::socket::{self, ServerEndpoint, SocketAgents};
use super::stats::{RunStats, SimulationSummary};
use super::supervisor::{Distribution, Supervisor};
use super::telemetry::Exports;

/// The interval between batches of new sockets.
const OPENING_PERIOD: Duration = Duration::from_millis(20);

/// The interval between progress callbacks.
const PROGRESS_PERIOD: Duration = Duration::from_millis(250);

/// The timeout for closing all sockets.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A callback that receives the progress of a run.
pub type ProgressCallback = Box<dyn Fn(&SimulationSummary) + Send>;

/// Simulated agents that are running.
#[derive(Debug)]
pub struct SimulatedFleet {
    plan: Arc<SimulationPlan>,
    stats: Arc<RunStats>,
    tasks: Tasks,
    began_us: u64,
    connected_after_ms: Option<u64>,
}

impl SimulatedFleet {
    /// Begins to open sockets.
    ///
    /// # Errors
    /// Fails if a host cannot be resolved.
    pub async fn start(plan: SimulationPlan) -> io::Result<Self> {
        Self::start_secured(plan, &ServerTrust::System, None).await
    }

    /// Like [`Self::start`], but verifies servers with these certificate authorities, and sends an enrollment token.
    ///
    /// # Errors
    /// Fails if a host cannot be resolved, the authorities cannot be read, or the token does not fit into a header.
    pub async fn start_secured(plan: SimulationPlan, trust: &ServerTrust, token: Option<&str>) -> io::Result<Self> {
        let plan = Arc::new(plan);
        let mut endpoints = Vec::new();
        for url in &plan.urls {
            endpoints.push(ServerEndpoint::of(url, resolve_address(url).await?, trust, token)?);
        }
        let endpoints: Arc<[ServerEndpoint]> = endpoints.into();
        let distribution = (plan.profile == Profile::Supervisor).then(Distribution::new);
        let distribution = distribution.transpose().map_err(io::Error::other)?.map(Arc::new);
        let stats = Arc::new(RunStats::new());
        let export_trust = plan.urls.iter().any(|url| url.scheme() == "wss").then_some(trust);
        let exports = plan.own_metrics.map(|settings| Exports::new(settings, export_trust, stats.clone()));
        let exports = exports.transpose()?.map(Arc::new);
        let fleet = Self { stats, tasks: Tasks::new(), began_us: SystemClock.micros(), connected_after_ms: None, plan };
        fleet.tasks.spawn(open_sockets(
            fleet.plan.clone(),
            fleet.stats.clone(),
            endpoints,
            distribution,
            exports,
            fleet.tasks.clone(),
        ));
        Ok(fleet)
    }

    /// Returns the statistics so far.
    pub fn summary(&self) -> SimulationSummary {
        self.stats.summary(self.plan.agents, self.connected_after_ms)
    }

    /// Runs for `duration`, or until all sockets are open if it is `None`. Calls `progress`
    /// periodically.
    pub async fn run(&mut self, duration: Option<Duration>, progress: &ProgressCallback) {
        let socket_count = u64::try_from(self.plan.socket_count()).unwrap_or(u64::MAX);
        let mut tick = tokio::time::interval(PROGRESS_PERIOD);
        loop {
            tick.tick().await;
            let elapsed = SystemClock.elapsed(self.began_us);
            let connected = self.stats.connected.load(Ordering::Relaxed);
            if connected >= socket_count && self.connected_after_ms.is_none() {
                self.connected_after_ms = u64::try_from(elapsed.as_millis()).ok();
            }
            progress(&self.summary());
            let is_finished = match duration {
                Some(duration) => elapsed >= duration,
                None => self.connected_after_ms.is_some(),
            };
            if is_finished {
                return;
            }
        }
    }

    /// Closes all sockets and returns the final statistics.
    pub async fn stop(self) -> SimulationSummary {
        let summary = self.summary();
        self.tasks.stop();
        self.tasks.finished(CLOSE_TIMEOUT).await;
        summary
    }
}

async fn resolve_address(url: &Url) -> io::Result<SocketAddr> {
    let host = url.host_str().unwrap_or_default().to_owned();
    let port = url.port_or_known_default().unwrap_or_default();
    let mut addresses = tokio::net::lookup_host((host.as_str(), port)).await?;
    addresses.next().ok_or_else(|| io::Error::other(format!("{host} has no address")))
}

async fn open_sockets(
    plan: Arc<SimulationPlan>,
    stats: Arc<RunStats>,
    endpoints: Arc<[ServerEndpoint]>,
    distribution: Option<Arc<Distribution>>,
    exports: Option<Arc<Exports>>,
    tasks: Tasks,
) {
    let stopping = tasks.stopping();
    let mut tick = tokio::time::interval(OPENING_PERIOD);
    let per_second = u64::from(plan.connects_per_second);
    let tick_ms = u64::try_from(OPENING_PERIOD.as_millis()).unwrap_or(1);
    // Each tick earns credit, in thousandths of a socket, so that rates below one socket per tick work too.
    let mut credit_thousandths = 0;
    for number in 0..plan.socket_count() {
        while credit_thousandths < 1000 {
            tokio::select! {
                _ = tick.tick() => credit_thousandths += tick_ms * per_second,
                () = stopping.cancelled() => return,
            }
        }
        credit_thousandths -= 1000;
        let agents = plan.agents_of(number).map(|number| match &distribution {
            Some(distribution) => Box::new(Supervisor::new(&plan, number, distribution.clone())) as Box<dyn Agent>,
            None => Box::new(SimulatedAgent::new(&plan, number, SystemClock.wall_time())),
        });
        let agents = SocketAgents::new(agents.map(|agent| match &exports {
            Some(exports) => exports.attach(agent, plan.profile, &tasks),
            None => agent,
        }));
        tasks.spawn(socket::keep_connected(
            plan.clone(),
            stats.clone(),
            endpoints.clone(),
            number,
            agents,
            stopping.clone(),
        ));
    }
}
