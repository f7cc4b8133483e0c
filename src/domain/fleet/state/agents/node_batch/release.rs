//! Ends a node's ownership of an agent's session.
//!
//! Only the owner can release a session. It must pass the fence (the number that it received for its claim), so that a
//! delayed release cannot end a newer session.

use ampora_ids::{Fence, InstanceUid};

use super::Owner;
use crate::effect::Effect;
use crate::outcome::OpOutcome;
use crate::records::{ReleaseReason, Released};
use crate::state::Fleet;
use crate::state::context::Context;

impl Fleet {
    pub(super) fn release_session(
        &mut self,
        cx: &mut Context<'_>,
        owner: Owner,
        uid: InstanceUid,
        fence: Fence,
        reason: ReleaseReason,
        last_sequence: Option<u64>,
    ) -> OpOutcome {
        let Some(agent) = self.agents.get(&uid) else {
            return OpOutcome::NotOwner;
        };
        let current_fence = agent.session.map(|session| session.fence);
        if !owner.owns(agent) || current_fence != Some(fence) {
            return OpOutcome::NotOwner;
        }
        let mut agent = (**agent).clone();
        self.update_health_clock(cx.fleet_time, &mut agent, false);
        if reason == ReleaseReason::Goodbye {
            Self::reset_episodes_after_clean_stop(&mut agent);
        }
        agent.session = None;
        agent.released = Some(Box::new(Released { reason, at: cx.fleet_time, wall_time: cx.wall_time, last_sequence }));
        self.put_agent(cx, agent);
        cx.effect(Effect::AgentChanged { uid, may_change_desired: false });
        OpOutcome::Done
    }
}
