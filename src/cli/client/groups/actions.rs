//! Implements `ampora groups preview`, `lift`, `revert` and `delete`.

use std::collections::BTreeSet;

use http::Method;
use serde_json::{Value, json};

use super::dry_run::diff_hint;
use super::{CHANGED, DRY_RUN, FileArgs, empty_group_hint, warnings_text};
use crate::client::CommandContext;
use crate::client::args::{LimitArgs, VersionName, parse_name, parse_version_name};
use crate::client::legacy::Call;
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, cell, counted, items, number, table, version};
use crate::{CliError, args::Format};

/// Arguments of `groups preview`.
#[derive(Debug, clap::Args)]
pub struct PreviewArgs {
    /// Name of the group; with --selector, the group does not have to exist
    #[arg(value_parser = parse_name)]
    name: String,
    /// Selector to preview
    #[arg(long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// Priority that the group would have
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Configuration to preview; its newest version unless one is given
    #[arg(long = "config", id = "assign", value_name = "NAME[@V]", value_parser = parse_version_name)]
    assign: Option<VersionName>,
    #[command(flatten)]
    limit: LimitArgs,
}

/// Arguments of `groups delete`, `groups lift` and `groups revert`.
#[derive(Debug, clap::Args)]
pub struct ActionArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    name: String,
    /// Fail if more agents than this would change
    #[arg(long, value_name = "N")]
    max_affected: Option<u32>,
    /// Only show which agents would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(super) file: FileArgs,
}

const PREVIEW: Renderers<serde_json::Value> = Renderers {
    text: |response, _: &RenderOptions| preview_text(response),
    names: |response| {
        items(response, "items")
            .iter()
            .filter(|item| item["changes"] == Value::Bool(true))
            .map(|item| cell(item, "/instance_uid"))
            .collect()
    },
};

/// Shows which agents match and which would change.
pub(super) async fn preview(context: &CommandContext, args: PreviewArgs) -> Result<(), CliError> {
    let assign = args.assign.as_ref();
    let assign = assign.map(|VersionName { name, version }| match version {
        Some(version) => format!("{name}@{version}"),
        None => name.clone(),
    });
    let call = Call::get(&["groups", &args.name, "preview"])
        .with("selector", args.selector.as_ref())
        .with("priority", args.priority)
        .with("configuration", assign);
    let limit = args.limit.limit;
    let response = context.client.old_pages(call, "items", limit).await?;
    context.old_show(&response, PREVIEW)
}

/// Lifts a quarantine or reverts a group. `action` holds the path segments that follow `/groups/{name}`.
pub(super) async fn post_action(context: &CommandContext, args: ActionArgs, action: &[&str]) -> Result<(), CliError> {
    let path = [&["groups", args.name.as_str()], action].concat();
    let call = Call::new(Method::POST, &path)
        .with("dry_run", args.dry_run.then_some(true))
        .with("max_affected", args.max_affected);
    let response = context.client.old_call(call).await?;
    context.old_show(&response.body, if args.dry_run { DRY_RUN } else { CHANGED })
}

const DELETED: Renderers<serde_json::Value> = Renderers {
    text: |response, _| format!("{} deleted\n", cell(response, "/name")),
    names: |response| vec![cell(response, "/name")],
};

const DELETE_DRY_RUN: Renderers<serde_json::Value> = Renderers {
    text: |response, _| {
        format!(
            "nothing was changed\nwithout {}, {} would change\n",
            cell(response, "/name"),
            counted(number(response, "/would_change/count"), "agent", "agents")
        )
    },
    names: super::affected_uids,
};

/// Deletes a group.
pub(super) async fn delete(context: &CommandContext, args: ActionArgs) -> Result<(), CliError> {
    let call = Call::new(Method::DELETE, &["groups", &args.name])
        .with("dry_run", args.dry_run.then_some(true))
        .with("max_affected", args.max_affected);
    let response = context.client.old_call(call).await?.body;
    if args.dry_run {
        return context.old_show(&response, DELETE_DRY_RUN);
    }
    // The response has no body, so there is nothing to print as JSON or YAML.
    if matches!(context.output.format, Format::Json | Format::Yaml) {
        return Ok(());
    }
    context.old_show(&json!({"name": args.name}), DELETED)
}

fn preview_text(response: &Value) -> String {
    let rows = items(response, "items").iter().map(|item| {
        vec![
            cell(item, "/instance_uid"),
            cell(item, "/name"),
            cell(item, "/group"),
            cell(item, "/matches"),
            cell(item, "/changes"),
            version(item, "/from"),
            version(item, "/to"),
        ]
    });
    let agents = items(response, "items").iter();
    let diff_hints: BTreeSet<_> = agents.filter_map(|item| diff_hint(&item["from"], &item["to"])).collect();
    let head = ["UID", "NAME", "GROUP", "MATCHES", "CHANGES", "FROM", "TO"];
    format!(
        "{}{} would match {}, {} would change\n{}{}{}",
        table(&head, rows.collect(), "no agent would belong to it or change"),
        cell(response, "/name"),
        counted(number(response, "/matched"), "agent", "agents"),
        counted(number(response, "/would_change"), "agent", "agents"),
        String::from_iter(diff_hints),
        empty_group_hint(response),
        warnings_text(response),
    )
}
