//! Makes a node the owner of an agent's session.
//!
//! Each session has a fence, a number that grows with every claim. To take over a session from another node, the claim
//! must contain that session's current fence. As a result, the latest connection wins and a delayed claim for a closed
//! connection fails.

use std::sync::Arc;

use ampora_ids::{Fence, InstanceUid};
use ampora_time::WallTime;

use super::Owner;
use super::report::{apply_update, is_within_limits};
use crate::effect::Effect;
use crate::outcome::OpOutcome;
use crate::records::{AgentRecord, AgentUpdate, SessionRecord, Transport};
use crate::state::Fleet;
use crate::state::context::Context;

impl Fleet {
    /// Grants `owner` a new session for the agent, and creates the agent's record if there is none.
    ///
    /// `first_report` is applied only if the agent has no description yet.
    pub(super) fn claim(
        &mut self,
        cx: &mut Context<'_>,
        owner: Owner,
        uid: InstanceUid,
        expected_fence: Option<Fence>,
        transport: Transport,
        first_report: Option<&AgentUpdate>,
    ) -> OpOutcome {
        let stored = self.agents.get(&uid).cloned();
        let created = stored.is_none();
        let mut last_sequence = None;
        match &stored {
            None if self.agents.len() >= owner.agents_max as usize => {
                return OpOutcome::AgentLimit;
            }
            None => {}
            Some(agent) => {
                if let Some(current) = self.valid_session(agent) {
                    if !owner.owns(agent) && expected_fence != Some(current.fence) {
                        return OpOutcome::Conflict(current);
                    }
                    cx.effect(Effect::SessionMoved { uid, from: current.node, fence: current.fence });
                } else if agent.session.is_none() {
                    last_sequence = agent.released().and_then(|released| released.last_sequence);
                }
            }
        }
        let fence = self.next_fence();
        let mut agent =
            stored.map_or_else(|| self.new_record(uid, owner.node, cx.fleet_time, cx.wall_time), Arc::unwrap_or_clone);
        self.update_health_clock(cx.fleet_time, &mut agent, true);
        self.note_return(cx.fleet_time, &mut agent);
        agent.session = Some(SessionRecord { node: owner.node, epoch: owner.epoch, fence, transport });
        agent.released = None;
        let first_report = if agent.is_described() { None } else { first_report };
        let updated = first_report.and_then(|report| Some((report, with_report(&agent, owner, report, cx.wall_time)?)));
        if let Some((report, mut updated)) = updated {
            self.update_rollout_state(cx.fleet_time, &agent, report, &mut updated);
            self.put_agent_and_update_rollout(cx, &agent, updated);
        } else {
            self.put_agent(cx, agent);
            cx.effect(Effect::AgentChanged { uid, may_change_desired: created });
        }
        OpOutcome::Granted { fence, last_sequence, created }
    }

    /// Allocates a fence that is higher than all earlier ones.
    pub(in crate::state) fn next_fence(&mut self) -> Fence {
        let meta = self.meta_mut();
        meta.fence = meta.fence.saturating_add(1);
        Fence(meta.fence)
    }
}

/// Returns a copy of the record with the first report applied. Returns `None` if the record would be too large; the
/// session is then granted without the report.
fn with_report(
    agent: &AgentRecord,
    owner: Owner,
    first_report: &AgentUpdate,
    wall_time: WallTime,
) -> Option<AgentRecord> {
    let mut updated = agent.clone();
    apply_update(&mut updated, first_report, wall_time);
    updated.body_node = owner.node;
    updated.last_change = wall_time;
    is_within_limits(&updated).then_some(updated)
}
