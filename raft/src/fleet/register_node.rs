//! `RegisterNode`: registers a starting node and gives it a new epoch, a number that grows with each registration.
//!
//! The rows of the node's agents do not change. The node's earlier sessions become invalid because they carry an older
//! epoch. Later log entries finish the deliveries that the node sent in those sessions.

use std::sync::Arc;

use super::Fleet;
use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{NODES_MAX, TEXT_BYTES_MAX};
use crate::effect::Effect;
use crate::ids::Epoch;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::RegisterNode;
use crate::records::Node;

impl Fleet {
    pub(super) fn register_node(
        &mut self,
        cx: &mut Context<'_>,
        proposal: &RegisterNode,
    ) -> Result<Outcome, Rejection> {
        for text in [
            &proposal.name,
            &proposal.version,
            &proposal.opamp_address,
            &proposal.admin_address,
        ] {
            check_length(text, TEXT_BYTES_MAX, "text of a node")?;
        }
        if self.is_removed(proposal.node) {
            return Err(Rejection::UnknownNode(proposal.node));
        }
        let last_epoch = self.nodes.get(&proposal.node).map(|node| node.epoch);
        if last_epoch.is_none() && self.nodes.len() >= NODES_MAX {
            return Err(super::limit_reached("nodes", NODES_MAX));
        }
        // A node that was draining shut down in an orderly way, so it does not count as lost.
        let liveness = self.liveness(proposal.node);
        let was_lost = liveness.is_some_and(|lease| lease.lost_ms.is_some() && !lease.draining);
        let epoch = Epoch(last_epoch.unwrap_or_default().0.saturating_add(1));
        let node = Node {
            id: proposal.node,
            name: Arc::clone(&proposal.name),
            epoch,
            live: true,
            batch: 0,
            version: Arc::clone(&proposal.version),
            opamp_address: Arc::clone(&proposal.opamp_address),
            admin_address: Arc::clone(&proposal.admin_address),
            registered_ms: cx.wall_ms,
        };
        self.put_node(cx, node);
        self.renew_liveness(cx, proposal.node);
        self.end_leases_after_failure(cx, proposal.node);
        cx.effect(Effect::NodeChanged {
            node: proposal.node,
        });
        if was_lost {
            let after = Json::object([("node", Json::from(proposal.node.0))]);
            self.record_event(cx, "cluster", ("node.up", &proposal.name), after);
        }
        Ok(Outcome::Registered { epoch })
    }
}
