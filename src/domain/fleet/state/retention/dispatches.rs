//! Removes finished dispatches and their per-agent deliveries when their retention
//! period ends. A large dispatch is removed over several Raft log entries.

use ampora_ids::DispatchId;
use ampora_time::FleetTime;

use super::super::Fleet;
use super::super::context::Context;
use super::super::limits::{DISPATCH_KEPT_MS, DISPATCHES_STEP};
use super::has_elapsed;
use crate::outcome::{Rejection, Removal};
use crate::records::{Dispatch, DispatchState};

impl Fleet {
    pub(super) fn retire_dispatches(
        &mut self,
        cx: &mut Context<'_>,
        dispatches: &[DispatchId],
    ) -> Result<Removal, Rejection> {
        if dispatches.len() > DISPATCHES_STEP {
            return Err(Rejection::TooLarge("dispatches".into()));
        }
        let mut count = 0;
        for id in dispatches {
            let stored = self.dispatches.get(id);
            if !stored.is_some_and(|dispatch| is_past_retention(dispatch, cx.fleet_time)) {
                continue;
            }
            while cx.rows_left() > 0 {
                let next = self.deliveries(*id, None).next();
                let Some(agent) = next.map(|delivery| delivery.agent) else {
                    break;
                };
                self.take_delivery(cx, (*id, agent));
            }
            if cx.rows_left() == 0 {
                return Ok(Removal { count, more: true });
            }
            self.remove_dispatch(cx, *id);
            count += 1;
        }
        Ok(Removal { count, more: false })
    }
}

/// Returns `true` if a dispatch has reached the end of its retention.
pub fn is_past_retention(dispatch: &Dispatch, now: FleetTime) -> bool {
    match dispatch.state {
        DispatchState::Done { finished_at_fleet, .. } => has_elapsed(finished_at_fleet, DISPATCH_KEPT_MS, now),
        DispatchState::Expanding { .. } | DispatchState::Active => false,
    }
}
