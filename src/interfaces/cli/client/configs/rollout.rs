//! `ampora configs rollout`: moves every group that uses a configuration to its newest version.

use ampora_api_types::configurations::{MovedGroups, NewestRollout, ROLL_OUT_CONFIGURATION};

use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::parse_name;
use crate::client::cells::{cell, joined};
use crate::client::change::{DropArgs, EffectArgs, OverrideArgs};
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::output::Renderers;

/// Arguments of `configs rollout`.
#[derive(Debug, clap::Args)]
pub struct RolloutArgs {
    /// Configuration
    #[arg(value_parser = parse_name)]
    name: String,
    /// Move the groups even if agents lack components that the version uses
    #[arg(long)]
    allow_missing: bool,
    #[command(flatten)]
    effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
    #[command(flatten)]
    drop: DropArgs,
}

const RESULT: Renderers<MovedGroups> =
    Renderers { text: |moved, _| text(moved), names: |moved| moved.groups.iter().map(cell).collect() };

pub(super) async fn run(context: &CommandContext, args: RolloutArgs) -> Result<(), CliError> {
    let body = NewestRollout { allow_missing: args.allow_missing, expected_drop: args.drop.expected_drop() };
    let query = args.overrides.query(&args.effect);
    context.show(&context.client.call(ROLL_OUT_CONFIGURATION.at([&args.name]).query(&query).body(&body)).await?, RESULT)
}

fn text(MovedGroups { dry_run, effect, groups, name, version }: &MovedGroups) -> String {
    let version = format!("{}@{version}", cell(name));
    let names = joined(groups, ", ");
    if groups.is_empty() && effect.notes.is_empty() {
        format!("no group uses a version older than {version}\n")
    } else if groups.is_empty() {
        format!("{version} goes to no group\n{}", effect::text(effect, if *dry_run { Run::Dry } else { Run::Real }))
    } else if *dry_run {
        format!("{version} would go to {names}\n{}{DRY_RUN_NOTICE}", effect::text(effect, Run::Dry))
    } else {
        format!("{version} goes to {names}\n{}", effect::text(effect, Run::Real))
    }
}
