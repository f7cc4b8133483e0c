//! The own metrics and logs of simulated collectors, and what their taps and counters send. Taps (which copy records)
//! and counters (which count them) are components that Ampora adds to a configuration.
//!
//! An agent obeys an offer of own telemetry as the stock supervisor does. A changed offer, a new configuration and a
//! restart each end the collector's process, which exports once more, and start a new process that counts from zero.
//! The collector exports in a separate task, so it continues while its agent is disconnected.

mod exports;
mod metrics;
mod otlp;
mod pipelines;
mod process;
mod records;
mod taps;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use ampora_proto::wire;
use ampora_time::WallTime;
use tokio::sync::watch;
use uuid::Uuid;

pub(super) use self::exports::Exports;
use self::pipelines::{PipelineCache, Pipelines};
pub use self::records::{encode_counts, made_up_logs};
use self::taps::AddedExporter;
use super::behavior::{Agent, Reaction};
use super::config::export_interval;
use super::plan::{Profile, SimulationPlan};

/// Everything that a collector's process is started with.
#[derive(Clone, Debug, Default)]
struct Launch {
    uid: Uuid,
    pipelines: Arc<Pipelines>,
    metrics: Option<Target>,
    /// The interval of own metrics that the files state.
    interval: Option<Duration>,
    logs: Option<Target>,
    /// The exporters of taps and counters. They contain the agent's credential, so unlike `pipelines` they are not
    /// shared between agents.
    added: Vec<AddedExporter>,
}

/// Where a collector sends one kind of telemetry: the parts of an offer that a supervisor uses.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    endpoint: String,
    headers: Vec<wire::Header>,
}

impl Target {
    /// Returns `None` for an empty endpoint, which withdraws the offer.
    fn of(settings: Option<wire::TelemetryConnectionSettings>) -> Option<Self> {
        let settings = settings.filter(|settings| !settings.destination_endpoint.is_empty())?;
        Some(Self { endpoint: settings.destination_endpoint, headers: settings.headers.unwrap_or_default().headers })
    }
}

/// An agent that relaunches its collector whenever a message from the server calls for it.
struct ReportingAgent {
    agent: Box<dyn Agent>,
    cache: Arc<PipelineCache>,
    launch: watch::Sender<Launch>,
}

impl Agent for ReportingAgent {
    fn uid(&self) -> Uuid {
        self.agent.uid()
    }

    fn first_message(&mut self, plan: &SimulationPlan, wall_time: WallTime) -> Vec<u8> {
        self.agent.first_message(plan, wall_time)
    }

    fn periodic_message(&mut self, profile: Profile) -> Vec<u8> {
        self.agent.periodic_message(profile)
    }

    fn receive(&mut self, plan: &SimulationPlan, mut message: wire::ServerToAgent, wall_time: WallTime) -> Reaction {
        let config = message.remote_config.clone();
        let settings = message.connection_settings.take();
        let reaction = self.agent.receive(plan, message, wall_time);
        // An offer without any signal changes nothing. Any other offer withdraws the signals that it leaves out.
        let targets = settings
            .filter(|offer| offer.own_metrics.is_some() || offer.own_logs.is_some() || offer.own_traces.is_some())
            .map(|offer| (Target::of(offer.own_metrics), Target::of(offer.own_logs)));
        self.launch.send_if_modified(|launch| {
            let mut restarts = reaction.restarted;
            // A switch of flow brings the same configuration with other readers.
            if let Some(config) = &config
                && (reaction.reconfigured || targets.is_some())
            {
                launch.interval = export_interval(config);
            }
            if reaction.reconfigured
                && let Some(config) = config
            {
                launch.pipelines = self.cache.pipelines(&config);
                if plan.profile == Profile::SupportsSampling {
                    launch.added = AddedExporter::all_in(&config);
                }
                restarts = true;
            }
            if let Some((metrics, logs)) = targets {
                restarts |= metrics != launch.metrics || logs != launch.logs;
                launch.metrics = metrics;
                launch.logs = logs;
            }
            launch.uid = self.agent.uid();
            restarts
        });
        reaction
    }

    fn next_due(&self) -> Option<WallTime> {
        self.agent.next_due()
    }

    fn due_message(&mut self, wall_time: WallTime) -> Option<Vec<u8>> {
        self.agent.due_message(wall_time)
    }

    fn last_messages(&mut self) -> Vec<Vec<u8>> {
        self.agent.last_messages()
    }
}
