//! Finds the agents that a plan affects, and orders the changes so that no agent briefly gets a configuration that it
//! should not run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::records::Group;

use crate::impact::agent_would_change;
use crate::scan::AgentScan;

/// The effect of all changes together.
#[derive(Debug, Default)]
pub(super) struct Impact {
    /// The number of connected agents whose configuration changes, by the group that they will belong to.
    pub(super) affected: BTreeMap<Arc<str>, usize>,
    /// The number of disconnected agents whose configuration changes.
    pub(super) disconnected: usize,
    /// For each group, the groups to which it loses agents.
    moves: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
}

impl Impact {
    pub(super) async fn between(before: &Fleet, after: &Fleet) -> Impact {
        let mut impact = Impact::default();
        let mut scan = AgentScan::of_change(before, after, None);
        while let Some(agents) = scan.next().await {
            for record in agents {
                let Some(new_group) = after.group_of(record).map(|group| &group.name) else {
                    continue;
                };
                if let Some(old_group) = before.group_of(record).filter(|old_group| old_group.name != *new_group) {
                    let gaining_groups = impact.moves.entry(Arc::clone(&old_group.name)).or_default();
                    gaining_groups.insert(Arc::clone(new_group));
                }
                if !agent_would_change(before, after, record) {
                    continue;
                }
                if before.session_valid(record) {
                    *impact.affected.entry(Arc::clone(new_group)).or_default() += 1;
                } else {
                    impact.disconnected += 1;
                }
            }
        }
        impact
    }

    /// Numbers the groups in the order in which they should be changed.
    ///
    /// If agents move from group A to group B, then B is changed first. If A were changed first, the agents could match
    /// neither group for a moment, fall into a third group, and restart with its configuration.
    ///
    /// Apart from that, groups are ordered by [`precedence`]. If two groups each gain agents from the other, no order
    /// is safe.
    pub(super) fn order(&self, after: &Fleet) -> BTreeMap<Arc<str>, usize> {
        let mut groups: Vec<_> = after.groups(None).collect();
        groups.sort_by_key(|group| precedence(group));
        // A depth-first search. A group is ready for its number once the groups that gain its agents have theirs.
        let mut stack: Vec<_> = groups.iter().rev().map(|group| (&group.name, false)).collect();
        let (mut seen, mut order) = (BTreeSet::new(), BTreeMap::new());
        while let Some((name, is_ready)) = stack.pop() {
            if is_ready {
                order.insert(Arc::clone(name), order.len());
            } else if seen.insert(name) {
                stack.push((name, true));
                let gaining_groups = self.moves.get(name).into_iter().flatten();
                stack.extend(gaining_groups.map(|name| (name, false)));
            }
        }
        order
    }
}

/// The sort key that puts the group with the highest precedence first: a higher priority wins, and at equal priority
/// the selector `*` loses.
///
/// To break ties by name, apply a stable sort to groups that are already in name order.
pub(super) fn precedence(group: &Group) -> (Reverse<i32>, bool) {
    (Reverse(group.priority), group.selector.source.trim() == "*")
}
