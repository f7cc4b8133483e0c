//! Lists the members and affected agents of a current or proposed group.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::agents::Condition;
use ampora_api_types::group_preview::PreviewAgent;
use ampora_fleet::records::{AgentRecord, Group};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_index::index::{AgentIndex, IndexedAgent, Shortfall};
use ampora_rollouts::impact::AgentImpact;
use futures_util::future::BoxFuture;

use crate::groups::group_version;
use crate::members::{OverlapCounts, UnableCounts};
use crate::scan::AgentScan;

/// The totals of a preview, and one page of its agents.
#[derive(Debug, Default)]
pub struct Preview {
    /// The members and the affected agents, in UID order.
    pub items: Vec<PreviewAgent>,
    /// The UID after which the next page starts, if there is one.
    pub next: Option<InstanceUid>,
    /// The number of members.
    pub matched: usize,
    /// The number of connected agents that would change.
    pub would_change: usize,
    /// The number of disconnected agents that would change.
    pub disconnected: usize,
    /// The agents that match the selector, but belong to other groups.
    pub taken_by: OverlapCounts,
    /// The members that cannot run the version of the group.
    pub unable: UnableCounts,
}

/// The agents that a preview lists.
#[derive(Clone, Copy, Debug)]
pub struct PreviewPage {
    /// The UID after which the page starts.
    pub after: Option<InstanceUid>,
    /// The maximum number of agents.
    pub limit: usize,
}

/// The place of one agent in a preview.
#[derive(Clone, Copy)]
struct PreviewedAgent {
    is_member: bool,
    is_affected: bool,
    is_connected: bool,
}

impl PreviewedAgent {
    fn member(agent: &IndexedAgent) -> Self {
        let is_affected = agent.assignment.shortfall == Some(Shortfall::Outdated);
        Self { is_member: true, is_affected, is_connected: agent.owner().is_some() }
    }
}

impl Preview {
    /// Previews a group as it is. Reads the records only of listed agents, and of those that another group may have
    /// taken.
    pub fn of_current(index: &AgentIndex, group: &Group, page: PreviewPage) -> Self {
        let fleet = &index.fleet;
        // A team does not see every group of its agents.
        let is_rival = |name: &&Arc<str>| fleet.group(name).is_none_or(|other| other.may_take_from(group));
        let rivals: BTreeSet<_> = index.groups_with_members().filter(is_rival).collect();
        let mut preview = Self::default();
        for agent in index.unordered() {
            let Some(name) = &agent.assignment.group else { continue };
            if *name == group.name {
                preview.unable.add(agent.assignment.shortfall);
                if agent.condition != Condition::Left {
                    preview.count(PreviewedAgent::member(agent));
                }
            } else if rivals.contains(name) && group.selects(&agent.record) {
                preview.taken_by.add(name);
            }
        }
        let is_listed = |agent: &IndexedAgent| {
            agent.assignment.group.as_ref() == Some(&group.name) && agent.condition != Condition::Left
        };
        for agent in index.first(Some(&group.selector), page.after, page.limit + 1, is_listed) {
            preview.list([fleet, fleet], &agent.record, PreviewedAgent::member(agent), page);
        }
        preview
    }

    /// Previews the change from `before` to `after`. `group` is the changed group in `after`.
    pub fn of_change<'a>(
        before: &'a Fleet,
        after: &'a Fleet,
        group: &'a Group,
        page: PreviewPage,
    ) -> BoxFuture<'a, Self> {
        Box::pin(async move {
            let mut preview = Self::default();
            let mut scan = AgentScan::of_change(before, after, Some(&group.name));
            while let Some(agents) = scan.next().await {
                for record in agents {
                    let name = after.group_of(record).map(|actual| &actual.name);
                    let is_member = name == Some(&group.name);
                    if is_member {
                        preview.unable.add(Shortfall::of(after, group, record));
                    } else if let Some(name) = name.filter(|_| group.selects(record)) {
                        preview.taken_by.add(name);
                    }
                    let is_affected = AgentImpact::of(before, after, record).is_changed();
                    let verdict = PreviewedAgent { is_member, is_affected, is_connected: before.session_valid(record) };
                    if !record.has_left() {
                        preview.count(verdict);
                        preview.list([before, after], record, verdict, page);
                    }
                }
            }
            preview
        })
    }

    fn count(&mut self, it: PreviewedAgent) {
        self.matched += usize::from(it.is_member);
        self.would_change += usize::from(it.is_affected && it.is_connected);
        self.disconnected += usize::from(it.is_affected && !it.is_connected);
    }

    /// Lists an agent if it belongs on the page. Agents must come in the order of their uids.
    fn list(&mut self, fleets: [&Fleet; 2], record: &AgentRecord, it: PreviewedAgent, page: PreviewPage) {
        if !(it.is_member || it.is_affected) || page.after.is_some_and(|after| record.uid <= after) {
            return;
        }
        if self.items.len() < page.limit {
            self.items.push(item(fleets, record, it));
        } else {
            self.next = self.items.last().map(|last| last.instance_uid);
        }
    }
}

fn item([before, after]: [&Fleet; 2], record: &AgentRecord, verdict: PreviewedAgent) -> PreviewAgent {
    let version = |fleet: &Fleet| fleet.target_release_for(fleet.group_of(record)?, record).map(group_version);
    PreviewAgent {
        changes: verdict.is_affected,
        from: version(before),
        group: before.group_of(record).map(|group| group.name.clone()),
        instance_uid: record.uid,
        matches: verdict.is_member,
        name: ampora_redact::text(record.description.name()).into(),
        to: version(after),
    }
}
