//! `RegisterNode`: registers a starting node and gives it a new epoch, a number that grows with each registration.
//!
//! The rows of the node's agents do not change. The node's earlier sessions become invalid because they carry an older
//! epoch. Later Raft log entries finish the deliveries that the node sent in those sessions.

use std::sync::Arc;

use ampora_ids::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::{Registration, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Node, NoticeKind, Subject};
use crate::state::Fleet;
use crate::state::audit::{AuditedChange, Json};
use crate::state::context::{Context, check_length};
use crate::state::limits::{NODES_MAX, TEXT_BYTES_MAX};

/// Registers a starting node. It gets a new epoch, and all sessions of its older epochs become void.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterNode {
    pub node: NodeId,
    /// The display name.
    pub name: Arc<str>,
    /// The version of the program.
    pub version: Arc<str>,
    /// The address for agents.
    pub opamp_address: Arc<str>,
    /// The address for operators.
    pub admin_address: Arc<str>,
}

impl Command for RegisterNode {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = Registration;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Registration, Rejection> {
        for text in [&self.name, &self.version, &self.opamp_address, &self.admin_address] {
            check_length(text, TEXT_BYTES_MAX, "text of a node")?;
        }
        if fleet.is_removed(self.node) {
            return Err(Rejection::UnknownNode(self.node));
        }
        let last_epoch = fleet.nodes.get(&self.node).map(|node| node.epoch);
        if last_epoch.is_none() && fleet.nodes.len() >= NODES_MAX {
            return Err(crate::state::limit_reached("nodes", NODES_MAX));
        }
        // A node that was draining shut down in an orderly way, so it does not count as lost.
        let liveness = fleet.liveness(self.node);
        let was_lost = liveness.is_some_and(|lease| lease.lost_at.is_some() && !lease.draining);
        let epoch = Epoch(last_epoch.unwrap_or_default().0.saturating_add(1));
        let node = Node {
            id: self.node,
            name: Arc::clone(&self.name),
            epoch,
            live: true,
            batch: 0,
            version: Arc::clone(&self.version),
            opamp_address: Arc::clone(&self.opamp_address),
            admin_address: Arc::clone(&self.admin_address),
            registered_at: cx.wall_time,
        };
        fleet.put_node(cx, node);
        fleet.renew_liveness(cx, self.node);
        fleet.end_leases_after_failure(cx, self.node);
        cx.effect(Effect::NodeChanged { node: self.node });
        if was_lost {
            let after = Json::object([("node", Json::from(self.node.0))]);
            fleet.record_event(cx, "cluster", AuditedChange::event(AuditAction::NodeUp, &self.name, after));
            fleet.announce(
                cx,
                NoticeKind::NodeUp,
                None,
                None,
                Subject::Node { id: self.node, name: Arc::clone(&self.name) },
            );
        }
        Ok(Registration { epoch })
    }
}
