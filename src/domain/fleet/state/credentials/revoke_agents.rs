//! `RevokeAgents`: keeps every connection from using the uids of some agents.

use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Credential, CredentialSource, Proof, team_in};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::REVOCATIONS_STEP;

/// Revokes agents, whether they have a credential of their own or share a token. Revoking one again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeAgents {
    /// The agents, at most [`REVOCATIONS_STEP`]. Each must have a record or a credential.
    pub agents: Vec<InstanceUid>,
}

impl Command for RevokeAgents {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.agents.len() > REVOCATIONS_STEP {
            return Err(Rejection::TooLarge("agents".into()));
        }
        let credentials = self.agents.iter().map(|agent| credential_of(fleet, cx, *agent));
        let mut credentials = credentials.collect::<Result<Vec<_>, _>>()?;
        credentials.retain(|credential| credential.revoked_at.is_none());
        let Some(first) = credentials.first() else {
            return Ok(());
        };
        let target =
            if credentials.len() == 1 { first.agent.to_string() } else { format!("{} agents", credentials.len()) };
        let team = fleet.agent_record(first.agent).map_or_else(|| team_in(&first.labels), |record| record.team());
        let before = Json::object([("source", Json::from(&first.source))]);
        cx.audit_in(team, AuditAction::AgentRevoke, &target, before, Json::Null);
        if credentials.len() == 1 {
            cx.audit_subject(fleet.agent_subject(first.agent));
        }
        cx.effect(Effect::TokensChanged);
        for credential in credentials {
            cx.effect(Effect::AgentChanged { uid: credential.agent, may_change_desired: false });
            fleet.put_credential(cx, Credential { revoked_at: Some(cx.wall_time), ..credential });
        }
        Ok(())
    }
}

/// Returns the credential of an agent, or else one that stands for the token that it shares.
fn credential_of(fleet: &Fleet, cx: &Context<'_>, agent: InstanceUid) -> Result<Credential, Rejection> {
    if let Some(credential) = fleet.credentials.get(&agent) {
        return Ok((**credential).clone());
    }
    fleet.agent_record(agent).ok_or(Rejection::UnknownAgent(agent))?;
    let enrollment = fleet.enrollment(agent);
    let token = enrollment.and_then(|enrollment| enrollment.token.clone());
    Ok(Credential {
        agent,
        source: token.clone().map_or(CredentialSource::Unknown, CredentialSource::Token),
        labels: fleet.granted_labels(agent).to_vec(),
        granted_index: cx.index,
        proof: token.map_or(Proof::Absent, Proof::Token),
        previous: None,
        issued_at: enrollment.map_or(cx.wall_time, |enrollment| enrollment.enrolled_at),
        expires_at: None,
        revoked_at: None,
    })
}
