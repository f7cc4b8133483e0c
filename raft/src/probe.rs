//! Finds out which members take part in consensus at this moment.
//!
//! A liveness lease cannot tell that, because it outlasts a crash by several seconds. A member has *answered* if it has
//! stored a log entry since the question was asked, which needs its process, its network and its disk.

use std::collections::BTreeSet;
use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_ids::NodeId;
use futures_util::future::BoxFuture;

use crate::handle::Consensus;
use crate::propose::ELECTION_DEADLINE_MS;
use crate::wire::{Progress, ProposeError};

/// How long the members have to answer. The leader appends an entry at least twice a second.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The time limit for one request to the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between requests to the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Consensus {
    /// Returns the nodes that hold a liveness lease and answer the leader now. A change of the voters must count only
    /// these. It usually takes less than half a second, and two seconds if one of them does not answer.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] if no leader responds within four seconds.
    pub fn responsive_nodes(&self) -> BoxFuture<'_, Result<BTreeSet<NodeId>, ProposeError>> {
        Box::pin(async move {
            let live: BTreeSet<_> = self.view().fleet.nodes().filter(|node| node.live).map(|node| node.id).collect();
            if mutants::is_active(Mutant::LeaseTakenForAnswer) {
                return Ok(live);
            }
            self.answering_among(&live).await
        })
    }

    /// Returns those of the `members` that answer the leader now. The leader itself always counts.
    pub(super) async fn answering_among(&self, members: &BTreeSet<NodeId>) -> Result<BTreeSet<NodeId>, ProposeError> {
        let first = tokio::time::timeout(Duration::from_millis(ELECTION_DEADLINE_MS), self.next_progress()).await;
        let first = first.map_err(|_elapsed| ProposeError::not_leader(None))?;
        let mut answering: BTreeSet<_> =
            self.status().leader.filter(|node| members.contains(node)).into_iter().collect();
        let collect = async {
            while answering.len() < members.len() {
                tokio::time::sleep(POLL_INTERVAL).await;
                let latest = self.next_progress().await;
                let has_advanced =
                    |node: NodeId| latest.index_of(node).unwrap_or(0) > first.index_of(node).unwrap_or(0);
                answering.extend(members.iter().filter(|node| has_advanced(**node)));
            }
        };
        // At the time limit, the remaining members have not answered.
        let _timed_out = tokio::time::timeout(ANSWER_WAIT, collect).await;
        Ok(answering)
    }

    /// Asks the leader for the progress of all members, until it responds.
    async fn next_progress(&self) -> Progress {
        loop {
            if let Some(progress) = self.progress(REQUEST_TIMEOUT).await {
                return progress;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
