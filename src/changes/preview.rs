//! Lists the members and affected agents of a current or proposed group.

use std::sync::Arc;

use ampora_raft::consensus::View;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::proposal::{Edit, PutGroup};
use ampora_raft::records::{AgentRecord, Group};
use ampora_rest::changes::Effect;
use ampora_rest::groups::{GroupAgents, PreviewAgent};
use ampora_rollouts::impact::AgentImpact;
use ampora_view::redact;

use crate::groups::group_version;
use crate::members::{OverlapCounts, is_outdated};
use crate::scan::AgentScan;
use crate::{ChangeContext, ChangeError, RequestedChange};

/// The fleet before and after a proposed change.
pub struct FleetComparison {
    before: Fleet,
    /// The fleet with the change applied.
    pub after: Fleet,
    /// The effect of the change.
    pub effect: Effect,
    /// The name of the previewed group.
    name: Arc<str>,
    /// Whether the query proposes a change. If not, `before` and `after` are equal.
    is_change: bool,
}

/// The totals of a preview, and one page of its agents.
#[derive(Debug)]
pub struct PreviewPage {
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
    /// Other groups that contain agents matching the selector, largest overlap first.
    pub taken_by: Vec<GroupAgents>,
}

impl FleetComparison {
    /// Applies the edit of the group `name`, if any, to a copy of the fleet.
    ///
    /// # Errors
    /// Fails if the edit would be refused, or if there is neither an edit nor a group.
    pub async fn new(
        context: &ChangeContext<'_>,
        view: &View,
        name: Arc<str>,
        edit: Option<PutGroup>,
    ) -> Result<Self, ChangeError> {
        let is_change = edit.is_some();
        let (after, effect) = match edit {
            Some(put) => {
                let planned = context.plan(view, RequestedChange::from(Edit::PutGroup(put))).await?;
                (planned.after.fleet, planned.effect)
            }
            None if view.fleet.group(&name).is_some() => (view.fleet.clone(), Effect::default()),
            None => return Err(ChangeError::NothingToPreview(name)),
        };
        Ok(Self { before: view.fleet.clone(), after, effect, name, is_change })
    }

    /// Counts all agents, and lists up to `limit` of those after `after_uid`.
    pub async fn page(&self, after_uid: Option<InstanceUid>, limit: usize) -> PreviewPage {
        let (mut matched, mut would_change, mut disconnected) = (0, 0, 0);
        let mut items = Vec::new();
        let (mut last_uid, mut has_more) = (None, false);
        let mut scan = AgentScan::of_change(&self.before, &self.after, Some(&self.name));
        let mut overlap = OverlapCounts::default();
        let group = self.after.group(&self.name);
        while let Some(agents) = scan.next().await {
            for record in agents {
                let (is_member, is_affected) = self.classify(record);
                if !is_member && group.is_some_and(|group| group.selects(record)) {
                    overlap.add(&self.name, &self.after.desired(record));
                }
                matched += usize::from(is_member);
                let is_connected = self.before.session_valid(record);
                would_change += usize::from(is_affected && is_connected);
                disconnected += usize::from(is_affected && !is_connected);
                let is_listed = (is_member || is_affected) && after_uid.is_none_or(|uid| record.uid > uid);
                if !is_listed {
                    continue;
                }
                if items.len() < limit {
                    items.push(self.item(record, (is_member, is_affected)));
                    last_uid = Some(record.uid);
                } else {
                    has_more = true;
                }
            }
        }
        let next = last_uid.filter(|_| has_more);
        PreviewPage { items, next, matched, would_change, disconnected, taken_by: overlap.largest() }
    }

    /// Returns whether the agent belongs to the group, and whether it would change.
    fn classify(&self, record: &AgentRecord) -> (bool, bool) {
        let desired = self.after.desired(record);
        let group = desired.group.as_deref();
        let is_member = group.is_some_and(|group| group.name == self.name);
        let is_affected = if self.is_change {
            AgentImpact::of(&self.before, &self.after, record).is_changed()
        } else {
            is_member && is_outdated(&self.after, &desired, record)
        };
        (is_member, is_affected)
    }

    /// Builds the list item for an agent from the result of [`Self::classify`].
    fn item(&self, record: &AgentRecord, (is_member, is_affected): (bool, bool)) -> PreviewAgent {
        let (old, new) = (self.before.desired(record), self.after.desired(record));
        let version = |fleet: &Fleet, group: Option<&Group>| {
            group.and_then(|group| fleet.target_release_for(group, record)).map(group_version)
        };
        PreviewAgent {
            changes: is_affected,
            from: version(&self.before, old.group.as_deref()),
            group: old.group.as_ref().map(|group| group.name.clone()),
            instance_uid: record.uid,
            matches: is_member,
            name: redact::shared(&record.description.name),
            to: version(&self.after, new.group.as_deref()),
        }
    }
}
