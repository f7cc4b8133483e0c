//! Creates a new cluster from a backup, or from the state of one surviving member of a cluster.
//!
//! It is unknown what the old cluster did after the backup. Therefore:
//!
//! - The fleet gets a new lineage (the random identifier of its Raft log).
//! - Fences and epochs (counters that invalidate earlier owners) skip all values that the old cluster may have used.
//! - All sessions become invalid, and every agent is asked for its full state.
//! - Queued deliveries that must not reach an agent twice, such as restarts, are marked as failed.
//! - Open rollouts are paused, and agents that have moved on to another configuration keep it.
//! - Open change requests are outdated, because they may have been rejected since.
//! - Invitations are removed, and so are the rows of the tables that are declared with `on_restore: clear`.

use std::sync::Arc;

use ampora_ids::{DispatchId, Epoch, InstanceUid, NodeId};
use ampora_time::{FleetTime, WallTime};

use crate::outcome::Outcome;
use crate::proposal::{Entry, Initialize, Origin, Proposal};
use crate::records::{
    AuditAction, ClusterHead, DeliveryError, DeliveryState, DispatchAction, DispatchState, ReleaseReason, Released,
};
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::dispatches::mark_deliveries::finished;
use crate::state::{Applied, Fleet};

/// The amount that a restore adds to fences, epochs and the next node id. It exceeds the number of values that the
/// old cluster can have assigned since the backup.
pub const RESTORE_OFFSET: u64 = 1 << 32;

/// The parameters of a restore.
#[derive(Clone, Debug)]
pub struct Restore {
    /// The new lineage, chosen at random.
    pub lineage: u128,
    /// The log index of the backup.
    pub index: u64,
    /// The current wall time, for display.
    pub wall_time: WallTime,
    /// Wall time of the backup. The agents' sessions are assumed to have ended then.
    pub backup_at: WallTime,
    /// The only node of the new cluster. The API tokens that other nodes created for themselves are removed.
    pub node: NodeId,
    /// The name of the backup, for the audit record.
    pub source: Arc<str>,
}

impl Fleet {
    /// Turns the fleet of a backup into the initial state of a new cluster.
    ///
    /// The result contains the audit record of the restore.
    pub fn restore(&mut self, restore: &Restore) -> Applied {
        self.start_new_cluster(restore, "restore", AuditAction::ClusterRestore, Self::reset_tables)
    }

    /// Like [`Fleet::restore`], for the fleet of a member that has lost its quorum.
    ///
    /// The node keeps its key and address. All other members count as removed, so that the surviving node can instruct
    /// them to stop if they reconnect.
    pub fn recover(&mut self, restore: &Restore) -> Applied {
        self.start_new_cluster(restore, "recovery", AuditAction::ClusterRecover, |fleet, cx| {
            let members = fleet.peers().map(|peer| peer.id);
            let others: Vec<NodeId> = members.filter(|id| *id != restore.node).collect();
            for node in others {
                fleet.retire_node(cx, node);
            }
            fleet.member_notes.remove(cx, &restore.node);
            let kept_tables = (fleet.peers.clone(), fleet.member_notes.clone());
            fleet.reset_tables(cx);
            (fleet.peers, fleet.member_notes) = kept_tables;
        })
    }

    /// Returns `true` if the fleet has ever been restored or recovered, which its fences show.
    pub fn is_restored(&self) -> bool {
        self.meta.fence >= RESTORE_OFFSET
    }

    fn start_new_cluster(
        &mut self,
        restore: &Restore,
        actor: &str,
        action: AuditAction,
        reset: impl FnOnce(&mut Self, &mut Context<'_>),
    ) -> Applied {
        let entry = Entry {
            fleet_time: self.meta.fleet_time,
            wall_time: restore.wall_time,
            origin: Origin { actor: actor.into(), request_id: "".into(), idempotency: None, team: None, trace: None },
            proposal: Proposal::Initialize(Initialize {
                lineage: restore.lineage,
                hash_key: self.meta.hash_key,
                feature_level: self.meta.feature_level,
            }),
        };
        let no_address: Arc<str> = "".into();
        let deadline_time = self.deadline_time(entry.fleet_time, entry.wall_time);
        let mut cx = Context::new(restore.index, entry.fleet_time, deadline_time, &entry);
        cx.by_operator(&no_address);
        let to_json = |lineage: u128| Json::text(format_args!("{lineage:032x}"));
        let before = Json::object([("cluster_id", to_json(self.meta.lineage))]);
        let after = Json::object([("cluster_id", to_json(restore.lineage))]);
        self.start_lineage(restore.lineage);
        self.end_node_epochs(&mut cx);
        reset(self, &mut cx);
        self.remove_other_node_tokens(&mut cx, restore.node);
        self.end_invitations(&mut cx);
        self.close_lapsed_requests(&mut cx);
        self.end_agent_sessions(&mut cx, restore.backup_at);
        self.end_uncertain_deliveries(&mut cx);
        self.hold_after_restore(&mut cx);
        cx.audit(action, &restore.source, before, after);
        self.append_audit_record(&mut cx);
        cx.finish(Outcome::Done)
    }

    fn start_lineage(&mut self, lineage: u128) {
        let meta = self.meta_mut();
        meta.lineage = lineage;
        meta.fence = meta.fence.saturating_add(RESTORE_OFFSET);
    }

    fn end_node_epochs(&mut self, cx: &mut Context<'_>) {
        let nodes: Vec<_> = self.nodes().cloned().collect();
        for node in nodes {
            let mut node = Arc::unwrap_or_clone(node);
            node.epoch = Epoch(node.epoch.0.saturating_add(RESTORE_OFFSET));
            node.live = false;
            node.batch = 0;
            self.put_node(cx, node);
        }
    }

    /// Clears the tables that belong to the old cluster. The ids of future nodes are higher than any that the old
    /// cluster can have assigned, unless the backup is of a standalone node without rows about membership.
    fn reset_tables(&mut self, cx: &mut Context<'_>) {
        let lengths =
            [self.liveness.len(), self.leases.len(), self.peers.len(), self.join_tokens.len(), self.member_notes.len()];
        if lengths != [0; 5] || !self.cluster_head.is_default() || !self.log_progress.is_default() {
            let next_node = self.next_node_id().saturating_add(RESTORE_OFFSET);
            self.cluster_head
                .set(cx, ClusterHead { next_node, floor: FleetTime::ZERO, ..(*self.cluster_head).clone() });
        }
        self.clear_for_restore(cx);
    }

    /// Ends all sessions and clears the sequence numbers, because the agents may have sent further messages to the old
    /// cluster after the backup.
    fn end_agent_sessions(&mut self, cx: &mut Context<'_>, backup_at: WallTime) {
        let uids: Vec<InstanceUid> = self.agent_records(None).map(|agent| agent.uid).collect();
        for uid in uids {
            let Some(agent) = self.agent_record(uid) else {
                continue;
            };
            let mut agent = (**agent).clone();
            let owner_died = Released {
                reason: ReleaseReason::OwnerDied,
                at: cx.fleet_time,
                wall_time: backup_at,
                last_sequence: None,
            };
            if agent.session.take().is_some() {
                agent.released = Some(Box::new(owner_died));
            } else if let Some(released) = &mut agent.released {
                released.last_sequence = None;
            }
            self.update_health_clock(cx.fleet_time, &mut agent, false);
            if agent.reports_status() {
                Arc::make_mut(&mut agent.rollout_history).is_unverified = true;
            } else if agent.config.sent_hash.is_some() {
                Arc::make_mut(&mut agent.rollout_history).has_unknown_files = true;
            }
            self.put_agent(cx, agent);
        }
    }

    /// Ends queued restarts and custom messages, because they may have reached their agents since the backup.
    fn end_uncertain_deliveries(&mut self, cx: &mut Context<'_>) {
        let is_at_most_once = |action: &DispatchAction| match action {
            DispatchAction::Restart | DispatchAction::CustomMessage { .. } => true,
            DispatchAction::PushConfig => false,
        };
        let dispatches: Vec<(DispatchId, bool)> = self
            .dispatches(None)
            .filter(|dispatch| is_at_most_once(&dispatch.action))
            .map(|dispatch| {
                let is_expanding = matches!(dispatch.state, DispatchState::Expanding { .. });
                (dispatch.id, is_expanding)
            })
            .collect();
        for (id, is_expanding) in dispatches {
            let queued: Vec<_> = self.queued_agents(id).collect();
            for uid in queued {
                if let Some(delivery) = self.delivery(id, uid) {
                    let unknown = DeliveryState::Failed(DeliveryError::OutcomeUnknown);
                    let failed = finished(delivery, cx, unknown);
                    self.put_delivery(cx, failed);
                }
            }
            if is_expanding {
                self.change_dispatch(cx, id, |dispatch| dispatch.state = DispatchState::Active);
            }
        }
    }
}
