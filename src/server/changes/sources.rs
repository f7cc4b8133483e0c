//! Decides what a source owns after `apply`, and which other changes edit its objects by hand.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::changes::Effect;
use ampora_api_types::sources::{SourceAttempt, SourceOwnership, SyncState};
use ampora_fleet::proposal::{Claim, Declaration, Edit, PutGroup};
use ampora_fleet::records::{ApplySource, AttemptReport, Listing, Object, ObjectKind};
use ampora_fleet::state::Fleet;
use ampora_time::timestamp::rfc3339;

use crate::RequestedChange;
use crate::effect::Comparison;
use crate::secrets::outdated_secrets;

/// The maximum number of objects that an effect names as edited by hand.
const NOTES_MAX: usize = 5;

/// An object in a source's directory.
pub struct ListedObject {
    pub object: Object,
    pub claim: Claim,
    /// Whether the change that declares the object also writes it.
    pub is_written: bool,
}

/// The source of a request, which belongs to the caller's team (`Fleet::scope`).
#[derive(Clone, Debug)]
pub struct NamedSource {
    pub name: Arc<str>,
    /// The commit of the request.
    pub commit: Option<Arc<str>>,
}

impl NamedSource {
    /// Iterates over the objects that the source owns, which need not exist.
    pub fn objects<'a>(&self, fleet: &'a Fleet) -> impl Iterator<Item = (&'a Object, &'a Listing)> + use<'a> {
        fleet.source(fleet.scope(), &self.name).into_iter().flat_map(|source| &source.objects)
    }

    /// Returns the existing objects that the source owns and that are not `listed`.
    pub fn unlisted<'a>(&self, fleet: &'a Fleet, is_listed: impl Fn(&Object) -> bool) -> Vec<&'a Object> {
        let objects = self.objects(fleet).map(|(object, _)| object);
        let stored = fleet.source(fleet.scope(), &self.name);
        objects
            .filter(|object| !is_listed(object) && stored.is_some_and(|source| fleet.is_owned_by(source, object)))
            .collect()
    }

    /// Returns the declaration that updates which objects of these `kinds` the source owns. It has no claims if nothing
    /// changes. The request says nothing about the objects `outside`.
    pub fn declare(
        &self,
        fleet: &Fleet,
        kinds: &[ObjectKind],
        listed: Vec<ListedObject>,
        outside: &BTreeSet<Object>,
    ) -> Declaration {
        let team = fleet.scope();
        let stored = fleet.source(fleet.scope(), &self.name);
        let names: BTreeSet<_> = listed.iter().map(|entry| &entry.object).collect();
        // Drop the listing of a pruned object, so that the source does not own a later object of that name.
        let unlisted = self.objects(fleet).filter(|(object, listing)| match listing {
            Listing::Listed(_) => kinds.contains(&object.kind) && !names.contains(object) && !outside.contains(object),
            Listing::Unlisted => stored.is_none_or(|source| !fleet.is_owned_by(source, object)),
        });
        let mut claims: Vec<_> = unlisted.map(|(object, _)| (object.clone(), Claim::Unlisted)).collect();
        for ListedObject { object, claim, is_written } in listed {
            let is_up_to_date =
                match (stored.and_then(|source| source.objects.get(&object)), fleet.declared_digest(team, &object)) {
                    (Some(Listing::Listed(recorded)), Some(digest)) => *recorded == digest || claim == Claim::Differs,
                    (listing, digest) => listing.is_none() && digest.is_none(),
                };
            claims.extend((is_written || !is_up_to_date).then_some((object, claim)));
        }
        Declaration { source: Arc::clone(&self.name), commit: self.commit.clone(), claims }
    }
}

/// Describes the source that owns a group or a configuration.
pub fn source_ownership(fleet: &Fleet, object: &Object) -> Option<SourceOwnership> {
    let source = fleet.source_of(object)?;
    let is_unlisted = source.objects.get(object) == Some(&Listing::Unlisted);
    let is_visible = fleet.scope().is_none_or(|team| source.team.as_ref() == Some(team));
    Some(SourceOwnership {
        name: Arc::clone(&source.name),
        commit: source.commit.as_ref().map(ampora_redact::arc_str),
        applied_at: rfc3339(source.applied_at),
        state: if is_unlisted { SyncState::Unlisted } else { sync_state(fleet, &source, [object]) },
        last_attempt: if is_visible { last_attempt(&source) } else { None },
    })
}

/// Returns the state of some objects of a source. They are in sync only if the source's last attempt has applied the
/// whole directory, because a commit that did not arrive may concern any of them.
pub fn sync_state<'a>(fleet: &Fleet, source: &ApplySource, objects: impl IntoIterator<Item = &'a Object>) -> SyncState {
    let attempt = source.last_attempt.as_ref();
    if source.suspension.is_some() {
        SyncState::Suspended
    } else if attempt.is_some_and(|attempt| attempt.is_stale(fleet.meta().fleet_time)) {
        SyncState::Stale
    } else if attempt.is_some_and(|attempt| attempt.report.error.is_some()) {
        SyncState::Failing
    } else if let Some(state) = objects.into_iter().find_map(|object| difference(fleet, source, object)) {
        state
    } else if attempt.is_some_and(|attempt| !attempt.report.withheld.is_empty()) {
        SyncState::Held
    } else {
        SyncState::InSync
    }
}

/// Returns how an object differs from what its source has last applied.
fn difference(fleet: &Fleet, source: &ApplySource, object: &Object) -> Option<SyncState> {
    let has_drifted = fleet.has_drifted(source, object);
    if object.kind == ObjectKind::Group
        && let Some(group) = fleet.group(&object.name)
    {
        let has_held_value = outdated_secrets(fleet, group).any(|secret| fleet.hold_on_secret(group, secret).is_some());
        let has_holds = !group.rejected_inputs.is_empty() || !fleet.blocked_revisions(&group.name).is_empty();
        let withholds = source.last_attempt.as_ref().is_some_and(|attempt| !attempt.report.withheld.is_empty());
        if fleet.blocked_assignment(group).is_some() {
            return Some(SyncState::Blocked);
        } else if has_held_value || has_drifted && has_holds && withholds {
            return Some(SyncState::Held);
        }
    }
    if fleet.is_deleted_grant(object) { Some(SyncState::Held) } else { has_drifted.then_some(SyncState::Drifted) }
}

/// Describes the last attempt to apply a source.
pub fn last_attempt(source: &ApplySource) -> Option<SourceAttempt> {
    let attempt = source.last_attempt.as_ref()?;
    let AttemptReport { commit, error, withheld, .. } = attempt.report.clone();
    Some(SourceAttempt { at: rfc3339(attempt.at), commit, error, withheld })
}

/// Returns the sentence for someone who edits an object by hand; `None` if no source lists the object.
pub fn warning(fleet: &Fleet, object: &Object) -> Option<String> {
    let source = fleet.source_of(object).filter(|source| source.objects.get(object) != Some(&Listing::Unlisted))?;
    let name = &source.name;
    Some(match source.suspension {
        Some(_) => format!("the source {name} owns the {object}, so an edit by hand lasts until the source is resumed"),
        None => format!(
            "the source {name} owns the {object}, so its next `apply` undoes an edit by hand (unless you run \
             `ampora admin sources suspend {name}`)"
        ),
    })
}

/// Notes the objects of a source that a change edits by hand. Rolling back and pausing do not count as edits.
pub(crate) fn note_hand_edits(comparison: &Comparison<'_>, request: &RequestedChange, effect: &mut Effect) {
    let Comparison { before, after, change, .. } = *comparison;
    let mut edited = Vec::new();
    let mut has_comment = !request.explanation.comment.is_empty();
    for edit in &change.edits {
        if let Edit::PutGroup(PutGroup { name, .. }) | Edit::DeleteGroup { name, .. } = edit {
            edited.push(ObjectKind::Group.named(Arc::clone(name)));
        } else if let Edit::CreateVersion(version) = edit {
            edited.push(ObjectKind::Configuration.named(Arc::clone(&version.configuration)));
            has_comment |= !version.comment.is_empty();
        }
    }
    // `apply` with a source is refused if another source lists one of its objects.
    edited.retain(|object| {
        change.source().is_none() && before.declared_digest(None, object) != after.declared_digest(None, object)
    });
    let notes: Vec<_> = edited.iter().filter_map(|object| warning(before, object)).take(NOTES_MAX).collect();
    // The operator of another cluster cannot know of this one's sources.
    let has_reason =
        has_comment || change.skip_plan.is_some() || change.skip_approval.is_some() || change.cluster.is_some();
    effect.needs_comment = !notes.is_empty() && !has_reason;
    effect.notes.splice(..0, notes);
}
