//! Turns proposals (requested changes to the replicated state) into log entries.
//!
//! The leader assigns a time to the proposal and writes it. Other nodes forward it to the leader once. The call
//! returns when this node has applied the entry. All waits are limited, and each error indicates whether the proposal
//! may have taken effect.

use std::io;
use std::time::Duration;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{Command, CommandResult, Entry, Origin, Proposal, SessionOp};
use ampora_fleet::state::limits::{ENTRY_BYTES_MAX, ENTRY_HEAD_BYTES};
use ampora_fleet::state::sizes::encoded_bytes;
use ampora_ids::NodeId;
use ampora_time::Clock;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, RaftError};

use crate::handle::Consensus;
use crate::wire::{Committed, ProposeError, RaftRequest, Request, Response};

/// How long to wait for an outcome. After this time, the outcome is reported as unknown.
pub(super) const PROPOSE_DEADLINE: Duration = Duration::from_secs(10);

/// How long to keep waiting for the old leader after a leader change. Its response may be in transit.
const LEADER_CHANGE_GRACE: Duration = Duration::from_secs(1);

/// How long to retry a write while this node is about to become the leader, or leads without a Raft leader lease yet.
const LEADER_LEASE_DEADLINE: Duration = Duration::from_secs(2);

/// How long a proposal waits for a leader. This covers an election and the new leader's first entry.
pub(super) const ELECTION_DEADLINE_MS: u64 = 4_000;

/// The first delay between attempts. It doubles up to `RETRY_MAX`.
const RETRY_FIRST: Duration = Duration::from_millis(5);
const RETRY_MAX: Duration = Duration::from_millis(200);

/// The value of [`crate::RowStore::backlog_percent`] above which a node stops proposing bursts of agent reports.
const STORE_BEHIND_PERCENT: usize = 12;

/// The value of [`crate::RowStore::backlog_percent`] above which the leader refuses batches of reports. The remaining
/// capacity is kept for leases and operators.
const REFUSE_REPORTS_PERCENT: usize = 50;

/// Returns `true` if a proposal consists mostly of agents' reports. The sending node retries them, so they can wait.
fn is_deferrable(proposal: &Proposal) -> bool {
    let Proposal::NodeBatch(batch) = proposal else {
        return false;
    };
    let is_report = |op: &&SessionOp| matches!(op, SessionOp::Report { .. });
    batch.ops.iter().filter(is_report).count() * 2 > batch.ops.len()
}

impl Consensus {
    /// Returns `true` if this node applies entries faster than it writes their rows.
    pub fn is_store_behind(&self) -> bool {
        self.store.backlog_percent() > STORE_BEHIND_PERCENT
    }

    /// Proposes a change, through the leader if necessary. Returns its output when this node has applied the entry.
    ///
    /// # Errors
    /// [`ProposeError`] indicates whether the proposal may have taken effect.
    pub async fn propose<C: Command>(&self, origin: Origin, command: C) -> Result<CommandResult<C>, ProposeError> {
        Ok(self.submit(origin, command.into()).await?.outcome.into_result())
    }

    /// Like [`Self::propose`], for a proposal of any kind. Also returns the index of the entry.
    ///
    /// # Errors
    /// See [`Self::propose`].
    pub fn submit(&self, origin: Origin, proposal: Proposal) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            let started_at = self.clock.boot_time();
            let mut pause = RETRY_FIRST;
            let result = loop {
                let attempt = match self.remote_leader() {
                    Some(leader) => self.forward(leader, &origin, &proposal).await,
                    None => self.propose_locally(origin.clone(), proposal.clone()).await,
                };
                // After `NotLeader`, the proposal has had no effect, so it is safe to try again after an election.
                let is_transient = matches!(attempt, Err(ProposeError::NotLeader { .. }));
                let waited_ms = self.clock.boot_time().ms_since(started_at);
                if !is_transient || waited_ms >= ELECTION_DEADLINE_MS {
                    break attempt;
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
            };
            if let Ok(committed) = &result {
                self.wait_applied(committed.index).await;
            }
            let took_ms = self.clock.boot_time().ms_since(started_at);
            self.timings.record_proposal(Duration::from_millis(took_ms));
            result
        })
    }

    /// The leader, if it is another node.
    pub(super) fn remote_leader(&self) -> Option<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader.filter(|leader| *leader != metrics.id);
        leader.map(NodeId)
    }

    async fn forward(&self, leader: NodeId, origin: &Origin, proposal: &Proposal) -> Result<Committed, ProposeError> {
        let request = RaftRequest(Request::Propose { origin: origin.clone(), proposal: Box::new(proposal.clone()) });
        let response = self.call(leader, request).await?;
        if let Response::Proposed(result) = response {
            return result;
        }
        Err(unexpected_response(&response))
    }

    /// Sends a request to the leader. If it may have arrived but no response does, the error is
    /// [`ProposeError::OutcomeUnknown`].
    pub(super) async fn call(&self, leader: NodeId, request: RaftRequest) -> Result<Response, ProposeError> {
        let pending_call = self.network.call(leader, request, PROPOSE_DEADLINE);
        let result = tokio::select! {
            result = tokio::time::timeout(PROPOSE_DEADLINE, pending_call) => result,
            () = self.wait_for_other_leader(leader) => return Err(ProposeError::OutcomeUnknown),
        };
        match result {
            Ok(Ok(response)) => Ok(response.0),
            Ok(Err(error)) if error.kind() == io::ErrorKind::NotConnected => Err(ProposeError::not_leader(None)),
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }

    /// Returns shortly after another node has replaced `leader`. This ends a call whose connection to `leader` has
    /// broken without reporting an error.
    async fn wait_for_other_leader(&self, leader: NodeId) {
        let mut metrics = self.raft.metrics();
        loop {
            let current = metrics.borrow_watched().current_leader;
            if current.is_some_and(|current| current != leader.0) {
                tokio::time::sleep(LEADER_CHANGE_GRACE).await;
                return;
            }
            if metrics.changed().await.is_err() {
                // The log has stopped. The call has its own time limit.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Proposes a change on this node, which must be the leader. Returns when this node has applied the entry.
    pub(super) async fn propose_locally(&self, origin: Origin, proposal: Proposal) -> Result<Committed, ProposeError> {
        if self.store.is_overloaded()
            || self.store.backlog_percent() > REFUSE_REPORTS_PERCENT && is_deferrable(&proposal)
        {
            return Err(ProposeError::Overloaded);
        }
        if let Some(reason) = self.store.refusal() {
            return Err(ProposeError::Unavailable(reason));
        }
        self.view.load().fleet.check_level(&proposal).map_err(|error| ProposeError::Unavailable(error.to_string()))?;
        let entry = self.new_entry(origin, proposal);
        if encoded_bytes(&entry) > ENTRY_BYTES_MAX + ENTRY_HEAD_BYTES {
            // The log would reject the entry, and a rejected write is fatal for consensus.
            return Ok(Committed {
                index: self.view.load().applied_index,
                outcome: Outcome::Rejected(Rejection::TooLarge("entry".into())),
            });
        }
        let result = tokio::time::timeout(PROPOSE_DEADLINE, self.write(entry)).await;
        result.unwrap_or(Err(ProposeError::OutcomeUnknown))
    }

    /// Creates an entry with the current fleet time and wall time.
    fn new_entry(&self, origin: Origin, proposal: Proposal) -> Entry {
        Entry { fleet_time: self.fleet_time(), wall_time: self.clock.wall_time(), origin, proposal }
    }

    /// Appends the entry to the log, and waits for its outcome. Each attempt gives the entry a new time.
    async fn write(&self, entry: Entry) -> Result<Committed, ProposeError> {
        let mut pause = RETRY_FIRST;
        let mut waited = Duration::ZERO;
        loop {
            let entry = self.new_entry(entry.origin.clone(), entry.proposal.clone());
            let forward = match self.raft.client_write(entry).await {
                Ok(response) => {
                    return Ok(Committed { index: response.log_id.index, outcome: response.data });
                }
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => forward,
                Err(RaftError::APIError(
                    ClientWriteError::LogEntryDiscarded(_)
                    | ClientWriteError::ChangeMembershipError(_)
                    | ClientWriteError::PreconditionFailed(_),
                )) => return Err(ProposeError::OutcomeUnknown),
                Err(RaftError::Fatal(_)) => return Err(ProposeError::Stopped),
            };
            let own_id = self.raft.metrics().borrow_watched().id;
            let other_leader = forward.leader_id.filter(|leader| *leader != own_id);
            // Without a lease or during a transfer of leadership, this node may become the leader in a moment.
            let is_transient = forward.reason != ForwardReason::NotLeader && other_leader.is_none();
            if !is_transient || waited >= LEADER_LEASE_DEADLINE {
                return Err(ProposeError::not_leader(other_leader.map(NodeId)));
            }
            tokio::time::sleep(pause).await;
            waited += pause;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// Waits until this node has applied `index`, so that later reads on it include the change.
    ///
    /// If the node is too far behind, this returns after a time limit.
    pub(super) async fn wait_applied(&self, index: u64) {
        let caught_up = async {
            let mut metrics = self.raft.metrics();
            while self.view.load().applied_index < index {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(PROPOSE_DEADLINE, caught_up).await.is_err() {
            tracing::warn!(index, "this node has not caught up with the committed entries in time");
        }
    }
}

/// Maps an unexpected response to an error. Whether the request took effect is unknown.
pub(super) fn unexpected_response(response: &Response) -> ProposeError {
    if let Response::Refused(reason) = response {
        return ProposeError::Unavailable(reason.to_string());
    }
    ProposeError::OutcomeUnknown
}
