//! `ForgetFailures`: clears the recorded failure of a version on agents at an operator's request, so that the version
//! is offered to them again.

use super::Fleet;
use super::context::Context;
use super::limits::FORGET_MAX;
use crate::effect::Effect;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::ForgetFailures;

impl Fleet {
    pub(super) fn forget_failures(
        &mut self,
        cx: &mut Context<'_>,
        request: &ForgetFailures,
    ) -> Result<Outcome, Rejection> {
        if request.agents.len() > FORGET_MAX {
            return Err(Rejection::TooLarge("agents".into()));
        }
        for uid in &request.agents {
            let stored = self.agents.get(uid);
            let Some(stored) =
                stored.filter(|stored| stored.config.failed_hash == Some(request.hash))
            else {
                continue;
            };
            let mut agent = (**stored).clone();
            agent.config.failed_hash = None;
            agent.config.error = "".into();
            self.put_agent(cx, agent);
            cx.effect(Effect::AgentChanged {
                uid: *uid,
                may_change_group: false,
            });
            cx.effect(Effect::FailureForgotten {
                uid: *uid,
                hash: request.hash,
            });
        }
        Ok(Outcome::Done)
    }
}
