//! Checks an OpenTelemetry Collector configuration for errors and risky settings.
//!
//! The files are first merged as a collector merges them: in name order with the unnamed file last, each overriding the
//! previous ones.
//!
//! The checks do not expand `${…}`, aliases or merge keys. These can supply components, so whatever depends on them
//! is accepted. A finding is an error only if a collector would reject the configuration.

use std::collections::BTreeSet;

use ampora_proto::config::Files;
use ampora_raft::records::Variables;
pub(crate) use ampora_rest::checks::Severity;

use super::components::{Component, ComponentKind};
use super::tree::{self, SourceRange, YamlNode};
use super::yaml::{self, SyntaxError};
use super::{pipelines, settings, variables};

/// Maximum number of findings in a report.
pub const FINDINGS_MAX: usize = 100;

/// A file of a configuration.
#[derive(Clone, Copy, Debug)]
pub struct SourceFile<'a> {
    /// The file name, which may be empty.
    pub name: &'a str,
    /// The file content.
    pub body: &'a [u8],
}

/// An issue at one location in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The severity of the issue.
    pub severity: Severity,
    /// The stable name of the rule that produced this finding, such as `unused_component`.
    pub rule: &'static str,
    /// A one-sentence description.
    pub message: String,
    /// The location in the source files.
    pub location: SourceRange,
    /// The path of the setting in the collector's notation, such as `service::pipelines::traces`.
    pub path: String,
}

/// A pipeline of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pipeline {
    /// The pipeline ID, such as `traces/2`.
    pub name: String,
    /// The receiver IDs, in source order.
    pub receivers: Vec<String>,
    /// The processor IDs, in execution order.
    pub processors: Vec<String>,
    /// The exporter IDs.
    pub exporters: Vec<String>,
}

impl Pipeline {
    /// Returns the signal type: `traces`, `metrics`, `logs` or `profiles`.
    #[must_use]
    pub fn signal(&self) -> &str {
        let (signal, _) = self.name.split_once('/').unwrap_or((&self.name, ""));
        signal.trim()
    }
}

/// The structure of a configuration and the issues found in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// The findings, ordered by severity and location.
    pub findings: Vec<Finding>,
    /// The pipelines, in source order.
    pub pipelines: Vec<Pipeline>,
    /// The IDs of the connectors that are defined.
    pub connectors: Vec<String>,
    /// The IDs of the extensions that are enabled in `service::extensions`.
    pub extensions: Vec<String>,
    /// The component types that the configuration requires.
    pub required_components: Vec<Component>,
}

/// Checks a configuration. `is_secret` decides from a setting's name and value whether the value is a secret.
#[must_use]
pub fn check(files: &[SourceFile<'_>], is_secret: fn(&str, &str) -> bool) -> CheckReport {
    let mut sorted_files: Vec<(usize, &SourceFile<'_>)> = files.iter().enumerate().collect();
    sorted_files.sort_by_key(|(_, file)| (file.name.is_empty(), file.name));
    let mut report = CheckReport::default();
    let mut merged: Option<YamlNode> = None;
    let mut are_all_files_parsed = true;
    for (file_index, file) in sorted_files {
        let text = match yaml::read(file.body) {
            Ok(summary) => {
                if summary.has_more_documents {
                    report.findings.push(ignored_document_finding(file_index));
                }
                std::str::from_utf8(file.body).ok()
            }
            Err(error) => {
                report.findings.push(invalid_yaml_finding(file_index, error));
                None
            }
        };
        match (text.and_then(|text| tree::read(text, file_index)), &mut merged) {
            (Some(root), Some(merged)) => merged.merge(root),
            (Some(root), None) => merged = Some(root),
            // An empty file adds nothing.
            (None, _) if text.is_some_and(|text| text.trim().is_empty()) => {}
            (None, _) => are_all_files_parsed = false,
        }
    }
    if let Some(root) = merged.filter(|_| are_all_files_parsed) {
        pipelines::check(&root, &mut report);
        settings::check(&root, is_secret, &mut report.findings);
        report.required_components = required_components(&root);
    }
    let findings = &mut report.findings;
    findings.sort_by_key(|finding| {
        let SourceRange { file, line, column, .. } = finding.location;
        (finding.severity.clone(), file, line, column)
    });
    findings.truncate(FINDINGS_MAX);
    report
}

/// Finds references to variables that the group does not define.
pub fn undefined_variables<'a>(
    files: &'a Files,
    group: &'a str,
    values: &'a Variables,
) -> impl Iterator<Item = Finding> + 'a {
    files.iter().enumerate().flat_map(move |(file, source)| {
        let undefined = variables::references(&source.body).filter(|(_, name)| !values.contains_key(*name));
        undefined.map(move |(range, name)| {
            let text_before = String::from_utf8_lossy(&source.body[..range.start]);
            let line = text_before.matches('\n').count() + 1;
            let column = text_before.chars().rev().take_while(|c| *c != '\n').count() + 1;
            Finding {
                severity: Severity::Warning,
                rule: "undefined_variable",
                message: format!("group {group} has no variable {name:?}"),
                location: SourceRange { file, line, column, end_line: line, end_column: column + range.len() },
                path: String::new(),
            }
        })
    })
}

fn invalid_yaml_finding(file: usize, error: SyntaxError) -> Finding {
    let SyntaxError { line, column, message } = error;
    Finding {
        severity: Severity::Error,
        rule: "invalid_yaml",
        message,
        location: SourceRange { file, line, column, end_line: line, end_column: column },
        path: String::new(),
    }
}

fn ignored_document_finding(file: usize) -> Finding {
    Finding {
        severity: Severity::Warning,
        rule: "ignored_document",
        message: "collectors read the first document only and ignore the rest".to_owned(),
        location: SourceRange { file, line: 1, column: 1, end_line: 1, end_column: 1 },
        path: String::new(),
    }
}

/// Returns the types of all defined components. Collectors reject an unknown type even if no pipeline uses the
/// component.
fn required_components(root: &YamlNode) -> Vec<Component> {
    let mut components = Vec::new();
    for kind in ComponentKind::ALL {
        let mut seen = BTreeSet::new();
        let section = root.get(kind.section());
        for (name, _) in section.map(YamlNode::entries).unwrap_or_default() {
            let component = name.text().and_then(|id| Component::from_id(kind, id));
            if let Some(component) = component.filter(|component| seen.insert(component.name.clone())) {
                components.push(component);
            }
        }
    }
    components
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_files(files: &[(&str, &str)]) -> CheckReport {
        let files: Vec<_> = files.iter().map(|(name, text)| SourceFile { name, body: text.as_bytes() }).collect();
        check(&files, |_, _| false)
    }

    const PIPELINES: &str = "\
service:
  pipelines:
    logs/a: {receivers: [otlp], exporters: [debug]}
";

    #[test]
    fn files_are_merged_by_name_and_the_one_without_a_name_comes_last() {
        let parts = "receivers: {otlp: }\nexporters: {debug: , file: }\n";
        let last = "exporters: {file: {path: x}}\nservice: {extensions: [a]}\nextensions: {a: , b: }\n";
        let report = check_files(&[
            ("", last),
            ("b.yaml", PIPELINES),
            ("a.yaml", parts),
            ("c.yaml", "service: {extensions: [b]}"),
        ]);
        assert_eq!(report.extensions, ["b", "a"]);
        assert_eq!(report.pipelines[0].signal(), "logs");
        let rules: Vec<_> = report.findings.iter().map(|finding| finding.rule).collect();
        assert_eq!(rules, ["unused_component"], "{:?}", report.findings);
        assert_eq!(report.findings[0].location.file, 2);
    }

    #[test]
    fn an_invalid_file_is_an_error_and_other_checks_are_skipped() {
        let report = check_files(&[("a", PIPELINES), ("b", "receivers: [\n")]);
        let [finding] = &report.findings[..] else {
            panic!("{report:?}");
        };
        assert_eq!((&finding.severity, finding.rule, finding.location.file), (&Severity::Error, "invalid_yaml", 1));
        assert!(report.pipelines.is_empty());
    }

    #[test]
    fn each_defined_component_type_is_listed_once() {
        let text = "receivers: {otlp: , otlp/2: , '${env:X}': }\nprocessors:\nconnectors: {forward: }\n";
        let components = check_files(&[("", text)]).required_components;
        let names: Vec<_> = components.iter().map(|component| (component.kind.name(), &*component.name)).collect();
        assert_eq!(names, [("receiver".into(), "otlp"), ("connector".into(), "forward")]);
    }
}
