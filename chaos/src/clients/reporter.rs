//! Creates the messages of a simulated agent.

use std::collections::HashMap;

use ampora_proto::capabilities::agent as bits;
use ampora_proto::wire;
use bytes::Bytes;
use prost::Message;
use uuid::Uuid;

/// The capability for custom messages.
pub(super) const CAPABILITY: &str = "simulated";

const CAPABILITIES: u64 = bits::REPORTS_STATUS
    | bits::ACCEPTS_REMOTE_CONFIG
    | bits::REPORTS_REMOTE_CONFIG
    | bits::ACCEPTS_RESTART_COMMAND
    | bits::REPORTS_HEALTH
    | bits::REPORTS_HEARTBEAT;

/// The state that an agent reports.
#[derive(Debug)]
pub(super) struct Reporter {
    pub(super) uid: Uuid,
    sequence: u64,
    /// Increases with each health change, so that reordered reports can be detected.
    health_round: u64,
    healthy: bool,
    applied: Bytes,
    status: wire::RemoteConfigStatuses,
    started_ns: u64,
}

fn string_attribute(key: &str, value: &str) -> wire::KeyValue {
    wire::KeyValue {
        key: key.to_owned(),
        value: Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue(value.to_owned())) }),
    }
}

fn framed(message: &wire::AgentToServer) -> Bytes {
    let mut out = vec![0];
    message.encode_raw(&mut out);
    out.into()
}

impl Reporter {
    pub(super) fn new(uid: Uuid) -> Self {
        Self {
            uid,
            sequence: 0,
            health_round: 1,
            healthy: true,
            // start with a configuration, because slow start does not hold back agents that have none
            applied: Bytes::from_static(b"earlier"),
            status: wire::RemoteConfigStatuses::Applied,
            started_ns: 1,
        }
    }

    /// Returns the hash of its configuration.
    pub(super) fn applied(&self) -> &[u8] {
        &self.applied
    }

    /// Returns the health that it reported.
    pub(super) fn is_healthy(&self) -> bool {
        self.healthy
    }

    fn message(&mut self) -> wire::AgentToServer {
        self.sequence += 1;
        wire::AgentToServer {
            instance_uid: Bytes::copy_from_slice(self.uid.as_bytes()),
            sequence_num: self.sequence,
            capabilities: CAPABILITIES,
            ..wire::AgentToServer::default()
        }
    }

    fn health(&self) -> wire::ComponentHealth {
        wire::ComponentHealth {
            healthy: self.healthy,
            start_time_unix_nano: self.started_ns,
            status: format!("round {}", self.health_round),
            status_time_unix_nano: self.health_round,
            component_health_map: HashMap::new().into_iter().collect(),
            ..wire::ComponentHealth::default()
        }
    }

    fn config_status(&self) -> wire::RemoteConfigStatus {
        wire::RemoteConfigStatus {
            last_remote_config_hash: self.applied.clone(),
            status: self.status.into(),
            error_message: String::new(),
        }
    }

    pub(super) fn full_state(&mut self) -> Bytes {
        let description = wire::AgentDescription {
            identifying_attributes: vec![
                string_attribute("service.name", "simulated"),
                string_attribute("service.instance.id", &self.uid.to_string()),
            ],
            non_identifying_attributes: vec![string_attribute("os.type", "linux")],
        };
        let message = wire::AgentToServer {
            agent_description: Some(description),
            health: Some(self.health()),
            remote_config_status: Some(self.config_status()),
            custom_capabilities: Some(wire::CustomCapabilities { capabilities: vec![CAPABILITY.to_owned()] }),
            ..self.message()
        };
        framed(&message)
    }

    pub(super) fn heartbeat(&mut self) -> Bytes {
        framed(&self.message())
    }

    /// Changes the health and reports it.
    pub(super) fn toggle_health(&mut self) -> Bytes {
        self.health_round += 1;
        self.healthy = !self.healthy;
        let message = wire::AgentToServer { health: Some(self.health()), ..self.message() };
        framed(&message)
    }

    /// Reports a restart: first unhealthy, then healthy with a later start time.
    pub(super) fn restart(&mut self) -> Vec<Bytes> {
        self.started_ns += 1;
        self.healthy = true;
        vec![self.toggle_health(), self.toggle_health()]
    }

    /// Reports the result of an offered configuration.
    pub(super) fn apply_offer(&mut self, hash: Bytes, fails: bool) -> Vec<Bytes> {
        self.applied = hash;
        let mut outgoing = Vec::new();
        let final_status = if fails { wire::RemoteConfigStatuses::Failed } else { wire::RemoteConfigStatuses::Applied };
        for status in [wire::RemoteConfigStatuses::Applying, final_status] {
            self.status = status;
            let message = wire::AgentToServer { remote_config_status: Some(self.config_status()), ..self.message() };
            outgoing.push(framed(&message));
        }
        outgoing
    }
}
