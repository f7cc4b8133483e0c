//! Helpers that build agent messages and inspect the server's replies.

use std::collections::BTreeMap;

use ampora_proto::wire::any_value::Value;
use ampora_proto::wire::{
    AgentConfigFile, AgentConfigMap, AgentDescription, AgentDisconnect, AgentToServer, AnyValue, ComponentHealth,
    EffectiveConfig, KeyValue, RemoteConfigStatus, RemoteConfigStatuses,
};
use ampora_proto::{identity, wire};
use ampora_time::WallTime;
use bytes::Bytes;
use uuid::Uuid;

/// The capabilities that a supervised collector announces, limited to those this suite needs: status, remote
/// configuration, effective configuration, restart, health, and the status of the remote configuration.
pub(crate) const CAPABILITIES: u64 = 0x1C07;

/// Returns a unique UID.
pub(crate) fn uid() -> Uuid {
    identity::uuid_v7(WallTime::from_ms(1_800_000_000_000), ampora_base::entropy::bytes())
}

/// Returns a unique name for labels, groups and configurations.
pub(crate) fn name() -> String {
    let bytes: [u8; 6] = ampora_base::entropy::bytes();
    format!("c{}", hex::encode(bytes))
}

/// Returns an attribute.
pub(crate) fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }) }
}

/// Returns an attribute with a string value.
pub(crate) fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

/// Returns the description of a collector with these labels.
pub(crate) fn description(labels: &[(&str, &str)]) -> AgentDescription {
    AgentDescription {
        identifying_attributes: vec![text("service.name", "conformance")],
        non_identifying_attributes: labels.iter().map(|(key, value)| text(key, value)).collect(),
    }
}

/// Returns a health report.
pub(crate) fn health(healthy: bool, status: &str) -> ComponentHealth {
    ComponentHealth { healthy, status: status.to_owned(), ..ComponentHealth::default() }
}

/// Returns an effective configuration with these file names and bodies.
pub(crate) fn effective(files: &[(&str, &[u8])]) -> EffectiveConfig {
    let file = |body: &[u8]| AgentConfigFile {
        body: Bytes::copy_from_slice(body),
        content_type: "text/yaml".to_owned(),
        ..AgentConfigFile::default()
    };
    let files = files.iter().map(|(name, body)| ((*name).to_owned(), file(body)));
    EffectiveConfig { config_map: Some(AgentConfigMap { config_map: files.collect::<BTreeMap<_, _>>() }) }
}

/// Returns the status of a remote configuration.
pub(crate) fn status(hash: &[u8], status: RemoteConfigStatuses, error: &str) -> RemoteConfigStatus {
    RemoteConfigStatus {
        last_remote_config_hash: Bytes::copy_from_slice(hash),
        status: status.into(),
        error_message: error.to_owned(),
    }
}

/// Returns a message with only a UID and a sequence number.
pub(crate) fn bare(uid: Uuid, sequence_num: u64) -> AgentToServer {
    AgentToServer { instance_uid: Bytes::copy_from_slice(uid.as_bytes()), sequence_num, ..AgentToServer::default() }
}

/// Sets `agent_disconnect` in a message.
pub(crate) fn goodbye(message: &mut AgentToServer) {
    message.agent_disconnect = Some(AgentDisconnect {});
}

/// Returns a length-delimited protobuf field with the given field number.
pub(crate) fn field(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::encode_key(number, prost::encoding::WireType::LengthDelimited, &mut out);
    prost::encoding::encode_varint(bytes.len() as u64, &mut out);
    out.extend_from_slice(bytes);
    out
}

/// Returns the type of the error in a reply, or `None` if it has none.
pub(crate) fn error(message: &wire::ServerToAgent) -> Option<wire::ServerErrorResponseType> {
    message.error_response.as_ref().map(wire::ServerErrorResponse::r#type)
}

/// Returns whether a reply rejects a malformed message.
pub(crate) fn is_bad_request(message: &wire::ServerToAgent) -> bool {
    error(message) == Some(wire::ServerErrorResponseType::BadRequest)
}

/// Returns whether a message requests the full state.
pub(crate) fn requests_full_state(message: &wire::ServerToAgent) -> bool {
    message.flags & 0x1 != 0
}

/// Returns whether a message requests the components.
pub(crate) fn requests_components(message: &wire::ServerToAgent) -> bool {
    message.flags & 0x2 != 0
}
