//! `ampora configs`: manages configurations and their immutable versions.

mod diff;
pub(super) mod new;
mod processors;
mod rollout;
pub(super) mod test;
pub(super) mod upload;

use std::path::PathBuf;

use ampora_api_types::checks::{Finding, Severity};
use ampora_api_types::configurations::{
    CREATE_VERSION, Configuration, ConfigurationList, ConfigurationListQuery, CreatedVersion, DELETE_CONFIGURATION,
    FileWithBody, LIST_CONFIGURATIONS, SHOW_CONFIGURATION, SHOW_VERSION, UploadQuery, VersionQuery, VersionWithFiles,
};
use ampora_api_types::revisions::VersionFailure;
use ampora_collector::files::is_valid_after_merge;
use ampora_proto::config::{File, Files};
use ampora_text::counted;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Subcommand;
use http::StatusCode;

use self::upload::Content;
use super::args::{LimitArgs, VersionName, WatchArgs, parse_name, parse_version_name};
use super::cells::{age, cell, joined, optional, short_hash, unless_empty};
use super::check::CollectorArgs;
use super::error::ClientError;
use super::http::Client;
use super::output::Renderers;
use super::table::Table;
use super::teams::TeamArgs;
use super::text::{RenderOptions, card, escape_lines};
use super::{CommandContext, watch};
use crate::{CliError, print_bytes};

/// The subcommands of `ampora configs`.
#[derive(Debug, Subcommand)]
pub enum ConfigsCommand {
    /// Write a first configuration, or add processors to a group; asks for what is missing
    #[command(after_help = new::help())]
    New(new::NewArgs),
    /// Store files as the newest version, even if an older version has the same content
    #[command(after_help = "\
Examples:
  ampora configs put edge collector.yaml
  ampora configs put edge collector.yaml --as collector.yaml
  envsubst < collector.yaml | ampora configs put edge - --comment 'raise the memory limit'")]
    Put(PutArgs),
    /// Check a collector configuration and show its errors and pipelines
    #[command(after_help = "\
Works offline. With --group, it asks a node which components the agents of that group lack.
With --collector, it shows what breaks if the agents are upgraded to that collector.

Examples:
  ampora configs check collector.yaml
  ampora configs check base.yaml site.yaml --group prod
  ampora configs check --collector ./otelcol-contrib --all-groups")]
    Check(CollectorArgs),
    /// Run saved samples through their configurations, and compare the result with the expected output
    #[command(after_help = "\
Works offline. Each NAME.jsonl below DIR is a sample, and NAME.expected.jsonl has its expected output.
In a directory of `apply`, a sample runs through the group that its folder names, or that it was taken from.
Elsewhere, it runs through NAME.yaml.

Examples:
  ampora samples save 3f9a02c1 fleet/tests/checkout.jsonl
  ampora configs test fleet --update
  ampora configs test fleet --collector ./otelcol-contrib --junit results.xml")]
    Test(test::TestArgs),
    /// List configurations
    List(ListArgs),
    /// Show a version with its files; the newest one when no version is named
    #[command(after_help = "\
Examples:
  ampora configs show edge
  ampora configs show edge@3 --raw > collector.yaml")]
    Show(ShowArgs),
    /// List the versions of a configuration, newest first
    Versions(VersionsArgs),
    /// Show the differences between two versions
    #[command(after_help = "\
Examples:
  ampora configs diff edge 2 3
  ampora configs diff edge 2 newest | less")]
    Diff(diff::DiffArgs),
    /// Move every group that uses a configuration, also as a part, to its newest version
    #[command(after_help = "\
The groups change together, and each follows its own plan.

Examples:
  ampora configs rollout export-logs --dry-run
  ampora configs rollout export-logs")]
    Rollout(rollout::RolloutArgs),
    /// Delete a configuration that no group uses, with all its versions
    Delete {
        /// Configuration
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// Arguments of `configs put`.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Configuration; created if it does not exist
    #[arg(value_parser = parse_name)]
    name: String,
    /// Files, or `-` for standard input; multiple files keep their names, a single file is unnamed
    /// unless --as is given
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// File name sent to agents, once for each file; some agents ignore unnamed files
    #[arg(long = "as", value_name = "FILENAME")]
    file_names: Vec<String>,
    /// Content type sent to agents, such as application/yaml [default: follows from the extension]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Comment on the version
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
    /// Accept empty files, which leave collectors without pipelines
    #[arg(long)]
    allow_empty: bool,
    #[command(flatten)]
    team: TeamArgs,
}

/// Arguments of `configs list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only configurations with this text in their newest version, or in one that a group uses
    #[arg(long, value_name = "TEXT")]
    contains: Option<String>,
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `configs show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// Configuration, or one version of it
    #[arg(id = "which", value_name = "NAME[@V]", value_parser = parse_version_name)]
    version: VersionName,
    /// Print the file exactly as it was stored, with its secrets; this leaves an audit record
    #[arg(long)]
    raw: bool,
}

/// Arguments of `configs versions`.
#[derive(Debug, clap::Args)]
pub struct VersionsArgs {
    /// Configuration
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    limit: LimitArgs,
}

const LIST: Renderers<ConfigurationList> =
    Renderers { text: list_text, names: |list| list.items.iter().map(|item| item.name.to_string()).collect() };

const VERSIONS: Renderers<Configuration> = Renderers {
    text: versions_text,
    names: |configuration| configuration.versions.iter().map(|item| version_name(&item.name, item.version)).collect(),
};

const MATCHES: Renderers<ConfigurationList> = Renderers { text: matches_text, names: LIST.names };

const DETAILS: Renderers<VersionWithFiles> =
    Renderers { text: details_text, names: |shown| vec![version_name(&shown.name, shown.version)] };

const CREATED: Renderers<CreatedVersion> = Renderers {
    text: |created, _| put_text(created, true),
    names: |created| vec![version_name(&created.version.name, created.version.version)],
};

const UNCHANGED: Renderers<CreatedVersion> =
    Renderers { text: |newest, _| put_text(newest, false), names: CREATED.names };

pub(super) async fn run(context: &CommandContext, command: ConfigsCommand) -> Result<(), CliError> {
    let client = &context.client;
    match command {
        ConfigsCommand::New(args) => new::run(context, args).await,
        ConfigsCommand::Put(args) => put(context, args).await,
        ConfigsCommand::List(args) => {
            let renderers = if args.contains.is_some() { MATCHES } else { LIST };
            let query = ConfigurationListQuery { contains: args.contains, ..ConfigurationListQuery::default() };
            let fetch = async || client.list(LIST_CONFIGURATIONS.call().query(&query), args.limit.limit).await;
            watch::show(context, args.watch, renderers, fetch).await
        }
        // The check may need no node, so `client::run` handles it before it connects.
        ConfigsCommand::Check(_) | ConfigsCommand::Test(_) => Ok(()),
        ConfigsCommand::Show(args) => show(context, args).await,
        ConfigsCommand::Versions(args) => {
            let reply = client.pages(SHOW_CONFIGURATION.at([&args.name]), "versions", args.limit.limit).await?;
            context.show_list(&reply, VERSIONS)
        }
        ConfigsCommand::Diff(args) => diff::run(context, args).await,
        ConfigsCommand::Rollout(args) => rollout::run(context, args).await,
        ConfigsCommand::Delete { name } => context.delete(DELETE_CONFIGURATION.at([&name]).request, &name).await,
    }
}

async fn put(context: &CommandContext, args: PutArgs) -> Result<(), CliError> {
    let query =
        UploadQuery { allow_empty: args.allow_empty.then_some(true), comment: args.comment, team: args.team.team };
    let call = CREATE_VERSION.at([&args.name]).query(&query);
    let call = match upload::content(&args.files, &args.file_names, args.content_type.as_deref())? {
        Content::Yaml(bytes) => call.raw_body("text/yaml", bytes),
        Content::Files(version) => call.body(&version),
    };
    let reply = context.client.call(call).await?;
    context.show(&reply, if reply.status == StatusCode::CREATED { CREATED } else { UNCHANGED })
}

async fn show(context: &CommandContext, args: ShowArgs) -> Result<(), CliError> {
    let VersionName { name, version } = args.version;
    let number = version.map_or("newest".to_owned(), |version| version.to_string());
    let query = VersionQuery { raw: args.raw.then_some(true), hash: None };
    let reply = context.client.call(SHOW_VERSION.at([&name, &number]).query(&query)).await?;
    if !args.raw || !context.output.is_human_readable() {
        return context.show(&reply, DETAILS);
    }
    match &reply.body.files[..] {
        [file] => print_bytes(&file_bytes(file)),
        files => {
            Err(ClientError::Usage(format!("--raw prints one file and this version has {}: add -o json", files.len()))
                .into())
        }
    }
}

/// Fetches the files of a version without redaction.
pub(super) async fn raw_files(client: &Client, name: &str, version: u32) -> Result<Files, ClientError> {
    let raw = VersionQuery { raw: Some(true), hash: None };
    let call = SHOW_VERSION.at([name, &version.to_string()]).query(&raw);
    let files = client.call(call).await?.body.files;
    let files = files.iter().map(|file| File {
        name: file.name.clone(),
        content_type: file.content_type.clone(),
        body: file_bytes(file).into(),
    });
    Files::new(files.collect()).map_err(|error| ClientError::Usage(error.to_string()))
}

/// Returns the content of a file, decoding base64 if it is binary.
pub(super) fn file_bytes(file: &FileWithBody) -> Vec<u8> {
    match (&file.body, &file.body_base64) {
        (Some(body), _) => body.as_bytes().to_vec(),
        (None, Some(encoded)) => STANDARD.decode(encoded).unwrap_or_default(),
        (None, None) => Vec::new(),
    }
}

fn version_name(configuration: &str, number: u32) -> String {
    cell(format_args!("{configuration}@{number}"))
}

fn matches_text(list: &ConfigurationList, options: &RenderOptions) -> String {
    let lines: Vec<_> = list.items.iter().flat_map(|item| item.matches.iter().map(move |line| (item, line))).collect();
    Table::new(&lines, options)
        .column("VERSION", |(item, line)| version_name(&item.name, line.version))
        .column("ASSIGNED TO", |(item, line)| {
            joined(item.used_by.iter().filter(|user| user.version == line.version).map(|user| &user.group), ", ")
        })
        .wide("FILE", |(_, line)| &line.file)
        .column("LINE", |(_, line)| line.line)
        .column("TEXT", |(_, line)| &line.text)
        .render("no configuration contains this text outside its secrets")
}

fn list_text(list: &ConfigurationList, options: &RenderOptions) -> String {
    Table::new(&list.items, options)
        .column("NAME", |item| &item.name)
        .teams(|item| item.team.as_ref())
        .column("NEWEST", |item| item.newest)
        .column("VERSIONS", |item| item.versions_count)
        .column(if options.is_wide { "FULL HASH" } else { "HASH" }, |item| {
            hash_cell(item.hash.as_deref().unwrap_or_default(), options)
        })
        .column("UPDATED", |item| age(item.updated_at.as_deref().unwrap_or_default(), options.now))
        .column("BY", |item| optional(item.updated_by.as_ref()))
        .render("there are no configurations: create one with `ampora configs new` or `ampora configs put`")
        + &failures_text(list.items.iter().flat_map(|item| &item.failures))
}

fn versions_text(configuration: &Configuration, options: &RenderOptions) -> String {
    Table::new(&configuration.versions, options)
        .column("VERSION", |item| version_name(&item.name, item.version))
        .column("HASH", |item| hash_cell(&item.hash, options))
        .column("BYTES", |item| optional(item.files.iter().map(|file| file.size.map(u64::from)).sum::<Option<u64>>()))
        .column("CREATED", |item| age(&item.created_at, options.now))
        .column("BY", |item| &item.created_by)
        .column("COMMENT", |item| &item.comment)
        .render("there are no versions")
        + &failures_text(&configuration.failures)
}

/// Formats one line for each group in which a version has failed.
fn failures_text<'a>(failures: impl IntoIterator<Item = &'a VersionFailure>) -> String {
    failures.into_iter().map(|failure| cell(format_args!("warning: {failure}")) + "\n").collect()
}

fn hash_cell(hash: &str, options: &RenderOptions) -> String {
    if options.is_wide { cell(hash) } else { short_hash(hash) }
}

/// Formats the result of `configs put`. `is_created` is false if the newest version already had the same content.
fn put_text(created: &CreatedVersion, is_created: bool) -> String {
    let name = &created.version.name;
    let version = version_name(name, created.version.version);
    let hash = cell(&created.version.hash);
    let message = match created.same_bytes_as {
        _ if !is_created => format!("{version} is the newest version and has these bytes already, hash {hash}"),
        Some(earlier) => format!("{version} created, hash {hash}: the same bytes as {}", version_name(name, earlier)),
        None => format!("{version} created, hash {hash}"),
    };
    let findings: String = created.findings.iter().map(|finding| finding_text(finding) + "\n").collect();
    if created.groups_behind > 0 {
        let groups = counted(created.groups_behind, "group", "groups");
        return format!("{message}\nroll it out to {groups} with: ampora configs rollout {}\n{findings}", cell(name));
    }
    let errors: Vec<_> = created.findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
    if errors.is_empty() || errors.into_iter().any(is_valid_after_merge) {
        return format!("{message}\nassign it with: ampora groups put GROUP --config {version}\n{findings}");
    }
    format!(
        "{message}\n{findings}it is not complete by itself, but it can be a part: ampora groups put GROUP --part {version}\n"
    )
}

/// Formats a finding with its location. Errors get a milder label, because the version has been stored despite them.
fn finding_text(finding: &Finding) -> String {
    let Finding { severity, file, line, column, message, .. } = finding;
    let label = match severity {
        Severity::Error if is_valid_after_merge(finding) => "warning".to_owned(),
        Severity::Error => "unless other files complete it".to_owned(),
        Severity::Warning | Severity::Info | Severity::Other(_) => cell(severity),
    };
    let file = unless_empty(file).map_or_else(String::new, |file| format!("{file}, "));
    format!("{label}: {file}line {line}, column {column}: {}", cell(message))
}

fn details_text(shown: &VersionWithFiles, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("version", version_name(&shown.name, shown.version)),
        ("hash", cell(&shown.hash)),
        ("created", format!("{} by {}", age(&shown.created_at, options.now), cell(&shown.created_by))),
    ];
    lines.extend(unless_empty(&shown.comment).map(|comment| ("comment", comment)));
    let mut text = card(&lines) + &failures_text(&shown.failures);
    text.extend(shown.files.iter().map(|file| file_text(&file.name, &file.content_type, &file_bytes(file))));
    text
}

/// Formats a file below a header line.
pub(super) fn file_text(name: &str, content_type: &str, bytes: &[u8]) -> String {
    let name = unless_empty(name).map_or("unnamed file".to_owned(), |name| format!("file {name}"));
    let content_type = unless_empty(content_type).map_or(String::new(), |content_type| format!(", {content_type}"));
    let mut body = match std::str::from_utf8(bytes) {
        Ok(text) => escape_lines(text),
        Err(_) => format!("# {} that are not text", counted(bytes.len(), "byte", "bytes")),
    };
    if !body.is_empty() && !body.ends_with('\n') {
        body.push('\n');
    }
    format!("\n# {name}{content_type}\n{body}")
}

#[cfg(test)]
mod tests;
