//! `ampora configs`: manages configurations and their immutable versions.

mod diff;
pub(super) mod upload;

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Subcommand;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::CommandContext;
use super::args::{LimitArgs, VersionName, WatchArgs, parse_name, parse_version_name};
use super::cells::unless_empty;
use super::error::ClientError;
use super::legacy::Call;
use super::output::Renderers;
use super::text::{
    RenderOptions, age, card, cell, counted, escape_lines, items, number, short_hash, table, text_at, version, warning,
};
use crate::args::Format;
use crate::{CliError, print_bytes};

/// The subcommands of `ampora configs`.
#[derive(Debug, Subcommand)]
pub enum ConfigsCommand {
    /// Store files as the newest version, even if an older version has the same content
    #[command(after_help = "\
Examples:
  ampora configs put edge collector.yaml
  ampora configs put edge collector.yaml --as collector.yaml
  envsubst < collector.yaml | ampora configs put edge - --comment 'raise the batch size'")]
    Put(PutArgs),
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
    /// File name sent to agents; some agents ignore unnamed files
    #[arg(long = "as", value_name = "FILENAME")]
    file_name: Option<String>,
    /// Comment on the version
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
    /// Accept empty files, which leave collectors without pipelines
    #[arg(long)]
    allow_empty: bool,
}

/// Arguments of `configs list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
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

const LIST: Renderers<serde_json::Value> = Renderers {
    text: list_text,
    names: |response| items(response, "items").iter().map(|item| cell(item, "/name")).collect(),
};

const VERSIONS: Renderers<serde_json::Value> = Renderers {
    text: versions_text,
    names: |response| items(response, "versions").iter().map(|item| version(item, "")).collect(),
};

const DETAILS: Renderers<serde_json::Value> =
    Renderers { text: details_text, names: |response| vec![version(response, "")] };

const CREATED: Renderers<serde_json::Value> =
    Renderers { text: |response, _| put_text(response, true), names: |response| vec![version(response, "")] };

const UNCHANGED: Renderers<serde_json::Value> =
    Renderers { text: |response, _| put_text(response, false), names: |response| vec![version(response, "")] };

const DELETED: Renderers<serde_json::Value> = Renderers {
    text: |response, _| format!("{} deleted\n", cell(response, "/name")),
    names: |response| vec![cell(response, "/name")],
};

pub(super) async fn run(context: &CommandContext, command: ConfigsCommand) -> Result<(), CliError> {
    match command {
        ConfigsCommand::Put(args) => put(context, args).await,
        ConfigsCommand::List(args) => {
            let call = Call::get(&["configurations"]);
            let fetch = async || {
                let call = call.clone();
                context.client.old_pages(call, "items", args.limit.limit).await
            };
            super::legacy::old_watch(context, args.watch, LIST, fetch).await
        }
        ConfigsCommand::Show(args) => show(context, args).await,
        ConfigsCommand::Versions(args) => {
            let call = Call::get(&["configurations", &args.name]);
            let response = context.client.old_pages(call, "versions", args.limit.limit).await?;
            context.old_show_list(&response, VERSIONS)
        }
        ConfigsCommand::Diff(args) => diff::run(context, args).await,
        ConfigsCommand::Delete { name } => {
            let call = Call::new(Method::DELETE, &["configurations", &name]);
            context.client.old_call(call).await?;
            // The response has no body, so there is nothing to print as JSON or YAML.
            if matches!(context.output.format, Format::Json | Format::Yaml) {
                return Ok(());
            }
            context.old_show(&json!({"name": name}), DELETED)
        }
    }
}

async fn put(context: &CommandContext, args: PutArgs) -> Result<(), CliError> {
    let call = Call::new(Method::POST, &["configurations", &args.name, "versions"])
        .with("comment", args.comment.as_ref())
        .with("allow_empty", args.allow_empty.then_some(true))
        .body(upload::body(&args.files, args.file_name.as_deref())?);
    let response = context.client.old_call(call).await?;
    let is_created = response.status == StatusCode::CREATED;
    context.old_show(&response.body, if is_created { CREATED } else { UNCHANGED })
}

async fn show(context: &CommandContext, args: ShowArgs) -> Result<(), CliError> {
    let VersionName { name, version } = args.version;
    let number = version.map_or("newest".to_owned(), |version| version.to_string());
    let call = Call::get(&["configurations", &name, "versions", &number]).with("raw", args.raw.then_some("true"));
    let response = context.client.get(call).await?;
    if !args.raw || !context.output.is_human_readable() {
        return context.old_show(&response, DETAILS);
    }
    match items(&response, "files") {
        [file] => print_bytes(&file_bytes(file)),
        files => {
            Err(ClientError::Usage(format!("--raw prints one file and this version has {}: add -o json", files.len()))
                .into())
        }
    }
}

/// Returns the content of a file, decoding base64 if it is binary.
pub(super) fn file_bytes(file: &Value) -> Vec<u8> {
    let string_field = |field: &str| file.get(field).and_then(Value::as_str);
    match (string_field("body"), string_field("body_base64")) {
        (Some(body), _) => body.as_bytes().to_vec(),
        (None, Some(encoded)) => STANDARD.decode(encoded).unwrap_or_default(),
        (None, None) => Vec::new(),
    }
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["NAME", "NEWEST", "VERSIONS", "HASH", "UPDATED", "BY"];
    if options.is_wide {
        head[3] = "FULL HASH";
    }
    let rows = items(response, "items").iter().map(|item| {
        vec![
            cell(item, "/name"),
            cell(item, "/newest"),
            cell(item, "/versions_count"),
            hash_cell(item, options),
            age(item, "/updated_at", options.now_ms),
            cell(item, "/updated_by"),
        ]
    });
    let empty = "there are no configurations: create one with `ampora configs put NAME FILE`";
    table(&head, rows.collect(), empty)
}

fn versions_text(response: &Value, options: &RenderOptions) -> String {
    let rows = items(response, "versions").iter().map(|item| {
        let size: u64 = items(item, "files").iter().map(|file| number(file, "/size")).sum();
        vec![
            version(item, ""),
            hash_cell(item, options),
            size.to_string(),
            age(item, "/created_at", options.now_ms),
            cell(item, "/created_by"),
            cell(item, "/comment"),
        ]
    });
    let head = ["VERSION", "HASH", "BYTES", "CREATED", "BY", "COMMENT"];
    table(&head, rows.collect(), "there are no versions")
}

fn hash_cell(item: &Value, options: &RenderOptions) -> String {
    if options.is_wide { cell(item, "/hash") } else { short_hash(item, "/hash") }
}

/// Formats the result of `configs put`. `is_created` is false if the newest version already had the same content.
fn put_text(response: &Value, is_created: bool) -> String {
    let (version, hash) = (version(response, ""), cell(response, "/hash"));
    let message = match text_at(response, "/same_bytes_as") {
        _ if !is_created => {
            format!("{version} is the newest version and has these bytes already, hash {hash}")
        }
        Some(earlier_version) => {
            let name = cell(response, "/name");
            format!("{version} created, hash {hash}: the same bytes as {name}@{earlier_version}")
        }
        None => format!("{version} created, hash {hash}"),
    };
    let findings = items(response, "findings").iter();
    let warnings: String = findings.map(|finding| warning(finding) + "\n").collect();
    format!("{message}\nassign it with: ampora groups put GROUP --config {version}\n{warnings}")
}

fn details_text(response: &Value, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("version", version(response, "")),
        ("hash", cell(response, "/hash")),
        ("created", format!("{} by {}", age(response, "/created_at", options.now_ms), cell(response, "/created_by"))),
    ];
    lines.extend(text_at(response, "/comment").map(|comment| ("comment", comment)));
    card(&lines) + &files_text(response)
}

/// Formats the files of a response, each below a header line.
fn files_text(response: &Value) -> String {
    let text = |file: &Value, field: &str| file[field].as_str().unwrap_or_default().to_owned();
    items(response, "files")
        .iter()
        .map(|file| file_text(&text(file, "name"), &text(file, "content_type"), &file_bytes(file)))
        .collect()
}

/// Formats a file below a header line.
pub(super) fn file_text(name: &str, content_type: &str, bytes: &[u8]) -> String {
    let name = unless_empty(name).map_or("unnamed file".to_owned(), |name| format!("file {name}"));
    let content_type = unless_empty(content_type).map_or(String::new(), |content_type| format!(", {content_type}"));
    let mut body = match std::str::from_utf8(bytes) {
        Ok(text) => escape_lines(text),
        Err(_) => format!("# {} that are not text", counted(bytes.len() as u64, "byte", "bytes")),
    };
    if !body.is_empty() && !body.ends_with('\n') {
        body.push('\n');
    }
    format!("\n# {name}{content_type}\n{body}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 60_000 };

    fn version_json(files: &Value) -> Value {
        json!({
            "name": "edge", "version": 3, "hash": "0123456789abcdef", "files": files, "comment": "",
            "created_at": "1970-01-01T00:00:00.000Z", "created_by": "admin",
        })
    }

    #[test]
    fn put_reports_whether_the_version_is_new() {
        let response = version_json(&json!([]));
        let hint = "\nassign it with: ampora groups put GROUP --config edge@3\n";
        assert_eq!(put_text(&response, true), format!("edge@3 created, hash 0123456789abcdef{hint}"));
        let unchanged = "edge@3 is the newest version and has these bytes already";
        assert!(put_text(&response, false).starts_with(unchanged));
        let mut response = response;
        response["same_bytes_as"] = json!(1);
        assert_eq!(
            put_text(&response, true),
            format!("edge@3 created, hash 0123456789abcdef: the same bytes as edge@1{hint}")
        );
    }

    #[test]
    fn version_details_are_followed_by_the_files() {
        let response = version_json(&json!([
            {"name": "", "content_type": "text/yaml", "size": 5, "body": "a: 1"},
            {"name": "b.bin", "content_type": "", "size": 2, "body_base64": "//4="},
        ]));
        assert_eq!(
            details_text(&response, &OPTIONS),
            "version  edge@3\n\
             hash     0123456789abcdef\n\
             created  60s ago by admin\n\
             \n# unnamed file, text/yaml\na: 1\n\
             \n# file b.bin\n# 2 bytes that are not text\n"
        );
    }

    #[test]
    fn file_bytes_decodes_text_and_base64() {
        assert_eq!(file_bytes(&json!({"body": "a\r\n"})), b"a\r\n");
        assert_eq!(file_bytes(&json!({"body_base64": "//4="})), [0xff, 0xfe]);
    }

    #[test]
    fn versions_are_listed_with_their_size_and_comment() {
        let mut item = version_json(&json!([{"name": "", "size": 7}, {"name": "b", "size": 5}]));
        item["comment"] = json!("first");
        let text = versions_text(&json!({"versions": [item]}), &OPTIONS);
        assert_eq!(
            text,
            "VERSION  HASH          BYTES  CREATED  BY     COMMENT\n\
             edge@3   0123456789ab  12     60s ago  admin  first\n"
        );
        assert!(list_text(&json!({"items": []}), &OPTIONS).contains("ampora configs put"));
    }
}
