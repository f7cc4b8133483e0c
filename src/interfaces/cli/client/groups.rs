//! `ampora groups`: manages groups and their assigned configurations. A selector defines a group's agents.

mod actions;
mod empty;
pub(super) mod parts;
pub(super) mod variables;

use std::path::PathBuf;
use std::sync::Arc;

use ampora_api_types::change_requests::Approval;
use ampora_api_types::flow::Telemetry;
use ampora_api_types::groups::{
    Group, GroupList, GroupVersion, LIST_GROUPS, PUT_GROUP, Pace, PutGroup, Quarantine, SHOW_GROUP,
};
use ampora_api_types::rollouts::RolloutPlan;
use clap::Subcommand;
use http::StatusCode;

use self::actions::{DeleteArgs, LiftArgs, PreviewArgs, RevertArgs};
use super::args::{LimitArgs, VersionName, WatchArgs, described, one_of, parse_name, parse_version_name};
use super::cells::{age, cell, joined, optional};
use super::change::{DropArgs, EffectArgs, OverrideArgs};
use super::effect::{self, DRY_RUN_NOTICE, Run};
use super::error::ClientError;
use super::output::Renderers;
use super::plan::{self, PlanArgs};
use super::rollouts::{failed_agents_hint, follow_hint};
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::{RenderOptions, agents_text, card, escape_lines};
use super::{CommandContext, watch};
use crate::CliError;

/// The subcommands of `ampora groups`.
#[derive(Debug, Subcommand)]
pub enum GroupsCommand {
    /// Create or update a group; omitted options keep their values
    #[command(after_help = "\
An agent belongs to the group with the highest priority whose selector matches it.
--stages and --plan set the standing plan, which every later change of the group follows.

Examples:
  ampora groups put dev --selector env=dev --config edge
  ampora groups put prod --selector 'env in (prod,staging), !legacy' --priority 10 --config edge@3
  ampora groups put prod --var gateway=otel.eu.example:4317
  ampora groups put prod --part export-logs --part nginx:app=nginx
  ampora groups put prod --part verbose+override:region=eu --for 1h
  ampora groups put prod --stages 10,50,100 --soak 30m
  ampora groups put gateways --telemetry on --address otel.eu.example
  ampora groups put prod --config edge@4 --dry-run
  ampora groups put prod --config edge@5 --now 'the old backend is down'")]
    Put(Box<PutArgs>),
    /// List groups and the progress of their agents
    List(ListArgs),
    /// Show one group
    Show(ShowArgs),
    /// Delete a group; its agents go to the next one that matches them
    Delete(DeleteArgs),
    /// Show which agents a group has, or would have, and which would change
    #[command(after_help = "\
Examples:
  ampora groups preview prod
  ampora groups preview prod --selector 'env in (prod,staging)'
  ampora groups preview prod --config edge@4")]
    Preview(PreviewArgs),
    /// End the quarantine of a version, so that it is rolled out again
    Lift(LiftArgs),
    /// Return all agents of a group to the previous version at once, whatever its plan
    Revert(RevertArgs),
}

impl GroupsCommand {
    /// Takes the path of the node's configuration file from `--config`. Returns `None` for `put` and `preview`, where
    /// that option names the configuration to assign instead.
    pub(super) fn take_config_file(&mut self) -> Option<PathBuf> {
        match self {
            Self::Put(_) | Self::Preview(_) => None,
            Self::List(args) => args.file.config.take(),
            Self::Show(args) => args.file.config.take(),
            Self::Delete(args) => args.file.config.take(),
            Self::Lift(args) => args.file.config.take(),
            Self::Revert(args) => args.file.config.take(),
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
    /// Pace without a standing plan: slow-start (a few agents first, then more as they work) or all-at-once
    #[arg(long, hide_possible_values = true)]
    #[arg(value_parser = described(Pace::ALL.iter().map(|pace| (pace.as_str(), pace.description()))))]
    pace: Option<String>,
    #[command(flatten)]
    plan: PlanArgs,
    /// Remove the standing plan: the group follows its pace
    #[arg(long, conflicts_with_all = ["stages", "plan"])]
    no_plan: bool,
    /// Changes that need the approval of a second person: none, destinations or always [default: none]
    #[arg(long, value_name = "WHEN", hide_possible_values = true)]
    #[arg(value_parser = described(Approval::ALL.iter().map(|it| (it.as_str(), it.description()))))]
    approval: Option<String>,
    #[command(flatten)]
    variables: variables::VariableArgs,
    #[command(flatten)]
    parts: parts::PartArgs,
    /// Whether the collectors send their own metrics, which `ampora flow` and the data gate need. A switch is rolled
    /// out like a version, and restarts them; `on` closes their port 8888 [default: off]
    #[arg(long, value_name = "on|off", value_parser = one_of(Telemetry::ALL, Telemetry::as_str), hide_possible_values = true)]
    telemetry: Option<Telemetry>,
    /// Host by which other collectors reach this group; may be repeated, and replaces the group's list
    #[arg(long = "address", value_name = "HOST[:PORT]", value_delimiter = ',')]
    addresses: Vec<Arc<str>>,
    /// Remove all addresses
    #[arg(long, conflicts_with = "addresses")]
    no_address: bool,
    #[command(flatten)]
    team: TeamArgs,
    /// For a group without a team: admit the agents of this team, or of all with '*'; replaces the group's list
    #[arg(long = "admit", value_name = "TEAM", value_delimiter = ',')]
    teams: Vec<Arc<str>>,
    /// Admit only agents without a team
    #[arg(long, conflicts_with = "teams")]
    no_admit: bool,
    /// Assign the version even if agents lack components that it uses
    #[arg(long)]
    allow_missing: bool,
    #[command(flatten)]
    effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
    #[command(flatten)]
    drop: DropArgs,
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

const CREATED: Renderers<Group> = Renderers { text: |group, _| put_text(group, "created"), names: DETAILS.names };

const CHANGED: Renderers<Group> = Renderers { text: |group, _| put_text(group, "changed"), names: DETAILS.names };

const UNCHANGED: Renderers<Group> = Renderers { text: |group, _| put_text(group, "unchanged"), names: DETAILS.names };

const DRY_RUN: Renderers<Group> = Renderers { text: |group, _| dry_run_text(group), names: DETAILS.names };

pub(super) async fn run(context: &CommandContext, command: GroupsCommand) -> Result<(), CliError> {
    match command {
        GroupsCommand::Put(args) => put(context, *args).await,
        GroupsCommand::List(args) => {
            let fetch = async || context.client.list(LIST_GROUPS.call(), args.limit.limit).await;
            watch::show(context, args.watch, LIST, fetch).await
        }
        GroupsCommand::Preview(args) => actions::preview(context, args).await,
        GroupsCommand::Lift(args) => actions::lift(context, args).await,
        GroupsCommand::Revert(args) => actions::revert(context, args).await,
        GroupsCommand::Show(args) => {
            let fetch = async || context.client.call(SHOW_GROUP.at([&args.name])).await;
            watch::show(context, args.watch, DETAILS, fetch).await
        }
        GroupsCommand::Delete(args) => actions::delete(context, args).await,
    }
}

async fn put(context: &CommandContext, args: PutArgs) -> Result<(), CliError> {
    let mut body = request_body(&args)?;
    // Ignore errors: this request fails if the group does not exist yet.
    let before = context.client.call(SHOW_GROUP.at([&args.name])).await.ok().map(|reply| reply.body);
    let revision = args.variables.merge_into(&mut body, before.as_ref());
    let revision = args.parts.merge_into(&mut body, before.as_ref())?.or(revision);
    let query = args.overrides.query(&args.effect);
    let reply = context.client.call(PUT_GROUP.at([&args.name]).query(&query).at_revision(revision).body(&body)).await?;
    if args.pace.is_some() && reply.body.plan.is_some() {
        super::warn_of_no_effect("--pace", "the group follows its plan until --no-plan");
    }
    let renderers = match reply.status {
        _ if args.effect.dry_run => DRY_RUN,
        StatusCode::CREATED => CREATED,
        _ if before.is_some_and(|before| is_unchanged(&before, &reply.body)) => UNCHANGED,
        _ => CHANGED,
    };
    context.show(&reply, renderers)
}

/// Returns whether the group has the same settings, and no rollout has started or ended.
fn is_unchanged(before: &Group, after: &Group) -> bool {
    after.effect.as_ref().is_none_or(|effect| effect.starts.is_empty() && effect.ends.is_empty())
        && before.selector == after.selector
        && before.priority == after.priority
        && before.configuration == after.configuration
        && before.parts == after.parts
        && before.pace == after.pace
        && before.plan == after.plan
        && before.approval == after.approval
        && before.telemetry == after.telemetry
        && before.addresses == after.addresses
        && before.teams == after.teams
        && before.variables == after.variables
}

/// Builds the request body from the options that were given, apart from the variables and the parts.
fn request_body(args: &PutArgs) -> Result<PutGroup, ClientError> {
    let configuration = args.assign.clone().map(|assign| Some(assign.into())).or(args.no_config.then_some(None));
    let plan = args.plan.group_plan()?.map(Some).or(args.no_plan.then_some(None));
    let addresses = (args.no_address || !args.addresses.is_empty()).then(|| args.addresses.clone());
    let teams = (args.no_admit || !args.teams.is_empty()).then(|| args.teams.clone());
    let has_setting = args.selector.is_some()
        || args.priority.is_some()
        || configuration.is_some()
        || args.pace.is_some()
        || plan.is_some()
        || args.approval.is_some()
        || args.telemetry.is_some()
        || addresses.is_some()
        || teams.is_some();
    // These options alone change the group's open rollout.
    let steers =
        args.drop.expected_drop().is_some() || args.overrides.now.is_some() || args.overrides.replaces().is_some();
    if !has_setting && !steers && args.variables.is_empty() && args.parts.is_empty() {
        return Err(ClientError::Usage(
            "nothing to change: name at least one of --selector, --priority, --config, --no-config, --var, \
             --unset-var, --part, --unset-part, --pace, --stages, --plan, --no-plan, --approval, --telemetry, \
             --address and --no-address"
                .to_owned(),
        ));
    }
    Ok(PutGroup {
        selector: args.selector.clone(),
        priority: args.priority,
        configuration,
        pace: args.pace.as_deref().map(Pace::from),
        approval: args.approval.as_deref().map(Approval::from),
        plan,
        telemetry: args.telemetry,
        addresses,
        team: args.team.team.clone(),
        teams,
        expected_drop: args.drop.expected_drop(),
        allow_missing: args.allow_missing,
        ..PutGroup::default()
    })
}

/// Names the rollout in which agents failed, because those that have gone back also count as confirmed.
fn failed_text(group: &Group) -> String {
    match (group.failed, &group.latest_rollout) {
        (failed @ 1.., Some(id)) => format!("{failed} in rollout {}", cell(id)),
        (failed, _) => failed.to_string(),
    }
}

fn list_text(list: &GroupList, options: &RenderOptions) -> String {
    Table::new(&list.items, options)
        .regions(list.incomplete.as_deref(), |group| group.region.as_ref())
        .column("NAME", |group| &group.name)
        .teams(|group| group.team.as_ref())
        .column("PRIORITY", |group| group.priority)
        .column("SELECTOR", |group| &group.selector)
        .column("CONFIG", assigned_text)
        .column("AGENTS", connected_text)
        .column("CONFIRMED", |group| group.confirmed)
        .column("TO CHANGE", |group| group.affected)
        .column("FAILED", failed_text)
        .wide("PLAN", |group| if group.plan.is_some() { cell(RolloutPlan::Staged) } else { cell(&group.pace) })
        .wide("TELEMETRY", |group| group.telemetry)
        .wide("SETTLED", |group| optional(group.settled.as_ref()))
        .wide("NEXT", |group| optional(group.next.as_ref()))
        .wide("CHANGED", |group| age(&group.changed_at, options.now))
        .wide("BY", |group| &group.changed_by)
        .render("no groups: create one with `ampora groups put dev --selector env=dev --config CONFIGURATION`")
}

fn details_text(group: &Group, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("group", cell(&group.name)),
        ("selector", cell(&group.selector)),
        ("priority", cell(group.priority)),
        ("configuration", assigned_text(group)),
    ];
    lines.extend(parts::lines(group));
    lines.extend(group.plan.as_ref().map_or_else(|| vec![("pace", cell(&group.pace))], plan::lines));
    lines.extend((group.approval != Approval::None).then(|| ("approval", cell(&group.approval))));
    lines.push(("telemetry", cell(group.telemetry)));
    lines.extend((!group.addresses.is_empty()).then(|| ("addresses", joined(&group.addresses, ", "))));
    lines.extend(teams::line(group.team.as_ref()));
    lines.extend((!group.teams.is_empty()).then(|| ("admits", joined(&group.teams, ", "))));
    lines.push(("agents", progress_text(group)));
    lines.extend(group.rollout.as_ref().map(|id| ("open rollout", cell(id))));
    if let Some(quarantine) = &group.quarantined {
        let Quarantine { hash, name, parts, version, .. } = quarantine.clone();
        let version = GroupVersion { hash, name, parts, version };
        lines.push(("quarantined", format!("{}: {}", cell(version), cell(&quarantine.reason))));
        let error = quarantine.message.trim_end();
        let is_shortened = error.contains('\n') || quarantine.reason.ends_with('…');
        lines.extend(is_shortened.then(|| ("error", escape_lines(error))));
    }
    if let Some(window) = &group.window {
        let agents = agents_text(window.agents as usize);
        lines.push(("batch", format!("{agents}, opened {}", age(&window.opened_at, options.now))));
    }
    lines.push(("changed", format!("{} by {}", age(&group.changed_at, options.now), cell(&group.changed_by))));
    lines.extend(variables::lines(group));
    let failed_in = group.latest_rollout.as_ref().filter(|_| group.failed > 0);
    lines.extend(failed_in.map(|id| ("hint", failed_agents_hint(id))));
    lines.extend(recovery_hint(group).map(|text| ("hint", text)));
    card(&lines) + &warnings_text(group.warnings.iter().flatten())
}

/// Formats the version that is fully rolled out, and any version that is rolling out or quarantined.
fn assigned_text(group: &Group) -> String {
    let state = if is_quarantined(group) { "quarantined" } else { "rolling out" };
    match (group.settled.as_ref().map(cell), group.next.as_ref().map(cell)) {
        (None, None) => "nothing is assigned".to_owned(),
        (Some(settled), None) => settled,
        (None, Some(next)) => format!("{next}, {state}"),
        (Some(settled), Some(next)) if settled == next => format!("{settled} (new settings {state})"),
        (Some(settled), Some(next)) => format!("{settled} ({next} {state})"),
    }
}

/// Returns whether the next version is quarantined.
fn is_quarantined(group: &Group) -> bool {
    group.next.as_ref().is_some_and(|next| group.quarantined_hashes.contains(&next.hash))
}

/// Formats the numbers of connected and offline members.
fn connected_text(group: &Group) -> String {
    let disconnected = group.disconnected;
    let connected = group.matched.saturating_sub(disconnected);
    match disconnected {
        0 => connected.to_string(),
        _ => format!("{connected} (+{disconnected} offline)"),
    }
}

/// Suggests how to recover from a quarantine, or from failures that have not stopped the open rollout.
fn recovery_hint(group: &Group) -> Option<String> {
    let name = cell(&group.name);
    let can_revert = group.next.is_some() || group.previous.is_some();
    if is_quarantined(group) {
        Some(format!(
            "assign a corrected version, give it up with `ampora groups revert {name}`, or offer \
             it again with `ampora groups lift {name}`"
        ))
    } else if can_revert && group.rollout.is_some() && group.failed > 0 {
        Some(format!("`ampora groups revert {name}` returns to the previous version"))
    } else {
        None
    }
}

/// Formats the rollout progress of the members.
fn progress_text(group: &Group) -> String {
    let mut text = format!(
        "{}, {} confirmed, {} to change",
        agents_text(group.matched.saturating_sub(group.disconnected)),
        group.confirmed,
        group.affected,
    );
    if let disconnected @ 1.. = group.disconnected {
        text.push_str(&format!("; {disconnected} more offline"));
    }
    if let (failed @ 1.., Some(id)) = (group.failed, &group.latest_rollout) {
        text.push_str(&format!("; {failed} failed in rollout {}", cell(id)));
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
         configuration  {}\n\
         agents         {}\n{}{}{}",
        cell(&group.name),
        cell(&group.selector),
        assigned_text(group),
        progress_text(group),
        effect::optional_text(group.effect.as_ref(), Run::Real),
        group.rollout.as_deref().map(|id| follow_hint(id, None)).unwrap_or_default(),
        closing_lines(group)
    )
}

fn dry_run_text(group: &Group) -> String {
    format!(
        "{} would have {}\n{}{}{DRY_RUN_NOTICE}",
        cell(&group.name),
        agents_text(group.matched),
        effect::optional_text(group.effect.as_ref(), Run::Dry),
        closing_lines(group)
    )
}

/// Formats the lines that end the report of a change: the reasons why it reaches no agent, and the warnings.
fn closing_lines(group: &Group) -> String {
    let hint = group.taken_by.as_ref().map(|taken_by| empty::hint(&group.name, group.matched, taken_by));
    let blocked = group.next.as_ref().filter(|_| is_quarantined(group)).zip(recovery_hint(group));
    let blocked =
        blocked.map(|(next, hint)| format!("warning: {} is quarantined and reaches no agent: {hint}\n", cell(next)));
    hint.unwrap_or_default() + &blocked.unwrap_or_default() + &warnings_text(group.warnings.iter().flatten())
}

#[cfg(test)]
mod tests;
