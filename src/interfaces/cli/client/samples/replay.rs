//! `ampora samples replay`: asks a node for a replay, or runs it in a collector on this machine.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_api_types::client::Reply;
use ampora_api_types::configurations::{SHOW_VERSION, VersionQuery};
use ampora_api_types::replays::{NewReplay, Outcome, REPLAY_SAMPLE, ReplayConfig, ReplayFocus};
use ampora_api_types::samples::{EXPORT_SAMPLE, NewSampleExport};
use ampora_collector::replay::compose_without_group;
use ampora_proto::config::{File, Files, UNNAMED_FILE};
use ampora_replay::{Collector, Launcher, NamedFiles, ReplayError};
use ampora_samples::{Input, SampleFile, SampleOrigin};
use ampora_time::WallTime;
use http::StatusCode;

use super::report;
use crate::client::args::parse_version_name;
use crate::client::configs::upload;
use crate::client::error::ClientError;
use crate::client::host_args::HostArgs;
use crate::client::output::Output;
use crate::client::text::escape;
use crate::client::{CommandContext, input};
use crate::{CliError, ProcessContext};

/// The maximum size of a sample file.
const SAMPLE_BYTES_MAX: u64 = 64 * 1024 * 1024;

pub(in crate::client) const NO_COLLECTOR: CliError =
    CliError::Usage("there is no collector on the PATH: install otelcol-contrib, or name one with --collector");

/// Arguments of `samples replay`.
#[derive(Debug, clap::Args)]
pub struct ReplayArgs {
    /// Sample, or a file of OTLP JSON lines
    sample: String,
    /// Configuration to try [default: what the group runs, step by step]
    #[arg(long = "config", id = "tried", value_name = "NAME[@V]|FILE")]
    config: Option<String>,
    /// Add --config as a further part
    #[arg(long, requires = "tried")]
    part: bool,
    /// Configuration to compare with [default: what the group runs, or for a file the sample itself]
    #[arg(long, value_name = "NAME[@V]|FILE")]
    against: Option<String>,
    /// Replay in this collector instead of on the node; a sample from a node is then masked first [default: the node's,
    /// but for a file or with --env the one on the PATH]
    #[arg(long, value_name = "PATH")]
    collector: Option<PathBuf>,
    #[command(flatten)]
    host: HostArgs,
    /// Show at most this many records that differ
    #[arg(long, value_name = "N", default_value_t = 5)]
    limit: usize,
}

impl ReplayArgs {
    /// Chooses the collector on the `PATH` for a replay that a node cannot run, unless an option names one.
    pub(in crate::client) fn find_collector(&mut self, process: &ProcessContext) -> Result<(), CliError> {
        if self.collector.is_none() && (is_file(&self.sample) || !self.host.is_empty()) {
            self.collector = Some(ampora_replay::find_collector(&process.environment).ok_or(NO_COLLECTOR)?);
        }
        Ok(())
    }

    /// Returns `true` unless the sample and the configurations are all files.
    pub(in crate::client) fn needs_node(&self) -> bool {
        ![&self.sample].into_iter().chain(&self.config).chain(&self.against).all(|name| is_file(name))
    }
}

/// Returns `true` for an existing file, and for a text that can only be meant as one.
fn is_file(name: &str) -> bool {
    let has_extension = [".yaml", ".yml", ".json", ".jsonl"].iter().any(|extension| name.ends_with(extension));
    Path::new(name).is_file() || has_extension || name.contains('/')
}

impl From<ReplayError> for CliError {
    fn from(error: ReplayError) -> Self {
        Self::Failed(escape(&error.to_string()).into_owned())
    }
}

/// Opens a collector on this machine. It runs in a sandbox if the system has one.
pub(in crate::client) async fn open_collector(program: PathBuf, host: &HostArgs) -> Result<Collector, CliError> {
    let launcher = Launcher {
        environment: host.environment.iter().cloned().collect(),
        feature_gates: host.feature_gates.clone(),
        ..Launcher::of_this_program(false).map_err(ReplayError::from)?
    };
    let mut start = [0; 2];
    let is_script =
        std::fs::File::open(&program).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *b"#!";
    match Collector::open(launcher, program).await {
        Err(error) if is_script => Err(ReplayError::Unavailable(format!(
            "{error}; in the sandbox, a script can start only the system's programs, so name the collector itself, \
             with --env and --feature-gates"
        ))
        .into()),
        opened => Ok(opened?),
    }
}

/// Reads a sample file. Returns where it was taken, and its records.
pub(in crate::client) fn read_sample(path: &Path) -> Result<(SampleOrigin, Arc<Input>), ClientError> {
    parse_sample(&path.display().to_string(), &input::read_bytes(path, SAMPLE_BYTES_MAX)?)
}

fn parse_sample(name: &str, text: &[u8]) -> Result<(SampleOrigin, Arc<Input>), ClientError> {
    let invalid = |message: String| ClientError::InvalidFiles(escape(&format!("{name}: {message}")).into_owned());
    let SampleFile { origin, batches } = SampleFile::parse(text).map_err(|error| invalid(error.to_string()))?;
    let input = Input::new(batches);
    match input.records().count() {
        0 => Err(invalid("the sample has no records".to_owned())),
        count if count > Input::RECORDS_MAX => {
            Err(invalid(format!("the sample has more than {} records", Input::RECORDS_MAX)))
        }
        _ => Ok((origin, Arc::new(input))),
    }
}

/// Builds a configuration to replay from file names and bodies. Fails if a file is not valid YAML.
pub(in crate::client) fn subject(
    name: String,
    bodies: impl IntoIterator<Item = (String, Vec<u8>)>,
) -> Result<NamedFiles, ClientError> {
    let files =
        bodies.into_iter().map(|(name, body)| File { name, content_type: "text/yaml".to_owned(), body: body.into() });
    let invalid = |message: String| ClientError::InvalidFiles(escape(&format!("{name}: {message}")).into_owned());
    let files = Files::new(files.collect()).map_err(|error| invalid(error.to_string()))?;
    files
        .iter()
        .try_for_each(|file| ampora_collector::yaml::read(&file.body).map(drop))
        .map_err(|error| invalid(error.to_string()))?;
    Ok(NamedFiles { name, files })
}

pub(in crate::client) async fn run(
    context: Option<&CommandContext>,
    output: Output,
    args: &ReplayArgs,
) -> Result<(), CliError> {
    let outcomes = vec![Outcome::Dropped, Outcome::Changed, Outcome::Added];
    let focus = ReplayFocus { outcomes, limit: Some(args.limit), ..ReplayFocus::default() };
    let program = args.collector.clone();
    let node = if is_file(&args.sample) { None } else { context };
    let reply = match (program, node) {
        (None, None) => return Err(NO_COLLECTOR),
        (None, Some(context)) => {
            let RequestedConfigs { config, against } = requested_configs(args)?;
            context
                .client
                .call(REPLAY_SAMPLE.at([&args.sample]).body(&NewReplay { config, against, focus: Some(focus) }))
                .await?
        }
        (Some(program), node) => {
            let preparing = async {
                match node {
                    Some(context) => download(context, args).await,
                    None => read_locally(context, args).await,
                }
            };
            let (collector, prepared) = tokio::join!(open_collector(program, &args.host), preparing);
            let Prepared { input, new, old } = prepared?;
            let comparison = collector?.compare(&input, &new, old.as_ref()).await?;
            let body = comparison.report(Some(&focus)).map_err(|error| CliError::Failed(error.to_string()))?;
            Reply { status: StatusCode::OK, json: serde_json::json!(body), body }
        }
    };
    output.show(&reply, report::REPLAY, WallTime::ZERO)
}

struct RequestedConfigs {
    config: Option<ReplayConfig>,
    against: Option<ReplayConfig>,
}

/// Converts `--config` and `--against` to their form in the API.
fn requested_configs(args: &ReplayArgs) -> Result<RequestedConfigs, ClientError> {
    let config = |text: &String, part: bool| {
        if is_file(text) {
            let file =
                upload::new_file(UNNAMED_FILE, Path::new(text), &upload::read(Path::new(text))?, Some("text/yaml"));
            return Ok(ReplayConfig { files: Some(vec![file]), part, ..ReplayConfig::default() });
        }
        let named = parse_version_name(text).map_err(ClientError::Usage)?;
        Ok::<_, ClientError>(ReplayConfig { name: Some(named.name.into()), version: named.version, files: None, part })
    };
    Ok(RequestedConfigs {
        config: args.config.as_ref().map(|text| config(text, args.part)).transpose()?,
        against: args.against.as_ref().map(|text| config(text, false)).transpose()?,
    })
}

/// The inputs of a replay on this host.
struct Prepared {
    input: Arc<Input>,
    /// The files to try.
    new: NamedFiles,
    /// The files to compare with.
    old: Option<NamedFiles>,
}

async fn download(context: &CommandContext, args: &ReplayArgs) -> Result<Prepared, CliError> {
    let RequestedConfigs { config, against } = requested_configs(args)?;
    let against = against.or_else(|| config.as_ref().map(|_| ReplayConfig::default()));
    let request =
        NewSampleExport { raw: false, configs: [config.unwrap_or_default()].into_iter().chain(against).collect() };
    let export = context.client.call(EXPORT_SAMPLE.at([&args.sample]).body(&request)).await?.body;
    let merged = export.configs.into_iter();
    let mut subjects =
        merged.map(|config| subject(config.name, config.files.into_iter().map(|(name, body)| (name, body.into()))));
    let new = subjects.next().ok_or_else(|| CliError::Failed("the node has sent no files".to_owned()))??;
    Ok(Prepared {
        input: parse_sample(&args.sample, export.lines.as_bytes())?.1,
        new,
        old: subjects.next().transpose()?,
    })
}

async fn read_locally(context: Option<&CommandContext>, args: &ReplayArgs) -> Result<Prepared, CliError> {
    let name = args.config.as_ref().ok_or(CliError::Usage("a sample in a file needs --config"))?;
    let new = read_config(context, name).await?;
    let mut old = None;
    if let Some(name) = &args.against {
        old = Some(read_config(context, name).await?);
    }
    if args.part && old.is_none() {
        return Err(CliError::Usage("with a sample in a file, --part needs --against"));
    }
    Ok(Prepared {
        new: compose(if args.part { old.as_ref() } else { None }, &new)?,
        old: old.map(|old| compose(None, &old)).transpose()?,
        input: read_sample(Path::new(&args.sample))?.1,
    })
}

/// Fills in the references of files as a node would. With a `base`, the files are added to it as a part.
pub(in crate::client) fn compose(base: Option<&NamedFiles>, added: &NamedFiles) -> Result<NamedFiles, ClientError> {
    let sources = Vec::from_iter(base.into_iter().chain([added]).map(|source| (&*source.name, &source.files)));
    let files = compose_without_group(&sources)
        .map_err(|error| ClientError::InvalidFiles(escape(&error.to_string()).into_owned()))?;
    Ok(NamedFiles { name: added.name.clone(), files })
}

async fn read_config(context: Option<&CommandContext>, name: &str) -> Result<NamedFiles, ClientError> {
    let context = match context {
        Some(context) if !is_file(name) => context,
        _ => return subject(name.to_owned(), [(String::new(), upload::read(Path::new(name))?)]),
    };
    let named = parse_version_name(name).map_err(ClientError::Usage)?;
    let number = named.version.map_or_else(|| "newest".to_owned(), |number| number.to_string());
    let call =
        SHOW_VERSION.at([&named.name, &number]).query(&VersionQuery { raw: Some(true), ..VersionQuery::default() });
    let files = context.client.call(call).await?.body.files.into_iter();
    subject(name.to_owned(), files.map(|file| (file.name.to_string(), file.body.unwrap_or_default().into())))
}
