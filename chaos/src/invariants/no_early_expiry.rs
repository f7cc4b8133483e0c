//! The invariant `no_early_expiry`: no lease ends while its holder may still act on it, regardless of the leader and
//! of wall clocks.
//!
//! The check runs at the moment when the first node applies the entry that ends the lease, because another node could
//! act from then on. It uses the clock of the lease holder, and runs only if the clocks are within the drift bound. A
//! node that is switched off does not act. A paused or suspended node is judged by what it would do if it resumed at
//! this moment.

use ampora_fleet::rows::Row;

use super::RowChange;

pub(super) fn on_row_changed(changed: &RowChange<'_>) {
    let (Some(Row::Node(before)), Some(Row::Node(after))) = (&changed.before, &changed.after) else {
        return;
    };
    if !before.live || after.live || before.epoch != after.epoch {
        return;
    }
    changed.trace.note("fleet", format_args!("n{} in epoch {} has expired", after.id, after.epoch));
    let handle = changed.handles.iter().find(|handle| handle.node == after.id);
    let Some(handle) = handle.filter(|handle| handle.is_drift_in_bound()) else {
        return;
    };
    let may_act = handle.with(|process| {
        let server = process.server.as_ref()?;
        Some(server.node.liveness.epoch() == after.epoch && server.node.may_act())
    });
    if may_act == Some(true) {
        changed.trace.violation("no_early_expiry", format_args!("n{} acts in epoch {}", after.id, after.epoch));
    }
}
