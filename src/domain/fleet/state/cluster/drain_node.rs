//! `DrainNode`: starts the shutdown of a node.

use ampora_ids::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::Liveness;
use crate::state::Fleet;
use crate::state::context::Context;

/// Starts the shutdown of a node. Its leases are released; its sessions stay until the node releases them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainNode {
    pub node: NodeId,
    /// The node's epoch. The proposal is rejected unless this epoch is live.
    pub epoch: Epoch,
}

impl Command for DrainNode {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// Starts the shutdown of a node. The node keeps its agent sessions until it releases them, and must renew its
    /// liveness lease until then.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { node, epoch } = *self;
        if fleet.live_node(node, epoch).is_none() {
            return Err(Rejection::Fenced(epoch));
        }
        if !fleet.is_draining(node) {
            let lease = fleet.liveness(node).map(|lease| **lease);
            let liveness = Liveness { draining: true, ..lease.unwrap_or(Liveness::UNSEEN) };
            fleet.put_liveness(cx, node, liveness);
            cx.effect(Effect::NodeChanged { node });
        }
        fleet.release_leases(cx, node);
        Ok(())
    }
}
