//! `LeaveNode`: completes the shutdown of a node.

use std::sync::Arc;

use ampora_ids::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::Fleet;
use crate::state::context::Context;

/// Completes the orderly shutdown of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaveNode {
    pub node: NodeId,
    /// The node's epoch. The proposal is rejected unless this epoch is live.
    pub epoch: Epoch,
}

impl Command for LeaveNode {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { node, epoch } = *self;
        let record = fleet.live_node(node, epoch).map(Arc::clone);
        let record = record.ok_or(Rejection::Fenced(epoch))?;
        fleet.mark_node_dead(cx, Arc::unwrap_or_clone(record));
        fleet.release_leases(cx, node);
        Ok(())
    }
}
