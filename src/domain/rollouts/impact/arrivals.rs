//! Finds the agents that a change moves from one group to another.
//!
//! The fleet never scans its agents when it applies a change, so the change itself must state who arrives in each group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::proposal::{Arrival, Edit};
use ampora_fleet::records::AgentRecord;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{GROUPS_MAX, ROLLBACK_TARGETS_MAX};
use ampora_ids::RevisionSpecId;

use super::GroupName;

/// Collects the agents that edits of groups move; see [`Arrival`].
#[derive(Debug, Default)]
pub struct Arrivals {
    by_group: BTreeMap<Arc<str>, ArrivingAgents>,
}

/// The agents that arrive in one group.
#[derive(Debug, Default)]
struct ArrivingAgents {
    /// The groups that they leave.
    former_groups: BTreeSet<GroupName>,
    /// The groups whose blocked revisions they bring along.
    sources: BTreeSet<Arc<str>>,
    /// The revisions that they have, and those to which they would return.
    specs: BTreeSet<Option<RevisionSpecId>>,
}

impl Arrivals {
    /// Adds an agent of `before`. `after` is the fleet with the edits applied, which need not include any arrivals.
    pub fn add(&mut self, before: &Fleet, after: &Fleet, agent: &AgentRecord) {
        let former = before.group_of(agent).map(|group| Arc::clone(&group.name));
        let Some(entered) = after.group_of(agent).filter(|entered| Some(&entered.name) != former.as_ref()) else {
            return;
        };
        let history = &agent.rollout_history;
        let arriving = self.by_group.entry(Arc::clone(&entered.name)).or_default();
        for source in former.iter().chain(&history.group) {
            if arriving.sources.len() < GROUPS_MAX && !before.blocked_revisions(source).is_empty() {
                arriving.sources.insert(Arc::clone(source));
            }
        }
        arriving.former_groups.insert(former);
        if agent.accepts_config() && !agent.is_unconfigured() && arriving.specs.len() < ROLLBACK_TARGETS_MAX {
            arriving.specs.insert(history.spec);
            arriving.specs.insert(before.rollback_target_of(agent).or(history.spec));
        }
    }

    /// Returns the edits to add to the change.
    pub fn into_edits(self) -> impl Iterator<Item = Edit> {
        self.by_group.into_iter().map(|(group, mut arriving)| {
            let has_one_source = arriving.former_groups.len() == 1;
            Edit::Arrive(Arrival {
                group,
                sources: arriving.sources.into_iter().collect(),
                only_source: if has_one_source { arriving.former_groups.pop_first().flatten() } else { None },
                specs: arriving.specs.into_iter().collect(),
            })
        })
    }
}
