//! Recognizes and checks configurations for the bridge of the Kubernetes operator.
//!
//! Each file is an `OpenTelemetryCollector` resource, with the configuration of one collector in `spec.config`. The
//! bridge takes the namespace and the name of the resource from the name of the file.

use std::collections::BTreeSet;

use ampora_proto::config::{File, Files};

use crate::check::{self, CheckReport, Finding, Severity, SourceFile, Unchecked};
use crate::synopsis::parse_yaml;
use crate::tree::{SourceRange, YamlNode, YamlValue};
use crate::yaml;

/// The label without which the bridge neither changes nor deletes a resource.
const MANAGED_LABEL: &str = "opentelemetry.io/opamp-managed";
/// The label of a resource that the bridge only reports.
const REPORTING_LABEL: &str = "opentelemetry.io/opamp-reporting";

/// Returns whether a document is a collector resource. The bridge does not need its `kind`.
pub(crate) fn is_resource(root: &YamlNode) -> bool {
    match root.get("kind") {
        Some(kind) => kind.text() == Some("OpenTelemetryCollector"),
        None => root.at(&["spec", "config"]).is_some(),
    }
}

/// Returns whether a file name has the form `namespace/name`.
///
/// A name such as `prod/gateway.yaml` is refused: the bridge would create `gateway.yaml`, and delete `gateway`.
#[must_use]
pub fn is_resource_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        !label.is_empty() && label.bytes().all(is_allowed)
    };
    let has_extension = name.rsplit_once('.').is_some_and(|(_, last)| matches!(last, "yaml" | "yml" | "json"));
    let parts = name.split_once('/');
    !has_extension && parts.is_some_and(|(namespace, name)| is_label(namespace) && name.split('.').all(is_label))
}

/// Returns whether a file is a resource that the bridge may change and delete.
#[must_use]
pub fn is_managed(body: &[u8]) -> bool {
    parse_yaml(body).is_some_and(|root| has_managed_labels(&root))
}

fn has_managed_labels(root: &YamlNode) -> bool {
    let label = |key| root.at(&["metadata", "labels", key]);
    let is_reporting =
        label(REPORTING_LABEL).and_then(YamlNode::text).is_some_and(|text| text.eq_ignore_ascii_case("true"));
    label(MANAGED_LABEL).is_some() && !is_reporting
}

/// Checks each file by itself, because each describes another collector. Returns `None` if no file is a resource.
///
/// The report has pipelines only for a single file. It lists no required components, because the available ones depend
/// on each collector's image.
pub(crate) fn check(files: &Files) -> Option<CheckReport> {
    let roots: Vec<_> = files.iter().map(|file| parse_yaml(&file.body).filter(is_resource)).collect();
    roots.iter().flatten().next()?;
    let mut report = CheckReport::default();
    let mut findings = Vec::new();
    let mut unchecked = BTreeSet::new();
    for (index, (file, root)) in files.iter().zip(&roots).enumerate() {
        let mut checked = root.as_ref().and_then(|root| check_config(file, root)).unwrap_or_default();
        for mut finding in check_resource(file, root.as_ref()).into_iter().chain(checked.findings.drain(..)) {
            finding.location.file = index;
            findings.push(finding);
        }
        unchecked.append(&mut checked.unchecked);
        if files.len() == 1 {
            report = checked;
        }
    }
    findings.sort_by_key(|finding| finding.severity.clone());
    check::limit(&mut findings);
    unchecked.remove(&Unchecked::LocalFiles);
    unchecked.insert(Unchecked::Resource);
    Some(CheckReport { findings, unchecked, required_components: Vec::new(), ..report })
}

/// Checks the resource apart from the content of `spec.config`. `root` is `None` if the file is not a resource.
fn check_resource(file: &File, root: Option<&YamlNode>) -> Vec<Finding> {
    let error = |path: &[&str], message: &str| {
        let start = SourceRange::point(0, 1, 1);
        let node = if path.is_empty() { None } else { root.and_then(|root| root.at(path)) };
        Finding {
            severity: Severity::Error,
            rule: "invalid_resource",
            message: message.to_owned(),
            location: node.map_or(start, |node| node.location),
            path: path.join("::"),
        }
    };
    let Some(root) = root else {
        let message =
            "this file is not an OpenTelemetryCollector resource, but others are, so no agent is offered them";
        return vec![error(&[], message)];
    };
    let mut findings = Vec::new();
    if !is_resource_name(&file.name) {
        let message = "this is a resource of the Kubernetes operator, which collectors refuse: use only the part under \
                       spec.config, or name the file NAMESPACE/NAME, without an extension, for the operator's bridge";
        findings.push(Finding { rule: "wrapped_configuration", ..error(&[], message) });
    }
    if !has_managed_labels(root) {
        let message =
            format!("the bridge applies only resources with the label {MANAGED_LABEL} and without {REPORTING_LABEL}");
        findings.push(error(&["metadata", "labels"], &message));
    }
    if root.at(&["spec", "config"]).is_none_or(|config| config.text().is_some()) {
        findings
            .push(error(&["spec", "config"], "the bridge needs spec.config as a map, as in the API version v1beta1"));
    }
    if yaml::read(&file.body).is_ok_and(|summary| summary.has_more_documents) {
        findings.push(error(&[], "the bridge reads only the first document: give each resource a file of its own"));
    }
    findings
}

/// Checks `spec.config` like the file of a collector. Returns `None` if it is not a map.
fn check_config(file: &File, root: &YamlNode) -> Option<CheckReport> {
    let config = root.at(&["spec", "config"]).filter(|config| matches!(config.value, YamlValue::Map(_)))?;
    let text = keep_only(&yaml::decode_text(&file.body).ok()?, config.location);
    if yaml::read(text.as_bytes()).is_err() {
        let finding = Finding {
            severity: Severity::Info,
            rule: "unchecked_resource",
            message: "spec.config is not checked, because it cannot be read without the rest of the file".to_owned(),
            location: config.location,
            path: "spec::config".to_owned(),
        };
        return Some(CheckReport { findings: vec![finding], ..CheckReport::default() });
    }
    let mut report = check::check(&[SourceFile { name: "", body: text.as_bytes() }]);
    // The operator runs its collectors without a supervisor.
    report.findings.retain(|finding| finding.rule != check::EMPTY_SECTION);
    for finding in &mut report.findings {
        finding.path = format!("spec::config::{}", finding.path).trim_end_matches(':').to_owned();
    }
    Some(report)
}

/// Replaces the text before `range` with spaces and drops the text after it, so that the rest keeps its positions.
fn keep_only(text: &str, range: SourceRange) -> String {
    let mut kept = String::new();
    let mut position = (1, 1);
    for character in text.chars() {
        if position >= (range.end_line, range.end_column) {
            break;
        }
        kept.push(if character == '\n' || position >= (range.line, range.column) { character } else { ' ' });
        position = if character == '\n' { (position.0 + 1, 1) } else { (position.0, position.1 + 1) };
    }
    kept
}

#[cfg(test)]
mod tests {
    use crate::files::check_files;
    use crate::synopsis::tests::files;

    const RESOURCE: &str = "\
kind: OpenTelemetryCollector
metadata:
  labels: {opentelemetry.io/opamp-managed: 'true', é: &ids [nop]}
spec:
  config:
    receivers: {nop: }
    exporters: {nop: }
    service:
      pipelines:
        logs: {receivers: [nop], exporters: [nop]}
  mode: deployment
";

    /// Returns the findings as `file:line:column rule`.
    fn findings(named: &[(&str, &str)]) -> Vec<String> {
        let checked = check_files(&files(named));
        assert_eq!(checked.required, []);
        let findings = checked.report.findings.iter();
        findings
            .map(|finding| format!("{}:{}:{} {}", finding.file, finding.line, finding.column, finding.rule))
            .collect()
    }

    #[test]
    fn each_resource_is_checked_by_itself_with_positions_in_its_file() {
        assert_eq!(findings(&[("prod/a", RESOURCE)]), [""; 0]);
        let broken = RESOURCE.replace("exporters: [nop]", "exporters: [nop, lost]");
        let defines_it =
            RESOURCE.replace("exporters: {nop: }", "exporters: {lost: }").replace("[nop]}\n  m", "[lost]}\n  m");
        for text in [broken.clone(), broken.replace('\n', "\r\n"), broken.replace("  mode: deployment\n", "")] {
            assert_eq!(findings(&[("prod/a", &defines_it), ("prod/b", &text)]), ["prod/b:10:51 undefined_component"]);
        }
        let flow = "{metadata: {labels: {opentelemetry.io/opamp-managed: é}}, spec: {config: {receivers: {nop: }, \
                    service: {pipelines: {logs: {receivers: [nop], exporters: [lost]}}}}, mode: a}}";
        assert_eq!(findings(&[("prod/a", flow)]), ["prod/a:1:154 undefined_component"]);
        let report = check_files(&files(&[("prod/a", &broken)])).report;
        assert!(report.findings[0].path.starts_with("spec::config::service::pipelines::logs"), "{report:?}");
        assert_eq!(report.pipelines.len(), 1);
    }

    #[test]
    fn resources_that_the_bridge_would_not_apply_have_findings() {
        assert_eq!(findings(&[("", RESOURCE)]), [":1:1 wrapped_configuration"]);
        assert_eq!(findings(&[("prod/a", RESOURCE), ("prod/b", "a: 1")]), ["prod/b:1:1 invalid_resource"]);
        let (head, _) = RESOURCE.split_once("  config:").unwrap();
        for (text, expected) in [
            (RESOURCE.replace("opamp-managed", "other"), "prod/a:3:11 invalid_resource"),
            (format!("{head}  config: 'receivers: '\n"), "prod/a:5:11 invalid_resource"),
            (format!("{RESOURCE}---\n{RESOURCE}"), "prod/a:1:1 invalid_resource"),
            (RESOURCE.replace("receivers: [nop]", "receivers: *ids"), "prod/a:6:5 unchecked_resource"),
        ] {
            assert_eq!(findings(&[("prod/a", &text)]), [expected], "{text}");
        }
    }
}
