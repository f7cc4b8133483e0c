//! `ampora groups put --once`: starts or previews a rollout with a plan of its own.

use std::path::Path;

use ampora_api_types::groups::PlanPreset;
use ampora_api_types::rollout_plans::{NewRollout, NewStage};
use ampora_api_types::rollouts::{Rollout, RolloutPreview, START_ROLLOUT};
use serde_json::{Map, Value, json};

use super::{DETAILS, follow_hint, show, stages};
use crate::client::CommandContext;
use crate::client::args::WatchArgs;
use crate::client::cells::cell;
use crate::client::change::EffectArgs;
use crate::client::directory::read_yaml;
use crate::client::effect::{self, Run};
use crate::client::error::ClientError;
use crate::client::output::{Renderers, warn_of_no_effect};
use crate::client::plan::Plan;
use crate::{CliError, print};

const PREVIEW: Renderers<RolloutPreview> = Renderers {
    text: stages::preview_text,
    names: |preview| preview.stages.iter().flat_map(|stage| &stage.uids).map(ToString::to_string).collect(),
};

const STARTED: Renderers<Rollout> = Renderers {
    text: |rollout, _| started_text(rollout) + &follow_hint(&rollout.group, &rollout.id, rollout.region.as_deref()),
    names: DETAILS.names,
};

pub(in crate::client) async fn run(
    context: &CommandContext,
    mut request: NewRollout,
    plan: Option<Plan>,
    effect: &EffectArgs,
    watch: WatchArgs,
) -> Result<(), CliError> {
    request.region.clone_from(&context.client.region);
    let call = START_ROLLOUT.call().query(&effect.query());
    let call = match plan {
        Some(_) if request.skip_plan.is_some() => {
            return Err(CliError::Usage("--skip-plan excludes --plan with --once"));
        }
        Some(Plan::File(path)) => call.raw_body("application/json", with_plan(&request, &path)?.into()),
        Some(Plan::Stages(stages)) => call.body(&NewRollout { stages: Some(stages), ..request }),
        Some(Plan::Preset(PlanPreset::AllAtOnce)) => {
            let everywhere = NewStage { percent: Some(100), ..NewStage::default() };
            call.body(&NewRollout { stages: Some(vec![everywhere]), ..request })
        }
        Some(Plan::Preset(_)) => return Err(CliError::Usage("for a slow start this once, use --skip-plan REASON")),
        None => call.body(&request),
    };
    if effect.dry_run {
        return context.show(&context.client.call(call.returning()).await?, PREVIEW);
    }
    let reply = context.client.call(call).await?;
    if !watch.watch {
        return context.show(&reply, STARTED);
    }
    if context.output.is_human_readable() {
        print(&started_text(&reply.body))?;
    }
    show(context, &reply.body.id, watch).await
}

fn started_text(rollout: &Rollout) -> String {
    let [group, to] = [cell(&rollout.group), cell(rollout.to.full_name())];
    format!("rollout created for {group} {to}\n{}", effect::optional_text(rollout.effect.as_ref(), Run::Real))
}

/// Returns the JSON of `request`, extended by the fields of a plan file. These fields are passed on unchecked, because
/// the node validates them, and a newer node may know more of them.
fn with_plan(request: &NewRollout, path: &Path) -> Result<String, ClientError> {
    let mut plan: Map<String, Value> = read_yaml(path, "a plan")?;
    plan.retain(|_, value| !value.is_null());
    // Always send `stages`. Without that field the node uses the group's plan, so an empty plan file could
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
