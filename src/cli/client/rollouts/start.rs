//! `ampora rollouts start`: starts or previews a rollout, with stages from the options or from a plan file.

use std::path::PathBuf;

use http::Method;
use serde_json::{Map, Value, json};

use super::{DETAILS, show, stages};
use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::{VersionName, WatchArgs, parse_name, parse_version_name};
use crate::client::directory::read_yaml;
use crate::client::legacy::Body;
use crate::client::legacy::Call;
use crate::client::output::Renderers;
use crate::client::text::{cell, items};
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
    max_affected: Option<u32>,
    /// Start even if agents lack components that the version uses
    #[arg(long)]
    allow_missing: bool,
    /// Only show the agents of each stage
    #[arg(long, conflicts_with = "watch")]
    dry_run: bool,
    #[command(flatten)]
    watch: WatchArgs,
}

const PREVIEW: Renderers<serde_json::Value> = Renderers {
    text: |response, _| stages::preview_text(response),
    names: |response| {
        let uids = items(response, "stages").iter().flat_map(|stage| items(stage, "uids"));
        uids.map(|uid| cell(uid, "")).collect()
    },
};

pub(super) async fn run(context: &CommandContext, args: StartArgs) -> Result<(), CliError> {
    let mut body = match &args.plan {
        // Always send `stages`. Without that field the node uses the group's pace, so an empty plan file could change
        // all agents at once.
        Some(path) => {
            let mut plan: Map<String, Value> = read_yaml(path, "a plan")?;
            plan.retain(|_, value| !value.is_null());
            plan.entry("stages").or_insert(json!([]));
            Value::Object(plan)
        }
        None if args.stages.is_empty() => json!({}),
        None => {
            let stages = args.stages.iter().map(|percent| json!({"percent": percent, "soak_seconds": args.soak}));
            json!({"stages": stages.collect::<Value>()})
        }
    };
    body["group"] = args.group.into();
    body["configuration"] = json!({"name": args.assign.name, "version": args.assign.version});
    body["replaces"] = args.replaces.map(|id| id.to_string()).into();
    body["allow_missing"] = args.allow_missing.into();
    if let Some(region) = &context.client.region {
        body["region"] = region.as_str().into();
    }
    let call = Call::new(Method::POST, &["rollouts"])
        .with("dry_run", args.dry_run.then_some(true))
        .with("max_affected", args.max_affected);
    let response = context.client.old_call(call.body(Body::Json(body))).await?.body;
    if args.watch.watch {
        return show(context, &cell(&response, "/id"), args.watch).await;
    }
    context.old_show(&response, if args.dry_run { PREVIEW } else { DETAILS })
}
