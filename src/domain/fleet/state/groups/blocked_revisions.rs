//! Keeps the releases that no rollout of a group may offer.

use std::sync::Arc;

use ampora_ids::ReleaseId;

use crate::effect::Effect;
use crate::mutants::{self, Mutant};
use crate::records::{AgentRecord, BlockedRevision, BlockedRevisions, Group, ReleaseRef};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{BLOCKED_REVISIONS_MAX, GROUPS_MAX};

impl Fleet {
    /// Returns the blocked releases of a group, oldest first. The group may have been deleted.
    pub fn blocked_revisions(&self, group: &str) -> &[BlockedRevision] {
        self.blocked_revisions.get(group).map_or(&[], |row| &row.releases)
    }

    /// Returns the record of a blocked release. It may be that of the same files with flow switched the other way.
    pub fn blocked_revision(&self, group: &str, release: ReleaseId) -> Option<&BlockedRevision> {
        self.blocked_revisions(group)
            .iter()
            .find(|blocked| blocked.release.id == release || blocked.twin == Some(release))
    }

    /// Returns the record of the release that is assigned to a group, if that is blocked.
    pub fn blocked_assignment(&self, group: &Group) -> Option<&BlockedRevision> {
        self.blocked_revision(&group.name, group.assigned.as_ref()?.id)
    }

    /// Returns the release that the group will run once its rollout is complete. If the assigned release is
    /// blocked, this is the settled one.
    pub fn target_release<'a>(&self, group: &'a Group) -> Option<&'a ReleaseRef> {
        if self.blocked_assignment(group).is_some() { group.settled.as_ref() } else { group.assigned.as_ref() }
    }

    /// Returns the [target release](Self::target_release) of a group for one of its members, unless the member cannot
    /// run it.
    pub fn target_release_for<'a>(&self, group: &'a Group, agent: &AgentRecord) -> Option<&'a ReleaseRef> {
        self.target_release(group).filter(|release| agent.can_run(release))
    }

    /// Blocks a release in a group. If the list is full, the oldest one is unblocked.
    pub(in crate::state) fn block_revision(&mut self, cx: &mut Context<'_>, group: &Arc<str>, new: BlockedRevision) {
        if self.blocked_revision(group, new.release.id).is_some() {
            return;
        }
        let mut releases = self.blocked_revisions(group).to_vec();
        if releases.len() >= BLOCKED_REVISIONS_MAX {
            releases.remove(0);
        }
        releases.push(new);
        self.blocked_revisions.put(cx, Arc::clone(group), BlockedRevisions { group: Arc::clone(group), releases });
        cx.effect(Effect::GroupChanged { name: Arc::clone(group) });
        if self.blocked_revisions.len() > 2 * GROUPS_MAX {
            let orphans = self.blocked_revisions.values().filter(|row| self.groups.get(&row.group).is_none());
            if let Some(oldest) = orphans.min_by_key(|row| row.releases.last().map(|last| last.since)).cloned() {
                self.blocked_revisions.remove(cx, &oldest.group);
            }
        }
    }

    /// Gives a group the blocked revisions of another one of its team, whose agents it takes.
    pub(in crate::state) fn inherit_blocked_revisions(&mut self, cx: &mut Context<'_>, group: &Arc<str>, source: &str) {
        if mutants::is_active(Mutant::BlockLeftBehind) {
            return;
        }
        let inherited = self.blocked_revisions(source).to_vec();
        let team = self.groups.get(group).and_then(|group| group.team.clone());
        for blocked in inherited.into_iter().filter(|blocked| blocked.release.team == team) {
            self.block_revision(cx, group, blocked);
        }
    }
}
