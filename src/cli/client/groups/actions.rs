//! Implements `ampora groups preview`, `lift`, `revert` and `delete`.

use std::collections::BTreeSet;

use ampora_rest::changes::ChangeQuery;
use ampora_rest::endpoint::Endpoint;
use ampora_rest::groups::{DELETE_GROUP, DeleteDryRun, Group, GroupPreview, PREVIEW_GROUP, PreviewQuery};

use super::dry_run::{self, affected_uids, diff_hint};
use super::{CHANGED, FileArgs, agents_text, empty, warnings_text};
use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::{LimitArgs, VersionName, parse_name, parse_version_name};
use crate::client::cells::{cell, optional, yes_no};
use crate::client::configs::show_deleted;
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::RenderOptions;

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
    max_affected: Option<usize>,
    /// Only show which agents would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(super) file: FileArgs,
}

impl ActionArgs {
    fn query(&self) -> ChangeQuery {
        ChangeQuery { dry_run: self.dry_run.then_some(true), max_affected: self.max_affected }
    }
}

const PREVIEW: Renderers<GroupPreview> = Renderers {
    text: preview_text,
    names: |preview| {
        preview.items.iter().filter(|item| item.changes).map(|item| item.instance_uid.to_string()).collect()
    },
};

const DELETE_DRY_RUN: Renderers<DeleteDryRun> = Renderers {
    text: |DeleteDryRun { name, would_change, .. }, _| {
        format!("nothing was changed\nwithout {}, {} would change\n", cell(name), agents_text(would_change.count))
    },
    names: |dry_run| affected_uids(&dry_run.would_change),
};

/// Shows which agents match and which would change.
pub(super) async fn preview(context: &CommandContext, args: PreviewArgs) -> Result<(), CliError> {
    let configuration = args.assign.map(|VersionName { name, version }| match version {
        Some(version) => format!("{name}@{version}"),
        None => name,
    });
    let query =
        PreviewQuery { selector: args.selector, priority: args.priority, configuration, ..PreviewQuery::default() };
    let reply = context.client.list(PREVIEW_GROUP.at([&args.name]).query(&query), args.limit.limit).await?;
    context.show(&reply, PREVIEW)
}

/// Lifts a quarantine or reverts a group.
pub(super) async fn change(
    context: &CommandContext,
    args: ActionArgs,
    endpoint: Endpoint<1, Group, ChangeQuery, ()>,
) -> Result<(), CliError> {
    let reply = context.client.call(endpoint.at([&args.name]).query(&args.query())).await?;
    if args.dry_run { dry_run::show(context, reply, None) } else { context.show(&reply, CHANGED) }
}

/// Deletes a group.
pub(super) async fn delete(context: &CommandContext, args: ActionArgs) -> Result<(), CliError> {
    let call = DELETE_GROUP.at([&args.name]).query(&args.query());
    if args.dry_run {
        return context.show(&context.client.call(call.returning()).await?, DELETE_DRY_RUN);
    }
    context.client.call(call).await?;
    show_deleted(context, args.name)
}

fn preview_text(preview: &GroupPreview, options: &RenderOptions) -> String {
    let table = Table::new(&preview.items, options)
        .column("UID", |item| item.instance_uid)
        .column("NAME", |item| &item.name)
        .column("GROUP", |item| optional(item.group.as_ref()))
        .column("MATCHES", |item| yes_no(item.matches))
        .column("CHANGES", |item| yes_no(item.changes))
        .column("FROM", |item| optional(item.from.as_ref()))
        .column("TO", |item| optional(item.to.as_ref()));
    let diff_hints: BTreeSet<_> =
        preview.items.iter().filter_map(|item| diff_hint(item.from.as_ref(), item.to.as_ref())).collect();
    format!(
        "{}{} would match {}, {} would change\n{}{}{}",
        table.render("no agent would belong to it or change"),
        cell(&preview.name),
        agents_text(preview.matched),
        agents_text(preview.would_change),
        String::from_iter(diff_hints),
        empty::hint(&preview.name, preview.matched, &preview.taken_by),
        warnings_text(&preview.warnings),
    )
}
