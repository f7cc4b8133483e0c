//! Reads secrets, and keeps their values while releases use them. A [`Change`](crate::proposal::Change) edits them.

pub(crate) mod note_key_export;
pub(crate) mod put_keyring;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::ValueId;

use super::Fleet;
use super::context::Context;
use super::limits::RELEASES_STEP;
use crate::records::{AgentRecord, Group, Keyring, ReleaseRef, Sealed, Secret, SecretValue};

impl Fleet {
    /// Returns a secret of a team, or one without a team.
    pub fn secret(&self, team: Option<&Arc<str>>, name: &str) -> Option<&Arc<Secret>> {
        self.secrets.get(&Secret::key(team, name)).filter(|secret| secret.team.as_ref() == team)
    }

    /// Iterates over the secrets whose [keys](Secret::key) sort after `after`, or over all.
    pub fn secrets(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Secret>> + use<'_> {
        self.secrets.after(after.map(Arc::from))
    }

    /// Returns a value of a secret.
    pub fn secret_value(&self, id: ValueId) -> Option<&Arc<SecretValue>> {
        self.secret_values.get(&id)
    }

    /// Iterates over the current and earlier values of all secrets.
    pub fn secret_values(&self) -> impl Iterator<Item = &Arc<SecretValue>> {
        self.secret_values.values()
    }

    /// Iterates over everything that data keys have encrypted.
    fn sealed(&self) -> impl Iterator<Item = &Sealed> {
        let of_notifications = self.notifications.values().flat_map(|notification| notification.settings.sealed());
        let of_authorities = self.authorities().flat_map(|authority| &authority.key);
        self.secret_values().map(|value| &value.sealed).chain(of_notifications).chain(of_authorities)
    }

    /// Returns the encrypted keys.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Returns `true` if the value of a secret was lost with its key, so that it has to be set again.
    pub fn is_lost(&self, secret: &Secret) -> bool {
        self.secret_value(secret.value).is_none_or(|value| self.keyring.has_lost(&value.sealed))
    }

    /// Returns `true` if a value has been neither revoked nor lost.
    pub fn may_offer_value(&self, id: ValueId) -> bool {
        self.secret_value(id).is_some_and(|value| !value.is_revoked && !self.keyring.has_lost(&value.sealed))
    }

    /// Returns `true` if a release has a value that was revoked or lost.
    pub fn is_revoked(&self, release: &ReleaseRef) -> bool {
        release.secret_values().any(|id| !self.may_offer_value(id))
    }

    /// Returns `true` if an agent must not get a release, because its files would have a value that was revoked or lost.
    /// An agent that runs these files keeps them.
    pub(in crate::state) fn is_revoked_for(&self, agent: &AgentRecord, release: &ReleaseRef) -> bool {
        self.is_revoked(release)
            && agent.secrets_of(release).filter_map(|(_, id)| id).any(|id| !self.may_offer_value(id))
            && !agent.stays_on(release)
    }

    /// Returns the values in the releases that an agent was given, and may therefore still report.
    pub fn values_given_to<'a>(&'a self, agent: &'a AgentRecord) -> impl Iterator<Item = ValueId> + 'a {
        let rollback_target = agent
            .attempt()
            .filter(|attempt| attempt.confirmed_at.is_none())
            .and_then(|attempt| attempt.rollback_target);
        let given =
            agent.rollout_history.release.into_iter().chain(rollback_target).filter_map(|id| self.releases.get(&id));
        given.flat_map(|release| release.reference.secret_values())
    }

    /// Returns `true` if an agent of a team may have been given a value. `agent` is its record, unless it is new.
    pub fn may_have_reached(&self, value: &SecretValue, team: &Arc<str>, agent: Option<&AgentRecord>) -> bool {
        let offers = |group: &Arc<Group>| {
            let mut values = group.assigned.iter().chain(&group.settled).flat_map(ReleaseRef::secret_values);
            group.admits(Some(team)) && values.any(|id| id == value.id)
        };
        value.team.as_ref() == Some(team)
            || agent.is_some_and(|it| {
                it.rollout_history.has_foreign_files || self.values_given_to(it).any(|id| id == value.id)
            })
            || value.team.is_none() && self.groups.values().any(offers)
    }

    /// Iterates over the groups whose assigned or settled release refers to a team's secret. Visits every group.
    pub fn groups_using<'a>(
        &'a self,
        team: Option<&'a Arc<str>>,
        secret: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Group>> {
        self.groups
            .values()
            .filter(move |group| group.team.as_ref() == team)
            .filter(|group| group.assigned.iter().chain(&group.settled).any(|it| it.uses_secret(secret)))
    }

    /// Iterates over the releases that keep their secrets from being deleted, each with the name of its group. They
    /// include the rollback targets of open rollouts, which outlast a deleted group until its agents have returned.
    pub fn releases_in_use(&self) -> impl Iterator<Item = (&Arc<str>, &ReleaseRef)> {
        let of_groups = self
            .groups
            .values()
            .flat_map(|group| group.assigned.iter().chain(&group.settled).map(move |release| (&group.name, release)));
        let of_rollouts = self.open_rollouts().flat_map(move |open| {
            let rollback_targets =
                open.rollback_targets.iter().filter_map(|id| self.releases.get(id)).map(|it| &it.reference);
            rollback_targets.chain(&open.from).map(|release| (&open.group, release))
        });
        of_groups.chain(of_rollouts)
    }

    /// Removes some of the values that neither a secret nor a release has.
    pub(in crate::state) fn drop_unused_values(&mut self, cx: &mut Context<'_>) {
        if self.secret_values.len() == self.secrets.len() {
            return;
        }
        let of_releases = self.releases.values().flat_map(|release| release.reference.secret_values());
        let used: BTreeSet<_> = self.secrets.values().map(|secret| secret.value).chain(of_releases).collect();
        let unused = self.secret_values.values().map(|value| value.id).filter(|id| !used.contains(id));
        for id in unused.take(RELEASES_STEP).collect::<Vec<_>>() {
            self.secret_values.remove(cx, &id);
            self.revise_keyring(cx, Keyring::clone(&self.keyring));
        }
    }

    /// Stores the keyring with a new revision, from which nodes learn that they have to read the values again.
    pub(in crate::state) fn revise_keyring(&mut self, cx: &mut Context<'_>, keyring: Keyring) {
        let revision = self.keyring.revision.saturating_add(1);
        self.keyring.set(cx, Keyring { revision, ..keyring });
    }
}
