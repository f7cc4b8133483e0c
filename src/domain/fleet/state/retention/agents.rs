//! Removes agents that have been disconnected for long enough.

use std::sync::Arc;

use ampora_ids::InstanceUid;

use super::super::Fleet;
use super::super::context::Context;
use super::super::limits::AGENTS_STEP;
use super::{Retention, has_elapsed};
use crate::effect::Effect;
use crate::outcome::{Rejection, Removal};
use crate::records::{AgentRecord, ReleaseReason, Released, Rollout, forget_after_seconds};

impl Fleet {
    /// Returns how long a disconnected agent is kept: as long as its token or rule says, or else `bare_after_ms` if it
    /// has neither labels nor a configuration, or else `after_ms`.
    pub fn retention_ms(&self, agent: &AgentRecord, after_ms: u64, bare_after_ms: u64) -> u64 {
        let own_ms = if after_ms == Retention::MAKE_ROOM { None } else { self.own_retention_ms(agent) };
        let Some(own_ms) = own_ms else { return if is_bare(agent) { bare_after_ms } else { after_ms } };
        // The gates compare with the agents that left shortly before the rollout, so those agents must be kept while it
        // runs.
        if self.rollout_counting(agent, own_ms).is_some() { own_ms.max(after_ms) } else { own_ms }
    }

    /// Returns the rollout whose gates count a disconnected agent: the active one of its group, unless the agent had
    /// gone more than `past_ms` before its start.
    pub fn rollout_counting(&self, agent: &AgentRecord, past_ms: u64) -> Option<&Arc<Rollout>> {
        let rollout = self.open_rollout(&self.group_of(agent)?.name).filter(|rollout| rollout.is_active())?;
        agent.released().is_none_or(|gone| rollout.started_at_fleet <= gone.at + past_ms).then_some(rollout)
    }

    /// Returns the retention that an agent has from its token or rule.
    pub fn own_retention_ms(&self, agent: &AgentRecord) -> Option<u64> {
        forget_after_seconds(&agent.profile.server_labels).map(|seconds| seconds * 1000)
    }

    /// Removes those of `agents` that have been disconnected for their [retention](Self::retention_ms).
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
            let released = if agent.session.is_none() { agent.released() } else { None };
            let Some(released) = released else {
                // The owner died without releasing the session. The retention period starts now.
                self.mark_disconnected(cx, &agent);
                continue;
            };
            if !has_elapsed(released.at, self.retention_ms(&agent, after_ms, bare_after_ms), cx.fleet_time) {
                continue;
            }
            if !self.forget(cx, *uid) {
                return Ok(Removal { count, more: true });
            }
            let has_own_retention = after_ms != Retention::MAKE_ROOM && self.own_retention_ms(&agent).is_some();
            // Keep the access of an agent that left without a goodbye: it may still run, and would be locked out. Also
            // keep it if labels from operators or protection are stored for the uid: they would go to whoever takes the
            // uid next.
            if has_own_retention && agent.has_left() && self.forgotten.get(uid).is_none() && cx.rows_left() > 0 {
                self.drop_renewable_access(cx, *uid);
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
fn is_bare(agent: &AgentRecord) -> bool {
    agent.profile.server_labels.is_empty() && never_configured(agent)
}

/// Returns `true` if the agent was never sent a configuration and never reported one.
pub(in crate::state) fn never_configured(agent: &AgentRecord) -> bool {
    let config = &agent.config;
    config.sent_hash.is_none() && config.reported_hash.is_none() && config.failed_hash.is_none()
}
