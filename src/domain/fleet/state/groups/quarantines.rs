//! Keeps the releases that no rollout of a group may offer.

use std::sync::Arc;

use ampora_ids::ReleaseId;

use crate::effect::Effect;
use crate::mutants::{self, Mutant};
use crate::records::{AgentRecord, Group, Quarantined, Quarantines, ReleaseRef};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{GROUPS_MAX, QUARANTINED_MAX};

impl Fleet {
    /// Returns the quarantined releases of a group, oldest first. The group may have been deleted.
    pub fn quarantines(&self, group: &str) -> &[Quarantined] {
        self.quarantines.get(group).map_or(&[], |row| &row.releases)
    }

    /// Returns the quarantine of a release in a group. It may be that of the same files with the other telemetry.
    pub fn quarantine(&self, group: &str, release: ReleaseId) -> Option<&Quarantined> {
        self.quarantines(group)
            .iter()
            .find(|quarantine| quarantine.release.id == release || quarantine.twin == Some(release))
    }

    /// Returns the quarantine of the release that is assigned to a group.
    pub fn assigned_quarantine(&self, group: &Group) -> Option<&Quarantined> {
        self.quarantine(&group.name, group.assigned.as_ref()?.id)
    }

    /// Returns the release that the group will run once its rollout is complete. If the assigned release is
    /// quarantined, this is the settled one.
    pub fn target_release<'a>(&self, group: &'a Group) -> Option<&'a ReleaseRef> {
        if self.assigned_quarantine(group).is_some() { group.settled.as_ref() } else { group.assigned.as_ref() }
    }

    /// Returns the [target release](Self::target_release) of a group for one of its members, unless the member cannot
    /// run it.
    pub fn target_release_for<'a>(&self, group: &'a Group, agent: &AgentRecord) -> Option<&'a ReleaseRef> {
        self.target_release(group).filter(|release| agent.can_run(release))
    }

    /// Quarantines a release in a group. If the list is full, the oldest quarantine ends.
    pub(in crate::state) fn add_quarantine(&mut self, cx: &mut Context<'_>, group: &Arc<str>, new: Quarantined) {
        if self.quarantine(group, new.release.id).is_some() {
            return;
        }
        let mut releases = self.quarantines(group).to_vec();
        if releases.len() >= QUARANTINED_MAX {
            releases.remove(0);
        }
        releases.push(new);
        self.quarantines.put(cx, Arc::clone(group), Quarantines { group: Arc::clone(group), releases });
        cx.effect(Effect::GroupChanged { name: Arc::clone(group) });
        if self.quarantines.len() > 2 * GROUPS_MAX {
            let orphans = self.quarantines.values().filter(|row| self.groups.get(&row.group).is_none());
            if let Some(oldest) = orphans.min_by_key(|row| row.releases.last().map(|last| last.since)).cloned() {
                self.quarantines.remove(cx, &oldest.group);
            }
        }
    }

    /// Gives a group the quarantines of another one of its team, whose agents it takes.
    pub(in crate::state) fn inherit_quarantines(&mut self, cx: &mut Context<'_>, group: &Arc<str>, source: &str) {
        if mutants::is_active(Mutant::QuarantineLeftBehind) {
            return;
        }
        let inherited = self.quarantines(source).to_vec();
        let team = self.groups.get(group).and_then(|group| group.team.clone());
        for quarantine in inherited.into_iter().filter(|quarantine| quarantine.release.team == team) {
            self.add_quarantine(cx, group, quarantine);
        }
    }
}
