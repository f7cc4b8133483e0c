//! Decides which new values of secrets a host gets although it cannot take the collector of its group.
//!
//! Such a host keeps an earlier revision, perhaps for weeks, while the credentials in that revision expire. The new
//! values reach it in its overlay: in batches, and with a return to the old values if the host refuses them.

use std::collections::BTreeMap;

use ampora_ids::ValueId;

use crate::records::{AgentRecord, Group, Obstacle, Renewal, RevisionSpecRef, UnrenderableCause};
use crate::state::Fleet;

impl Fleet {
    /// Returns `true` if members of a group may need a [`Renewal`]: some agent has a revision with another collector than
    /// the group's, and with another value of one of its secrets.
    pub fn may_need_renewals(&self, group: &Group) -> bool {
        let Some(target) = self.target_spec(group).filter(|spec| spec.collector().is_some()) else { return false };
        target.secrets().any(|(name, value)| {
            self.revision_specs.values().map(|spec| &spec.reference).any(|spec| {
                let is_outdated = spec.team == target.team && spec.uses_secret(name) && spec.secret(name) != value;
                is_outdated && spec.collector() != target.collector() && self.derived.spec_users.get(&spec.id).is_some()
            })
        })
    }

    /// Returns the values that an agent should have in place of those of the revision that it keeps.
    pub(super) fn due_renewal(&self, agent: &AgentRecord) -> Option<Renewal> {
        let group = self.group_of(agent)?;
        let target = self.target_spec(group).filter(|spec| spec.collector().is_some())?;
        let kept = &self.revision_specs.get(&agent.rollout_history.spec?)?.reference;
        let overlay = agent.rollout_history.overlay.as_ref();
        let present = overlay.and_then(|overlay| overlay.renewal.as_ref()).filter(|renewal| renewal.spec == kept.id);
        // A host keeps its values while it tries the download again, and while it waits for its stage.
        let is_left_behind = present.is_some() || cannot_take_collector(agent, target);
        if !is_left_behind || kept.collector() == target.collector() || kept.team != target.team {
            return None;
        }
        let released = self.spec_with_released_values(group);
        let mut values = BTreeMap::new();
        for (name, own) in kept.secrets().filter(|(name, own)| target.secret(name) != *own) {
            let given = present.and_then(|renewal| renewal.values.get(name).copied());
            let value = if given == target.secret(name) {
                given
            } else {
                let new = released.and_then(|spec| spec.secret(name));
                new.filter(|new| Some(*new) != own && self.suits_earlier_files(group, own, *new)).or(given)
            };
            values.extend(value.map(|value| (name.clone(), value)));
        }
        (!values.is_empty()).then_some(Renewal { spec: kept.id, values })
    }

    /// Returns the revision whose values may go out without gates. That is the settled one, unless the rollout of the
    /// next one waits for the very hosts that cannot take its collector.
    fn spec_with_released_values<'a>(&'a self, group: &'a Group) -> Option<&'a RevisionSpecRef> {
        let stuck = self.open_rollout(&group.name).filter(|open| {
            let waits_for_hosts = matches!(
                open.progress.obstacle,
                Some(Obstacle::DownloadFailed | Obstacle::CollectorUntried | Obstacle::CannotRender)
            );
            open.may_offer() && waits_for_hosts
        });
        stuck.map(|open| &open.to).or(group.settled.as_ref())
    }

    /// Returns `true` if the value `new` may replace `old` in files that were not checked with it. It must allow the same
    /// hosts, and must not have come with new files, because it may then be the key of another backend.
    fn suits_earlier_files(&self, group: &Group, old: Option<ValueId>, new: ValueId) -> bool {
        let old_hosts = old.and_then(|old| self.secret_value(old)).map_or(&[][..], |old| &old.hosts);
        let allows_hosts = self.secret_value(new).is_some_and(|new| !new.is_narrower_than(old_hosts));
        let specs = || self.revisions(&group.name).map(|revision| &revision.spec.reference);
        let has_value = |spec: &RevisionSpecRef| spec.secret_values().any(|used| used == new);
        let came_alone = specs()
            .filter(|spec| has_value(spec))
            .any(|with| specs().any(|without| !has_value(without) && without.has_inputs_of(with)));
        self.may_offer_value(new) && allows_hosts && came_alone
    }
}

/// Returns `true` if an agent cannot run a revision because of that revision's collector.
fn cannot_take_collector(agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
    agent.lacks_file_in(spec)
        || agent.download_error(spec).is_some()
        || agent.render_error(spec).is_some_and(|error| error.cause == UnrenderableCause::MissingComponent)
}
