//! `PutRolloutRules`: stores the settings for rollouts. They are replicated because every node needs the same
//! settings to count failures when it applies an entry.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::RolloutRules;
use crate::state::Fleet;
use crate::state::context::Context;

/// Sets when a rollout counts as failed. A node proposes it at startup if its settings differ from the stored ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRolloutRules {
    pub rules: RolloutRules,
}

impl Command for PutRolloutRules {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        fleet.rollout_rules.set(cx, self.rules);
        Ok(())
    }
}
