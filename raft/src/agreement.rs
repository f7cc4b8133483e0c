//! Detects when the state of this node differs from the leader's.
//!
//! After applying the same entry, all nodes compute a digest (hash) of the fleet, which is the replicated state. The
//! leader publishes its digest in a later entry, and each node compares that digest with its own.
//!
//! No digest is needed to detect a leader whose log contradicts the committed entries of this node. Such a log can
//! result from restoring the nodes from disk copies that were taken at different times.

use openraft::alias::LogIdOf;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::type_config::TypeConfig;

/// A log index and the digest of the fleet after that entry.
type DigestAt = (u64, u128);

/// The last digests of this node and of the leader.
#[derive(Debug)]
pub(super) struct DigestComparison {
    digests: Mutex<Digests>,
    /// The log index at which the two states differed, if any.
    divergence: watch::Sender<Option<u64>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Digests {
    own: Option<DigestAt>,
    leader: Option<DigestAt>,
}

impl Default for DigestComparison {
    fn default() -> Self {
        Self { digests: Mutex::default(), divergence: watch::Sender::new(None) }
    }
}

impl DigestComparison {
    /// Notes a digest computed by this node. Computations may finish out of order, so an older digest is ignored.
    pub(super) fn record_own_digest(&self, digest: DigestAt) {
        self.update_and_compare(|digests| {
            if digests.own.is_none_or(|(index, _)| index < digest.0) {
                digests.own = Some(digest);
            }
        });
    }

    /// Notes a digest of the leader.
    pub(super) fn record_leader_digest(&self, digest: DigestAt) {
        self.update_and_compare(|digests| digests.leader = Some(digest));
    }

    /// Notes that the leader has a different entry at an index that this node has committed.
    pub(super) fn record_contradiction(&self, index: u64) {
        self.divergence.send_replace(Some(index));
    }

    /// The last digest of this node.
    pub(super) fn own_digest(&self) -> Option<DigestAt> {
        self.digests.lock().own
    }

    /// Discards the digests, because a snapshot replaced the fleet.
    pub(super) fn clear(&self) {
        *self.digests.lock() = Digests::default();
    }

    /// Waits until the fleet of this node differs from the leader's. Returns the index.
    pub(super) async fn wait_for_divergence(&self) -> u64 {
        let mut divergence = self.divergence.subscribe();
        loop {
            let index = *divergence.borrow_and_update();
            if let Some(index) = index {
                return index;
            }
            if divergence.changed().await.is_err() {
                // Unreachable, because `self` owns the sender.
                std::future::pending::<()>().await;
            }
        }
    }

    fn update_and_compare(&self, change: impl FnOnce(&mut Digests)) {
        let mut digests = self.digests.lock();
        change(&mut digests);
        if let (Some((own_index, own_digest)), Some((leader_index, leader_digest))) = (digests.own, digests.leader)
            && own_index == leader_index
            && own_digest != leader_digest
        {
            self.divergence.send_replace(Some(own_index));
        }
    }
}

/// Returns the index at which an append request contradicts a committed entry of this node.
///
/// Log ids increase with the index, so no entry up to the committed index can have an id greater than the committed
/// one. openraft does not check this.
pub(super) fn contradiction(
    append: &AppendEntriesRequest<TypeConfig>,
    committed: Option<&LogIdOf<TypeConfig>>,
) -> Option<u64> {
    let committed = committed?;
    let ids = append.entries.iter().map(|entry| entry.log_id());
    let mut ids = append.prev_log_id.into_iter().chain(ids);
    let conflicting = ids.find(|id| id.index <= committed.index && id > committed);
    conflicting.map(|id| id.index)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use openraft::RaftTypeConfig;
    use openraft::alias::VoteOf;
    use openraft::vote::RaftLeaderIdExt;

    use super::*;

    type LeaderId = <TypeConfig as RaftTypeConfig>::LeaderId;

    fn divergence(comparison: &DigestComparison) -> Option<u64> {
        comparison.wait_for_divergence().now_or_never()
    }

    #[test]
    fn digests_of_one_index_are_compared_in_any_order() {
        let comparison = DigestComparison::default();
        comparison.record_own_digest((5, 1));
        comparison.record_leader_digest((5, 1));
        comparison.record_leader_digest((6, 2));
        assert_eq!(divergence(&comparison), None, "this node has no digest for this index");
        comparison.record_own_digest((6, 2));
        assert_eq!(divergence(&comparison), None);
        comparison.record_own_digest((7, 3));
        comparison.record_leader_digest((7, 4));
        assert_eq!(divergence(&comparison), Some(7));
        let leader_first = DigestComparison::default();
        leader_first.record_leader_digest((7, 4));
        leader_first.record_own_digest((7, 3));
        assert_eq!(divergence(&leader_first), Some(7));
    }

    fn id(term: u64, index: u64) -> LogIdOf<TypeConfig> {
        LogIdOf::<TypeConfig>::new(LeaderId::new_committed(term, 1), index)
    }

    #[test]
    fn only_a_greater_log_id_at_a_committed_index_is_a_contradiction() {
        let contradiction_at = |prev, committed| {
            let append = AppendEntriesRequest {
                vote: VoteOf::<TypeConfig>::new_committed(9, 1),
                prev_log_id: prev,
                entries: Vec::new(),
                leader_commit: None,
            };
            contradiction(&append, committed)
        };
        let committed = id(5, 100);
        assert_eq!(contradiction_at(Some(id(5, 100)), Some(&committed)), None);
        assert_eq!(contradiction_at(Some(id(4, 60)), Some(&committed)), None);
        assert_eq!(contradiction_at(Some(id(6, 101)), Some(&committed)), None);
        assert_eq!(contradiction_at(Some(id(6, 90)), Some(&committed)), Some(90));
        assert_eq!(contradiction_at(Some(id(6, 90)), None), None);
        assert_eq!(contradiction_at(None, Some(&committed)), None);
    }

    #[test]
    fn an_older_digest_does_not_replace_a_newer_one() {
        let comparison = DigestComparison::default();
        comparison.record_own_digest((7, 3));
        comparison.record_own_digest((6, 9));
        assert_eq!(comparison.own_digest(), Some((7, 3)));
    }

    #[test]
    fn a_snapshot_discards_earlier_digests() {
        let comparison = DigestComparison::default();
        comparison.record_own_digest((5, 1));
        comparison.clear();
        comparison.record_leader_digest((5, 2));
        assert_eq!(divergence(&comparison), None);
    }
}
