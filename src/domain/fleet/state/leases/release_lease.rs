//! `ReleaseLease`: releases a named lease, so that another node can acquire it.

use std::sync::Arc;

use ampora_ids::Fence;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::Fleet;
use crate::state::context::Context;

/// Releases a named lease that is still held under this fence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseLease {
    pub name: Arc<str>,
    pub fence: Fence,
}

impl Command for ReleaseLease {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// Releases a lease. Does nothing if the lease is no longer held with this fence.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { ref name, fence } = *self;
        if fleet.holds(name, fence) {
            fleet.remove_lease(cx, name);
        }
        Ok(())
    }
}
