//! Sample rows for cluster members, and idempotency rows with the outcomes of membership requests.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::records::IdempotencyRow;
use ampora_fleet::records::{ClusterHead, Lease, Liveness, LogProgress, MemberNote};
use ampora_fleet::rows::Row;
use ampora_fleet::state::limits::{
    CONFIRMED_MAX, JOIN_USES_MAX, KEY_BYTES_MAX, NODE_ID_MAX, REMOVED_MAX, TEXT_BYTES_MAX,
};
use ampora_ids::{Epoch, Fence, NodeId};
use ampora_storage::codec::{EnvelopeKind, encode};
use ampora_time::{FleetTime, WallTime};

use crate::proposals::cluster::{join_token, peer};

fn outcomes() -> Vec<Outcome> {
    let (node, fence) = (NodeId(2), Fence(300));
    let name: Arc<str> = "rollout".into();
    let rejections = [
        Rejection::LeaseBusy { node, fence },
        Rejection::StaleLease(name),
        Rejection::NotUnderLease,
        Rejection::NodeDraining(node),
        Rejection::UnknownNode(node),
        Rejection::JoinTokenUnknown,
        Rejection::JoinTokenExpired,
        Rejection::JoinTokenSpent,
        Rejection::NodeIdTaken(node),
        Rejection::PeerKeyTaken(node),
        Rejection::LevelTooHigh { level: 300, highest: 2 },
        Rejection::LevelTooLow { level: 1, current: 2 },
    ];
    let mut samples = vec![
        Outcome::Ticked { fenced: vec![node, NodeId(300)] },
        Outcome::Lease { fence },
        Outcome::JoinToken("id".into()),
        Outcome::Joined { node, lineage: u128::MAX - 1 },
    ];
    samples.extend(rejections.map(Outcome::Rejected));
    samples
}

pub(super) fn rows() -> Vec<Row> {
    let outcome_rows = outcomes().into_iter().map(|outcome| {
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    let liveness = |draining, lost_at| {
        Row::Liveness(Arc::new(Liveness { ttl_ms: 10_000, expires_at: FleetTime::from_ms(300), draining, lost_at }))
    };
    let mut rows: Vec<_> = outcome_rows.collect();
    rows.extend([liveness(false, None), liveness(true, Some(FleetTime::from_ms(301)))]);
    rows.push(Row::Lease(Arc::new(Lease {
        name: "rollout".into(),
        node: NodeId(2),
        epoch: Epoch(3),
        fence: Fence(300),
        not_before: FleetTime::from_ms(301),
        acquired_at: FleetTime::from_ms(302),
        lock_delay_ms: 303,
    })));
    rows.push(Row::Peer(Arc::new(peer(2))));
    rows.push(Row::JoinToken(Arc::new(join_token())));
    rows.push(Row::ClusterHead(Arc::new(ClusterHead {
        next_node: 4,
        floor: FleetTime::from_ms(300),
        removed: vec![NodeId(2), NodeId(301)],
        removed_below: 1,
    })));
    rows
}

/// Returns the notes about members.
pub(super) fn member_notes() -> Vec<Row> {
    let transfer_outcome = IdempotencyRow {
        digest: [1; 32],
        outcome: Outcome::LeaderAsked { term: 300 },
        index: 2,
        at: FleetTime::from_ms(3),
    };
    vec![
        Row::Idempotency(Arc::new(transfer_outcome)),
        Row::MemberNote(Arc::new(MemberNote::Demoted)),
        Row::MemberNote(Arc::new(MemberNote::Removed {
            key: [7; 32],
            name: "host".into(),
            removed_at: WallTime::from_ms(70_000),
        })),
    ]
}

/// Returns the rows that record the progress of members.
pub(super) fn progress() -> Vec<Row> {
    vec![Row::LogProgress(Arc::new(LogProgress { confirmed: vec![(NodeId(2), 300), (NodeId(301), 1)] }))]
}

/// `storage::rows` assumes that writing one of these rows takes one store operation, so each must fit into one value.
#[test]
fn the_largest_rows_of_a_cluster_fit_into_one_stored_value() {
    let mut token = join_token();
    token.id = "x".repeat(KEY_BYTES_MAX).into();
    token.created_by = "x".repeat(TEXT_BYTES_MAX).into();
    token.redeemed = vec![([255; 32], NodeId(NODE_ID_MAX)); JOIN_USES_MAX as usize];
    let head = ClusterHead {
        next_node: u64::MAX,
        floor: FleetTime::MAX,
        removed: vec![NodeId(NODE_ID_MAX); REMOVED_MAX],
        removed_below: u64::MAX,
    };
    let removed =
        MemberNote::Removed { key: [255; 32], name: "x".repeat(TEXT_BYTES_MAX).into(), removed_at: WallTime::MAX };
    let progress = LogProgress { confirmed: vec![(NodeId(NODE_ID_MAX), u64::MAX); CONFIRMED_MAX] };
    for row in [
        Row::LogProgress(Arc::new(progress)),
        Row::MemberNote(Arc::new(removed)),
        Row::JoinToken(Arc::new(token)),
        Row::ClusterHead(Arc::new(head)),
    ] {
        let bytes = encode(EnvelopeKind::Row, &row).unwrap();
        assert!(bytes.len() <= 4096, "{}", bytes.len());
    }
}
