//! Keeps a change from offering the files of a blocked revision in another form.
//!
//! The fleet compares the identities of revisions. A revision with a further part, or a temporary part on top of the
//! settled revision, has another identity but can give the members the same files. Only a scan of the members shows
//! that.

use ampora_fleet::records::{AgentRecord, BlockedRevision, Group, LayerSource, Part, RevisionSpecRef, TemporaryPart};
use ampora_fleet::state::Fleet;

use crate::ChangeError;
use crate::effect::Comparison;
use crate::groups::revision_ref;
use crate::members::visit_members_in_uid_order;

/// The result of comparing, for each member of a group, the files of a new revision with the files of a blocked
/// revision.
#[derive(Clone, Copy, Default)]
struct Repetition {
    /// Whether a member would be sent the same files.
    is_sent: bool,
    /// Whether those files have already failed on a member that would be sent them.
    has_failed: bool,
    /// Whether a member has other files.
    differs: bool,
}

/// Refuses a change whose new revision or new temporary part repeats a blocked revision.
pub(crate) async fn check(comparison: &Comparison<'_>) -> Result<(), ChangeError> {
    let after = comparison.after;
    for group in comparison.groups.iter().filter_map(|name| after.group(name)) {
        let started = comparison.started.iter().find(|rollout| rollout.group == group.name);
        let to = started
            .filter(|rollout| !rollout.is_group_rollback && comparison.is_new_spec(rollout))
            .map(|rollout| &rollout.to);
        // Returning to the revision before the settled one is always allowed: it is known to work, even if some agents
        // had the same files in a blocked revision.
        let previous = comparison.before.group(&group.name).and_then(|old| old.previous.as_ref());
        let to = to.filter(|to| previous.is_none_or(|previous| previous.id != to.id));
        let added: Vec<_> = comparison.new_temporary_parts(group).collect();
        let mut repeated = find_in_spec(after, group, to).await;
        if repeated.is_none() && !added.is_empty() {
            repeated = find_in_temporary_parts(after, group, &added).await;
        }
        if let Some(blocked) = repeated {
            let version = revision_ref(&blocked.spec).to_string();
            return Err(
                ChangeError::RepeatsBlockedRevision { group: group.name.clone(), version }.in_group(&group.name)
            );
        }
    }
    Ok(())
}

/// Finds a blocked revision whose files `to` repeats for all members, or for a member on which these files have failed.
/// A corrected part passes, although the members without it get the same files as before.
async fn find_in_spec<'a>(
    fleet: &'a Fleet,
    group: &Group,
    to: Option<&RevisionSpecRef>,
) -> Option<&'a BlockedRevision> {
    let to = to?;
    let suspects = fleet.blocked_revisions(&group.name).iter().filter(|blocked| has_base_of(to, blocked));
    let mut suspects: Vec<_> = suspects.map(|blocked| (blocked, Repetition::default())).collect();
    if suspects.is_empty() {
        return None;
    }
    visit_members_in_uid_order(fleet, &group.name, |agent| {
        if !agent.can_join_rollout(to) {
            return;
        }
        for (blocked, found) in &mut suspects {
            if !has_parts_of(agent, parts_for_agent(agent, to), blocked) {
                found.differs = true;
            } else if !agent.stays_on(to) {
                found.is_sent = true;
                found.has_failed |=
                    agent.attempt().is_some_and(|attempt| attempt.spec == blocked.spec.id && attempt.failure.is_some());
            }
        }
    })
    .await;
    suspects
        .into_iter()
        .find(|(_, repetition)| repetition.has_failed || repetition.is_sent && !repetition.differs)
        .map(|(blocked, _)| blocked)
}

/// Finds a blocked revision whose files a member would get through one of the `added` parts.
async fn find_in_temporary_parts<'a>(
    fleet: &'a Fleet,
    group: &Group,
    added: &[&TemporaryPart],
) -> Option<&'a BlockedRevision> {
    let blocked_revisions = Some(fleet.blocked_revisions(&group.name)).filter(|all| !all.is_empty())?;
    let mut found = None;
    visit_members_in_uid_order(fleet, &group.name, |agent| {
        let Some(spec) = fleet.desired(agent).version else { return };
        for new in fleet.due_parts(agent).into_iter().filter(|due| added.contains(&due.as_ref())) {
            let parts = || parts_for_agent(agent, &spec).chain([&new.part]);
            let is_repeated =
                |blocked: &&BlockedRevision| has_base_of(&spec, blocked) && has_parts_of(agent, parts(), blocked);
            found = found.or_else(|| blocked_revisions.iter().find(is_repeated));
        }
    })
    .await;
    found
}

/// Returns `true` if a revision has the configuration of a blocked one, and its `flow` if that is to blame.
fn has_base_of(spec: &RevisionSpecRef, blocked: &BlockedRevision) -> bool {
    is_same_source(&spec.base(), &blocked.spec.base()) && (blocked.twin.is_some() || spec.flow == blocked.spec.flow)
}

/// Returns `true` if these parts are those that a blocked revision has for the agent.
fn has_parts_of<'a>(agent: &AgentRecord, mut parts: impl Iterator<Item = &'a Part>, blocked: &BlockedRevision) -> bool {
    let mut blocked_parts = parts_for_agent(agent, &blocked.spec);
    let repeats = |a: &Part, b: &Part| is_same_source(&a.source, &b.source) && a.overrides == b.overrides;
    parts.all(|part| blocked_parts.next().is_some_and(|own| repeats(own, part))) && blocked_parts.next().is_none()
}

/// Compares two layers, ignoring their `FileRules` (the edition of the rendering rules). Otherwise a new edition would
/// bring blocked files back.
fn is_same_source(a: &LayerSource, b: &LayerSource) -> bool {
    (a.template, a.hash, &a.secrets, &a.collector) == (b.template, b.hash, &b.secrets, &b.collector)
}

fn parts_for_agent<'a>(agent: &AgentRecord, spec: &'a RevisionSpecRef) -> impl Iterator<Item = &'a Part> {
    spec.parts().iter().filter(|part| part.applies_to(agent))
}
