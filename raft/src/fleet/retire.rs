//! Removes the oldest finished dispatches (operators' instructions to agents) when there are too many.
//!
//! A large dispatch is removed over several log entries, because each entry can only change a limited number of rows.

use super::context::Context;
use super::limits::{DELIVERIES_MAX, DELIVERIES_STEP, DISPATCHES_MAX};
use super::{Fleet, first};

/// Rows that the proposal itself still needs: the deliveries of one step and their dispatch.
const PROPOSAL_ROWS: usize = DELIVERIES_STEP + 1;

impl Fleet {
    /// Makes space for one more dispatch and one step of deliveries, unless this entry reaches its row limit first.
    pub(super) fn retire_oldest_dispatches(&mut self, cx: &mut Context<'_>) {
        while self.is_over_limit() && cx.rows_left() > PROPOSAL_ROWS {
            let Some(oldest) = first(&self.derived.finished) else {
                return;
            };
            let next = self
                .deliveries(oldest, None)
                .next()
                .map(|delivery| delivery.agent);
            match next {
                Some(agent) => {
                    self.take_delivery(cx, (oldest, agent));
                }
                None => self.remove_dispatch(cx, oldest),
            }
        }
    }

    fn is_over_limit(&self) -> bool {
        self.dispatches.len() >= DISPATCHES_MAX
            || self.deliveries.len() + DELIVERIES_STEP > DELIVERIES_MAX
    }
}
