//! Tracks deliveries in doubt: their `Sent` mark was proposed, but the outcome is unknown.
//!
//! No change of the fleet would trigger another check of these deliveries, so the mark is proposed again until its
//! outcome is known. Only then can this node decide whether it may send the delivery to the agent.

use std::collections::BTreeSet;

use ampora_fleet::records::{DeliveryError, DeliveryState};
use ampora_ids::{DispatchId, Fence, InstanceUid};
use parking_lot::Mutex;

use super::fail;
use crate::offers::Offers;

/// Deliveries that are being marked or are in doubt. Bounded by the deliveries queued for this
/// node's agents.
#[derive(Debug, Default)]
pub(super) struct InDoubt(Mutex<InDoubtSets>);

#[derive(Debug, Default)]
struct InDoubtSets {
    /// Deliveries for which a [`MarkAttempt`] exists.
    in_progress: BTreeSet<(InstanceUid, DispatchId)>,
    /// Deliveries whose last attempt ended without a known outcome.
    unknown: BTreeSet<(InstanceUid, DispatchId)>,
}

/// An attempt to mark a delivery. Dropping it before the outcome is known leaves the delivery in doubt.
#[derive(Debug)]
pub(super) struct MarkAttempt<'a> {
    in_doubt: &'a InDoubt,
    delivery: (InstanceUid, DispatchId),
    /// Whether an earlier attempt left the delivery in doubt.
    pub(super) was_in_doubt: bool,
    is_resolved: bool,
}

impl InDoubt {
    /// Starts an attempt to mark a delivery, unless one is in progress.
    pub(super) fn begin(&self, uid: InstanceUid, dispatch: DispatchId) -> Option<MarkAttempt<'_>> {
        let delivery = (uid, dispatch);
        let mut deliveries = self.0.lock();
        if !deliveries.in_progress.insert(delivery) {
            return None;
        }
        Some(MarkAttempt {
            in_doubt: self,
            delivery,
            was_in_doubt: deliveries.unknown.remove(&delivery),
            is_resolved: false,
        })
    }

    /// Stops tracking a delivery.
    pub(super) fn forget(&self, uid: InstanceUid, dispatch: DispatchId) {
        self.0.lock().unknown.remove(&(uid, dispatch));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().unknown.is_empty()
    }

    pub(super) fn dispatches_of(&self, uid: InstanceUid) -> Vec<DispatchId> {
        let deliveries = self.0.lock();
        let first = (uid, DispatchId(0));
        let entries = deliveries.unknown.range(first..=(uid, DispatchId(u64::MAX)));
        entries.map(|(_, dispatch)| *dispatch).collect()
    }

    pub(super) fn all(&self) -> Vec<(InstanceUid, DispatchId)> {
        self.0.lock().unknown.iter().copied().collect()
    }
}

impl MarkAttempt<'_> {
    /// Ends the attempt with a known outcome. Returns whether the delivery was in doubt before.
    pub(super) fn resolve(mut self) -> bool {
        self.is_resolved = true;
        self.was_in_doubt
    }
}

impl Drop for MarkAttempt<'_> {
    fn drop(&mut self) {
        let mut deliveries = self.in_doubt.0.lock();
        deliveries.in_progress.remove(&self.delivery);
        if !self.is_resolved {
            deliveries.unknown.insert(self.delivery);
        }
    }
}

/// The state of a delivery in doubt, according to the fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MarkStatus {
    /// The delivery is still queued, so the mark must be proposed again.
    Queued,
    /// The current session marked the delivery as sent.
    SentHere,
    /// The delivery must no longer be sent to the agent.
    Finished,
}

/// Looks up a delivery in the fleet. Marks the delivery as failed if this node marked it as sent in a session that has
/// since ended.
///
/// `fence` identifies the session that this node currently owns for the agent, if any.
pub(super) fn check(offers: &Offers, dispatch: DispatchId, uid: InstanceUid, fence: Option<Fence>) -> MarkStatus {
    let view = offers.node.consensus.view();
    let Some(delivery) = view.fleet.delivery(dispatch, uid) else {
        return MarkStatus::Finished;
    };
    match delivery.state {
        DeliveryState::Queued => return MarkStatus::Queued,
        DeliveryState::Sent => {}
        DeliveryState::Held
        | DeliveryState::Succeeded
        | DeliveryState::Failed(_)
        | DeliveryState::Expired
        | DeliveryState::Cancelled => return MarkStatus::Finished,
    }
    let Some((node, epoch, sent_fence)) = delivery.sent_by else {
        return MarkStatus::Finished;
    };
    if (node, epoch) == (offers.node.id, offers.node.liveness.epoch()) && fence == Some(sent_fence) {
        return MarkStatus::SentHere;
    }
    if node == offers.node.id {
        fail(offers, dispatch, uid, DeliveryError::OutcomeUnknown);
    }
    MarkStatus::Finished
}

/// Resolves the deliveries in doubt of agents that this node no longer serves.
pub(super) fn resolve_departed(offers: &Offers) {
    for (uid, dispatch) in offers.pending_marks.in_doubt.all() {
        let agent = offers.sessions.registry.get(uid);
        let fence = agent.and_then(|agent| agent.fence());
        if fence.is_none() && check(offers, dispatch, uid, None) == MarkStatus::Finished {
            offers.pending_marks.in_doubt.forget(uid, dispatch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_exclusive_and_stay_in_doubt_until_resolved() {
        let in_doubt = InDoubt::default();
        let uid = InstanceUid::from_u128;
        for (agent, dispatch) in [(1, 7), (2, 1), (2, u64::MAX), (3, 0)] {
            drop(in_doubt.begin(uid(agent), DispatchId(dispatch)));
        }
        assert_eq!(in_doubt.dispatches_of(uid(2)), [DispatchId(1), DispatchId(u64::MAX)]);
        let attempt = in_doubt.begin(uid(2), DispatchId(1)).unwrap();
        assert!(attempt.was_in_doubt);
        assert!(in_doubt.begin(uid(2), DispatchId(1)).is_none());
        assert!(attempt.resolve());
        let attempt = in_doubt.begin(uid(2), DispatchId(1)).unwrap();
        assert!(!attempt.was_in_doubt);
        assert!(!attempt.resolve());
        in_doubt.forget(uid(3), DispatchId(0));
        assert_eq!(in_doubt.all().len(), 2);
        assert!(!in_doubt.is_empty());
    }
}
