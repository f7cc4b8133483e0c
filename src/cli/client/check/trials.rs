//! `ampora check collector --with`: shows which groups and lines a collector refuses.

use std::collections::BTreeSet;
use std::path::PathBuf;

use ampora_collector::check::Unchecked;
use ampora_collector::files::check_files;
use ampora_collector::trial::Trial;
use ampora_collector::yaml;
use ampora_rest::checks::{Finding, Severity};
use ampora_rest::groups::{LIST_GROUPS, SHOW_GROUP};
use ampora_time::WallTime;
use serde::Serialize;

use super::in_use::{FilesInUse, files_in_use};
use super::program::Program;
use super::{CollectorArgs, InputFile, finding_text, read_files, to_files};
use crate::client::cells::cell;
use crate::client::output::{Output, ProgressLine, Renderers};
use crate::client::text::{counted, escape, table};
use crate::client::{build_runtime, output_settings, with_node};
use crate::{CliError, ProcessContext};

/// The rule of the check for a file that a collector's parser refuses.
const INVALID_YAML: &str = "invalid_yaml";

/// The answer of a collector to a set of files, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Accepted,
    /// The files are not a collector's configuration.
    Skipped,
    /// Every complaint may be due to a value or a file that only the agent's host has.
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
    verdict: Verdict,
    findings: Vec<Finding>,
    /// The files that the findings quote, without their secrets.
    #[serde(skip)]
    sources: Vec<InputFile>,
}

/// A collector and its answers so far.
struct Trials {
    program: Program,
    /// The names of the variables in `--env`.
    environment: BTreeSet<String>,
    report: Report,
}

const REPORT: Renderers<Report> = Renderers {
    text: |report, _| report_text(report),
    names: |report| {
        let refused = report.items.iter().filter(|item| item.verdict == Verdict::Refused);
        let names: BTreeSet<_> = refused.map(|item| item.group.as_ref().unwrap_or(&item.configuration)).collect();
        names.into_iter().cloned().collect()
    },
};

/// Tries the files or groups of `args` with the collector at `path`, and prints the result.
///
/// # Errors
/// Fails if the collector cannot be run, a request fails, or the collector refuses a configuration.
pub(super) fn run(path: PathBuf, args: CollectorArgs, process: &ProcessContext) -> Result<(), CliError> {
    let environment = args.environment.iter().map(|(name, _)| name.clone()).collect();
    let program = Program::new(path, args.environment, process);
    let output = output_settings(&args.connection, process);
    if args.files.is_empty() == (args.group.is_none() && !args.all_groups) {
        return Err(CliError::Usage("--with needs one of FILE, --group and --all-groups"));
    }
    if !args.files.is_empty() {
        let inputs = read_files(&args.files)?;
        let name = inputs.iter().map(|file| &*file.path).collect::<Vec<_>>().join(", ");
        let files = FilesInUse { name, written: to_files(&inputs)?, rendered: to_files(&inputs)? };
        return build_runtime()?.block_on(async {
            let mut trials = Trials::start(program, environment).await?;
            trials.add(None, &files, inputs).await?;
            trials.finish(output)
        });
    }
    with_node(args.connection, process, async |context| {
        let mut trials = Trials::start(program, environment).await?;
        let groups = match &args.group {
            Some(name) => vec![context.client.call(SHOW_GROUP.at([name])).await?.body],
            None => context.client.list(LIST_GROUPS.call(), None).await?.body.items,
        };
        let progress = ProgressLine::new(&output);
        for group in &groups {
            progress.update(&format!("checking {}", cell(&group.name)));
            for files in files_in_use(&context.client, group).await? {
                trials.add(Some(&group.name), &files, sources(&files)).await?;
            }
        }
        drop(progress);
        trials.finish(output)
    })
}

/// Returns the written files, with paths such as `edge@3` and `edge@3/site.yaml`.
fn sources(files: &FilesInUse) -> Vec<InputFile> {
    let sources = files.written.iter().map(|file| InputFile {
        path: if file.name.is_empty() { files.name.clone() } else { format!("{}/{}", files.name, file.name) },
        name: file.name.clone(),
        text: yaml::decode_text(&file.body).unwrap_or_default().into_owned(),
    });
    sources.collect()
}

impl Trials {
    async fn start(program: Program, environment: BTreeSet<String>) -> Result<Self, CliError> {
        let not_checked = [Unchecked::LocalFiles.to_string(), "whether the components start".to_owned()].into();
        let report = Report { collector: program.version().await?, items: Vec::new(), not_checked };
        Ok(Self { program, environment, report })
    }

    /// Tries one set of files.
    async fn add(&mut self, group: Option<&str>, files: &FilesInUse, sources: Vec<InputFile>) -> Result<(), CliError> {
        // A trial needs a parsed document, and the check knows which files a collector's parser refuses.
        let mut findings = check_files(&files.written).report.findings;
        findings.retain(|finding| finding.rule == INVALID_YAML);
        let mut verdict = Verdict::Accepted;
        for trial in Trial::all(&files.rendered, &self.environment) {
            let Some(mut trial) = trial else {
                verdict = Verdict::Skipped;
                continue;
            };
            while let Some(document) = trial.next_document()
                && let Some(output) = self.program.validate(&document).await?
            {
                trial.refused(&output);
            }
            let outcome = trial.finish();
            if outcome.has_stand_ins {
                let limit = "the values of references, which got the stand-in 1; --env NAME=VALUE sets a variable";
                self.report.not_checked.insert(limit.to_owned());
            }
            findings.extend(outcome.findings);
        }
        let verdict = findings.iter().fold(verdict, |worst, finding| {
            worst.max(if finding.severity == Severity::Error { Verdict::Refused } else { Verdict::Undecided })
        });
        let quoted = sources.iter().filter(|file| findings.iter().any(|finding| finding.file == file.name));
        let sources = quoted.map(InputFile::masked).collect();
        let (group, configuration) = (group.map(str::to_owned), files.name.clone());
        self.report.items.push(Item { group, configuration, verdict, findings, sources });
        Ok(())
    }

    fn finish(self, output: Output) -> Result<(), CliError> {
        let refused = self.report.items.iter().filter(|item| item.verdict == Verdict::Refused).count();
        output.show(&self.report.into(), REPORT, WallTime::ZERO)?;
        let count = counted(refused as u64, "configuration", "configurations");
        if refused == 0 { Ok(()) } else { Err(CliError::Failed(format!("the collector refuses {count}"))) }
    }
}

fn report_text(report: &Report) -> String {
    let mut text = format!("{}\n\n", cell(&report.collector));
    for item in report.items.iter().filter(|item| !item.findings.is_empty()) {
        text.extend(item.group.iter().map(|group| format!("group {}:\n", cell(group))));
        for finding in &item.findings {
            let has_line = !finding.path.is_empty() || finding.rule == INVALID_YAML;
            text.push_str(&finding_text(finding, if has_line { &item.sources } else { &[] }));
        }
    }
    let rows = report.items.iter().map(|item| {
        let result = match item.verdict {
            Verdict::Accepted => "accepted",
            Verdict::Skipped => "skipped: not a collector's configuration",
            Verdict::Undecided => "undecided: depends on the host",
            Verdict::Refused => "refused",
        };
        vec![cell(item.group.as_deref().unwrap_or("-")), cell(&item.configuration), result.to_owned()]
    });
    text.push_str(&table(&["GROUP", "CONFIGURATION", "RESULT"], rows.collect(), "no configuration is assigned"));
    text.push('\n');
    text.extend(report.not_checked.iter().map(|limit| format!("not checked: {}\n", escape(limit))));
    text
}
