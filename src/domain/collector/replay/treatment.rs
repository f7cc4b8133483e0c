//! Decides whether a replay runs a processor or connector, and how far its result can be trusted.

use super::{CollectorBuild, PLACEHOLDER};
use crate::pipelines::{self, type_of};
use crate::tree::{YamlNode, YamlValue};
use crate::validation::document;

/// The component types whose output depends only on the current request.
const EXACT: [&str; 16] = [
    "attributes",
    "count",
    "exceptions",
    "filter",
    "forward",
    "groupbyattrs",
    "metricsgeneration",
    "metricstransform",
    "probabilisticsampler",
    "redaction",
    "resource",
    "routing",
    "span",
    "sum",
    "transform",
    "unroll",
];

/// The types whose result also depends on earlier requests or on time.
const STATEFUL: [&str; 7] = [
    "cumulativetodelta",
    "deltatocumulative",
    "deltatorate",
    "interval",
    "logdedup",
    "metricstarttime",
    "tailsampling",
];

/// The substrings of settings that make a step approximate, each with the reason. The last row is there because a
/// replay stores the number of each record in its OTLP field `flags`.
const INEXACT_IF_SETTINGS_CONTAIN: [(&[&str], &str); 3] = [
    (&[PLACEHOLDER], "a placeholder stands for a secret, a label or a variable in its settings"),
    (
        &["from_context", "request[", "otelcol.client", "otelcol.grpc"],
        "it reads the headers of a request, which a sample lacks",
    ),
    (&[".flags", "(flags", "\"flags ", " flags "], "it reads `flags`, in which the replay numbers the records"),
];

/// The function of OTTL that reads the clock.
const NOW: &str = "Now()";

/// How a replay handles a processor or connector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It runs as on an agent.
    Exact,
    /// It runs, but an agent may get another result, for this reason.
    Approximate(String),
    /// It is left out, and does not alter records.
    Transparent,
    /// It is left out for this reason, and may alter records.
    Skipped(String),
}

/// A processor in a pipeline, or a connector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayedComponent {
    pub id: String,
    /// Its type, in the spelling without underscores.
    pub kind: String,
    pub treatment: Treatment,
    /// Its settings as they are replayed, in the flow style of YAML.
    pub settings: String,
    /// Every scalar string in its settings.
    pub scalar_values: Vec<String>,
}

impl ReplayedComponent {
    /// Returns `true` if the collector runs the step.
    pub fn runs(&self) -> bool {
        matches!(self.treatment, Treatment::Exact | Treatment::Approximate(_))
    }

    pub(super) fn set_clock(&mut self, unix_nanos: u64) {
        if compares_with_clock(&self.scalar_values) {
            self.settings = self.settings.replace(NOW, &format!("Unix({})", unix_nanos.div_ceil(1_000_000_000)));
        }
    }

    pub(super) fn new(root: &YamlNode, section: &str, id: &str, build: &CollectorBuild) -> Self {
        let kind = type_of(id);
        let node = pipelines::settings(root, section, id);
        let settings = match node {
            _ if kind == "cumulativetodelta" => keeping_first_points(node, build),
            Some(node) => document::write(node, &build.environment),
            None => "null".to_owned(),
        };
        let mut scalar_values = Vec::new();
        node.inspect(|node| node.for_each_text(&mut |text| scalar_values.push(text.to_owned())));
        let is_from_host = |text: &String| {
            text.starts_with("${")
                && text.contains(':')
                && !["${env:", "${ampora:"].iter().any(|prefix| text.starts_with(prefix))
        };
        let approximation = INEXACT_IF_SETTINGS_CONTAIN
            .into_iter()
            .find(|(needles, _)| needles.iter().any(|needle| settings.contains(needle)));
        let skipped = |reason: &str| Treatment::Skipped(reason.to_owned());
        let approximate = |reason: &str| Treatment::Approximate(reason.to_owned());
        let treatment = match approximation {
            // `groupbytrace` only delays spans, but would discard them at the end of the replay.
            _ if pipelines::is_transparent(id) || ["groupbytrace", "queuebatch"].contains(&&*kind) => {
                Treatment::Transparent
            }
            _ if pipelines::is_host_bound(id) => skipped("it asks its host or the network"),
            _ if !is_self_contained(id) => skipped("Ampora does not replay its type"),
            _ if build.name_of(section, id).is_none() => skipped("the collector of the replay lacks its type"),
            _ if scalar_values.iter().any(is_from_host) => skipped("it takes settings from a file or URL of its host"),
            _ if node.is_some_and(|node| has_unknown_setting(node, build)) => {
                skipped("a setting is a reference without a known value; `--env NAME=VALUE` sets a variable")
            }
            _ if compares_with_clock(&scalar_values) => approximate("the time of the newest record stands for Now()"),
            _ if STATEFUL.contains(&&*kind) => approximate("it keeps state, and a sample has gaps and parts of traces"),
            Some((_, reason)) => approximate(reason),
            None if node.is_some_and(|node| document::has_stand_ins(node, &build.environment)) => {
                approximate("the value 1 stands for a reference in its settings")
            }
            None => Treatment::Exact,
        };
        Self { id: id.to_owned(), kind, treatment, settings, scalar_values }
    }
}

/// Returns `true` for a processor or connector that reads no file, opens no connection and asks nothing of its host.
pub(crate) fn is_self_contained(id: &str) -> bool {
    let kind = type_of(id);
    EXACT.contains(&&*kind) || STATEFUL.contains(&&*kind)
}

fn compares_with_clock(texts: &[String]) -> bool {
    texts.iter().any(|text| text.contains(NOW) && text.contains(['<', '>']))
}

/// Returns `true` if nothing is known about a setting that controls the step, such as a percentage. The `value` of an
/// attribute is only copied, so a stand-in will do there.
fn has_unknown_setting(node: &YamlNode, build: &CollectorBuild) -> bool {
    match &node.value {
        YamlValue::Text(text) => text == PLACEHOLDER || document::is_stand_in(text, &build.environment),
        YamlValue::List(items) => items.iter().any(|item| has_unknown_setting(item, build)),
        YamlValue::Map(entries) => {
            entries.iter().any(|(key, value)| key.text() != Some("value") && has_unknown_setting(value, build))
        }
    }
}

/// Writes the settings of `cumulativetodelta` so that it keeps the first point of each series. On an agent, the points
/// of a sample are not the first, so dropping them would look like a saving.
fn keeping_first_points(node: Option<&YamlNode>, build: &CollectorBuild) -> String {
    let mut settings = "{\"initial_value\": keep".to_owned();
    for (key, value) in
        node.into_iter().flat_map(YamlNode::entries).filter(|(key, _)| key.text() != Some("initial_value"))
    {
        let [key, value] = [key, value].map(|node| document::write(node, &build.environment));
        settings += &format!(", {key}: {value}");
    }
    settings + "}"
}
