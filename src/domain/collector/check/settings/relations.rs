//! The rules between the settings of one component, which a collector checks after it has decoded them.

use super::{Checker, INVALID_SETTING, is_checkable, is_literal_key, scalar};
use crate::check::INVALID_ADDRESS;
use crate::check::findings::Findings;
use crate::check::outline::{Id, Outline};
use crate::check::signals::SIGNALS;
use crate::components::ComponentKind;
use crate::tree::{YamlNode, YamlValue};

/// A rule that applies only if all settings that it names are present. Each name is a path within the settings, such as
/// `batch::min_size`.
#[derive(Clone, Copy)]
enum Relation {
    Positive(&'static str),
    Percentage(&'static str),
    /// The setting is less than the setting `bound`, unless that is 0.
    Below {
        setting: &'static str,
        bound: &'static str,
    },
    /// The setting is at most the setting `bound`, unless that is 0.
    AtMost {
        setting: &'static str,
        bound: &'static str,
    },
    /// The target of a gRPC client has a port.
    HasPort(&'static str),
}

use Relation::*;

/// The rules, by the name of a type in the table.
const RELATIONS: [(&str, &[Relation]); 5] = [
    ("batchprocessor.Config", &[AtMost { setting: "send_batch_size", bound: "send_batch_max_size" }]),
    (
        "configretry.BackOffConfig",
        &[
            AtMost { setting: "initial_interval", bound: "max_elapsed_time" },
            AtMost { setting: "max_interval", bound: "max_elapsed_time" },
        ],
    ),
    (
        "exporterhelper.QueueBatchConfig?",
        &[
            Positive("queue_size"),
            Positive("num_consumers"),
            AtMost { setting: "batch::min_size", bound: "batch::max_size" },
        ],
    ),
    (
        "memorylimiterprocessor.Config",
        &[
            Positive("check_interval"),
            Percentage("limit_percentage"),
            Percentage("spike_limit_percentage"),
            Below { setting: "spike_limit_mib", bound: "limit_mib" },
            Below { setting: "spike_limit_percentage", bound: "limit_percentage" },
        ],
    ),
    ("otlpexporter.Config", &[HasPort("endpoint")]),
];

const MISSING_SETTING: &str = "missing_setting";
const OTLP_HTTP: &str = "otlphttpexporter.Config";

/// The settings of which a component needs at least one, by the name of its type in the table. A collector demands
/// them even if no pipeline has the component.
const REQUIRED: [(&str, &[&str]); 10] = [
    ("attributesprocessor.Config", &["actions"]),
    ("fileexporter.Config", &["path"]),
    ("jaegerreceiver.Config", &["protocols"]),
    ("memorylimiterprocessor.Config", &["check_interval"]),
    ("memorylimiterprocessor.Config", &["limit_mib", "limit_percentage"]),
    ("otlpexporter.Config", &["endpoint"]),
    (OTLP_HTTP, &["endpoint", "logs_endpoint", "metrics_endpoint", "profiles_endpoint", "traces_endpoint"]),
    ("otlpreceiver.Config", &["protocols::grpc", "protocols::http"]),
    ("resourceprocessor.Config", &["attributes"]),
    ("zipkinexporter.Config", &["endpoint"]),
];

/// Like [`REQUIRED`], for settings that a collector demands only of a component in a pipeline.
const REQUIRED_IN_USE: [(&str, &[&str]); 3] = [
    ("filelogreceiver.FileLogConfig", &["include"]),
    ("loadbalancingexporter.Config", &["resolver"]),
    ("prometheusexporter.Config", &["endpoint"]),
];

/// The rows of [`REQUIRED`] that are only warnings, because they were not confirmed with a collector.
const UNCERTAIN: [&str; 4] =
    ["attributesprocessor.Config", "jaegerreceiver.Config", "resourceprocessor.Config", "zipkinexporter.Config"];

/// The default of `send_batch_size` in the processor `batch`.
const BATCH_SIZE: f64 = 8192.0;

impl Checker<'_> {
    /// Checks the rules of a type.
    pub(super) fn check_relations(&mut self, settings: &YamlNode, type_name: &str) {
        // A component that embeds an exporter, as `load_balancing` does, supplies the exporter's endpoints itself.
        let is_embedded = type_name == "otlpexporter.Config" && self.path.len() > 2;
        let relations = RELATIONS.iter().filter(|(name, _)| *name == type_name && !is_embedded);
        for (name, requirement) in
            relations.flat_map(|(_, all)| *all).filter_map(|relation| relation.violation(settings))
        {
            let at = checkable_value(settings, name).unwrap_or(settings).location;
            let message = format!("{}::{name} must {requirement}", self.message_prefix());
            self.findings.warning(INVALID_SETTING, at, &[&self.path[..], &[name]].concat(), message);
        }
    }

    /// Finds the settings that a component lacks.
    pub(super) fn check_required(
        &mut self,
        outline: &Outline<'_>,
        (kind, id): (ComponentKind, &Id),
        settings: &YamlNode,
        type_name: &str,
    ) {
        let is_used = outline.is_used(kind, &id.text);
        let lacks = |name: &&str| is_absent(settings, name);
        let required_in_use = if is_used { REQUIRED_IN_USE.as_slice() } else { &[] };
        let required = REQUIRED.iter().chain(required_in_use);
        let missing = required.filter(|(of, names)| *of == type_name && names.iter().all(lacks));
        let mut needs: Vec<_> = missing.map(|(_, names)| names.join(" or ")).collect();
        if type_name == "batchprocessor.Config"
            && number(settings, "send_batch_max_size").is_some_and(|max| max > 0.0 && max < BATCH_SIZE)
            && lacks(&"send_batch_size")
        {
            needs.push(format!("send_batch_size, whose default of {BATCH_SIZE} exceeds send_batch_max_size"));
        }
        if type_name == OTLP_HTTP && needs.is_empty() {
            for signal in SIGNALS.into_iter().filter(|signal| outline.exports(&id.text, signal)) {
                let name = format!("{signal}_endpoint");
                match [&*name, "endpoint"].into_iter().find(|name| !lacks(name)) {
                    Some(name) => self.check_url(settings, name),
                    None => needs.push(format!("endpoint or {name}")),
                }
            }
        }
        let report = if UNCERTAIN.contains(&type_name) { Findings::warning } else { Findings::error };
        for need in needs {
            let message = format!("{} needs {need}", self.path.join("::"));
            report(self.findings, MISSING_SETTING, id.location, &self.path, message);
        }
    }

    /// Reports a URL without a scheme. A collector refuses some of these, and starts with others but cannot send.
    fn check_url(&mut self, settings: &YamlNode, name: &str) {
        if let Some(url) =
            checkable_value(settings, name).filter(|url| url.text().is_some_and(|text| !text.contains("://")))
        {
            let path = [&self.path[..], &[name]].concat();
            let message = format!("{} must start with http:// or https://", path.join("::"));
            self.findings.warning(INVALID_ADDRESS, url.location, &path, message);
        }
    }
}

impl Relation {
    /// Returns the setting that breaks the rule, and what it must do. The text never repeats a value.
    fn violation(self, settings: &YamlNode) -> Option<(&'static str, String)> {
        let number = |name| number(settings, name);
        let limit = |name| number(name).filter(|limit| *limit > 0.0);
        match self {
            Positive(name) => (number(name)? <= 0.0).then(|| (name, "be greater than 0".to_owned())),
            Percentage(name) => (number(name)? > 100.0).then(|| (name, "be at most 100".to_owned())),
            Below { setting: name, bound: of } => {
                (number(name)? >= limit(of)?).then(|| (name, format!("be less than {of}")))
            }
            AtMost { setting: name, bound: of } => {
                (number(name)? > limit(of)?).then(|| (name, format!("not exceed {of}")))
            }
            HasPort(name) => {
                let target = checkable_value(settings, name)?.text().filter(|text| !text.is_empty())?.trim();
                let has_port = target.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
                let is_socket =
                    ["unix", "npipe"].iter().any(|scheme| target.contains(':') && target.starts_with(scheme));
                (!has_port && !is_socket).then(|| (name, "end with a port, such as :4317".to_owned()))
            }
        }
    }
}

/// Returns the value of a setting, unless it cannot be checked (see `is_checkable`) or an enclosing map may be
/// disabled.
fn checkable_value<'a>(settings: &'a YamlNode, name: &str) -> Option<&'a YamlNode> {
    let is_on =
        |map: &YamlNode| map.get("enabled").is_none_or(|enabled| enabled.text().is_some_and(|text| text == "true"));
    name.split("::")
        .try_fold(settings, |map, key| if is_on(map) { map.get(key) } else { None })
        .filter(|node| is_checkable(node))
}

fn number(settings: &YamlNode, name: &str) -> Option<f64> {
    scalar::quantity(checkable_value(settings, name)?)
}

/// Returns whether a setting is not written, is empty or is switched off, and no reference can supply it.
fn is_absent(settings: &YamlNode, name: &str) -> bool {
    let mut node = settings;
    for key in name.split("::") {
        let has_unknown_key = node.entries().iter().any(|(key, _)| !is_literal_key(key.text().unwrap_or_default()));
        match node.get(key) {
            _ if has_unknown_key || !node.is_null() && !matches!(node.value, YamlValue::Map(_)) => return false,
            Some(inner) => node = inner,
            None => return true,
        }
    }
    match &node.value {
        // A key without a value switches a protocol on.
        YamlValue::Text(_) if node.is_null() => !name.starts_with("protocols::"),
        YamlValue::Text(text) => text.is_empty(),
        YamlValue::List(items) => items.is_empty(),
        YamlValue::Map(_) => node.get("enabled").and_then(YamlNode::text) == Some("false"),
    }
}
