//! `ampora rollouts promote`: ends the stage that the operator saw, and no other.
//!
//! If two operators promote a rollout at nearly the same time, the second one finds the next stage open. The command
//! therefore ends a stage that is still being watched only if the operator names it or confirms.

use ampora_api_types::rollouts::{
    PROMOTE_ROLLOUT, PromoteQuery, Rollout, RolloutPlan, RolloutState, SHOW_ROLLOUT, StageState,
};

use super::{DETAILS, TargetArgs, title};
use crate::CliError;
use crate::client::cells::cell;
use crate::client::output::print_note;
use crate::client::{CommandContext, bulk};

/// Arguments of `rollouts promote`.
#[derive(Debug, clap::Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    rollout: TargetArgs,
    /// End only the stage with this number, without confirmation; 0 starts a scheduled rollout
    #[arg(long, value_name = "N")]
    stage: Option<usize>,
    /// Do not ask for confirmation if the current stage is still being watched
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(context: &CommandContext, args: PromoteArgs) -> Result<(), CliError> {
    let id = args.rollout.target.open_id(context).await?;
    let seen = context.client.call(SHOW_ROLLOUT.at([&id])).await?;
    let current = stage_number(&seen.body);
    let title = title(&seen.body);
    match args.stage {
        Some(named) if named > current => {
            return Err(CliError::Failed(format!("nothing was changed: stage {named} of {title} has not opened")));
        }
        Some(named) if named < current => {
            print_note(&format!("nothing was changed: {title} has already reached stage {current}"));
            return context.show(&seen, DETAILS);
        }
        None if !args.yes => {
            if let Some(what) = early_promotion_warning(&seen.body) {
                bulk::ask(context, what, &format!("--stage {current} or --yes"))?;
            }
        }
        Some(_) | None => {}
    }
    let query = PromoteQuery { stage_index: stage_index(&seen.body) };
    context.show(&context.client.call(PROMOTE_ROLLOUT.at([&id]).query(&query)).await?, DETAILS)
}

/// Returns the number of the current stage as `rollouts show` prints it, or 0 if no stage has opened.
fn stage_number(rollout: &Rollout) -> usize {
    rollout.stage_index.map_or(0, |index| index + 1)
}

/// Returns the index by which the API names the current stage, or `None` if the rollout numbers no stages.
pub(super) fn stage_index(rollout: &Rollout) -> Option<i8> {
    match rollout.stage_index {
        Some(index) => i8::try_from(index).ok(),
        None => (rollout.plan == RolloutPlan::Staged).then_some(-1),
    }
}

/// Returns a warning if a promotion would end a stage before its agents have answered or its soak time is over. Returns
/// `None` if the rollout only waits for an operator or for its start, or if the node would refuse to promote it.
pub(super) fn early_promotion_warning(rollout: &Rollout) -> Option<String> {
    if ![RolloutState::Running, RolloutState::Soaking, RolloutState::Waiting].contains(&rollout.state) {
        return None;
    }
    let title = title(rollout);
    let Some(stage) = rollout.stage_index.and_then(|index| rollout.stages.get(index)) else {
        let has_batch = rollout.plan == RolloutPlan::SlowStart && rollout.state == RolloutState::Running;
        return has_batch.then(|| format!("the current stage of {title} would end before it has passed"));
    };
    let subject = format!("stage {} of {title}", stage_number(rollout));
    match (&stage.state, &stage.until) {
        (StageState::Running, _) => {
            Some(format!("{subject} would end before its agents have answered, without a soak"))
        }
        (StageState::Soaking, Some(until)) => {
            Some(format!("{subject} would end instead of soaking until {}", cell(until)))
        }
        (StageState::Soaking, None) => Some(format!("{subject} would end before its soak is over")),
        _ => None,
    }
}
