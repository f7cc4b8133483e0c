//! `ampora groups delete`: deletes a group.

use ampora_api_types::changes::{ChangeQuery, Effect};
use ampora_api_types::groups::{DELETE_GROUP, DeleteDryRun};
use ampora_api_types::rollouts::RolloutState;

use super::FileArgs;
use crate::client::args::parse_name;
use crate::client::cells::cell;
use crate::client::change::{EffectArgs, OverrideArgs};
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::output::{Renderers, print_note};
use crate::client::{CommandContext, bulk};
use crate::{CliError, print};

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
        let ends_rollout = cut_short.any(|ended| !self.overrides.replaces_rollout(&ended.rollout));
        let leaves_unmanaged = effect.unmanaged > 0 && self.effect.max_affected.is_none();
        !self.yes && (ends_rollout || leaves_unmanaged)
    }
}

const DELETE_DRY_RUN: Renderers<DeleteDryRun> = Renderers {
    text: |DeleteDryRun { name, effect, .. }, _| {
        format!("{} would be deleted\n{}{DRY_RUN_NOTICE}", cell(name), effect::text(effect, Run::Dry))
    },
    names: |dry_run| vec![dry_run.name.to_string()],
};

/// Deletes a group. A dry run comes first, because the answer to the deletion has no body.
pub(super) async fn run(context: &CommandContext, args: DeleteArgs) -> Result<(), CliError> {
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
