//! Checks the keys, the types of values and the IDs of a configuration, down to the settings of its components.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::advice::did_you_mean;
use super::findings::{Findings, shorten};
use super::outline::Id;
use super::references::{has_ampora_reference, has_reference};
use super::signals::SIGNALS;
use crate::components::ComponentKind;
use crate::tree::{YamlNode, YamlValue};

const ROOT_KEYS: [&str; 6] = ["receivers", "processors", "exporters", "connectors", "extensions", "service"];
/// The keys of the section `service`.
pub(super) const SERVICE_KEYS: [&str; 3] = ["extensions", "pipelines", "telemetry"];
const TELEMETRY_KEYS: [&str; 4] = ["logs", "metrics", "resource", "traces"];
const PIPELINE_KEYS: [&str; 3] = ["receivers", "processors", "exporters"];

/// The section with which Splunk's distribution defines its own kinds of references.
pub(super) const CONFIG_SOURCES: &str = "config_sources";
/// Top-level keys that one distribution accepts, with its name.
const DISTRIBUTION_KEYS: [(&str, &str); 6] = [
    (CONFIG_SOURCES, "Splunk's distribution"),
    ("agent", "Elastic Agent"),
    ("fleet", "Elastic Agent"),
    ("inputs", "Elastic Agent"),
    ("outputs", "Elastic Agent"),
    ("providers", "Elastic Agent"),
];

/// Maximum length in bytes of the part of an ID after the slash.
const NAME_BYTES_MAX: usize = 1024;

static TYPE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("^[a-zA-Z][0-9a-zA-Z_]{0,62}$").expect("the pattern is valid"));
static NAME: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^[^\pZ\pC\pS]+$").expect("the pattern is valid"));

/// Checks the merged files.
pub(super) fn check(root: &YamlNode, findings: &mut Findings) {
    check_keys(root, &[], &ROOT_KEYS, findings);
    for kind in ComponentKind::ALL {
        for (id, settings) in entries_by_id(root, &[kind.section()], component_type_problem, findings) {
            expect_map(settings, &[kind.section(), id], findings);
        }
    }
    let Some(service) = root.get("service") else { return };
    check_keys(service, &["service"], &SERVICE_KEYS, findings);
    if let Some(extensions) = service.get("extensions") {
        expect_ids(extensions, &["service", "extensions"], findings);
    }
    if let Some(telemetry) = service.get("telemetry") {
        check_keys(telemetry, &["service", "telemetry"], &TELEMETRY_KEYS, findings);
        for (key, value) in known_entries(telemetry, &TELEMETRY_KEYS) {
            expect_map(value, &["service", "telemetry", key], findings);
        }
    }
    for (id, pipeline) in entries_by_id(root, &["service", "pipelines"], signal_problem, findings) {
        check_keys(pipeline, &["service", "pipelines", id], &PIPELINE_KEYS, findings);
        for (key, list) in known_entries(pipeline, &PIPELINE_KEYS) {
            expect_ids(list, &["service", "pipelines", id, key], findings);
        }
    }
}

fn known_entries<'a>(map: &'a YamlNode, keys: &'a [&str]) -> impl Iterator<Item = (&'a str, &'a YamlNode)> {
    keys.iter().filter_map(|key| Some((*key, map.get(key)?)))
}

/// Checks that the node at `path` is a map with no other keys than the `known` ones.
fn check_keys(map: &YamlNode, path: &[&str], known: &[&str], findings: &mut Findings) {
    expect_map(map, path, findings);
    for (key, _) in map.entries() {
        let name = shorten(key.text().unwrap_or_default());
        if known.contains(&name) || has_ampora_reference(name) {
            continue;
        }
        let key_path = [path, &[name]].concat();
        if let Some((_, distribution)) = DISTRIBUTION_KEYS.iter().find(|(key, _)| path.is_empty() && *key == name) {
            let message = format!("only {distribution} accepts the section {name}");
            findings.info("special_collector", key.location, &key_path, message);
            continue;
        }
        let place = if path.is_empty() { "the top level".to_owned() } else { path.join("::") };
        let message = format!("{place} has no key {name:?}: {}", did_you_mean(name, known).unwrap_or_default());
        findings.error("unknown_key", key.location, &key_path, message);
    }
}

/// Checks that the node at `path` is a map whose keys are distinct IDs, and returns its entries. `type_problem`
/// validates the part of an ID before the slash.
fn entries_by_id<'a>(
    root: &'a YamlNode,
    path: &[&str],
    type_problem: fn(&str) -> Option<String>,
    findings: &mut Findings,
) -> Vec<(&'a str, &'a YamlNode)> {
    let Some(map) = root.at(path) else { return Vec::new() };
    expect_map(map, path, findings);
    let mut seen = BTreeSet::new();
    let mut entries = Vec::new();
    for (key, value) in map.entries() {
        let id = Id::of(key);
        let written = shorten(key.text().unwrap_or_default());
        let problem = if id.text.contains("${") {
            (!has_ampora_reference(&id.text)).then(|| "collectors do not expand references in keys".to_owned())
        } else {
            type_problem(id.type_name()).or_else(|| name_problem(id.text.split_once('/')?.1))
        };
        let problem = problem.or_else(|| (!seen.insert(id.text)).then(|| "it is defined twice".to_owned()));
        match problem {
            Some(problem) => {
                let message = format!("{written:?} is not a valid ID: {problem}");
                findings.error("invalid_id", key.location, &[path, &[written]].concat(), message);
            }
            None => entries.push((written, value)),
        }
    }
    entries
}

fn component_type_problem(type_name: &str) -> Option<String> {
    if type_name.ends_with(':') {
        return Some("within brackets, a colon needs a space after it".to_owned());
    }
    (!TYPE.is_match(type_name)).then(|| "a type is a letter and up to 62 letters, digits and underscores".to_owned())
}

fn signal_problem(signal: &str) -> Option<String> {
    if SIGNALS.contains(&signal) {
        return None;
    }
    let signal = shorten(signal);
    let with_name = SIGNALS.iter().find_map(|known| Some((known, signal.strip_prefix(known)?)));
    let advice = match with_name {
        Some((known, name)) => format!("did you mean \"{known}/{}\"?", name.trim_start_matches(['_', '-', '.', ' '])),
        None => did_you_mean(signal, &SIGNALS).unwrap_or_default(),
    };
    Some(format!("a pipeline is named after its signal; {advice}"))
}

fn name_problem(name: &str) -> Option<String> {
    let is_valid = name.len() <= NAME_BYTES_MAX && NAME.is_match(name);
    (!is_valid)
        .then(|| format!("the name after the slash needs 1 to {NAME_BYTES_MAX} bytes, without spaces or symbols"))
}

fn expect_map(node: &YamlNode, path: &[&str], findings: &mut Findings) {
    if !matches!(node.value, YamlValue::Map(_)) && !fits_any_type(node) {
        let found = if node.text().is_some() { "a single value" } else { "a list" };
        findings.error("wrong_type", node.location, path, format!("{} must be a map, not {found}", path.join("::")));
    }
}

fn expect_ids(node: &YamlNode, path: &[&str], findings: &mut Findings) {
    let is_wrong = !matches!(node.value, YamlValue::List(_)) && !fits_any_type(node);
    let wrong_item = node.items().iter().find(|item| item.text().is_none() || item.is_null());
    if let Some(wrong) = wrong_item.or(is_wrong.then_some(node)) {
        let message = format!("{} must be a list of IDs, such as [a, b]", path.join("::"));
        findings.error("wrong_type", wrong.location, path, message);
    }
}

/// Returns whether a value is null or comes from a reference.
fn fits_any_type(node: &YamlNode) -> bool {
    node.is_null() || has_reference(node)
}
