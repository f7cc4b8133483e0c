//! Rewrites randomly generated proposals so that they refer to objects that exist in the fleet and are not rejected.

use super::*;

/// Gives the marks the node's current epoch and the current fences of the agents' sessions.
pub(super) fn aim_marks(marks: &mut MarkDeliveries, fleet: &Fleet) {
    let fence_of = |uid| {
        let session = fleet.agent_record(uid)?.session?;
        Some(session.fence)
    };
    if let Some(node) = fleet.node(marks.node) {
        marks.epoch = node.epoch;
    }
    for mark in &mut marks.marks {
        if let MarkTo::Sent { fence, .. } = &mut mark.to {
            *fence = fence_of(mark.agent).unwrap_or(*fence);
        }
    }
}

/// Gives the batch the node's current epoch and next batch number, and gives its operations the current fences.
pub(super) fn aim_batch(batch: &mut NodeBatch, fleet: &Fleet) {
    let fence_of = |uid| {
        let session = fleet.agent_record(uid)?.session?;
        Some(session.fence)
    };
    if let Some(node) = fleet.node(batch.node) {
        (batch.epoch, batch.number) = (node.epoch, node.batch + 1);
    }
    for op in &mut batch.ops {
        match op {
            SessionOp::Claim { uid, expect, .. }
            | SessionOp::ClaimDescribed { uid, expect, .. } => *expect = fence_of(*uid),
            SessionOp::Release { uid, fence, .. } => {
                *fence = fence_of(*uid).unwrap_or(*fence);
            }
            SessionOp::Report { update, .. } => inject_failure(update, fleet),
            SessionOp::Rename { .. } | SessionOp::Enroll { .. } => {}
        }
    }
}

/// Points the step at the oldest dispatch that is being expanded, and at that dispatch's cursor.
pub(super) fn aim_expansion(
    dispatch: &mut DispatchId,
    cursor: &mut Option<InstanceUid>,
    fleet: &Fleet,
) {
    let Some(next) = fleet.expanding().next() else {
        return;
    };
    *dispatch = next;
    if let Some(found) = fleet.dispatch(next)
        && let crate::records::DispatchState::Expanding { cursor: stored } = found.state
    {
        *cursor = stored;
    }
}
