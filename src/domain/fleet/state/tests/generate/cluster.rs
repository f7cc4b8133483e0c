//! Generates random proposals about the nodes of a small cluster: joins, roles, liveness and leases.

use ampora_time::{DeadlineTime, WallTime};
use proptest::collection::vec;
use proptest::prelude::*;

use super::super::*;
use super::number;
use crate::proposal::{
    AcquireLease, CreateJoinToken, DeleteJoinToken, DrainNode, LeaderStart, LeaveNode, NoteClock, NoteProgress,
    PutPeer, RedeemJoinToken, ReleaseLease, RemoveNode, SetFeatureLevel, SetMemberRole, Tick, TransferLeader,
};
use crate::records::{JoinToken, NodeRole, Peer};
use crate::state::Feature;

fn node() -> impl Strategy<Value = NodeId> {
    (1..5_u64).prop_map(NodeId)
}

fn epoch() -> impl Strategy<Value = Epoch> {
    (1..4_u64).prop_map(Epoch)
}

fn role() -> impl Strategy<Value = NodeRole> {
    prop_oneof![Just(NodeRole::Voter), Just(NodeRole::Learner)]
}

fn name() -> impl Strategy<Value = Arc<str>> {
    "[pq]".prop_map(Arc::from)
}

fn level() -> impl Strategy<Value = u16> {
    prop_oneof![1 => Just(0_u16), 3 => Just(Feature::Base.level()), 2 => Just(Feature::TestOnly.level())]
}

fn peer() -> impl Strategy<Value = Peer> {
    let id = prop_oneof![3 => 0..5_u64, 1 => number()];
    (id, 0..5_u8, level()).prop_map(|(id, key, level)| Peer {
        id: NodeId(id),
        key: [key; 32],
        address: "a:1".into(),
        level,
    })
}

fn create_join_token() -> impl Strategy<Value = Proposal> {
    ("[jk]", 0..4_u32, number()).prop_map(|(id, max_uses, expires_ms)| {
        Proposal::CreateJoinToken(CreateJoinToken {
            token: JoinToken {
                hash: [id.as_bytes()[0]; 32],
                id: id.into(),
                max_uses,
                expires_at: DeadlineTime::from_ms(expires_ms),
                created_at: WallTime::from_ms(5),
                created_by: "".into(),
                redeemed: vec![([9; 32], NodeId(9))],
            },
        })
    })
}

/// Wraps the proposals of `inner` in `UnderLease`, with a random lease name and fence that may be invalid.
pub(super) fn under_lease(inner: impl Strategy<Value = Proposal>) -> impl Strategy<Value = Proposal> {
    (name(), number(), inner).prop_map(|(name, fence, inner)| inner.under_lease(name, Fence(fence)))
}

pub(super) fn proposals() -> impl Strategy<Value = Proposal> {
    let renewals = vec((node(), epoch()), 0..4);
    let drain = (node(), epoch()).prop_map(|(node, epoch)| Proposal::DrainNode(DrainNode { node, epoch }));
    let leave = (node(), epoch()).prop_map(|(node, epoch)| Proposal::LeaveNode(LeaveNode { node, epoch }));
    let acquire = (name(), node(), epoch(), 0..900_u64).prop_map(|(name, node, epoch, lock_delay_ms)| {
        Proposal::AcquireLease(AcquireLease { name, node, epoch, lock_delay_ms })
    });
    let release =
        (name(), number()).prop_map(|(name, fence)| Proposal::ReleaseLease(ReleaseLease { name, fence: Fence(fence) }));
    let redeem = ("[jk]", peer(), name()).prop_map(|(id, peer, name)| {
        Proposal::RedeemJoinToken(RedeemJoinToken { hash: [id.as_bytes()[0]; 32], peer, name })
    });
    let confirmed = vec((node(), 0..9_u64), 0..4);
    let progress = (confirmed, any::<bool>()).prop_map(|(confirmed, takes_digest)| {
        Proposal::NoteProgress(NoteProgress { confirmed, digest: None, takes_digest })
    });
    prop_oneof![
        1 => progress,
        1 => (any::<bool>(), number())
            .prop_map(|(begins, ms)| Proposal::NoteClock(NoteClock { begins, wall_time: WallTime::from_ms(ms) })),
        1 => (0..300_u64).prop_map(|grace_ms| Proposal::LeaderStart(LeaderStart { grace_ms })),
        4 => (0..1_500_u64, renewals)
            .prop_map(|(ttl_ms, renewals)| Proposal::Tick(Tick { ttl_ms, renewals })),
        1 => drain,
        1 => leave,
        6 => acquire,
        1 => release,
        1 => peer().prop_map(|peer| Proposal::PutPeer(PutPeer { peer })),
        2 => create_join_token(),
        4 => redeem,
        1 => node().prop_map(|node| Proposal::RemoveNode(RemoveNode { node })),
        1 => level().prop_map(|level| Proposal::SetFeatureLevel(SetFeatureLevel { level })),
        1 => "[jk]".prop_map(|id| Proposal::DeleteJoinToken(DeleteJoinToken { id: id.into() })),
        2 => (node(), role(), role())
            .prop_map(|(node, before, role)| Proposal::SetMemberRole(SetMemberRole { node, before, role })),
        1 => (node(), node(), number()).prop_map(|(before, to, term)| Proposal::TransferLeader(TransferLeader {
            before: Some(before),
            to: Some(to),
            term,
        })),
    ]
}
