//! Updates the metric of accepted deliveries for selector-based dispatches that were submitted to this node.
//!
//! The metric distinguishes local from remote agents, which is only possible after the selector has been expanded into
//! one delivery per agent.

use std::collections::BTreeMap;

use ampora_base::observability::dispatches;
use ampora_fleet::records::{DeliveryError, DeliveryState, DispatchState};
use ampora_ids::{DispatchId, InstanceUid};
use parking_lot::Mutex;

use crate::offers::Offers;

/// The maximum number of tracked dispatches. Further ones are not counted.
const TRACKED_DISPATCHES_MAX: usize = 4_096;

/// The dispatches that are still being expanded, each with the agent of its last counted delivery.
#[derive(Debug, Default)]
pub struct AcceptedDispatches(Mutex<BTreeMap<DispatchId, Option<InstanceUid>>>);

impl AcceptedDispatches {
    /// Starts tracking a dispatch that this node accepted.
    pub fn add(&self, dispatch: DispatchId) {
        let mut accepted = self.0.lock();
        if accepted.len() < TRACKED_DISPATCHES_MAX {
            accepted.entry(dispatch).or_insert(None);
        }
    }
}

/// Counts the deliveries created since the last call.
pub(super) fn count_new_deliveries(offers: &Offers) {
    let mut accepted = offers.accepted.0.lock();
    let view = offers.node.consensus.view();
    accepted.retain(|dispatch, last_counted| {
        for delivery in view.fleet.deliveries(*dispatch, *last_counted) {
            *last_counted = Some(delivery.agent);
            if delivery.state == DeliveryState::Failed(DeliveryError::LacksCapability) {
                continue;
            }
            let record = view.fleet.agent_record(delivery.agent);
            let session = record.and_then(|record| view.fleet.valid_session(record));
            dispatches::count_accepted(session.map(|session| session.node), offers.node.id);
        }
        let record = view.fleet.dispatch(*dispatch);
        record.is_some_and(|record| matches!(record.state, DispatchState::Expanding { .. }))
    });
}
