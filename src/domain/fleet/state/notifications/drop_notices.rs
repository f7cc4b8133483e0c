//! `DropNotices`: removes the notices that have been delivered to all, or are too old.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::NOTICES_STEP;

/// Removes notices. A notice that is not [spent](Fleet::is_spent) stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropNotices {
    /// The sequence numbers of the notices, at most [`NOTICES_STEP`].
    pub notices: Vec<u64>,
}

impl Command for DropNotices {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.notices.len() > NOTICES_STEP {
            return Err(Rejection::TooLarge("notices to remove".into()));
        }
        for seq in &self.notices {
            if fleet.notices.get(seq).is_some_and(|notice| fleet.is_spent(notice, cx.fleet_time)) {
                fleet.drop_notice(cx, *seq);
            }
        }
        Ok(())
    }
}
