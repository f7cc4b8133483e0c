//! `ampora check collector`: shows the errors and pipelines of a collector configuration. The command connects to a
//! node only if `--group` is given.

use std::path::PathBuf;

use ampora_collector::files::check_files;
use ampora_collector::yaml;
use ampora_proto::config::{File, Files};
use bytes::Bytes;
use clap::Args;
use http::Method;
use serde_json::{Value, json};

use super::args::parse_name;
use super::configs::upload::read;
use super::error::ClientError;
use super::http::Client;
use super::legacy::Body;
use super::legacy::Call;
use super::output::{Output, Renderers};
use super::text::{cell, counted, escape, items, number, text_at};
use super::{build_runtime, connect, output_settings};
use crate::args::ConnectionArgs;
use crate::{CliError, ProcessContext, print};

/// Arguments of `check collector`.
#[derive(Debug, Args)]
pub struct CollectorArgs {
    /// Files, or `-` for standard input; several are merged by name
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Also report components that connected agents of this group lack
    #[arg(long, value_parser = parse_name)]
    group: Option<String>,
    /// Connection options.
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// A file to check.
struct InputFile {
    /// The path that the output shows.
    path: String,
    /// The name by which errors and warnings refer to the file. Empty if only one file is checked.
    name: String,
    text: String,
}

/// Checks the files and prints the findings.
///
/// # Errors
/// Fails if a file cannot be read, the request fails, or the files have errors.
pub(crate) fn check_collector(
    args: CollectorArgs,
    leading_args: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    let files = read_files(&args.files)?;
    let connection = args.connection.or(leading_args);
    let output = output_settings(&connection, process);
    let report = match &args.group {
        None => check_locally(&files)?,
        Some(group) => {
            let client = Client::new(connect::find(connection, process)?)?;
            let runtime = build_runtime()?;
            let report = runtime.block_on(check_on_node(&client, group, &files));
            runtime.shutdown_background();
            report?
        }
    };
    print_report(&report, &files, output)?;
    let findings = items(&report, "findings").iter();
    let error_count = findings.filter(|finding| finding["severity"] == "error").count();
    match error_count + items(&report, "missing_components").len() {
        0 => Ok(()),
        count => Err(CliError::Failed(counted(count as u64, "error", "errors"))),
    }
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

fn check_locally(files: &[InputFile]) -> Result<Value, ClientError> {
    let files = files.iter().map(|file| File {
        name: file.name.clone(),
        content_type: "text/yaml".to_owned(),
        body: Bytes::from(file.text.clone()),
    });
    let files = Files::new(files.collect());
    let files = files.map_err(|error| ClientError::Usage(error.to_string()))?;
    serde_json::to_value(check_files(&files).report).map_err(|error| ClientError::Usage(error.to_string()))
}

async fn check_on_node(client: &Client, group: &str, files: &[InputFile]) -> Result<Value, ClientError> {
    let files = files.iter().map(|file| json!({"name": file.name, "content_type": "text/yaml", "body": file.text}));
    let files: Vec<Value> = files.collect();
    let call = Call::new(Method::POST, &["configurations", "check"])
        .with("group", Some(group))
        .body(Body::Json(json!({ "files": files })));
    Ok(client.old_call(call).await?.body)
}

/// The renderers for all formats except tables, which [`print_report`] prints itself.
const MACHINE_READABLE: Renderers<serde_json::Value> = Renderers {
    text: |_, _| String::new(),
    names: |report| {
        let findings = items(report, "findings").iter();
        findings.map(|finding| cell(finding, "/rule")).collect()
    },
};

fn print_report(report: &Value, files: &[InputFile], output: Output) -> Result<(), CliError> {
    if output.is_human_readable() {
        return print(&report_text(report, files));
    }
    output.old_show(report, MACHINE_READABLE, 0)
}

fn report_text(report: &Value, files: &[InputFile]) -> String {
    let findings = items(report, "findings").iter();
    let mut text: String = findings.map(|finding| finding_text(finding, files)).collect();
    for missing in items(report, "missing_components") {
        text.push_str(&format!(
            "error: {} {} the {} {}, such as {}\n\n",
            counted(number(missing, "/agents"), "agent", "agents"),
            if number(missing, "/agents") == 1 { "lacks" } else { "lack" },
            cell(missing, "/kind"),
            cell(missing, "/type"),
            cell(missing, "/examples/0"),
        ));
    }
    let pipelines = items(report, "pipelines").iter();
    text.extend(pipelines.map(pipeline_text));
    if text.is_empty() {
        return "no problems found\n".to_owned();
    }
    text
}

/// Formats a finding with its source line underlined.
fn finding_text(finding: &Value, files: &[InputFile]) -> String {
    let headline = format!("{}: {}\n", cell(finding, "/severity"), cell(finding, "/message"));
    let name = finding["file"].as_str().unwrap_or_default();
    let file = files.iter().find(|file| file.name == name);
    let (line, column) = (number(finding, "/line"), number(finding, "/column"));
    let line_index = usize::try_from(line).unwrap_or(usize::MAX).saturating_sub(1);
    let Some((file, source)) = file.and_then(|file| Some((file, file.text.lines().nth(line_index)?))) else {
        return format!("{headline}\n");
    };
    let margin = " ".repeat(line.to_string().len());
    let caret_start = usize::try_from(column).unwrap_or(1).max(1) - 1;
    let line_width = source.chars().count();
    let is_one_line = number(finding, "/end_line") == line;
    let caret_end = usize::try_from(number(finding, "/end_column")).unwrap_or(0);
    let caret_end = if is_one_line { caret_end.saturating_sub(1) } else { line_width };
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
fn pipeline_text(pipeline: &Value) -> String {
    let parts = ["receivers", "processors", "exporters"].map(|part| {
        let names = items(pipeline, part).iter();
        let names: Vec<String> = names.filter_map(|name| text_at(name, "")).collect();
        (part, names.join(", "))
    });
    let parts: Vec<_> = parts.into_iter().filter(|(_, names)| !names.is_empty()).collect();
    let mut text = format!("{}\n", cell(pipeline, "/name"));
    for (index, (part, names)) in parts.iter().enumerate() {
        let branch = if index + 1 == parts.len() { "└─" } else { "├─" };
        text.push_str(&format!("{branch} {part}: {names}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output_for(source: &str) -> String {
        let files =
            [InputFile { path: "conf/collector.yaml".to_owned(), name: String::new(), text: source.to_owned() }];
        report_text(&check_locally(&files).unwrap(), &files)
    }

    #[test]
    fn errors_are_underlined_and_precede_the_pipelines() {
        let source = "\
receivers: {otlp: }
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
"
        );
        assert_eq!(output_for("a: 1\n"), "no problems found\n");
    }

    #[test]
    fn missing_component_is_reported_as_an_error() {
        let missing = json!({"agents": 2, "kind": "exporter", "type": "kafka", "examples": ["u1"]});
        let report = json!({"missing_components": [missing]});
        let text = report_text(&report, &[]);
        assert_eq!(text, "error: 2 agents lack the exporter kafka, such as u1\n\n");
    }
}
