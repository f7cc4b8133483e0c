//! A simulated agent that sends few and small messages. It implements every [`Profile`] except [`Profile::Supervisor`].

use ampora_proto::capabilities::agent as bits;
use ampora_proto::wire;
use ampora_time::WallTime;
use bytes::Bytes;
use uuid::Uuid;

use super::behavior::{Agent, Reaction};
use super::config::{contains, pipeline_names};
use super::message::{Sender, encode_frame, key_value, single_file};
use super::plan::{BAD_MARKER, Profile, SimulationPlan};

const NO_STATUS: &str = "";
const NO_ERROR: &str = "";

/// The capabilities of a simulated agent, modeled on a supervisor.
const CAPABILITIES: u64 = bits::REPORTS_STATUS
    | bits::ACCEPTS_REMOTE_CONFIG
    | bits::REPORTS_EFFECTIVE_CONFIG
    | bits::REPORTS_REMOTE_CONFIG
    | bits::ACCEPTS_RESTART_COMMAND
    | bits::REPORTS_HEALTH
    | bits::REPORTS_HEARTBEAT;

/// The error of each exporter of an agent with [`Profile::Degraded`].
const EXPORT_ERROR: &str = "rpc error: code = Unavailable desc = connection refused";

/// The components of an agent with [`Profile::SupportsSampling`], by kind. They include those that samples and volume
/// need.
const COMPONENTS: [(&str, &[&str]); 5] = [
    ("receivers", &["filelog", "hostmetrics", "otlp", "prometheus"]),
    ("processors", &["attributes", "batch", "filter", "memory_limiter", "probabilistic_sampler", "transform"]),
    ("exporters", &["debug", "nop", "otlp", "otlphttp", "prometheusremotewrite"]),
    ("extensions", &["file_storage", "health_check", "opamp"]),
    ("connectors", &["count", "failover", "forward"]),
];

/// The version that the agent reports for its components. A node installs a permanent tap (which copies records for
/// samples) only if the `failover` connector has a suitable version, such as this one.
const COMPONENTS_VERSION: &str = "v0.146.0";

/// One agent.
#[derive(Debug)]
pub(super) struct SimulatedAgent {
    sender: Sender,
    effective_body: Bytes,
    config_hash: Bytes,
    /// The error, if the agent failed to apply the configuration with `config_hash`.
    failure: Option<String>,
    healthy: bool,
    /// The number of periodic messages so far.
    round: u64,
    started_ns: u64,
}

struct OfferOutcome {
    /// Whether the configuration contains [`BAD_MARKER`].
    is_bad: bool,
    /// The encoded messages to send.
    responses: Vec<Vec<u8>>,
}

impl SimulatedAgent {
    /// Creates agent `number`.
    pub(super) fn new(plan: &SimulationPlan, number: usize, wall_time: WallTime) -> Self {
        let mut effective_body = format!("# agent {number}\n").into_bytes();
        effective_body.resize(plan.effective_bytes.max(effective_body.len()), b'#');
        let reports_components =
            if plan.profile == Profile::SupportsSampling { bits::REPORTS_AVAILABLE_COMPONENTS } else { 0 };
        Self {
            sender: Sender::new(plan, number, CAPABILITIES | reports_components),
            effective_body: Bytes::from(effective_body),
            config_hash: Bytes::new(),
            failure: None,
            healthy: true,
            round: 0,
            started_ns: wall_time.as_ms().saturating_mul(1_000_000),
        }
    }

    /// Builds a full state report.
    fn full_state(&mut self, plan: &SimulationPlan) -> Vec<u8> {
        let host = [("host.name", &*format!("host-{:06}", self.sender.number)), ("os.type", "linux")];
        let description = self.sender.description(plan, "simulated", env!("CARGO_PKG_VERSION"), &host);
        let message = wire::AgentToServer {
            agent_description: Some(description),
            health: Some(if plan.profile == Profile::Degraded {
                self.degraded_health()
            } else {
                self.health(self.healthy, "StatusOK", NO_ERROR)
            }),
            effective_config: Some(self.effective_config()),
            remote_config_status: Some(self.status(match (&*self.config_hash, self.failure.is_some()) {
                ([], _) => wire::RemoteConfigStatuses::Unset,
                (_, true) => wire::RemoteConfigStatuses::Failed,
                (_, false) => wire::RemoteConfigStatuses::Applied,
            })),
            available_components: (plan.profile == Profile::SupportsSampling).then(components),
            ..self.sender.next_message()
        };
        encode_frame(&message)
    }

    /// Applies an offer like a supervisor: APPLYING, then APPLIED with the effective configuration. A configuration is
    /// *bad* if it contains [`BAD_MARKER`].
    ///
    /// The profile decides the reaction to a bad configuration.
    fn apply(&mut self, profile: Profile, offer: wire::AgentRemoteConfig) -> OfferOutcome {
        let files = offer.config.unwrap_or_default().config_map;
        // The server adds files of its own, such as the one with the reader of own metrics.
        let mut bodies: Vec<_> = files.into_iter().filter(|(name, _)| !name.starts_with("ampora.")).collect();
        bodies.sort_by(|a, b| a.0.cmp(&b.0));
        let body = bodies.into_iter().next().map(|(_, file)| file.body);
        let body = body.unwrap_or_default();
        let bad = contains(&body, BAD_MARKER);
        if bad && profile == Profile::Silent {
            return OfferOutcome { is_bad: bad, responses: Vec::new() };
        }
        self.config_hash = offer.config_hash;
        self.failure = if profile == Profile::Refusing { refusal(&body) } else { None };
        let mut applying = self.sender.next_message();
        applying.remote_config_status = Some(self.status(wire::RemoteConfigStatuses::Applying));
        if self.failure.is_some() {
            let mut failed = self.sender.next_message();
            failed.remote_config_status = Some(self.status(wire::RemoteConfigStatuses::Failed));
            return OfferOutcome { is_bad: bad, responses: vec![encode_frame(&applying), encode_frame(&failed)] };
        }
        self.effective_body = body;
        let mut applied = self.sender.next_message();
        applied.remote_config_status = Some(self.status(wire::RemoteConfigStatuses::Applied));
        applied.effective_config = Some(self.effective_config());
        let mut responses = vec![encode_frame(&applying), encode_frame(&applied)];
        let breaks = bad && profile == Profile::Breaking;
        // Health is reported only when it changes.
        if profile == Profile::Degraded {
            let report = wire::AgentToServer { health: Some(self.degraded_health()), ..self.sender.next_message() };
            responses.push(encode_frame(&report));
        } else if self.healthy == breaks {
            self.healthy = !breaks;
            let mut report = self.sender.next_message();
            let error = if breaks { "exited unexpectedly" } else { NO_ERROR };
            report.health = Some(self.health(self.healthy, NO_STATUS, error));
            responses.push(encode_frame(&report));
        }
        OfferOutcome { is_bad: bad, responses }
    }

    fn health(&self, healthy: bool, status: &str, last_error: &str) -> wire::ComponentHealth {
        wire::ComponentHealth {
            healthy,
            start_time_unix_nano: self.started_ns,
            last_error: last_error.to_owned(),
            status: status.to_owned(),
            status_time_unix_nano: self.started_ns + self.round,
            ..wire::ComponentHealth::default()
        }
    }

    /// Returns a health report in which every exporter of the configuration fails.
    fn degraded_health(&self) -> wire::ComponentHealth {
        let failing = || self.health(false, "StatusRecoverableError", EXPORT_ERROR);
        let component = |name: String| {
            let health =
                if name.starts_with("exporter:") { failing() } else { self.health(true, "StatusOK", NO_ERROR) };
            (name, health)
        };
        let config = yaml_serde::from_slice(&self.effective_body).unwrap_or_default();
        let mut pipelines = pipeline_names(&config);
        if pipelines.is_empty() {
            // Before its first offer, the agent runs a local configuration whose exporter fails too.
            pipelines.push(("pipeline:traces".to_owned(), vec!["exporter:otlp".to_owned()]));
        }
        let pipelines = pipelines.into_iter().map(|(name, components)| {
            let component_health_map = components.into_iter().map(component).collect();
            (name, wire::ComponentHealth { component_health_map, ..failing() })
        });
        wire::ComponentHealth { component_health_map: pipelines.collect(), ..failing() }
    }

    fn effective_config(&self) -> wire::EffectiveConfig {
        wire::EffectiveConfig { config_map: Some(single_file(self.effective_body.clone(), "text/yaml")) }
    }

    fn status(&self, status: wire::RemoteConfigStatuses) -> wire::RemoteConfigStatus {
        wire::RemoteConfigStatus {
            last_remote_config_hash: self.config_hash.clone(),
            status: status.into(),
            error_message: self.failure.clone().unwrap_or_default(),
        }
    }
}

/// Returns the report of [`COMPONENTS`].
fn components() -> wire::AvailableComponents {
    let kinds = COMPONENTS.map(|(section, names)| {
        let kind = section.trim_end_matches('s');
        let components = names.iter().map(|&name| {
            let module = format!("github.com/open-telemetry/opentelemetry-collector-contrib/{kind}/{name}{kind}");
            let metadata = vec![key_value("code.namespace", &format!("{module} {COMPONENTS_VERSION}"))];
            (name.to_owned(), wire::ComponentDetails { metadata, ..Default::default() })
        });
        (section.to_owned(), wire::ComponentDetails { sub_component_map: components.collect(), ..Default::default() })
    });
    wire::AvailableComponents { components: kinds.into(), hash: COMPONENTS_VERSION.into() }
}

/// Returns the error for a file with [`BAD_MARKER`], or with memory limits that a collector refuses.
fn refusal(body: &[u8]) -> Option<String> {
    if contains(body, BAD_MARKER) {
        return Some(format!("the configuration contains {BAD_MARKER}"));
    }
    let config: serde_json::Value = yaml_serde::from_slice(body).ok()?;
    let limit = |name: &str| config["processors"]["memory_limiter"][name].as_u64();
    (limit("spike_limit_mib")? >= limit("limit_mib")?)
        .then(|| "processors::memory_limiter: 'spike_limit_mib' must be smaller than 'limit_mib'".to_owned())
}

impl Agent for SimulatedAgent {
    fn uid(&self) -> Uuid {
        self.sender.uid
    }

    fn first_message(&mut self, plan: &SimulationPlan, _: WallTime) -> Vec<u8> {
        if plan.resume && self.sender.has_sent() {
            encode_frame(&self.sender.next_message())
        } else {
            self.full_state(plan)
        }
    }

    fn periodic_message(&mut self, profile: Profile) -> Vec<u8> {
        self.round += 1;
        let mut message = self.sender.next_message();
        match profile {
            Profile::Idle
            | Profile::Supervisor
            | Profile::FlatOut
            | Profile::Refusing
            | Profile::Breaking
            | Profile::Silent
            | Profile::Degraded
            | Profile::SupportsSampling => {}
            Profile::Chatty => {
                let text = format!("queue {}", self.round % 97);
                message.health = Some(self.health(true, &text, NO_ERROR));
                if self.round.is_multiple_of(10) {
                    let body = format!("# agent {} round {}\n", self.sender.number, self.round);
                    self.effective_body = Bytes::from(body);
                    message.effective_config = Some(self.effective_config());
                }
            }
            Profile::CrashLooping => {
                let pid = 1000 + self.sender.number as u64 + self.round;
                let error =
                    format!("Agent process PID={pid} exited unexpectedly, exit code=1. Will restart in a bit...");
                message.health = Some(self.health(false, NO_STATUS, &error));
            }
        }
        encode_frame(&message)
    }

    fn receive(&mut self, plan: &SimulationPlan, message: wire::ServerToAgent, _: WallTime) -> Reaction {
        let mut reaction = Reaction::to(&message, &mut self.sender);
        if let Some(offer) = message.remote_config {
            let previous_hash = self.config_hash.clone();
            let outcome = self.apply(plan.profile, offer);
            reaction.is_bad_offer = outcome.is_bad;
            reaction.responses = outcome.responses;
            reaction.reconfigured = self.failure.is_none() && self.config_hash != previous_hash;
        }
        if reaction.restarted {
            for healthy in [false, true] {
                let mut report = self.sender.next_message();
                report.health = Some(self.health(healthy, NO_STATUS, NO_ERROR));
                reaction.responses.push(encode_frame(&report));
            }
        }
        if reaction.full_state_requested {
            reaction.responses.push(self.full_state(plan));
        }
        reaction
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::decode_frame as decode;

    #[test]
    fn offer_is_reported_as_applying_then_applied() {
        let plan = SimulationPlan::example();
        let mut agent = SimulatedAgent::new(&plan, 0, WallTime::from_ms(1));
        let first_report = decode(&agent.full_state(&plan));
        assert_eq!(first_report.sequence_num, 0);
        let config = first_report.effective_config.unwrap().config_map.unwrap();
        assert_eq!(config.config_map[""].body.len(), 300);
        let file = wire::AgentConfigFile { body: Bytes::from_static(b"a: 1\n"), ..Default::default() };
        let offer = wire::AgentRemoteConfig {
            config: Some(wire::AgentConfigMap { config_map: [(String::new(), file)].into_iter().collect() }),
            config_hash: Bytes::from_static(&[9; 32]),
        };
        let reaction = agent.receive(
            &plan,
            wire::ServerToAgent { remote_config: Some(offer), ..Default::default() },
            WallTime::from_ms(1),
        );
        assert!(reaction.offered && reaction.responses.len() == 2);
        let last = decode(&reaction.responses[1]);
        assert_eq!(last.sequence_num, 2);
        let status = last.remote_config_status.unwrap();
        assert_eq!(status.status(), wire::RemoteConfigStatuses::Applied);
        assert_eq!(status.last_remote_config_hash, vec![9; 32]);
    }

    #[test]
    fn resuming_agent_repeats_its_full_state_only_on_request() {
        let plan = SimulationPlan { resume: true, ..SimulationPlan::example() };
        let mut agent = SimulatedAgent::new(&plan, 0, WallTime::from_ms(1));
        assert!(decode(&agent.first_message(&plan, WallTime::from_ms(1))).agent_description.is_some());
        let resumed = decode(&agent.first_message(&plan, WallTime::from_ms(1)));
        assert_eq!((resumed.sequence_num, resumed.agent_description), (1, None));
        let full_state_request = wire::ServerToAgent { flags: 1, ..Default::default() };
        let reaction = agent.receive(&plan, full_state_request, WallTime::from_ms(1));
        let response = decode(&reaction.responses[0]);
        assert!(reaction.full_state_requested && response.agent_description.is_some());
        assert_eq!(response.sequence_num, 2);
    }

    #[test]
    fn profile_decides_the_reaction_to_a_bad_configuration() {
        let offer = |body: &'static [u8]| wire::ServerToAgent {
            remote_config: Some(wire::AgentRemoteConfig {
                config: Some(wire::AgentConfigMap {
                    config_map: [(
                        String::new(),
                        wire::AgentConfigFile { body: Bytes::from_static(body), ..Default::default() },
                    )]
                    .into_iter()
                    .collect(),
                }),
                config_hash: Bytes::from_static(&[9; 32]),
            }),
            ..Default::default()
        };
        use wire::RemoteConfigStatuses::{Applied, Applying, Failed};
        for (profile, expected, healthy) in [
            (Profile::Idle, &[Applying, Applied][..], None),
            (Profile::Refusing, &[Applying, Failed], None),
            (Profile::Breaking, &[Applying, Applied], Some(false)),
            (Profile::Silent, &[], None),
        ] {
            let plan = SimulationPlan { profile, ..SimulationPlan::example() };
            let mut agent = SimulatedAgent::new(&plan, 0, WallTime::from_ms(1));
            let reaction = agent.receive(&plan, offer(b"a: simulate-bad"), WallTime::from_ms(1));
            assert!(reaction.is_bad_offer && reaction.offered);
            let sent: Vec<_> = reaction.responses.iter().map(|frame| decode(frame)).collect();
            let statuses = sent.iter().filter_map(|sent| sent.remote_config_status.as_ref());
            let statuses: Vec<_> = statuses.map(|status| status.status()).collect();
            assert_eq!(statuses, expected, "{profile:?}");
            let last = sent.iter().filter_map(|sent| sent.health.as_ref()).next_back();
            assert_eq!(last.map(|health| health.healthy), healthy, "{profile:?}");
            let good = agent.receive(&plan, offer(b"a: 1"), WallTime::from_ms(1));
            assert!(!good.is_bad_offer);
            let last_report = decode(good.responses.last().unwrap());
            assert_eq!(last_report.health.map(|health| health.healthy), healthy.map(|_| true));
        }
    }

    #[test]
    fn labels_and_files_can_make_an_agent_look_real() {
        let labels = vec![("service.version".to_owned(), "0.158.0".to_owned())];
        let plan = SimulationPlan { profile: Profile::Degraded, labels, ..SimulationPlan::example() };
        let mut agent = SimulatedAgent::new(&plan, 0, WallTime::from_ms(1));
        agent.effective_body = Bytes::from("service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp]}}}");
        let report = decode(&agent.full_state(&plan));
        let version = crate::message::key_value("service.version", "0.158.0");
        assert!(report.agent_description.unwrap().identifying_attributes.contains(&version));
        let components = &report.health.unwrap().component_health_map["pipeline:logs"].component_health_map;
        assert!(components["receiver:otlp"].healthy && !components["exporter:otlp"].healthy);
        let file = |mib| format!("processors: {{memory_limiter: {{limit_mib: {mib}, spike_limit_mib: 128}}}}");
        assert_eq!([128, 129].map(|mib| refusal(file(mib).as_bytes()).is_some()), [true, false]);
    }

    #[test]
    fn restart_reports_unhealthy_then_healthy() {
        let plan = SimulationPlan::example();
        let mut agent = SimulatedAgent::new(&plan, 0, WallTime::from_ms(1));
        let reaction = agent.receive(
            &plan,
            wire::ServerToAgent { command: Some(wire::ServerToAgentCommand::default()), ..Default::default() },
            WallTime::from_ms(1),
        );
        let healthy: Vec<_> = reaction.responses.iter().map(|frame| decode(frame).health.unwrap().healthy).collect();
        assert_eq!(healthy, [false, true]);
    }
}
