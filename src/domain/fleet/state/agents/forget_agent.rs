//! `ForgetAgent`: removes a disconnected agent and its data, apart from what `forgotten` keeps.

use ampora_ids::{Fence, InstanceUid};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::{Rejection, Removal};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, DeliveryError, DeliveryState};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::dispatches::mark_deliveries::finished;

/// The number of rows per agent: the record and its enrollment.
const ROWS_PER_AGENT: usize = 2;

/// The number of rows that may change when one delivery ends: the delivery and its dispatch.
const ROWS_PER_DELIVERY: usize = 2;

/// Removes a disconnected agent from the fleet. Takes several entries if many deliveries wait for the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetAgent {
    pub agent: InstanceUid,
    /// The fence of a silent agent's session. That session is ended instead of preventing the removal.
    pub fence: Option<Fence>,
}

impl Command for ForgetAgent {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Removal;

    /// Removes an agent. A connected agent is only removed if `fence` is that of its session, which then ends.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Removal, Rejection> {
        let Self { agent: uid, fence } = *self;
        let agent = fleet.agents.get(&uid).ok_or(Rejection::UnknownAgent(uid))?;
        if let Some(current) = fleet.valid_session(agent) {
            if fence != Some(current.fence) {
                return Err(Rejection::AgentConnected(uid));
            }
            cx.effect(Effect::SessionMoved { uid, from: current.node, fence: current.fence });
        }
        let queued = fleet.queued_dispatches(uid).count() as u64;
        let before = Json::object([
            ("agent_type", Json::from(agent.description.agent_type())),
            ("labels", Json::labels(&agent.profile.server_labels)),
            ("name", Json::from(agent.description.name())),
            ("queued", Json::from(queued)),
        ]);
        cx.audit_in(agent.team(), AuditAction::AgentForget, &uid, before, Json::Null);
        cx.audit_subject(fleet.agent_subject(uid));
        let is_removed = fleet.forget(cx, uid);
        Ok(Removal { count: u32::from(is_removed), more: !is_removed })
    }
}

impl Fleet {
    /// Ends the queued deliveries of an agent, then removes its record. Returns `false` if the entry's row limit is
    /// reached first.
    ///
    /// Deliveries that were already sent are finished by the node that sent them.
    pub(in crate::state) fn forget(&mut self, cx: &mut Context<'_>, uid: InstanceUid) -> bool {
        let rows = ROWS_PER_AGENT + super::forgotten::REMEMBER_ROWS;
        let capacity = cx.rows_left().saturating_sub(rows) / ROWS_PER_DELIVERY;
        let queued: Vec<_> = self.queued_dispatches(uid).take(capacity).collect();
        for id in queued {
            if let Some(delivery) = self.delivery(id, uid) {
                let state = DeliveryState::Failed(DeliveryError::AgentForgotten);
                let ended = finished(delivery, cx, state);
                self.put_delivery(cx, ended);
            }
        }
        if self.queued_dispatches(uid).next().is_some() || cx.rows_left() < rows {
            return false;
        }
        self.remember_agent(cx, uid);
        self.remove_agent(cx, uid);
        cx.effect(Effect::AgentChanged { uid, may_change_desired: true });
        true
    }
}
