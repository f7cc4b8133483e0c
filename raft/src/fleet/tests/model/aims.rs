//! Rewrites randomly generated proposals so that they refer to objects that exist in the fleet and are not rejected.

use super::*;

/// Sets the proposal's epoch to the node's current one, and each mark's fence to that of the agent's session.
pub(super) fn aim_marks(proposal: &mut MarkDeliveries, fleet: &Fleet) {
    let fence_of = |uid| {
        let session = fleet.agent_record(uid)?.session?;
        Some(session.fence)
    };
    if let Some(node) = fleet.node(proposal.node) {
        proposal.epoch = node.epoch;
    }
    for mark in &mut proposal.marks {
        if let MarkTo::Sent { fence, .. } = &mut mark.to {
            *fence = fence_of(mark.agent).unwrap_or(*fence);
        }
    }
}

/// Sets the epoch, the number and the fences in `batch` to the values that the fleet expects.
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
            SessionOp::Claim { uid, expect, .. } => *expect = fence_of(*uid),
            SessionOp::Release { uid, fence, .. } => {
                *fence = fence_of(*uid).unwrap_or(*fence);
            }
            SessionOp::Report { update, .. } => aim_report(update, fleet),
            SessionOp::Rename { .. } | SessionOp::Enroll { .. } => {}
        }
    }
}

/// Sets `dispatch` and `cursor` to the id and cursor of the oldest dispatch that is being expanded.
pub(super) fn aim_expansion(dispatch: &mut DispatchId, cursor: &mut Option<InstanceUid>, fleet: &Fleet) {
    let Some(next) = fleet.expanding_dispatches().next() else {
        return;
    };
    *dispatch = next;
    if let Some(found) = fleet.dispatch(next)
        && let crate::records::DispatchState::Expanding { cursor: stored } = found.state
    {
        *cursor = stored;
    }
}

/// Makes an offer, and a report of a failure, refer to a release that is being rolled out.
fn aim_report(update: &mut AgentUpdate, fleet: &Fleet) {
    let Some(open) = fleet.open_rollouts().next() else {
        return;
    };
    update.sent_hash = update.sent_hash.map(|_| open.to.hash);
    if let Some(config) = update.config.as_mut().filter(|it| it.status == crate::records::ConfigStatus::Failed) {
        config.hash = open.to.hash.0.to_vec();
    }
}

/// Makes a change or a move refer to an open rollout, and to a configuration that exists.
pub(super) fn aim_at_changes(proposal: &mut Proposal, fleet: &Fleet) {
    let mut open = fleet.open_rollouts();
    if let Proposal::MoveRollouts(proposal) = proposal {
        for (it, open) in proposal.moves.iter_mut().zip(open) {
            (it.rollout, it.revision, it.failures_seen) = (open.id, open.revision, open.failures_seen);
        }
    } else if let Proposal::Change(change) = proposal {
        let open = open.next().map(|open| open.id);
        change.replaces = change.replaces.iter().filter_map(|_| open).collect();
        for edit in &mut change.edits {
            if let (Edit::Steer { rollout, .. }, Some(open)) = (&mut *edit, open) {
                *rollout = open;
            }
            if let Edit::PutGroup(PutGroup { assign: Assign::Version { configuration, version, .. }, .. }) = edit
                && let Some(existing) = fleet.configurations(None).next()
            {
                *configuration = Arc::clone(&existing.name);
                *version = version.filter(|number| *number <= existing.newest);
            }
        }
    }
}
