//! Reads secrets, and keeps their earlier values. A [`Change`](crate::proposal::Change) edits them.

pub(crate) mod note_key_export;
pub(crate) mod put_keyring;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_ids::ValueId;

use super::Fleet;
use super::context::Context;
use super::limits::{REVISION_SPECS_STEP, SECRET_VALUES_KEPT};
use crate::records::{AgentRecord, Group, Keyring, RevisionSpecRef, Sealed, Secret, SecretValue};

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

    /// Iterates over everything that data keys have encrypted, apart from the values in `left_out`.
    fn sealed<'a>(&'a self, left_out: &'a BTreeSet<ValueId>) -> impl Iterator<Item = &'a Sealed> {
        let of_notifications = self.notifications.values().flat_map(|notification| notification.settings.sealed());
        let of_authorities = self.authorities().flat_map(|authority| &authority.key);
        let values = self.secret_values().filter(|value| !left_out.contains(&value.id));
        values.map(|value| &value.sealed).chain(of_notifications).chain(of_authorities)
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

    /// Returns `true` if a revision has a value that was revoked or lost.
    pub fn is_revoked(&self, spec: &RevisionSpecRef) -> bool {
        spec.secret_values().any(|id| !self.may_offer_value(id))
    }

    /// Returns `true` if an agent must not get a revision, because its files would have a value that was revoked or
    /// lost. An agent that runs these files keeps them.
    pub(in crate::state) fn is_revoked_for(&self, agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
        self.is_revoked(spec)
            && agent.secrets_of(spec).filter_map(|(_, id)| id).any(|id| !self.may_offer_value(id))
            && !agent.stays_on(spec)
    }

    /// Returns the values in the revisions that an agent was given, and may therefore still report.
    pub fn values_given_to<'a>(&'a self, agent: &'a AgentRecord) -> impl Iterator<Item = ValueId> + 'a {
        let rollback_target = agent
            .attempt()
            .filter(|attempt| attempt.confirmed_at.is_none())
            .and_then(|attempt| attempt.rollback_target);
        let given =
            agent.rollout_history.spec.into_iter().chain(rollback_target).filter_map(|id| self.revision_specs.get(&id));
        let renewals = agent.rollout_history.overlay.iter().flat_map(|overlay| &overlay.renewal);
        let renewed = renewals.flat_map(|renewal| renewal.values.values().copied());
        given.flat_map(|spec| spec.reference.secret_values()).chain(renewed)
    }

    /// Returns `true` if an agent of a team may have been given a value. `agent` is its record, unless it is new.
    pub fn may_have_reached(&self, value: &SecretValue, team: &Arc<str>, agent: Option<&AgentRecord>) -> bool {
        let offers = |group: &Arc<Group>| {
            // An agent that was forgotten may return with any earlier value of the group's secrets.
            let mut specs = group.assigned.iter().chain(&group.settled).chain(&group.previous);
            group.team.is_none() && group.admits(Some(team)) && specs.any(|spec| spec.uses_secret(&value.secret))
        };
        value.team.as_ref() == Some(team)
            || agent.is_some_and(|agent| {
                agent.rollout_history.has_foreign_files || self.values_given_to(agent).any(|id| id == value.id)
            })
            || value.team.is_none() && self.groups.values().any(offers)
    }

    /// Iterates over the groups whose assigned or settled revision refers to a team's secret. Visits every group.
    pub fn groups_using<'a>(
        &'a self,
        team: Option<&'a Arc<str>>,
        secret: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Group>> {
        self.groups
            .values()
            .filter(move |group| group.team.as_ref() == team)
            .filter(|group| group.assigned.iter().chain(&group.settled).any(|spec| spec.uses_secret(secret)))
    }

    /// Returns `true` if a value may be offered, and allows no host that the secret's current value forbids.
    pub fn may_keep_value(&self, id: ValueId) -> bool {
        let is_within = |kept: &Arc<SecretValue>| {
            let current =
                self.secret(kept.team.as_ref(), &kept.secret).and_then(|secret| self.secret_value(secret.value));
            current.is_some_and(|current| !current.is_narrower_than(&kept.hosts))
        };
        self.may_offer_value(id) && self.secret_value(id).is_some_and(is_within)
    }

    /// Iterates over the revisions that keep their secrets from being deleted, each with the name of its group. They
    /// include the rollback targets of open rollouts, which outlast a deleted group until its agents have returned.
    pub fn specs_in_use(&self) -> impl Iterator<Item = (&Arc<str>, &RevisionSpecRef)> {
        let of_groups =
            self.groups.values().flat_map(move |group| self.running_specs(group).map(move |spec| (&group.name, spec)));
        let of_rollouts = self.open_rollouts().flat_map(move |open| {
            let rollback_targets = open
                .rollback_targets
                .iter()
                .filter_map(|id| self.revision_specs.get(id))
                .map(|target| &target.reference);
            rollback_targets.chain(&open.from).map(|spec| (&open.group, spec))
        });
        of_groups.chain(of_rollouts)
    }

    /// Returns the values that neither a secret nor a revision spec has.
    fn unused_values(&self) -> BTreeSet<ValueId> {
        let of_specs = self.revision_specs.values().flat_map(|spec| spec.reference.secret_values());
        let used: BTreeSet<_> = self.secrets.values().map(|secret| secret.value).chain(of_specs).collect();
        self.secret_values().map(|value| value.id).filter(|id| !used.contains(id)).collect()
    }

    /// Removes a limited number of unused values. The limit exceeds the number of values that were added since
    /// `before`.
    ///
    /// Hosts may still have files with an old value, and nodes can redact from reports only the values that they know.
    /// A value is therefore kept until its key is lost or the table is too full.
    pub(in crate::state) fn drop_unused_values(&mut self, cx: &mut Context<'_>, before: &Self) {
        if self.secret_values.len() == self.secrets.len() {
            return;
        }
        let unused = self.unused_values();
        let added = self.secret_values.len().saturating_sub(before.secret_values.len());
        let dropped: Vec<_> = self.removable_values(&unused).into_iter().take(REVISION_SPECS_STEP + added).collect();
        for id in dropped {
            self.secret_values.remove(cx, &id);
            self.store_keyring(cx, Keyring::clone(&self.keyring));
        }
    }

    /// Returns the unused values to remove: first those whose key is lost, then those beyond [`SECRET_VALUES_KEPT`].
    /// The team with the most values loses its oldest first, so that no team can push out the values of others.
    fn removable_values(&self, unused: &BTreeSet<ValueId>) -> Vec<ValueId> {
        let unused = unused.iter().filter_map(|id| self.secret_value(*id));
        let (lost, mut kept): (Vec<_>, Vec<_>) = unused.partition(|value| self.keyring.has_lost(&value.sealed));
        kept.sort_by_key(|value| Reverse(value.version));
        sort_round_robin(&mut kept, |value| (&value.team, &value.secret));
        sort_round_robin(&mut kept, |value| &value.team);
        let excess = self.secret_values.len().saturating_sub(SECRET_VALUES_KEPT + lost.len());
        lost.into_iter().chain(kept.into_iter().rev().take(excess)).map(|value| value.id).collect()
    }

    /// Stores the keyring with a new resource version, from which nodes learn that they have to read the values again.
    pub(in crate::state) fn store_keyring(&mut self, cx: &mut Context<'_>, keyring: Keyring) {
        let resource_version = self.keyring.resource_version.saturating_add(1);
        self.keyring.set(cx, Keyring { resource_version, ..keyring });
    }
}

/// Puts the first item of each owner first, then the second of each, and so on.
fn sort_round_robin<T: Copy, K: Ord>(items: &mut Vec<T>, owner: impl Fn(T) -> K) {
    let mut counts = BTreeMap::new();
    let mut turns = BTreeMap::<usize, Vec<T>>::new();
    for item in items.drain(..) {
        turns.entry(*counts.entry(owner(item)).and_modify(|count| *count += 1).or_default()).or_default().push(item);
    }
    items.extend(turns.into_values().flatten());
}
