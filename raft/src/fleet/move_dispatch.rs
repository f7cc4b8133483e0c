//! `MoveDispatch`: adds agents to a bulk action, releases their deliveries, or stops the action.
//!
//! A bulk action is an instruction to many agents. Its deliveries, one per agent, are held back until they are released
//! for sending. No delivery is released before all of them exist, so that a request that fails halfway reaches no
//! agent.

use std::sync::Arc;

use super::Fleet;
use super::context::Context;
use super::create_dispatch::new_delivery;
use super::expand_dispatch::deliveries_outcome;
use super::limits::{DELIVERIES_STEP, FAILURES_MAX};
use super::mark_deliveries::finished;
use crate::ids::{DispatchId, InstanceUid};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::DispatchMove;
use crate::records::{
    BulkProgress, Delivery, DeliveryError, DeliveryState, Dispatch, DispatchState, Target,
};

impl Fleet {
    /// Iterates over the bulk actions that are not finished, oldest first.
    pub fn open_bulk_actions(&self) -> impl Iterator<Item = &Arc<Dispatch>> {
        let ids = (&self.derived.open_bulk).into_iter();
        ids.filter_map(|id| self.dispatch(*id))
    }

    /// Iterates over the dispatches that can be sent to this agent now, oldest first.
    pub fn sendable_to(&self, agent: InstanceUid) -> impl Iterator<Item = DispatchId> {
        self.queued_dispatches(agent).filter(move |id| {
            let delivery = self.delivery(*id, agent);
            delivery.is_some_and(|delivery| delivery.state == DeliveryState::Queued)
        })
    }

    pub(super) fn move_dispatch(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        to: &DispatchMove,
    ) -> Result<Outcome, Rejection> {
        let (agents, unhealthy) = to.agent_lists();
        if agents.len() > DELIVERIES_STEP || unhealthy.len() > FAILURES_MAX {
            return Err(Rejection::TooLarge("agents".into()));
        }
        let dispatch = self.dispatch(id).cloned();
        let dispatch = dispatch.ok_or(Rejection::UnknownDispatch(id))?;
        let bulk = dispatch.target.bulk().ok_or(Rejection::CursorMoved)?;
        match (to, dispatch.state) {
            (DispatchMove::Add(_), DispatchState::Expanding { .. })
                if dispatch.target.selector().is_none() =>
            {
                let missing = bulk.eligible.saturating_sub(dispatch.counts.total());
                self.add_deliveries(cx, id, agents, missing as usize)
            }
            (DispatchMove::Release { batch, .. }, DispatchState::Active) => {
                // A step may continue the current batch or open the next one.
                let batches_ahead = batch.checked_sub(bulk.progress.batch);
                if bulk.progress.stopped.is_some() || !matches!(batches_ahead, Some(0 | 1)) {
                    return Err(Rejection::CursorMoved);
                }
                if batches_ahead == Some(1) {
                    let new_progress = BulkProgress {
                        batch: *batch,
                        opened_at_ms: cx.time_ms,
                        unhealthy: unhealthy.to_vec(),
                        stopped: None,
                    };
                    self.change_progress(cx, id, |progress| *progress = new_progress);
                }
                Ok(self.release_deliveries(cx, id, agents))
            }
            (DispatchMove::Skip(_), DispatchState::Active) => Ok(self.skip_offline(cx, id, agents)),
            (
                DispatchMove::Stop { reason, .. },
                DispatchState::Expanding { .. } | DispatchState::Active,
            ) => {
                if bulk.progress.stopped.is_none() {
                    self.change_progress(cx, id, |progress| {
                        progress.stopped = Some(*reason);
                        progress.unhealthy = unhealthy.to_vec();
                    });
                }
                self.cancel_dispatch(cx, id)
            }
            _ => Err(Rejection::CursorMoved),
        }
    }

    /// Changes the progress of a bulk action. Does nothing for other kinds of dispatches.
    pub(super) fn change_progress(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        change: impl FnOnce(&mut BulkProgress),
    ) {
        self.change_dispatch(cx, id, |dispatch| {
            if let Target::Bulk(bulk) = &mut dispatch.target {
                change(&mut bulk.progress);
            }
        });
    }

    /// Creates held deliveries, but no more than the `missing` number that the action still lacks.
    ///
    /// If there is no room for all of them, the outcome has `more` set, and the proposer must repeat the step.
    fn add_deliveries(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        agents: &[InstanceUid],
        missing: usize,
    ) -> Result<Outcome, Rejection> {
        let available = self.make_room_for_deliveries(cx)?;
        let mut added = 0;
        for uid in agents {
            if added == missing || self.delivery(id, *uid).is_some() {
                continue;
            }
            if added == available {
                return Ok(deliveries_outcome(added, true));
            }
            let state = match self.agent(*uid) {
                Some(_) => DeliveryState::Held,
                None => DeliveryState::Failed(DeliveryError::AgentForgotten),
            };
            self.put_delivery(cx, new_delivery(cx, id, *uid, state));
            added += 1;
        }
        if added == missing {
            self.change_dispatch(cx, id, |dispatch| dispatch.state = DispatchState::Active);
        }
        Ok(deliveries_outcome(added, false))
    }

    /// Moves the held deliveries of these agents to the queue, so that they can be sent.
    fn release_deliveries(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        agents: &[InstanceUid],
    ) -> Outcome {
        let mut released = 0;
        for uid in agents {
            if let Some(held) = self.delivery(id, *uid)
                && held.state == DeliveryState::Held
            {
                let queued = Delivery {
                    state: DeliveryState::Queued,
                    ..Delivery::clone(held)
                };
                self.put_delivery(cx, queued);
                released += 1;
            }
        }
        deliveries_outcome(released, false)
    }

    /// Fails the unsent deliveries of those `agents` that are not connected.
    fn skip_offline(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        agents: &[InstanceUid],
    ) -> Outcome {
        let mut skipped = 0;
        for uid in agents {
            if let Some(delivery) = self.delivery(id, *uid)
                && delivery.state.is_pending()
                && !crate::bulk::is_connected(self, *uid)
            {
                let failed = finished(delivery, cx, DeliveryState::Failed(DeliveryError::Offline));
                self.put_delivery(cx, failed);
                skipped += 1;
            }
        }
        deliveries_outcome(skipped, false)
    }
}
