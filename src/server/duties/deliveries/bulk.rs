//! Proposes the steps that [`ampora_fleet::bulk`] plans for bulk dispatches, such as restarting many agents in batches.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};

use ampora_fleet::bulk::{BulkStep, plan};
use ampora_fleet::proposal::{DispatchMove, MoveDispatch};
use ampora_fleet::records::{Dispatch, DispatchState, StopReason};
use ampora_ids::DispatchId;
use ampora_time::FleetTime;

use crate::leases::LeaseGuard;

/// The minimum time between two plans for one dispatch. Planning reads all its deliveries, and the task is woken by a
/// change to any of them.
const PLAN_INTERVAL_MS: u64 = 500;

/// The timers of open bulk dispatches. They are not replicated, so they restart if another node takes over the task.
#[derive(Debug, Default)]
pub(super) struct BulkDispatches(BTreeMap<DispatchId, StepTimer>);

/// Tracks when to plan a dispatch again and how long its next step has been pending. All times are fleet time.
#[derive(Debug, Default)]
struct StepTimer {
    next_plan_at: FleetTime,
    /// The kind of the planned step, and the number of deliveries that the dispatch had when it was planned.
    planned: Option<(Discriminant<DispatchMove>, u32)>,
    /// The time at which `planned` last changed.
    since: FleetTime,
}

impl BulkDispatches {
    /// Proposes the steps that are due.
    pub(super) async fn advance(&mut self, lease: &LeaseGuard) {
        let consensus = &lease.node().consensus;
        let view = consensus.view();
        let now = consensus.fleet_time();
        let mut previous_timers = std::mem::take(&mut self.0);
        for dispatch in view.fleet.open_bulk_dispatches() {
            let mut timer = previous_timers.remove(&dispatch.id).unwrap_or_default();
            if now >= timer.next_plan_at {
                if dispatch.state == DispatchState::Active {
                    timer.next_plan_at = now + PLAN_INTERVAL_MS;
                }
                let step = plan(&view.fleet, dispatch, now);
                if let Some(step) = timer.take_if_due(step, dispatch.counts.total(), now) {
                    propose(lease, dispatch, step).await;
                }
            }
            self.0.insert(dispatch.id, timer);
        }
    }
}

impl StepTimer {
    /// Returns the planned step once its delay has passed. The delay restarts if the kind of step changes or
    /// deliveries are added.
    fn take_if_due(&mut self, plan: Option<BulkStep>, delivery_count: u32, now: FleetTime) -> Option<BulkStep> {
        let first = plan.as_ref().and_then(|plan| plan.moves.first());
        let planned = first.map(|step| (discriminant(step), delivery_count));
        if planned != self.planned {
            self.planned = planned;
            self.since = now;
        }
        let plan = plan.filter(|plan| now.ms_since(self.since) >= plan.after_ms)?;
        self.planned = None;
        Some(plan)
    }
}

/// Proposes the entries of a step. If one fails, the next plan continues from the applied entries.
async fn propose(lease: &LeaseGuard, record: &Dispatch, plan: BulkStep) {
    let dispatch = record.id;
    if let Some(DispatchMove::Stop { reason, unhealthy }) = plan.moves.first() {
        let cancelled = record.counts.queued;
        match reason {
            StopReason::Unhealthy => {
                let unhealthy = unhealthy.len();
                tracing::warn!(%dispatch, unhealthy, cancelled, "stopping a restart: agents are not healthy again");
            }
            StopReason::Incomplete => {
                tracing::warn!(%dispatch, cancelled, "stopping a dispatch: its request was interrupted");
            }
            StopReason::Cancelled => {}
        }
    }
    for to in plan.moves {
        let result = lease.propose(MoveDispatch { dispatch, to }).await;
        if !matches!(result, Ok(Ok(_))) {
            tracing::debug!(?result, %dispatch, "a step of a bulk dispatch was not applied");
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_due_once_the_plan_has_been_unchanged_for_its_delay() {
        let step = || Some(BulkStep { after_ms: 10, moves: vec![DispatchMove::Skip(Vec::new())] });
        let mut timer = StepTimer::default();
        assert_eq!(timer.take_if_due(step(), 1, FleetTime::from_ms(100)), None);
        assert_eq!(timer.take_if_due(None, 1, FleetTime::from_ms(105)), None);
        assert_eq!(timer.take_if_due(step(), 1, FleetTime::from_ms(110)), None);
        assert_eq!(timer.take_if_due(step(), 2, FleetTime::from_ms(120)), None, "a delivery was added");
        assert_eq!(timer.take_if_due(step(), 2, FleetTime::from_ms(130)), step());
        assert_eq!(timer.take_if_due(step(), 2, FleetTime::from_ms(131)), None);
    }
}
