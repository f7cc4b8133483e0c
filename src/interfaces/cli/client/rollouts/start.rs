//! `ampora rollouts start`: starts or previews a rollout, with stages from the options or from a plan file.

use std::path::Path;

use ampora_api_types::rollout_plans::NewRollout;
use ampora_api_types::rollouts::{Rollout, RolloutPreview, START_ROLLOUT};
use serde_json::{Map, Value, json};

use super::{DETAILS, follow_hint, show, stages};
use crate::client::CommandContext;
use crate::client::args::{VersionName, WatchArgs, parse_name, parse_version_name};
use crate::client::cells::cell;
use crate::client::change::{DropArgs, EffectArgs, OverrideArgs};
use crate::client::directory::read_yaml;
use crate::client::effect::{self, Run};
use crate::client::error::ClientError;
use crate::client::output::{Renderers, warn_of_no_effect};
use crate::client::plan::PlanArgs;
use crate::{CliError, print};

/// Arguments of `rollouts start`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("now", |arg| arg.conflicts_with_all(["stages", "plan"])))]
#[command(mut_arg("watch", |arg| arg.conflicts_with("dry_run")))]
pub struct StartArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    group: String,
    /// Configuration to roll out; its newest version unless one is given
    #[arg(long = "config", id = "assign", value_name = "NAME[@V]", value_parser = parse_version_name)]
    assign: VersionName,
    #[command(flatten)]
    plan: PlanArgs,
    /// Start even if agents lack components that the version uses
    #[arg(long)]
    allow_missing: bool,
    #[command(flatten)]
    effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
    #[command(flatten)]
    drop: DropArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

const PREVIEW: Renderers<RolloutPreview> = Renderers {
    text: stages::preview_text,
    names: |preview| preview.stages.iter().flat_map(|stage| &stage.uids).map(ToString::to_string).collect(),
};

const STARTED: Renderers<Rollout> = Renderers {
    text: |rollout, _| started_text(rollout) + &follow_hint(&rollout.id, rollout.region.as_deref()),
    names: DETAILS.names,
};

pub(super) async fn run(context: &CommandContext, args: StartArgs) -> Result<(), CliError> {
    let request = NewRollout {
        stages: args.plan.stages(),
        replaces: args.overrides.replaces(),
        expected_drop: args.drop.expected_drop(),
        now: args.overrides.now,
        allow_missing: args.allow_missing,
        region: context.client.region.clone(),
        ..NewRollout::new(args.group, args.assign.into())
    };
    let call = START_ROLLOUT.call().query(&args.effect.query());
    let call = match &args.plan.file {
        Some(path) => call.raw_body("application/json", with_plan(&request, path)?.into()),
        None => call.body(&request),
    };
    if args.effect.dry_run {
        return context.show(&context.client.call(call.returning()).await?, PREVIEW);
    }
    let reply = context.client.call(call).await?;
    if !args.watch.watch {
        return context.show(&reply, STARTED);
    }
    if context.output.is_human_readable() {
        print(&started_text(&reply.body))?;
    }
    show(context, &reply.body.id, args.watch).await
}

fn started_text(rollout: &Rollout) -> String {
    let [id, group, to] = [cell(&rollout.id), cell(&rollout.group), cell(&rollout.to)];
    format!("rollout {id} created: {to} for {group}\n{}", effect::optional_text(rollout.effect.as_ref(), Run::Real))
}

/// Returns the JSON of a request with the fields of a plan file added. They are passed on as they are, because the node
/// validates them, and a newer node may know more of them.
fn with_plan(request: &NewRollout, path: &Path) -> Result<String, ClientError> {
    let mut plan: Map<String, Value> = read_yaml(path, "a plan")?;
    plan.retain(|_, value| !value.is_null());
    // Always send `stages`. Without that field the node uses the group's plan or pace, so an empty plan file could
    // change all agents at once.
    plan.entry("stages").or_insert(json!([]));
    if let Value::Object(fields) = json!(request) {
        for (key, value) in fields {
            if plan.insert(key.clone(), value.clone()).is_some_and(|stated| stated != value) {
                warn_of_no_effect(&format!("`{key}` in {}", path.display()), "the command line decides it");
            }
        }
    }
    Ok(Value::Object(plan).to_string())
}
