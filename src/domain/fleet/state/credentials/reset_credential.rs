//! `ResetCredential`: removes the credential of an agent, revoked or not, so that its uid can enroll again.

use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, team_in};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Removes the credential of an agent, or else its enrollment with a shared token. The agent then has to enroll anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetCredential {
    /// The agent, which must have a record or a credential.
    pub agent: InstanceUid,
}

impl Command for ResetCredential {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let agent = self.agent;
        let record = fleet.agent_record(agent).cloned();
        let (source, labels, since, is_revoked) = if let Some(credential) = fleet.take_credential(cx, agent) {
            (
                credential.source.clone(),
                credential.labels.clone(),
                credential.issued_at,
                credential.revoked_at.is_some(),
            )
        } else if fleet.live_enrollment(agent).is_some()
            && let Some(enrollment) = fleet.leave_enrollment(cx, agent)
        {
            (enrollment.source(), enrollment.labels.clone(), enrollment.enrolled_at, false)
        } else {
            return record.map(drop).ok_or(Rejection::UnknownAgent(agent));
        };
        let team = record.as_ref().map_or_else(|| team_in(&labels), |record| record.team());
        let before = Json::object([("revoked", Json::from(is_revoked)), ("source", Json::from(&source))]);
        cx.audit_in(team, AuditAction::AgentResetCredential, &agent, before, Json::Null);
        cx.audit_subject(fleet.agent_subject(agent));
        if fleet.enrollment(agent).is_none() {
            fleet.remember_labels(cx, agent, &labels, since);
        }
        cx.effect(Effect::TokensChanged);
        cx.effect(Effect::AgentChanged { uid: agent, may_change_desired: false });
        Ok(())
    }
}
