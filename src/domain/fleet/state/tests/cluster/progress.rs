//! Tests how the fleet records the highest log index that each member has confirmed.

use super::joining::{joined, redeem};
use super::*;
use crate::proposal::{NoteProgress, RemoveNode};
use crate::rows::RowKey;
use crate::state::limits::CONFIRMED_MAX;

/// Builds a proposal from pairs of a node id and its confirmed log index.
fn progress(confirmed: &[(u64, u64)]) -> Proposal {
    let confirmed = confirmed.iter().map(|(node, index)| (NodeId(*node), *index));
    Proposal::NoteProgress(NoteProgress { confirmed: confirmed.collect(), ..NoteProgress::default() })
}

#[test]
fn confirmed_indices_grow_until_a_member_is_reset_or_removed() {
    let mut log = Log::with_token(9, 1_000);
    assert_eq!(log.outcome(redeem("a", peer(0, 2))), joined(2));
    log.register(SECOND);
    let applied = log.apply(progress(&[(2, 3), (7, 3)]));
    assert_eq!(applied.outcome, Outcome::Done);
    assert!(applied.dirty.contains(&RowKey::LogProgress));
    assert_eq!(log.fleet.confirmed(SECOND), 3);
    assert_eq!(log.fleet.confirmed(NodeId(7)), 0, "node 7 is not a member");
    log.apply(progress(&[(2, 2)]));
    assert_eq!(log.fleet.confirmed(SECOND), 3, "an old value does not lower the index");
    log.apply(progress(&[(2, u64::MAX)]));
    assert!(log.fleet.confirmed(SECOND) <= log.index, "entries beyond the end of the log cannot be confirmed");
    // The index 0 resets the member.
    log.apply(progress(&[(2, 0)]));
    assert_eq!(log.fleet.confirmed(SECOND), 0);
    log.apply(progress(&[(2, 4)]));
    log.outcome(Proposal::RemoveNode(RemoveNode { node: SECOND }).by_operator("".into()));
    assert_eq!(log.fleet.confirmed(SECOND), 0);
    assert!(log.fleet.row(&RowKey::LogProgress).is_none());
}

#[test]
fn progress_of_too_many_members_is_rejected() {
    let mut log = Log::with_token(9, 1_000);
    let many: Vec<_> = (1..=CONFIRMED_MAX as u64 + 1).map(|node| (node, 1)).collect();
    let outcome = log.outcome(progress(&many));
    assert!(matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}
