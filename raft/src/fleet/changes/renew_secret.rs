//! Gives a group the current value of a secret. The group keeps its versions, variables and parts.

use std::sync::Arc;

use super::Session;
use super::edit_group::assign;
use super::roll_out::Cause;
use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::outcome::Rejection;
use crate::records::{Quarantined, Release, ReleaseRef};

impl Fleet {
    pub(super) fn renew_secret(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session<'_>,
        name: &Arc<str>,
        secret: &Arc<str>,
    ) -> Result<(), Rejection> {
        let mut group = self.group_at_revision(name, None)?;
        let value = self.secret(secret).ok_or_else(|| Rejection::UnknownSecret(Arc::clone(secret)))?.value;
        let key = self.meta.hash_key;
        let renew = |release: &ReleaseRef| release.clone().with_secret(secret, value, key);
        // If the assigned release is quarantined, the value goes into the one that agents run, unless that has no use for it.
        let kept = self.target_release(&group).into_iter().chain(&group.assigned).find(|it| it.uses_secret(secret));
        let Some((kept, stored)) = kept.and_then(|kept| Some((kept.clone(), self.releases.get(&kept.id)?))) else {
            return Ok(());
        };
        let renewed = Release { reference: renew(&kept), variables: stored.variables.clone() };
        if renewed.reference.id == kept.id || group.assigned.as_ref().is_some_and(|it| it.id == renewed.reference.id) {
            return Ok(());
        }

        // A release that was stopped while it had the working value is at fault itself. `apply` must not bring it back
        // with the new one.
        let is_at_fault = |it: &ReleaseRef| {
            it.secret(secret) == kept.secret(secret) && it.uses_secret(secret) && it.hash != kept.hash
        };
        let quarantines = self.quarantines(name).iter().filter(|it| is_at_fault(&it.release)).cloned();
        for quarantine in quarantines.collect::<Vec<_>>() {
            let release = renew(&quarantine.release);
            let twin = quarantine.twin.map(|_| release.twin());
            self.add_quarantine(cx, name, Quarantined { release, twin, ..quarantine });
        }
        let withdrawn = group.withdrawn.take().and_then(|id| self.releases.get(&id));
        if let Some(withdrawn) = withdrawn.filter(|it| is_at_fault(&it.reference)) {
            let withdrawn = Release { reference: renew(&withdrawn.reference), variables: withdrawn.variables.clone() };
            group.withdrawn = Some(withdrawn.reference.id);
            self.put_release(cx, withdrawn)?;
        }

        group.telemetry = kept.telemetry;
        assign(&mut group, Some(renewed.reference.clone()));
        self.put_release(cx, renewed)?;
        session.intents.entry(Arc::clone(name)).or_default().cause = Cause::Assigned;
        self.store_edited_group(cx, "group.put", group);
        Ok(())
    }
}
