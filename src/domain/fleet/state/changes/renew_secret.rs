//! Gives a group the current values of secrets. The group keeps its versions, variables and parts.
//!
//! Changing a secret neither resumes an unrelated rollout nor skips its plan, unless the operator names that rollout.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::edit_group::assign;
use super::roll_out::Cause;
use super::{ChangeState, Edit};
use crate::outcome::Rejection;
use crate::records::{AuditAction, BlockedRevision, Group, RevisionSpec, RevisionSpecRef, Rollout, RolloutState};
use crate::state::Fleet;
use crate::state::context::Context;

/// Returns the secrets that edits renew, by group.
pub(super) fn by_group<'a>(edits: &[&'a Edit]) -> BTreeMap<&'a str, Vec<&'a Arc<str>>> {
    let mut renewals = BTreeMap::<_, Vec<_>>::new();
    for edit in edits {
        if let Edit::RenewSecret { group, secret } = edit {
            renewals.entry(&**group).or_default().push(secret);
        }
    }
    renewals
}

impl Fleet {
    /// Applies one edit, together with the later ones of its group. A revision with only some of the new values may be
    /// blocked, and must not exist even between two edits.
    pub(super) fn renew_secret(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut ChangeState<'_>,
        name: &Arc<str>,
    ) -> Result<(), Rejection> {
        // The first edit of a group renews all its secrets, and leaves nothing for the others.
        match session.renewals.remove(&**name) {
            Some(secrets) => self.renew_secrets(cx, session, name, &secrets),
            None => Ok(()),
        }
    }

    fn renew_secrets(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut ChangeState<'_>,
        name: &Arc<str>,
        secrets: &[&Arc<str>],
    ) -> Result<(), Rejection> {
        let mut group = self.group_at_resource_version(name, None)?;
        let current = secrets.iter().map(|secret| match self.secret(group.team.as_ref(), secret) {
            Some(stored) => Ok((*secret, stored.value)),
            None => Err(Rejection::UnknownSecret(Arc::clone(secret))),
        });
        let current = current.collect::<Result<Vec<_>, _>>()?;
        let key = self.meta.hash_key;
        let renew = |spec: &RevisionSpecRef| {
            current.iter().fold(spec.clone(), |spec, (secret, value)| spec.with_secret(secret, *value, key))
        };
        let uses_any = |spec: &&RevisionSpecRef| secrets.iter().any(|secret| spec.uses_secret(secret));
        // If the assigned revision is blocked, the value goes into the revision that agents run, provided that it uses
        // the secret.
        let kept = self.target_spec(&group).into_iter().chain(&group.assigned).find(uses_any);
        let Some((kept, stored)) = kept.and_then(|kept| Some((kept.clone(), self.revision_specs.get(&kept.id)?)))
        else {
            return self.rely_on_open_rollout(session, &group, secrets, renew);
        };
        let renewed = RevisionSpec { reference: renew(&kept), ..RevisionSpec::clone(stored) };
        if self.blocked_revision(name, renewed.reference.id).is_some() && self.revokes(session, &kept, secrets) {
            // The revision with the current value is blocked and the old value is being revoked, so the group would
            // have no usable value.
            return Err(Rejection::RevisionBlocked(Arc::clone(name)));
        }
        if renewed.reference.id == kept.id
            || group.assigned.as_ref().is_some_and(|assigned| assigned.id == renewed.reference.id)
        {
            return self.rely_on_open_rollout(session, &group, secrets, renew);
        }
        if let Some(open) = self.unrelated_rollout(session, &group, renew)
            && (open.state == RolloutState::Paused
                || session.change.skip_plan.is_some() && open.staged_plan().is_some())
        {
            return Err(blocked_by(open));
        }

        // If a revision was stopped although it had the value that agents run, the secret was not the cause. It must
        // stay stopped with the new value. The exception is a revision that differed only in the value of another
        // secret: the two new values may work together.
        let is_at_fault = |spec: &RevisionSpecRef| {
            let mut used = secrets.iter().filter(|secret| spec.uses_secret(secret));
            let differs = !spec.has_inputs_of(&kept) || spec.collector() != kept.collector();
            used.all(|secret| spec.secret(secret) == kept.secret(secret)) && uses_any(&spec) && differs
        };
        let blocked_revisions =
            self.blocked_revisions(name).iter().filter(|blocked| is_at_fault(&blocked.spec)).cloned();
        for blocked in blocked_revisions.collect::<Vec<_>>() {
            let spec = renew(&blocked.spec);
            let twin = blocked.twin.map(|_| spec.twin());
            self.block_revision(cx, name, BlockedRevision { spec, twin, ..blocked });
        }

        group.withdrawn = None;
        group.flow = kept.flow;
        group.volume = kept.counts_volume();
        assign(&mut group, Some(renewed.reference.clone()));
        self.put_spec(cx, renewed)?;
        session.intents.entry(Arc::clone(name)).or_default().cause = Cause::Assigned;
        self.store_edited_group(cx, AuditAction::GroupPut, group);
        Ok(())
    }

    /// Handles a group that needs no new revision. If its settled revision has a revoked value, only the open rollout
    /// removes that value from the agents. The operator may skip that rollout's plan, but must name the rollout if it
    /// also changes anything else.
    fn rely_on_open_rollout(
        &self,
        session: &mut ChangeState<'_>,
        group: &Group,
        secrets: &[&Arc<str>],
        renew: impl Fn(&RevisionSpecRef) -> RevisionSpecRef,
    ) -> Result<(), Rejection> {
        let is_revoked = |spec: &&RevisionSpecRef| {
            secrets.iter().filter_map(|secret| spec.secret(secret)).any(|id| !self.may_offer_value(id))
        };
        let is_under_way = self.open_rollout(&group.name).is_some_and(|open| open.is_under_way());
        if !is_under_way {
            return Ok(());
        }
        let Some(settled) = group.settled.as_ref().filter(is_revoked) else {
            return Ok(());
        };
        if let Some(open) = self.unrelated_rollout(session, group, renew)
            && (session.change.skip_plan.is_some() || self.revokes(session, settled, secrets))
        {
            return Err(blocked_by(open));
        }
        session.intents.entry(Arc::clone(&group.name)).or_default();
        Ok(())
    }

    /// Returns the rollout that is under way in a group, if it changes more than the values of the secrets, and
    /// the operator has not named it. `renew` gives a revision the current values.
    fn unrelated_rollout(
        &self,
        session: &ChangeState<'_>,
        group: &Group,
        renew: impl Fn(&RevisionSpecRef) -> RevisionSpecRef,
    ) -> Option<&Arc<Rollout>> {
        self.open_rollout(&group.name).filter(|open| {
            let is_unrelated = group.settled.as_ref().is_none_or(|settled| renew(settled).id != renew(&open.to).id);
            open.is_under_way() && is_unrelated && !session.change.replaces.contains(&open.id)
        })
    }

    /// Returns `true` if the change revokes the value that a revision has for one of the secrets.
    fn revokes(&self, session: &ChangeState<'_>, spec: &RevisionSpecRef, secrets: &[&Arc<str>]) -> bool {
        let mut values = secrets.iter().filter_map(|secret| spec.secret(secret));
        values.any(|id| session.before.may_offer_value(id) && !self.may_offer_value(id))
    }
}

fn blocked_by(open: &Rollout) -> Rejection {
    Rejection::RolloutOpen { rollout: open.id, started_by: Arc::clone(&open.started_by) }
}
