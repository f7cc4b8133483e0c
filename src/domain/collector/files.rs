//! Checks the files of a version, each in the format that its content type names, and reports the result as the REST
//! API does.

use std::collections::BTreeSet;

use ampora_api_types::checks::{CheckedConfiguration, Finding, Pipeline};
use ampora_proto::config::{File, Files};
use serde_json::Value;

use crate::bridge;
use crate::check::{self, CheckReport, SourceFile, Unchecked};
use crate::components::Component;
use crate::tree::{self, YamlNode};
use crate::yaml::{self, SyntaxError};

/// The rules that only a complete configuration has to meet.
const COMPLETENESS_RULES: [&str; 7] = [
    "incomplete_pipeline",
    "missing_extension",
    "missing_setting",
    "no_pipelines",
    "one_sided_connector",
    "undefined_component",
    "unused_component",
];

/// The format of a file, derived from its content type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileFormat {
    Yaml,
    Json,
    Other,
}

impl FileFormat {
    /// Returns the format of a content type; `Other` if it is empty or unknown.
    fn of(content_type: &str) -> FileFormat {
        let media = content_type.split(';').next().unwrap_or_default();
        match &*media.trim().to_ascii_lowercase() {
            "text/yaml" | "application/yaml" | "application/x-yaml" | "text/x-yaml" => FileFormat::Yaml,
            "application/json" | "text/json" => FileFormat::Json,
            media if media.ends_with("+yaml") => FileFormat::Yaml,
            media if media.ends_with("+json") => FileFormat::Json,
            _ => FileFormat::Other,
        }
    }
}

/// The result of [`check_files`].
#[derive(Debug)]
pub struct CheckedFiles {
    /// The structure and the findings. The fields that concern agents are empty.
    pub report: CheckedConfiguration,
    /// The component types that a collector needs to run the files.
    pub required: Vec<Component>,
    /// The aspects that were not checked. `report.not_checked` has the same as text.
    pub unchecked: BTreeSet<Unchecked>,
}

/// A file that is not valid in its format.
#[derive(Debug)]
pub struct UnreadableFile {
    /// Whether the format is YAML rather than JSON.
    pub is_yaml: bool,
    /// The first error.
    pub error: SyntaxError,
}

/// Checks the YAML files of a version, merged as a collector would receive them. Resources for the operator's bridge
/// are checked one by one.
pub fn check_files(files: &Files) -> CheckedFiles {
    let mut found = bridge::check(files).unwrap_or_else(|| check_as_collector(files));
    found.findings.splice(..0, check::unfillable_reference(files));
    check::limit(&mut found.findings);
    let pipelines = found.pipelines.into_iter().map(|pipeline| Pipeline {
        signal: pipeline.signal().to_owned(),
        exporters: pipeline.exporters,
        name: pipeline.name,
        processors: pipeline.processors,
        receivers: pipeline.receivers,
    });
    let report = CheckedConfiguration {
        connectors: found.connectors,
        extensions: found.extensions,
        findings: found.findings.into_iter().map(|finding| describe_finding(files, finding)).collect(),
        not_checked: found.unchecked.iter().map(Unchecked::to_string).collect(),
        pipelines: pipelines.collect(),
        ..CheckedConfiguration::default()
    };
    CheckedFiles { report, required: found.required_components, unchecked: found.unchecked }
}

/// Shortens a list to [`check::FINDINGS_MAX`] findings, errors first. Each rule keeps at least one.
pub fn limit_findings(findings: &mut Vec<Finding>) {
    if findings.len() > check::FINDINGS_MAX {
        findings.sort_by_key(|finding| finding.severity.clone());
        check::limit_by(findings, |finding| (finding.severity.clone(), finding.rule.clone()));
    }
}

/// Returns `true` if a finding stays valid when the files are merged with others.
///
/// A merge can resolve some findings, such as a component that is not defined or not used.
pub fn is_valid_after_merge(finding: &Finding) -> bool {
    !COMPLETENESS_RULES.contains(&&*finding.rule)
}

/// Checks the files as those of one collector.
fn check_as_collector(files: &Files) -> CheckReport {
    let is_merged: Vec<_> = files.iter().map(is_checked_as_yaml).collect();
    let sources = files.iter().zip(&is_merged);
    let sources = sources
        .map(|(file, &is_merged)| SourceFile { name: &file.name, body: if is_merged { &file.body } else { &[] } });
    let mut found = check::check(&sources.collect::<Vec<_>>());
    if found.required_components.is_empty() && found.pipelines.is_empty() && !files.iter().any(is_yaml) {
        // The content types already say that the files are meant for another kind of agent.
        found.findings.retain(|finding| ![check::FOREIGN_FILE, "no_pipelines"].contains(&finding.rule));
        found.unchecked = [Unchecked::Content].into();
    } else {
        let skipped = is_merged.iter().enumerate().filter(|(_, is_merged)| !**is_merged);
        found.findings.extend(skipped.map(|(index, _)| check::foreign_file(index)));
        found.findings.sort_by_key(|finding| finding.severity.clone());
        check::limit(&mut found.findings);
    }
    found
}

fn is_yaml(file: &File) -> bool {
    FileFormat::of(&file.content_type) == FileFormat::Yaml
}

/// Returns whether a file may be meant for a supervisor, which reads every file as YAML, whatever its content type.
pub(crate) fn is_checked_as_yaml(file: &File) -> bool {
    // Some JSON is not YAML to a collector, such as the escape `\/`.
    let has_pipelines = |json: Value| json.pointer("/service/pipelines").is_some();
    is_yaml(file) || yaml::read(&file.body).is_ok() || serde_json::from_slice(&file.body).is_ok_and(has_pipelines)
}

/// Parses a file as a collector does. `index` is recorded in positions.
///
/// # Errors
/// Returns the line from which the file cannot be read.
pub(crate) fn tree(file: &File, index: usize) -> Result<YamlNode, usize> {
    written_tree(file, index).map(check::expand_paths)
}

/// Like [`tree()`], but keys of the form `a::b` stay as they are written.
pub(crate) fn written_tree(file: &File, index: usize) -> Result<YamlNode, usize> {
    tree_of_body(&file.body, index)
}

/// Like [`written_tree`], for the content of a file.
pub(crate) fn tree_of_body(body: &[u8], index: usize) -> Result<YamlNode, usize> {
    let summary = yaml::read(body).map_err(|error| error.line)?;
    let root = tree::read(&yaml::decode_text(body).map_err(|error| error.line)?, index);
    // A file with only comments has no document.
    root.or_else(|| (!summary.has_content).then(check::empty_root)).ok_or(1)
}

/// Converts a finding of the checker into its API representation. Looks up the file name in `files`, and redacts
/// the message.
pub fn describe_finding(files: &Files, found: check::Finding) -> Finding {
    let location = found.location;
    let file = files.iter().nth(location.file);
    Finding {
        column: location.column,
        end_column: location.end_column,
        end_line: location.end_line,
        file: file.map_or_else(String::new, |file| file.name.clone()),
        line: location.line,
        message: ampora_redact::text(&found.message).into_owned(),
        path: found.path,
        rule: found.rule.to_owned(),
        severity: found.severity,
    }
}

/// Parses a file according to its format, and returns whether it has content.
///
/// # Errors
/// Fails if a YAML or JSON file has a syntax error.
pub fn parses_with_content(file: &File) -> Result<bool, UnreadableFile> {
    match FileFormat::of(&file.content_type) {
        FileFormat::Yaml => {
            let parsed = yaml::read(&file.body);
            let parsed = parsed.map_err(|error| UnreadableFile { is_yaml: true, error })?;
            Ok(parsed.has_content)
        }
        FileFormat::Json => {
            let value = serde_json::from_slice::<Value>(&file.body);
            let value = value.map_err(|error| UnreadableFile { is_yaml: false, error: json_error(&error) })?;
            Ok(has_content(&value))
        }
        // A file with only comments or `null` counts as empty in any format.
        FileFormat::Other => Ok(yaml::read(&file.body).map_or(true, |parsed| parsed.has_content)),
    }
}

fn has_content(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}

fn json_error(error: &serde_json::Error) -> SyntaxError {
    let line = error.line();
    let column = error.column();
    // The message from `serde_json` ends with the position, which is reported separately.
    let suffix = format!(" at line {line} column {column}");
    SyntaxError { line, column, message: error.to_string().replacen(&suffix, "", 1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(files: &[(&str, &'static str)]) -> Vec<String> {
        let files = files.iter().map(|&(name, body)| File {
            name: name.to_owned(),
            content_type: crate::content_type(name, true).to_owned(),
            body: body.into(),
        });
        let report = check_files(&Files::new(files.collect()).unwrap()).report;
        report.findings.into_iter().map(|finding| format!("{} {}", finding.rule, finding.file)).collect()
    }

    #[test]
    fn a_file_of_another_format_is_reported_only_beside_files_for_a_collector() {
        let collector =
            "{receivers: {a: }, exporters: {b: }, service: {pipelines: {logs: {receivers: [a], exporters: [b]}}}}";
        for other in [("config.alloy", "logging { level = \"info\" }"), ("sdk.json", r#"{"sampling_rate": 1}"#)] {
            assert!(rules(&[other]).is_empty(), "{other:?}");
            assert_eq!(rules(&[("a.yaml", collector), other]), [format!("foreign_file {}", other.0)]);
        }
    }

    #[test]
    fn references_are_reported_only_if_they_cannot_be_filled() {
        let text = "\
receivers: {a: {port: ${ampora:label.port:-1}, pattern: '${ampora:v:-^a{2}$}'}}
exporters:
  b:
    endpoint: https://ada:${ampora:secret.word}@${ampora:label.k8s.io/zone}.example
    password: ${ampora:label.k8s.io/word}
    headers: {Authorization: Bearer ${ampora:secret.token}, api-key: '${ampora:secret.key}'}
service: {pipelines: {logs: {receivers: [a], exporters: [b, ${ampora:more:-b}]}}}
";
        assert_eq!(rules(&[("a", text)]), [""; 0]);
        assert_eq!(rules(&[("a", "exporters: {b: {a: '${env:${ampora:label.a}}'}}")])[0], "invalid_reference a");
    }

    #[test]
    fn many_findings_of_one_rule_hide_no_other_rule() {
        let undefined: Vec<_> = (0..150).map(|number| format!("r{number}")).collect();
        let text = format!(
            "service: {{pipelines: {{logs: {{receivers: [{}], exporters: [debug]}}}}}}\n\
             exporters: {{debug: {{no_such_setting: 1}}}}\n\
             no_such_section: 1\n",
            undefined.join(", ")
        );
        let files = Files::new(vec![File { body: text.into(), ..File::default() }]).unwrap();
        let mut findings = check_files(&files).report.findings;
        assert_eq!(findings.len(), check::FINDINGS_MAX);
        findings.retain(is_valid_after_merge);
        assert!(findings.iter().any(|finding| finding.severity == check::Severity::Error), "a part is refused");
        assert!(findings.iter().any(|finding| check::SETTING_RULES.contains(&&*finding.rule)), "{findings:?}");
    }

    #[test]
    fn a_part_need_not_be_complete() {
        let rules = |text: &'static str| -> Vec<_> {
            let files = Files::new(vec![File { body: text.into(), ..File::default() }]).unwrap();
            check_files(&files)
                .report
                .findings
                .into_iter()
                .filter(is_valid_after_merge)
                .map(|finding| finding.rule)
                .collect()
        };
        for part in [
            "exporters: {a: }",
            "exporters: {otlp: {timeout: 1s}}\nservice: {pipelines: {logs: {exporters: [otlp]}}}",
            "exporters: {a: {auth: {authenticator: b}}, c: }\nservice: {pipelines: {logs: {exporters: [a, d]}}}",
            "connectors: {count: }\nservice: {pipelines: {logs: {exporters: [count]}}}",
        ] {
            assert_eq!(rules(part), [""; 0], "{part}");
        }
        assert_eq!(rules("service: {pipelines: {logs: {exporter: [a]}}}"), ["unknown_key"]);
    }

    #[test]
    fn json_for_a_collector_must_also_be_yaml() {
        assert_eq!(rules(&[("a.json", r#"{"service": {"pipelines": {"logs\/a": {}}}}"#)]), ["invalid_yaml a.json"]);
        assert!(rules(&[("a.json", r#"{"path": "a\/b"}"#)]).is_empty());
    }
}
