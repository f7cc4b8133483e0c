//! Removes the parts that tie a configuration to one agent: its OpAMP connection and its identity.

use super::defaults::{self, DEFAULTS};
use super::setting::{SettingEntries, SettingValue};
use super::{RedactedLabels, secrets};

/// The attributes that the OpAMP extension detects automatically.
const DETECTED_ATTRIBUTES: [&str; 7] =
    ["host.arch", "host.name", "os.description", "os.type", INSTANCE_ID, "service.name", "service.version"];
const INSTANCE_ID: &str = "service.instance.id";

fn is_opamp(id: &str) -> bool {
    id.split('/').next() == Some("opamp")
}

/// Removes the OpAMP extension and returns its settings.
///
/// In an assigned configuration, these settings would override the supervisor's and disconnect the collector from it.
/// Even `reports_raw_config` cannot stay, because the extension is not valid without its server.
pub(super) fn take_extension(root: &mut SettingValue) -> Option<SettingValue> {
    if let Some(SettingValue::List(enabled_ids)) = root.map_at_mut(&["service"])?.get_mut("extensions") {
        enabled_ids.retain(|id| !id.text().is_some_and(is_opamp));
    }
    let extensions = root.map_at_mut(&["extensions"])?;
    let (_, extension) = extensions.iter().find(|(id, _)| is_opamp(id))?;
    let extension = extension.clone();
    extensions.retain(|id, _| !is_opamp(id));
    Some(extension)
}

/// Removes the telemetry settings that a supervisor adds to every configuration.
pub(super) fn remove_telemetry(root: &mut SettingValue, extension: &SettingValue, labels: &RedactedLabels) {
    // An attribute that equals a label normally comes from the supervisor. With this option, however, the labels also
    // contain the attributes that the configuration sets, so only the detected attributes count.
    let labels_include_resource = extension.is_true(&["agent_description", "include_resource_attributes"]);
    let is_added_by_supervisor = |name: &str, value: &SettingValue| {
        let redacted = value.text().map(|text| ampora_redact::labelled(name, &secrets::unmark(text)).into_owned());
        let equals_label = redacted.is_some() && labels.get(name).map(|value| &**value) == redacted.as_deref();
        let is_custom_service_name =
            name == "service.name" && !value.text().is_some_and(|text| text.starts_with("otelcol"));
        name == INSTANCE_ID
            || equals_label
                && !is_custom_service_name
                && (!labels_include_resource || DETECTED_ATTRIBUTES.contains(&name))
    };
    if let Some(resource) = root.map_at_mut(&["service", "telemetry", "resource"]) {
        flatten_attributes(resource);
        resource.retain(|name, value| {
            let is_standard_schema =
                name == "schema_url" && value.text().is_some_and(|url| url.starts_with("https://opentelemetry.io/"));
            !is_standard_schema && !is_added_by_supervisor(name, value)
        });
        if let Some(SettingValue::List(attributes)) = resource.get_mut("attributes") {
            attributes.retain(|attribute| attribute.get(&["name"]).and_then(SettingValue::text) != Some(INSTANCE_ID));
        }
    }
    if let Some(supervisor_settings) = DEFAULTS.get(&["supervisor"]) {
        defaults::remove_matching(root, supervisor_settings);
    }
}

/// The lists below `service::telemetry` to which a supervisor adds an offered destination: the signal, the list, and
/// the kind of its item.
const OFFERED_LISTS: [(&str, &str, &str); 3] =
    [("logs", "processors", "batch"), ("metrics", "readers", "periodic"), ("traces", "processors", "batch")];

/// Removes the destinations for own telemetry that Ampora has offered. `url` is their base URL.
pub(super) fn remove_offered_telemetry(root: &mut SettingValue, url: &str) {
    for (signal, list, kind) in OFFERED_LISTS {
        let Some(settings) = root.map_at_mut(&["service", "telemetry", signal]) else { continue };
        let Some(SettingValue::List(items)) = settings.get_mut(list) else { continue };
        let endpoint = format!("{url}/v1/{signal}");
        items.retain(|item| {
            item.get(&[kind, "exporter", "otlp", "endpoint"]).and_then(SettingValue::text) != Some(&endpoint)
        });
        if items.is_empty() {
            settings.remove(list);
        }
    }
}

/// Returns a warning for each destination of the collector's own telemetry that looks as if a supervisor added it for
/// another OpAMP server. A user's destination can look the same, so it is not removed.
pub(super) fn own_telemetry_warnings(root: &SettingValue) -> impl Iterator<Item = String> {
    OFFERED_LISTS.into_iter().filter_map(|(signal, list, kind)| {
        let Some(SettingValue::List(items)) = root.get(&["service", "telemetry", signal, list]) else {
            return None;
        };
        let mut protocols = items.iter().filter_map(|item| item.get(&[kind, "exporter", "otlp", "protocol"])?.text());
        protocols.any(|protocol| protocol == "http/protobuf").then(|| {
            format!(
                "the setting service::telemetry::{signal}::{list} has a destination that the supervisor may have added"
            )
        })
    })
}

/// Turns the supervisor's list of attributes into plain `name: value` entries.
///
/// Plain entries are merged with the supervisor's own attributes, whereas a list replaces those attributes. A list
/// that lacks the supervisor's attributes must therefore come from the user's configuration, and is left unchanged.
fn flatten_attributes(resource: &mut SettingEntries) {
    let Some(SettingValue::List(attributes)) = resource.get("attributes") else {
        return;
    };
    let pairs = attributes
        .iter()
        .map(|attribute| Some((attribute.get(&["name"])?.text()?.to_owned(), attribute.get(&["value"])?.clone())));
    // `os.type` is one of the supervisor's attributes.
    if let Some(pairs) = pairs.collect::<Option<SettingEntries>>().filter(|pairs| pairs.contains_key("os.type")) {
        resource.remove("attributes");
        resource.extend(pairs);
    }
}
