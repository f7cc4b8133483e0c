//! Checks the invariants of nodes, leases and peers that must hold after every log entry.

use ampora_time::FleetTime;

use super::super::*;
use crate::effect::Effect;
use crate::proposal::{AcquireLease, DrainNode, LeaveNode, PutPeer, RedeemJoinToken, ReleaseLease, Tick, UnderLease};
use crate::records::Lease;

pub(super) fn check(before: &Fleet, after: &Fleet, applied: &Applied) {
    check_nodes(before, after, applied);
    check_leases(before, after, applied);
    let peers = |fleet: &Fleet| fleet.peers().cloned().collect::<Vec<_>>();
    if peers(before) != peers(after) {
        assert!(applied.effects.contains(&Effect::PeersChanged));
    }
    for token in after.join_tokens() {
        assert!(token.redeemed.len() <= token.max_uses as usize);
        let old = before.join_tokens().find(|old| old.id == token.id);
        let old_uses = old.map_or(0, |old| old.redeemed.len());
        assert!(token.redeemed.len() <= old_uses + 1, "one join per entry");
    }
    for id in &before.cluster_head().removed {
        assert!(after.is_removed(*id), "the id of node {id} was reused");
    }
    for (id, _) in after.removed_peers() {
        assert!(after.is_removed(id), "node {id} still exists");
    }
    assert!(after.demoted_nodes().all(|id| !after.is_removed(id)));
    assert!(after.removed_peers().count() <= after.cluster_head().removed.len());
    assert!(after.meta().feature_level >= before.meta().feature_level);
    assert!(after.next_node_id() >= before.next_node_id());
}

fn check_nodes(before: &Fleet, after: &Fleet, applied: &Applied) {
    for node in after.nodes() {
        let liveness = after.liveness(node.id);
        if let Some(lease) = liveness {
            assert_eq!(lease.lost_at.is_none(), node.live, "{node:?} {lease:?}");
            assert!(node.live || lease.lost_at <= Some(after.meta().fleet_time));
        }
        let old = before.node(node.id);
        if old.map(|old| (old.live, old.epoch)) != Some((node.live, node.epoch)) {
            let effect = Effect::NodeChanged { node: node.id };
            assert!(applied.effects.contains(&effect), "no effect reports {node:?}");
            assert!(old.is_none_or(|old| old.epoch <= node.epoch));
        }
    }
    let nodes = after.nodes().map(|node| node.id);
    let nodes: std::collections::BTreeSet<_> = nodes.collect();
    let leased_nodes = after.liveness.iter().map(|(id, _)| *id);
    assert!(leased_nodes.into_iter().all(|id| nodes.contains(&id)));
}

fn check_leases(before: &Fleet, after: &Fleet, applied: &Applied) {
    let has_effect = |name: &Arc<str>| {
        let effect = Effect::LeaseChanged { name: name.clone() };
        applied.effects.contains(&effect)
    };
    for lease in after.leases() {
        // `not_before` is the end of the lock delay, which is set only when the holder has failed.
        assert_eq!(lease.not_before == FleetTime::ZERO, after.is_lease_held(lease));
        assert!(lease.fence.0 <= after.meta().fence);
        let old = before.lease(&lease.name);
        assert!(old == Some(lease) || has_effect(&lease.name));
        let Some(old) = old.filter(|old| old.fence != lease.fence) else {
            continue;
        };
        assert!(lease.fence.0 > before.meta().fence, "a new holder should get a new fence");
        assert_valid_takeover(before, after, old, lease);
    }
    for lease in before.leases() {
        assert!(after.lease(&lease.name).is_some() || has_effect(&lease.name));
    }
}

/// A live node never loses a lease to another node. After a failure, others wait for the lock delay.
fn assert_valid_takeover(before: &Fleet, after: &Fleet, old: &Lease, new: &Lease) {
    assert!(!before.is_lease_held(old), "{new:?} took {old:?}");
    let waited = old.not_before <= after.meta().fleet_time;
    assert!(waited || old.node == new.node, "{new:?} took {old:?} early");
}

/// Makes a random proposal refer to existing objects.
pub(super) fn aim(proposal: &mut Proposal, fleet: &Fleet) {
    let epoch_of = |node: &NodeId| fleet.node(*node).map(|node| node.epoch);
    let held = fleet.leases().find(|lease| fleet.is_lease_held(lease));
    if let Proposal::DrainNode(DrainNode { node, epoch })
    | Proposal::LeaveNode(LeaveNode { node, epoch })
    | Proposal::AcquireLease(AcquireLease { node, epoch, .. }) = proposal
    {
        *epoch = epoch_of(node).unwrap_or(*epoch);
    }
    if let Proposal::Tick(Tick { renewals, .. }) = proposal {
        for (node, epoch) in renewals.iter_mut().skip(1) {
            *epoch = epoch_of(node).unwrap_or(*epoch);
        }
    }
    if let Some(held) = held
        && let Proposal::ReleaseLease(ReleaseLease { name, fence })
        | Proposal::UnderLease(UnderLease { name, fence, .. }) = proposal
    {
        (*name, *fence) = (held.name.clone(), held.fence);
    }
    if let Proposal::RedeemJoinToken(RedeemJoinToken { peer, .. }) = proposal {
        peer.level = peer.level.max(fleet.meta().feature_level);
    }
    if let Proposal::PutPeer(PutPeer { peer }) = proposal
        && let Some(node) = fleet.nodes().last()
    {
        peer.id = node.id;
    }
}
