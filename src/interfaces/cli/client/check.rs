//! `ampora configs check`: shows the errors and pipelines of a collector configuration. The command connects to a
//! node only if `--group` or `--all-groups` is given.

mod in_use;
mod merged;
mod program;
mod validator;

use std::path::PathBuf;

use ampora_api_types::checks::{
    CHECK_CONFIGURATION, CheckScope, CheckedConfiguration, ConfigurationDraft, Finding, Pipeline, Severity,
};
use ampora_api_types::client::Reply;
use ampora_api_types::configurations::NewFile;
use ampora_collector::files::check_files;
use ampora_collector::yaml;
use ampora_proto::config::{File, Files};
use ampora_redact::Certainty;
use ampora_text::{counted, pluralize};
use ampora_time::WallTime;
use bytes::Bytes;
use clap::Args;

use self::in_use::LayerFiles;
use self::merged::MergedSources;
use super::args::parse_name;
use super::cells::{cell, optional};
use super::configs::upload::read;
use super::directory::offline::{self, Judgment};
use super::error::ClientError;
use super::host_args::HostArgs;
use super::http::Client;
use super::output::{Output, Renderers};
use super::text::{agents_text, escape};
use super::{build_runtime, connect, output_settings};
use crate::args::ConnectionArgs;
use crate::{CliError, ProcessContext, print};

/// Arguments of `configs check`.
#[derive(Debug, Args)]
#[command(mut_group("HostArgs", |options| options.requires("collector")))]
pub struct CollectorArgs {
    /// Files, or `-` for standard input; several are merged by name
    #[arg(value_name = "FILE", required_unless_present_any = ["collector", "policies"])]
    files: Vec<PathBuf>,
    /// Merge this file into the others as a group merges a part; may be repeated
    #[arg(long = "part", value_name = "FILE[+override]", requires = "files")]
    parts: Vec<String>,
    /// Also report components that connected agents of this group lack; with --collector, check its files
    #[arg(long, value_parser = parse_name)]
    group: Option<String>,
    /// Also judge the files by the policies in this directory; without files, judge all groups of a directory of `apply`
    #[arg(long, value_name = "DIR", conflicts_with_all = ["group", "collector"])]
    policies: Option<PathBuf>,
    /// Run `validate` of this collector, and show the lines that it refuses
    #[arg(long, value_name = "PATH")]
    collector: Option<PathBuf>,
    /// With --collector: check what every group runs
    #[arg(long, requires = "collector", conflicts_with_all = ["group", "files"])]
    all_groups: bool,
    #[command(flatten)]
    host: HostArgs,
}

/// A file to check.
struct InputFile {
    /// The path that the output shows.
    path: String,
    /// The name by which errors and warnings refer to the file. Empty if only one file is checked.
    name: String,
    text: String,
}

impl InputFile {
    /// Returns a copy in which secrets are replaced with `*`, because the output often ends up in the log of a CI job.
    /// Lines and columns stay the same.
    fn masked(&self) -> Self {
        let mut secrets = ampora_redact::secrets(&self.text, Certainty::Possible).into_iter().peekable();
        let letters = self.text.char_indices().map(|(at, letter)| {
            while secrets.next_if(|secret| secret.end <= at).is_some() {}
            let is_secret = secrets.peek().is_some_and(|secret| secret.contains(&at));
            if is_secret && !letter.is_whitespace() { '*' } else { letter }
        });
        Self { path: self.path.clone(), name: self.name.clone(), text: letters.collect() }
    }
}

/// Checks the files and prints the findings.
///
/// # Errors
/// Fails if a file cannot be read, the request fails, or the files have errors.
pub(super) fn run(
    mut args: CollectorArgs,
    connection: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    if let Some(path) = args.collector.take() {
        return validator::run(path, args, connection, process);
    }
    if args.files.is_empty()
        && let Some(directory) = &args.policies
    {
        return report_judgment(offline::judge_groups(directory)?, output_settings(&connection, process));
    }
    let sources = (!args.parts.is_empty()).then(|| LayerFiles::local(&args.files, &args.parts)).transpose()?;
    let merged = sources.map(MergedSources::new);
    let mut files = merged.as_ref().map_or_else(|| read_files(&args.files), |merged| Ok(merged.to_check()))?;
    let output = output_settings(&connection, process);
    let mut report: Reply<CheckedConfiguration> = match &args.group {
        None => check_files(&to_files(&files)?).report.into(),
        Some(group) => {
            let client = Client::new(connect::find(connection, process)?)?;
            let runtime = build_runtime()?;
            let report = runtime.block_on(check_on_node(&client, group, &files));
            runtime.shutdown_background();
            report?
        }
    };
    if !files.is_empty()
        && let Some(directory) = &args.policies
    {
        let files = to_files(&files)?;
        let Judgment { violations, not_checked, .. } = offline::judge_files(directory, &files)?;
        report.body.findings.extend(violations.iter().map(|violation| ampora_policy::finding(violation, &files, true)));
        report.body.not_checked.extend(not_checked);
        report = report.body.into();
    }
    if let Some(merged) = merged {
        files = merged.locate(&mut report.body);
    }
    print_report(&report, &files, output)?;
    let error_count = report.body.findings.iter().filter(|finding| finding.severity == Severity::Error).count();
    match error_count + report.body.missing_components.len() {
        0 => Ok(()),
        count => Err(CliError::Failed(counted(count, "error", "errors"))),
    }
}

/// Prints the violations of a directory's groups, and fails if one of them would deny a change.
fn report_judgment(judgment: Judgment, output: Output) -> Result<(), CliError> {
    const TEXT: Renderers<Judgment> = Renderers {
        text: |judgment, _| {
            let lines = judgment
                .violations
                .iter()
                .zip(&judgment.lines)
                .map(|(violation, line)| format!("{line} ({})\n", violation.mode));
            let verdict = judgment.violations.is_empty().then(|| "no group breaks a policy\n".to_owned());
            lines
                .chain(verdict)
                .chain(judgment.not_checked.iter().map(|reason| format!("not checked: {}\n", escape(reason))))
                .collect()
        },
        names: |judgment| judgment.violations.iter().map(|violation| cell(&violation.name)).collect(),
    };
    let denials = judgment.violations.iter().filter(|violation| violation.denies).count();
    output.show(&judgment.into(), TEXT, WallTime::ZERO)?;
    if denials == 0 { Ok(()) } else { Err(CliError::Failed(counted(denials, "error", "errors"))) }
}

fn read_files(paths: &[PathBuf]) -> Result<Vec<InputFile>, ClientError> {
    let is_single_file = paths.len() == 1;
    let files = paths.iter().map(|path| {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.unwrap_or_default();
        if !is_single_file && name == "-" {
            let text = "several files need names: check standard input alone";
            return Err(ClientError::Usage(text.to_owned()));
        }
        let bytes = read(path)?;
        let text = yaml::decode_text(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes));
        Ok(InputFile {
            path: path.display().to_string(),
            name: if is_single_file { "" } else { name }.to_owned(),
            text: text.into_owned(),
        })
    });
    files.collect()
}

fn to_files(files: &[InputFile]) -> Result<Files, ClientError> {
    let files = files.iter().map(|file| File {
        name: file.name.clone(),
        content_type: "text/yaml".to_owned(),
        body: Bytes::from(file.text.clone()),
    });
    Files::new(files.collect()).map_err(|error| ClientError::Usage(error.to_string()))
}

async fn check_on_node(
    client: &Client,
    group: &str,
    files: &[InputFile],
) -> Result<Reply<CheckedConfiguration>, ClientError> {
    let files = files.iter().map(|file| NewFile {
        name: file.name.clone(),
        content_type: Some("text/yaml".to_owned()),
        body: Some(file.text.clone()),
        body_base64: None,
    });
    let draft = ConfigurationDraft { files: files.collect(), ..ConfigurationDraft::default() };
    let scope = CheckScope { group: Some(group.to_owned()), ..CheckScope::default() };
    client.call(CHECK_CONFIGURATION.call().query(&scope).body(&draft)).await
}

/// The renderers for all formats except tables, which [`print_report`] prints itself.
const MACHINE_READABLE: Renderers<CheckedConfiguration> = Renderers {
    text: |_, _| String::new(),
    names: |report| report.findings.iter().map(|finding| finding.rule.clone()).collect(),
};

fn print_report(report: &Reply<CheckedConfiguration>, files: &[InputFile], output: Output) -> Result<(), CliError> {
    if output.is_human_readable() {
        return print(&report_text(&report.body, files));
    }
    output.show(report, MACHINE_READABLE, WallTime::ZERO)
}

fn report_text(report: &CheckedConfiguration, files: &[InputFile]) -> String {
    let mut text = order_text(report, files);
    let is_quoted = |file: &&InputFile| report.findings.iter().any(|finding| finding.file == file.name);
    let files: Vec<_> = files.iter().filter(is_quoted).map(InputFile::masked).collect();
    text.extend(report.findings.iter().map(|finding| finding_text(finding, &files)));
    for missing in &report.missing_components {
        text.push_str(&format!(
            "error: {} {} the {} {}, such as {}\n\n",
            agents_text(missing.agents),
            pluralize(missing.agents, "lacks", "lack"),
            cell(&missing.kind),
            cell(&missing.r#type),
            optional(missing.examples.first()),
        ));
    }
    text.extend(report.pipelines.iter().map(pipeline_text));
    if !report.pipelines.is_empty() {
        text.push('\n');
    }
    if report.missing_components.is_empty() && report.findings.iter().all(|finding| finding.severity == Severity::Info)
    {
        text.push_str("no problems found\n");
    }
    text.extend(report.not_checked.iter().map(|limit| format!("not checked: {}\n", escape(limit))));
    text
}

/// Says in which order several files were merged, and by which rules.
fn order_text(report: &CheckedConfiguration, files: &[InputFile]) -> String {
    if !report.merge_order.is_empty() {
        return format!("merged as a group merges parts: {}\n\n", escape(&report.merge_order.join(", then ")));
    } else if files.len() < 2 {
        return String::new();
    }
    let mut sorted: Vec<_> = files.iter().collect();
    sorted.sort_by_key(|file| &file.name);
    let order = sorted.iter().map(|file| &*file.path).collect::<Vec<_>>().join(", then ");
    format!(
        "merged by name, as a supervisor does: {}\nto merge a file as a part, give it with --part\n\n",
        escape(&order)
    )
}

/// Formats a finding with its source line underlined.
fn finding_text(finding: &Finding, files: &[InputFile]) -> String {
    let headline = format!("{}: {}\n", cell(&finding.severity), cell(&finding.message));
    let file = files.iter().find(|file| file.name == finding.file);
    let line = finding.line;
    let column = finding.column;
    let line_index = line.saturating_sub(1);
    let Some((file, source)) = file.and_then(|file| Some((file, file.text.lines().nth(line_index)?))) else {
        return format!("{headline}\n");
    };
    let margin = " ".repeat(line.to_string().len());
    let caret_start = column.saturating_sub(1);
    let line_width = source.chars().count();
    let caret_end = if finding.end_line == line { finding.end_column.saturating_sub(1) } else { line_width };
    let caret_count = caret_end.min(line_width).saturating_sub(caret_start).max(1);
    // Keep tabs, so that the carets line up with the text.
    let padding = source.chars().take(caret_start);
    let padding: String = padding.map(|c| if c == '\t' { '\t' } else { ' ' }).collect();
    let source = super::text::escape_lines(source);
    format!(
        "{headline}{margin}--> {}:{line}:{column}\n{margin} |\n{line} | {source}\n{margin} | {padding}{}\n\n",
        escape(&file.path),
        "^".repeat(caret_count)
    )
}

/// Formats a pipeline as a tree of its receivers, processors and exporters.
fn pipeline_text(pipeline: &Pipeline) -> String {
    let parts =
        [("receivers", &pipeline.receivers), ("processors", &pipeline.processors), ("exporters", &pipeline.exporters)];
    let parts = parts.map(|(part, names)| {
        let names: Vec<_> = names.iter().filter(|name| !name.is_empty()).map(cell).collect();
        (part, names.join(", "))
    });
    let parts: Vec<_> = parts.into_iter().filter(|(_, names)| !names.is_empty()).collect();
    let mut text = format!("{}\n", cell(&pipeline.name));
    for (index, (part, names)) in parts.iter().enumerate() {
        let branch = if index + 1 == parts.len() { "└─" } else { "├─" };
        text.push_str(&format!("{branch} {part}: {names}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use ampora_api_types::checks::{ComponentKind, MissingComponent};
    use uuid::Uuid;

    use super::*;

    fn output_for(source: &str) -> String {
        let files =
            [InputFile { path: "conf/collector.yaml".to_owned(), name: String::new(), text: source.to_owned() }];
        report_text(&check_files(&to_files(&files).unwrap()).report, &files)
    }

    #[test]
    fn errors_are_underlined_and_precede_the_pipelines() {
        let source = "\
receivers: {otlp: {protocols: {grpc: }}}
exporters: {debug: }
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [debug, dbug]}
";
        assert_eq!(
            output_for(source),
            "\
error: pipeline logs names the exporter \"dbug\", which is not defined
 --> conf/collector.yaml:5:50
  |
5 |     logs: {receivers: [otlp], exporters: [debug, dbug]}
  |                                                  ^^^^

logs
├─ receivers: otlp
└─ exporters: debug, dbug

not checked: most rules between settings, and nested languages such as OTTL
not checked: which signals the less common components support
not checked: whether the agents have these components
not checked: local files that a supervisor adds
"
        );
        let mended = output_for(&source.replace(", dbug", ""));
        assert!(mended.contains("debug\n\nno problems found\nnot checked: most rules"), "{mended}");
    }

    #[test]
    fn parts_are_merged_as_in_a_group_and_the_order_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(directory.path().join(name), text).unwrap();
            directory.path().join(name)
        };
        let base = "receivers: {otlp: {protocols: {grpc: }}}\nexporters: {debug: }\n\
                    service::pipelines::logs: {receivers: [otlp], exporters: [debug]}";
        let part = "exporters:\n  debug: null\n  nop:\nservice::pipelines::logs::exporters: [nop]";
        let paths = [write("edge.yaml", base), write("edge-archive.yaml", part)];
        let shortened = |text: String| text.replace(&format!("{}/", directory.path().display()), "");
        let output = |suffix: &str| {
            let parts = [format!("{}{suffix}", paths[1].display())];
            let merged = MergedSources::new(LayerFiles::local(&paths[..1], &parts).unwrap());
            let mut report = check_files(&to_files(&merged.to_check()).unwrap()).report;
            let files = merged.locate(&mut report);
            shortened(report_text(&report, &files))
        };
        let joined = output("");
        assert!(joined.starts_with("merged as a group merges parts: edge.yaml, then edge-archive.yaml\n"), "{joined}");
        assert!(joined.contains("edge-archive.yaml:2:3\n") && joined.contains("exporters: debug, nop\n"), "{joined}");
        assert!(output("+override").contains("exporters: nop\n\nno problems found"));
        let by_name = shortened(order_text(&CheckedConfiguration::default(), &read_files(&paths).unwrap()));
        assert!(by_name.starts_with("merged by name, as a supervisor does: edge-archive.yaml, then edge.yaml\n"));
    }

    #[test]
    fn a_quoted_line_shows_no_secret() {
        let output = output_for("exporters:\n  otlp:\n    password: hunter2x9\n");
        assert!(output.contains("3 |     password: *********\n") && !output.contains("hunter2"), "{output}");
    }

    #[test]
    fn missing_component_is_reported_as_an_error() {
        let missing = MissingComponent {
            agents: 2,
            examples: vec![Uuid::nil()],
            kind: ComponentKind::Exporter,
            r#type: "kafka".to_owned(),
        };
        let report = CheckedConfiguration { missing_components: vec![missing], ..CheckedConfiguration::default() };
        let text = report_text(&report, &[]);
        assert_eq!(text, format!("error: 2 agents lack the exporter kafka, such as {}\n\n", Uuid::nil()));
    }
}
