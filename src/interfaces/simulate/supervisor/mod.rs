//! A simulated supervisor with its collector. It sends what a real one sends, at the same pace and in the sizes of a
//! contrib collector.
//!
//! A start takes six messages: the description, the list of components when the server asks for it, and the four
//! messages of a collector's launch. A configuration change takes seven: the status *applying* with the old effective
//! configuration, an empty health report, the four of a launch, and the status *applied*. A disconnect takes two.
//! Benchmarks of different builds are comparable only while this sequence stays the same, so the tests compare it with
//! messages that were captured from a real supervisor.

mod collector;
mod distribution;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_proto::capabilities::agent as bits;
use ampora_proto::wire::{self, RemoteConfigStatuses, ServerToAgentFlags};
use ampora_time::WallTime;
use uuid::Uuid;

use self::collector::{Collector, Phase};
pub(super) use self::distribution::Distribution;
use super::behavior::{Agent, Reaction};
use super::message::{NO_CONTENT_TYPE, Sender, encode_frame, single_file};
use super::plan::{Profile, SimulationPlan};

const CAPABILITIES: u64 = bits::REPORTS_STATUS
    | bits::ACCEPTS_REMOTE_CONFIG
    | bits::REPORTS_EFFECTIVE_CONFIG
    | bits::REPORTS_OWN_TRACES
    | bits::REPORTS_OWN_METRICS
    | bits::REPORTS_OWN_LOGS
    | bits::ACCEPTS_OPAMP_CONNECTION_SETTINGS
    | bits::ACCEPTS_RESTART_COMMAND
    | bits::REPORTS_HEALTH
    | bits::REPORTS_REMOTE_CONFIG
    | bits::REPORTS_HEARTBEAT
    | bits::REPORTS_AVAILABLE_COMPONENTS;

/// A message that the supervisor sends some time after its cause.
#[derive(Clone, Copy, Debug)]
enum DelayedMessage {
    Health(Phase),
    EffectiveConfig,
    Applied,
}

/// Delayed messages, each with its delay in milliseconds after the start, offer or restart that causes it.
type Schedule = &'static [(u64, DelayedMessage)];

/// The steps after *applying*. A supervisor reports *applied* only after its `config_apply_timeout`, 5 s by default.
const CHANGE: Schedule = &[
    (2, DelayedMessage::Health(Phase::Stopped)),
    (5, DelayedMessage::Health(Phase::ExtensionsStarting)),
    (10, DelayedMessage::EffectiveConfig),
    (43, DelayedMessage::Health(Phase::PipelinesStarting)),
    (45, DelayedMessage::Health(Phase::Running)),
    (5_000, DelayedMessage::Applied),
];
/// A restart of the collector is a change without its last step.
const RESTART: Schedule = CHANGE.split_at(CHANGE.len() - 1).0;
/// The first launch has no collector to stop.
const LAUNCH: Schedule = RESTART.split_at(1).1;

/// One simulated supervisor. It shares all large data with the other supervisors, and builds a large message only to
/// send it.
#[derive(Debug)]
pub(super) struct Supervisor {
    sender: Sender,
    distribution: Arc<Distribution>,
    collector: Arc<Collector>,
    /// The phase that was reported last, and its wall time.
    health: (Phase, WallTime),
    status: wire::RemoteConfigStatus,
    /// The remaining steps, and the wall time of their cause.
    schedule: (Schedule, WallTime),
}

impl Supervisor {
    /// Creates supervisor `number` of the plan.
    pub(super) fn new(plan: &SimulationPlan, number: usize, distribution: Arc<Distribution>) -> Self {
        Self {
            sender: Sender::new(plan, number, CAPABILITIES),
            collector: distribution.local_collector(),
            distribution,
            health: (Phase::Stopped, WallTime::ZERO),
            status: wire::RemoteConfigStatus::default(),
            schedule: (&[], WallTime::ZERO),
        }
    }

    /// Returns the full state, with only the hash of the components.
    fn full_state(&mut self, plan: &SimulationPlan) -> wire::AgentToServer {
        let effective_config = if self.sender.has_sent() {
            self.collector.effective_config(self.sender.uid)
        } else {
            wire::EffectiveConfig { config_map: Some(single_file(Default::default(), NO_CONTENT_TYPE)) }
        };
        wire::AgentToServer {
            agent_description: Some(self.description(plan)),
            health: Some(self.health()),
            effective_config: Some(effective_config),
            remote_config_status: Some(self.status.clone()),
            package_statuses: Some(wire::PackageStatuses::default()),
            available_components: Some(self.distribution.components_hash()),
            ..self.sender.next_message()
        }
    }

    fn description(&self, plan: &SimulationPlan) -> wire::AgentDescription {
        let number = self.sender.number;
        let region = ["eu-west-1", "us-east-1", "us-west-2", "ap-south-1"][number % 4];
        let host = [
            ("cloud.account.id", "123456789012"),
            ("cloud.availability_zone", &format!("{region}{}", ["a", "b", "c"][number % 3])),
            ("cloud.provider", "aws"),
            ("cloud.region", region),
            ("host.arch", "amd64"),
            ("host.id", &format!("i-{:017x}", self.sender.uid.as_u128() % (1 << 68))),
            ("host.name", &format!("host-{number:06}.{region}.compute.internal")),
            ("os.description", "Debian 12.11"),
            ("os.type", "linux"),
        ];
        self.sender.description(plan, "otelcol-contrib", distribution::VERSION, &host)
    }

    fn health(&self) -> wire::ComponentHealth {
        let (phase, wall_time) = self.health;
        // Real times have nanoseconds, so no two agents report the same health.
        let nanos = self.sender.number as u64 % 1_000_000;
        self.collector.health(phase, wall_time.as_ms().saturating_mul(1_000_000).saturating_add(nanos))
    }

    /// Begins to apply an offer, and returns the first report. If the offer is not YAML, the old collector keeps
    /// running.
    fn apply(&mut self, offer: &wire::AgentRemoteConfig, wall_time: WallTime) -> Vec<u8> {
        let mut message = self.sender.next_message();
        let (status, error_message) = match self.distribution.collector(offer) {
            Ok(collector) => {
                message.effective_config = Some(self.collector.effective_config(self.sender.uid));
                self.collector = collector;
                self.schedule = (CHANGE, wall_time);
                (RemoteConfigStatuses::Applying, String::new())
            }
            Err(error) => (RemoteConfigStatuses::Failed, error.to_string()),
        };
        // A slice of the received message would keep the whole message in memory.
        let last_remote_config_hash = offer.config_hash.to_vec().into();
        self.status = wire::RemoteConfigStatus { last_remote_config_hash, status: status.into(), error_message };
        message.remote_config_status = Some(self.status.clone());
        encode_frame(&message)
    }

    fn is_applying(&self) -> bool {
        self.status.status() == RemoteConfigStatuses::Applying
    }
}

impl Agent for Supervisor {
    fn uid(&self) -> Uuid {
        self.sender.uid
    }

    fn first_message(&mut self, plan: &SimulationPlan, wall_time: WallTime) -> Vec<u8> {
        if !self.sender.has_sent() {
            self.schedule = (LAUNCH, wall_time);
        } else if plan.resume {
            return encode_frame(&self.sender.next_message());
        }
        encode_frame(&self.full_state(plan))
    }

    fn periodic_message(&mut self, _: Profile) -> Vec<u8> {
        encode_frame(&self.sender.next_message())
    }

    fn receive(&mut self, plan: &SimulationPlan, message: wire::ServerToAgent, wall_time: WallTime) -> Reaction {
        let mut reaction = Reaction::to(&message, &mut self.sender);
        if reaction.full_state_requested || message.flags & ServerToAgentFlags::ReportAvailableComponents as u64 != 0 {
            let report = if reaction.full_state_requested { self.full_state(plan) } else { self.sender.next_message() };
            reaction.responses.push(self.distribution.encode_with_components(report));
        }
        if let Some(offer) = message.remote_config
            && offer.config_hash != self.status.last_remote_config_hash
        {
            reaction.responses.push(self.apply(&offer, wall_time));
            reaction.reconfigured = self.is_applying();
        }
        if reaction.restarted {
            self.schedule = (if self.is_applying() { CHANGE } else { RESTART }, wall_time);
        }
        reaction
    }

    fn next_due(&self) -> Option<WallTime> {
        let (steps, caused_at) = self.schedule;
        steps.first().map(|(delay_ms, _)| caused_at + *delay_ms)
    }

    fn due_message(&mut self, wall_time: WallTime) -> Option<Vec<u8>> {
        let due_at = self.next_due().filter(|due_at| *due_at <= wall_time)?;
        let (_, step) = self.schedule.0.split_off_first()?;
        let mut message = self.sender.next_message();
        match *step {
            DelayedMessage::Health(phase) => {
                self.health = (phase, due_at);
                message.health = Some(self.health());
            }
            DelayedMessage::EffectiveConfig => {
                message.effective_config = Some(self.collector.effective_config(self.sender.uid));
            }
            DelayedMessage::Applied => {
                if self.is_applying() {
                    self.status.set_status(RemoteConfigStatuses::Applied);
                }
                message.remote_config_status = Some(self.status.clone());
            }
        }
        Some(encode_frame(&message))
    }

    fn last_messages(&mut self) -> Vec<Vec<u8>> {
        let stopping = wire::ComponentHealth { status: "StatusStopping".to_owned(), ..Default::default() };
        let shut_down = wire::ComponentHealth { last_error: "Supervisor is shutdown".to_owned(), ..Default::default() };
        let last = [(stopping, None), (shut_down, Some(wire::AgentDisconnect {}))].map(|(health, agent_disconnect)| {
            encode_frame(&wire::AgentToServer { health: Some(health), agent_disconnect, ..self.sender.next_message() })
        });
        last.into()
    }
}
