//! Sample proposals that concern cluster members.

use ampora_fleet::proposal::{
    AcquireLease, CancelDispatch, CreateJoinToken, DeleteJoinToken, DrainNode, Entry, ExpandDispatch, LeaderStart,
    LeaveNode, NoteClock, NoteProgress, NoteVersionRead, Proposal, PutPeer, RedeemJoinToken, ReleaseLease, RemoveNode,
    SetFeatureLevel, SetMemberRole, Tick, TransferLeader,
};
use ampora_fleet::records::{JoinToken, NodeRole, Peer};
use ampora_ids::{DispatchId, Epoch, Fence, NodeId};
use ampora_storage::codec::{EnvelopeKind, decode, encode};
use ampora_time::{DeadlineTime, WallTime};

use super::entry;

pub(crate) fn peer(id: u64) -> Peer {
    Peer { id: NodeId(id), key: [7; 32], address: "a:4322".into(), level: 2 }
}

pub(crate) fn join_token() -> JoinToken {
    JoinToken {
        id: "id".into(),
        hash: [8; 32],
        max_uses: 3,
        expires_at: DeadlineTime::from_ms(300),
        created_at: WallTime::from_ms(70_000),
        created_by: "admin".into(),
        redeemed: vec![([9; 32], NodeId(2)), ([10; 32], NodeId(300))],
    }
}

pub(super) fn proposals() -> Vec<Proposal> {
    let (node, epoch) = (NodeId(2), Epoch(300));
    let expand = Proposal::ExpandDispatch(ExpandDispatch { dispatch: DispatchId(7), cursor: None });
    let mut samples = vec![
        Proposal::LeaderStart(LeaderStart { grace_ms: 2_000 }),
        Proposal::Tick(Tick { ttl_ms: 10_000, renewals: Vec::new() }),
        Proposal::Tick(Tick { ttl_ms: u64::MAX, renewals: vec![(NodeId(1), Epoch(2)), (node, epoch)] }),
        Proposal::DrainNode(DrainNode { node, epoch }),
        Proposal::LeaveNode(LeaveNode { node, epoch }),
        Proposal::AcquireLease(AcquireLease { name: "rollout".into(), node, epoch, lock_delay_ms: 5_000 }),
        Proposal::ReleaseLease(ReleaseLease { name: "rollout".into(), fence: Fence(301) }),
        expand.under_lease("expand".into(), Fence(302)),
        Proposal::PutPeer(PutPeer { peer: peer(2) }),
        Proposal::CreateJoinToken(CreateJoinToken { token: join_token() }),
        Proposal::RedeemJoinToken(RedeemJoinToken { hash: [8; 32], peer: peer(0), name: "host".into() }),
        Proposal::RemoveNode(RemoveNode { node }),
        Proposal::SetFeatureLevel(SetFeatureLevel { level: 2 }),
    ];
    samples.extend(operator_requests());
    samples.extend([
        Proposal::NoteClock(NoteClock { begins: true, wall_time: WallTime::from_ms(1_700_000_000_000) }),
        Proposal::NoteProgress(NoteProgress::default()),
        Proposal::NoteProgress(NoteProgress {
            confirmed: vec![(node, 300), (NodeId(300), 0)],
            digest: Some((301, u128::MAX - 1)),
            takes_digest: true,
        }),
    ]);
    samples
}

/// Returns operators' requests to change the membership, and proposals that record that an operator read a
/// configuration version.
fn operator_requests() -> Vec<Proposal> {
    let (node, term) = (NodeId(2), 300);
    let (voter, learner) = (NodeRole::Voter, NodeRole::Learner);
    let set_role = |before, role| Proposal::SetMemberRole(SetMemberRole { node, before, role });
    let transfer_leader = |before, to| Proposal::TransferLeader(TransferLeader { before, to, term });
    let note_read = |compared_with| {
        Proposal::NoteVersionRead(NoteVersionRead { configuration: "edge".into(), version: 7, compared_with })
    };
    vec![
        note_read(None),
        note_read(Some(300)),
        set_role(voter, learner),
        set_role(learner, voter),
        transfer_leader(Some(NodeId(1)), Some(node)),
        transfer_leader(None, None),
        Proposal::DeleteJoinToken(DeleteJoinToken { id: "id".into() }),
    ]
}

/// `by_operator` and `under_lease` wrap a proposal in another one. A second level of wrapping is a decoding error,
/// because unlimited nesting could overflow the stack.
#[test]
fn a_wrapped_proposal_inside_another_is_rejected() {
    let by_operator = |proposal: Proposal| proposal.by_operator("".into());
    let under_lease = |proposal: Proposal| proposal.under_lease("expand".into(), Fence(7));
    let cancel = Proposal::CancelDispatch(CancelDispatch { dispatch: DispatchId(7) });
    for wrapped in [by_operator(cancel.clone()), under_lease(cancel)] {
        let bytes = encode(EnvelopeKind::LogEntry, &entry(wrapped.clone())).unwrap();
        let decoded = decode::<Entry>(EnvelopeKind::LogEntry, &bytes).unwrap();
        assert_eq!(decoded.proposal, wrapped);
        for wrapped_twice in [by_operator(wrapped.clone()), under_lease(wrapped.clone())] {
            let bytes = encode(EnvelopeKind::LogEntry, &entry(wrapped_twice)).unwrap();
            let error = decode::<Entry>(EnvelopeKind::LogEntry, &bytes).unwrap_err().to_string();
            assert!(error.contains("a wrapped proposal must not contain another"), "{error}");
        }
        // a rejected entry does not affect the next one
        assert!(decode::<Entry>(EnvelopeKind::LogEntry, &bytes).is_ok());
    }
}
