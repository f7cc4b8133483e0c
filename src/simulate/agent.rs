//! The state machine of one simulated agent. It does no I/O.

use std::collections::HashMap;

use ampora_proto::capabilities::agent as bits;
use ampora_proto::wire;
use bytes::Bytes;
use prost::Message;
use uuid::Uuid;

use super::plan::{BAD_MARKER, Profile, SimulationPlan};

/// The capabilities of a simulated agent, modeled on a supervisor.
const CAPABILITIES: u64 = bits::REPORTS_STATUS
    | bits::ACCEPTS_REMOTE_CONFIG
    | bits::REPORTS_EFFECTIVE_CONFIG
    | bits::REPORTS_REMOTE_CONFIG
    | bits::ACCEPTS_RESTART_COMMAND
    | bits::REPORTS_HEALTH
    | bits::REPORTS_HEARTBEAT;

/// The header byte of a WebSocket message.
const HEADER_BYTE: u8 = 0;

/// The agent's reaction to a message from the server.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reaction {
    /// Messages to send now, in order.
    pub(super) responses: Vec<Vec<u8>>,
    /// A configuration was offered.
    pub(super) offered: bool,
    /// The offered configuration contains [`BAD_MARKER`].
    pub(super) is_bad_offer: bool,
    /// A restart was carried out.
    pub(super) restarted: bool,
    /// The server requested the full state.
    pub(super) full_state_requested: bool,
    /// The server rejected the previous message.
    pub(super) refused: bool,
    /// The server assigned a new uid.
    pub(super) renamed: bool,
}

/// One agent.
#[derive(Debug)]
pub(super) struct SimulatedAgent {
    uid: Uuid,
    number: usize,
    sequence: u64,
    capabilities: u64,
    effective_body: Bytes,
    config_hash: Bytes,
    /// Whether the agent failed to apply the configuration with `config_hash`.
    failed: bool,
    healthy: bool,
    /// The number of periodic messages so far.
    round: u64,
    started_ns: u64,
}

impl SimulatedAgent {
    /// Creates agent `number`. Its uid is derived from the plan's seed.
    pub(super) fn new(plan: &SimulationPlan, number: usize, wall_ms: u64) -> Self {
        let mut effective_body = format!("# agent {number}\n").into_bytes();
        effective_body.resize(plan.effective_bytes.max(effective_body.len()), b'#');
        Self {
            uid: uid(plan.seed, number),
            number,
            sequence: 0,
            capabilities: CAPABILITIES,
            effective_body: Bytes::from(effective_body),
            config_hash: Bytes::new(),
            failed: false,
            healthy: true,
            round: 0,
            started_ns: wall_ms.saturating_mul(1_000_000),
        }
    }

    /// Returns the agent's current uid.
    pub(super) fn uid(&self) -> Uuid {
        self.uid
    }

    /// Builds the first message of a connection.
    pub(super) fn first_message(&mut self, plan: &SimulationPlan) -> Vec<u8> {
        if plan.resume && self.sequence > 0 { self.heartbeat() } else { self.full_state(plan) }
    }

    /// Builds a full state report.
    pub(super) fn full_state(&mut self, plan: &SimulationPlan) -> Vec<u8> {
        let key_value = |key: &str, value: &str| wire::KeyValue {
            key: key.to_owned(),
            value: Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue(value.to_owned())) }),
        };
        let host = format!("host-{:06}", self.number);
        let mut attributes = vec![key_value("host.name", &host), key_value("os.type", "linux")];
        let number = format!("{:02}", self.number + 1);
        for (key, value) in &plan.labels {
            attributes.retain(|attribute| attribute.key != *key);
            attributes.push(key_value(key, &value.replace("{#}", &number)));
        }
        let description = wire::AgentDescription {
            identifying_attributes: vec![
                key_value("service.name", "simulated"),
                key_value("service.version", env!("CARGO_PKG_VERSION")),
                key_value("service.instance.id", &self.uid.to_string()),
            ],
            non_identifying_attributes: attributes,
        };
        let message = wire::AgentToServer {
            agent_description: Some(description),
            health: Some(self.health(self.healthy, "StatusOK", "")),
            effective_config: Some(self.effective_config()),
            remote_config_status: Some(self.status(match (&*self.config_hash, self.failed) {
                ([], _) => wire::RemoteConfigStatuses::Unset,
                (_, true) => wire::RemoteConfigStatuses::Failed,
                (_, false) => wire::RemoteConfigStatuses::Applied,
            })),
            ..self.next_message()
        };
        encode_frame(&message)
    }

    /// Builds a heartbeat.
    pub(super) fn heartbeat(&mut self) -> Vec<u8> {
        encode_frame(&self.next_message())
    }

    /// Builds the next periodic message of the profile.
    pub(super) fn periodic_message(&mut self, profile: Profile) -> Vec<u8> {
        self.round += 1;
        let mut message = self.next_message();
        match profile {
            Profile::Idle | Profile::FlatOut | Profile::Refusing | Profile::Breaking | Profile::Silent => {}
            Profile::Chatty => {
                let text = format!("queue {}", self.round % 97);
                message.health = Some(self.health(true, &text, ""));
                if self.round.is_multiple_of(10) {
                    let body = format!("# agent {} round {}\n", self.number, self.round);
                    self.effective_body = Bytes::from(body);
                    message.effective_config = Some(self.effective_config());
                }
            }
            Profile::CrashLooping => {
                let error = format!("collector exited unexpectedly, pid {}", 1000 + self.round);
                message.health = Some(self.health(false, "", &error));
            }
        }
        encode_frame(&message)
    }

    /// Handles a message from the server.
    pub(super) fn receive(&mut self, plan: &SimulationPlan, message: wire::ServerToAgent) -> Reaction {
        const REPORT_FULL_STATE: u64 = 0x1;
        let mut reaction = Reaction { refused: message.error_response.is_some(), ..Reaction::default() };
        if let Some(new) = message.agent_identification
            && let Ok(uid) = Uuid::from_slice(&new.new_instance_uid)
        {
            self.uid = uid;
            reaction.renamed = true;
        }
        if let Some(offer) = message.remote_config {
            reaction.offered = true;
            (reaction.is_bad_offer, reaction.responses) = self.apply(plan.profile, offer);
        }
        if message.command.is_some() {
            reaction.restarted = true;
            for healthy in [false, true] {
                let mut report = self.next_message();
                report.health = Some(self.health(healthy, "", ""));
                reaction.responses.push(encode_frame(&report));
            }
        }
        if message.flags & REPORT_FULL_STATE != 0 {
            reaction.full_state_requested = true;
            reaction.responses.push(self.full_state(plan));
        }
        reaction
    }

    /// Applies an offer like a supervisor: APPLYING, then APPLIED with the effective configuration.
    ///
    /// The profile decides the reaction to a bad configuration. Returns whether the configuration is bad, and the
    /// messages to send.
    fn apply(&mut self, profile: Profile, offer: wire::AgentRemoteConfig) -> (bool, Vec<Vec<u8>>) {
        let files = offer.config.unwrap_or_default().config_map;
        let mut bodies: Vec<_> = files.into_iter().collect();
        bodies.sort_by(|a, b| a.0.cmp(&b.0));
        let body = bodies.into_iter().next().map(|(_, file)| file.body);
        let body = body.unwrap_or_default();
        let bad = body.windows(BAD_MARKER.len()).any(|window| window == BAD_MARKER.as_bytes());
        if bad && profile == Profile::Silent {
            return (bad, Vec::new());
        }
        self.config_hash = offer.config_hash;
        self.failed = bad && profile == Profile::Refusing;
        let mut applying = self.next_message();
        applying.remote_config_status = Some(self.status(wire::RemoteConfigStatuses::Applying));
        if self.failed {
            let mut failed = self.next_message();
            failed.remote_config_status = Some(self.status(wire::RemoteConfigStatuses::Failed));
            return (bad, vec![encode_frame(&applying), encode_frame(&failed)]);
        }
        self.effective_body = body;
        let mut applied = self.next_message();
        applied.remote_config_status = Some(self.status(wire::RemoteConfigStatuses::Applied));
        applied.effective_config = Some(self.effective_config());
        let mut responses = vec![encode_frame(&applying), encode_frame(&applied)];
        let breaks = bad && profile == Profile::Breaking;
        // Health is reported only when it changes.
        if self.healthy == breaks {
            self.healthy = !breaks;
            let mut report = self.next_message();
            let error = if breaks { "exited unexpectedly" } else { "" };
            report.health = Some(self.health(self.healthy, "", error));
            responses.push(encode_frame(&report));
        }
        (bad, responses)
    }

    /// Returns an empty message with the next sequence number.
    fn next_message(&mut self) -> wire::AgentToServer {
        let sequence_num = self.sequence;
        self.sequence += 1;
        wire::AgentToServer {
            instance_uid: Bytes::copy_from_slice(self.uid.as_bytes()),
            sequence_num,
            capabilities: self.capabilities,
            ..wire::AgentToServer::default()
        }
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

    fn effective_config(&self) -> wire::EffectiveConfig {
        let file = wire::AgentConfigFile {
            body: self.effective_body.clone(),
            content_type: "text/yaml".to_owned(),
            ..wire::AgentConfigFile::default()
        };
        wire::EffectiveConfig {
            config_map: Some(wire::AgentConfigMap {
                config_map: HashMap::from([(String::new(), file)]).into_iter().collect(),
            }),
        }
    }

    fn status(&self, status: wire::RemoteConfigStatuses) -> wire::RemoteConfigStatus {
        wire::RemoteConfigStatus {
            last_remote_config_hash: self.config_hash.clone(),
            status: status.into(),
            error_message: if self.failed { format!("the configuration contains {BAD_MARKER}") } else { String::new() },
        }
    }
}

fn encode_frame(message: &wire::AgentToServer) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + message.encoded_len());
    out.push(HEADER_BYTE);
    message.encode_raw(&mut out);
    out
}

/// Derives a uid in UUID version 7 format, as real agents use.
fn uid(seed: u64, number: usize) -> Uuid {
    let number = u64::try_from(number).unwrap_or(u64::MAX);
    let mixed = (seed ^ number.rotate_left(32)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let bits = (u128::from(seed) << 80) ^ (u128::from(mixed) << 16) ^ u128::from(number);
    uuid::Builder::from_u128(bits)
        .with_version(uuid::Version::SortRand)
        .with_variant(uuid::Variant::RFC4122)
        .into_uuid()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;

    fn plan() -> SimulationPlan {
        SimulationPlan {
            urls: vec!["ws://127.0.0.1:4320/v1/opamp".parse().unwrap()],
            agents: 1,
            per_socket: 1,
            profile: Profile::Idle,
            connects_per_second: 1,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: 300,
            resume: false,
            labels: vec![("env".to_owned(), "prod".to_owned())],
            seed: 7,
        }
    }

    fn decode(frame: &[u8]) -> wire::AgentToServer {
        assert_eq!(frame[0], HEADER_BYTE);
        wire::AgentToServer::decode(&frame[1..]).unwrap()
    }

    #[test]
    fn uids_are_unique_and_deterministic() {
        let uids: BTreeSet<_> = (0..10_000).map(|number| uid(1, number)).collect();
        assert_eq!(uids.len(), 10_000);
        assert_eq!(uid(3, 5), uid(3, 5));
        assert_ne!(uid(3, 5), uid(4, 5));
    }

    #[test]
    fn offer_is_reported_as_applying_then_applied() {
        let plan = plan();
        let mut agent = SimulatedAgent::new(&plan, 0, 1);
        let first_report = decode(&agent.full_state(&plan));
        assert_eq!(first_report.sequence_num, 0);
        let config = first_report.effective_config.unwrap().config_map.unwrap();
        assert_eq!(config.config_map[""].body.len(), 300);
        let file = wire::AgentConfigFile { body: Bytes::from_static(b"a: 1\n"), ..Default::default() };
        let offer = wire::AgentRemoteConfig {
            config: Some(wire::AgentConfigMap { config_map: [(String::new(), file)].into_iter().collect() }),
            config_hash: Bytes::from_static(&[9; 32]),
        };
        let reaction = agent.receive(&plan, wire::ServerToAgent { remote_config: Some(offer), ..Default::default() });
        assert!(reaction.offered && reaction.responses.len() == 2);
        let last = decode(&reaction.responses[1]);
        assert_eq!(last.sequence_num, 2);
        let status = last.remote_config_status.unwrap();
        assert_eq!(status.status(), wire::RemoteConfigStatuses::Applied);
        assert_eq!(status.last_remote_config_hash, vec![9; 32]);
    }

    #[test]
    fn resuming_agent_repeats_its_full_state_only_on_request() {
        let plan = SimulationPlan { resume: true, ..plan() };
        let mut agent = SimulatedAgent::new(&plan, 0, 1);
        assert!(decode(&agent.first_message(&plan)).agent_description.is_some());
        let resumed = decode(&agent.first_message(&plan));
        assert_eq!((resumed.sequence_num, resumed.agent_description), (1, None));
        let full_state_request = wire::ServerToAgent { flags: 1, ..Default::default() };
        let reaction = agent.receive(&plan, full_state_request);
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
            let plan = SimulationPlan { profile, ..plan() };
            let mut agent = SimulatedAgent::new(&plan, 0, 1);
            let reaction = agent.receive(&plan, offer(b"a: simulate-bad"));
            assert!(reaction.is_bad_offer && reaction.offered);
            let sent: Vec<_> = reaction.responses.iter().map(|frame| decode(frame)).collect();
            let statuses = sent.iter().filter_map(|sent| sent.remote_config_status.as_ref());
            let statuses: Vec<_> = statuses.map(|status| status.status()).collect();
            assert_eq!(statuses, expected, "{profile:?}");
            let last = sent.iter().filter_map(|sent| sent.health.as_ref()).next_back();
            assert_eq!(last.map(|health| health.healthy), healthy, "{profile:?}");
            let good = agent.receive(&plan, offer(b"a: 1"));
            assert!(!good.is_bad_offer);
            let last_report = decode(good.responses.last().unwrap());
            assert_eq!(last_report.health.map(|health| health.healthy), healthy.map(|_| true));
        }
    }

    #[test]
    fn restart_reports_unhealthy_then_healthy() {
        let plan = plan();
        let mut agent = SimulatedAgent::new(&plan, 0, 1);
        let reaction = agent.receive(
            &plan,
            wire::ServerToAgent { command: Some(wire::ServerToAgentCommand::default()), ..Default::default() },
        );
        let healthy: Vec<_> = reaction.responses.iter().map(|frame| decode(frame).health.unwrap().healthy).collect();
        assert_eq!(healthy, [false, true]);
    }
}
