//! Counts the members of groups by scanning one view of the fleet.
//!
//! The *target revision* of a group is the revision that all its members should eventually run.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::groups::GroupAgents;
use ampora_fleet::records::{AgentRecord, Group, RevisionSpecRef};
use ampora_fleet::state::{Fleet, Reason, Search};
use ampora_ids::ConfigHash;
use ampora_index::index::{AgentIndex, Shortfall};
use futures_util::future::BoxFuture;

use crate::scan::AgentScan;

/// Maximum number of groups listed in the `taken_by` field of a response.
const TAKEN_BY_MAX: usize = 5;

/// The progress of a group's members toward its target revision. Only connected members count as
/// outdated or up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberCounts {
    /// All members, apart from those that have left.
    pub agents: usize,
    /// Members that are not connected.
    pub disconnected: usize,
    /// Connected members that can be offered the target revision but do not run it.
    pub outdated: usize,
    /// Members that have confirmed the target revision.
    pub up_to_date: usize,
    /// The number of connected members that run each revision, by its hash.
    running_by_hash: BTreeMap<ConfigHash, usize>,
}

/// The agents that match a group's selector but belong to other groups, as a count for each of those groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OverlapCounts(BTreeMap<Arc<str>, usize>);

impl OverlapCounts {
    /// Counts an agent that belongs to the group `other`.
    pub(crate) fn add(&mut self, other: &Arc<str>) {
        *self.0.entry(Arc::clone(other)).or_default() += 1;
    }

    /// Returns the groups with the largest counts, in descending order.
    pub fn largest(self) -> Vec<GroupAgents> {
        let mut groups: Vec<_> = self.0.into_iter().collect();
        // The sort is stable, so ties stay in name order.
        groups.sort_by_key(|(_, agents)| std::cmp::Reverse(*agents));
        groups.truncate(TAKEN_BY_MAX);
        groups.into_iter().map(|(name, agents)| GroupAgents { agents, name }).collect()
    }
}

/// The numbers of members that cannot run the target revision of their group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnableCounts {
    /// Members of another kind than the configuration is for, such as a bridge instead of a collector.
    pub wrong_kind: usize,
    /// Members for which the target revision cannot be rendered.
    pub unrenderable: usize,
}

impl UnableCounts {
    pub(crate) fn add(&mut self, shortfall: Option<Shortfall>) {
        self.wrong_kind += usize::from(shortfall == Some(Shortfall::Unable(Reason::WrongKind)));
        self.unrenderable += usize::from(shortfall == Some(Shortfall::Unable(Reason::CannotRender)));
    }
}

/// Returns the member counts of the named groups. This scans all agents once, unless none of the groups has members.
pub fn count_members_by_group(index: &AgentIndex, names: &[Arc<str>]) -> BTreeMap<Arc<str>, MemberCounts> {
    let fleet = &index.fleet;
    let groups = names.iter().filter(|name| index.count_members(name) > 0).filter_map(|name| fleet.group(name));
    let mut groups: BTreeMap<_, _> = groups.map(|group| (&group.name, (group, MemberCounts::default()))).collect();
    if groups.is_empty() {
        return BTreeMap::new();
    }
    for agent in index.unordered() {
        if let Some((group, counts)) = agent.assignment.group.as_ref().and_then(|name| groups.get_mut(name)) {
            counts.add(fleet, group, &agent.record, agent.assignment.has_failed);
        }
    }
    groups.into_iter().map(|(name, (_, counts))| (Arc::clone(name), counts)).collect()
}

/// The counts of the agents that match the selector of one group.
#[derive(Debug, Default)]
pub struct GroupCounts {
    /// The agents that belong to the group.
    pub members: MemberCounts,
    /// The agents that belong to other groups.
    pub taken_by: OverlapCounts,
    /// The members that cannot run the target revision.
    pub unable: UnableCounts,
}

impl GroupCounts {
    /// Counts an agent that matches the selector of `group`.
    pub(crate) fn add(&mut self, fleet: &Fleet, group: &Group, record: &AgentRecord) {
        if !group.admits(record.team()) {
            return;
        }
        let desired = fleet.desired(record);
        match &desired.group {
            Some(actual) if actual.name == group.name => {
                self.members.add(fleet, group, record, desired.has_failed());
                self.unable.add(Shortfall::of(fleet, group, record));
            }
            Some(other) => self.taken_by.add(&other.name),
            None => {}
        }
    }
}

/// Returns the counts of one group. Visits only matching agents.
pub fn of_group<'a>(fleet: &'a Fleet, group: &'a Group) -> BoxFuture<'a, GroupCounts> {
    Box::pin(async move {
        let mut scan = AgentScan::new(fleet.search(Some(&group.selector)));
        let mut counts = GroupCounts::default();
        while let Some(agents) = scan.next().await {
            for record in agents {
                counts.add(fleet, group, record);
            }
        }
        counts
    })
}

impl MemberCounts {
    /// Counts a member. `has_failed` is [`ampora_fleet::state::Desired::has_failed`].
    fn add(&mut self, fleet: &Fleet, group: &Group, record: &AgentRecord, has_failed: bool) {
        if record.has_left() {
            return;
        }
        self.agents += 1;
        if !fleet.session_valid(record) {
            self.disconnected += 1;
            return;
        }
        if let Some(hash) = record.running_hash() {
            // Agents with other labels or parts run one revision under different hashes.
            let given =
                || record.rollout_history.spec.and_then(|id| fleet.revision_spec(id)).map(|spec| &spec.reference);
            let mut likely = group.settled.iter().chain(&group.assigned).chain(std::iter::once_with(given).flatten());
            let spec = likely.find(|spec| record.hash_of(spec) == hash);
            *self.running_by_hash.entry(spec.map_or(hash, |spec| spec.hash)).or_default() += 1;
        }
        if let Some(target) = fleet.target_spec_for(group, record) {
            self.outdated += usize::from(record.accepts_config() && !record.runs(target));
            self.up_to_date += usize::from(record.runs(target) && !has_failed);
        }
    }
}

/// Maximum number of revisions listed in the `running` field of a response.
const RUNNING_MAX: usize = 5;

impl MemberCounts {
    /// Returns the most common revisions among connected members, with their counts. Hashes that
    /// match no stored version are omitted.
    pub fn most_common_revisions(&self, fleet: &Fleet, group: &Group) -> Vec<(RevisionSpecRef, usize)> {
        let mut running: Vec<_> = self.running_by_hash.iter().collect();
        // The sort is stable, so ties stay in hash order.
        running.sort_by_key(|(_, agents)| std::cmp::Reverse(**agents));
        let versions = running.into_iter().filter_map(|(hash, agents)| {
            let version = version_of(fleet, group, *hash)?;
            Some((version, *agents))
        });
        versions.take(RUNNING_MAX).collect()
    }
}

/// Resolves a hash to a version. Prefers the group's own revisions, and then any revision spec. Otherwise, returns the
/// newest version with that hash from the first configuration that contains one.
fn version_of(fleet: &Fleet, group: &Group, hash: ConfigHash) -> Option<RevisionSpecRef> {
    let blocked_specs = fleet.blocked_revisions(&group.name).iter().map(|blocked| &blocked.spec);
    let mut own = group.assigned.iter().chain(&group.settled).chain(&group.previous).chain(blocked_specs);
    let any = || fleet.spec_with_hash(hash).map(|spec| &spec.reference);
    if let Some(spec) = own.find(|spec| spec.hash == hash).or_else(any) {
        return Some(spec.clone());
    }
    // The files of every version are stored as a referenced body. Without one for this hash, skip the search.
    fleet.body(&hash).filter(|body| body.references > 0)?;
    fleet.configurations(None).find_map(|configuration| {
        let mut versions = configuration.versions.iter().rev();
        let version = versions.find(|version| version.hash == hash)?;
        Some(configuration.reference_to(version))
    })
}

/// Visits all members of a group in no particular order, also those that do not accept remote configuration at present.
pub async fn visit_members(fleet: &Fleet, group: &str, visit: impl FnMut(&AgentRecord)) {
    visit_by(AgentScan::new, fleet, group, visit).await;
}

/// Like [`visit_members`], for a caller that names the first agents, which must be the same on every node.
pub(crate) async fn visit_members_in_uid_order(fleet: &Fleet, group: &str, visit: impl FnMut(&AgentRecord)) {
    visit_by(AgentScan::in_uid_order, fleet, group, visit).await;
}

async fn visit_by<'a>(
    begin: fn(Search<'a>) -> AgentScan<'a>,
    fleet: &'a Fleet,
    group: &str,
    mut visit: impl FnMut(&AgentRecord),
) {
    let mut scan = begin(fleet.search(fleet.group(group).map(|group| &group.selector)));
    while let Some(agents) = scan.next().await {
        for agent in agents {
            if fleet.group_of(agent).is_some_and(|own| *own.name == *group) {
                visit(agent);
            }
        }
    }
}
