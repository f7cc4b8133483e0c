//! Decides whether a connection may act for an agent.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::DeadlineTime;

use crate::outcome::EnrollmentRefusal;
use crate::records::{AgentIdentity, Credential, CredentialSource, Principal, Proof, RuleGrant, team_in};
use crate::state::limits::ENROLLMENTS_MAX;
use crate::state::{EnrollmentCheck, EnrollmentLimits, Fleet};

impl Fleet {
    /// Checks whether a connection that has authenticated as `principal` may act for an agent at the time `now`.
    pub fn check_principal(
        &self,
        agent: InstanceUid,
        principal: &Principal,
        now: DeadlineTime,
        limits: EnrollmentLimits,
    ) -> EnrollmentCheck {
        let checked = match (principal, self.credentials.get(&agent)) {
            (Principal::Token(id), None) => return self.check_enrollment(agent, id, now, limits),
            (Principal::Agent(identity), _) if identity.agent != agent => Err(EnrollmentRefusal::OtherAgent),
            (Principal::Agent(identity), _) => self.check_identity(identity),
            (Principal::Token(_), Some(credential)) => self.check_proof(credential, &principal.proof()),
        };
        let is_token_full = |token| limits.per_token.is_some_and(|max| self.present_agent_count(token) >= max);
        match checked {
            Err(refusal) => EnrollmentCheck::Refused(refusal),
            Ok(CredentialStatus::Recorded) => EnrollmentCheck::Enrolled,
            Ok(CredentialStatus::Unrecorded) if self.agent_record(agent).is_some() => EnrollmentCheck::Eligible,
            Ok(CredentialStatus::Unrecorded) if self.agent_records_len() >= limits.agents as usize => {
                EnrollmentCheck::Refused(EnrollmentRefusal::AgentLimit)
            }
            Ok(CredentialStatus::Unrecorded) if principal.token().is_some_and(|token| is_token_full(token)) => {
                EnrollmentCheck::Refused(EnrollmentRefusal::TokenLimit)
            }
            Ok(CredentialStatus::Unrecorded) => EnrollmentCheck::Eligible,
        }
    }

    /// Checks that the credential with which a connection has authenticated is still valid.
    ///
    /// # Errors
    /// Fails if the token or credential was revoked or replaced, or its rule has changed.
    pub fn check_still_valid(&self, principal: &Principal) -> Result<(), EnrollmentRefusal> {
        match principal {
            Principal::Token(id) => self.enrollment_token(id).map(drop).ok_or(EnrollmentRefusal::Revoked),
            Principal::Agent(identity) => self.check_identity(identity).map(drop),
        }
    }

    /// Returns `true` if the proof (a token, secret or key) is valid and authenticates this agent.
    pub fn is_valid_proof(&self, agent: InstanceUid, proof: &Proof) -> bool {
        match (self.credentials.get(&agent), proof) {
            (Some(credential), _) => self.check_proof(credential, proof).is_ok(),
            (None, Proof::Token(id)) => {
                self.live_enrollment(agent).is_some_and(|enrollment| enrollment.token.as_ref() == Some(id))
            }
            (None, Proof::Secret(_) | Proof::Key(_) | Proof::ForeignCertificate | Proof::Absent) => false,
        }
    }

    /// Returns `true` if an agent was revoked, or its credential has ended, so that it cannot connect.
    pub fn is_locked_out(&self, agent: InstanceUid) -> bool {
        self.credential(agent)
            .is_some_and(|credential| credential.revoked_at.is_some() || !self.has_rule_and_team(credential))
    }

    /// Returns `true` unless the rule or the team of a credential has been deleted. A new rule or team with the same
    /// name does not make the credential valid again.
    pub fn has_rule_and_team(&self, credential: &Credential) -> bool {
        let has_source = match &credential.source {
            CredentialSource::Token(_) | CredentialSource::Unknown => true,
            CredentialSource::Rule(name) => self
                .enrollment_rules
                .get_own_or_teamless(name)
                .is_some_and(|rule| rule.created_index <= credential.granted_index),
        };
        let has_team = |name| self.teams.get(name).is_some_and(|team| team.created_index <= credential.granted_index);
        has_source && team_in(&credential.labels).is_none_or(has_team)
    }

    fn check_identity(&self, identity: &AgentIdentity) -> Result<CredentialStatus, EnrollmentRefusal> {
        let stored = self.credentials.get(&identity.agent);
        let Some(grant) = &identity.grant else {
            return self.check_proof(stored.ok_or(EnrollmentRefusal::CredentialInvalid)?, &identity.proof);
        };
        self.check_grant(identity.agent, grant)?;
        match stored.filter(|stored| self.has_rule_and_team(stored)) {
            Some(stored)
                if stored.proof != identity.proof || stored.labels == self.labels_from(identity.agent, grant) =>
            {
                self.check_proof(stored, &identity.proof)
            }
            Some(_) | None => Ok(CredentialStatus::Unrecorded),
        }
    }

    /// Checks that a rule may give an agent a credential.
    pub(super) fn check_grant(&self, agent: InstanceUid, grant: &RuleGrant) -> Result<(), EnrollmentRefusal> {
        if self.enrollment_rule(&grant.rule).is_none_or(|rule| rule.resource_version != grant.resource_version) {
            return Err(EnrollmentRefusal::CredentialInvalid);
        }
        let is_foreign = match self.credentials.get(&agent) {
            Some(stored) if stored.revoked_at.is_some() => return Err(EnrollmentRefusal::AgentRevoked),
            Some(stored) => !matches!(&stored.source, CredentialSource::Rule(name) if *name == grant.rule),
            None if self.credentials.len() >= ENROLLMENTS_MAX => return Err(EnrollmentRefusal::AgentLimit),
            None => self.live_enrollment(agent).is_some(),
        };
        if is_foreign || self.would_change_team(agent, team_in(&grant.labels)) {
            return Err(EnrollmentRefusal::Foreign);
        }
        let needs_approval = self.would_need_approval(agent, self.labels_from(agent, grant));
        if needs_approval { Err(EnrollmentRefusal::NeedsApproval) } else { Ok(()) }
    }

    /// Returns the labels that an agent gets from a rule. If changing its labels would need approval, the agent keeps
    /// its present ones, because a refusal would lock out every host of an edited rule.
    pub(in crate::state) fn labels_from<'a>(
        &'a self,
        agent: InstanceUid,
        grant: &'a RuleGrant,
    ) -> &'a [(Arc<str>, Arc<str>)] {
        let stored = self.credentials.get(&agent).filter(|stored| self.has_rule_and_team(stored));
        match stored {
            Some(stored) if self.would_need_approval(agent, &grant.labels) => &stored.labels,
            Some(_) | None => &grant.labels,
        }
    }

    fn check_proof(&self, credential: &Credential, proof: &Proof) -> Result<CredentialStatus, EnrollmentRefusal> {
        if credential.revoked_at.is_some() {
            return Err(EnrollmentRefusal::AgentRevoked);
        }
        let is_known = credential.proofs().any(|known| known == proof);
        match proof {
            Proof::Token(_) if !is_known => return Err(EnrollmentRefusal::Foreign),
            Proof::Token(id) if self.enrollment_token(id).is_none() => return Err(EnrollmentRefusal::Revoked),
            Proof::Absent => return Err(EnrollmentRefusal::CredentialInvalid),
            Proof::Token(_) | Proof::Secret(_) | Proof::Key(_) | Proof::ForeignCertificate => {}
        }
        if !is_known || !self.has_rule_and_team(credential) {
            return Err(EnrollmentRefusal::CredentialInvalid);
        }
        let is_first_use = credential.previous.is_some() && credential.proof == *proof;
        // A record lacks the labels if it was created while `opamp.auth` was `open`.
        let record = self.agent_record(credential.agent);
        let has_labels = record
            .is_some_and(|record| credential.labels.iter().all(|label| record.profile.server_labels.contains(label)));
        Ok(if has_labels && !is_first_use { CredentialStatus::Recorded } else { CredentialStatus::Unrecorded })
    }
}

/// The state of an agent whose proof is valid.
enum CredentialStatus {
    /// The agent's record and labels are stored, and nothing has to be written.
    Recorded,
    /// The agent must enroll, because its record, its labels or the use of its newest proof has to be stored.
    Unrecorded,
}
