//! Tests promoting and demoting members, transferring leadership, and removing nodes.

use ampora_time::WallTime;

use super::joining::{joined, redeem};
use super::*;
use crate::effect::Effect;
use crate::proposal::{DeleteJoinToken, LeaderStart, PutPeer, PutToken, RemoveNode, SetMemberRole, TransferLeader};
use crate::records::{AuditRecord, MemberNote, NodeRole, Role, Token};
use crate::rows::{Row, RowKey};
use crate::state::limits::REMOVED_MAX;

const ROLES: [NodeRole; 2] = [NodeRole::Voter, NodeRole::Learner];

fn set_role(node: NodeId, before: NodeRole, role: NodeRole) -> Proposal {
    let set = Proposal::SetMemberRole(SetMemberRole { node, before, role });
    set.by_operator("192.0.2.7".into())
}

fn audit_record(applied: &Applied) -> Option<&AuditRecord> {
    match &applied.puts[..] {
        [] => None,
        [(RowKey::Audit(_), Some(Row::Audit(record)))] => Some(record),
        other => panic!("{other:?}"),
    }
}

impl Log {
    /// Creates a cluster of two nodes at the highest feature level.
    fn with_two_nodes() -> Self {
        let mut log = Self::with_token(9, 1_000);
        assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(2));
        log.register(SECOND);
        log
    }

    /// Returns the fleet as a node would load it from its rows after a restart.
    fn reloaded(&self) -> Fleet {
        Fleet::load(self.fleet.rows()).unwrap()
    }
}

#[test]
fn a_demoted_node_stays_demoted_until_an_operator_promotes_it() {
    use NodeRole::{Learner, Voter};
    let mut log = Log::with_two_nodes();
    let applied = log.apply(set_role(SECOND, Voter, Learner));
    assert_eq!(applied.outcome, Outcome::Done);
    assert!(applied.dirty.contains(&RowKey::MemberNote(SECOND)));
    let record = audit_record(&applied).unwrap();
    assert_eq!((&*record.action, &*record.target), ("node.demote", "2"));
    assert_eq!((&*record.actor, &*record.from), ("somebody", "192.0.2.7"));
    assert_eq!(&*record.before, "{\"demoted\":false,\"role\":\"voter\"}");
    assert_eq!(&*record.after, "{\"demoted\":true,\"role\":\"learner\"}");
    assert!(log.fleet.is_demoted(SECOND) && log.fleet.demoted_nodes().eq([SECOND]));
    assert_eq!(log.reloaded(), log.fleet);
    log.outcome(Proposal::LeaderStart(LeaderStart { grace_ms: 1 }));
    log.register(SECOND);
    assert!(log.fleet.is_demoted(SECOND), "a restart does not promote it");
    let again = log.apply(set_role(SECOND, Learner, Learner));
    assert_eq!(audit_record(&again), None, "nothing changed");
    let promoted = log.apply(set_role(SECOND, Learner, Voter));
    assert_eq!(&*audit_record(&promoted).unwrap().action, "node.promote");
    assert!(!log.fleet.is_demoted(SECOND));
    assert!(log.fleet.row(&RowKey::MemberNote(SECOND)).is_none());
    assert_eq!(audit_record(&log.apply(set_role(SECOND, Voter, Voter))), None);
}

#[test]
fn unknown_nodes_get_neither_a_role_nor_leadership() {
    let mut log = Log::with_two_nodes();
    let before = log.fleet.clone();
    let unknown = rejected(Rejection::UnknownNode(NodeId(9)));
    for wanted in ROLES {
        assert_eq!(log.outcome(set_role(NodeId(9), NodeRole::Voter, wanted)), unknown);
    }
    let transfer = Proposal::TransferLeader(TransferLeader { before: Some(NODE), to: Some(NodeId(9)), term: 1 });
    assert_eq!(log.outcome(transfer.by_operator("".into())), unknown);
    assert_eq!(log.fleet, before);
}

#[test]
fn a_transfer_leaves_a_record_and_returns_its_term() {
    let mut log = Log::with_two_nodes();
    let transfer = |to| {
        let (before, term) = (Some(NODE), 7);
        Proposal::TransferLeader(TransferLeader { before, to, term }).by_operator("192.0.2.7".into())
    };
    let transferred = log.apply(transfer(Some(SECOND)));
    assert_eq!(transferred.outcome, Outcome::LeaderAsked { term: 7 });
    let record = audit_record(&transferred).unwrap();
    assert_eq!((&*record.action, &*record.target), ("leader.transfer", "2"));
    assert_eq!((&*record.before, &*record.after), ("{\"leader\":1}", "{\"leader\":2}"));
    let to_any_node = log.apply(transfer(None));
    let record = audit_record(&to_any_node).unwrap();
    assert_eq!((&*record.target, &*record.after), ("any", "{\"leader\":null}"));
    assert_eq!(audit_record(&log.apply(transfer(Some(NODE)))), None, "a transfer to the current leader is not audited");
}

#[test]
fn the_key_of_a_removed_node_is_kept_and_may_join_again() {
    let mut log = Log::with_two_nodes();
    log.outcome(set_role(SECOND, NodeRole::Learner, NodeRole::Learner));
    assert_eq!(log.remove_node(2), Outcome::Done);
    assert!(!log.fleet.is_demoted(SECOND));
    assert!(log.fleet.removed_peers().eq([(SECOND, [2; 32])]));
    match log.fleet.row(&RowKey::MemberNote(SECOND)) {
        Some(Row::MemberNote(note)) => {
            assert!(matches!(&*note, MemberNote::Removed { name, .. } if &**name == "node"));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(log.reloaded(), log.fleet);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(3));
    assert_eq!(log.remove_node(3), Outcome::Done);
    assert!(log.fleet.removed_peers().eq([(SECOND, [2; 32]), (NodeId(3), [2; 32])]));
}

#[test]
fn keys_and_ids_of_removed_nodes_are_retained_up_to_the_same_limit() {
    let mut log = Log::with_token(1, 1_000);
    let node_count = REMOVED_MAX as u64 + 10;
    for node in 2..2 + node_count {
        log.register(NodeId(node));
        let mut member = peer(node, 0);
        member.key[..8].copy_from_slice(&node.to_le_bytes());
        log.outcome(Proposal::PutPeer(PutPeer { peer: member }));
    }
    // The lowest id is removed last, when the list is full.
    for node in (2..2 + node_count).rev() {
        assert_eq!(log.remove_node(node), Outcome::Done);
    }
    let removed_ids = log.fleet.cluster_head().removed.clone();
    assert_eq!(removed_ids.len(), REMOVED_MAX);
    assert!(log.fleet.removed_peers().map(|(node, _)| node).eq(removed_ids));
    for node in 2..2 + node_count {
        assert!(log.fleet.is_removed(NodeId(node)), "{node} could be reused");
    }
    assert_eq!(log.reloaded(), log.fleet);
}

#[test]
fn removing_a_node_removes_its_token() {
    let mut log = Log::with_two_nodes();
    let put_token = |node: NodeId| {
        Proposal::PutToken(PutToken {
            token: Token {
                id: Token::id_of_node(node),
                name: "admin".into(),
                role: Role::Admin,
                hash: [u8::try_from(node.0).unwrap(); 32],
                created_at: WallTime::from_ms(5),
                expires_at: None,
                expires_at_wall: None,
                created_by: None,
                team: None,
                owner: None,
                creator: None,
            },
        })
    };
    for node in [NODE, SECOND] {
        assert_eq!(log.outcome(put_token(node)), Outcome::Done);
    }
    let removed = log.apply(Proposal::RemoveNode(RemoveNode { node: SECOND }).by_operator("192.0.2.7".into()));
    assert_eq!(removed.outcome, Outcome::Done);
    assert!(removed.effects.contains(&Effect::TokensChanged));
    assert!(log.fleet.token(&[2; 32]).is_none() && log.fleet.token(&[1; 32]).is_some());
    let late = log.outcome(put_token(SECOND));
    assert_eq!(late, rejected(Rejection::UnknownNode(SECOND)));
}

#[test]
fn a_revoked_join_token_admits_no_nodes() {
    let mut log = Log::with_token(9, 1_000);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(2));
    let delete = Proposal::DeleteJoinToken(DeleteJoinToken { id: "a".into() });
    let applied = log.apply(delete.clone().by_operator("192.0.2.7".into()));
    assert_eq!(&*audit_record(&applied).unwrap().action, "join_token.revoke");
    let late = log.outcome(redeem("a", peer(0, 3)));
    assert_eq!(late, rejected(Rejection::JoinTokenUnknown));
    assert!(log.fleet.peer(SECOND).is_some(), "nodes that joined stay members");
    assert_eq!(log.outcome(delete), rejected(Rejection::UnknownToken("a".into())));
}
