//! *Holds*: what `ampora apply` must not bring back, because a person or a gate has taken it away.
//!
//! A hold binds only `apply`. People can still assign, store or create anything. The hold on the value of a secret is
//! [`crate::records::SecretValue::is_replaced_by_hand`]. See `docs/adr/2027-01-02-holds.md`.

use super::Fleet;
use super::context::Context;
use super::limits::DELETED_GRANTS_MAX;
use crate::records::{DeletedGrants, Group, Object, RejectedInput, RevisionSpecRef, Secret};

/// The reason why `apply` must not give a revision to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold<'a> {
    /// The rejected input that the revision has; `None` if the revision was rejected as a whole.
    pub input: Option<&'a RejectedInput>,
    /// Whether a gate has rejected it. Otherwise a person has.
    pub is_blocked: bool,
}

impl Fleet {
    /// Returns the hold that keeps `apply` from assigning a revision to a group. An input that the group runs at present
    /// is never held: a person has assigned it again.
    pub fn hold_on<'a>(&'a self, group: &'a Group, spec: &RevisionSpecRef) -> Option<Hold<'a>> {
        let running = self.target_spec(group);
        let would_return =
            |input: &&RejectedInput| input.is_in(spec) && running.is_none_or(|running| !input.is_in(running));
        let blocked_revisions = self.blocked_revisions(&group.name).iter();
        let blocked = blocked_revisions.flat_map(|blocked| &blocked.rejected_inputs).find(would_return);
        if blocked.is_some() || self.blocked_revision(&group.name, spec.id).is_some() {
            return Some(Hold { input: blocked, is_blocked: true });
        }
        let input = group.rejected_inputs.iter().find(would_return);
        (input.is_some() || group.withdrawn == Some(spec.id)).then_some(Hold { input, is_blocked: false })
    }

    /// Returns the hold that keeps `apply` from putting the current value of a secret into the files that a group runs.
    pub fn hold_on_secret<'a>(&'a self, group: &'a Group, secret: &Secret) -> Option<Hold<'a>> {
        let running = self.target_spec(group)?;
        let renewed = running.clone().with_secret(&secret.name, secret.value, self.meta.hash_key);
        if renewed.id == running.id {
            return None;
        }
        // After a further rollback, the group runs other files than those for which the value was rejected.
        let is_value = |input: &&RejectedInput| matches!(input, RejectedInput::Value { id, .. } if *id == secret.value);
        let rolled_back = group.rejected_inputs.iter().find(is_value);
        self.hold_on(group, &renewed).or(rolled_back.map(|input| Hold { input: Some(input), is_blocked: false }))
    }

    /// Returns `true` if a person has deleted this role binding or enrollment rule, and nobody has created it again.
    pub fn is_deleted_grant(&self, object: &Object) -> bool {
        self.deleted_grants.objects.contains(object)
    }

    /// Remembers that a person has deleted a role binding or an enrollment rule.
    pub(super) fn hold_grant(&mut self, cx: &mut Context<'_>, object: Object) {
        let mut objects = self.deleted_grants.objects.clone();
        objects.insert(0, object);
        objects.truncate(DELETED_GRANTS_MAX);
        self.deleted_grants.set(cx, DeletedGrants { objects });
    }

    /// Forgets the deletion of a role binding or an enrollment rule that exists again.
    pub(super) fn release_grant(&mut self, cx: &mut Context<'_>, object: &Object) {
        if self.is_deleted_grant(object) {
            let others = self.deleted_grants.objects.iter().filter(|deleted| *deleted != object);
            let objects = others.cloned().collect();
            self.deleted_grants.set(cx, DeletedGrants { objects });
        }
    }
}
