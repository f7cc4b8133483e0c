//! `NoteRead`: records that an operator has read an agent's report unredacted. Its only effect is an audit record.

use ampora_ids::{BodyHash, InstanceUid};
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Records that an operator reads unredacted data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteRead {
    pub agent: InstanceUid,
    /// The kind of data.
    pub body: RawBody,
    /// The hash of the body, if it has one.
    pub hash: Option<BodyHash>,
}

/// A reported body that operators can read unredacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RawBody {
    /// The effective configuration.
    EffectiveConfig,
    /// The health tree.
    Health,
    /// The component list.
    Components,
}

impl Command for NoteRead {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let agent = fleet.agent(self.agent).ok_or(Rejection::UnknownAgent(self.agent))?;
        let body = match self.body {
            RawBody::EffectiveConfig => "effective-config",
            RawBody::Health => "health",
            RawBody::Components => "components",
        };
        let details = Json::object([("body", Json::from(body)), ("hash", Json::or_null(self.hash.map(Json::text)))]);
        cx.audit_in(agent.team(), AuditAction::AgentReadRaw, &self.agent, Json::Null, details);
        cx.audit_subject(fleet.agent_subject(self.agent));
        Ok(())
    }
}
