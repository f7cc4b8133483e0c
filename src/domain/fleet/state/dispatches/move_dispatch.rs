//! `MoveDispatch`: adds agents to a bulk dispatch, releases their deliveries, or stops it.
//!
//! A bulk dispatch addresses many agents. Its deliveries, one per agent, are held back until they are released
//! for sending. No delivery is released before all of them exist, so that a request that fails halfway reaches no
//! agent.

use std::sync::Arc;

use ampora_ids::{DispatchId, InstanceUid};
use serde::{Deserialize, Serialize};

use super::create_dispatch::new_delivery;
use super::expand_dispatch::changed_deliveries;
use super::mark_deliveries::finished;
use crate::outcome::{ChangedDeliveries, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{
    AgentRecord, BulkProgress, Delivery, DeliveryError, DeliveryState, Dispatch, DispatchState, StopReason, Target,
};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{DELIVERIES_PER_ENTRY_MAX, FAILURES_MAX};

/// Advances a bulk dispatch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveDispatch {
    pub dispatch: DispatchId,
    pub to: DispatchMove,
}

/// A step of a bulk dispatch. New variants must be added at the end.
///
/// A step changes at most [`crate::state::limits::DELIVERIES_PER_ENTRY_MAX`] deliveries, and can be repeated safely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DispatchMove {
    /// Creates held deliveries for these agents, until the dispatch has one for each eligible agent.
    Add(Vec<InstanceUid>),
    /// Moves held deliveries to the queue, so that they can be sent.
    Release {
        /// The number of the batch. The current number extends the current batch; the next number opens a new batch.
        batch: u32,
        agents: Vec<InstanceUid>,
        /// The agents of all batches so far that were not healthy after their restart.
        unhealthy: Vec<InstanceUid>,
    },
    /// Fails the pending deliveries of these agents, except for agents that are connected.
    Skip(Vec<InstanceUid>),
    /// Stops releasing held deliveries, and cancels those that are pending.
    Stop {
        /// The reason. Only the first one is kept.
        reason: StopReason,
        /// All agents that were not healthy after their restart.
        unhealthy: Vec<InstanceUid>,
    },
}

struct AgentLists<'a> {
    /// The agents whose deliveries change.
    agents: &'a [InstanceUid],
    /// The agents that are reported as unhealthy.
    unhealthy: &'a [InstanceUid],
}

impl DispatchMove {
    fn agent_lists(&self) -> AgentLists<'_> {
        match self {
            Self::Add(agents) | Self::Skip(agents) => AgentLists { agents, unhealthy: &[] },
            Self::Release { agents, unhealthy, .. } => AgentLists { agents, unhealthy },
            Self::Stop { unhealthy, .. } => AgentLists { agents: &[], unhealthy },
        }
    }
}

impl Command for MoveDispatch {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ChangedDeliveries;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<ChangedDeliveries, Rejection> {
        let Self { dispatch: id, ref to } = *self;
        let AgentLists { agents, unhealthy } = to.agent_lists();
        if agents.len() > DELIVERIES_PER_ENTRY_MAX || unhealthy.len() > FAILURES_MAX {
            return Err(Rejection::TooLarge("agents".into()));
        }
        let dispatch = fleet.dispatch(id).cloned();
        let dispatch = dispatch.ok_or(Rejection::UnknownDispatch(id))?;
        let bulk = dispatch.target.bulk().ok_or(Rejection::CursorMoved)?;
        match (to, dispatch.state) {
            (DispatchMove::Add(_), DispatchState::Expanding { .. }) if dispatch.target.selector().is_none() => {
                let missing = bulk.eligible.saturating_sub(dispatch.counts.total());
                fleet.add_deliveries(cx, id, agents, missing as usize)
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
                        opened_at: cx.fleet_time,
                        unhealthy: unhealthy.to_vec(),
                        stopped: None,
                    };
                    fleet.change_progress(cx, id, |progress| *progress = new_progress);
                }
                Ok(fleet.release_deliveries(cx, id, agents))
            }
            (DispatchMove::Skip(_), DispatchState::Active) => Ok(fleet.skip_offline(cx, id, agents)),
            (DispatchMove::Stop { reason, .. }, DispatchState::Expanding { .. } | DispatchState::Active) => {
                if bulk.progress.stopped.is_none() {
                    fleet.change_progress(cx, id, |progress| {
                        progress.stopped = Some(*reason);
                        progress.unhealthy = unhealthy.to_vec();
                    });
                }
                fleet.cancel_dispatch(cx, id)
            }
            _ => Err(Rejection::CursorMoved),
        }
    }
}

impl Fleet {
    /// Iterates over the bulk dispatches that are not finished, oldest first.
    pub fn open_bulk_dispatches(&self) -> impl Iterator<Item = &Arc<Dispatch>> {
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

    /// Changes the progress of a bulk dispatch. Does nothing for other kinds of dispatches.
    pub(in crate::state) fn change_progress(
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

    /// Creates held deliveries, but no more than the `missing` number that the dispatch still lacks.
    ///
    /// If there is no room for all of them, the outcome has `more` set, and the proposer must repeat the step.
    fn add_deliveries(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        agents: &[InstanceUid],
        missing: usize,
    ) -> Result<ChangedDeliveries, Rejection> {
        let available = self.make_room_for_deliveries(cx)?;
        let mut added = 0;
        for uid in agents {
            if added == missing || self.delivery(id, *uid).is_some() {
                continue;
            }
            if added == available {
                return Ok(changed_deliveries(added, true));
            }
            let may_reach =
                |agent: &&Arc<AgentRecord>| self.dispatch(id).is_some_and(|dispatch| dispatch.may_reach(agent));
            let state = match self.agent(*uid).filter(may_reach) {
                Some(_) => DeliveryState::Held,
                None => DeliveryState::Failed(DeliveryError::AgentForgotten),
            };
            self.put_delivery(cx, new_delivery(cx, id, *uid, state));
            added += 1;
        }
        if added == missing {
            self.change_dispatch(cx, id, |dispatch| dispatch.state = DispatchState::Active);
        }
        Ok(changed_deliveries(added, false))
    }

    /// Moves the held deliveries of these agents to the queue, so that they can be sent.
    fn release_deliveries(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
        agents: &[InstanceUid],
    ) -> ChangedDeliveries {
        let mut released = 0;
        for uid in agents {
            // A delivery may also change its dispatch and its agent. The rest stay held for the next batch.
            if cx.rows_left() < 3 {
                return changed_deliveries(released, true);
            }
            if let Some(held) = self.delivery(id, *uid)
                && held.state == DeliveryState::Held
            {
                let queued = Delivery { state: DeliveryState::Queued, ..Delivery::clone(held) };
                self.put_delivery(cx, queued);
                released += 1;
            }
        }
        changed_deliveries(released, false)
    }

    /// Fails the unsent deliveries of those `agents` that are not connected.
    fn skip_offline(&mut self, cx: &mut Context<'_>, id: DispatchId, agents: &[InstanceUid]) -> ChangedDeliveries {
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
        changed_deliveries(skipped, false)
    }
}
