//! `PutRolloutRules`: stores the settings for rollouts. They are replicated because every node needs the same
//! settings to count failures when it applies an entry.

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::fleet::sizes::NUMBER;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::RolloutRules;

/// Sets when a rollout counts as failed. A node proposes it at startup if its settings differ from the stored ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRolloutRules {
    /// The rules.
    pub rules: RolloutRules,
}

impl Command for PutRolloutRules {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::System
    }

    fn level(&self) -> u16 {
        1
    }

    fn size(&self) -> usize {
        2 * NUMBER
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        fleet.rollout_rules.set(cx, self.rules);
        Ok(Outcome::Done)
    }
}
