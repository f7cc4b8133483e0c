//! The pipelines of merged files as plain lists, for the code that adds taps (which send samples), counts the telemetry
//! of each service (its *volume*), or replays samples.

use ampora_flow::Signal;

use crate::components::normalize_type;
use crate::tree::{YamlNode, YamlValue};

/// The maximum number of pipelines. Files with more get no taps, counters or replay.
const PIPELINES_MAX: usize = 64;

/// The maximum number of components in one list of a pipeline.
const LIST_LEN_MAX: usize = 64;

/// The processors that do nothing to the content of records.
const TRANSPARENT: [&str; 2] = ["batch", "memorylimiter"];

/// The processors that add what they learn from their host or the network.
const HOST_BOUND: [&str; 3] = ["k8sattributes", "resourcedetection", "geoip"];

/// A pipeline of traces, metrics or logs. Its IDs have no whitespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pipeline {
    pub(crate) id: String,
    pub(crate) signal: Signal,
    pub(crate) receivers: Vec<String>,
    pub(crate) processors: Vec<String>,
    pub(crate) exporters: Vec<String>,
}

impl Pipeline {
    /// Returns the index in `processors` at which a tap is inserted.
    ///
    /// A replay cannot run host-bound processors, so the tap follows the last of those at the start of the pipeline.
    /// Transparent processors may stand before and between them.
    pub(crate) fn tap_position(&self) -> usize {
        let lead = self.processors.iter().take_while(|id| is_transparent(id) || is_host_bound(id));
        lead.zip(1..).filter(|(id, _)| is_host_bound(id)).last().map_or(0, |(_, count)| count)
    }
}

/// Returns the pipelines, or `None` if there are too many or a `${…}` reference may hide a part of them.
pub(crate) fn read(root: &YamlNode) -> Option<Vec<Pipeline>> {
    let is_literal_map = |node: &YamlNode| node.is_null() || matches!(node.value, YamlValue::Map(_));
    let pipelines = root.at(&["service", "pipelines"]).filter(|pipelines| is_literal_map(pipelines))?;
    let mut sections =
        ["receivers", "processors", "exporters", "connectors"].into_iter().filter_map(|section| root.get(section));
    if pipelines.entries().len() > PIPELINES_MAX || !sections.all(is_literal_map) {
        return None;
    }
    let mut found = Vec::new();
    for (name, pipeline) in pipelines.entries() {
        let id = literal_id(name)?;
        if !is_literal_map(pipeline) {
            return None;
        }
        let list = |key| match pipeline.get(key).filter(|list| !list.is_null()).map(|list| &list.value) {
            None => Some(Vec::new()),
            Some(YamlValue::List(items)) if items.len() <= LIST_LEN_MAX => items.iter().map(literal_id).collect(),
            Some(_) => None,
        };
        let receivers = list("receivers")?;
        let processors = list("processors")?;
        let exporters = list("exporters")?;
        if let Some(signal) = id.split('/').next().and_then(Signal::named) {
            found.push(Pipeline { id, signal, receivers, processors, exporters });
        }
    }
    Some(found)
}

/// Returns the settings of a component.
pub(crate) fn settings<'a>(root: &'a YamlNode, section: &str, id: &str) -> Option<&'a YamlNode> {
    let mut entries = root.get(section)?.entries().iter();
    entries.find(|(key, _)| literal_id(key).is_some_and(|own| own == id)).map(|(_, settings)| settings)
}

/// Returns `true` if an ID is that of a connector.
pub(crate) fn is_connector(root: &YamlNode, id: &str) -> bool {
    settings(root, "connectors", id).is_some()
}

/// Returns the type in an ID, normalized so that it is the same for all collector versions.
pub(crate) fn type_of(id: &str) -> String {
    normalize_type(id.split('/').next().unwrap_or(id))
}

pub(crate) fn is_transparent(processor: &str) -> bool {
    TRANSPARENT.contains(&&*type_of(processor))
}

pub(crate) fn is_host_bound(processor: &str) -> bool {
    HOST_BOUND.contains(&&*type_of(processor))
}

fn literal_id(node: &YamlNode) -> Option<String> {
    node.text().filter(|id| !id.contains('$')).map(|id| id.split_whitespace().collect())
}
