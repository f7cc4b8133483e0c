//! Decides what a source owns after `apply`, and which other changes edit its objects by hand.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::changes::Effect;
use ampora_api_types::sources::{SourceOwnership, SyncState};
use ampora_fleet::proposal::{Claim, Declaration, Edit, PutGroup};
use ampora_fleet::records::{Listing, Object, ObjectKind};
use ampora_fleet::state::Fleet;
use ampora_time::timestamp::rfc3339;

use crate::RequestedChange;
use crate::effect::Comparison;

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
    /// changes.
    pub fn declare(&self, fleet: &Fleet, kinds: &[ObjectKind], listed: Vec<ListedObject>) -> Declaration {
        let team = fleet.scope();
        let stored = fleet.source(fleet.scope(), &self.name);
        let names: BTreeSet<_> = listed.iter().map(|entry| &entry.object).collect();
        // Drop the listing of a pruned object, so that the source does not own a later object of that name.
        let unlisted = self.objects(fleet).filter(|(object, listing)| match listing {
            Listing::Listed(_) => kinds.contains(&object.kind) && !names.contains(object),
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
    let group = if object.kind == ObjectKind::Group { fleet.group(&object.name) } else { None };
    let state = if source.objects.get(object) == Some(&Listing::Unlisted) {
        SyncState::Unlisted
    } else if group.is_some_and(|group| fleet.blocked_assignment(group).is_some()) {
        SyncState::Blocked
    } else if fleet.has_drifted(&source, object) {
        SyncState::Drifted
    } else {
        SyncState::InSync
    };
    let name = Arc::clone(&source.name);
    let commit = source.commit.as_ref().map(ampora_redact::arc_str);
    Some(SourceOwnership { name, commit, applied_at: rfc3339(source.applied_at), state })
}

/// Returns the sentence for someone who edits an object by hand; `None` if no source lists the object.
pub fn warning(fleet: &Fleet, object: &Object) -> Option<String> {
    let source = fleet.source_of(object).filter(|source| source.objects.get(object) != Some(&Listing::Unlisted))?;
    Some(format!("the source {} owns the {object}, so its next `apply` undoes an edit by hand", source.name))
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
