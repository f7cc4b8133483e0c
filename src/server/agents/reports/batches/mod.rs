//! Collects this node's session operations into batches for the Raft log: claims and releases of the ownership of
//! agents, and the reports of agents.
//!
//! Only one numbered batch is in flight at a time, so a retry can never overwrite a newer report.
//! The queue holds at most one update and a few session changes per agent. Quota keys take turns, so an operation waits
//! only for earlier ones of its own token or network.

mod backpressure;
mod drive;
mod op;
mod session_ops;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use ampora_base::net::limits::QuotaKey;
use ampora_base::observability::names;
use ampora_fleet::outcome::OpOutcome;
use ampora_fleet::proposal::SessionOp;
use ampora_fleet::records::{AgentRecord, AgentUpdate, Principal, ReleaseReason, Transport};
use ampora_fleet::state::limits::{ENTRY_BYTES_MAX, OPS_PROPOSED_MAX, RENAME_ROWS};
use ampora_fleet::state::sizes::encoded_bytes;
use ampora_ids::{Epoch, Fence, InstanceUid};
use ampora_raft::Consensus;
use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

pub use self::drive::drive;
use self::op::{Completion, QueuedOp, RequestKey};
use self::session_ops::SessionOps;
use super::pending::PendingReports;
use super::report_limiter::ReportLimiter;

/// The size at which a batch is closed. One more operation still fits into a log entry.
const BATCH_BYTES_MAX: usize = ENTRY_BYTES_MAX - 2 * AgentRecord::BYTES_MAX;

/// The maximum number of rows that one operation needs.
const ROWS_PER_OP_MAX: usize = RENAME_ROWS;

/// The size of an operation at which the rate limits on the number of reports and on their bytes are about equally
/// strict.
const ORDINARY_OP_BYTES: usize = 512;

/// Used as the current time during shutdown: every report is due and no rate limit applies.
const SHUTDOWN_TIME: BootTime = BootTime::MAX;

/// The minimum delay before the rate limit is checked again.
const RATE_LIMIT_RECHECK_MS: u64 = 10;

/// The queue of session operations waiting to be proposed.
#[derive(Debug, Default)]
pub struct Batcher {
    queue: Mutex<OpQueue>,
    wake: Notify,
    /// Wakes the gateways that wait for the queue to shrink.
    has_room: Notify,
    /// The number of queued session operations, for readers that take no lock.
    backlog: AtomicUsize,
    /// The number of operations in the last batch; 0 once there is nothing to propose.
    last_batch_len: AtomicUsize,
    /// Signals that a gateway is waiting for a claim, which also blocks its other agents.
    holds_up_gateway: Notify,
}

#[derive(Debug, Default)]
struct OpQueue {
    /// The epoch in which queued operations are proposed.
    epoch: Epoch,
    /// Whether `epoch` has ended and the next one has not begun.
    is_suspended: bool,
    session_ops: SessionOps,
    /// Wakes the waiting gateways of a team once that team's backlog is gone. The key is `QuotaKey::party`.
    team_has_room: BTreeMap<QuotaKey, Arc<Notify>>,
    /// Outstanding enrollments and renames, so that each is queued only once.
    requests: BTreeSet<RequestKey>,
    reports: PendingReports,
    /// Agents whose reports were dropped at the end of an epoch and must be requested again.
    needing_full_state: BTreeSet<InstanceUid>,
    limiter: ReportLimiter,
    /// Whether a report, and not a session operation, goes next. It alternates with each operation in a batch.
    is_turn_of_reports: bool,
    /// The number of operations in all batches so far. Large ones count as several.
    taken_ops: u64,
}

/// A batch of operations and its epoch.
#[derive(Debug)]
struct OpBatch {
    epoch: Epoch,
    ops: Vec<QueuedOp>,
}

impl Batcher {
    /// Creates an empty queue for `epoch`.
    pub fn new(epoch: Epoch) -> Self {
        let batches = Self::default();
        batches.queue.lock().epoch = epoch;
        batches
    }

    /// Stops proposing until [`Self::resume`] is called with a new epoch.
    pub fn suspend(&self) {
        let mut queue = self.queue.lock();
        queue.is_suspended = true;
        queue.drop_ops_of_ended_epoch();
    }

    /// Resumes proposing in a new epoch. The caller must first have cleared the fences of all agents. Returns the
    /// agents whose reports were dropped.
    pub fn resume(&self, epoch: Epoch) -> BTreeSet<InstanceUid> {
        let mut queue = self.queue.lock();
        queue.drop_ops_of_ended_epoch();
        queue.epoch = epoch;
        queue.is_suspended = false;
        let dropped = std::mem::take(&mut queue.needing_full_state);
        drop(queue);
        self.wake.notify_one();
        dropped
    }

    /// Drops the queued reports of an agent whose session has moved. Returns whether there were
    /// any.
    pub fn drop_reports(&self, uid: InstanceUid) -> bool {
        let mut queue = self.queue.lock();
        let dropped = queue.retain_ops(|queued| queued.survives_epoch() || (queued.reporting_agent() != Some(uid)));
        queue.reports.reset_throttling(uid);
        queue.reports.drop_pending(uid) || dropped.contains(&uid)
    }

    /// Queues a claim. The receiver fails if the node stops first.
    ///
    /// The agent's reports are held until [`Self::finish_claim`]. If the agent disconnects before the claim is
    /// granted, they may be outdated and must be discarded.
    pub fn claim(
        &self,
        uid: InstanceUid,
        quota_key: QuotaKey,
        expected_fence: Option<Fence>,
        transport: Transport,
        first_report: Option<Box<AgentUpdate>>,
    ) -> oneshot::Receiver<OpOutcome> {
        let (sender, receiver) = oneshot::channel();
        let op = SessionOp::Claim { uid, expect: expected_fence, transport, first: first_report };
        let mut queue = self.queue.lock();
        queue.reports.hold(uid);
        queue.session_ops.push_back(QueuedOp { op, quota_key, outcome_sender: Some(sender) });
        self.update_congestion(&queue);
        drop(queue);
        self.wake.notify_one();
        receiver
    }

    /// Releases the reports that were held during the agent's claim, except those that the agent's record already
    /// contains.
    pub fn finish_claim(&self, uid: InstanceUid, record: impl FnOnce() -> Option<Arc<AgentRecord>>) {
        let mut queue = self.queue.lock();
        // Read under the lock, so that the record includes every batch marked as committed.
        queue.reports.drop_if_recorded(uid, record().as_deref());
        queue.reports.release_hold(uid);
        drop(queue);
        self.wake.notify_one();
    }

    /// Drops the pending report of an agent that disconnected before its claim was granted. Returns whether there was
    /// one.
    ///
    /// The agent may send newer data to another node, and the old report must not overwrite it.
    pub fn discard_pending_report(&self, uid: InstanceUid) -> bool {
        self.queue.lock().reports.drop_pending(uid)
    }

    /// Queues the agent's pending reports, followed by the release of its session.
    pub fn release(
        &self,
        uid: InstanceUid,
        quota_key: &QuotaKey,
        fence: Fence,
        reason: ReleaseReason,
        last_sequence: Option<u64>,
    ) {
        let unawaited = |op| QueuedOp { op, quota_key: quota_key.clone(), outcome_sender: None };
        let mut queue = self.queue.lock();
        while let Some(update) = queue.reports.take(uid) {
            queue.session_ops.push_back(unawaited(report(uid, update)));
        }
        queue.reports.reset_throttling(uid);
        queue.session_ops.push_back(unawaited(SessionOp::Release { uid, fence, reason, last_sequence }));
        drop(queue);
        self.wake.notify_one();
    }

    /// Queues the enrollment of an agent with a token or credential.
    pub fn enroll(
        &self,
        uid: InstanceUid,
        quota_key: QuotaKey,
        principal: Principal,
        per_token_max: Option<u32>,
    ) -> oneshot::Receiver<OpOutcome> {
        let (sender, receiver) = oneshot::channel();
        self.push(QueuedOp {
            op: SessionOp::Enroll { uid, principal, per_token_max },
            quota_key,
            outcome_sender: Some(sender),
        });
        receiver
    }

    /// Queues a rename, which moves an agent's record to its newly assigned uid.
    pub fn rename(&self, from: InstanceUid, to: InstanceUid, quota_key: QuotaKey) -> oneshot::Receiver<OpOutcome> {
        let (sender, receiver) = oneshot::channel();
        self.push(QueuedOp { op: SessionOp::Rename { from, to }, quota_key, outcome_sender: Some(sender) });
        receiver
    }

    /// Merges an update into the agent's pending report.
    pub fn report(
        &self,
        uid: InstanceUid,
        quota_key: QuotaKey,
        update: AgentUpdate,
        consensus: &Consensus,
        now: BootTime,
    ) {
        let mut queue = self.queue.lock();
        // Taken under the lock, so that the view includes every batch marked as committed.
        let view = consensus.view();
        let record = view.fleet.agent_record(uid).map(|record| &**record);
        queue.reports.add(uid, quota_key, update, record, now);
        drop(queue);
        self.wake.notify_one();
    }

    /// Adapts the rate limit of reports to the number of agents that this node serves.
    pub(crate) fn set_agent_count(&self, agents: usize) {
        self.queue.lock().limiter.set_agent_count(agents);
    }

    /// See [`PendingReports::forget_quiet_agents`].
    pub(crate) fn forget_quiet_agents(&self, now: BootTime) {
        self.queue.lock().reports.forget_quiet_agents(now);
    }

    /// Returns whether a claim is queued or in flight.
    pub(super) fn has_claims(&self) -> bool {
        self.queue.lock().reports.has_holds()
    }

    /// Returns the number of queued session operations.
    pub fn backlog_len(&self) -> usize {
        self.queue.lock().session_ops.len()
    }

    /// Whether no operation or report is waiting to be committed.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        let queue = self.queue.lock();
        queue.session_ops.is_empty() && queue.reports.is_idle()
    }

    /// Pauses or resumes proposing, to simulate a slow log.
    #[cfg(test)]
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.queue.lock().is_suspended = is_paused;
        self.wake.notify_one();
    }

    fn push(&self, queued: QueuedOp) {
        let mut queue = self.queue.lock();
        if let Some(request_key) = queued.request_key()
            && !queue.requests.insert(request_key)
        {
            // An earlier message has already queued this request.
            return;
        }
        queue.session_ops.push_back(queued);
        drop(queue);
        self.wake.notify_one();
    }

    /// Waits for a new operation, the next due report, or shutdown.
    async fn wait(&self, clock: &dyn Clock, stop: &CancellationToken) {
        let due_at = {
            let queue = self.queue.lock();
            if queue.is_suspended { None } else { queue.reports.next_due() }
        };
        let now = clock.boot_time();
        record_lag(due_at, now);
        let until_due = async {
            match due_at {
                Some(due_at) => {
                    let ms = due_at.ms_since(now).max(RATE_LIMIT_RECHECK_MS);
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.wake.notified() => {}
            () = until_due => {}
            () = stop.cancelled() => {}
        }
    }

    /// Takes the next batch of session operations and due reports.
    ///
    /// If `may_burst` is set, reports may also use the reserve of the rate limit.
    fn next_batch(&self, now: BootTime, may_burst: bool) -> OpBatch {
        let mut queue = self.queue.lock();
        let mut batch = Vec::new();
        if queue.is_suspended {
            return OpBatch { epoch: queue.epoch, ops: batch };
        }
        // Record the lag here too, because a node whose log is the bottleneck never calls `wait`.
        if now != SHUTDOWN_TIME {
            record_lag(queue.reports.next_due(), now);
        }
        let mut rows = 0;
        let mut bytes = 0;
        while rows + ROWS_PER_OP_MAX <= OPS_PROPOSED_MAX && bytes < BATCH_BYTES_MAX {
            let Some(queued) = queue.next_op(now, may_burst) else {
                break;
            };
            rows += rows_of(&queued.op);
            bytes += encoded_bytes(&queued.op);
            batch.push(queued);
        }
        queue.taken_ops += batch.len().max(bytes / ORDINARY_OP_BYTES) as u64;
        OpBatch { epoch: queue.epoch, ops: batch }
    }

    /// Marks the operations of a batch as no longer in flight.
    fn mark_committed(&self, completions: &[Completion]) {
        let mut queue = self.queue.lock();
        for completion in completions {
            match completion {
                Completion::Reported(uid) => queue.reports.mark_committed(*uid),
                Completion::Requested(request_key) => {
                    queue.requests.remove(request_key);
                }
            }
        }
    }

    /// Requeues those operations of a fenced batch that remain valid in a new epoch.
    ///
    /// Returns the agents whose reports were dropped. If the new epoch has not begun yet,
    /// [`Self::resume`] returns them instead.
    fn requeue(&self, batch: OpBatch) -> BTreeSet<InstanceUid> {
        let mut queue = self.queue.lock();
        for queued in batch.ops.into_iter().rev() {
            queue.session_ops.push_front(queued);
        }
        if queue.epoch == batch.epoch {
            queue.is_suspended = true;
        }
        let dropped = queue.retain_ops(QueuedOp::survives_epoch);
        queue.needing_full_state.extend(dropped);
        if queue.is_suspended { BTreeSet::new() } else { std::mem::take(&mut queue.needing_full_state) }
    }
}

impl OpQueue {
    /// Returns the number of operations that are due.
    fn count_waiting(&mut self, now: BootTime) -> usize {
        self.session_ops.len() + self.reports.count_due(now)
    }

    /// Drops the operations that do not survive a new epoch.
    fn drop_ops_of_ended_epoch(&mut self) {
        let mut dropped = self.retain_ops(QueuedOp::survives_epoch);
        dropped.extend(self.reports.drop_all());
        self.needing_full_state.append(&mut dropped);
    }

    /// Keeps only the operations that satisfy `keep`. Returns the agents whose reports were
    /// dropped.
    fn retain_ops(&mut self, keep: impl Fn(&QueuedOp) -> bool) -> BTreeSet<InstanceUid> {
        let mut dropped = BTreeSet::new();
        self.session_ops.retain(|queued| {
            if keep(queued) {
                return true;
            }
            if let Some(uid) = queued.reporting_agent() {
                self.reports.mark_committed(uid);
                dropped.insert(uid);
            }
            if let Some(request_key) = queued.request_key() {
                self.requests.remove(&request_key);
            }
            false
        });
        dropped
    }

    /// Takes a session operation or a report. They alternate, so that agents that keep reconnecting cannot hold back
    /// the reports of other quota keys.
    fn next_op(&mut self, now: BootTime, may_burst: bool) -> Option<QueuedOp> {
        self.is_turn_of_reports = !self.is_turn_of_reports;
        let may_report = self.is_turn_of_reports || self.session_ops.is_empty();
        may_report.then(|| self.next_report(now, may_burst)).flatten().or_else(|| self.session_ops.pop())
    }

    /// Takes a due report of the quota key whose turn it is, if the rate limit allows it. A report does not overtake
    /// the session operations of its quota key or its agent.
    fn next_report(&mut self, now: BootTime, may_burst: bool) -> Option<QueuedOp> {
        if now != SHUTDOWN_TIME && !self.limiter.allows(now, may_burst) {
            return None;
        }
        let (quota_key, uid) = self.reports.next_turn(now)?;
        if self.session_ops.len_of(&quota_key) > 0 || self.session_ops.has_agent(uid) {
            return None;
        }
        let op = report(uid, self.reports.take_and_throttle(uid, now)?);
        self.limiter.charge(encoded_bytes(&op), now);
        Some(QueuedOp { op, quota_key, outcome_sender: None })
    }
}

fn record_lag(due_at: Option<BootTime>, now: BootTime) {
    let late_ms = due_at.map_or(0, |due_at| now.ms_since(due_at));
    metrics::gauge!(names::REPORT_LAG).set(Duration::from_millis(late_ms).as_secs_f64());
}

fn rows_of(op: &SessionOp) -> usize {
    match op {
        SessionOp::Claim { .. } | SessionOp::Release { .. } | SessionOp::Report { .. } => 1,
        SessionOp::Enroll { principal: Principal::Token(_), .. } => 2,
        SessionOp::Enroll { principal: Principal::Agent(_), .. } => 4,
        SessionOp::Rename { .. } => RENAME_ROWS,
    }
}

fn report(uid: InstanceUid, update: AgentUpdate) -> SessionOp {
    SessionOp::Report { uid, update: Box::new(update) }
}

#[cfg(test)]
mod tests;
