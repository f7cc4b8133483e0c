//! Checks that pipelines use defined components and have receivers and exporters, and that
//! each connector is used both as an exporter and as a receiver.

use std::collections::BTreeSet;

use super::check::{CheckReport, FINDINGS_MAX, Finding, Pipeline, Severity};
use super::components::ComponentKind;
use super::tree::{YamlNode, YamlValue};

/// The extension that a supervisor adds to every configuration. It can therefore be used without a definition.
const SUPERVISOR_EXTENSION: &str = "opamp";

/// Maximum length of a pipeline name in a finding. Many findings can repeat the name.
const NAME_CHARS_MAX: usize = 128;

/// The component IDs in a section or list.
struct ComponentIds<'a> {
    nodes: Vec<&'a YamlNode>,
    /// The normalized IDs, for lookups.
    normalized: BTreeSet<String>,
    /// Whether all IDs are known, with none supplied by variables, aliases or merge keys.
    is_complete: bool,
}

impl<'a> ComponentIds<'a> {
    /// Returns the IDs that a section such as `receivers` defines; none if it is missing or empty.
    fn from_section(root: &'a YamlNode, section: &str) -> Self {
        let node = root.get(section);
        let keys = node.map(YamlNode::entries).unwrap_or_default();
        let is_map = node.is_none_or(|node| node.is_null() || matches!(node.value, YamlValue::Map(_)));
        let mut ids = Self::from_nodes(keys.iter().map(|(name, _)| name));
        ids.is_complete &= is_map && root.get("<<").is_none();
        ids
    }

    /// Returns the IDs in a list, such as the receivers of a pipeline.
    fn from_list(parent: &'a YamlNode, field: &str) -> Self {
        let list = parent.get(field).filter(|list| !list.is_null());
        let is_map = parent.is_null() || matches!(parent.value, YamlValue::Map(_));
        let may_have_unknown_ids = parent.get("<<").is_some() || !is_map;
        let mut ids = match list.map(|list| &list.value) {
            None => Self::from_nodes([].iter()),
            Some(YamlValue::List(items)) => Self::from_nodes(items.iter()),
            Some(YamlValue::Text(_) | YamlValue::Map(_) | YamlValue::Alias) => {
                Self { nodes: Vec::new(), normalized: BTreeSet::new(), is_complete: false }
            }
        };
        ids.is_complete &= !may_have_unknown_ids;
        ids
    }

    fn from_nodes(nodes: impl Iterator<Item = &'a YamlNode>) -> Self {
        let mut ids = Self { nodes: Vec::new(), normalized: BTreeSet::new(), is_complete: true };
        for node in nodes {
            let is_literal = |text: &str| text != "<<" && !text.contains('$');
            if node.text().is_some_and(is_literal) {
                ids.nodes.push(node);
                ids.normalized.insert(normalized_id(node));
            } else {
                ids.is_complete = false;
            }
        }
        ids
    }

    fn contains(&self, id: &str) -> bool {
        self.normalized.contains(id)
    }

    fn to_strings(&self) -> Vec<String> {
        self.nodes.iter().map(|node| normalized_id(node)).collect()
    }
}

/// Removes the whitespace around both parts of `type/name`, as collectors do.
fn trim_id(id: &str) -> String {
    match id.split_once('/') {
        None => id.trim().to_owned(),
        Some((type_name, name)) => format!("{}/{}", type_name.trim(), name.trim()),
    }
}

fn normalized_id(node: &YamlNode) -> String {
    trim_id(node.text().unwrap_or_default())
}

/// The component lists of one pipeline.
struct PipelineIds<'a> {
    name: &'a YamlNode,
    receivers: ComponentIds<'a>,
    processors: ComponentIds<'a>,
    exporters: ComponentIds<'a>,
}

impl PipelineIds<'_> {
    fn is_complete(&self) -> bool {
        self.receivers.is_complete && self.processors.is_complete && self.exporters.is_complete
    }

    fn path(&self) -> String {
        format!("service::pipelines::{:.NAME_CHARS_MAX$}", normalized_id(self.name))
    }
}

fn pipeline_ids(pipelines: Option<&YamlNode>) -> Vec<PipelineIds<'_>> {
    let pipelines = pipelines.map(YamlNode::entries).unwrap_or_default();
    pipelines
        .iter()
        .map(|(name, pipeline)| PipelineIds {
            name,
            receivers: ComponentIds::from_list(pipeline, "receivers"),
            processors: ComponentIds::from_list(pipeline, "processors"),
            exporters: ComponentIds::from_list(pipeline, "exporters"),
        })
        .collect()
}

/// Checks the pipelines of a configuration, and adds their structure and the findings to `report`.
pub(super) fn check(root: &YamlNode, report: &mut CheckReport) {
    if has_unresolved_keys(root) {
        return;
    }
    let defined = ComponentKind::ALL.map(|kind| ComponentIds::from_section(root, kind.section()));
    let [_, _, _, connectors, extensions] = &defined;
    let service = root.get("service");
    let pipelines_node = service.and_then(|service| service.get("pipelines"));
    let has_components = ComponentKind::ALL.iter().any(|kind| root.get(kind.section()).is_some());
    if has_components && has_no_pipelines(root) {
        let message = "there are no pipelines: collectors that run this do nothing".to_owned();
        let mut finding = new_finding(Severity::Warning, "no_pipelines", message, root, String::new());
        // The finding concerns the whole file, so its range is empty.
        (finding.location.end_line, finding.location.end_column) = (finding.location.line, finding.location.column);
        report.findings.push(finding);
        return;
    }
    let pipelines = pipeline_ids(pipelines_node);
    let findings = &mut report.findings;
    for pipeline in &pipelines {
        check_pipeline(pipeline, &defined, findings);
    }
    let enabled = service.map(|service| ComponentIds::from_list(service, "extensions"));
    if let Some(enabled) = &enabled {
        let path = "service::extensions".to_owned();
        check_undefined(enabled, &[extensions], ("service", ComponentKind::Extension, path), findings);
    }
    let is_complete = pipelines.iter().all(PipelineIds::is_complete)
        && pipelines_node.is_some_and(|node| matches!(node.value, YamlValue::Map(_)));
    if is_complete {
        check_connectors(connectors, &pipelines, findings);
        check_unused(&defined, &pipelines, enabled.as_ref(), findings);
    }
    report.connectors = connectors.to_strings();
    report.extensions = enabled.map(|enabled| enabled.to_strings()).unwrap_or_default();
    report.pipelines = pipelines
        .iter()
        .map(|pipeline| Pipeline {
            name: normalized_id(pipeline.name),
            receivers: pipeline.receivers.to_strings(),
            processors: pipeline.processors.to_strings(),
            exporters: pipeline.exporters.to_strings(),
        })
        .collect();
}

/// Returns whether a key may define components or pipelines indirectly: through an alias, a
/// path such as `receivers::otlp`, or a merge of whole pipelines.
fn has_unresolved_keys(root: &YamlNode) -> bool {
    let pipelines = root.get("service").and_then(|service| service.get("pipelines"));
    let outer = [Some(root), pipelines].into_iter().flatten();
    let entries = outer.flat_map(YamlNode::entries);
    let inner = entries.clone().flat_map(|(_, value)| value.entries());
    entries.chain(inner).any(|(key, _)| key.text().is_none_or(|key| key.contains("::")))
        || pipelines
            .is_some_and(|pipelines| matches!(pipelines.get("<<"), Some(YamlNode { value: YamlValue::Map(_), .. })))
}

/// Checks one pipeline. `defined` holds the IDs of each section, in the order of [`ComponentKind::ALL`].
fn check_pipeline(pipeline: &PipelineIds<'_>, defined: &[ComponentIds<'_>; 5], findings: &mut Vec<Finding>) {
    let [receivers, processors, exporters, connectors, _] = defined;
    let referrer = format!("pipeline {:.NAME_CHARS_MAX$}", normalized_id(pipeline.name));
    for (kind, ids, defined) in [
        (ComponentKind::Receiver, &pipeline.receivers, vec![receivers, connectors]),
        (ComponentKind::Processor, &pipeline.processors, vec![processors]),
        (ComponentKind::Exporter, &pipeline.exporters, vec![exporters, connectors]),
    ] {
        let path = format!("{}::{}", pipeline.path(), kind.section());
        check_undefined(ids, &defined, (&referrer, kind, path), findings);
    }
    check_receivers_and_exporters(pipeline, findings);
    check_processor_order(pipeline, findings);
}

fn new_finding(severity: Severity, rule: &'static str, message: String, at: &YamlNode, path: String) -> Finding {
    Finding { severity, rule, message, location: at.location, path }
}

fn has_no_pipelines(root: &YamlNode) -> bool {
    let is_empty_section = |node: &YamlNode, field: &str| {
        let ids = ComponentIds::from_section(node, field);
        ids.is_complete && ids.nodes.is_empty()
    };
    let service = root.get("service").filter(|service| !service.is_null());
    match service {
        None => root.get("<<").is_none(),
        Some(service) => matches!(service.value, YamlValue::Map(_)) && is_empty_section(service, "pipelines"),
    }
}

/// Reports each of the `ids` that is in none of the `defined` sections. `referrer` names the pipeline or section that
/// lists the IDs.
fn check_undefined(
    ids: &ComponentIds<'_>,
    defined: &[&ComponentIds<'_>],
    (referrer, kind, path): (&str, ComponentKind, String),
    findings: &mut Vec<Finding>,
) {
    if defined.iter().any(|defined| !defined.is_complete) {
        return;
    }
    let limit = findings.len() + FINDINGS_MAX;
    for node in &ids.nodes {
        if findings.len() == limit {
            return;
        }
        let id = normalized_id(node);
        let is_implicit = kind == ComponentKind::Extension && id == SUPERVISOR_EXTENSION;
        if is_implicit || defined.iter().any(|defined| defined.contains(&id)) {
            continue;
        }
        let kind = kind.name();
        let message = format!("{referrer} names the {kind} {id:?}, which is not defined");
        let finding = new_finding(Severity::Error, "undefined_component", message, node, path.clone());
        findings.push(finding);
    }
}

/// Reports a pipeline without receivers or exporters.
fn check_receivers_and_exporters(pipeline: &PipelineIds<'_>, findings: &mut Vec<Finding>) {
    for (ids, kind) in [(&pipeline.receivers, ComponentKind::Receiver), (&pipeline.exporters, ComponentKind::Exporter)]
    {
        if ids.is_complete && ids.nodes.is_empty() {
            let message = format!("pipeline {} has no {}", normalized_id(pipeline.name), kind.name());
            let path = format!("{}::{}", pipeline.path(), kind.section());
            let at = pipeline.name;
            let finding = new_finding(Severity::Error, "incomplete_pipeline", message, at, path);
            findings.push(finding);
        }
    }
}

/// Reports a `memory_limiter` that comes after `batch`.
fn check_processor_order(pipeline: &PipelineIds<'_>, findings: &mut Vec<Finding>) {
    let position = |type_name: &str| {
        let mut nodes = pipeline.processors.nodes.iter();
        nodes.position(|node| normalized_id(node).split('/').next() == Some(type_name))
    };
    if let (Some(batch), Some(limiter)) = (position("batch"), position("memory_limiter"))
        && batch < limiter
    {
        let message = "memory_limiter belongs before batch: it refuses data before it takes memory";
        let path = format!("{}::processors", pipeline.path());
        let at = pipeline.processors.nodes[limiter];
        let message = message.to_owned();
        findings.push(new_finding(Severity::Warning, "processor_order", message, at, path));
    }
}

/// Reports connectors that are used only as an exporter or only as a receiver.
fn check_connectors(connectors: &ComponentIds<'_>, pipelines: &[PipelineIds<'_>], findings: &mut Vec<Finding>) {
    let exported: BTreeSet<_> = pipelines.iter().flat_map(|it| &it.exporters.normalized).collect();
    let received: BTreeSet<_> = pipelines.iter().flat_map(|it| &it.receivers.normalized).collect();
    for connector in &connectors.nodes {
        let id = normalized_id(connector);
        let message = match (exported.contains(&id), received.contains(&id)) {
            (true, false) => format!("connector {id:?} is the receiver of no pipeline"),
            (false, true) => format!("connector {id:?} is the exporter of no pipeline"),
            (true, true) | (false, false) => continue,
        };
        let path = format!("connectors::{id}");
        let rule = "one_sided_connector";
        findings.push(new_finding(Severity::Error, rule, message, connector, path));
    }
}

/// Reports components that are defined but unused. `enabled` holds the IDs in `service::extensions`.
fn check_unused(
    defined: &[ComponentIds<'_>; 5],
    pipelines: &[PipelineIds<'_>],
    enabled: Option<&ComponentIds<'_>>,
    findings: &mut Vec<Finding>,
) {
    // Each ID is paired with the index of its kind in `ComponentKind::ALL`: 0 for receivers, 1 for processors and 2 for
    // exporters.
    let mut used = BTreeSet::new();
    for pipeline in pipelines {
        used.extend(pipeline.receivers.to_strings().into_iter().map(|id| (0, id)));
        used.extend(pipeline.processors.to_strings().into_iter().map(|id| (1, id)));
        used.extend(pipeline.exporters.to_strings().into_iter().map(|id| (2, id)));
    }
    for (kind_index, (kind, ids)) in ComponentKind::ALL.into_iter().zip(defined).enumerate() {
        for node in &ids.nodes {
            let id = normalized_id(node);
            let is_used = match kind {
                ComponentKind::Receiver | ComponentKind::Processor | ComponentKind::Exporter => {
                    used.contains(&(kind_index, id.clone()))
                }
                ComponentKind::Connector => [0, 2].into_iter().any(|side| used.contains(&(side, id.clone()))),
                ComponentKind::Extension => {
                    let is_implicit = id == SUPERVISOR_EXTENSION;
                    is_implicit || enabled.is_some_and(|enabled| !enabled.is_complete || enabled.contains(&id))
                }
            };
            if is_used {
                continue;
            }
            let message = match kind {
                ComponentKind::Extension => {
                    format!("extension {id:?} is not in service::extensions")
                }
                ComponentKind::Receiver
                | ComponentKind::Processor
                | ComponentKind::Exporter
                | ComponentKind::Connector => {
                    format!("{} {id:?} is in no pipeline", kind.name())
                }
            };
            let path = format!("{}::{id}", kind.section());
            let rule = "unused_component";
            findings.push(new_finding(Severity::Warning, rule, message, node, path));
        }
    }
}

#[cfg(test)]
mod tests;
