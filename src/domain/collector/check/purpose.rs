//! Decides whether a file is meant for a collector, and reports it if it is not.
//!
//! Other kinds of agents read YAML too, and some use the same words: `receivers` is a list for Alertmanager, and
//! `service` is a section of Fluent Bit and of most Helm charts. The rules for collectors do not apply to such files.

use super::findings::Findings;
use super::structure::SERVICE_KEYS;
use super::{Finding, Severity};
use crate::components::ComponentKind;
use crate::tree::{SourceRange, YamlNode, YamlValue};

/// The rule for a file that is not a collector's configuration.
pub(crate) const FOREIGN_FILE: &str = "foreign_file";
const FOREIGN_MESSAGE: &str = "collectors refuse this file, because it is not a collector's configuration";

/// Returns the warning for a file that may be meant for another kind of agent.
pub(crate) fn foreign_file(file: usize) -> Finding {
    Finding {
        severity: Severity::Warning,
        rule: FOREIGN_FILE,
        message: FOREIGN_MESSAGE.to_owned(),
        location: SourceRange::point(file, 1, 1),
        path: String::new(),
    }
}

/// Returns whether a file is a collector's configuration or a part of one. Adds a finding if it is not.
pub(super) fn check(root: &YamlNode, findings: &mut Findings) -> bool {
    if is_for_collector(root) {
        return true;
    }
    let start = SourceRange::point(root.location.file, 1, 1);
    match find_wrapper(root) {
        Some(Wrapper { description: wrapper, config_key: part }) => {
            let message = format!("this is {wrapper}, which collectors refuse: use only the part under {part}");
            findings.error("wrapped_configuration", start, &[], message);
        }
        None => findings.warning(FOREIGN_FILE, start, &[], FOREIGN_MESSAGE),
    }
    false
}

/// Returns whether a map has pipelines, or else whether at least half of its entries look like a collector's sections.
pub(crate) fn is_for_collector(root: &YamlNode) -> bool {
    let is_section = |(key, value): &&(YamlNode, YamlNode)| match key.text() {
        Some("service") => value.entries().is_empty() || SERVICE_KEYS.iter().any(|key| value.get(key).is_some()),
        key => {
            ComponentKind::ALL.iter().any(|kind| Some(kind.section()) == key)
                && !matches!(value.value, YamlValue::List(_))
        }
    };
    let sections = root.entries().iter().filter(is_section).count();
    root.at(&["service", "pipelines"]).is_some() || (sections > 0 && 2 * sections >= root.entries().len())
}

/// A file that deploys a collector, and has the collector's configuration inside it.
struct Wrapper {
    description: &'static str,
    /// The top-level key under which the configuration is.
    config_key: &'static str,
}

/// Recognizes a `ConfigMap` or the values file of a Helm chart that contains a collector's configuration.
fn find_wrapper(root: &YamlNode) -> Option<Wrapper> {
    let has_pipelines = |(_, text): &(YamlNode, YamlNode)| {
        text.text().is_some_and(|text| ["receivers:", "exporters:", "pipelines:"].iter().all(|key| text.contains(key)))
    };
    match root.get("kind").and_then(YamlNode::text) {
        Some("ConfigMap") => {
            let has_config = root.get("data")?.entries().iter().any(has_pipelines);
            has_config.then_some(Wrapper { description: "a ConfigMap", config_key: "data" })
        }
        Some(_) => None,
        None => {
            let mode = root.get("mode").and_then(YamlNode::text);
            let has_chart_mode = matches!(mode, Some("daemonset" | "deployment" | "statefulset"));
            let part =
                ["alternateConfig", "config"].into_iter().find(|key| root.get(key).is_some_and(is_for_collector));
            let config_key = part.or(has_chart_mode.then_some("config"))?;
            Some(Wrapper { description: "the values file of a Helm chart", config_key })
        }
    }
}
