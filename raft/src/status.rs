//! The state of the log, as known to this node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_ids::NodeId;
use ampora_time::{BootTime, Clock};
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, RaftMetrics};

use crate::handle::Consensus;
use crate::type_config::TypeConfig;
use crate::wire::{Progress, RaftRequest, RaftResponse, Request, Response};

/// The quorum counts as lost if a follower has not heard from the leader for this long, or if the leader has not heard
/// from a majority.
pub const CONTACT_MAX_MS: u64 = 2_000;

/// The state of the log on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// This node.
    pub node: NodeId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The index of the last entry in the log.
    pub last_log_index: u64,
    /// The index of the last entry known to be committed.
    pub committed_index: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The index of the last entry in the last snapshot.
    pub snapshot_index: u64,
    /// The index of the last purged entry.
    pub purged_index: u64,
    /// The voters, ascending.
    pub voters: Vec<NodeId>,
    /// The learners, ascending.
    pub learners: Vec<NodeId>,
    /// Whether the log accepts entries, as far as this node knows.
    pub quorum: bool,
    /// Milliseconds since the last contact with the leader or, on the leader, with a quorum.
    pub leader_contact_ms: Option<u64>,
    /// The last index that each member has confirmed. Known only to the leader.
    pub matched: Vec<(NodeId, u64)>,
}

/// Returns the smallest number that is a majority of this many voters.
#[must_use]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

impl Consensus {
    /// Returns the state of the log.
    pub fn status(&self) -> RaftStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.status_of(&metrics)
    }

    pub(super) fn status_of(&self, metrics: &RaftMetrics<TypeConfig>) -> RaftStatus {
        let index = |id: &Option<openraft::alias::LogIdOf<TypeConfig>>| id.as_ref().map_or(0, |id| id.index);
        let since_contact_ms = self.ms_since_contact(metrics);
        let progress = metrics.replication.iter().flatten();
        let matched = progress.map(|(id, log_id)| (NodeId(*id), index(log_id))).collect();
        let membership = metrics.membership_config.membership();
        RaftStatus {
            node: NodeId(metrics.id),
            leader: metrics.current_leader.map(NodeId),
            term: metrics.current_term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: index(&metrics.local_committed),
            applied_index: self.view.load().applied_index,
            snapshot_index: index(&metrics.snapshot),
            purged_index: index(&metrics.purged),
            voters: membership.voter_ids().map(NodeId).collect(),
            learners: membership.learner_ids().map(NodeId).collect(),
            quorum: metrics.current_leader.is_some()
                && since_contact_ms.is_some_and(|elapsed_ms| elapsed_ms <= CONTACT_MAX_MS),
            leader_contact_ms: since_contact_ms,
            matched,
        }
    }

    /// Asks the leader for the progress of all members. Returns `None` if there is no leader or no response in time.
    pub async fn progress(&self, time_limit: Duration) -> Option<Progress> {
        let status = self.status();
        let leader = status.leader?;
        if leader == status.node {
            return Some(self.local_progress());
        }
        let response = self.network.call(leader, RaftRequest(Request::Progress), time_limit);
        match tokio::time::timeout(time_limit, response).await {
            Ok(Ok(RaftResponse(Response::Progress(progress)))) => progress,
            Ok(Ok(_) | Err(_)) | Err(_) => None,
        }
    }

    /// Returns the progress of all members for another node's request, or `None` if this node is not the leader.
    pub(super) fn progress_if_leader(&self) -> Option<Progress> {
        let status = self.status();
        (status.leader == Some(status.node)).then(|| self.local_progress())
    }

    fn local_progress(&self) -> Progress {
        let status = self.status();
        let others = status.matched.into_iter();
        let others = others.filter(|(node, _)| *node != status.node);
        let own = (status.node, status.applied_index);
        Progress { committed_index: status.committed_index, reached: others.chain([own]).collect() }
    }

    /// Milliseconds since a quorum confirmed this leader, or since the last message from the leader.
    fn ms_since_contact(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<u64> {
        let now = self.clock.boot_time();
        if metrics.current_leader == Some(metrics.id) {
            let elapsed = if metrics.membership_config.voter_ids().eq([metrics.id]) {
                Some(Duration::ZERO)
            } else {
                metrics.last_quorum_acked.map(|acked| acked.elapsed())
            };
            // Right after a change of voters, openraft does not report the time of the last acknowledgement. The last
            // known time is therefore stored. The stored time is also used after this node has stopped leading.
            if let Some(elapsed) = elapsed {
                let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
                let acked_at = now - elapsed_ms;
                self.last_confirmed_boot_ms.fetch_max(acked_at.as_ms().max(1), Ordering::Relaxed);
            }
        }
        [&self.last_received_boot_ms, &self.last_confirmed_boot_ms].into_iter().filter_map(|at| ms_since(at, now)).min()
    }

    /// Milliseconds since the last message from a leader. Contacts that this node had as a leader do not count.
    pub(super) fn ms_since_leader_message(&self) -> Option<u64> {
        ms_since(&self.last_received_boot_ms, self.clock.boot_time())
    }
}

/// Milliseconds since a stored reading of the boot clock; `None` if none has been stored.
fn ms_since(boot_ms: &AtomicU64, now: BootTime) -> Option<u64> {
    let at = BootTime::from_ms(boot_ms.load(Ordering::Relaxed));
    (!at.is_zero()).then(|| now.ms_since(at))
}
