//! The task that proposes this node's batches of session operations to the Raft log, one at a time.
//!
//! Batches are numbered from 1 in each epoch. A new epoch begins whenever the node registers with the cluster.
//!
//! Without a quorum, the task logs one warning and keeps retrying.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_cluster::origin;
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::outcome::{OpOutcome, Rejection};
use ampora_fleet::proposal::{NodeBatch, SessionOp};
use ampora_fleet::records::SessionRecord;
use ampora_fleet::state::limits::OPS_PROPOSED_MAX;
use ampora_ids::{Epoch, InstanceUid};
use ampora_raft::ProposeError;
use ampora_time::BootTime;
use ampora_time::Clock;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Batcher, Completion, OpBatch, QueuedOp, SHUTDOWN_TIME};
use crate::node::LocalNode;
use crate::reports::{Reports, admission};

/// The first delay before a failed batch is retried. It doubles up to [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The pauses in which a batch is gathered, in milliseconds. It is proposed after a pause in which it has not grown.
const PAUSES_WHILE_QUIET_MS: &[u64] = &[4; 12];
const PAUSES_WHILE_BUSY_MS: &[u64] = &[30, 30, 60, 120, 120, 120];

/// The time after which only a batch of nothing but reports is gathered further. Neither this time nor a pause may use
/// up `CLAIM_WAIT`, in which a claim must also be committed.
const CLAIM_GATHERING_MS_MAX: u64 = 120;

/// The size of the last batch from which the node counts as busy.
const BUSY_BATCH_OPS: usize = 8;

impl Batcher {
    /// Waits while more operations keep arriving, up to a full batch.
    ///
    /// A log entry costs every node as much processor time as dozens of operations in it, and the reports of one agent
    /// merge while they wait. Nothing waits on a quiet node, because its queue is empty after a commit.
    pub(super) async fn gather(&self, clock: &dyn Clock) {
        let mut previous_count = (!self.is_busy()).then_some(0);
        let mut waited_ms = 0;
        for &pause_ms in if self.is_busy() { PAUSES_WHILE_BUSY_MS } else { PAUSES_WHILE_QUIET_MS } {
            let waiting = self.queue.lock().count_waiting(clock.boot_time());
            let is_overdue = waited_ms >= CLAIM_GATHERING_MS_MAX && self.backlog_len() > 0;
            if Some(waiting) <= previous_count || waiting >= OPS_PROPOSED_MAX || is_overdue {
                return;
            }
            previous_count = Some(waiting);
            waited_ms += pause_ms;
            if tokio::time::timeout(Duration::from_millis(pause_ms), self.holds_up_gateway.notified()).await.is_ok() {
                return;
            }
        }
    }

    /// Notes that a gateway is about to wait for a claim. The next batch does not wait for more operations.
    pub(crate) fn skip_gathering(&self) {
        self.holds_up_gateway.notify_one();
    }

    /// Returns whether the last batch was large, which means that fifty or more operations arrive per second.
    pub(crate) fn is_busy(&self) -> bool {
        self.last_batch_len.load(Ordering::Relaxed) >= BUSY_BATCH_OPS
    }

    /// Returns how overdue the oldest pending report is, in milliseconds.
    pub fn lag_ms(&self, now: BootTime) -> u64 {
        let due_at = self.queue.lock().reports.next_due();
        due_at.map_or(0, |due_at| now.ms_since(due_at))
    }

    /// Returns how many operations have been proposed so far. All except those in the last batch have an outcome.
    pub(crate) fn taken_ops(&self) -> u64 {
        self.queue.lock().taken_ops
    }
}

/// Proposes batches until `stop` is cancelled, then flushes the queue.
pub async fn drive(reports: Arc<Reports>, stop: CancellationToken) {
    let batches = &reports.batches;
    let mut epoch = reports.node.liveness.epoch();
    let mut number = 1;
    // Stays empty unless `Mutant::ReportsOutOfOrder` is active.
    let mut withheld = Vec::new();
    loop {
        stop.run_until_cancelled(admission::delay_claims(&reports)).await;
        let is_stopping = stop.is_cancelled();
        let now = if is_stopping { SHUTDOWN_TIME } else { reports.node.clock.boot_time() };
        let batch = batches.next_batch(now, !reports.node.consensus.is_store_behind());
        batches.wake_gateways(batch.ops.len());
        batches.last_batch_len.store(batch.ops.len(), Ordering::Relaxed);
        if batch.ops.is_empty() {
            if is_stopping {
                return;
            }
            batches.wait(&*reports.node.clock, &stop).await;
            continue;
        }
        if batch.epoch != epoch {
            epoch = batch.epoch;
            number = 1;
        }
        match commit(&reports.node, number, batch, &mut withheld, &stop).await {
            BatchResult::Committed(completed, ignored) => {
                reports.sessions.request_full_states(ignored);
                batches.mark_committed(&completed);
                number += 1;
                let ops = overtaken_reports(&completed, &mut withheld);
                if !ops.is_empty() {
                    let batch = OpBatch { epoch, ops };
                    drop(commit(&reports.node, number, batch, &mut withheld, &stop).await);
                    number += 1;
                }
                stop.run_until_cancelled(batches.gather(&*reports.node.clock)).await;
            }
            BatchResult::Fenced(batch) => {
                reports.sessions.request_full_states(batches.requeue(batch));
                reports.node.liveness.recheck(epoch);
            }
            BatchResult::Rejected(completed) => {
                batches.mark_committed(&completed);
                reports
                    .sessions
                    .request_full_states(completed.iter().filter_map(Completion::reporting_agent).collect());
            }
            BatchResult::Stopped => return,
        }
    }
}

/// The result of proposing a batch.
enum BatchResult {
    /// The batch was applied. The set holds the agents whose reports were ignored because this node
    /// does not own them yet.
    Committed(Vec<Completion>, BTreeSet<InstanceUid>),
    /// The batch's epoch has ended, so it had no effect.
    Fenced(OpBatch),
    /// The fleet rejected the batch, which indicates a bug. Its agents must report their full
    /// state.
    Rejected(Vec<Completion>),
    Stopped,
}

/// Supports [`Mutant::ReportsOutOfOrder`]: returns the withheld reports that newer ones have
/// overtaken.
fn overtaken_reports(completed: &[Completion], withheld: &mut Vec<QueuedOp>) -> Vec<QueuedOp> {
    let newer: BTreeSet<_> = completed.iter().filter_map(Completion::reporting_agent).collect();
    let is_due = |op: &mut QueuedOp| op.reporting_agent().is_some_and(|uid| newer.contains(&uid));
    withheld.extract_if(.., is_due).collect()
}

/// Retries one batch until it has an outcome, and passes the results to the waiting callers.
async fn commit(
    node: &LocalNode,
    number: u64,
    mut batch: OpBatch,
    withheld: &mut Vec<QueuedOp>,
    stop: &CancellationToken,
) -> BatchResult {
    let mut retry_delay = RETRY_FIRST;
    let mut has_warned = false;
    loop {
        let proposal = NodeBatch {
            node: node.id,
            epoch: batch.epoch,
            number,
            agents_max: node.agents_max,
            ops: batch.ops.iter().map(|queued| queued.op.clone()).collect(),
        };
        let attempt = node.consensus.propose(origin::of_node(node.id), proposal);
        match attempt.await {
            Ok(verdict) => {
                if has_warned {
                    tracing::info!(batch = number, "session batches are being committed again");
                }
                let outcomes = match verdict {
                    Ok(outcomes) => outcomes,
                    Err(Rejection::Gap { last }) if last >= number => {
                        // An earlier attempt was applied but its response was lost. Derive the outcomes
                        // from the fleet.
                        let ops = batch.ops.iter();
                        ops.map(|queued| infer_outcome(node, batch.epoch, &queued.op)).collect()
                    }
                    Err(Rejection::Fenced(_)) => return BatchResult::Fenced(batch),
                    Err(rejection) => {
                        tracing::error!(%rejection, batch = number, "a session batch was rejected");
                        return BatchResult::Rejected(completions(&batch));
                    }
                };
                let completed = completions(&batch);
                let ignored = ignored_reports(&batch, &outcomes);
                for (uid, new_uid) in refused_renames(&batch, &outcomes) {
                    tracing::warn!(
                        agent = %uid,
                        %new_uid,
                        "an agent has too many queued deliveries to move to its new instance UID; its record and its \
                         deliveries stay under the old one"
                    );
                }
                let senders = batch.ops.into_iter().map(|queued| queued.outcome_sender);
                send_outcomes(senders, outcomes);
                return BatchResult::Committed(completed, ignored);
            }
            Err(ProposeError::Stopped) => return BatchResult::Stopped,
            Err(error) => {
                // A busy leader slows this node down with brief `Overloaded` errors, which need no warning.
                let is_routine = matches!(error, ProposeError::Overloaded) && retry_delay < RETRY_MAX;
                if !is_routine && !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, batch = number, "cannot commit a session batch; retrying");
                }
                if stop.is_cancelled() {
                    return BatchResult::Stopped;
                }
                if mutants::is_active(Mutant::ReportsOutOfOrder) {
                    let ops = batch.ops.drain(..);
                    let (reports, rest) = ops.partition(|op| op.reporting_agent().is_some());
                    withheld.extend::<Vec<_>>(reports);
                    batch.ops = rest;
                }
                tokio::time::sleep(retry_delay).await;
                retry_delay = (retry_delay * 2).min(RETRY_MAX);
            }
        }
    }
}

fn send_outcomes(senders: impl Iterator<Item = Option<oneshot::Sender<OpOutcome>>>, outcomes: Vec<OpOutcome>) {
    for (sender, outcome) in senders.zip(outcomes) {
        if let Some(sender) = sender {
            // The caller may have timed out; the operation took effect regardless.
            drop(sender.send(outcome));
        }
    }
}

/// Derives the outcome of an operation from the fleet, for a batch that was applied but whose response was lost.
fn infer_outcome(node: &LocalNode, epoch: Epoch, op: &SessionOp) -> OpOutcome {
    let view = node.consensus.view();
    let session = |uid| view.fleet.agent_record(uid).and_then(|record| record.session);
    let is_ours = |recorded: &SessionRecord| recorded.node == node.id && recorded.epoch == epoch;
    let uid = match op {
        SessionOp::Claim { uid, .. } => *uid,
        // The caller checks the fleet again on the agent's next message.
        SessionOp::Enroll { .. } => return OpOutcome::NotOwner,
        SessionOp::Report { uid, .. } => {
            return match session(*uid) {
                Some(recorded) if is_ours(&recorded) => OpOutcome::Done,
                Some(_) | None => OpOutcome::NotOwner,
            };
        }
        SessionOp::Release { .. } | SessionOp::Rename { .. } => return OpOutcome::Done,
    };
    match session(uid) {
        Some(recorded) if is_ours(&recorded) => {
            OpOutcome::Granted { fence: recorded.fence, last_sequence: None, created: false }
        }
        Some(recorded) => OpOutcome::Conflict(recorded),
        None => OpOutcome::AgentLimit,
    }
}

/// Returns the agents whose reports had no effect, because this node did not own them.
fn ignored_reports(batch: &OpBatch, outcomes: &[OpOutcome]) -> BTreeSet<InstanceUid> {
    let results = batch.ops.iter().zip(outcomes);
    results
        .filter(|(_, outcome)| **outcome == OpOutcome::NotOwner)
        .filter_map(|(queued, _)| queued.reporting_agent())
        .collect()
}

/// Returns the old and the new uid of each rename that did not fit into the log entry. No caller waits for it.
pub(super) fn refused_renames(batch: &OpBatch, outcomes: &[OpOutcome]) -> Vec<(InstanceUid, InstanceUid)> {
    let mut refused = Vec::new();
    for (queued, outcome) in batch.ops.iter().zip(outcomes) {
        if let SessionOp::Rename { from, to } = &queued.op
            && *outcome == OpOutcome::TooLarge
        {
            refused.push((*from, *to));
        }
    }
    refused
}

fn completions(batch: &OpBatch) -> Vec<Completion> {
    batch.ops.iter().filter_map(QueuedOp::completion).collect()
}
