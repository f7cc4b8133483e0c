//! Rewrites randomly generated proposals so that they refer to objects that exist in the fleet and are not rejected.

use super::*;
use crate::proposal::{Change, Step};
use crate::records::Part;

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
            SessionOp::Report { uid, update } => aim_report(*uid, update, fleet),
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

/// Makes an offer, and a report of a failure, refer to a revision that is being rolled out.
fn aim_report(uid: InstanceUid, update: &mut AgentUpdate, fleet: &Fleet) {
    let Some(open) = fleet.open_rollouts().next() else {
        return;
    };
    let hash = fleet.agent_record(uid).map_or(open.to.hash, |agent| agent.hash_of(&open.to));
    update.sent_hash = update.sent_hash.map(|_| hash);
    if let Some(config) = update.config.as_mut().filter(|it| it.status == crate::records::ConfigStatus::Failed) {
        config.hash = hash.0.to_vec();
    }
}

/// Makes a change refer to an open rollout and a stored configuration, a move to an open or watched rollout, and an
/// answer to the newest request.
pub(super) fn aim_at_changes(proposal: &mut Proposal, fleet: &Fleet) {
    let mut open = fleet.open_rollouts();
    if let Proposal::MoveRollouts(proposal) = proposal {
        let watched = fleet.groups(None).filter_map(|group| fleet.watched_rollout(group, fleet.meta().fleet_time));
        for (planned, rollout) in proposal.moves.iter_mut().zip(open.chain(watched)) {
            planned.rollout = rollout.id;
            planned.resource_version = rollout.resource_version;
            planned.failures_seen = rollout.failures_seen;
            if let Some(Step::Revert(agents)) = &mut planned.step {
                for losing in agents {
                    let attempt = fleet.agent_record(losing.uid).and_then(|agent| agent.attempt());
                    losing.offered_at = attempt.map_or(losing.offered_at, |attempt| attempt.offered_at);
                }
            }
        }
    } else if let Proposal::DecideRequest(decision) = proposal {
        decision.id = fleet.change_requests(None).next().map_or(decision.id, |newest| newest.id);
    } else if let Some(change) = change_of(proposal) {
        let open = open.next().map(|open| open.id);
        change.replaces = change.replaces.iter().filter_map(|_| open).collect();
        for edit in &mut change.edits {
            if let (Edit::Steer { rollout, .. }, Some(open)) = (&mut *edit, open) {
                *rollout = open;
            }
            if let Edit::PutGroup(put) = edit {
                aim_at_versions(put, fleet);
            }
        }
    } else if let Proposal::MoveOverlays(moves) = proposal {
        let stored = fleet.groups(None).flat_map(|group| group.temporary.iter().map(move |part| (&group.name, part)));
        for (ended, (group, part)) in moves.ended.iter_mut().zip(stored) {
            (ended.group, ended.part) = (Arc::clone(group), Arc::clone(part));
        }
    }
}

fn change_of(proposal: &mut Proposal) -> Option<&mut Change> {
    match proposal {
        Proposal::Change(change) => Some(change),
        Proposal::RequestChange(request) => Some(&mut request.change),
        _ => None,
    }
}

/// Makes the configuration and the parts of an edit refer to stored versions.
fn aim_at_versions(put: &mut PutGroup, fleet: &Fleet) {
    let Some(existing) = fleet.configurations(None).next() else {
        return;
    };
    let aim_part = |part: &mut Part| {
        (part.configuration, part.version) = (Arc::clone(&existing.name), part.version.min(existing.newest));
        if let Ok(found) = fleet.find_version(&existing.name, Some(part.version)) {
            part.source.template = found.template;
        }
    };
    for temporary in put.temporary.iter_mut().flatten() {
        aim_part(&mut Arc::make_mut(temporary).part);
    }
    if let Assign::Version { configuration, version, rendered } = &mut put.assign {
        *configuration = Arc::clone(&existing.name);
        *version = version.filter(|number| *number <= existing.newest);
        if let (Some(rendered), Ok(found)) = (rendered, fleet.find_version(configuration, *version)) {
            rendered.base.template = found.template;
            rendered.parts.iter_mut().for_each(aim_part);
        }
    }
}
