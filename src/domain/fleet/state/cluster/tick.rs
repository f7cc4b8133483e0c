//! `Tick`: updates the liveness of all nodes in one entry, however many agents they own.
//!
//! An entry may change only a limited number of rows. If the limit is reached before all expired nodes are marked
//! dead, the next tick marks the rest. Renewals are applied first, so the row limit never postpones one.

use std::sync::Arc;

use ampora_ids::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::{Rejection, TickResult};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Liveness, NoticeKind, Subject};
use crate::state::Fleet;
use crate::state::audit::{AuditedChange, Json};
use crate::state::context::Context;
use crate::state::limits::{AUDIT_ROWS, NOTICE_ROWS, RENEWALS_MAX};

/// The number of rows that change when a node is marked dead: the node, its liveness, an audit record and a notice.
/// Each named lease of the node adds one more.
const ROWS_PER_DEAD_NODE: usize = 2 + AUDIT_ROWS + NOTICE_ROWS;

/// Renews liveness leases, then marks the nodes whose lease has expired as dead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tick {
    /// The duration of the renewed leases.
    pub ttl_ms: u64,
    /// The nodes and epochs to renew, at most [`crate::state::limits::RENEWALS_MAX`].
    pub renewals: Vec<(NodeId, Epoch)>,
}

impl Command for Tick {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = TickResult;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<TickResult, Rejection> {
        let Self { ttl_ms, ref renewals } = *self;
        if renewals.len() > RENEWALS_MAX {
            return Err(Rejection::TooLarge("renewals of a tick".into()));
        }
        let mut fenced = Vec::new();
        for (node, epoch) in renewals {
            if fleet.live_node(*node, *epoch).is_some() {
                fleet.renew(cx, *node, ttl_ms);
            } else if !fenced.contains(node) {
                fenced.push(*node);
            }
        }
        fleet.create_missing_leases(cx, ttl_ms);
        // No node is marked dead during the grace period after an election.
        if cx.fleet_time >= fleet.cluster_head.floor {
            fleet.mark_expired_nodes_dead(cx);
        }
        Ok(TickResult { fenced })
    }
}

impl Fleet {
    /// Renews a node's lease. The expiry never moves earlier, even if a new leader uses a shorter TTL.
    fn renew(&mut self, cx: &mut Context<'_>, node: NodeId, ttl_ms: u64) {
        let lease = self.liveness(node).filter(|lease| lease.ttl_ms > 0);
        let until = cx.fleet_time + ttl_ms;
        let liveness = Liveness {
            ttl_ms,
            expires_at: lease.map_or(until, |lease| lease.expires_at.max(until)),
            draining: self.is_draining(node),
            lost_at: None,
        };
        self.put_liveness(cx, node, liveness);
    }

    /// Creates liveness leases for live nodes without one. Such a node has just registered, or has been the only node
    /// of the cluster.
    fn create_missing_leases(&mut self, cx: &mut Context<'_>, ttl_ms: u64) {
        let lacks_lease = |node: &&NodeId| {
            let lease = self.liveness(**node);
            lease.is_none_or(|lease| lease.ttl_ms == 0)
        };
        let live = self.nodes.iter().filter(|(_, node)| node.live);
        let without_lease: Vec<NodeId> =
            live.map(|(id, _)| id).filter(lacks_lease).take(cx.rows_left()).copied().collect();
        for node in without_lease {
            self.renew(cx, node, ttl_ms);
        }
    }

    fn mark_expired_nodes_dead(&mut self, cx: &mut Context<'_>) {
        let expired = self.liveness.iter().filter(|(_, lease)| lease.ttl_ms > 0 && lease.expires_at <= cx.fleet_time);
        let expired: Vec<NodeId> = expired.map(|(node, _)| *node).collect();
        for id in expired {
            let live = self.nodes.get(&id).filter(|node| node.live);
            let Some(node) = live.map(Arc::clone) else {
                continue;
            };
            if cx.rows_left() < ROWS_PER_DEAD_NODE + self.leases_of(id).len() {
                return;
            }
            let name = Arc::clone(&node.name);
            self.mark_node_dead(cx, Arc::unwrap_or_clone(node));
            self.end_leases_after_failure(cx, id);
            let after = Json::object([("node", Json::from(id.0))]);
            self.record_event(cx, "cluster", AuditedChange::event(AuditAction::NodeDown, &name, after));
            self.announce(cx, NoticeKind::NodeDown, None, None, Subject::Node { id, name });
        }
    }

    /// Ends the epoch of a node. All its sessions become void.
    pub(in crate::state) fn mark_node_dead(&mut self, cx: &mut Context<'_>, mut node: crate::records::Node) {
        let id = node.id;
        node.live = false;
        self.put_node(cx, node);
        let lease = self.liveness(id).map(|lease| **lease);
        let liveness = Liveness { lost_at: Some(cx.fleet_time), ..lease.unwrap_or(Liveness::UNSEEN) };
        self.put_liveness(cx, id, liveness);
        cx.effect(Effect::NodeChanged { node: id });
    }
}
