//! `LeaderStart`: starts a grace period after an election, so that nodes can find the new leader before any of them is
//! marked dead.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::Fleet;
use crate::state::context::Context;

/// Announces a new leader, and starts a grace period during which no node is marked dead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderStart {
    /// The length of the grace period in fleet time.
    pub grace_ms: u64,
}

impl Command for LeaderStart {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let grace_ms = self.grace_ms;
        let mut head = (*fleet.cluster_head).clone();
        head.floor = head.floor.max(cx.fleet_time + grace_ms);
        fleet.cluster_head.set(cx, head);
        Ok(())
    }
}
