//! Checks that pipelines use defined components and have receivers and exporters, and that
//! connectors are used on both sides.

use std::collections::BTreeSet;

use super::check::{Finding, Pipeline, Report, Severity};
use super::components::Kind;
use super::tree::{Node, Value};

/// The extension that a supervisor defines itself.
const SUPERVISOR_EXTENSION: &str = "opamp";

/// The component IDs in a section or list.
struct Names<'a> {
    nodes: Vec<&'a Node>,
    /// Whether all IDs are known, with none supplied by variables, aliases or merge keys.
    is_whole: bool,
}

impl<'a> Names<'a> {
    /// Returns the IDs that a section such as `receivers` defines; none if it is missing or empty.
    fn defined(root: &'a Node, section: &str) -> Self {
        let node = root.get(section);
        let keys = node.map(Node::entries).unwrap_or_default();
        let is_map = node.is_none_or(|node| node.is_null() || matches!(node.value, Value::Map(_)));
        let mut names = Self::of(keys.iter().map(|(name, _)| name));
        names.is_whole &= is_map && root.get("<<").is_none();
        names
    }

    /// Returns the IDs in a list, such as the receivers of a pipeline.
    fn listed(user: &'a Node, field: &str) -> Self {
        let list = user.get(field).filter(|list| !list.is_null());
        let is_map = user.is_null() || matches!(user.value, Value::Map(_));
        let is_merged = user.get("<<").is_some() || !is_map;
        let mut names = match list.map(|list| &list.value) {
            None => Self::of([].iter()),
            Some(Value::List(items)) => Self::of(items.iter()),
            Some(Value::Text(_) | Value::Map(_) | Value::Alias) => Self {
                nodes: Vec::new(),
                is_whole: false,
            },
        };
        names.is_whole &= !is_merged;
        names
    }

    fn of(nodes: impl Iterator<Item = &'a Node>) -> Self {
        let mut names = Self {
            nodes: Vec::new(),
            is_whole: true,
        };
        for node in nodes {
            let is_name = |text: &str| text != "<<" && !text.contains('$');
            if node.text().is_some_and(is_name) {
                names.nodes.push(node);
            } else {
                names.is_whole = false;
            }
        }
        names
    }

    fn has(&self, id: &str) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|node| plain(node) == plain_id(id))
    }

    fn texts(&self) -> Vec<String> {
        self.nodes.iter().map(|node| plain(node)).collect()
    }
}

/// Removes the whitespace around both parts of `type/name`, as collectors do.
fn plain_id(id: &str) -> String {
    match id.split_once('/') {
        None => id.trim().to_owned(),
        Some((kind, name)) => format!("{}/{}", kind.trim(), name.trim()),
    }
}

fn plain(node: &Node) -> String {
    plain_id(node.text().unwrap_or_default())
}

/// The component lists of one pipeline.
struct Lists<'a> {
    name: &'a Node,
    receivers: Names<'a>,
    processors: Names<'a>,
    exporters: Names<'a>,
}

impl Lists<'_> {
    fn is_whole(&self) -> bool {
        self.receivers.is_whole && self.processors.is_whole && self.exporters.is_whole
    }

    fn path(&self) -> String {
        format!("service::pipelines::{}", plain(self.name))
    }
}

fn lists_of(pipelines: Option<&Node>) -> Vec<Lists<'_>> {
    let pipelines = pipelines.map(Node::entries).unwrap_or_default();
    pipelines
        .iter()
        .map(|(name, pipeline)| Lists {
            name,
            receivers: Names::listed(pipeline, "receivers"),
            processors: Names::listed(pipeline, "processors"),
            exporters: Names::listed(pipeline, "exporters"),
        })
        .collect()
}

/// Checks the pipelines of a configuration and describes them.
pub(super) fn check(root: &Node, report: &mut Report) {
    let defined = Kind::ALL.map(|kind| Names::defined(root, kind.section()));
    let [_, _, _, connectors, extensions] = &defined;
    let service = root.get("service");
    let pipelines = service.and_then(|service| service.get("pipelines"));
    let is_collector = Kind::ALL
        .iter()
        .any(|kind| root.get(kind.section()).is_some());
    if is_collector && has_no_pipelines(root) {
        let message = "there are no pipelines: collectors that run this do nothing".to_owned();
        let mut found = finding(
            Severity::Warning,
            "no_pipelines",
            message,
            root,
            String::new(),
        );
        // The finding concerns the whole file, so its range is empty.
        (found.place.end_line, found.place.end_column) = (found.place.line, found.place.column);
        report.findings.push(found);
        return;
    }
    let lists = lists_of(pipelines);
    let findings = &mut report.findings;
    for pipeline in &lists {
        check_one(pipeline, &defined, findings);
    }
    let started = service.map(|service| Names::listed(service, "extensions"));
    if let Some(started) = &started {
        let path = "service::extensions".to_owned();
        undefined(
            started,
            &[extensions],
            ("service", Kind::Extension, path),
            findings,
        );
    }
    let is_whole = lists.iter().all(Lists::is_whole)
        && pipelines.is_some_and(|pipelines| matches!(pipelines.value, Value::Map(_)));
    if is_whole {
        one_sided(connectors, &lists, findings);
        unused(&defined, &lists, started.as_ref(), findings);
    }
    report.connectors = connectors.texts();
    report.extensions = started.map(|started| started.texts()).unwrap_or_default();
    report.pipelines = lists
        .iter()
        .map(|pipeline| Pipeline {
            name: plain(pipeline.name),
            receivers: pipeline.receivers.texts(),
            processors: pipeline.processors.texts(),
            exporters: pipeline.exporters.texts(),
        })
        .collect();
}

/// Checks one pipeline.
fn check_one(pipeline: &Lists<'_>, defined: &[Names<'_>; 5], findings: &mut Vec<Finding>) {
    let [receivers, processors, exporters, connectors, _] = defined;
    let user = format!("pipeline {}", plain(pipeline.name));
    for (kind, names, defined) in [
        (
            Kind::Receiver,
            &pipeline.receivers,
            vec![receivers, connectors],
        ),
        (Kind::Processor, &pipeline.processors, vec![processors]),
        (
            Kind::Exporter,
            &pipeline.exporters,
            vec![exporters, connectors],
        ),
    ] {
        let path = format!("{}::{}", pipeline.path(), kind.section());
        undefined(names, &defined, (&user, kind, path), findings);
    }
    open_ends(pipeline, findings);
    order(pipeline, findings);
}

fn finding(
    severity: Severity,
    rule: &'static str,
    message: String,
    at: &Node,
    path: String,
) -> Finding {
    Finding {
        severity,
        rule,
        message,
        place: at.place,
        path,
    }
}

fn has_no_pipelines(root: &Node) -> bool {
    let of = |node: &Node, field: &str| {
        let names = Names::defined(node, field);
        names.is_whole && names.nodes.is_empty()
    };
    let service = root.get("service").filter(|service| !service.is_null());
    match service {
        None => root.get("<<").is_none(),
        Some(service) => matches!(service.value, Value::Map(_)) && of(service, "pipelines"),
    }
}

/// Reports references to undefined components.
fn undefined(
    names: &Names<'_>,
    defined: &[&Names<'_>],
    (user, kind, path): (&str, Kind, String),
    findings: &mut Vec<Finding>,
) {
    if defined.iter().any(|defined| !defined.is_whole) {
        return;
    }
    for node in &names.nodes {
        let id = plain(node);
        let is_own = kind == Kind::Extension && id == SUPERVISOR_EXTENSION;
        if is_own || defined.iter().any(|defined| defined.has(&id)) {
            continue;
        }
        let kind = kind.name();
        let message = format!("{user} names the {kind} {id:?}, which is not defined");
        let found = finding(
            Severity::Error,
            "undefined_component",
            message,
            node,
            path.clone(),
        );
        findings.push(found);
    }
}

/// Reports a pipeline without receivers or exporters.
fn open_ends(pipeline: &Lists<'_>, findings: &mut Vec<Finding>) {
    for (names, kind) in [
        (&pipeline.receivers, Kind::Receiver),
        (&pipeline.exporters, Kind::Exporter),
    ] {
        if names.is_whole && names.nodes.is_empty() {
            let message = format!("pipeline {} has no {}", plain(pipeline.name), kind.name());
            let path = format!("{}::{}", pipeline.path(), kind.section());
            let at = pipeline.name;
            let found = finding(Severity::Error, "incomplete_pipeline", message, at, path);
            findings.push(found);
        }
    }
}

/// Reports a `memory_limiter` that comes after `batch`.
fn order(pipeline: &Lists<'_>, findings: &mut Vec<Finding>) {
    let position = |kind: &str| {
        let mut names = pipeline.processors.nodes.iter();
        names.position(|node| plain(node).split('/').next() == Some(kind))
    };
    if let (Some(batch), Some(limiter)) = (position("batch"), position("memory_limiter"))
        && batch < limiter
    {
        let message = "memory_limiter belongs before batch: it refuses data before it takes memory";
        let path = format!("{}::processors", pipeline.path());
        let at = pipeline.processors.nodes[limiter];
        let message = message.to_owned();
        findings.push(finding(
            Severity::Warning,
            "processor_order",
            message,
            at,
            path,
        ));
    }
}

/// Reports connectors that are used only as an exporter or only as a receiver.
fn one_sided(connectors: &Names<'_>, lists: &[Lists<'_>], findings: &mut Vec<Finding>) {
    for connector in &connectors.nodes {
        let id = plain(connector);
        let takes = lists.iter().any(|pipeline| pipeline.exporters.has(&id));
        let gives = lists.iter().any(|pipeline| pipeline.receivers.has(&id));
        let message = match (takes, gives) {
            (true, false) => format!("connector {id:?} is the receiver of no pipeline"),
            (false, true) => format!("connector {id:?} is the exporter of no pipeline"),
            (true, true) | (false, false) => continue,
        };
        let path = format!("connectors::{id}");
        let rule = "one_sided_connector";
        findings.push(finding(Severity::Error, rule, message, connector, path));
    }
}

/// Reports components that are defined but unused.
fn unused(
    defined: &[Names<'_>; 5],
    lists: &[Lists<'_>],
    started: Option<&Names<'_>>,
    findings: &mut Vec<Finding>,
) {
    let mut used = BTreeSet::new();
    for pipeline in lists {
        used.extend(pipeline.receivers.texts().into_iter().map(|id| (0, id)));
        used.extend(pipeline.processors.texts().into_iter().map(|id| (1, id)));
        used.extend(pipeline.exporters.texts().into_iter().map(|id| (2, id)));
    }
    for (place, (kind, names)) in Kind::ALL.into_iter().zip(defined).enumerate() {
        for node in &names.nodes {
            let id = plain(node);
            let is_used = match kind {
                Kind::Receiver | Kind::Processor | Kind::Exporter => {
                    used.contains(&(place, id.clone()))
                }
                Kind::Connector => [0, 2]
                    .into_iter()
                    .any(|side| used.contains(&(side, id.clone()))),
                Kind::Extension => {
                    let own = id == SUPERVISOR_EXTENSION;
                    own || started.is_some_and(|started| !started.is_whole || started.has(&id))
                }
            };
            if is_used {
                continue;
            }
            let message = match kind {
                Kind::Extension => format!("extension {id:?} is not in service::extensions"),
                Kind::Receiver | Kind::Processor | Kind::Exporter | Kind::Connector => {
                    format!("{} {id:?} is in no pipeline", kind.name())
                }
            };
            let path = format!("{}::{id}", kind.section());
            let rule = "unused_component";
            findings.push(finding(Severity::Warning, rule, message, node, path));
        }
    }
}

#[cfg(test)]
mod tests;
