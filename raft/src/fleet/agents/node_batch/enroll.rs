//! Enrolls an agent with a token, either for the first time or after its previous token was revoked.

use std::sync::Arc;

use super::Owner;
use super::claim::new_record;
use crate::effect::Effect;
use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::fleet::sizes::record_bytes;
use crate::fleet::teams::note_team;
use crate::fleet::tokens::create_enrollment_token::labels_fit;
use crate::fleet::tokens::enrollment::{EnrollmentCheck, EnrollmentLimits};
use crate::ids::InstanceUid;
use crate::outcome::{EnrollmentRefusal, OpOutcome};
use crate::records::{AgentRecord, Enrollment};

/// The number of rows that an enrollment changes: the agent's record and the enrollment.
pub(super) const ENROLL_ROWS: usize = 2;

impl Fleet {
    /// Enrolls the agent and gives it the labels of the token. Creates the record of a new agent. Returns `Done` if
    /// the agent is already enrolled.
    pub(super) fn enroll(
        &mut self,
        cx: &mut Context<'_>,
        owner: Owner,
        agent: InstanceUid,
        token_id: &Arc<str>,
        per_token_max: Option<u32>,
    ) -> OpOutcome {
        let limits = EnrollmentLimits { agents: owner.agents_max, per_token: per_token_max };
        match self.check_enrollment(agent, token_id, cx.deadline_time, limits) {
            EnrollmentCheck::Enrolled => return OpOutcome::Done,
            EnrollmentCheck::Refused(refusal) => return OpOutcome::NotEnrolled(refusal),
            EnrollmentCheck::Eligible => {}
        }
        let Some(token) = self.enrollment_token(token_id).cloned() else {
            return OpOutcome::NotEnrolled(EnrollmentRefusal::Revoked);
        };
        let stored = self.agent_record(agent).cloned();
        let mut record = stored.map_or_else(|| new_record(cx, owner, agent), Arc::unwrap_or_clone);
        let before = record.clone();
        let previous = self.enrollments.get(&agent);
        let old_labels = previous.map_or(&[][..], |previous| &previous.labels);
        replace_token_labels(&mut record, old_labels, &token.labels);
        note_team(cx, &before, &mut record);
        self.note_own_move(&before, &mut record);
        record.last_change = cx.wall_time;
        let loses_team = before.is_described() && before.team() != record.team();
        if loses_team || record_bytes(&record) > AgentRecord::BYTES_MAX {
            return OpOutcome::TooLarge;
        }
        self.put_agent(cx, record);
        let enrollment =
            Enrollment { agent, token: Arc::clone(&token.id), labels: token.labels.clone(), enrolled_at: cx.wall_time };
        self.put_enrollment(cx, enrollment);
        cx.effect(Effect::AgentChanged { uid: agent, may_change_desired: true });
        OpOutcome::Done
    }
}

/// Replaces the labels of the previous token with those of the new one.
///
/// If an operator changed a label of the previous token, that label is kept. If the combined labels exceed the limits,
/// only those of the new token are kept.
pub(in crate::fleet) fn replace_token_labels(
    record: &mut AgentRecord,
    old_labels: &[(Arc<str>, Arc<str>)],
    new_labels: &[(Arc<str>, Arc<str>)],
) {
    record
        .server_labels
        .retain(|label| !old_labels.contains(label) && !new_labels.iter().any(|(key, _)| *key == label.0));
    record.server_labels.extend(new_labels.iter().cloned());
    if !labels_fit(&record.server_labels) {
        record.server_labels = new_labels.to_vec();
    }
    record.server_labels.sort();
}
