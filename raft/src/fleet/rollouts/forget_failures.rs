//! `ForgetFailures`: clears the recorded failure of a version on agents at an operator's request, so that the version
//! is offered to them again.

use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::fleet::limits::FORGET_MAX;
use crate::ids::{ConfigHash, InstanceUid};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};

/// Allows a version to be offered again to agents on which it failed. Proposed by the system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetFailures {
    /// The version.
    pub hash: ConfigHash,
    /// The agents, at most [`crate::fleet::limits::FORGET_MAX`].
    pub agents: Vec<InstanceUid>,
}

impl Command for ForgetFailures {
    const PROPOSER: ProposerKind = ProposerKind::System;
    const LEVEL: u16 = 1;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.agents.len() > FORGET_MAX {
            return Err(Rejection::TooLarge("agents".into()));
        }
        for uid in &self.agents {
            let stored = fleet.agents.get(uid);
            let Some(stored) = stored.filter(|stored| stored.config.failed_hash == Some(self.hash)) else {
                continue;
            };
            let mut agent = (**stored).clone();
            agent.config.failed_hash = None;
            agent.config.error = "".into();
            fleet.put_agent(cx, agent);
            cx.effect(Effect::AgentChanged { uid: *uid, may_change_group: false });
            cx.effect(Effect::FailureForgotten { uid: *uid, hash: self.hash });
        }
        Ok(())
    }
}
