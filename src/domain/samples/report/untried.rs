//! Finds the parts of a change about which a replay says nothing, so that it is not taken for one without an effect.

use std::collections::BTreeMap;

use ampora_api_types::replays::StepRemark;
use ampora_collector::replay::{ComponentUse, Treatment};

use crate::Run;

/// Returns the components that differ between two configurations, and did not run on one side.
pub(super) fn changes(old: &Run, new: &Run) -> Vec<StepRemark> {
    let mut reasons = BTreeMap::new();
    for (run, other) in [(new, old), (old, new)] {
        let used = run.used_pipelines();
        for (index, pipeline) in run.plan.pipelines.iter().enumerate() {
            // A pipeline whose ID is not on the other side may have been renamed.
            let has_same_id = other.plan.pipelines.iter().any(|theirs| theirs.id == pipeline.id);
            let counterparts = other.plan.pipelines.iter().filter(|theirs| {
                if has_same_id {
                    theirs.id == pipeline.id
                } else {
                    theirs.signal == pipeline.signal && run.plan.pipelines.iter().all(|own| own.id != theirs.id)
                }
            });
            let unchanged: Vec<_> = counterparts.flat_map(|theirs| &theirs.components).collect();
            for component in pipeline.components.iter().filter(|component| !unchanged.contains(component)) {
                if let Some(reason) = reason_for(component, used.contains(&index)) {
                    reasons.entry(&component.id).or_insert(reason);
                }
            }
        }
    }
    reasons.into_iter().map(|(id, reason)| StepRemark { id: id.clone(), reason: reason.to_owned() }).collect()
}

/// Returns why the effect of a component is unknown; `None` if it is known.
fn reason_for(component: &ComponentUse, has_records: bool) -> Option<&str> {
    match &component.treatment {
        Treatment::Skipped(reason) => Some(reason),
        Treatment::Transparent => None,
        Treatment::Exact | Treatment::Approximate(_) => {
            (!has_records).then_some("no record of the sample enters one of its pipelines")
        }
    }
}
