//! Agent events and their JSON form in history.
//!
//! The JSON uses the field names of `GET /agents/{uid}`. It is redacted and limited in size.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::agents::DesiredVersion;
use ampora_fleet::records::{ConfigStatus, Description, ReleaseReason, Transport};
use ampora_ids::{BodyHash, NodeId};
use ampora_proto::excerpt::excerpt;
use ampora_proto::{attributes, capabilities, wire};
use ampora_storage_history::event::{Document, EVENT_BYTES_MAX, Event, EventKind};
use bytes::Bytes;
use prost::Message;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::documents::{Documents, ReportedConfig};
use super::queue::PendingEvent;
use super::startups;
use crate::names::{status_name, transport_name};
use crate::reported;

/// An event in the life of an agent. Bodies are encoded protobuf, shared with the body store.
#[derive(Clone, Debug)]
pub enum AgentEvent {
    /// The agent connected to this node.
    Connected {
        /// The transport of the connection.
        transport: Transport,
    },
    /// The session ended.
    Disconnected(DisconnectReason),
    /// The agent reported its health, as an encoded `ComponentHealth` message.
    Health(Bytes),
    /// Like [`Self::Health`], for a report that only says that the collector is stopping, stopped or starting.
    Starting(Bytes),
    /// The agent became healthy after [`Self::Starting`].
    Started {
        /// The encoded `ComponentHealth` message.
        health: Bytes,
        /// The time since the first report of the startup.
        startup_ms: u64,
    },
    /// The agent's description or capabilities changed.
    Description {
        /// The description as stored in the fleet.
        description: Arc<Description>,
        /// The capability bits.
        capabilities: u64,
    },
    /// The agent reported the status of a configuration.
    ConfigStatus {
        /// The configuration's hash; empty if the agent reported none.
        hash: Box<[u8]>,
        /// The reported status.
        status: ConfigStatus,
        /// The complete error message.
        error: Box<str>,
        /// The version that the hash stood for at that time, if the fleet knew it.
        version: Option<Box<DesiredVersion>>,
    },
    /// The agent reported the configuration that it runs.
    EffectiveConfig(Box<ReportedConfig>),
    /// The agent reported its packages, as an encoded `PackageStatuses` message.
    Packages(Bytes),
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum DisconnectReason {
    /// The agent sent a disconnect message.
    Goodbye,
    /// The connection was closed, or the agent stopped polling.
    Lost,
    /// The node stopped, or sent the agent away because it had more than its share.
    Drained,
    /// Another node took the session.
    Moved,
    /// An operator deleted the agent's record.
    Forgotten,
    /// The node that served the agent died, and the agent has not reconnected. Contains the ID of that node.
    OwnerDied(NodeId),
}

impl DisconnectReason {
    /// Returns the disconnect reason that corresponds to the reason for which `owner` released the agent.
    pub fn from_release(reason: ReleaseReason, owner: NodeId) -> Self {
        match reason {
            ReleaseReason::Goodbye => Self::Goodbye,
            ReleaseReason::Lost | ReleaseReason::Revoked => Self::Lost,
            ReleaseReason::Drained => Self::Drained,
            ReleaseReason::OwnerDied => Self::OwnerDied(owner),
        }
    }
}

impl AgentEvent {
    /// Returns the event for a health report. `body` is the encoding of `tree`.
    pub fn of_health(tree: &wire::ComponentHealth, body: Bytes) -> Self {
        if startups::is_starting(tree) { Self::Starting(body) } else { Self::Health(body) }
    }

    /// Returns the kind of the event.
    pub fn kind(&self) -> EventKind {
        match self {
            Self::Connected { .. } => EventKind::Connected,
            Self::Disconnected(_) => EventKind::Disconnected,
            Self::Health(_) | Self::Starting(_) | Self::Started { .. } => EventKind::Health,
            Self::Description { .. } => EventKind::Description,
            Self::ConfigStatus { .. } => EventKind::ConfigStatus,
            Self::EffectiveConfig(_) => EventKind::EffectiveConfig,
            Self::Packages(_) => EventKind::Packages,
        }
    }

    /// Returns the approximate size of the payload in memory.
    pub fn payload_bytes(&self) -> usize {
        match self {
            Self::Connected { .. } | Self::Disconnected(_) => 0,
            Self::Description { description, .. } => description.bytes(),
            Self::ConfigStatus { hash, error, version, .. } => {
                let part_names = version.iter().flat_map(|version| &version.parts);
                hash.len() + error.len() + part_names.map(String::len).sum::<usize>()
            }
            Self::Health(body) | Self::Starting(body) | Self::Started { health: body, .. } | Self::Packages(body) => {
                body.len()
            }
            Self::EffectiveConfig(config) => config.body.own_bytes(),
        }
    }
}

/// Converts a pending event into its stored form. The event of an effective configuration refers to a document, which
/// is returned too, unless its hash is in `stored_documents`.
pub fn to_stored(
    pending: &PendingEvent,
    documents: &mut Documents,
    stored_documents: &BTreeSet<BodyHash>,
) -> (Event, Option<Document>) {
    let mut document = None;
    let mut document_hash = None;
    let fence = pending.fence.0;
    let body = match &pending.event {
        AgentEvent::Connected { transport } => {
            serialize_within_limit(&ConnectedJson { fence, transport: transport_name(*transport).as_str() })
        }
        AgentEvent::Disconnected(reason) => {
            let mut value = json!({ "reason": <&str>::from(reason), "fence": fence });
            if let DisconnectReason::OwnerDied(owner) = reason {
                value["owner_node"] = owner.0.into();
            }
            serialize_within_limit(&value)
        }
        AgentEvent::Health(body) | AgentEvent::Starting(body) => serialize_health(body, None),
        AgentEvent::Started { health, startup_ms } => serialize_health(health, Some(*startup_ms)),
        AgentEvent::Description { description, capabilities } => {
            serialize_within_limit(&DescriptionJson::new(description, *capabilities))
        }
        AgentEvent::ConfigStatus { hash, status, error, version } => serialize_within_limit(&ConfigStatusJson {
            error: ampora_redact::text(error),
            hash: hex::encode(hash),
            status: status_name(*status).as_str(),
            version: version.as_deref(),
        }),
        AgentEvent::EffectiveConfig(config) => {
            let stored = documents.store(config, stored_documents);
            document = stored.document;
            document_hash = stored.document_hash;
            serialize_within_limit(&stored.json)
        }
        AgentEvent::Packages(body) => serialize_redacted(reported::packages(body.to_vec()).ok()),
    };
    let event = Event {
        at: pending.at,
        agent: pending.agent,
        fence: pending.fence,
        kind: pending.event.kind(),
        body: body.into(),
        document: document_hash,
    };
    (event, document)
}

#[derive(Serialize)]
struct ConnectedJson {
    fence: u64,
    transport: &'static str,
}

#[derive(Serialize)]
struct ConfigStatusJson<'a> {
    error: Cow<'a, str>,
    hash: String,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'a DesiredVersion>,
}

#[derive(Serialize)]
struct DescriptionJson<'a> {
    agent_type: &'a str,
    agent_version: &'a str,
    capabilities: Vec<Cow<'static, str>>,
    labels: BTreeMap<Cow<'a, str>, Cow<'a, str>>,
    labels_truncated: bool,
    name: &'a str,
}

impl<'a> DescriptionJson<'a> {
    fn new(description: &'a Description, capabilities: u64) -> Self {
        // Labels are redacted too, because history is kept for a long time.
        let labels = description
            .intact_labels()
            .map(|label| (ampora_redact::text(label.key), ampora_redact::labelled(label.key, label.value)));
        Self {
            agent_type: description.agent_type(),
            agent_version: description.agent_version(),
            capabilities: capabilities::names(capabilities),
            labels: labels.collect(),
            labels_truncated: description.is_truncated(),
            name: description.name(),
        }
    }
}

/// Redacts and serializes a health report. One that could not be decoded becomes an empty object.
fn serialize_health(body: &Bytes, startup_ms: Option<u64>) -> String {
    serialize_redacted(wire::ComponentHealth::decode(body.clone()).ok().map(|mut tree| {
        drop_unremarkable(&mut tree);
        replace_nul(&mut tree);
        let mut value = attributes::health_json(&tree);
        if let Some(startup_ms) = startup_ms {
            value["startup_ms"] = startup_ms.into();
        }
        value
    }))
}

/// Replaces NUL in the texts of a health tree. JSONB cannot hold it, so SQL would find no field of the event.
fn replace_nul(tree: &mut wire::ComponentHealth) {
    for text in [&mut tree.status, &mut tree.last_error].into_iter().filter(|text| text.contains('\0')) {
        *text = text.replace('\0', "\u{fffd}");
    }
    tree.component_health_map.values_mut().for_each(replace_nul);
}

/// Removes the healthy components that say no more than their parent. The decoder limits the depth of the recursion.
fn drop_unremarkable(tree: &mut wire::ComponentHealth) {
    tree.component_health_map.retain(|_, component| {
        drop_unremarkable(component);
        let is_like_parent = component.healthy && tree.healthy && component.status == tree.status;
        let has_details = !component.last_error.is_empty() || !component.attributes.is_empty();
        !is_like_parent || has_details || !component.component_health_map.is_empty()
    });
}

/// Redacts and serializes a report. One that could not be decoded becomes an empty object.
fn serialize_redacted(report: Option<Value>) -> String {
    let mut value = report.unwrap_or_else(|| json!({}));
    ampora_redact::json(&mut value);
    serialize_within_limit(&value)
}

/// The limits for long strings, tried in order until the event fits.
const STRING_LIMITS: [usize; 3] = [16 * 1024, 4 * 1024, 1024];

/// Serializes an event, and shortens it if it exceeds the size limit.
fn serialize_within_limit(event: &impl Serialize) -> String {
    let serialized = serde_json::to_string(event).unwrap_or_else(|_| "{}".to_owned());
    if serialized.len() <= EVENT_BYTES_MAX {
        return serialized;
    }
    let mut value = serde_json::to_value(event).unwrap_or_default();
    shorten(value.as_object_mut().map(std::mem::take).unwrap_or_default())
}

/// Serializes an event within the size limit: first shortens long strings, then drops the largest fields.
fn shorten(mut fields: Map<String, Value>) -> String {
    let mut limits = STRING_LIMITS.iter();
    loop {
        let object = Value::Object(std::mem::take(&mut fields));
        let serialized = serde_json::to_string(&object).unwrap_or_default();
        if serialized.len() <= EVENT_BYTES_MAX {
            return serialized;
        }
        let Value::Object(parts) = object else {
            return serialized;
        };
        fields = parts;
        if let Some(bytes_max) = limits.next() {
            for part in fields.values_mut() {
                shorten_strings(part, *bytes_max);
            }
            fields.insert("truncated".to_owned(), true.into());
            continue;
        }
        let sizes = fields.iter();
        let largest = sizes.max_by_key(|(_, part)| part.to_string().len());
        let Some(largest) = largest.map(|(name, _)| name.clone()) else {
            return "{}".to_owned();
        };
        fields.remove(&largest);
        fields.insert("truncated".to_owned(), true.into());
    }
}

fn shorten_strings(value: &mut Value, bytes_max: usize) {
    match value {
        Value::String(text) if text.len() > bytes_max => {
            *text = excerpt(text, bytes_max).into_owned();
        }
        Value::Array(items) => items.iter_mut().for_each(|item| shorten_strings(item, bytes_max)),
        Value::Object(parts) => parts.values_mut().for_each(|part| shorten_strings(part, bytes_max)),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests;
