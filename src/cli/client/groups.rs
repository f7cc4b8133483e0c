//! `ampora groups`: manages groups and their assigned configurations. A selector defines a group's agents.

use std::path::PathBuf;

use actions::{ActionArgs, PreviewArgs};
use clap::{Subcommand, ValueEnum};
use dry_run::{affected_uids, dry_run_text};
use http::{Method, StatusCode};
use serde_json::{Map, Value, json};

use super::CommandContext;
use super::args::{LimitArgs, VersionName, WatchArgs, parse_name, parse_version_name};
use super::error::ClientError;
use super::legacy::Body;
use super::legacy::Call;
use super::output::Renderers;
use super::regions::scope::list_table;
use super::text::{RenderOptions, age, card, cell, counted, items, number, text_at, version};
use crate::CliError;

mod actions;
mod dry_run;
mod empty;
mod variables;

/// The subcommands of `ampora groups`.
#[derive(Debug, Subcommand)]
pub enum GroupsCommand {
    /// Create or update a group; omitted options keep their values
    #[command(after_help = "\
An agent belongs to the group with the highest priority whose selector matches it.

Examples:
  ampora groups put dev --selector env=dev --config edge
  ampora groups put prod --selector 'env in (prod,staging), !legacy' --priority 10 --config edge@3
  ampora groups put prod --var gateway=otel.eu.example:4317
  ampora groups put prod --config edge@4 --dry-run")]
    Put(PutArgs),
    /// List groups and the progress of their agents
    List(ListArgs),
    /// Show one group
    Show(ShowArgs),
    /// Delete a group; its agents go to the next one that matches them
    Delete(ActionArgs),
    /// Show which agents a group has, or would have, and which would change
    #[command(after_help = "\
Examples:
  ampora groups preview prod
  ampora groups preview prod --selector 'env in (prod,staging)'
  ampora groups preview prod --config edge@4")]
    Preview(PreviewArgs),
    /// Release a quarantined version: agents get it again, ten at first
    Lift(ActionArgs),
    /// Return all agents of a group to the last version that worked
    Revert(ActionArgs),
}

impl GroupsCommand {
    /// Takes the path of the node's configuration file from `--config`. Returns `None` for `put` and `preview`, where
    /// that option names the configuration to assign instead.
    pub(super) fn take_config_file(&mut self) -> Option<PathBuf> {
        match self {
            Self::Put(_) | Self::Preview(_) => None,
            Self::List(args) => args.file.config.take(),
            Self::Show(args) => args.file.config.take(),
            Self::Delete(args) | Self::Lift(args) | Self::Revert(args) => args.file.config.take(),
        }
    }
}

/// The configuration file of the node.
#[derive(Debug, clap::Args)]
pub(super) struct FileArgs {
    /// Configuration file from which the node's address is taken
    #[arg(long, value_name = "FILE", value_parser = parse_config_path)]
    pub(super) config: Option<PathBuf>,
}

/// Parses `--config` as a path. Rejects `NAME@VERSION`, which is valid for `--config` only in other subcommands.
fn parse_config_path(text: &str) -> Result<PathBuf, String> {
    if parse_version_name(text).is_ok_and(|named| named.version.is_some()) {
        return Err(format!(
            "expected the node's configuration file; to assign a version, use \
             `ampora groups put GROUP --config {text}`"
        ));
    }
    Ok(text.into())
}

/// Arguments of `groups put`.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    name: String,
    /// Selector for the members, such as `env=prod`, or `*` for all agents; required for a new
    /// group
    #[arg(long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// If several groups match an agent, the highest priority wins [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Configuration to assign; its newest version unless one is given
    #[arg(long = "config", id = "assign", value_name = "NAME[@V]", value_parser = parse_version_name)]
    assign: Option<VersionName>,
    /// Assign nothing: the group offers no configuration
    #[arg(long, conflicts_with = "assign")]
    no_config: bool,
    /// Rollout pace: slow-start (ten agents first, doubling as they confirm) or all-at-once
    #[arg(long, value_enum, hide_possible_values = true)]
    pace: Option<Pace>,
    #[command(flatten)]
    variables: variables::VariableArgs,
    /// Fail if more agents than this would change
    #[arg(long, value_name = "N")]
    max_affected: Option<u32>,
    /// Assign the version even if agents lack components that it uses
    #[arg(long)]
    allow_missing: bool,
    /// Only show which agents would change
    #[arg(long)]
    dry_run: bool,
}

/// The pace of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Pace {
    /// Ten agents first, doubling as they confirm.
    SlowStart,
    /// All agents at once.
    AllAtOnce,
}

/// Arguments of `groups list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    file: FileArgs,
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `groups show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    file: FileArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

const LIST: Renderers<serde_json::Value> = Renderers {
    text: list_text,
    names: |response| items(response, "items").iter().map(|item| cell(item, "/name")).collect(),
};

const DETAILS: Renderers<serde_json::Value> =
    Renderers { text: details_text, names: |response| vec![cell(response, "/name")] };

const CREATED: Renderers<serde_json::Value> =
    Renderers { text: |response, _| put_text(response, "created"), names: DETAILS.names };

const CHANGED: Renderers<serde_json::Value> =
    Renderers { text: |response, _| put_text(response, "changed"), names: DETAILS.names };

const DRY_RUN: Renderers<serde_json::Value> =
    Renderers { text: |response, _| dry_run_text(response), names: |response| affected_uids(response) };

const UNCHANGED: Renderers<serde_json::Value> =
    Renderers { text: |response, _| put_text(response, "unchanged"), names: DETAILS.names };

pub(super) async fn run(context: &CommandContext, command: GroupsCommand) -> Result<(), CliError> {
    match command {
        GroupsCommand::Put(args) => put(context, args).await,
        GroupsCommand::List(args) => {
            let call = Call::get(&["groups"]);
            let fetch = async || {
                let call = call.clone();
                context.client.old_pages(call, "items", args.limit.limit).await
            };
            super::legacy::old_watch(context, args.watch, LIST, fetch).await
        }
        GroupsCommand::Preview(args) => actions::preview(context, args).await,
        GroupsCommand::Lift(args) => actions::post_action(context, args, &["quarantine", "lift"]).await,
        GroupsCommand::Revert(args) => actions::post_action(context, args, &["revert"]).await,
        GroupsCommand::Show(args) => {
            let fetch = async || context.client.get(Call::get(&["groups", &args.name])).await;
            super::legacy::old_watch(context, args.watch, DETAILS, fetch).await
        }
        GroupsCommand::Delete(args) => actions::delete(context, args).await,
    }
}

async fn put(context: &CommandContext, args: PutArgs) -> Result<(), CliError> {
    let mut body = request_body(&args)?;
    let before = context.client.get(Call::get(&["groups", &args.name]));
    // Ignore errors: this request fails if the group does not exist yet.
    let before = before.await.ok();
    let revision = args.variables.merge_into(&mut body, before.as_ref());
    let call = Call::new(Method::PUT, &["groups", &args.name])
        .with("dry_run", args.dry_run.then_some(true))
        .at_revision(revision)
        .body(Body::Json(body));
    let mut response = context.client.old_call(call).await?;
    if args.dry_run
        && context.output.is_human_readable()
        && let Some(before) = &before
    {
        // `dry_run_text` suggests a diff from this version to the new one.
        response.body["from"] = before["settled"].clone();
    }
    let renderers = match response.status {
        _ if args.dry_run => DRY_RUN,
        StatusCode::CREATED => CREATED,
        _ if before.is_some_and(|before| has_same_settings(&before, &response.body)) => UNCHANGED,
        _ => CHANGED,
    };
    context.old_show(&response.body, renderers)
}

/// Returns whether the group's settings are unchanged.
fn has_same_settings(before: &Value, after: &Value) -> bool {
    let fields = ["selector", "priority", "configuration", "pace", "variables"];
    fields.iter().all(|field| before.get(field) == after.get(field))
}

/// Builds the request body from the options that were given.
fn request_body(args: &PutArgs) -> Result<Value, ClientError> {
    let mut body = Map::new();
    let mut set = |field: &str, value: Option<Value>| {
        body.extend(value.map(|value| (field.to_owned(), value)));
    };
    set("selector", args.selector.as_deref().map(Value::from));
    set("priority", args.priority.map(Value::from));
    let assign = args.assign.as_ref().map(|VersionName { name, version }| match version {
        Some(version) => json!({"name": name, "version": version}),
        None => json!({"name": name}),
    });
    set("configuration", assign.or(args.no_config.then_some(Value::Null)));
    set(
        "pace",
        args.pace.map(|pace| {
            Value::from(match pace {
                Pace::SlowStart => "slow-start",
                Pace::AllAtOnce => "all-at-once",
            })
        }),
    );
    if body.is_empty() && args.variables.is_empty() {
        return Err(ClientError::Usage(
            "nothing to change: name at least one of --selector, --priority, --config, --no-config, --var, --unset-var and --pace".to_owned(),
        ));
    }
    body.extend(args.max_affected.map(|max| ("max_affected".to_owned(), Value::from(max))));
    if args.allow_missing {
        body.insert("allow_missing".to_owned(), Value::from(true));
    }
    Ok(Value::Object(body))
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["NAME", "PRIORITY", "SELECTOR", "CONFIG", "AGENTS", "CONFIRMED", "TO CHANGE", "FAILED"];
    if options.is_wide {
        head.extend(["PACE", "SETTLED", "NEXT", "CHANGED", "BY"]);
    }
    let rows = items(response, "items").iter().map(|group| {
        let mut row = vec![
            cell(group, "/name"),
            cell(group, "/priority"),
            cell(group, "/selector"),
            assigned_text(group),
            connected_text(group),
            cell(group, "/confirmed"),
            cell(group, "/affected"),
            cell(group, "/failed"),
        ];
        if options.is_wide {
            row.extend([
                cell(group, "/pace"),
                version(group, "/settled"),
                version(group, "/next"),
                age(group, "/changed_at", options.now_ms),
                cell(group, "/changed_by"),
            ]);
        }
        row
    });
    let empty = "no groups: create one with `ampora groups put dev --selector env=dev --config \
         CONFIGURATION`";
    list_table(response, &head, rows.collect(), empty)
}

fn details_text(group: &Value, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("group", cell(group, "/name")),
        ("selector", cell(group, "/selector")),
        ("priority", cell(group, "/priority")),
        ("configuration", assigned_text(group)),
        ("pace", cell(group, "/pace")),
        ("agents", progress_text(group)),
        ("changed", format!("{} by {}", age(group, "/changed_at", options.now_ms), cell(group, "/changed_by"))),
    ];
    if let Some(window) = group.get("window").filter(|value| !value.is_null()) {
        let text = format!(
            "{}, opened {}",
            counted(number(window, "/agents"), "agent", "agents"),
            age(window, "/opened_at", options.now_ms)
        );
        lines.insert(6, ("window", text));
    }
    if let Some(quarantined) = group.get("quarantined").filter(|value| !value.is_null()) {
        let text = format!("{}: {}", version(quarantined, ""), cell(quarantined, "/reason"));
        lines.insert(6, ("quarantined", text));
    }
    lines.extend(variables::lines(group));
    lines.extend(recovery_hint(group).map(|text| ("hint", text)));
    card(&lines) + &warnings_text(group)
}

/// Formats the version that is fully rolled out, and any version that is rolling out or quarantined.
fn assigned_text(group: &Value) -> String {
    if group.get("configuration").is_none_or(Value::is_null) {
        return "nothing is assigned".to_owned();
    }
    if group.pointer("/next/version").is_none() {
        return version(group, "/settled");
    }
    let state = if is_quarantined(group) { "quarantined" } else { "rolling out" };
    let next = version(group, "/next");
    if group.get("settled").is_none_or(Value::is_null) {
        return format!("{next}, {state}");
    }
    match version(group, "/settled") {
        settled if settled == next => format!("{settled} (new variables {state})"),
        settled => format!("{settled} ({next} {state})"),
    }
}

/// Returns whether the next version is quarantined.
fn is_quarantined(group: &Value) -> bool {
    let next = group.pointer("/next/hash");
    let quarantined = group.pointer("/quarantined_hashes");
    let mut quarantined = quarantined.and_then(Value::as_array).into_iter().flatten();
    next.is_some() && quarantined.any(|hash| Some(hash) == next)
}

/// Formats the numbers of connected and offline members.
fn connected_text(group: &Value) -> String {
    let disconnected = number(group, "/disconnected");
    let connected = number(group, "/matched").saturating_sub(disconnected);
    match disconnected {
        0 => connected.to_string(),
        _ => format!("{connected} (+{disconnected} offline)"),
    }
}

/// Suggests how to recover from a quarantine, or from failures that did not trigger one, as in a small group.
fn recovery_hint(group: &Value) -> Option<String> {
    let name = cell(group, "/name");
    let can_revert = ["/next/version", "/previous/version"].iter().any(|pointer| group.pointer(pointer).is_some());
    if is_quarantined(group) {
        Some(format!(
            "assign a corrected version, abandon it with `ampora groups revert {name}`, or offer \
             it again with `ampora groups lift {name}`"
        ))
    } else if can_revert && number(group, "/failed") > 0 {
        Some(format!("`ampora groups revert {name}` returns to the previous version"))
    } else {
        None
    }
}

/// Formats the rollout progress of the members.
fn progress_text(group: &Value) -> String {
    let mut text = format!(
        "{}, {} confirmed, {} to change",
        counted(number(group, "/matched").saturating_sub(number(group, "/disconnected")), "agent", "agents"),
        number(group, "/confirmed"),
        number(group, "/affected"),
    );
    if let failed @ 1.. = number(group, "/failed") {
        text.push_str(&format!(", {failed} failed"));
    }
    if let disconnected @ 1.. = number(group, "/disconnected") {
        text.push_str(&format!("; {disconnected} more are offline"));
    }
    text
}

/// Formats the node's warnings, one per line.
fn warnings_text(group: &Value) -> String {
    let warnings = items(group, "warnings").iter();
    let lines = warnings.map(|warning| format!("warning: {}\n", cell(warning, "")));
    lines.collect()
}

fn put_text(group: &Value, verb: &str) -> String {
    format!(
        "{} {verb}: {}\n\
         configuration  {}\n\
         agents         {}\n{}{}{}",
        cell(group, "/name"),
        cell(group, "/selector"),
        assigned_text(group),
        progress_text(group),
        text_at(group, "/rollout")
            .map_or_else(String::new, |id| format!("follow it with: ampora rollouts show {id} --watch\n")),
        empty_group_hint(group),
        warnings_text(group)
    )
}

/// Formats the hint that explains why a group has no agents.
fn empty_group_hint(response: &Value) -> String {
    empty::reason(response).map_or_else(String::new, |reason| format!("hint: {reason}\n"))
}

#[cfg(test)]
mod tests;
