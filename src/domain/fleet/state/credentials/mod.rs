//! Credentials that belong to one agent, the rules that admit agents, and the authorities that sign their certificates.
//!
//! A credential takes the place of the agent's enrollment. It is *absent* while the fleet has no record of its agent.
//! See `docs/adr/2026-12-27-credentials.md`.

pub(super) mod accounts;
mod check;
pub(crate) mod delete_enrollment_rule;
pub(crate) mod issue_credential;
pub(crate) mod put_authority;
pub(crate) mod put_enrollment_rule;
pub(crate) mod reset_credential;
pub(crate) mod revoke_agents;
mod shares;

use std::sync::Arc;

use ampora_ids::InstanceUid;

use super::context::Context;
use super::eviction::{EvictionKey, add_to};
use super::limits::VACANT_ENROLLMENTS_MAX;
use super::{Derived, Fleet};
use crate::effect::Effect;
use crate::records::{Authority, Credential, CredentialSource, Enrollment, EnrollmentRule, Proof};

impl Fleet {
    /// Returns the credential of an agent. If the fleet has a team filter, the uid must come from a record that the
    /// team sees.
    pub fn credential(&self, agent: InstanceUid) -> Option<&Arc<Credential>> {
        self.credentials.get_own_or_teamless(&agent)
    }

    /// Iterates over the credentials, sorted by uid.
    pub fn credentials(&self) -> impl Iterator<Item = &Arc<Credential>> {
        self.credentials.values()
    }

    /// Returns the rule with this name, unless the team filter hides it.
    pub fn enrollment_rule(&self, name: &str) -> Option<&Arc<EnrollmentRule>> {
        self.enrollment_rules.get(name)
    }

    /// Iterates over the enrollment rules, sorted by name and starting after the name `after`.
    pub fn enrollment_rules(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<EnrollmentRule>> + use<'_> {
        self.enrollment_rules.after(after.map(Arc::from))
    }

    /// Iterates over the trusted authorities, newest first. The first one signs.
    pub fn authorities(&self) -> impl Iterator<Item = &Arc<Authority>> {
        self.authorities.values().rev()
    }

    /// Returns the number of agents that have a record and a valid credential from the token with this id.
    pub(super) fn credentialed_count(&self, token: &str) -> u32 {
        self.derived.credentialed_count.get(token).map_or(0, |count| *count)
    }

    /// Removes an agent's enrollment, without giving back its use of the token.
    fn leave_enrollment(&mut self, cx: &mut Context<'_>, agent: InstanceUid) -> Option<Arc<Enrollment>> {
        let enrollment = self.take_enrollment(cx, agent)?;
        if let Some(token) = &enrollment.token {
            self.charge_token(cx, token);
        }
        Some(enrollment)
    }

    /// Removes the access of a forgotten agent if the agent can simply enroll again: its enrollment with a token that
    /// has no limits, or its credential from a rule for pods. Otherwise every pod that has ever run would keep a row.
    /// Credentials from other rules are kept, because those agents return with the same uid, which nobody else may take
    /// meanwhile.
    pub(super) fn drop_renewable_access(&mut self, cx: &mut Context<'_>, agent: InstanceUid) {
        let token = self.enrollments.get(&agent).and_then(|enrollment| self.token_of_enrollment(enrollment));
        if token.is_some_and(|token| token.max_uses.is_none() && token.expires_at.is_none()) {
            self.take_enrollment(cx, agent);
        } else if let Some(credential) =
            self.credentials.get(&agent).filter(|credential| credential.revoked_at.is_none())
            && let CredentialSource::Rule(name) = &credential.source
            && self.enrollment_rules.get(name).is_none_or(|rule| rule.is_for_pods())
        {
            self.take_credential(cx, agent);
        }
    }

    /// Counts one use of a token for which no enrollment is stored.
    fn charge_token(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        if let Some(token) = self.enrollment_tokens.get_mut(cx, id) {
            token.exchanges = token.exchanges.saturating_add(1);
        }
    }

    /// Stores a credential. If too many credentials have no agent record, a new credential evicts one of them.
    pub(super) fn put_credential(&mut self, cx: &mut Context<'_>, credential: Credential) {
        match self.take_credential(cx, credential.agent) {
            Some(old) if old.proofs().any(|proof| credential.proofs().all(|kept| kept != proof)) => {
                cx.effect(Effect::TokensChanged);
            }
            Some(_) => {}
            None => {
                if self.derived.absent_credentials.len() >= VACANT_ENROLLMENTS_MAX
                    && let Some(displaced) = self.credential_to_evict()
                {
                    self.take_credential(cx, displaced);
                }
            }
        }
        self.derived.index_credential(&credential, self.agents.get(&credential.agent).is_some());
        self.credentials.put(cx, credential.agent, credential);
    }

    fn take_credential(&mut self, cx: &mut Context<'_>, agent: InstanceUid) -> Option<Arc<Credential>> {
        let credential = self.credentials.remove(cx, &agent)?;
        self.derived.unindex_credential(&credential, self.agents.get(&agent).is_some());
        Some(credential)
    }

    /// Updates the indices after the record of an agent was created or removed.
    pub(super) fn note_presence(&mut self, agent: InstanceUid, has_record: bool) {
        if let Some(credential) = self.credentials.get(&agent) {
            self.derived.unindex_credential(credential, !has_record);
            self.derived.index_credential(credential, has_record);
        }
    }

    /// Builds the indices of credentials after the rows were loaded.
    pub(super) fn index_credentials(&mut self) {
        for credential in self.credentials.values() {
            self.derived.index_credential(credential, self.agents.get(&credential.agent).is_some());
        }
    }
}

impl Derived {
    fn index_credential(&mut self, credential: &Credential, has_record: bool) {
        if has_record {
            self.count_credential(credential, 1);
        } else if credential.revoked_at.is_none() || !can_reenroll(credential) {
            self.absent_credentials.insert(eviction_key_of(credential));
        }
    }

    fn unindex_credential(&mut self, credential: &Credential, has_record: bool) {
        if has_record {
            self.count_credential(credential, -1);
        } else {
            self.absent_credentials.remove(&eviction_key_of(credential));
        }
    }

    fn count_credential(&mut self, credential: &Credential, change: i32) {
        if let Some(token) = credential.source.token()
            && credential.revoked_at.is_none()
        {
            add_to(&mut self.credentialed_count, token, change);
        }
    }
}

fn eviction_key_of(credential: &Credential) -> EvictionKey {
    let account = credential.source.quota_account().cloned().unwrap_or_default();
    EvictionKey { account, rank: credential.granted_index, agent: credential.agent }
}

/// Returns `true` if the host could enroll with the same uid again if this credential were evicted. The revocation of
/// such a credential must be kept.
fn can_reenroll(credential: &Credential) -> bool {
    matches!(credential.source, CredentialSource::Rule(_))
        || credential.proofs().any(|proof| matches!(proof, Proof::Token(_) | Proof::Absent))
}
