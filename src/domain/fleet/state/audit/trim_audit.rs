//! `TrimAudit`: removes the oldest audit records, in steps. The rest of the chain does not change.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::AUDIT_TRIM_MAX;

/// Drops the oldest audit records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimAudit {
    /// The oldest record that the proposer read. If it changed, another proposal removed records first.
    pub first: u64,
    /// The number of records, at most [`crate::state::limits::AUDIT_TRIM_MAX`].
    pub count: u16,
}

impl Command for TrimAudit {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// Removes `count` records, starting with `first`. Does nothing if they have already been removed.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { first, count } = *self;
        let mut head = (*fleet.audit_head).clone();
        if head.last == 0 || head.first != first {
            return Ok(());
        }
        let stored_count = (head.last + 1).saturating_sub(first);
        let count = u64::from(count.min(AUDIT_TRIM_MAX)).min(stored_count);
        if count == 0 {
            return Ok(());
        }
        for seq in first..first + count {
            fleet.audit_records.remove(cx, seq);
        }
        head.first += count;
        fleet.audit_head.set(cx, head);
        Ok(())
    }
}
