//! Enrolls an agent with a token, either for the first time or after its previous token was revoked. For an agent with
//! a credential of its own, it stores the credential's labels and retires the proof that the credential has replaced.

use std::sync::Arc;

use ampora_ids::InstanceUid;

use super::Owner;
use crate::effect::Effect;
use crate::outcome::{EnrollmentRefusal, OpOutcome};
use crate::records::{AgentRecord, Credential, CredentialSource, Enrollment, Principal};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::sizes::record_bytes;
use crate::state::teams::reset_history_if_team_changed;
use crate::state::tokens::create_enrollment_token::labels_fit;
use crate::state::tokens::enrollment::{EnrollmentCheck, EnrollmentLimits};

/// The number of rows that an enrollment changes: the agent's record and the enrollment.
pub(super) const ENROLL_ROWS: usize = 2;

/// The number of rows for an agent with a credential: its record, the credential, a placeholder enrollment, and a
/// credential that may be evicted.
pub(super) const CREDENTIAL_ROWS: usize = 4;

impl Fleet {
    /// Enrolls the agent and gives it the labels of its token or credential. Creates the record of a new agent. Returns
    /// `Done` if the agent is already enrolled.
    pub(super) fn enroll(
        &mut self,
        cx: &mut Context<'_>,
        owner: Owner,
        agent: InstanceUid,
        principal: &Principal,
        per_token_max: Option<u32>,
    ) -> OpOutcome {
        let limits = EnrollmentLimits { agents: owner.agents_max, per_token: per_token_max };
        match self.check_principal(agent, principal, cx.deadline_time, limits) {
            EnrollmentCheck::Enrolled => return OpOutcome::Done,
            EnrollmentCheck::Refused(refusal) => return OpOutcome::NotEnrolled(refusal),
            EnrollmentCheck::Eligible => {}
        }
        let credential = self.credential_in_use(cx, agent, principal);
        let token = principal.token().and_then(|id| self.enrollment_token(id)).cloned();
        let Some(labels) =
            credential.as_ref().map(|credential| &credential.labels).or(token.as_ref().map(|token| &token.labels))
        else {
            return OpOutcome::NotEnrolled(EnrollmentRefusal::Revoked);
        };
        let stored = self.agent_record(agent).cloned();
        let record = stored
            .map_or_else(|| self.new_record(agent, owner.node, cx.fleet_time, cx.wall_time), Arc::unwrap_or_clone);
        let Some(record) = self.with_granted_labels(cx, record, labels) else {
            return OpOutcome::TooLarge;
        };
        self.put_agent(cx, record);
        match (credential, token) {
            (Some(credential), _) if self.credentials.get(&agent).is_none_or(|stored| **stored != credential) => {
                self.take_enrollment(cx, agent);
                self.put_credential(cx, credential);
            }
            (None, Some(token)) => {
                let labels = token.labels.clone();
                let token = Some(Arc::clone(&token.id));
                self.put_enrollment(cx, Enrollment { agent, token, labels, enrolled_at: cx.wall_time });
            }
            (Some(_), _) | (None, None) => {}
        }
        cx.effect(Effect::AgentChanged { uid: agent, may_change_desired: true });
        OpOutcome::Done
    }

    /// Returns the credential that an agent has once it has connected as `principal`; `None` if it shares a token.
    fn credential_in_use(&self, cx: &Context<'_>, agent: InstanceUid, principal: &Principal) -> Option<Credential> {
        let stored = self.credentials.get(&agent).filter(|stored| self.has_rule_and_team(stored));
        let proof = principal.proof();
        if stored.is_some_and(|stored| stored.proof != proof) {
            return stored.map(|stored| (**stored).clone());
        }
        let Some(grant) = principal.identity().and_then(|identity| identity.grant.as_ref()) else {
            return stored.map(|stored| Credential { previous: None, ..(**stored).clone() });
        };
        Some(Credential {
            agent,
            source: CredentialSource::Rule(Arc::clone(&grant.rule)),
            labels: self.labels_from(agent, grant).to_vec(),
            granted_index: cx.index,
            proof,
            previous: None,
            issued_at: stored.map_or(cx.wall_time, |stored| stored.issued_at),
            expires_at: None,
            revoked_at: None,
        })
    }

    /// Returns a record with `labels` in the place of those from its earlier token or credential; `None` if they do not
    /// fit.
    pub(in crate::state) fn with_granted_labels(
        &self,
        cx: &Context<'_>,
        before: AgentRecord,
        labels: &[(Arc<str>, Arc<str>)],
    ) -> Option<AgentRecord> {
        let mut record = before.clone();
        replace_token_labels(
            &mut Arc::make_mut(&mut record.profile).server_labels,
            self.granted_labels(before.uid),
            labels,
        );
        reset_history_if_team_changed(cx, &before, &mut record);
        self.note_own_move(&before, &mut record);
        record.last_change = cx.wall_time;
        let loses_team = before.is_described() && before.team() != record.team();
        (!loses_team && labels_fit(labels) && record_bytes(&record) <= AgentRecord::BYTES_MAX).then_some(record)
    }
}

/// Replaces the labels of the previous token with those of the new one.
///
/// If an operator changed a label of the previous token, that label is kept. If the combined labels exceed the limits,
/// only those of the new token are kept.
pub(in crate::state) fn replace_token_labels(
    labels: &mut Vec<(Arc<str>, Arc<str>)>,
    old_labels: &[(Arc<str>, Arc<str>)],
    new_labels: &[(Arc<str>, Arc<str>)],
) {
    labels.retain(|label| !old_labels.contains(label) && !new_labels.iter().any(|(key, _)| *key == label.0));
    labels.extend(new_labels.iter().cloned());
    if !labels_fit(labels) {
        *labels = new_labels.to_vec();
    }
    labels.sort();
}
