//! Implements `ampora groups delete`, and the old spellings `preview` and `revert`.

use ampora_api_types::changes::{ChangeQuery, Effect};
use ampora_api_types::group_preview::GroupPreview;
use ampora_api_types::groups::{DELETE_GROUP, DeleteDryRun, PREVIEW_GROUP, PreviewQuery};
use ampora_api_types::rollouts::RolloutState;

use super::{FileArgs, empty, warnings_text};
use crate::client::args::{LimitArgs, VersionName, parse_name, parse_version_name};
use crate::client::cells::{cell, optional, yes_no};
use crate::client::change::{EffectArgs, OverrideArgs};
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::output::{Renderers, print_note};
use crate::client::rollouts::back::BackArgs;
use crate::client::table::Table;
use crate::client::text::{RenderOptions, agents_text};
use crate::client::{CommandContext, bulk};
use crate::{CliError, print};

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

/// Arguments of `groups revert`.
#[derive(Debug, clap::Args)]
pub struct RevertArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) back: BackArgs,
    #[command(flatten)]
    pub(super) file: FileArgs,
}

/// Arguments of `groups delete`.
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
    /// Do not ask for confirmation if a rollout would end or agents would become unmanaged
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    pub(super) file: FileArgs,
}

impl DeleteArgs {
    /// Returns whether the deletion would cut a rollout short or leave agents unmanaged, and no option allows that.
    pub(super) fn needs_confirmation(&self, effect: &Effect) -> bool {
        let mut cut_short = effect.ends.iter().filter(|ended| ended.state != RolloutState::Succeeded);
        let ends_rollout = cut_short.any(|ended| !self.overrides.names(&ended.rollout));
        let leaves_unmanaged = effect.unmanaged > 0 && self.effect.max_affected.is_none();
        !self.yes && (ends_rollout || leaves_unmanaged)
    }
}

const PREVIEW: Renderers<GroupPreview> = Renderers {
    text: preview_text,
    names: |preview| {
        preview.items.iter().filter(|item| item.changes).map(|item| item.instance_uid.to_string()).collect()
    },
};

const DELETE_DRY_RUN: Renderers<DeleteDryRun> = Renderers {
    text: |DeleteDryRun { name, effect, .. }, _| {
        format!("{} would be deleted\n{}{DRY_RUN_NOTICE}", cell(name), effect::text(effect, Run::Dry))
    },
    names: |dry_run| vec![dry_run.name.to_string()],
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

/// Deletes a group. A dry run comes first, because the answer to the deletion has no body.
pub(super) async fn delete(context: &CommandContext, args: DeleteArgs) -> Result<(), CliError> {
    let mut query = args.overrides.query(&args.effect);
    let dry_run = DELETE_GROUP.at([&args.name]).query(&ChangeQuery { dry_run: Some(true), ..query.clone() });
    let dry_run = context.client.call(dry_run.returning::<DeleteDryRun>()).await?;
    if args.effect.dry_run {
        return context.show(&dry_run, DELETE_DRY_RUN);
    }
    let effect = &dry_run.body.effect;
    let needs_confirmation = args.needs_confirmation(effect);
    if needs_confirmation {
        print_note(effect::text(effect, Run::Dry).trim_end());
        bulk::ask(context, format!("{} would be deleted", args.name), "--yes")?;
        // The group may have grown since the dry run. Allow only as many agents as were confirmed.
        query.max_affected.get_or_insert(effect.changed + effect.unmanaged + effect.offline);
    }
    context.delete(DELETE_GROUP.at([&args.name]).query(&query).request, &args.name).await?;
    if context.output.is_human_readable() && !needs_confirmation {
        print(&effect::text(effect, Run::Real))?;
    }
    Ok(())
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
    format!(
        "{}{} would have {}\n{}{}{}",
        table.render("no agent would belong to it or change"),
        cell(&preview.name),
        agents_text(preview.matched),
        effect::text(&preview.effect, Run::Dry),
        empty::hint(&preview.name, preview.matched, &preview.taken_by),
        warnings_text(&preview.warnings),
    )
}
