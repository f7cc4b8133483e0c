//! The invariants for restored disks, copied disks, changed addresses and wrong clocks.

use ampora_cluster::RestartCheck;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_raft::Consensus;
use ampora_time::WallTime;

use crate::addresses::Addresses;
use crate::trace::Trace;

/// The largest error of cluster time. Between two comparisons it follows a boot clock, which may be a fifth too fast.
const TIME_ERROR_MAX_MS: u64 = 5_000;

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

/// `one_time`: with one wrong clock, a node still dates events, refuses credentials and deletes by the true time.
pub(crate) fn one_time(trace: &Trace, consensus: &Consensus, true_time: WallTime) {
    let errors_ms = [
        ("cluster time", consensus.clock().wall_time().abs_diff(true_time)),
        ("deadline time", consensus.deadline_time().as_ms().abs_diff(true_time.as_ms())),
        // It may be behind, because earlier faults of this run can have left a jump in doubt.
        ("trusted time", consensus.trusted_time().ms_since(true_time)),
    ];
    if let Some((clock, error_ms)) = errors_ms.into_iter().find(|(_, error_ms)| *error_ms > TIME_ERROR_MAX_MS) {
        trace
            .violation("one_time", format_args!("the {clock} of n{} is off by {error_ms} ms", consensus.status().node));
    }
}
