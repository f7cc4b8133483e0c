//! Checks the invariants of groups, rollouts and revisions.

use super::*;
use crate::records::{Group, Rollout, TemporaryPart};
use crate::state::{Basis, Desired};

pub(super) fn check(before: &Fleet, after: &Fleet, applied: &Applied) {
    let has_effect = |name: &Arc<str>| applied.effects.contains(&Effect::GroupChanged { name: Arc::clone(name) });
    for group in after.groups(None) {
        let old = before.group(&group.name);
        assert!(old == Some(group) || has_effect(&group.name));
        assert!(
            old.is_none_or(|old| only_rollout_advanced(old, group) || group.resource_version > old.resource_version),
            "{group:?}"
        );
        check_specs(after, group);
    }
    check_offers(after);
    for group in before.groups(None) {
        assert!(after.group(&group.name).is_some() || has_effect(&group.name));
    }
    for rollout in after.rollouts(None) {
        let is_unchanged = before.rollout(rollout.id).is_some_and(|old| only_notes_changed(old, rollout));
        assert!(is_unchanged || applied.effects.contains(&Effect::RolloutChanged { rollout: rollout.id }));
        assert_eq!(rollout.is_open(), after.open_rollout(&rollout.group) == Some(rollout), "one rollout is open");
        if rollout.is_active() {
            let group = after.group(&rollout.group).unwrap();
            assert_eq!(after.target_spec(group).map(|target| target.id), Some(rollout.to.id), "{rollout:?}");
            assert_eq!(group.rollout, Some(rollout.id));
            assert_eq!(after.blocked_revision(&group.name, rollout.to.id), None);
            assert!(
                rollout.from.iter().all(|from| after.revision_spec(from.id).is_some()),
                "the rollback target is lost"
            );
        }
    }
}

/// An agent is offered only revisions that can be rendered. A group gives out none that is blocked, unless it had
/// settled there before. Any other revision comes from a rollout that is under way.
fn check_offers(fleet: &Fleet) {
    for agent in fleet.agents(None) {
        let Desired { group, version: Some(spec), basis, .. } = fleet.desired(agent) else { continue };
        assert!(fleet.revision_spec(spec.id).is_some() && agent.can_render(&spec), "{agent:?}");
        if let Some(group) = group.filter(|_| basis != Basis::Kept) {
            let is_settled = group.settled.as_ref().is_some_and(|settled| settled.id == spec.id);
            assert!(is_settled || fleet.blocked_revision(&group.name, spec.id).is_none(), "{agent:?}");
            assert!(is_settled || matches!(basis, Basis::Rollout(id) if fleet.rollout(id).unwrap().is_under_way()));
        }
    }
}

/// A group can render the revisions that it offers, and one that has not settled is rolled out or blocked.
fn check_specs(fleet: &Fleet, group: &Group) {
    for spec in group.assigned.iter().chain(&group.settled) {
        assert!(fleet.revision_spec(spec.id).is_some(), "{group:?}");
        assert!(fleet.has_versions_of(spec), "{group:?}");
    }
    for TemporaryPart { part, .. } in group.temporary.iter().map(Arc::as_ref) {
        assert!(fleet.has_version(&part.configuration, part.version, part.source.template), "{group:?}");
    }
    assert!(group.previous.iter().all(|previous| fleet.revision_specs.get(&previous.id).is_some()), "{group:?}");
    assert!(group.assigned.is_some() || group.settled.is_none(), "{group:?}");
    let is_rolled_out = fleet.open_rollout(&group.name).is_some_and(|open| open.is_under_way());
    assert!(group.next().is_none() || is_rolled_out || fleet.blocked_assignment(group).is_some(), "{group:?}");
}

/// Returns `true` if the group differs only in the fields that its rollouts change.
fn only_rollout_advanced(old: &Group, new: &Group) -> bool {
    let Group { settled, previous, admission, rollout, .. } = old.clone();
    Group { settled, previous, admission, rollout, ..new.clone() } == *old
}

/// Returns `true` if the rollout differs only in the fields that no task waits for.
fn only_notes_changed(old: &Rollout, new: &Rollout) -> bool {
    let Rollout { failures_seen, rollback_targets, continued_by, .. } = old.clone();
    Rollout { failures_seen, rollback_targets, continued_by, ..new.clone() } == *old
}
