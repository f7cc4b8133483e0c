//! The invariants for restored disks, copied disks, changed addresses and wrong clocks.

use ampora_cluster::RestartCheck;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;

use crate::addresses::Addresses;
use crate::trace::Trace;

/// Maximum plausible downtime.
///
/// If a majority of the clocks jump by similar amounts, the jump may count as downtime. The limit therefore exceeds the
/// length of a run plus all random clock jumps.
const DOWNTIME_MAX_MS: u64 = 24 * 3_600_000;

/// `confirmed_kept`: a member never takes part in Raft with a log that lacks entries which it has confirmed.
///
/// This is checked just before a node starts its log, against the most recent replicated state of any node.
pub(crate) fn confirmed_kept(trace: &Trace, fleet: &Fleet, node: NodeId, last_index: u64) {
    let confirmed = fleet.confirmed(node);
    if last_index < confirmed {
        trace.violation(
            "confirmed_kept",
            format_args!("n{node} confirmed entry {confirmed} and starts at {last_index}"),
        );
    }
}

/// `one_process`: a starting process is refused exactly if another process runs with its identity.
pub(crate) fn one_process(trace: &Trace, node: NodeId, result: &RestartCheck, is_copy: bool) {
    if matches!(result, RestartCheck::Copied { .. }) != is_copy {
        let process = if is_copy { "a copy" } else { "the only process" };
        trace.violation("one_process", format_args!("{process} of n{node} gets {result:?}"));
    }
}

/// `members_reconnect`: some time after addresses have changed, every member can reach every other one.
pub(crate) fn members_reconnect(trace: &Trace, addresses: &Addresses, members: &[NodeId]) {
    for from in members {
        if let Some(to) = members.iter().find(|to| !addresses.reaches(*from, **to)) {
            trace.violation("members_reconnect", format_args!("n{from} does not know the address of n{to}"));
        }
    }
}

/// `no_invented_downtime`: one wrong clock does not advance the deadlines of tokens and dispatches.
///
/// The downtime never decreases, so one check at the end is sufficient.
pub(crate) fn no_invented_downtime(trace: &Trace, fleet: &Fleet) {
    let total_ms = fleet.downtime().total_ms;
    if total_ms > DOWNTIME_MAX_MS {
        trace.violation("no_invented_downtime", format_args!("the fleet counts {total_ms} ms without a leader"));
    }
}
