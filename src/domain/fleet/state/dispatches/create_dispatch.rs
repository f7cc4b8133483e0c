//! `CreateDispatch`: creates a dispatch, such as a restart of one or more agents. Each agent gets one *delivery*.
//!
//! For one agent, the delivery is queued at once. For a selector, deliveries are created in steps by
//! `ExpandDispatch`, and for a fixed set of agents by `MoveDispatch`.

use std::sync::Arc;

use ampora_ids::{DispatchId, InstanceUid};
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{
    AgentRecord, AuditAction, Bulk, BulkProgress, Counts, Delivery, DeliveryState, Dispatch, DispatchAction,
    DispatchState, Selection, Target,
};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length, check_selector_size};
use crate::state::limits::{
    DELIVERIES_MAX, DISPATCHES_MAX, DISPATCHES_SLACK, EXPIRY_MAX_MS, EXPIRY_MIN_MS, KEY_BYTES_MAX, MESSAGE_BYTES_MAX,
    SELECTOR_BYTES_MAX,
};
use crate::state::{Fleet, limit_reached};

/// Starts a restart, a push of the configuration or a custom message for one or more agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateDispatch {
    /// The action to perform.
    pub action: DispatchAction,
    /// The agents to address.
    pub target: Target,
    /// The capability bits that an agent needs.
    pub requires: u64,
    /// The time until the dispatch expires. It is clamped to between one second and seven days.
    pub expires_in_ms: u64,
}

impl Command for CreateDispatch {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Arc<Dispatch>;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Arc<Dispatch>, Rejection> {
        check_action(&self.action)?;
        fleet.check_target(self)?;
        fleet.check_capacity()?;
        fleet.retire_oldest_dispatches(cx);
        let meta = fleet.meta_mut();
        meta.dispatch = meta.dispatch.saturating_add(1);
        let id = DispatchId(meta.dispatch);
        let ttl_ms = self.expires_in_ms.clamp(EXPIRY_MIN_MS, EXPIRY_MAX_MS);
        let state = match &self.target {
            Target::Agent(_) => DispatchState::Active,
            Target::Bulk(bulk) if bulk.eligible == 0 => {
                DispatchState::Done { finished_at: cx.wall_time, finished_at_fleet: cx.fleet_time }
            }
            Target::Selector(_) | Target::Bulk(_) => DispatchState::Expanding { cursor: None },
        };
        let dispatch = Dispatch {
            id,
            team: cx.team.cloned(),
            action: self.action.clone(),
            target: self.target.clone(),
            requires: self.requires,
            created_at: cx.wall_time,
            created_by: Arc::clone(cx.actor),
            expires_at: cx.deadline_time + ttl_ms,
            expires_at_wall: cx.wall_time + ttl_ms,
            state,
            counts: Counts::default(),
        };
        cx.audit(AuditAction::DispatchCreate, &id, Json::Null, Json::from(&dispatch));
        if let Target::Agent(uid) = dispatch.target {
            cx.audit_subject(fleet.agent_subject(uid));
        }
        fleet.put_dispatch(cx, dispatch);
        if let Target::Agent(agent) = &self.target {
            fleet.put_delivery(cx, new_delivery(cx, id, *agent, DeliveryState::Queued));
        }
        let created = fleet.dispatches.get(&id).cloned();
        created.ok_or(Rejection::UnknownDispatch(id))
    }
}

impl Fleet {
    fn check_target(&self, proposal: &CreateDispatch) -> Result<(), Rejection> {
        let uid = match &proposal.target {
            Target::Agent(uid) => uid,
            Target::Selector(selector) => return check_selector_size(selector),
            Target::Bulk(bulk) => return check_bulk(bulk),
        };
        let agent = self.agent(*uid).ok_or(Rejection::UnknownAgent(*uid))?;
        if supports_action(agent, &proposal.action, proposal.requires) {
            Ok(())
        } else {
            Err(Rejection::LacksCapability)
        }
    }

    /// Checks the limits on dispatches and deliveries. They may be exceeded slightly as long as there are finished
    /// dispatches that can be removed.
    fn check_capacity(&self) -> Result<(), Rejection> {
        let has_finished = self.derived.finished.len() > 0;
        let dispatches = self.dispatches.len();
        let limit = DISPATCHES_MAX + if has_finished { DISPATCHES_SLACK } else { 0 };
        if dispatches >= limit {
            return Err(limit_reached("dispatches", DISPATCHES_MAX));
        }
        if self.deliveries.len() >= DELIVERIES_MAX && !has_finished {
            return Err(limit_reached("deliveries", DELIVERIES_MAX));
        }
        Ok(())
    }
}

/// Returns `true` if the agent has all capability bits in `requires`. For a custom message, the agent must also
/// support the message's custom capability.
#[must_use]
pub fn supports_action(agent: &AgentRecord, action: &DispatchAction, requires: u64) -> bool {
    let is_supported = match action {
        DispatchAction::Restart | DispatchAction::PushConfig => true,
        DispatchAction::CustomMessage { capability, .. } => agent.may_support_custom_capability(capability),
    };
    is_supported && agent.capabilities & requires == requires
}

fn check_bulk(bulk: &Bulk) -> Result<(), Rejection> {
    if bulk.progress != BulkProgress::default() {
        return Err(Rejection::CursorMoved);
    }
    match &bulk.selection {
        Selection::Selector(selector) => check_selector_size(selector),
        Selection::Agents => Ok(()),
        Selection::Filter { text, .. } => check_length(text, SELECTOR_BYTES_MAX, "filter"),
    }
}

fn check_action(action: &DispatchAction) -> Result<(), Rejection> {
    match action {
        DispatchAction::Restart | DispatchAction::PushConfig => Ok(()),
        DispatchAction::CustomMessage { capability, message_type, data } => {
            check_length(capability, KEY_BYTES_MAX, "capability")?;
            check_length(message_type, KEY_BYTES_MAX, "message type")?;
            if data.len() > MESSAGE_BYTES_MAX {
                return Err(Rejection::TooLarge("message".into()));
            }
            Ok(())
        }
    }
}

/// Creates a delivery that is pending, or has already failed.
pub(in crate::state) fn new_delivery(
    cx: &Context<'_>,
    dispatch: DispatchId,
    agent: InstanceUid,
    state: DeliveryState,
) -> Delivery {
    let finished = !state.is_pending();
    Delivery {
        dispatch,
        agent,
        state,
        queued_at: cx.wall_time,
        sent_at: None,
        sent_at_fleet_time: None,
        finished_at: finished.then_some(cx.wall_time),
        sent_by: None,
        sent_hash: None,
    }
}
