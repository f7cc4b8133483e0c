//! `CancelDispatch`: cancels a dispatch, such as a restart of agents.
//!
//! A dispatch has one delivery for each agent. Each entry cancels a limited number of queued deliveries. No further
//! deliveries are created, and those already sent are not affected.

use ampora_ids::DispatchId;
use serde::{Deserialize, Serialize};

use super::expand_dispatch::changed_deliveries;
use super::mark_deliveries::finished;
use crate::outcome::{ChangedDeliveries, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, DeliveryState, DispatchState, StopReason};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::DELIVERIES_PER_ENTRY_MAX;

/// Cancels the queued deliveries of a dispatch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelDispatch {
    pub dispatch: DispatchId,
}

impl Command for CancelDispatch {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ChangedDeliveries;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<ChangedDeliveries, Rejection> {
        fleet.cancel_dispatch(cx, self.dispatch)
    }
}

impl Fleet {
    pub(in crate::state) fn cancel_dispatch(
        &mut self,
        cx: &mut Context<'_>,
        id: DispatchId,
    ) -> Result<ChangedDeliveries, Rejection> {
        let dispatch = self.dispatches.get(&id).ok_or(Rejection::UnknownDispatch(id))?;
        let is_expanding = matches!(dispatch.state, DispatchState::Expanding { .. });
        let mut queued: Vec<_> = self.queued_agents(id).take(DELIVERIES_PER_ENTRY_MAX + 1).collect();
        let has_more = queued.len() > DELIVERIES_PER_ENTRY_MAX;
        queued.truncate(DELIVERIES_PER_ENTRY_MAX);
        if is_expanding || !queued.is_empty() {
            let before =
                Json::object([("expanding", Json::from(is_expanding)), ("queued", Json::from(dispatch.counts.queued))]);
            cx.audit_in(dispatch.team.as_ref(), AuditAction::DispatchCancel, &id, before, Json::Null);
            self.change_progress(cx, id, |progress| {
                progress.stopped.get_or_insert(StopReason::Cancelled);
            });
        }
        for uid in &queued {
            if let Some(delivery) = self.delivery(id, *uid) {
                let cancelled = finished(delivery, cx, DeliveryState::Cancelled);
                self.put_delivery(cx, cancelled);
            }
        }
        if is_expanding {
            self.change_dispatch(cx, id, |dispatch| dispatch.state = DispatchState::Active);
        }
        Ok(changed_deliveries(queued.len(), has_more))
    }
}
