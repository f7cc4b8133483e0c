//! Tests how nodes join and leave a cluster.

use ampora_time::{FleetTime, WallTime};

use super::*;
use crate::effect::Effect;
use crate::proposal::{CreateJoinToken, Initialize, LeaderStart, NoteClock, PutPeer, RedeemJoinToken, RemoveNode};
use crate::rows::{Row, RowKey};
use crate::state::limits::{JOIN_TOKENS_MAX, JOIN_USES_MAX, NODE_ID_MAX, REMOVED_MAX};
use crate::state::{RESTORE_OFFSET, Restore};

/// Builds the proposal with which `peer` joins, using the token with the id `token`.
pub(super) fn redeem(token: &str, peer: Peer) -> Proposal {
    Proposal::RedeemJoinToken(RedeemJoinToken { hash: [token.as_bytes()[0]; 32], peer, name: "new".into() })
}

/// Returns the outcome of a successful join that assigned the id `node`.
pub(super) fn joined(node: u64) -> Outcome {
    let (node, lineage) = (NodeId(node), 5);
    Outcome::Joined { node, lineage }
}

impl Log {
    /// Creates a cluster of one node. The node has key 1, and there is a join token `a`.
    pub(super) fn with_token(max_uses: u32, expires_ms: u64) -> Self {
        let mut log = Self::with_node();
        for proposal in [
            Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }),
            Proposal::PutPeer(PutPeer { peer: peer(1, 1) }),
        ] {
            assert_eq!(log.outcome(proposal), Outcome::Done);
        }
        let token = token("a", max_uses, expires_ms);
        let outcome = log.outcome(Proposal::CreateJoinToken(CreateJoinToken { token }));
        assert_eq!(outcome, Outcome::JoinToken("a".into()));
        log
    }

    pub(super) fn remove_node(&mut self, node: u64) -> Outcome {
        let node = NodeId(node);
        self.outcome(Proposal::RemoveNode(RemoveNode { node }).by_operator("192.0.2.7".into()))
    }
}

#[test]
fn joining_again_with_the_same_key_has_no_further_effect() {
    let mut log = Log::with_token(2, 1_000);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(2));
    let moved = Peer { address: "other:1".into(), ..peer(0, 2) };
    assert_eq!(log.outcome(redeem("a", moved)), joined(2));
    assert_eq!(&*log.fleet.peer(SECOND).unwrap().address, "other:1");
    assert_eq!(log.fleet.cluster_head().next_node, 3);
    assert_eq!(log.outcome(redeem("a", peer(0, 3))), joined(3), "one use was left");
    assert_eq!(log.outcome(redeem("a", peer(0, 4))), rejected(Rejection::JoinTokenSpent));
    log.at(FleetTime::from_ms(1_000));
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(2), "a member can repeat its request");
    let token = log.fleet.join_tokens().next().unwrap();
    assert_eq!(token.redeemed, [([2; 32], NodeId(2)), ([3; 32], NodeId(3))]);
    assert_eq!(&*token.created_by, "somebody");
}

#[test]
fn an_unknown_or_expired_token_changes_nothing() {
    let mut log = Log::with_token(2, 1_000);
    let before = log.fleet.clone();
    let unknown = rejected(Rejection::JoinTokenUnknown);
    assert_eq!(log.outcome(redeem("b", peer(0, 2))), unknown);
    assert_eq!(log.outcome(redeem("b", peer(0, 1))), unknown, "the key of a node is not a token");
    let old_peer = Peer { level: 0, ..peer(0, 2) };
    let too_low = Rejection::LevelTooLow { level: 0, current: log.fleet.meta().feature_level };
    assert_eq!(log.outcome(redeem("a", old_peer)), rejected(too_low));
    for id in [1, 9] {
        let conflict = rejected(Rejection::PeerKeyTaken(NODE));
        let expected = if id == 1 { joined(1) } else { conflict };
        assert_eq!(log.outcome(redeem("a", peer(id, 1))), expected);
    }
    let conflict = rejected(Rejection::NodeIdTaken(NODE));
    assert_eq!(log.outcome(redeem("a", peer(1, 2))), conflict);
    let id_too_high = log.outcome(redeem("a", peer(NODE_ID_MAX + 1, 2)));
    assert!(matches!(id_too_high, Outcome::Rejected(Rejection::TooLarge(_))));
    assert_eq!(log.fleet, before);
    log.at(FleetTime::from_ms(1_000));
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), rejected(Rejection::JoinTokenExpired));
}

#[test]
fn a_join_token_expires_while_there_is_no_leader() {
    let mut log = Log::with_token(1, 10_000);
    for wall_time in [1_000, 11_000].map(WallTime::from_ms) {
        log.outcome(Proposal::NoteClock(NoteClock { begins: true, wall_time }));
    }
    assert_eq!(log.fleet.meta().fleet_time, FleetTime::ZERO);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), rejected(Rejection::JoinTokenExpired));
}

#[test]
fn a_requested_id_is_assigned_only_once() {
    let mut log = Log::with_token(5, 1_000);
    assert_eq!(log.outcome(redeem("a", peer(3, 3))), joined(3));
    assert_eq!(log.outcome(redeem("a", peer(2, 2))), joined(2), "a lower free id is accepted");
    assert_eq!(log.outcome(redeem("a", peer(3, 4))), rejected(Rejection::NodeIdTaken(NodeId(3))));
    assert_eq!(log.outcome(redeem("a", peer(0, 4))), joined(4));
    assert_eq!(log.remove_node(4), Outcome::Done);
    assert_eq!(log.outcome(redeem("a", peer(0, 4))), joined(5), "a new join gets another id");
    assert_eq!(log.outcome(redeem("a", peer(4, 6))), rejected(Rejection::NodeIdTaken(NodeId(4))));
}

#[test]
fn a_removed_node_loses_its_sessions_and_leases_and_cannot_register() {
    let mut log = Log::with_token(5, 1_000);
    log.outcome(redeem("a", peer(0, 2)));
    let epoch = log.register(SECOND);
    log.tick(&[]);
    let fence = log.acquire_ok("rollout", SECOND);
    let claimed = log.outcome(batch(SECOND, epoch, 1, vec![claim(1, None)]));
    assert!(matches!(claimed, Outcome::Batch(_)));
    assert_eq!(log.remove_node(2), Outcome::Done);
    let agent = log.fleet.agent_record(uid(1)).unwrap();
    assert!(agent.session.is_some() && !log.fleet.session_valid(agent));
    assert!(log.fleet.liveness(SECOND).is_none() && log.fleet.peer(SECOND).is_none());
    assert!(!log.fleet.holds("rollout", fence));
    let busy = Rejection::LeaseBusy { node: SECOND, fence };
    assert_eq!(log.acquire("rollout", NODE), rejected(busy), "the lock delay still applies");
    let unknown_node = rejected(Rejection::UnknownNode(SECOND));
    let text: Arc<str> = "node".into();
    let again = Proposal::RegisterNode(RegisterNode {
        node: SECOND,
        name: text.clone(),
        version: text.clone(),
        opamp_address: text.clone(),
        admin_address: text,
    });
    assert_eq!(log.outcome(again), unknown_node);
    assert_eq!(log.outcome(Proposal::PutPeer(PutPeer { peer: peer(2, 2) })), unknown_node);
    assert_eq!(log.remove_node(2), unknown_node);
    assert_eq!(Fleet::load(log.fleet.rows()).unwrap(), log.fleet);
}

#[test]
fn removed_ids_stay_reserved() {
    let mut log = Log::with_token(1, 1_000);
    let node_count = REMOVED_MAX as u64 + 10;
    for node in 2..2 + node_count {
        log.register(NodeId(node));
        assert_eq!(log.remove_node(node), Outcome::Done);
    }
    let head = log.fleet.cluster_head().clone();
    assert_eq!((head.removed.len(), head.removed_below), (REMOVED_MAX, 11));
    for node in [2, 11, 12, 1 + node_count] {
        let conflict = rejected(Rejection::NodeIdTaken(NodeId(node)));
        assert_eq!(log.outcome(redeem("a", peer(node, 2))), conflict);
    }
    assert!(!log.fleet.is_removed(NODE), "a current node stays a member even if its id is below `removed_below`");
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(2 + node_count));
}

#[test]
fn node_keys_can_be_rotated_and_are_unique() {
    let mut log = Log::with_token(1, 1_000);
    log.outcome(redeem("a", peer(0, 2)));
    let put = |peer| Proposal::PutPeer(PutPeer { peer });
    assert_eq!(log.outcome(put(peer(2, 1))), rejected(Rejection::PeerKeyTaken(NODE)));
    let applied = log.apply(put(peer(2, 7)));
    assert_eq!(applied.effects, [Effect::PeersChanged]);
    assert_eq!(log.fleet.peer_with_key(&[7; 32]), Some(SECOND));
    assert_eq!(log.fleet.peer_with_key(&[2; 32]), None);
    assert_eq!(log.apply(put(peer(2, 7))).effects, [], "nothing changed");
    let spent = rejected(Rejection::JoinTokenSpent);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), spent, "the old key is no longer valid");
}

#[test]
fn the_oldest_expired_join_token_is_replaced_at_the_limit() {
    let mut log = Log::with_token(1, 1_000);
    let create = |id: &str, max_uses| {
        let mut token = token(id, max_uses, 2_000);
        token.hash = [0; 32];
        token.hash[..id.len()].copy_from_slice(id.as_bytes());
        Proposal::CreateJoinToken(CreateJoinToken { token })
    };
    for n in 1..JOIN_TOKENS_MAX {
        let outcome = log.outcome(create(&format!("t{n}"), JOIN_USES_MAX));
        assert!(matches!(outcome, Outcome::JoinToken(_)), "{outcome:?}");
    }
    let full = log.outcome(create("more", 1));
    assert!(matches!(full, Outcome::Rejected(Rejection::LimitReached { .. })));
    for max_uses in [0, JOIN_USES_MAX + 1] {
        let refusal = log.outcome(create("more", max_uses));
        assert!(matches!(refusal, Outcome::Rejected(Rejection::TooLarge(_))));
    }
    log.at(FleetTime::from_ms(1_000));
    assert_eq!(log.outcome(create("t1", 1)), rejected(Rejection::TokenExists("t1".into())));
    assert_eq!(log.outcome(create("more", 1)), Outcome::JoinToken("more".into()));
    assert_eq!(log.fleet.join_tokens().count(), JOIN_TOKENS_MAX);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), rejected(Rejection::JoinTokenUnknown));
}

#[test]
fn joins_and_removals_write_audit_records() {
    let mut log = Log::with_token(1, 1_000);
    let record_of = |applied: Applied| match &applied.puts[..] {
        [(RowKey::Audit(_), Some(Row::Audit(record)))] => Arc::clone(record),
        other => panic!("{other:?}"),
    };
    let by_operator = |proposal: Proposal| proposal.by_operator("192.0.2.7".into());
    let token = token("b", 1, 1_000);
    let created = record_of(log.apply(by_operator(Proposal::CreateJoinToken(CreateJoinToken { token }))));
    assert_eq!((&*created.action, &*created.target), ("join_token.create", "b"));
    assert_eq!(&*created.after, "{\"expires_at_ms\":1000,\"max_uses\":1}", "the record contains no hash");
    let join_record = record_of(log.apply(redeem("a", peer(0, 2))));
    assert_eq!((&*join_record.actor, &*join_record.from), ("join-token:a", "host:4322"));
    assert_eq!((&*join_record.action, &*join_record.target), ("node.join", "2"));
    assert_eq!(log.apply(redeem("a", peer(0, 2))).puts, [], "a repeated join leaves no record");
    log.register(SECOND);
    let removal = record_of(log.apply(by_operator(Proposal::RemoveNode(RemoveNode { node: SECOND }))));
    assert_eq!((&*removal.action, &*removal.actor), ("node.remove", "somebody"));
    assert_eq!(&*removal.before, "{\"address\":\"host:4322\",\"name\":\"node\"}");
    assert_eq!(removal.previous, join_record.hash);
}

#[test]
fn a_restore_creates_a_single_node_cluster() {
    let mut log = Log::with_token(5, 1_000);
    log.outcome(redeem("a", peer(0, 2)));
    log.register(SECOND);
    log.tick(&[]);
    log.acquire_ok("rollout", SECOND);
    log.outcome(Proposal::LeaderStart(LeaderStart { grace_ms: 500 }));
    let restore = Restore {
        node: NODE,
        lineage: 77,
        index: 900,
        wall_time: WallTime::from_ms(5_000),
        backup_at: WallTime::from_ms(4_000),
        source: "snap".into(),
    };
    let mut standalone = Log::with_node().fleet;
    standalone.restore(&restore);
    assert!(standalone.row(&RowKey::ClusterHead).is_none(), "there were no cluster rows");
    let applied = log.fleet.restore(&restore);
    let fleet = &log.fleet;
    let remaining = [
        fleet.peers().count(),
        fleet.join_tokens().count(),
        fleet.leases().count(),
        fleet.nodes().filter(|node| node.live || fleet.liveness(node.id).is_some()).count(),
    ];
    assert_eq!(remaining, [0; 4]);
    let head = fleet.cluster_head();
    assert_eq!((head.next_node, head.floor), (3 + RESTORE_OFFSET, FleetTime::ZERO));
    for key in [RowKey::Peer(SECOND), RowKey::Lease("rollout".into()), RowKey::JoinToken("a".into())] {
        assert!(applied.dirty.contains(&key), "{key:?} should be removed from disk");
    }
    log.register(NODE);
    log.outcome(Proposal::CreateJoinToken(CreateJoinToken { token: token("a", 1, 9_000) }));
    let (node, lineage) = (NodeId(3 + RESTORE_OFFSET), 77);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), Outcome::Joined { node, lineage });
}
