//! The invariant `all_or_nothing`: no state of the fleet holds only a part of a change, even if the change is staged in
//! several entries and the leader is killed between them.

use ampora_fleet::state::Fleet;

use crate::trace::Trace;

/// Groups that an operator only ever changes together, and to the same priority.
pub const LINKED_GROUPS: [&str; 3] = ["linked-a", "linked-b", "linked-c"];

pub(super) fn check(trace: &Trace, fleet: &Fleet) {
    let priorities = LINKED_GROUPS.map(|name| fleet.group(name).map(|group| group.priority));
    if priorities.iter().any(|priority| *priority != priorities[0]) {
        trace.violation("all_or_nothing", format_args!("the linked groups have the priorities {priorities:?}"));
    }
}
