//! Checks the files to which the gates of a rollout would return agents. The fleet and the planner read no files.
//!
//! Policies are evaluated just before each step that needs them, so one that was created a moment ago applies. Masks are
//! compared once, before the success.

use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, Layer};
use ampora_collector::topology::masks::Masks;
use ampora_fleet::proposal::Step;
use ampora_fleet::records::{GateAction, Group, RefusalCause, RefusedTarget, RevisionSpec, Rollout};
use ampora_fleet::state::Fleet;
use ampora_ids::RevisionSpecId;
use futures_util::future::BoxFuture;

use crate::possible::{self, LayerChange};
use crate::versions::read_files;
use crate::{Bodies, ChangeError, policies};

/// The maximum number of combinations of parts whose masks are compared. A group with more is judged by an agent that
/// has every part.
const COMPARED_MAX: usize = 32;

/// Returns a revision that the rollout must refuse instead of taking this step. Files that cannot be checked are refused.
pub fn target_to_refuse<'a>(
    bodies: &'a dyn Bodies,
    fleet: &'a Fleet,
    rollout: &'a Rollout,
    step: &'a Step,
) -> BoxFuture<'a, Option<RefusedTarget>> {
    Box::pin(async move {
        if rollout.on_gate() == GateAction::Pause {
            return None;
        }
        let group = fleet.group(&rollout.group)?;
        let current = fleet.revision_spec(rollout.to.id)?;
        if *step == Step::End && rollout.is_active() && !rollout.is_group_rollback {
            let from = rollout.from.as_ref()?.id;
            let earlier = fleet.revision_spec(from)?;
            if from == rollout.to.id {
                return None;
            }
            let has_new_mask = adds_mask(bodies, group, earlier, current).await;
            return refusal(from, has_new_mask.map(|is_new| is_new.then_some(RefusalCause::NewMask)));
        }
        for id in fleet.targets_for_lost_data(rollout, step) {
            let Some(target) = fleet.revision_spec(id) else { continue };
            let policy = policies::policy_denying_return(bodies, fleet, group, current, target).await;
            if let Some(refused) = refusal(id, policy.map(|name| name.map(RefusalCause::Policy))) {
                return Some(refused);
            }
        }
        None
    })
}

fn refusal(spec: RevisionSpecId, checked: Result<Option<RefusalCause>, ChangeError>) -> Option<RefusedTarget> {
    checked.unwrap_or(Some(RefusalCause::Unchecked)).map(|cause| RefusedTarget { spec, cause })
}

/// Returns `true` if the `new` revision gives any possible member a mask that the `old` one does not.
async fn adds_mask(
    bodies: &dyn Bodies,
    group: &Group,
    old: &RevisionSpec,
    new: &RevisionSpec,
) -> Result<bool, ChangeError> {
    let combinations = match possible::layer_changes(Some((group, old)), (group, new)) {
        Some(all) if all.len() <= COMPARED_MAX => all,
        Some(_) | None => {
            let had = Some(Layer::of_spec(old, |_, _| true));
            vec![LayerChange { had, wanted: Layer::of_spec(new, |_, _| true) }]
        }
    };
    for LayerChange { had, wanted } in combinations {
        let masks = read_masks(bodies, wanted).await?;
        if !masks.is_empty() && masks.adds_to(&read_masks(bodies, had.unwrap_or_default()).await?) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn read_masks(bodies: &dyn Bodies, layers: Vec<Layer>) -> Result<Masks, ChangeError> {
    let mut with_files = Vec::new();
    for layer in layers {
        let files = read_files(bodies, layer.source.template).await?;
        with_files.push((layer, files));
    }
    // No agent runs layers that cannot be merged.
    let reading = heavy(move || Composition::lenient(&with_files).ok().map(|all| Masks::of(all.template().files())));
    Ok(reading.await.map_err(ChangeError::check_failed)?.unwrap_or_default())
}
