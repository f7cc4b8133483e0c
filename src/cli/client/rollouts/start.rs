//! `ampora rollouts start`: starts or previews a rollout, with stages from the options or from a plan file.

use std::path::{Path, PathBuf};

use ampora_rest::changes::ChangeQuery;
use ampora_rest::rollout_plans::{NewRollout, NewStage};
use ampora_rest::rollouts::{RolloutPreview, START_ROLLOUT};
use serde_json::{Map, Value, json};

use super::{DETAILS, show, stages};
use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::{VersionName, WatchArgs, parse_name, parse_version_name};
use crate::client::directory::read_yaml;
use crate::client::error::ClientError;
use crate::client::output::Renderers;
use crate::client::times::parse_seconds_or_zero;

/// Arguments of `rollouts start`.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    group: String,
    /// Configuration to roll out; its newest version unless one is given
    #[arg(long = "config", id = "assign", value_name = "NAME[@V]", value_parser = parse_version_name)]
    assign: VersionName,
    /// Percentages of the group that the stages cover, ending with 100 [default: the group's pace]
    #[arg(long, value_name = "PERCENT,...", value_delimiter = ',')]
    stages: Vec<u32>,
    /// How long each stage is watched after its agents have answered, such as 1800 or 30m
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds_or_zero, requires = "stages")]
    soak: Option<u64>,
    /// YAML or JSON file with `stages`, and optionally `gates`, `on_gate`, `start_at` and `window`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["stages", "soak"])]
    plan: Option<PathBuf>,
    /// End this open rollout of the group
    #[arg(long, value_name = "ID")]
    replaces: Option<u64>,
    /// Fail if more agents than this would change in all stages together
    #[arg(long, value_name = "N")]
    max_affected: Option<usize>,
    /// Start even if agents lack components that the version uses
    #[arg(long)]
    allow_missing: bool,
    /// Only show the agents of each stage
    #[arg(long, conflicts_with = "watch")]
    dry_run: bool,
    #[command(flatten)]
    watch: WatchArgs,
}

const PREVIEW: Renderers<RolloutPreview> = Renderers {
    text: stages::preview_text,
    names: |preview| preview.stages.iter().flat_map(|stage| &stage.uids).map(ToString::to_string).collect(),
};

pub(super) async fn run(context: &CommandContext, args: StartArgs) -> Result<(), CliError> {
    // The node rejects a soak time that is too long, and names the limit.
    let soak_seconds = args.soak.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX));
    let stages =
        args.stages.iter().map(|&percent| NewStage { percent: Some(percent), soak_seconds, ..NewStage::default() });
    let request = NewRollout {
        stages: (!args.stages.is_empty()).then(|| stages.collect()),
        replaces: args.replaces.map(|id| id.to_string()),
        allow_missing: args.allow_missing,
        region: context.client.region.clone(),
        ..NewRollout::new(args.group, args.assign.into())
    };
    let query = ChangeQuery { dry_run: args.dry_run.then_some(true), max_affected: args.max_affected };
    let call = START_ROLLOUT.call().query(&query);
    let call = match &args.plan {
        Some(path) => call.raw_body("application/json", with_plan(&request, path)?.into()),
        None => call.body(&request),
    };
    if args.dry_run {
        return context.show(&context.client.call(call.returning()).await?, PREVIEW);
    }
    let reply = context.client.call(call).await?;
    if args.watch.watch {
        return show(context, &reply.body.id, args.watch).await;
    }
    context.show(&reply, DETAILS)
}

/// Returns the JSON of a request with the fields of a plan file added. They are passed on as they are, because the node
/// validates them, and a newer node may know more of them.
fn with_plan(request: &NewRollout, path: &Path) -> Result<String, ClientError> {
    let mut plan: Map<String, Value> = read_yaml(path, "a plan")?;
    plan.retain(|_, value| !value.is_null());
    // Always send `stages`. Without that field the node uses the group's pace, so an empty plan file could change all
    // agents at once.
    plan.entry("stages").or_insert(json!([]));
    if let Value::Object(fields) = json!(request) {
        plan.extend(fields);
    }
    Ok(Value::Object(plan).to_string())
}
