//! Checks an OpenTelemetry Collector configuration for errors and risky settings.
//!
//! The files are first merged as a collector merges them: in name order with the unnamed file last, each overriding the
//! previous ones.
//!
//! A finding is an error only if a collector would refuse to start with the configuration. The value of a reference
//! such as `${env:NAME}` is not known, so whatever depends on it is accepted.

mod advice;
mod connectors;
mod delivery;
mod exposure;
mod extensions;
mod findings;
mod listeners;
mod merge;
pub(crate) mod outline;
mod pipelines;
mod plain_secrets;
mod purpose;
mod references;
mod settings;
mod signals;
mod structure;
mod supervised;
#[cfg(test)]
mod tests;
mod walk;

use std::collections::BTreeSet;

pub(crate) use ampora_api_types::checks::Severity;
use ampora_fleet::records::{FileRules, Variables};
use ampora_proto::config::Files;

use self::findings::Findings;
pub(crate) use self::findings::{limit, limit_by};
pub use self::listeners::INVALID_ADDRESS;
pub(crate) use self::merge::{expand_paths, merge_order, merge_trees};
use self::outline::Outline;
pub(crate) use self::plain_secrets::locate as locate_secrets;
pub(crate) use self::purpose::{FOREIGN_FILE, foreign_file, is_for_collector};
pub use self::settings::{REMOVED_SETTING, SETTING_RULES};
pub(crate) use self::supervised::EMPTY_SECTION;
pub(crate) use self::walk::walk;
use super::components::{Component, ComponentKind};
use super::own_metrics;
use super::template::{self, Problem, Reference, Template, ValueError, ValueKind};
use super::tree::{self, SourceRange, YamlNode, YamlValue};
use super::yaml::{self, SyntaxError};

/// Maximum number of findings in a report. A truncated report keeps at least one finding of each rule that is broken.
pub const FINDINGS_MAX: usize = 100;

/// A file of a configuration.
#[derive(Clone, Copy, Debug)]
pub struct SourceFile<'a> {
    /// The file name, which may be empty.
    pub name: &'a str,
    pub body: &'a [u8],
}

/// An issue at one location in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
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

/// Something that a check did not cover. Its text completes the words "not checked:".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
pub enum Unchecked {
    /// A file could not be read, or no file is meant for a collector.
    #[strum(to_string = "everything except the YAML syntax")]
    Content,
    /// Only the names, types and allowed values in the table of settings are checked, and the most common rules between
    /// settings.
    #[strum(to_string = "most rules between settings, and nested languages such as OTTL")]
    Settings,
    /// The signals of the components that the check does not know.
    #[strum(to_string = "which signals the less common components support")]
    Signals,
    /// The components were not compared with those of any agent.
    #[strum(to_string = "whether the agents have these components")]
    Components,
    /// The components were compared with those of the agents that report theirs.
    #[strum(to_string = "whether agents that do not report their components have these")]
    UnreportedComponents,
    /// The settings of the components that are not in the table of settings.
    #[strum(to_string = "the settings of the less common components")]
    ComponentsWithoutSchema,
    /// The files contain references such as `${env:NAME}`.
    #[strum(to_string = "the values of variables and other references")]
    References,
    /// The files that a supervisor merges into the configuration.
    #[strum(to_string = "local files that a supervisor adds")]
    LocalFiles,
    /// The fields of a resource of the Kubernetes operator, apart from its labels and `spec.config`.
    #[strum(to_string = "the other fields of the resources")]
    Resource,
    /// A draft was merged in only some of the combinations in which it is used.
    #[strum(to_string = "further combinations of parts")]
    Combinations,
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
    /// The aspects that this check did not cover.
    pub unchecked: BTreeSet<Unchecked>,
}

/// Checks a configuration.
#[must_use]
pub fn check(files: &[SourceFile<'_>]) -> CheckReport {
    let mut findings = Findings::default();
    let mut report = match read_merged(files, &mut findings, read_file) {
        Some(root) => check_merged(&root, &mut findings),
        None => CheckReport { unchecked: [Unchecked::Content].into(), ..CheckReport::default() },
    };
    report.findings = findings.into_vec();
    let order = |finding: &Finding| {
        let SourceRange { file, line, column, .. } = finding.location;
        (finding.severity.clone(), file, line, column, finding.message.clone())
    };
    report.findings.sort_by_cached_key(order);
    // A value that several aliases repeat is reported once.
    report.findings.dedup_by_key(|finding| order(finding));
    limit(&mut report.findings);
    report
}

/// Returns the configuration that a collector gets from the files, if any of them has content for a collector.
pub(crate) fn merged(files: &[SourceFile<'_>]) -> Option<YamlNode> {
    // This function discards the findings, so it skips the costly search for secrets.
    read_merged(files, &mut Findings::default(), |body, index, _| {
        crate::files::tree_of_body(body, index).ok().map(expand_paths)
    })
    .filter(|root| !root.entries().is_empty())
}

/// Merges the files that are meant for a collector. Returns `None` if a file cannot be read, or if the files have
/// content but none is meant for a collector.
fn read_merged(
    files: &[SourceFile<'_>],
    findings: &mut Findings,
    read: fn(&[u8], usize, &mut Findings) -> Option<YamlNode>,
) -> Option<YamlNode> {
    let mut sorted_files: Vec<(usize, &SourceFile<'_>)> = files.iter().enumerate().collect();
    sorted_files.sort_by_key(|(_, file)| merge_order(file.name));
    let mut merged: Option<YamlNode> = None;
    let mut has_unread_file = false;
    let mut has_foreign_file = false;
    for (file_index, file) in sorted_files {
        match read(file.body, file_index, findings) {
            None => has_unread_file = true,
            Some(root) if root.entries().is_empty() => {}
            Some(root) if !purpose::check(&root, findings) => has_foreign_file = true,
            Some(root) => {
                supervised::check(&root, findings);
                match &mut merged {
                    Some(merged) => merge::merge(merged, root),
                    None => merged = Some(root),
                }
            }
        }
    }
    if has_unread_file {
        return None;
    }
    merged.or_else(|| (!has_foreign_file).then(empty_root))
}

/// Parses a file, and reports problems of its syntax and its secrets.
fn read_file(body: &[u8], file: usize, findings: &mut Findings) -> Option<YamlNode> {
    let summary = match yaml::read(body) {
        Ok(summary) => summary,
        Err(SyntaxError { line, column, message }) => {
            findings.error("invalid_yaml", SourceRange::point(file, line, column), &[], message);
            return None;
        }
    };
    let text = yaml::decode_text(body).ok()?;
    if summary.has_more_documents
        && let Some(line) = first_ignored_line(&text)
    {
        let message = "collectors read the first document only and ignore the rest";
        findings.warning("ignored_document", SourceRange::point(file, line, 1), &[], message);
    }
    let root = tree::read(&text, file);
    if let Some(root) = &root {
        plain_secrets::check(&text, root, findings);
    }
    // A file with only comments has no document.
    root.map(merge::expand_paths).or_else(|| (!summary.has_content).then(empty_root))
}

/// Returns the number of the line on which the content after the first document begins, or 1 if no marker precedes
/// it. Returns `None` if only markers and comments follow the first document.
fn first_ignored_line(text: &str) -> Option<usize> {
    let lines = (1..).zip(text.lines().map(|line| line.split('#').next().unwrap_or(line).trim_end()));
    let is_marker = |(_, line): &(usize, &str)| line.starts_with("---") || *line == "...";
    let is_content = |(_, line): &(usize, &str)| !["", "---", "..."].contains(line) && !line.starts_with('%');
    let mut rest = lines.skip_while(|line| !is_content(line)).skip(1).skip_while(|line| !is_marker(line)).peekable();
    if rest.peek().is_none() { Some(1) } else { rest.find(is_content).map(|(number, _)| number) }
}

pub(crate) fn empty_root() -> YamlNode {
    YamlNode { value: YamlValue::Map(Vec::new()), location: SourceRange::point(0, 1, 1), is_plain: false, tag: None }
}

/// Applies the rules to the merged files, and describes their structure.
fn check_merged(root: &YamlNode, findings: &mut Findings) -> CheckReport {
    let outline = Outline::of(root);
    let mut unchecked = BTreeSet::from([Unchecked::Settings, Unchecked::Components, Unchecked::LocalFiles]);
    structure::check(root, findings);
    references::check(root, findings, &mut unchecked);
    settings::check(root, &outline, findings, &mut unchecked);
    pipelines::check(root, &outline, findings);
    connectors::check(&outline, findings);
    signals::check(&outline, findings, &mut unchecked);
    extensions::check(&outline, findings);
    exposure::check(&outline, findings);
    listeners::check(root, &outline, findings);
    delivery::check(&outline, findings);
    if let Some((location, text)) = own_metrics::locate_obstacle_message(root) {
        findings.info("own_metrics", location, &own_metrics::PATH, format!("in a group with flow, {text}"));
    }
    let pipelines = outline.pipelines.iter().map(|pipeline| Pipeline {
        name: pipeline.id.text.clone(),
        receivers: pipeline.receivers.to_strings(),
        processors: pipeline.processors.to_strings(),
        exporters: pipeline.exporters.to_strings(),
    });
    CheckReport {
        findings: Vec::new(),
        pipelines: pipelines.collect(),
        connectors: outline.defined(ComponentKind::Connector).to_strings(),
        extensions: outline.enabled_extensions.to_strings(),
        required_components: required_components(&outline),
        unchecked,
    }
}

/// Finds the first `${ampora:…}` that no value can fill. A syntax error is left to the other rules.
pub(crate) fn unfillable_reference(files: &Files) -> Option<Finding> {
    let error = Template::new(files, FileRules::First).err();
    let ValueError { place, problem } = error.filter(|error| error.problem != Problem::Unreadable)?;
    Some(Finding {
        severity: Severity::Error,
        rule: "invalid_reference",
        message: problem.to_string(),
        location: SourceRange::point(files.iter().position(|file| file.name == place.file)?, place.line, 1),
        path: String::new(),
    })
}

/// Finds references to variables that the group does not define.
pub fn undefined_variables<'a>(
    files: &'a Files,
    group: &'a str,
    values: &'a Variables,
) -> impl Iterator<Item = Finding> + 'a {
    find_undefined(files, ValueKind::Variable, "undefined_variable", move |name| {
        (!values.contains_key(name)).then(|| format!("group {group} has no variable {name:?}"))
    })
}

/// Finds references to secrets that do not exist.
pub fn undefined_secrets(files: &Files, exists: impl Fn(&str) -> bool) -> impl Iterator<Item = Finding> {
    find_undefined(files, ValueKind::Secret, "undefined_secret", move |name| {
        (!exists(name)).then(|| format!("there is no secret {name:?}"))
    })
}

/// Returns a finding for each reference of this kind that has no default. `message_if_undefined` gets the name in the
/// reference, and returns `None` if that name is defined.
fn find_undefined(
    files: &Files,
    kind: ValueKind,
    rule: &'static str,
    message_if_undefined: impl Fn(&str) -> Option<String>,
) -> impl Iterator<Item = Finding> {
    template::references(files)
        .into_iter()
        .filter(move |reference| reference.kind == kind && !reference.has_default)
        .filter_map(move |Reference { name, place, columns, .. }| {
            let file = files.iter().position(|file| file.name == place.file).unwrap_or_default();
            Some(Finding {
                severity: Severity::Warning,
                rule,
                message: message_if_undefined(&name)?,
                location: SourceRange {
                    end_column: columns.end,
                    ..SourceRange::point(file, place.line, columns.start)
                },
                path: String::new(),
            })
        })
}

/// Returns the types of all defined components. Collectors reject an unknown type even if no pipeline uses the
/// component.
fn required_components(outline: &Outline<'_>) -> Vec<Component> {
    let mut components = Vec::new();
    for kind in ComponentKind::ALL {
        let mut seen = BTreeSet::new();
        let types = outline.defined(kind).ids.iter().filter_map(|id| Component::from_id(kind, &id.text));
        components.extend(types.filter(|component| seen.insert(component.name.clone())));
    }
    components
}
