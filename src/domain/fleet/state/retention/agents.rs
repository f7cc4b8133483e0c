//! Removes agents that have been disconnected for long enough.

use ampora_ids::InstanceUid;

use super::super::Fleet;
use super::super::context::Context;
use super::super::limits::AGENTS_STEP;
use super::has_elapsed;
use crate::effect::Effect;
use crate::outcome::{Rejection, Removal};
use crate::records::{AgentRecord, ReleaseReason, Released};

impl Fleet {
    /// Removes those of `agents` that have been disconnected for at least `after_ms`. For an agent that satisfies
    /// [`is_bare`], `bare_after_ms` applies instead.
    pub(super) fn forget_agents(
        &mut self,
        cx: &mut Context<'_>,
        agents: &[InstanceUid],
        after_ms: u64,
        bare_after_ms: u64,
    ) -> Result<Removal, Rejection> {
        if agents.len() > AGENTS_STEP {
            return Err(Rejection::TooLarge("agents".into()));
        }
        let mut count = 0;
        for uid in agents {
            let Some(agent) = self.agents.get(uid).cloned() else {
                continue;
            };
            if self.session_valid(&agent) {
                continue;
            }
            if cx.rows_left() == 0 {
                return Ok(Removal { count, more: true });
            }
            let Some(released) = agent.released().filter(|_| agent.session.is_none()) else {
                // The owner died without releasing the session. The retention period starts now.
                self.mark_disconnected(cx, &agent);
                continue;
            };
            let retention_ms = if is_bare(&agent) { bare_after_ms } else { after_ms };
            if !has_elapsed(released.at, retention_ms, cx.fleet_time) {
                continue;
            }
            if !self.forget(cx, *uid) {
                return Ok(Removal { count, more: true });
            }
            count += 1;
        }
        Ok(Removal { count, more: false })
    }

    /// Marks an agent as disconnected at the current time. Used when its owner died without releasing the session.
    fn mark_disconnected(&mut self, cx: &mut Context<'_>, agent: &AgentRecord) {
        let mut agent = agent.clone();
        agent.session = None;
        agent.released = Some(Box::new(Released {
            reason: ReleaseReason::OwnerDied,
            at: cx.fleet_time,
            wall_time: cx.wall_time,
            last_sequence: None,
        }));
        let uid = agent.uid;
        self.put_agent(cx, agent);
        cx.effect(Effect::AgentChanged { uid, may_change_desired: false });
    }
}

/// Returns `true` if the agent has no server labels and never had a configuration. Removing such an agent loses nothing
/// that an operator has set up.
pub fn is_bare(agent: &AgentRecord) -> bool {
    agent.server_labels.is_empty() && never_configured(agent)
}

/// Returns `true` if the agent was never sent a configuration and never reported one.
pub(in crate::state) fn never_configured(agent: &AgentRecord) -> bool {
    let config = &agent.config;
    config.sent_hash.is_none() && config.reported_hash.is_none() && config.failed_hash.is_none()
}
