//! `PutRolloutRules`: stores the settings for rollouts. They are replicated because every node needs the same
//! settings to count failures when it applies an entry.

use super::Fleet;
use super::context::Context;
use crate::outcome::Outcome;
use crate::records::RolloutRules;

impl Fleet {
    pub(super) fn put_rollout_rules(
        &mut self,
        cx: &mut Context<'_>,
        rules: RolloutRules,
    ) -> Outcome {
        if self.rollout_rules != Some(rules) {
            self.store_rollout_rules(cx, rules);
        }
        Outcome::Done
    }
}
