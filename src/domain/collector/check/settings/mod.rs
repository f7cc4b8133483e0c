//! Checks the names, types and values of the settings of components against the [table](crate::settings), and
//! likewise those of `service::telemetry`.

mod relations;
mod scalar;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use ampora_api_types::settings::{SettingKind, SettingType};
use ampora_redact::REPLACEMENT;

use self::scalar::Scalar;
use super::advice::did_you_mean;
use super::findings::{Findings, shorten};
use super::outline::{Id, Outline};
use super::{FINDINGS_MAX, Unchecked};
use crate::components::ComponentKind::{self, Exporter, Extension, Processor, Receiver};
use crate::settings::TABLE;
use crate::tree::{YamlNode, YamlValue};

const UNKNOWN_SETTING: &str = "unknown_setting";
const INVALID_SETTING: &str = "invalid_setting";
const REMOVED_COMPONENT: &str = "removed_component";
/// The rules whose findings are certain only for the collector release that the table of settings describes.
pub const SETTING_RULES: [&str; 3] = [UNKNOWN_SETTING, INVALID_SETTING, REMOVED_COMPONENT];

/// The rule whose findings are certain for the releases after that of the table.
pub const REMOVED_SETTING: &str = "removed_setting";

/// The settings of HTTP clients, and those of HTTP servers, that the section `keepalive` has replaced.
const REPLACED_BY_KEEPALIVE: [&[&str]; 2] = [
    &["disable_keep_alives", "idle_conn_timeout", "max_idle_conns", "max_idle_conns_per_host"],
    &["idle_timeout", "keep_alives_enabled"],
];

/// The types that earlier collectors had, and what replaces them.
const REMOVED: [(ComponentKind, &str, &str); 9] = [
    (Exporter, "jaeger", "the exporter otlp_grpc"),
    (Exporter, "jaeger_thrift", "the exporter otlp_http"),
    (Exporter, "logging", "the exporter debug, with verbosity in the place of loglevel"),
    (Exporter, "loki", "the exporter otlp_http"),
    (Exporter, "opencensus", "the exporter otlp_grpc"),
    (Extension, "memory_ballast", "the environment variable GOMEMLIMIT"),
    (Processor, "servicegraph", "the connector service_graph"),
    (Processor, "spanmetrics", "the connector span_metrics"),
    (Receiver, "opencensus", "the receiver otlp"),
];

/// The types that a collector decodes with custom code. The generated table lacks them, so they are described by hand.
static BY_HAND: LazyLock<BTreeMap<String, SettingType>> =
    LazyLock::new(|| serde_json::from_str(include_str!("by_hand.json")).expect("tests parse the file"));

/// The settings that have no type in the table and hold named strings, either as a map or as a list of pairs.
const HEADER_KEYS: [&str; 3] = ["const_labels", "headers", "response_headers"];

/// Checks every component that is defined. Collectors read the settings of unused components too.
///
/// `outline` has the IDs of the components and pipelines that the configuration defines and uses.
pub(super) fn check(
    root: &YamlNode,
    outline: &Outline<'_>,
    findings: &mut Findings,
    unchecked: &mut BTreeSet<Unchecked>,
) {
    let mut checker = Checker { findings, path: Vec::new(), unknown_count: 0 };
    checker.check_telemetry(root);
    for kind in ComponentKind::ALL {
        let section = kind.section();
        for (key, settings) in root.get(section).map(YamlNode::entries).unwrap_or_default() {
            let id = Id::of(key);
            checker.path = vec![section, shorten(key.text().unwrap_or_default())];
            if let Some((.., successor)) = REMOVED.iter().find(|row| (row.0, row.1) == (kind, id.type_name())) {
                let message = format!("{} no longer exists: use {successor}", checker.message_prefix());
                checker.findings.warning(REMOVED_COMPONENT, key.location, &checker.path, message);
            }
            let Some(type_name) = TABLE.components.get(section).and_then(|known| known.get(id.type_name())) else {
                unchecked.extend((!settings.entries().is_empty()).then_some(Unchecked::ComponentsWithoutSchema));
                continue;
            };
            // Settings that are not a map are reported elsewhere, by the rule `wrong_type`.
            if !settings.entries().is_empty() {
                checker.check(settings, type_name);
            }
            // Files without pipelines are merged with others, which may supply the required settings.
            if !outline.has_no_pipelines {
                checker.check_required(outline, (kind, &id), settings, type_name);
            }
        }
    }
}

/// Walks through the settings of a component.
struct Checker<'a> {
    findings: &'a mut Findings,
    /// The path of the current value. List items have the path of their list.
    path: Vec<&'a str>,
    /// The number of unknown settings so far. It bounds the search for similar names.
    unknown_count: usize,
}

impl<'a> Checker<'a> {
    fn check_telemetry(&mut self, root: &'a YamlNode) {
        for (key, settings) in root.at(&["service", "telemetry"]).map(YamlNode::entries).unwrap_or_default() {
            let name = shorten(key.text().unwrap_or_default());
            self.path = vec!["service", "telemetry", name];
            if name == "resource" {
                // Under `resource`, lists and maps are separate settings, and every scalar is an attribute.
                let attributes = settings.entries().iter().filter(|(_, value)| value.text().is_some());
                attributes.for_each(|(key, value)| self.check_entry(key, value, "string"));
            } else if !settings.entries().is_empty() {
                self.check(settings, &format!("telemetry::{name}"));
            }
        }
    }

    /// Checks a value and all values in it. The recursion is bounded, because no type of the table contains itself.
    fn check(&mut self, node: &'a YamlNode, type_name: &str) {
        let expected = TABLE.types.get(type_name).or_else(|| BY_HAND.get(type_name));
        let Some(expected) = expected else { return };
        if !is_checkable(node) {
            return;
        }
        let inner = expected.of.as_deref().unwrap_or_default();
        match (&expected.kind, &node.value) {
            (SettingKind::List, YamlValue::List(items)) => items.iter().for_each(|item| self.check(item, inner)),
            (SettingKind::Map, YamlValue::Map(entries)) => {
                entries.iter().for_each(|(key, value)| self.check_entry(key, value, inner));
            }
            (SettingKind::Object | SettingKind::ObjectOrString, YamlValue::Map(entries)) => {
                for (key, value) in entries {
                    self.report_removed(key, expected);
                    match expected.settings.get(key.text().unwrap_or_default()) {
                        Some(type_name) => self.check_entry(key, value, refined_type(key, value, type_name)),
                        None => self.report_unknown(key, expected),
                    }
                }
                self.check_relations(node, type_name);
            }
            _ => {
                // The message never repeats the value, which may be a secret.
                if let Some(requirement) = unmet_requirement(node, expected) {
                    let message = format!("{} must be {requirement}", self.message_prefix());
                    self.findings.warning(INVALID_SETTING, node.location, &self.path, message);
                }
            }
        }
    }

    fn check_entry(&mut self, key: &'a YamlNode, value: &'a YamlNode, type_name: &str) {
        let name = key.text().unwrap_or_default();
        if is_literal_key(name) {
            self.path.push(shorten(name));
            self.check(value, type_name);
            self.path.pop();
        }
    }

    fn report_removed(&mut self, key: &YamlNode, object: &SettingType) {
        let name = key.text().unwrap_or_default();
        let names = REPLACED_BY_KEEPALIVE.into_iter().find(|names| names.contains(&name));
        if names.is_some_and(|names| names.iter().all(|name| object.settings.contains_key(*name))) {
            let path = [&self.path[..], &[name]].concat();
            let message =
                format!("from collector 0.165 on, {} stops the start: use the section keepalive", path.join("::"));
            self.findings.warning(REMOVED_SETTING, key.location, &path, message);
        }
    }

    fn report_unknown(&mut self, key: &YamlNode, object: &SettingType) {
        let name = shorten(key.text().unwrap_or_default());
        if !is_literal_key(name) || self.unknown_count == FINDINGS_MAX {
            return;
        }
        self.unknown_count += 1;
        let known: Vec<_> = object.settings.keys().map(String::as_str).collect();
        let advice = did_you_mean(name, &known).map_or_else(String::new, |advice| format!(": {advice}"));
        let message = format!("{} has no setting {name:?}{advice}", self.message_prefix());
        self.findings.warning(UNKNOWN_SETTING, key.location, &[&self.path[..], &[name]].concat(), message);
    }

    /// Returns the start of a message: the collector release of the table, and the path of the current value.
    fn message_prefix(&self) -> String {
        format!("in collector {}, {}", TABLE.release, self.path.join("::"))
    }
}

/// Returns the type to check a setting against: the type `listed` in the table, or a more specific one for headers.
fn refined_type<'t>(key: &YamlNode, value: &YamlNode, listed: &'t str) -> &'t str {
    match &value.value {
        _ if listed != "any" || !HEADER_KEYS.contains(&key.text().unwrap_or_default()) => listed,
        YamlValue::List(_) => "list of header",
        YamlValue::Map(_) | YamlValue::Text(_) => "headers",
    }
}

/// Returns whether a value can be checked: it is not null, has no `${…}` reference, and is not redacted.
fn is_checkable(node: &YamlNode) -> bool {
    // Without quotes, `[REDACTED]` is parsed as a list.
    let is_redacted = matches!(node.items(), [item] if item.text() == Some(REPLACEMENT.trim_matches(['[', ']'])));
    let has_hidden_part = node.text().is_some_and(|text| text.contains("${") || text.contains(REPLACEMENT));
    !(node.is_null() || is_redacted || has_hidden_part)
}

/// Returns whether a key is one name, rather than a variable or a path that was not expanded.
fn is_literal_key(key: &str) -> bool {
    !key.contains("${") && !key.contains("::")
}

/// Returns the requirement that a value fails, or `None` if the value is valid. The caller has already handled lists
/// and maps of the expected kind.
fn unmet_requirement(node: &YamlNode, expected: &SettingType) -> Option<String> {
    let scalar = Scalar::of(node);
    let text = node.text().unwrap_or_default();
    let is_string = scalar == Some(Scalar::String);
    if !expected.values.is_empty() {
        // Many components ignore the case of such values, and some also accept the number of a constant.
        let is_allowed = expected.values.iter().any(|value| scalar.is_some() && value.eq_ignore_ascii_case(text))
            || (expected.kind == SettingKind::Scalar && scalar == Some(Scalar::Number))
            || (is_string && text.is_empty());
        let named: Vec<_> = expected.values.iter().map(String::as_str).filter(|value| !value.is_empty()).collect();
        return (!is_allowed).then(|| format!("one of {}", named.join(", ")));
    }
    let (is_met, requirement) = match expected.kind {
        SettingKind::Any | SettingKind::Other(_) => return None,
        SettingKind::Boolean => (scalar == Some(Scalar::Boolean), "true or false, without quotes"),
        SettingKind::Duration => (
            scalar == Some(Scalar::Number) || (is_string && scalar::is_duration(text)),
            "a duration such as 500ms, 30s or 1h30m",
        ),
        SettingKind::List => (is_string && has_scalar_items(expected), "a list"),
        SettingKind::Map | SettingKind::Object => (false, "a map"),
        SettingKind::Number => (scalar == Some(Scalar::Number), "a number, without quotes"),
        SettingKind::ObjectOrString => (is_string, "a string or a map"),
        SettingKind::Scalar => (scalar.is_some(), "a single value"),
        SettingKind::String if scalar.is_some() => (is_string, "a string: put the value in quotes"),
        SettingKind::String => (false, "a string"),
    };
    (!is_met).then(|| requirement.to_owned())
}

/// Returns whether a list has items that are neither lists nor maps. Collectors split a string into such a list.
fn has_scalar_items(list: &SettingType) -> bool {
    let item = list.of.as_ref().and_then(|name| TABLE.types.get(name));
    item.is_some_and(|item| matches!(item.kind, SettingKind::String | SettingKind::Scalar))
}
