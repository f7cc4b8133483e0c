//! The invariant `reports_in_order`: the fleet never contains an older state of an agent than the state that the
//! agent's node proposed last.
//!
//! Agents number their health reports in the status text, which the server does not interpret. The number in an
//! agent's record may skip values, because reports are merged, but it never decreases from one entry to the next,
//! across all owners and failures. A decrease within one entry is detected at the end, when `liveness` compares the
//! record with the agent.

use ampora_fleet::records::AgentRecord;
use ampora_fleet::rows::Row;

use super::RowChange;

fn health_round(agent: &AgentRecord) -> Option<u64> {
    let status = &agent.health.as_ref()?.status;
    status.strip_prefix("round ")?.parse().ok()
}

pub(super) fn on_row_changed(changed: &RowChange<'_>) {
    let (Some(Row::Agent(before)), Some(Row::Agent(after))) = (&changed.before, &changed.after) else {
        return;
    };
    if let (Some(previous), Some(current)) = (health_round(before), health_round(after))
        && current < previous
    {
        changed
            .trace
            .violation("reports_in_order", format_args!("{} goes back from round {previous} to {current}", after.uid));
    }
}
