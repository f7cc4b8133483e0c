//! `ampora configs test`: runs saved samples through configurations, and compares the result with the expected output.
//! It needs no server.

use std::fs;
use std::path::{Path, PathBuf};

use ampora_api_types::client::Reply;
use ampora_replay::Collector;
use ampora_samples::expected::Output;
use ampora_samples::{SampleOrigin, made_up_text};
use ampora_text::counted;
use ampora_time::WallTime;
use serde::Serialize;

use super::upload;
use crate::client::cells::cell;
use crate::client::directory::offline::{TestSubject, test_subject};
use crate::client::error::ClientError;
use crate::client::host_args::HostArgs;
use crate::client::input::{read_error, read_text};
use crate::client::output::Renderers;
use crate::client::samples::replay::{NO_COLLECTOR, compose, open_collector, read_sample, subject};
use crate::client::text::escape_lines;
use crate::client::{build_runtime, output};
use crate::{CliError, ProcessContext};

/// The end of the name of a file with expected output.
const EXPECTED: &str = ".expected.jsonl";

/// The deepest folder that is searched for samples.
const DEPTH_MAX: usize = 4;

/// The largest file with expected output.
const EXPECTED_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The most differences that are shown for one test.
const DIFFERENCES_MAX: usize = 10;

/// Arguments of `configs test`.
#[derive(Debug, clap::Args)]
pub struct TestArgs {
    /// Directory with samples
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Collector to run them in [default: otelcol-contrib, otelcol-k8s or otelcol on the PATH]
    #[arg(long, value_name = "PATH")]
    collector: Option<PathBuf>,
    #[command(flatten)]
    host: HostArgs,
    /// Write the expected output instead of comparing with it
    #[arg(long)]
    update: bool,
    #[arg(long, value_name = "FILE", help = "Also write the results to this file as JUnit XML")]
    junit: Option<PathBuf>,
}

#[derive(Serialize)]
struct Results {
    items: Vec<Case>,
}

/// The result of one sample.
#[derive(Default, Serialize)]
struct Case {
    sample: String,
    /// The group, configuration or file that the sample ran through.
    config: String,
    /// The records that the exporters get.
    records: usize,
    updated: bool,
    /// The differences, or the reason why the test could not run. Empty if it has passed.
    failures: Vec<String>,
    /// The findings and the limits of the replay, which fail no test.
    warnings: Vec<String>,
}

const VIEW: Renderers<Results> = Renderers {
    text: |results, _| {
        let describe = |case: &Case| {
            let verdict = if !case.failures.is_empty() {
                "FAILED"
            } else if case.updated {
                "updated"
            } else {
                "ok"
            };
            let scope = (!case.config.is_empty())
                .then(|| format!(" ({} delivers {})", case.config, counted(case.records, "record", "records")));
            let lines = case.failures.iter().cloned().chain(case.warnings.iter().map(|it| format!("warning: {it}")));
            let lines: String =
                lines.map(|text| format!("  {}\n", escape_lines(&text).replace('\n', "\n  "))).collect();
            format!("{verdict} {}\n{lines}", cell(format!("{}{}", case.sample, scope.unwrap_or_default())))
        };
        results.items.iter().map(describe).collect()
    },
    names: |results| results.items.iter().filter(|case| !case.failures.is_empty()).map(|it| cell(&it.sample)).collect(),
};

pub(in crate::client) fn run(
    args: &TestArgs,
    output: output::Output,
    process: &ProcessContext,
) -> Result<(), CliError> {
    let mut samples = Vec::new();
    find_samples(&args.directory, DEPTH_MAX, &mut samples)?;
    if samples.is_empty() {
        let hint = "`ampora samples save ID DIR/tests/NAME.jsonl` writes one";
        return Err(CliError::Failed(format!("{} has no sample: {hint}", cell(args.directory.display()))));
    }
    let program = args.collector.clone().or_else(|| ampora_replay::find_collector(&process.environment));
    let program = program.ok_or(NO_COLLECTOR)?;
    let items = build_runtime()?.block_on(async {
        let collector = open_collector(program, &args.host).await?;
        let mut items = Vec::new();
        for path in &samples {
            let mut case = Case { sample: path.display().to_string(), ..Case::default() };
            if let Err(error) = run_case(&collector, args, path, &mut case).await {
                case.failures.push(format!("{:#}", anyhow::Error::from(error)));
            }
            items.push(case);
        }
        Ok::<_, CliError>(items)
    })?;
    if let Some(path) = &args.junit {
        write(path, &junit(&items))?;
    }
    let (failed, body) = (items.iter().filter(|case| !case.failures.is_empty()).count(), Results { items });
    output.show(&Reply { status: http::StatusCode::OK, json: serde_json::json!(body), body }, VIEW, WallTime::ZERO)?;
    let remedy = if args.update { "" } else { "; if the new output is right, run again with --update" };
    if failed == 0 {
        Ok(())
    } else {
        Err(CliError::Failed(format!("{failed} of {} tests failed{remedy}", samples.len())))
    }
}

/// Returns the visible entries of a folder, sorted.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, ClientError> {
    let listed = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.map_err(read_error(folder))?;
    paths.retain(|path| path.file_name().is_some_and(|name| !name.as_encoded_bytes().starts_with(b".")));
    paths.sort();
    Ok(paths)
}

fn find_samples(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<(), ClientError> {
    for path in entries(folder)? {
        if path.is_dir() && depth > 0 {
            find_samples(&path, depth - 1, found)?;
        } else if path.extension().is_some_and(|it| it == "jsonl") && !path.to_string_lossy().ends_with(EXPECTED) {
            found.push(path);
        }
    }
    Ok(())
}

async fn run_case(collector: &Collector, args: &TestArgs, path: &Path, case: &mut Case) -> Result<(), CliError> {
    let (origin, input) = read_sample(path)?;
    let TestSubject { files: tested, left_out } = find_subject(&args.directory, path, &origin)?;
    case.warnings.extend(left_out.iter().map(|part| {
        format!("the part {part} was left out, because it has a selector and the sample does not name it")
    }));
    let comparison = collector.compare(&input, &tested, None).await?;
    let report = comparison.report(None).map_err(|error| CliError::Failed(error.to_string()))?;
    let (actual, expected_path) = (Output::of(&comparison.new), path.with_extension(&EXPECTED[1..]));
    (case.config, case.records) = (tested.name.clone(), actual.records());
    case.warnings.extend(made_up_text(&report));
    case.warnings.extend(report.findings.into_iter().map(|finding| finding.text).chain(report.notes));
    case.warnings
        .extend(report.unknowns.skipped.iter().map(|step| format!("{} was skipped, because {}", step.id, step.reason)));
    case.warnings.extend(
        report.unknowns.approximate.iter().map(|step| format!("{} is approximate, because {}", step.id, step.reason)),
    );
    if args.update {
        let varying = comparison.new.varying_fields(&collector.run(&input, &tested).await?);
        case.updated = true;
        return write(&expected_path, &actual.ignoring(&varying).to_lines());
    }
    if !expected_path.try_exists().map_err(read_error(&expected_path))? {
        return Err(CliError::Failed(format!("{} does not exist", cell(expected_path.display()))));
    }
    let expected = Output::parse(&read_text(&expected_path, EXPECTED_BYTES_MAX)?);
    let expected = expected.map_err(|error| CliError::Failed(format!("{}: {error}", expected_path.display())))?;
    case.failures = expected.differences(actual);
    let rest = case.failures.split_off(DIFFERENCES_MAX.min(case.failures.len())).len();
    case.failures.extend((rest > 0).then(|| format!("{rest} more records differ")));
    Ok(())
}

/// Finds the files for a sample: the file of its name, or else a group or configuration in a directory of `apply`, or
/// else the only YAML file near it.
fn find_subject(directory: &Path, sample: &Path, origin: &SampleOrigin) -> Result<TestSubject, ClientError> {
    let of_file = |path: &PathBuf| {
        let files = subject(path.display().to_string(), [(String::new(), upload::read(path)?)])?;
        Ok(TestSubject { files: compose(None, &files)?, left_out: Vec::new() })
    };
    if let Some(own) = ["yaml", "yml"].map(|it| sample.with_extension(it)).iter().find(|path| path.is_file()) {
        return of_file(own);
    }
    let folder = sample.parent().filter(|folder| folder.is_dir()).unwrap_or(directory);
    let group = origin.group.as_deref();
    let names = [folder.file_name().and_then(|it| it.to_str()), group, sample.file_stem().and_then(|it| it.to_str())];
    for root in [directory.to_owned(), directory.join("..")] {
        if let Some(found) = test_subject(&root, &Vec::from_iter(names.into_iter().flatten()), origin)? {
            return Ok(found);
        }
    }
    for folder in [folder, directory] {
        let is_yaml = |path: &PathBuf| path.extension().is_some_and(|it| it == "yaml" || it == "yml");
        if let [only] = &Vec::from_iter(entries(folder)?.into_iter().filter(is_yaml))[..] {
            return of_file(only);
        }
    }
    let remedy = "put it beside a YAML file of its own name, or into a directory of `ampora export`";
    Err(ClientError::InvalidFiles(format!("no configuration belongs to the sample: {remedy}")))
}

fn write(path: &Path, text: &str) -> Result<(), CliError> {
    Ok(fs::write(path, text).map_err(|source| ClientError::Write { path: path.to_owned(), source })?)
}

fn junit(cases: &[Case]) -> String {
    let escape = |text: &str| {
        escape_lines(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
    };
    let describe = |case: &Case| {
        let failure = case.failures.first().map(|first| {
            let [message, text] = [first.lines().next().unwrap_or_default(), &case.failures.join("\n")].map(escape);
            format!("<failure message=\"{message}\">{text}</failure>")
        });
        let [name, class, warnings] = [&case.sample, &case.config, &case.warnings.join("\n")].map(|text| escape(text));
        let content = format!("{}<system-out>{warnings}</system-out>", failure.unwrap_or_default());
        format!("  <testcase name=\"{name}\" classname=\"{class}\">{content}</testcase>\n")
    };
    let (tests, failures) = (cases.len(), cases.iter().filter(|case| !case.failures.is_empty()).count());
    let head = format!("<testsuite name=\"ampora configs test\" tests=\"{tests}\" failures=\"{failures}\">");
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{head}\n{}</testsuite>\n",
        cases.iter().map(describe).collect::<String>()
    )
}
