//! Keeps the revisions that no rollout of a group may offer.

use std::sync::Arc;

use ampora_ids::RevisionSpecId;

use crate::effect::Effect;
use crate::mutants::{self, Mutant};
use crate::records::{AgentRecord, BlockedRevision, BlockedRevisions, Group, RevisionSpecRef};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{BLOCKED_REVISIONS_MAX, GROUPS_MAX};

impl Fleet {
    /// Returns the blocked revisions of a group, oldest first. The group may have been deleted.
    pub fn blocked_revisions(&self, group: &str) -> &[BlockedRevision] {
        self.blocked_revisions.get(group).map_or(&[], |row| &row.revisions)
    }

    /// Returns the record of a blocked revision. It may be that of the same files with flow switched the other way.
    pub fn blocked_revision(&self, group: &str, spec: RevisionSpecId) -> Option<&BlockedRevision> {
        self.blocked_revisions(group).iter().find(|blocked| blocked.spec.id == spec || blocked.twin == Some(spec))
    }

    /// Returns the record of the revision that is assigned to a group, if that is blocked.
    pub fn blocked_assignment(&self, group: &Group) -> Option<&BlockedRevision> {
        self.blocked_revision(&group.name, group.assigned.as_ref()?.id)
    }

    /// Returns the revision that the group will run once its rollout is complete. If the assigned revision is
    /// blocked, this is the settled one.
    pub fn target_spec<'a>(&self, group: &'a Group) -> Option<&'a RevisionSpecRef> {
        if self.blocked_assignment(group).is_some() { group.settled.as_ref() } else { group.assigned.as_ref() }
    }

    /// Returns the [target revision](Self::target_spec) of a group for one of its members, unless the member cannot
    /// run it.
    pub fn target_spec_for<'a>(&self, group: &'a Group, agent: &AgentRecord) -> Option<&'a RevisionSpecRef> {
        self.target_spec(group).filter(|spec| agent.can_run(spec))
    }

    /// Blocks a revision in a group. If the list is full, the oldest one is unblocked.
    pub(in crate::state) fn block_revision(&mut self, cx: &mut Context<'_>, group: &Arc<str>, new: BlockedRevision) {
        if self.blocked_revision(group, new.spec.id).is_some() {
            return;
        }
        let mut revisions = self.blocked_revisions(group).to_vec();
        if revisions.len() >= BLOCKED_REVISIONS_MAX {
            revisions.remove(0);
        }
        revisions.push(new);
        self.blocked_revisions.put(cx, Arc::clone(group), BlockedRevisions { group: Arc::clone(group), revisions });
        cx.effect(Effect::GroupChanged { name: Arc::clone(group) });
        if self.blocked_revisions.len() > 2 * GROUPS_MAX {
            let orphans = self.blocked_revisions.values().filter(|row| self.groups.get(&row.group).is_none());
            if let Some(oldest) = orphans.min_by_key(|row| row.revisions.last().map(|last| last.since)).cloned() {
                self.blocked_revisions.remove(cx, &oldest.group);
            }
        }
    }

    /// Copies the blocked revisions of the group `source` to `group`, which takes agents from it. Only revisions of the
    /// same team are copied.
    pub(in crate::state) fn inherit_blocked_revisions(&mut self, cx: &mut Context<'_>, group: &Arc<str>, source: &str) {
        if mutants::is_active(Mutant::BlockLeftBehind) {
            return;
        }
        let inherited = self.blocked_revisions(source).to_vec();
        let team = self.groups.get(group).and_then(|group| group.team.clone());
        for blocked in inherited.into_iter().filter(|blocked| blocked.spec.team == team) {
            self.block_revision(cx, group, blocked);
        }
    }
}
