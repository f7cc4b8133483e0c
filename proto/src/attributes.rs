//! Converts attributes, health and components of an agent to text and JSON.
//!
//! Recursion is at most as deep as the decoder allows messages to nest, which is 100 levels.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::InstanceUid;
use crate::wire::{self, any_value};

/// One attribute, in the form that selectors match and the API returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute<'a> {
    /// The attribute's key.
    pub key: &'a str,
    /// The value as text. Bytes are base64; null, arrays and maps are JSON.
    pub text: Cow<'a, str>,
    /// Whether the value is a string, boolean or number. Selectors match only such values.
    pub scalar: bool,
}

/// The name, type and version of an agent, derived from its attributes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// `host.name`, or else `service.instance.id`, or else the uid.
    pub name: String,
    /// `service.name`, or empty.
    pub agent_type: String,
    /// `service.version`, or empty.
    pub agent_version: String,
}

/// Merges identifying and non-identifying attributes, sorted by key.
///
/// An identifying attribute replaces a non-identifying one; within a list the last value of a key is used (C-107).
pub fn merged(description: &wire::AgentDescription) -> Vec<Attribute<'_>> {
    let lists = [&description.non_identifying_attributes, &description.identifying_attributes];
    let by_key: BTreeMap<&str, Option<&wire::AnyValue>> =
        lists.into_iter().flatten().map(|pair| (pair.key.as_str(), pair.value.as_ref())).collect();
    by_key.into_iter().map(|(key, value)| to_attribute(key, value)).collect()
}

/// Derives name, type and version from merged attributes. Empty values count as absent.
pub fn identity(attributes: &[Attribute<'_>], uid: InstanceUid) -> Identity {
    let text_of = |key: &str| {
        let index = attributes.binary_search_by(|attribute| attribute.key.cmp(key)).ok()?;
        let attribute = attributes.get(index)?;
        (attribute.scalar && !attribute.text.is_empty()).then(|| attribute.text.to_string())
    };
    Identity {
        name: text_of("host.name").or_else(|| text_of("service.instance.id")).unwrap_or_else(|| uid.to_string()),
        agent_type: text_of("service.name").unwrap_or_default(),
        agent_version: text_of("service.version").unwrap_or_default(),
    }
}

/// A stable 64-bit hash of the merged attributes. It distinguishes two agents that use the same uid (C-274).
pub fn fingerprint(attributes: &[Attribute<'_>]) -> u64 {
    let mut bytes = Vec::with_capacity(attributes.len() * 64);
    for attribute in attributes {
        for part in [attribute.key, &attribute.text] {
            bytes.extend_from_slice(&part.len().to_le_bytes());
            bytes.extend_from_slice(part.as_bytes());
        }
    }
    crate::frame::digest(&bytes)
}

/// Converts the value of an attribute to text.
fn to_attribute<'a>(key: &'a str, value: Option<&'a wire::AnyValue>) -> Attribute<'a> {
    use any_value::Value as Any;
    let scalar = |text: Cow<'a, str>| Attribute { key, text, scalar: true };
    match value.and_then(|value| value.value.as_ref()) {
        Some(Any::StringValue(text)) => scalar(text.into()),
        Some(Any::BoolValue(value)) => scalar(value.to_string().into()),
        Some(Any::IntValue(value)) => scalar(value.to_string().into()),
        Some(Any::DoubleValue(value)) => scalar(value.to_string().into()),
        Some(Any::ArrayValue(_) | Any::KvlistValue(_) | Any::BytesValue(_)) | None => {
            Attribute { key, text: to_json(value).to_string().into(), scalar: false }
        }
    }
}

/// Converts a value to JSON.
///
/// Bytes become base64, and floats that JSON cannot represent become strings. If a key is repeated, its last value is
/// used.
fn to_json(value: Option<&wire::AnyValue>) -> Value {
    use any_value::Value as Any;
    match value.and_then(|value| value.value.as_ref()) {
        None => Value::Null,
        Some(Any::StringValue(text)) => Value::from(text.as_str()),
        Some(Any::BoolValue(value)) => Value::from(*value),
        Some(Any::IntValue(value)) => Value::from(*value),
        Some(Any::DoubleValue(value)) => match serde_json::Number::from_f64(*value) {
            Some(number) => Value::Number(number),
            None => Value::from(value.to_string()),
        },
        Some(Any::BytesValue(bytes)) => Value::from(STANDARD.encode(bytes)),
        Some(Any::ArrayValue(list)) => list.values.iter().map(|value| to_json(Some(value))).collect::<Vec<_>>().into(),
        Some(Any::KvlistValue(list)) => map_json(&list.values),
    }
}

fn map_json(list: &[wire::KeyValue]) -> Value {
    let pairs = list.iter().map(|pair| (pair.key.clone(), to_json(pair.value.as_ref())));
    Value::Object(pairs.collect::<Map<_, _>>())
}

/// The health tree in the form that `/agents/{uid}/health` returns.
pub fn health_json(health: &wire::ComponentHealth) -> Value {
    let components: Map<_, _> =
        health.component_health_map.iter().map(|(name, component)| (name.clone(), health_json(component))).collect();
    let mut object = json!({
        "healthy": health.healthy,
        "status": health.status,
        "last_error": health.last_error,
        "start_time": time_json(health.start_time_unix_nano),
        "status_time": time_json(health.status_time_unix_nano),
        "components": components,
    });
    if !health.attributes.is_empty() {
        object["attributes"] = map_json(&health.attributes);
    }
    object
}

/// The component list in the form that `/agents/{uid}/components` returns. The agent's hash is in lower-case hex.
pub fn components_json(list: &wire::AvailableComponents) -> Value {
    let hash: String = list.hash.iter().map(|byte| format!("{byte:02x}")).collect();
    json!({ "hash": hash, "components": details_json(&list.components) })
}

fn details_json(components: &BTreeMap<String, wire::ComponentDetails>) -> Value {
    let pairs = components.iter().map(|(name, details)| {
        let mut object = Map::new();
        if !details.metadata.is_empty() {
            object.insert("metadata".to_owned(), map_json(&details.metadata));
        }
        if !details.sub_component_map.is_empty() {
            object.insert("components".to_owned(), details_json(&details.sub_component_map));
        }
        (name.clone(), Value::Object(object))
    });
    Value::Object(pairs.collect())
}

/// Formats a time as RFC 3339 in UTC with milliseconds; 0 becomes null (C-108). Every `u64` can be formatted, because
/// `u64::MAX` nanoseconds is a time in the year 2554.
fn time_json(unix_nano: u64) -> Value {
    if unix_nano == 0 {
        return Value::Null;
    }
    Timestamp::from_nanosecond(unix_nano.into()).map_or(Value::Null, |time| format!("{time:.3}").into())
}

#[cfg(test)]
mod tests;
