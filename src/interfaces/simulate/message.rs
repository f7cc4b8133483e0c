//! The parts of messages that all simulated agents build in the same way.

use ampora_proto::capabilities::agent as bits;
use ampora_proto::wire;
use bytes::Bytes;
use prost::Message;
use uuid::Uuid;

use super::plan::SimulationPlan;

pub(super) const NO_CONTENT_TYPE: &str = "";

/// The header byte of a WebSocket message.
const HEADER_BYTE: u8 = 0;

/// The fields that an agent puts into every message.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) uid: Uuid,
    /// The agent's position in the fleet, counted from 0.
    pub(super) number: usize,
    sequence: u64,
    capabilities: u64,
}

impl Sender {
    /// Creates the sender of agent `number`. Its uid is derived from the plan's seed.
    pub(super) fn new(plan: &SimulationPlan, number: usize, capabilities: u64) -> Self {
        let own_telemetry =
            if plan.own_metrics.is_some() { bits::REPORTS_OWN_METRICS | bits::REPORTS_OWN_LOGS } else { 0 };
        Self { uid: uid(plan.seed, number), number, sequence: 0, capabilities: capabilities | own_telemetry }
    }

    /// Returns whether the agent has built a message before.
    pub(super) fn has_sent(&self) -> bool {
        self.sequence > 0
    }

    /// Adopts the uid that `message` assigns. Returns whether it assigns one.
    pub(super) fn adopt_uid(&mut self, message: &wire::ServerToAgent) -> bool {
        let assigned = message.agent_identification.as_ref();
        let uid = assigned.and_then(|assigned| Uuid::from_slice(&assigned.new_instance_uid).ok());
        uid.map(|uid| self.uid = uid).is_some()
    }

    /// Returns an empty message with the next sequence number.
    pub(super) fn next_message(&mut self) -> wire::AgentToServer {
        let sequence_num = self.sequence;
        self.sequence += 1;
        wire::AgentToServer {
            instance_uid: Bytes::copy_from_slice(self.uid.as_bytes()),
            sequence_num,
            capabilities: self.capabilities,
            ..wire::AgentToServer::default()
        }
    }

    /// Describes the agent by the name and version of its service, the attributes of its host, and the plan's labels.
    pub(super) fn description(
        &self,
        plan: &SimulationPlan,
        name: &str,
        version: &str,
        host: &[(&str, &str)],
    ) -> wire::AgentDescription {
        let mut attributes: Vec<_> = host.iter().map(|(key, value)| key_value(key, value)).collect();
        let number = format!("{:02}", self.number + 1);
        let mut identifying_attributes = vec![
            key_value("service.name", name),
            key_value("service.version", version),
            key_value("service.instance.id", &self.uid.to_string()),
        ];
        for (key, value) in &plan.labels {
            let is_identifying = identifying_attributes.iter().any(|attribute| attribute.key == *key);
            let list = if is_identifying { &mut identifying_attributes } else { &mut attributes };
            list.retain(|attribute| attribute.key != *key);
            list.push(key_value(key, &value.replace("{#}", &number)));
        }
        wire::AgentDescription { identifying_attributes, non_identifying_attributes: attributes }
    }
}

/// Returns an attribute with a string value.
pub(super) fn key_value(key: &str, value: &str) -> wire::KeyValue {
    let value = wire::any_value::Value::StringValue(value.to_owned());
    wire::KeyValue { key: key.to_owned(), value: Some(wire::AnyValue { value: Some(value) }) }
}

/// Returns a configuration of one file without a name.
pub(super) fn single_file(body: Bytes, content_type: &str) -> wire::AgentConfigMap {
    let file = wire::AgentConfigFile { body, content_type: content_type.to_owned(), ..Default::default() };
    wire::AgentConfigMap { config_map: [(String::new(), file)].into() }
}

/// Encodes a message for a WebSocket.
pub(super) fn encode_frame(message: &wire::AgentToServer) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + message.encoded_len());
    out.push(HEADER_BYTE);
    message.encode_raw(&mut out);
    out
}

/// Decodes a message that an agent has sent on a WebSocket.
#[cfg(test)]
pub(super) fn decode_frame(frame: &[u8]) -> wire::AgentToServer {
    assert_eq!(frame[0], HEADER_BYTE);
    wire::AgentToServer::decode(&frame[1..]).unwrap()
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

    use super::*;

    #[test]
    fn uids_are_unique_and_deterministic() {
        let uids: BTreeSet<_> = (0..10_000).map(|number| uid(1, number)).collect();
        assert_eq!(uids.len(), 10_000);
        assert_eq!(uid(3, 5), uid(3, 5));
        assert_ne!(uid(3, 5), uid(4, 5));
    }
}
