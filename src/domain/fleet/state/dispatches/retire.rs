//! Removes the oldest finished dispatches when there are too many.
//!
//! A large dispatch is removed over several Raft log entries, because each entry can only change a limited number of
//! rows.

use crate::state::context::Context;
use crate::state::limits::{DELIVERIES_MAX, DELIVERIES_PER_ENTRY_MAX, DISPATCHES_MAX};
use crate::state::{Fleet, first};

/// The rows that the entry must still be able to change after the removal: a dispatch and its new deliveries.
const RESERVED_ROWS: usize = DELIVERIES_PER_ENTRY_MAX + 1;

impl Fleet {
    /// Makes space for one more dispatch and [`DELIVERIES_PER_ENTRY_MAX`] more deliveries, unless this entry reaches
    /// its row limit first.
    pub(in crate::state) fn retire_oldest_dispatches(&mut self, cx: &mut Context<'_>) {
        while self.lacks_space_for_dispatch() && cx.rows_left() > RESERVED_ROWS {
            let Some(oldest) = first(&self.derived.finished) else {
                return;
            };
            let next = self.deliveries(oldest, None).next().map(|delivery| delivery.agent);
            match next {
                Some(agent) => {
                    self.take_delivery(cx, (oldest, agent));
                }
                None => self.remove_dispatch(cx, oldest),
            }
        }
    }

    fn lacks_space_for_dispatch(&self) -> bool {
        self.dispatches.len() >= DISPATCHES_MAX || self.deliveries.len() + DELIVERIES_PER_ENTRY_MAX > DELIVERIES_MAX
    }
}
