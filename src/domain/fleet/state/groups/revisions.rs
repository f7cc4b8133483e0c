//! Numbers the revision specs of each group.

use std::ops::Bound::Included;
use std::sync::Arc;

use ampora_ids::RevisionSpecId;

use crate::mutants::{self, Mutant};
use crate::outcome::Rejection;
use crate::records::{Explanation, Group, Revision, RevisionSpec, RevisionSpecRef, UsedVersion};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::REVISIONS_KEPT;

impl Fleet {
    /// Iterates over the revisions of a group, oldest first.
    pub fn revisions(&self, group: &str) -> impl Iterator<Item = &Arc<Revision>> + use<'_> {
        self.revisions.range(Included(Revision::key(group, 0)), Included(Revision::key(group, u32::MAX)))
    }

    /// Returns the revision of a group with this number.
    pub fn revision(&self, group: &str, number: u32) -> Option<&Arc<Revision>> {
        self.revisions.get(&Revision::key(group, number))
    }

    /// Returns the revision under which a group has a spec.
    pub fn revision_of(&self, group: &str, spec: RevisionSpecId) -> Option<&Arc<Revision>> {
        self.revisions(group).find(|revision| revision.spec.reference.id == spec)
    }

    /// Checks that a group could return to a revision.
    ///
    /// # Errors
    /// If one of its versions or its package has been removed, or if the value of one of its secrets is revoked, is
    /// gone, or allows a host that the secret no longer allows.
    pub fn check_available(&self, revision: &Revision) -> Result<(), Rejection> {
        let spec = &revision.spec.reference;
        for UsedVersion { name, number: version, template } in spec.versions() {
            if !self.has_version(name, version, template) || self.check_usable(spec.team.as_ref(), name).is_err() {
                return Err(Rejection::UnknownVersion { configuration: Arc::clone(name), version });
            }
        }
        spec.collector().map_or(Ok(()), |collector| self.check_collector(collector))?;
        if self.is_revoked(spec) || !spec.secret_values().all(|id| self.may_keep_value(id)) {
            Err(Rejection::SecretRevoked(Arc::clone(&revision.group)))
        } else {
            Ok(())
        }
    }

    /// Gives the group's assigned spec a revision number after a change, and removes old revisions. `renamed` is the
    /// deleted group whose place this group takes, and whose revisions it inherits.
    pub(in crate::state) fn update_revisions(
        &mut self,
        cx: &mut Context<'_>,
        before: &Self,
        (name, renamed): (&Arc<str>, Option<&Group>),
        explanation: &Explanation,
    ) {
        for inherited in renamed.into_iter().flat_map(|old| before.revisions(&old.name)) {
            self.put_revision(cx, Revision { group: Arc::clone(name), ..Revision::clone(inherited) });
        }
        let group = self.groups.get(name).cloned();
        if let Some(assigned) = group.as_ref().and_then(|group| group.assigned.as_ref()) {
            let old = before.group(name).map(Arc::as_ref).or(renamed);
            let earlier = old.and_then(|old| before.spec_under_own_name(before.target_spec(old)?));
            if let Some(revision) = self.new_revision(cx, name, assigned, earlier.as_ref()) {
                self.put_revision(cx, Revision { explanation: explanation.clone(), ..revision });
            } else if let Some(known) = self.revision_of(name, assigned.id)
                && known.spec.reference != *assigned
            {
                // The same files were assigned under another configuration name. Store that name, because the old one
                // may be deleted.
                let spec = RevisionSpec { reference: assigned.clone(), ..known.spec.clone() };
                self.put_revision(cx, Revision { spec, ..Revision::clone(known) });
            }
        }
        let kept = if group.is_some() { REVISIONS_KEPT } else { 0 };
        let old = self.revisions(name).take(self.revisions(name).count().saturating_sub(kept));
        let is_used = |id| group.iter().flat_map(|group| group.specs()).any(|spec| spec.id == id);
        for number in old
            .filter(|revision| !is_used(revision.spec.reference.id))
            .map(|revision| revision.number)
            .collect::<Vec<_>>()
        {
            self.revisions.remove(cx, &Revision::key(name, number));
        }
    }

    /// Returns a stored spec with the names of `reference`. Another group may have stored equal files under other
    /// names.
    fn spec_under_own_name(&self, reference: &RevisionSpecRef) -> Option<RevisionSpec> {
        let stored = self.revision_specs.get(&reference.id)?;
        Some(RevisionSpec { reference: reference.clone(), ..RevisionSpec::clone(stored) })
    }

    /// Returns the next revision of a group, unless the group has this spec under a number already.
    fn new_revision(
        &self,
        cx: &Context<'_>,
        group: &Arc<str>,
        reference: &RevisionSpecRef,
        earlier: Option<&RevisionSpec>,
    ) -> Option<Revision> {
        let is_new = self.revision_of(group, reference.id).is_none() || mutants::is_active(Mutant::RevisionRenumbered);
        if !is_new {
            return None;
        }
        let spec = self.spec_under_own_name(reference)?;
        Some(Revision {
            group: Arc::clone(group),
            number: self.revisions(group).last().map_or(1, |newest| newest.number.saturating_add(1)),
            summary: spec.summary(earlier).into(),
            parent: earlier
                .and_then(|earlier| self.revision_of(group, earlier.reference.id))
                .map(|revision| revision.number),
            spec,
            created_at: cx.wall_time,
            by: Arc::clone(cx.actor),
            explanation: Explanation::default(),
            volume: None,
        })
    }

    fn put_revision(&mut self, cx: &mut Context<'_>, revision: Revision) {
        self.revisions.put(cx, Revision::key(&revision.group, revision.number), revision);
    }
}
