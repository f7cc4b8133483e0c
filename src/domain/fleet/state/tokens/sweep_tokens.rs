//! `SweepTokens`: removes expired API tokens, and the enrollments of revoked enrollment tokens.

use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::context::Context;
use crate::state::limits::SWEEP_STEP;
use crate::state::{Fleet, first};

/// The number of rows that change when one token is removed: the token and its browser sessions.
const TOKEN_ROWS: usize = 2;

/// Removes expired tokens, and the enrollments of revoked enrollment tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepTokens {
    /// The maximum number of tokens to remove, and of enrollments; at most 128.
    pub limit: u16,
}

impl Command for SweepTokens {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// Removes up to `limit` expired API tokens, and up to `limit` enrollments of revoked enrollment tokens.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let limit = usize::from(self.limit).min(SWEEP_STEP);
        let now = fleet.trusted_deadline_time(cx.fleet_time);
        for _ in 0..limit {
            let due = first(&fleet.derived.token_expiry).filter(|(at, _)| *at <= now);
            let token = due.and_then(|(_, id)| fleet.tokens.get(&id).cloned());
            let Some(token) = token else { break };
            if cx.rows_left() < TOKEN_ROWS {
                break;
            }
            fleet.remove_token(cx, &token);
        }
        fleet.sweep_orphans(cx, limit);
        Ok(())
    }
}

impl Fleet {
    /// Returns `true` if a sweep at this fleet time would remove something.
    pub fn has_tokens_to_sweep(&self, fleet_time: FleetTime) -> bool {
        let now = self.trusted_deadline_time(fleet_time);
        first(&self.derived.token_expiry).is_some_and(|(at, _)| at <= now) || self.has_orphans()
    }
}
