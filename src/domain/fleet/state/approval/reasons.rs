//! Finds the reasons why a change needs approval, by comparing the fleet before and after it.
//!
//! No rule iterates over the members of a group. The rules therefore also protect future members, and are cheap enough
//! for `Fleet::apply` to enforce.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::ValueId;

use crate::proposal::{Change, Edit, PutGroup};
use crate::records::{
    Approval, ApprovalCause, ApprovalReason, Collector, Group, RevisionSpecRef, SecretValue, TemporaryPart,
};
use crate::state::Fleet;

impl Fleet {
    /// Returns the sorted reasons why a change needs approval. `self` is the fleet after the change.
    pub fn approval_reasons(&self, before: &Self, change: &Change) -> Vec<ApprovalReason> {
        let before = before.unfiltered();
        let after = self.unfiltered();
        let protected: Vec<_> = before.groups.values().filter(|group| group.approval != Approval::None).collect();
        if protected.is_empty() {
            return Vec::new();
        }
        let mut found = BTreeSet::new();
        let mut edited = BTreeSet::new();
        for edit in before.staged_edits_of(change).unwrap_or_default().into_iter().chain(&change.edits) {
            match edit {
                Edit::RollBackGroup { name, to, .. }
                    if to.is_none() || goes_back_one_revision(&before, &after, name) => {}
                Edit::PutGroup(PutGroup { name, .. })
                | Edit::DeleteGroup { name, .. }
                | Edit::RollBackGroup { name, .. }
                | Edit::RetryGroup { name, .. }
                | Edit::RenewSecret { group: name, .. } => drop(edited.insert(name)),
                Edit::Arrive(arrival) => {
                    found.extend(
                        before.group(&arrival.group).and_then(|group| approval_reason(group, ApprovalCause::Members)),
                    );
                }
                Edit::SetLabels(labels) => {
                    if let Some((old, new)) = before.agent(labels.agent).zip(after.agent(labels.agent)) {
                        found.extend(before.approval_reasons_for_labels(old, new));
                        found.extend(before.approval_reason_for_any_label(old, new));
                    }
                }
                Edit::PutSecret(put) => {
                    let widened = after.widened_value(&before, &put.name).map(|value| value.id);
                    let users = protected.iter().filter(|group| widened.is_some_and(|id| group.may_give_value(id)));
                    found.extend(users.filter_map(|group| approval_reason(group, ApprovalCause::Secret)));
                }
                // A version reaches a group only by an edit of that group. A command to a rollout adds no revision.
                Edit::CreateVersion(_) | Edit::DeleteSecret { .. } | Edit::Steer { .. } | Edit::PauseAll => {}
                Edit::Explain(_) | Edit::Declare(_) | Edit::NoteViolations(_) => {}
            }
        }
        for name in edited {
            let old = before.group(name);
            let new = after.group(name);
            if let Some(old) = old.filter(|old| old.approval != Approval::None) {
                let is_retried = before.blocked_revisions(name) != after.blocked_revisions(name);
                let causes =
                    new.map_or(vec![ApprovalCause::Weakening], |new| after.causes(old, new, change, is_retried));
                found.extend(causes.into_iter().filter_map(|cause| approval_reason(old, cause)));
            }
            if let Some(new) = new.filter(|new| old.is_none_or(|old| old.membership() != new.membership())) {
                let same =
                    old.filter(|old| (&old.selector, &old.admitted_teams) == (&new.selector, &new.admitted_teams));
                let may_lose_members =
                    |group: &Group| new.may_take_from(group) && same.is_none_or(|old| !old.may_take_from(group));
                let losing = protected.iter().filter(|group| group.name != *name && may_lose_members(group));
                found.extend(losing.filter_map(|group| approval_reason(group, ApprovalCause::Members)));
            }
        }
        found.into_iter().collect()
    }

    /// Returns the reasons why the edit of a protected group needs approval.
    fn causes(&self, old: &Group, new: &Group, change: &Change, is_retried: bool) -> Vec<ApprovalCause> {
        let may_lose_members =
            (&old.selector, &old.admitted_teams) != (&new.selector, &new.admitted_teams) || new.priority < old.priority;
        let had =
            |secret: (&Arc<str>, _)| old.assigned.iter().flat_map(RevisionSpecRef::secrets).any(|used| used == secret);
        let has_new_secret = new.assigned.iter().flat_map(RevisionSpecRef::secrets).any(|secret| !had(secret));
        let may_reroute = self.has_other_files(old, new) && !change.keeps_destinations.contains(&new.name);
        let gets_taps = new.samples && !old.samples;
        let all = [
            (ApprovalCause::Weakening, new.approval < old.approval),
            (ApprovalCause::Members, may_lose_members),
            (ApprovalCause::Secret, has_new_secret),
            (ApprovalCause::Destination, old.approval == Approval::Destinations && may_reroute || gets_taps),
            (ApprovalCause::Collector, new.assigned.is_some() && new.collector() != old.collector()),
        ];
        let mut causes: Vec<_> = all.into_iter().filter(|(_, applies)| *applies).map(|(cause, _)| cause).collect();
        // Without a revision there are no further offers, so an expired temporary part would stay on a host that was
        // forgotten meanwhile.
        let removes_assignment = old.assigned.is_some() && new.assigned.is_none();
        let is_edited = old.approval == Approval::Always && (is_retried || !only_ends_parts_or_taps(old, new));
        if causes.is_empty() && (removes_assignment || is_edited) {
            causes.push(ApprovalCause::Edit);
        }
        causes
    }

    /// Returns `true` if the group `new` is assigned files that `old` was not, or a temporary part for longer.
    pub fn has_other_files(&self, old: &Group, new: &Group) -> bool {
        new.assigned.as_ref().is_some_and(|new| old.assigned.as_ref().is_none_or(|old| old.hash != new.hash))
            || !new.temporary.iter().all(|temporary| old.has_temporary_part(temporary))
    }

    /// Returns the value of the secret `name` that may go to hosts to which it could not go in `before`.
    pub fn widened_value(&self, before: &Self, name: &str) -> Option<&Arc<SecretValue>> {
        let was_narrower =
            |new: &SecretValue| before.secret_value(new.id).is_some_and(|old| old.is_narrower_than(&new.hosts));
        self.secret_values().find(|value| *value.secret == *name && was_narrower(value))
    }
}

/// Returns the approval reason of a group, unless the group demands no approval.
pub(super) fn approval_reason(group: &Group, cause: ApprovalCause) -> Option<ApprovalReason> {
    (group.approval != Approval::None).then(|| ApprovalReason { group: Arc::clone(&group.name), cause })
}

/// Returns `true` if a group is assigned the revision that it had before its latest one.
fn goes_back_one_revision(before: &Fleet, after: &Fleet, name: &str) -> bool {
    before
        .group(name)
        .zip(after.group(name).and_then(|new| new.assigned.as_ref()))
        .is_some_and(|(old, target)| old.spec_before().is_some_and(|earlier| earlier.id == target.id))
}

/// Returns `true` if two states of a group differ at most in temporary parts that end earlier, and in taps that end.
fn only_ends_parts_or_taps(old: &Group, new: &Group) -> bool {
    let Group { resource_version, changed_at, .. } = *new;
    let temporary = new.temporary.clone();
    let changed_by = Arc::clone(&new.changed_by);
    new.temporary.iter().all(|temporary| old.has_temporary_part(temporary))
        && *new
            == Group {
                temporary,
                resource_version,
                changed_at,
                changed_by,
                samples: old.samples && new.samples,
                ..old.clone()
            }
}

impl TemporaryPart {
    /// Returns `true` if two parts differ at most in their end times.
    fn equals_except_end(&self, other: &Self) -> bool {
        (&self.part, &self.variables) == (&other.part, &other.variables)
    }
}

impl Group {
    /// Returns `true` if the group gives out this value of a secret, or can return to it without approval.
    fn may_give_value(&self, id: ValueId) -> bool {
        let mut temporary = self.temporary.iter().flat_map(|temporary| temporary.part.source.secrets.values());
        self.specs().any(|spec| spec.secret_values().any(|used| used == id)) || temporary.any(|used| *used == Some(id))
    }

    /// Returns the collector of the assigned revision.
    pub fn collector(&self) -> Option<&Arc<Collector>> {
        self.assigned.as_ref()?.collector()
    }

    /// Returns the revision that the group had before its latest one.
    pub fn spec_before(&self) -> Option<&RevisionSpecRef> {
        if self.next().is_some() { self.settled.as_ref() } else { self.previous.as_ref() }
    }

    /// Iterates over the revisions that the group gives out, or can return to without approval.
    pub fn specs(&self) -> impl Iterator<Item = &RevisionSpecRef> {
        self.assigned.iter().chain(&self.settled).chain(&self.previous)
    }

    /// Returns `true` if the group has this temporary part, with the same end time or a later one.
    pub fn has_temporary_part(&self, part: &TemporaryPart) -> bool {
        self.temporary.iter().any(|own| own.equals_except_end(part) && part.until <= own.until)
    }
}
