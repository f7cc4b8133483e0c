//! `ampora groups`: manages groups and their assigned configurations. A selector defines a group's agents.

mod delete;
mod empty;
pub(super) mod generated_part;
pub(super) mod parts;
mod put;
pub(super) mod variables;

use std::path::PathBuf;

use ampora_api_types::change_requests::Approval;
use ampora_api_types::client::Reply;
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{BlockedRevision, Group, GroupList, LIST_GROUPS, RevisionRef, SHOW_GROUP};
use ampora_api_types::rollouts::RolloutState;
use clap::Subcommand;

use self::delete::DeleteArgs;
use self::put::PutArgs;
use super::args::{LimitArgs, WatchArgs, parse_name, parse_version_name};
use super::cells::{age, cell, joined, optional};
use super::change::EffectArgs;
use super::effect::{self, DRY_RUN_NOTICE, Run};
use super::output::Renderers;
use super::rollouts::{failed_agents_hint, follow_hint};
use super::table::Table;
use super::text::{RenderOptions, agents_text, card, escape_lines};
use super::times::duration_text;
use super::{CommandContext, plan, teams, watch};
use crate::CliError;

/// The subcommands of `ampora groups`.
#[derive(Debug, Subcommand)]
pub enum GroupsCommand {
    /// Create or update a group; omitted options keep their values
    #[command(after_help = "\
Examples:
  ampora groups put dev --selector env=dev --config edge
  ampora groups put prod --selector 'env in (prod,staging), !legacy' --priority 10 --config edge@3
  ampora groups put prod --part export-logs --part nginx:app=nginx --var gateway=otel.example:4317
  ampora groups put prod --plan 10,50,100 --soak 30m
  ampora groups put prod --config edge@4 --dry-run
  ampora groups put prod --unset part.nginx --comment 'nginx is gone' --watch")]
    Put(Box<PutArgs>),
    /// List groups and the progress of their agents
    List(ListArgs),
    /// Show one group
    Show(ShowArgs),
    /// Delete a group; its agents go to the next one that matches them
    Delete(DeleteArgs),
}

impl GroupsCommand {
    /// Takes the path of the node's configuration file from `--config`. Returns `None` for `put`, where that option
    /// names the configuration to assign instead.
    pub(super) fn take_config_file(&mut self) -> Option<PathBuf> {
        match self {
            Self::Put(_) => None,
            Self::List(args) => args.file.config.take(),
            Self::Show(args) => args.file.config.take(),
            Self::Delete(args) => args.file.config.take(),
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

const LIST: Renderers<GroupList> =
    Renderers { text: list_text, names: |list| list.items.iter().map(|group| group.name.to_string()).collect() };

const DETAILS: Renderers<Group> = Renderers { text: details_text, names: |group| vec![group.name.to_string()] };

pub(super) const CREATED: Renderers<Group> =
    Renderers { text: |group, _| put_text(group, "created"), names: DETAILS.names };

const CHANGED: Renderers<Group> = Renderers { text: |group, _| put_text(group, "changed"), names: DETAILS.names };

const UNCHANGED: Renderers<Group> = Renderers { text: |group, _| put_text(group, "unchanged"), names: DETAILS.names };

pub(super) const DRY_RUN: Renderers<Group> = Renderers { text: |group, _| dry_run_text(group), names: DETAILS.names };

pub(super) async fn run(context: &CommandContext, command: GroupsCommand) -> Result<(), CliError> {
    match command {
        GroupsCommand::Put(args) => put::run(context, *args).await,
        GroupsCommand::List(args) => {
            let fetch = async || context.client.list(LIST_GROUPS.call(), args.limit.limit).await;
            watch::show(context, args.watch, LIST, fetch).await
        }
        GroupsCommand::Show(args) => {
            let fetch = async || context.client.call(SHOW_GROUP.at([&args.name])).await;
            watch::show(context, args.watch, DETAILS, fetch).await
        }
        GroupsCommand::Delete(args) => delete::run(context, args).await,
    }
}

/// Prints the answer to a change of a group, or to its dry run.
pub(super) fn show_change(context: &CommandContext, reply: &Reply<Group>, effect: &EffectArgs) -> Result<(), CliError> {
    context.show(reply, if effect.dry_run { DRY_RUN } else { CHANGED })
}

fn list_text(list: &GroupList, options: &RenderOptions) -> String {
    let table = Table::new(&list.items, options)
        .regions(list.incomplete.as_deref(), |group| group.region.as_ref())
        .column("NAME", |group| &group.name)
        .teams(|group| group.team.as_ref())
        .column("PRIORITY", |group| group.priority)
        .column("SELECTOR", |group| &group.selector)
        .column("CONFIG", configuration_text);
    with_progress(table)
        .wide("PLAN", |group| cell(group.plan.name()))
        .wide("FLOW", |group| group.flow)
        .wide("CHANGED", |group| age(&group.updated_at, options.now))
        .wide("BY", |group| &group.updated_by)
        .render("no groups: create one with `ampora groups put dev --selector env=dev --config CONFIGURATION`")
}

/// Formats groups with their revisions, as a section of `ampora status`.
pub(super) fn overview(groups: &[Group], options: &RenderOptions) -> String {
    with_progress(Table::new(groups, options).column("GROUP", |group| &group.name)).render_as_section()
}

fn with_progress(table: Table<'_, Group>) -> Table<'_, Group> {
    table
        .column("AGENTS", connected_text)
        .column("UP TO DATE", |group| group.up_to_date)
        .column("OUTDATED", |group| group.outdated)
        .column("FAILED", |group| group.failed)
        .column("RUNS", assigned_text)
}

/// Formats a revision for the column `REVISION`, such as `7: added part cut`.
pub(super) fn revision_cell(revision: &RevisionRef) -> String {
    match (revision.revision_number, &revision.revision_summary) {
        (Some(number), Some(summary)) => format!("{number}: {summary}"),
        (Some(number), None) => number.to_string(),
        (None, _) => revision.full_name(),
    }
}

/// Formats the assigned version without its parts.
fn configuration_text(group: &Group) -> String {
    optional(group.configuration.as_ref().map(|assigned| format!("{}@{}", assigned.name, assigned.version)))
}

fn details_text(group: &Group, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("group", cell(&group.name)),
        ("selector", cell(&group.selector)),
        ("priority", cell(group.priority)),
        ("runs", assigned_text(group)),
        ("configuration", configuration_text(group)),
    ];
    lines.extend(parts::lines(group));
    lines.extend(group.collector.as_ref().map(|collector| ("collector", cell(collector))));
    lines.extend(super::sources::line(group.source.as_ref()));
    lines.extend(plan::lines(&group.plan));
    lines.extend((group.approval != Approval::None).then(|| ("approval", cell(&group.approval))));
    lines.push(("flow", cell(group.flow)));
    let switches = [("volume", group.volume), ("samples", group.samples)];
    lines.extend(
        switches.into_iter().filter(|(_, switch)| *switch == Switch::On).map(|(name, switch)| (name, cell(switch))),
    );
    lines.push((
        "silence",
        match group.silence_after_seconds {
            0 => "is no incident".to_owned(),
            seconds => format!("is an incident after {}", duration_text(seconds.into())),
        },
    ));
    lines.extend((!group.addresses.is_empty()).then(|| ("addresses", joined(&group.addresses, ", "))));
    lines.extend(teams::line(group.team.as_ref()));
    lines.extend((!group.admitted_teams.is_empty()).then(|| ("admits", joined(&group.admitted_teams, ", "))));
    lines.push(("agents", progress_text(group)));
    lines.extend(group.rollout.as_ref().map(|id| ("open rollout", cell(id))));
    if let Some(blocked) = &group.blocked {
        let BlockedRevision { hash, name, parts, version, revision_number, .. } = blocked.clone();
        let revision =
            RevisionRef { hash, name, parts, version, revision_number, revision_summary: None, collector: None };
        lines.push(("blocked", format!("{}: {}", cell(revision.short_name()), cell(&blocked.reason))));
        let error = blocked.message.trim_end();
        lines.extend(blocked.reason_shortened.then(|| ("error", escape_lines(error))));
    }
    if let Some(batch) = &group.slow_start {
        let agents = agents_text(batch.agents as usize);
        lines.push(("stage", format!("{agents}, opened {}", age(&batch.opened_at, options.now))));
    }
    lines.push(("changed", format!("{} by {}", age(&group.updated_at, options.now), cell(&group.updated_by))));
    lines.extend(variables::lines(group));
    if group.failed > 0
        && let Some(id) = &group.latest_rollout
    {
        lines.push(("hint", failed_agents_hint(id)));
    }
    lines.extend(recovery_hint(group).map(|text| ("hint", text)));
    card(&lines) + &warnings_text(group.warnings.iter().flatten())
}

/// Formats the revision that is fully rolled out, and any that is rolling out or blocked.
fn assigned_text(group: &Group) -> String {
    let is_paused = group.rollout_state == Some(RolloutState::Paused);
    let is_partly_reverted = group.latest_rollout_state == Some(RolloutState::PartlyReverted);
    let state = match (is_blocked(group), is_paused) {
        (true, _) => "blocked",
        (false, true) => "paused",
        (false, false) => "rolling out",
    };
    match (&group.settled, &group.next) {
        (None, None) => "nothing is assigned".to_owned(),
        (Some(settled), None) if is_partly_reverted => cell(format_args!("{} (partly reverted)", settled.full_name())),
        (Some(settled), None) => cell(settled.full_name()),
        (None, Some(next)) => cell(format_args!("{}, {state}", next.full_name())),
        (Some(settled), Some(next)) if settled.short_name() == next.short_name() => {
            cell(format_args!("{} (new settings {state})", settled.full_name()))
        }
        (Some(settled), Some(next)) => cell(format_args!("{} ({}, {state})", settled.short_name(), next.full_name())),
    }
}

/// Returns whether the next version is blocked.
fn is_blocked(group: &Group) -> bool {
    group.next.as_ref().is_some_and(|next| group.blocked_hashes.contains(&next.hash))
}

/// Formats the numbers of connected and offline members.
fn connected_text(group: &Group) -> String {
    let disconnected = group.disconnected;
    let connected = group.agents.saturating_sub(disconnected);
    match disconnected {
        0 => connected.to_string(),
        _ => format!("{connected} (+{disconnected} offline)"),
    }
}

/// Suggests how to recover from a blocked revision, or from failures that have not stopped the open rollout.
fn recovery_hint(group: &Group) -> Option<String> {
    let name = cell(&group.name);
    let can_roll_back = group.next.is_some() || group.previous.is_some();
    if is_blocked(group) {
        Some(format!(
            "assign a corrected version, go back with `ampora rollouts rollback {name}`, or offer \
             it again with `ampora rollouts retry {name}`"
        ))
    } else if can_roll_back && group.rollout.is_some() && group.failed > 0 {
        Some(format!("`ampora rollouts rollback {name}` returns to the previous revision"))
    } else {
        None
    }
}

/// Formats the rollout progress of the members.
fn progress_text(group: &Group) -> String {
    let mut text = format!(
        "{}, {} up to date, {} outdated",
        agents_text(group.agents.saturating_sub(group.disconnected)),
        group.up_to_date,
        group.outdated,
    );
    if let disconnected @ 1.. = group.disconnected {
        text.push_str(&format!("; {disconnected} more offline"));
    }
    // A failed agent that has returned to the previous revision is also counted as up to date.
    if let failed @ 1.. = group.failed {
        text.push_str(&format!("; {failed} failed in the latest rollout"));
    }
    text
}

/// Formats the node's warnings, one per line.
fn warnings_text<'a>(warnings: impl IntoIterator<Item = &'a String>) -> String {
    warnings.into_iter().map(|warning| format!("warning: {}\n", cell(warning))).collect()
}

fn put_text(group: &Group, verb: &str) -> String {
    format!(
        "{} {verb}: {}\n\
         runs    {}\n\
         agents  {}\n{}{}{}",
        cell(&group.name),
        cell(&group.selector),
        assigned_text(group),
        progress_text(group),
        effect::optional_text(group.effect.as_ref(), Run::Real),
        group.rollout.as_deref().map(|id| follow_hint(&group.name, id, None)).unwrap_or_default(),
        closing_lines(group)
    )
}

fn dry_run_text(group: &Group) -> String {
    format!(
        "{} would have {}\n{}{}{DRY_RUN_NOTICE}",
        cell(&group.name),
        agents_text(group.agents),
        effect::optional_text(group.effect.as_ref(), Run::Dry),
        closing_lines(group)
    )
}

/// Formats the lines that end the report of a change: the reasons why it reaches no agent, and the warnings.
fn closing_lines(group: &Group) -> String {
    let hint = group.taken_by.as_ref().map(|taken_by| empty::hint(&group.name, group.agents, taken_by));
    let blocked = if is_blocked(group) { group.next.as_ref().zip(recovery_hint(group)) } else { None };
    let blocked = blocked
        .map(|(next, hint)| format!("warning: {} is blocked and reaches no agent: {hint}\n", cell(next.short_name())));
    hint.unwrap_or_default() + &blocked.unwrap_or_default() + &warnings_text(group.warnings.iter().flatten())
}

#[cfg(test)]
pub(super) mod tests;
