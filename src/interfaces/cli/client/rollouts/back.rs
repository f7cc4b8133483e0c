//! `ampora rollouts rollback`: returns a group to an earlier revision.

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::endpoint::Precondition;
use ampora_api_types::groups::{Group, GroupRollbackQuery, ROLL_BACK_GROUP, RevisionRef, SHOW_GROUP};
use ampora_api_types::rollouts::{ROLL_BACK_ROLLOUT, RolloutRollbackQuery, RolloutState, SHOW_ROLLOUT};

use super::{DETAILS, DRY_RUN, Target, TargetArgs};
use crate::CliError;
use crate::client::cells::cell;
use crate::client::change::EffectArgs;
use crate::client::effect::{self, Run};
use crate::client::output::{Renderers, print_note};
use crate::client::{CommandContext, bulk, groups};

/// Arguments of `rollouts rollback`.
#[derive(Debug, clap::Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    rollout: TargetArgs,
    #[command(flatten)]
    back: BackArgs,
}

/// The options that say where a group returns to.
#[derive(Debug, clap::Args)]
struct BackArgs {
    /// Revision to return to [default: the previous one]
    #[arg(long, value_name = "N", conflicts_with = "to_version", value_parser = clap::value_parser!(u32).range(1..))]
    to_revision: Option<u32>,
    /// Version of the configuration to return to, as NAME@V or a number
    #[arg(long, value_name = "VERSION")]
    to_version: Option<String>,
    #[command(flatten)]
    effect: EffectArgs,
    /// Do not ask for confirmation if no rollout is open, or if agents would become unmanaged
    #[arg(short, long)]
    yes: bool,
}

impl BackArgs {
    fn query(&self) -> GroupRollbackQuery {
        let ChangeQuery { dry_run, max_affected, comment, skip_approval, .. } = self.effect.query();
        GroupRollbackQuery {
            dry_run,
            max_affected,
            to_version: self.to_version.clone(),
            to_revision: self.to_revision,
            comment,
            skip_approval,
        }
    }

    fn may_ask(&self) -> bool {
        !self.effect.dry_run && !self.yes && self.to_version.is_none() && self.to_revision.is_none()
    }
}

pub(super) async fn run(
    context: &CommandContext,
    RollbackArgs { rollout, back }: RollbackArgs,
) -> Result<(), CliError> {
    let group = match &rollout.target {
        Target::Group(name) => Some(name.clone()),
        // `--to-version` and `--to-revision` apply only to groups, so a number must be the name of a group here.
        Target::Id(name) => (back.to_version.is_some() || back.to_revision.is_some()).then(|| name.to_string()),
    };
    // In another cluster, only a rollout can be rolled back, not a group.
    if let (Some(name), None) = (&group, &context.client.region) {
        let seen = context.client.call(SHOW_GROUP.at([name])).await?.body;
        let is_open = match &seen.rollout {
            Some(id) if back.may_ask() => {
                context.client.call(SHOW_ROLLOUT.at([id])).await?.body.state != RolloutState::RollingBack
            }
            _ => false,
        };
        // Require the version just read, so that a concurrent rollback is not followed by a second one.
        return roll_back_group(context, name, &back, !is_open, back.may_ask().then_some(seen.resource_version)).await;
    }
    let GroupRollbackQuery {
        dry_run,
        max_affected: None,
        to_version: None,
        to_revision: None,
        comment: None,
        skip_approval: None,
    } = back.query()
    else {
        return Err(CliError::Usage(
            "with an id or --region, only --dry-run is possible: name a group of this cluster",
        ));
    };
    let call = ROLL_BACK_ROLLOUT.at([&rollout.target.open_id(context).await?]).query(&RolloutRollbackQuery { dry_run });
    context.show(&context.client.call(call).await?, if back.effect.dry_run { DRY_RUN } else { DETAILS })
}

/// Returns a group to an earlier revision. Unless an option skips the question, it asks for confirmation if agents
/// would become unmanaged, or if `has_no_open_rollout` is set: a gate may then just have rolled the group back. The
/// request fails if the group's `etag` has changed.
async fn roll_back_group(
    context: &CommandContext,
    name: &str,
    args: &BackArgs,
    has_no_open_rollout: bool,
    etag: Option<u64>,
) -> Result<(), CliError> {
    let may_unassign = args.effect.max_affected.is_some();
    if args.may_ask() && (has_no_open_rollout || !may_unassign) {
        let query = GroupRollbackQuery { dry_run: Some(true), ..GroupRollbackQuery::default() };
        let after = context.client.call(ROLL_BACK_GROUP.at([name]).query(&query)).await?.body;
        if let Some(question) = question(&after, has_no_open_rollout) {
            print_note(effect::optional_text(after.effect.as_ref(), Run::Dry).trim_end());
            bulk::ask(context, question, "--to-revision N, --to-version VERSION or --yes")?;
        }
    }
    let reply = context
        .client
        .call(ROLL_BACK_GROUP.at([name]).query(&args.query()).at_resource_version(etag.map(Precondition::At)))
        .await?;
    if args.effect.dry_run {
        context.show(&reply, WOULD_RETURN)
    } else {
        groups::show_change(context, &reply, &args.effect)
    }
}

const WOULD_RETURN: Renderers<Group> = Renderers {
    text: |group, options| {
        let to = group.configuration.as_ref().map_or("no revision".to_owned(), RevisionRef::full_name);
        cell(format_args!("{} would return to {to}", group.name)) + "\n" + &(groups::DRY_RUN.text)(group, options)
    },
    names: groups::DRY_RUN.names,
};

/// Returns the confirmation prompt for a rollback, if it needs one. `after` is the group as the dry run returned it.
fn question(after: &Group, has_no_open_rollout: bool) -> Option<String> {
    let name = cell(&after.name);
    match &after.configuration {
        Some(to) if has_no_open_rollout => {
            let to = cell(after.next.as_ref().or(after.settled.as_ref()).unwrap_or(to).short_name());
            Some(format!("{name} has no open rollout, and a gate may just have gone back: {name} would return to {to}"))
        }
        None if has_no_open_rollout || after.agents > 0 => {
            Some(format!("{name} has no previous revision, so nothing would be assigned to it"))
        }
        Some(_) | None => None,
    }
}
