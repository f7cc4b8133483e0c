//! `IssueCredential`: gives an agent a credential of its own, replaces its proof, or records a renewed certificate.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::{DeadlineTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::{EnrollmentRefusal, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{Credential, CredentialSource, Proof, RuleGrant};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::ENROLLMENTS_MAX;
use crate::state::tokens::create_enrollment_token::labels_fit;

/// [`crate::records::Authority::needed_until`] grows in steps of a day, so that few certificates change its row.
const DAY_MS: u64 = 86_400_000;

/// Stores a new proof (a secret or a key) with which an agent authenticates. Repeating the proposal changes nothing,
/// and does not count as another use of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssueCredential {
    pub agent: InstanceUid,
    /// The secret or key that the host has created.
    pub proof: Proof,
    /// For a key, the number of the authority that signs its certificate, and the expiry time of that certificate.
    pub certificate: Option<(u64, WallTime)>,
    /// The token or rule that admits the agent. Without one, the agent keeps its source and labels.
    pub grant: Option<EnrollmentGrant>,
    /// The proof with which the host has authenticated, if any.
    pub presented: Option<Proof>,
}

/// The permission to enroll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnrollmentGrant {
    /// The host has the enrollment token with this id.
    Token(Arc<str>),
    /// A rule has accepted the host's JWT.
    Rule(RuleGrant),
}

/// The result of an [`IssueCredential`] that is not refused.
struct Plan {
    credential: Credential,
    /// The token whose count of uses increases.
    charged_token: Option<Arc<str>>,
}

/// The position of an entry in the Raft log and in time.
#[derive(Clone, Copy)]
struct Moment {
    index: u64,
    deadline_time: DeadlineTime,
    wall_time: WallTime,
}

impl Command for IssueCredential {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let moment = Moment { index: cx.index, deadline_time: cx.deadline_time, wall_time: cx.wall_time };
        let Plan { credential, charged_token } = self.plan(fleet, moment)?;
        if !labels_fit(&credential.labels) {
            return Err(Rejection::TooLarge("labels of a credential".into()));
        }
        if self.certificate.is_some_and(|(number, _)| fleet.authorities.get(&number).is_none()) {
            return Err(Rejection::ChangeOutdated);
        }
        if let Some(stored) = fleet.agent_record(self.agent) {
            let labeled = fleet.with_granted_labels(cx, (**stored).clone(), &credential.labels);
            let labeled = labeled.ok_or_else(|| Rejection::TooLarge("labels of the agent".into()))?;
            if labeled.profile.server_labels != stored.profile.server_labels {
                fleet.put_agent(cx, labeled);
                cx.effect(Effect::AgentChanged { uid: self.agent, may_change_desired: true });
            }
        }
        fleet.leave_enrollment(cx, self.agent);
        if let Some(id) = &charged_token {
            fleet.charge_token(cx, id);
        }
        if let Some((number, until)) = self.outlasts_authority(fleet)
            && let Some(authority) = fleet.authorities.get_mut(cx, &number)
        {
            authority.needed_until = WallTime::from_ms(until.as_ms().div_ceil(DAY_MS).saturating_mul(DAY_MS));
        }
        fleet.put_credential(cx, credential);
        Ok(())
    }
}

impl IssueCredential {
    /// Returns whether the proposal would change the fleet at the time `now`.
    ///
    /// # Errors
    /// Fails if it would be refused.
    pub fn is_needed(&self, fleet: &Fleet, now: DeadlineTime) -> Result<bool, EnrollmentRefusal> {
        let plan = self.plan(fleet, Moment { index: 0, deadline_time: now, wall_time: WallTime::ZERO })?;
        let is_stored = fleet.credentials.get(&self.agent).is_some_and(|stored| **stored == plan.credential);
        Ok(!is_stored || self.outlasts_authority(fleet).is_some())
    }

    /// Returns the certificate if it expires after the authority's `needed_until`, which must then be extended.
    fn outlasts_authority(&self, fleet: &Fleet) -> Option<(u64, WallTime)> {
        self.certificate.filter(|(number, until)| {
            fleet.authorities.get(number).is_none_or(|authority| authority.needed_until < *until)
        })
    }

    /// Returns `true` if the host comes with another token than before, which grants other labels.
    fn moves(&self, fleet: &Fleet, stored: &Credential) -> bool {
        let Some(EnrollmentGrant::Token(id)) = &self.grant else { return false };
        stored.source != CredentialSource::Token(Arc::clone(id))
            && fleet.enrollment_token(id).is_some_and(|token| token.labels != stored.labels)
    }

    fn plan(&self, fleet: &Fleet, now: Moment) -> Result<Plan, EnrollmentRefusal> {
        let agent = self.agent;
        let expires_at = self.certificate.map(|(_, until)| until);
        let stored = fleet.credentials.get(&agent);
        if stored.is_some_and(|stored| stored.revoked_at.is_some()) {
            return Err(EnrollmentRefusal::AgentRevoked);
        }
        if stored.is_none() && fleet.credentials.len() >= ENROLLMENTS_MAX {
            return Err(EnrollmentRefusal::AgentLimit);
        }
        let stored = stored.filter(|stored| fleet.has_rule_and_team(stored));
        let rule_grant = if let Some(EnrollmentGrant::Rule(grant)) = &self.grant { Some(grant) } else { None };
        rule_grant.map(|grant| fleet.check_grant(agent, grant)).transpose()?;
        if let Some(stored) = stored.filter(|stored| stored.proof == self.proof && !self.moves(fleet, stored)) {
            let labels = rule_grant.map_or(&stored.labels[..], |grant| fleet.labels_from(agent, grant)).to_vec();
            return Ok(Plan {
                credential: Credential { expires_at, labels, ..(**stored).clone() },
                charged_token: None,
            });
        }

        let token_proof =
            if let Some(EnrollmentGrant::Token(id)) = &self.grant { Some(Proof::Token(id.clone())) } else { None };
        let valid_proof = self.presented.iter().chain(&token_proof).find(|proof| fleet.is_valid_proof(agent, proof));
        let mut charged_token = None;
        let (source, labels) = match (&self.grant, valid_proof) {
            (Some(EnrollmentGrant::Rule(grant)), _) => {
                (CredentialSource::Rule(Arc::clone(&grant.rule)), fleet.labels_from(agent, grant).to_vec())
            }
            (Some(EnrollmentGrant::Token(id)), _)
                if !token_proof.as_ref().is_some_and(|proof| fleet.is_valid_proof(agent, proof)) =>
            {
                let token = fleet.enrollment_token(id).ok_or(EnrollmentRefusal::Revoked)?;
                let is_bound = stored.is_some() || fleet.live_enrollment(agent).is_some();
                if is_bound && valid_proof.is_none() || fleet.would_change_team(agent, token.team()) {
                    return Err(EnrollmentRefusal::Foreign);
                }
                if fleet.would_need_approval(agent, &token.labels) {
                    return Err(EnrollmentRefusal::NeedsApproval);
                }
                fleet.check_use(token, now.deadline_time)?;
                charged_token = Some(Arc::clone(id));
                (CredentialSource::Token(Arc::clone(id)), token.labels.clone())
            }
            (_, Some(_)) => match (stored, fleet.live_enrollment(agent)) {
                (Some(stored), _) => (stored.source.clone(), stored.labels.clone()),
                (None, Some(enrollment)) => (enrollment.source(), enrollment.labels.clone()),
                (None, None) => return Err(EnrollmentRefusal::CredentialInvalid),
            },
            (_, None) => return Err(EnrollmentRefusal::CredentialInvalid),
        };
        let previous = valid_proof.or(stored.map(|stored| &stored.proof)).filter(|previous| **previous != self.proof);
        let credential = Credential {
            agent,
            source,
            labels,
            granted_index: now.index,
            proof: self.proof.clone(),
            previous: previous.cloned().map(Box::new),
            issued_at: now.wall_time,
            expires_at,
            revoked_at: None,
        };
        Ok(Plan { credential, charged_token })
    }
}
