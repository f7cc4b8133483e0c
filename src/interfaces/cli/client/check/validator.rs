//! `ampora configs check --collector`: shows which groups and lines a collector refuses, and what Ampora's own check
//! finds.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use ampora_api_types::checks::{Finding, Severity};
use ampora_api_types::groups::{Group, LIST_COMBINATIONS, LIST_GROUPS, SHOW_GROUP};
use ampora_collector::check::Unchecked;
use ampora_collector::files::check_files;
use ampora_collector::parts::{Merged, Origin};
use ampora_collector::template::Place;
use ampora_collector::validation::Validation;
use ampora_text::counted;
use ampora_time::WallTime;
use serde::Serialize;

use super::in_use::{LayerFiles, merge};
use super::program::Program;
use super::{CollectorArgs, InputFile, finding_text};
use crate::args::ConnectionArgs;
use crate::client::cells::cell;
use crate::client::http::Client;
use crate::client::output::{Output, ProgressLine, Renderers};
use crate::client::text::{escape, table};
use crate::client::{build_runtime, output_settings, with_node};
use crate::{CliError, ProcessContext};

/// The name of the rule by which Ampora's own check reports a file that a collector cannot parse.
const INVALID_YAML: &str = "invalid_yaml";

/// The name of the rule that reports a secret in plain text. It also matches a secret that a variable has filled in.
const PLAIN_SECRET: &str = "plain_secret";

/// The result of the collector's `validate` for a set of files. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum RunOutcome {
    Accepted,
    /// The files are not a collector's configuration.
    Skipped,
    /// Every error may be due to a value or a file that only the agent's host has.
    Undecided,
    Refused,
}

#[derive(Serialize)]
struct Report {
    /// The name and version of the collector.
    collector: String,
    items: Vec<Item>,
    not_checked: BTreeSet<String>,
}

/// The result for one set of files.
#[derive(Serialize)]
struct Item {
    group: Option<String>,
    configuration: String,
    verdict: RunOutcome,
    findings: Vec<SourceFinding>,
    /// The errors and warnings of Ampora's own check. They do not change the verdict.
    own_findings: Vec<SourceFinding>,
}

/// A finding whose position refers to the input file instead of the merged one.
#[derive(Serialize)]
struct SourceFinding {
    /// The configuration or part that has the line.
    source: Arc<str>,
    #[serde(flatten)]
    finding: Finding,
    /// The finding formatted for a terminal, with the source line quoted and its secrets masked.
    #[serde(skip)]
    text: String,
}

/// Runs a collector's `validate` on one configuration after another, and collects the results.
struct Validator {
    program: Program,
    /// The names of the variables in `--env`.
    environment: BTreeSet<String>,
    report: Report,
}

const REPORT: Renderers<Report> = Renderers {
    text: |report, _| report_text(report),
    names: |report| {
        let refused = report.items.iter().filter(|item| item.verdict == RunOutcome::Refused);
        let names: BTreeSet<_> = refused.map(|item| item.group.as_ref().unwrap_or(&item.configuration)).collect();
        names.into_iter().cloned().collect()
    },
};

/// Tries the files or groups of `args` with the collector at `path`, and prints the result.
///
/// # Errors
/// Fails if the collector cannot be run, a request fails, or a configuration is refused or has errors.
pub(super) fn run(
    path: PathBuf,
    args: CollectorArgs,
    connection: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    let environment = args.host.environment.iter().map(|(name, _)| name.clone()).collect();
    let program = Program::new(path, args.host, process);
    let output = output_settings(&connection, process);
    if args.files.is_empty() == (args.group.is_none() && !args.all_groups) {
        return Err(CliError::Usage("--collector needs one of FILE, --group and --all-groups"));
    }
    if !args.files.is_empty() {
        let sources = LayerFiles::local(&args.files, &args.parts)?;
        let sources: Vec<_> = sources.iter().collect();
        merge(&sources).map_err(|error| CliError::Failed(error.to_string()))?;
        return build_runtime()?.block_on(async {
            let mut validator = Validator::start(program, environment).await?;
            validator.add(None, &sources).await?;
            validator.finish(output)
        });
    }
    with_node(connection, process, async |context| {
        let mut validator = Validator::start(program, environment).await?;
        let groups = match &args.group {
            Some(name) => vec![context.client.call(SHOW_GROUP.at([name])).await?.body],
            None => context.client.list(LIST_GROUPS.call(), None).await?.body.items,
        };
        let progress = ProgressLine::new(&output);
        for group in &groups {
            progress.update(&format!("checking {}", cell(&group.name)));
            validator.add_group(&context.client, group).await?;
        }
        drop(progress);
        validator.finish(output)
    })
}

impl SourceFinding {
    /// Maps a finding in the merged files back to its input file. The source line is quoted only if `is_located` is
    /// set.
    fn new(mut finding: Finding, origin: Origin, is_located: bool, sources: &[&LayerFiles]) -> Self {
        let mut files =
            sources.iter().filter(|source| *source.name == *origin.source).flat_map(|source| &source.written);
        let quoted = files.find(|file| *file.name == *origin.file).map(InputFile::masked);
        if sources.len() > 1 {
            // The merge keeps only the origin of each line, so the whole line is marked.
            let line = quoted.as_ref().and_then(|file| file.text.lines().nth(origin.line.saturating_sub(1)));
            let line = line.unwrap_or_default().trim_end();
            finding.column = line.chars().take_while(|letter| letter.is_whitespace()).count() + 1;
            finding.end_column = line.chars().count() + 1;
            finding.file = origin.file.to_string();
            finding.line = origin.line;
            finding.end_line = origin.line;
        }
        let quoted = if is_located { quoted } else { None };
        Self { source: origin.source, text: finding_text(&finding, quoted.as_slice()), finding }
    }
}

impl Validator {
    async fn start(program: Program, environment: BTreeSet<String>) -> Result<Self, CliError> {
        let not_checked = [Unchecked::LocalFiles.to_string(), "whether the components start".to_owned()].into();
        let report = Report { collector: program.version().await?, items: Vec::new(), not_checked };
        Ok(Self { program, environment, report })
    }

    /// Tries each combination of parts that the members of a group have.
    async fn add_group(&mut self, client: &Client, group: &Group) -> Result<(), CliError> {
        let list = client.call(LIST_COMBINATIONS.at([&*group.name])).await?.body;
        if list.truncated {
            self.report.not_checked.insert(format!("some combinations of {}, which has too many", group.name));
        }
        if group.parts.iter().any(|part| part.selector.is_some()) {
            self.report.not_checked.insert("combinations of parts that no member has".to_owned());
        }
        let sources = LayerFiles::all_of(client, &list).await?;
        for indices in &list.combinations {
            let combination: Vec<_> = indices.iter().filter_map(|index| sources.get(*index)).collect();
            self.add(Some(&group.name), &combination).await?;
        }
        Ok(())
    }

    /// Tries a configuration with the parts that follow it.
    async fn add(&mut self, group: Option<&str>, sources: &[&LayerFiles]) -> Result<(), CliError> {
        let configuration = sources.iter().map(|source| &*source.name).collect::<Vec<_>>().join("+");
        let merged = match merge(sources) {
            Ok(merged) => merged,
            Err(reason) => {
                self.report.not_checked.insert(format!("{configuration}, which no agent can get: {reason}"));
                return Ok(());
            }
        };
        // `Validation` handles only files that parse, so take syntax errors from Ampora's own check.
        let (mut findings, own): (Vec<_>, _) =
            check_files(&merged.files).report.findings.into_iter().partition(|finding| finding.rule == INVALID_YAML);
        let mut verdict = RunOutcome::Accepted;
        for validation in Validation::all(&merged.files, &self.environment) {
            let Some(mut validation) = validation else {
                verdict = RunOutcome::Skipped;
                continue;
            };
            while let Some(document) = validation.next_document()
                && let Some(output) = self.program.validate(&document).await?
            {
                validation.refused(&output);
            }
            let outcome = validation.finish();
            if outcome.has_stand_ins {
                let limit = "the values of references, which got the stand-in 1; --env NAME=VALUE sets a variable";
                self.report.not_checked.insert(limit.to_owned());
            }
            findings.extend(outcome.findings);
        }
        let verdict = findings.iter().fold(verdict, |worst, finding| {
            worst.max(if finding.severity == Severity::Error { RunOutcome::Refused } else { RunOutcome::Undecided })
        });
        let findings = findings.into_iter().map(|finding| {
            let origin = origin(&merged, &finding);
            let is_located = !finding.path.is_empty() || finding.rule == INVALID_YAML;
            SourceFinding::new(finding, origin, is_located, sources)
        });
        let findings = findings.collect();
        let own_findings = own_findings(own, &merged, sources);
        let group = group.map(str::to_owned);
        self.report.items.push(Item { group, configuration, verdict, findings, own_findings });
        Ok(())
    }

    fn finish(self, output: Output) -> Result<(), CliError> {
        let refused = self.report.items.iter().filter(|item| item.verdict == RunOutcome::Refused).count();
        let has_errors = |item: &&Item| item.own_findings.iter().any(|own| own.finding.severity == Severity::Error);
        let faulty = self.report.items.iter().filter(has_errors).count();
        output.show(&self.report.into(), REPORT, WallTime::ZERO)?;
        let count = |count: usize| counted(count, "configuration", "configurations");
        match (refused, faulty) {
            (0, 0) => Ok(()),
            (0, _) => Err(CliError::Failed(format!("Ampora's own check finds errors in {}", count(faulty)))),
            (_, _) => Err(CliError::Failed(format!("the collector refuses {}", count(refused)))),
        }
    }
}

fn origin(merged: &Merged, finding: &Finding) -> Origin {
    merged.origin(&Place { file: finding.file.clone(), line: finding.line })
}

/// Returns the errors and warnings of the check, followed by those of the merge.
fn own_findings(checked: Vec<Finding>, merged: &Merged, sources: &[&LayerFiles]) -> Vec<SourceFinding> {
    let checked = checked
        .into_iter()
        .filter(|finding| finding.severity != Severity::Info)
        .map(|finding| (origin(merged, &finding), finding));
    let all = checked.chain(merged.locate(Vec::new()).into_iter().map(|located| (located.origin, located.finding)));
    let all = all.filter(|(origin, finding)| finding.rule != PLAIN_SECRET || !has_reference(origin, sources));
    all.map(|(origin, finding)| SourceFinding::new(finding, origin, true, sources)).collect()
}

/// Returns `true` if a line, as it was written, refers to a variable or a secret.
fn has_reference(origin: &Origin, sources: &[&LayerFiles]) -> bool {
    let mut files = sources.iter().filter(|source| *source.name == *origin.source).flat_map(|source| &source.written);
    let file = files.find(|file| *file.name == *origin.file);
    let line = file.and_then(|file| file.text.lines().nth(origin.line.saturating_sub(1)));
    line.is_some_and(|line| line.contains("${ampora:"))
}

fn report_text(report: &Report) -> String {
    let mut text = format!("{}\n\n", cell(&report.collector));
    for item in report.items.iter().filter(|item| !item.findings.is_empty() || !item.own_findings.is_empty()) {
        text.extend(item.group.iter().map(|group| format!("group {}, {}:\n", cell(group), cell(&item.configuration))));
        text.extend(item.findings.iter().map(|finding| &*finding.text));
        if !item.own_findings.is_empty() {
            text.push_str("Ampora's own check finds:\n");
            text.extend(item.own_findings.iter().map(|finding| &*finding.text));
        }
    }
    let rows = report.items.iter().map(|item| {
        let result = match item.verdict {
            RunOutcome::Accepted => "accepted",
            RunOutcome::Skipped => "skipped: not a collector's configuration",
            RunOutcome::Undecided => "undecided: depends on the host",
            RunOutcome::Refused => "refused",
        };
        vec![cell(item.group.as_deref().unwrap_or("-")), cell(&item.configuration), result.to_owned()]
    });
    text.push_str(&table(&["GROUP", "CONFIGURATION", "RESULT"], rows.collect(), "no configuration is in use"));
    text.push('\n');
    text.extend(report.not_checked.iter().map(|limit| format!("not checked: {}\n", escape(limit))));
    text
}

#[cfg(test)]
mod tests {
    use ampora_proto::config::{File, Files};

    use super::*;

    #[test]
    fn a_secret_is_reported_unless_it_comes_from_a_variable() {
        let with_password = |value: &str| format!("exporters:\n  kafka:\n    password: {value}\n");
        for (written, is_reported) in [("hunter22hunter22", true), ("${ampora:word}", false)] {
            let rendered = File { body: with_password("hunter22hunter22").into(), ..File::default() };
            let source = LayerFiles {
                name: "edge@1".to_owned(),
                written: vec![InputFile {
                    path: "edge.yaml".to_owned(),
                    name: String::new(),
                    text: with_password(written),
                }],
                rendered: Files::new(vec![rendered]).unwrap(),
                overrides: false,
            };
            let merged = merge(&[&source]).unwrap_or_else(|reason| panic!("{reason}"));
            let found = own_findings(check_files(&merged.files).report.findings, &merged, &[&source]);
            assert_eq!(found.iter().any(|own| own.finding.rule == PLAIN_SECRET), is_reported, "{written}");
        }
    }
}
