//! Exports audit records and finished deliveries from the fleet to Postgres.
//!
//! Only the node that holds the lease exports. Postgres checks the lease's fence, a number that grows with each new
//! holder, and so rejects writes from a former holder. Retention waits for the export before it deletes data.
//!
//! Rows are stored under a lineage: the random ID of one continuous history, which changes when a cluster is restored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::history::DropReason;
use ampora_fleet::records::{Delivery, Dispatch, DispatchAction, DispatchState};
use ampora_fleet::state::Fleet;
use ampora_history::names::{delivery_error, delivery_state};
use ampora_history::postgres::backoff::Backoff;
use ampora_history::postgres::{PostgresHandle, PostgresTask};
use ampora_ids::{DispatchId, InstanceUid};
use ampora_storage_history::postgres::envelopes::{FinishedDelivery, write_deliveries};
use ampora_storage_history::postgres::lease::LeaseFence;
use ampora_storage_history::postgres::{CursorMove, Error, audit, cursor, lineage};

use crate::leases::LeaseGuard;

/// The interval between export passes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The number of passes after which the cursors are compared with those in Postgres.
const PASSES_PER_CHECK: u32 = 5;

/// The maximum number of audit records per transaction. Each is read from the store.
const AUDIT_RECORDS_MAX: u64 = 256;

/// The maximum number of deliveries per transaction.
const DELIVERIES_MAX: usize = 2_000;

/// The number of deliveries examined before yielding to other tasks.
const DELIVERIES_PER_YIELD: usize = 4_096;

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, postgres: PostgresHandle) {
    let _guard = postgres.task_guard(PostgresTask::AuditExport);
    let mut backoff = Backoff::default();
    let mut position = ExportPosition::default();
    loop {
        postgres.wait_for_schema().await;
        if !lease.is_held() {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        match export_pending(&lease, &postgres, &mut position).await {
            Ok(()) => {
                postgres.report_success(PostgresTask::AuditExport);
                backoff.reset();
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Err(Error::StaleFence { name, fence }) => {
                // Postgres has seen the fence of a newer lease holder.
                tracing::debug!(lease = name, fence, "another node exports the audit");
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Err(error) => {
                postgres.report_failure(PostgresTask::AuditExport, error.reason());
                // Reload the cursors, because a write that returned an error may have been committed, and Postgres may
                // have lost a write that it confirmed.
                position.discard_cursors();
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }
}

/// How far the export has progressed. Caches the cursors that are stored in Postgres.
#[derive(Debug, Default)]
struct ExportPosition {
    /// The lineage of the fleet.
    fleet_lineage: u128,
    /// The lineage under which rows are written; `None` until it is loaded.
    lineage: Option<u128>,
    /// The sequence number of the last exported audit record; `None` until it is loaded.
    audit_seq: Option<u64>,
    /// The last audit record that was counted as dropped, because it was deleted before it could be exported.
    last_dropped_seq: u64,
    /// The exported deliveries; `None` until their cursor is loaded.
    deliveries: Option<ExportedDeliveries>,
    /// The number of passes since the cursors were loaded or checked.
    unchecked_passes: u32,
}

impl ExportPosition {
    /// Makes the next pass load the cursors again.
    fn discard_cursors(&mut self) {
        *self = Self { fleet_lineage: self.fleet_lineage, last_dropped_seq: self.last_dropped_seq, ..Self::default() };
    }

    /// Discards the cursors if Postgres has lost rows, for example in a failover to a lagging standby. The next write
    /// would detect that too, but it may be days away.
    async fn check_cursors(&mut self, postgres: &PostgresHandle) -> Result<(), Error> {
        self.unchecked_passes = (self.unchecked_passes + 1) % PASSES_PER_CHECK;
        if self.unchecked_passes != 0 {
            return Ok(());
        }
        let Some(lineage) = self.lineage else { return Ok(()) };
        let mut connection = postgres.servers.primary().await?;
        let audit_seq = cursor::read_committed(&mut connection, &cursor::audit_key(lineage)).await?;
        let dispatch = cursor::read_committed(&mut connection, &cursor::dispatch_key(lineage)).await?;
        if self.audit_seq > Some(audit_seq)
            || self.deliveries.as_ref().is_some_and(|deliveries| deliveries.upto.0 > dispatch)
        {
            tracing::warn!(audit_seq, "Postgres has lost exported rows, as after a failover: they are exported again");
            self.discard_cursors();
        }
        Ok(())
    }
}

/// Exports everything that is currently pending.
async fn export_pending(
    lease: &LeaseGuard,
    postgres: &PostgresHandle,
    position: &mut ExportPosition,
) -> Result<(), Error> {
    let fence = lease.for_postgres();
    let fleet_lineage = fence.lineage;
    if position.fleet_lineage != fleet_lineage {
        *position = ExportPosition { fleet_lineage, ..ExportPosition::default() };
    }
    position.check_cursors(postgres).await?;
    let lineage = match position.lineage {
        Some(lineage) => lineage,
        None => resolve_lineage(lease, postgres, fleet_lineage).await?,
    };
    position.lineage = Some(lineage);
    let fence = LeaseFence { lineage, ..fence };
    while lease.is_held() && export_audit_batch(lease, postgres, fence, position).await? {}
    while lease.is_held() && export_delivery_batch(lease, postgres, fence, position).await? {}
    Ok(())
}

/// Returns the lineage under which to write rows.
///
/// Starts a new lineage if the last exported audit record is missing from the fleet or differs from
/// the fleet's copy. Either means that an older disk was restored.
async fn resolve_lineage(lease: &LeaseGuard, postgres: &PostgresHandle, fleet_lineage: u128) -> Result<u128, Error> {
    let consensus = &lease.node().consensus;
    // A new lease holder may not have applied everything that its predecessor exported.
    let is_caught_up = consensus.read_barrier().await.is_ok();
    let mut connection = postgres.servers.primary().await?;
    let current = lineage::current(&mut connection, fleet_lineage).await?;
    let key = cursor::audit_key(current);
    let exported_seq = cursor::read_committed(&mut connection, &key).await?;
    if exported_seq == 0 || !is_caught_up {
        return Ok(current);
    }
    let exported_hash = audit::hash_of(&mut connection, current, exported_seq).await?;
    let local_record = consensus.read_audit(exported_seq..=exported_seq).await.pop();
    let local_hash = local_record.and_then(Result::ok).flatten().map(|record| record.hash);
    let has_diverged = local_hash.zip(exported_hash).is_some_and(|(local, exported)| local != exported);
    let last = consensus.view().fleet.audit().last;
    if last >= exported_seq && !has_diverged {
        return Ok(current);
    }
    tracing::warn!(
        last,
        exported = exported_seq,
        "Postgres has audit records that this fleet does not have, as after a restored disk: the export continues as another lineage"
    );
    lineage::record_reset(&mut connection, fleet_lineage).await
}

/// Exports the next audit records. Returns `false` if there are none.
async fn export_audit_batch(
    lease: &LeaseGuard,
    postgres: &PostgresHandle,
    lease_fence: LeaseFence,
    position: &mut ExportPosition,
) -> Result<bool, Error> {
    let consensus = &lease.node().consensus;
    let head = consensus.view().fleet.audit().clone();
    let exported_seq = match position.audit_seq {
        Some(exported_seq) => exported_seq,
        None => {
            let mut connection = postgres.servers.primary().await?;
            let key = cursor::audit_key(lease_fence.lineage);
            cursor::read_committed(&mut connection, &key).await?
        }
    };
    position.audit_seq = Some(exported_seq);
    let first = (exported_seq + 1).max(head.first);
    if exported_seq > 0 {
        // At the fleet's size limit, the oldest records are deleted even if not exported.
        DropReason::Overdue.count((first - 1).saturating_sub(exported_seq.max(position.last_dropped_seq)));
        position.last_dropped_seq = position.last_dropped_seq.max(first - 1);
    }
    if first > head.last {
        return Ok(false);
    }
    let last = head.last.min(first + AUDIT_RECORDS_MAX - 1);
    let mut records = Vec::new();
    let mut damaged_count = 0;
    for (seq, read) in (first..=last).zip(consensus.read_audit(first..=last).await) {
        match read {
            Ok(Some(record)) => records.push(record),
            // The record was deleted concurrently.
            Ok(None) => {}
            Err(error) => {
                tracing::error!(seq, %error, "skipping the export of a damaged audit record");
                damaged_count += 1;
            }
        }
    }
    let mut connection = postgres.servers.primary().await?;
    let step = CursorMove { from: exported_seq, upto: last };
    position.audit_seq = Some(audit::write_audit(&mut connection, lease_fence, step, &records).await?);
    DropReason::Damaged.count(damaged_count);
    Ok(true)
}

/// Exports the next finished deliveries. Returns `false` if there are none.
async fn export_delivery_batch(
    lease: &LeaseGuard,
    postgres: &PostgresHandle,
    lease_fence: LeaseFence,
    position: &mut ExportPosition,
) -> Result<bool, Error> {
    let exported = match position.deliveries.take() {
        Some(exported) => exported,
        None => {
            let mut connection = postgres.servers.primary().await?;
            let key = cursor::dispatch_key(lease_fence.lineage);
            ExportedDeliveries::up_to(DispatchId(cursor::read_committed(&mut connection, &key).await?))
        }
    };
    let exported = position.deliveries.insert(exported);
    let view = lease.node().consensus.view();
    let batch = exported.next_batch(&view.fleet).await;
    if batch.adds_nothing_to(exported) {
        return Ok(false);
    }
    let step = CursorMove { from: exported.upto.0, upto: batch.upto.0 };
    let mut connection = postgres.servers.primary().await?;
    write_deliveries(&mut connection, lease_fence, step, &batch.rows).await?;
    exported.record_written(batch);
    Ok(true)
}

/// Tracks exported deliveries. Dispatches up to `upto` are completely exported; `partly_exported` lists the exported
/// deliveries of later dispatches.
#[derive(Debug)]
struct ExportedDeliveries {
    upto: DispatchId,
    partly_exported: BTreeMap<DispatchId, BTreeSet<InstanceUid>>,
}

/// The deliveries for one transaction.
#[derive(Debug, Default)]
struct DeliveryBatch {
    rows: Vec<FinishedDelivery>,
    /// The last dispatch that is completely exported after this batch.
    upto: DispatchId,
}

impl DeliveryBatch {
    fn adds_nothing_to(&self, exported: &ExportedDeliveries) -> bool {
        self.rows.is_empty() && self.upto <= exported.upto
    }
}

impl ExportedDeliveries {
    fn up_to(upto: DispatchId) -> Self {
        Self { upto, partly_exported: BTreeMap::new() }
    }

    /// Collects up to [`DELIVERIES_MAX`] finished deliveries that are not exported yet.
    async fn next_batch(&self, fleet: &Fleet) -> DeliveryBatch {
        let newest_first = fleet.dispatches(None);
        let mut dispatches: Vec<&Arc<Dispatch>> = newest_first.take_while(|dispatch| dispatch.id > self.upto).collect();
        dispatches.reverse();
        let empty = BTreeSet::new();
        let mut batch = DeliveryBatch { upto: self.upto, ..DeliveryBatch::default() };
        // A gap in the IDs is a dispatch that retention has removed. It has no deliveries, so it counts as exported.
        let mut is_contiguous = true;
        for dispatch in dispatches {
            let exported = self.partly_exported.get(&dispatch.id).unwrap_or(&empty);
            let is_complete = self.collect(fleet, dispatch, exported, &mut batch).await;
            is_contiguous &= is_complete && matches!(dispatch.state, DispatchState::Done { .. });
            if is_contiguous {
                batch.upto = dispatch.id;
            }
            if batch.rows.len() >= DELIVERIES_MAX {
                break;
            }
        }
        batch
    }

    /// Adds the finished, unexported deliveries of one dispatch to `batch`. Returns `false` if they do not all fit.
    async fn collect(
        &self,
        fleet: &Fleet,
        dispatch: &Dispatch,
        exported: &BTreeSet<InstanceUid>,
        batch: &mut DeliveryBatch,
    ) -> bool {
        let counts = &dispatch.counts;
        let finished = counts.succeeded + counts.failed + counts.expired + counts.cancelled;
        if exported.len() as u64 >= u64::from(finished) {
            return true;
        }
        for (number, delivery) in fleet.deliveries(dispatch.id, None).enumerate() {
            if number % DELIVERIES_PER_YIELD == DELIVERIES_PER_YIELD - 1 {
                tokio::task::yield_now().await;
            }
            if exported.contains(&delivery.agent) {
                continue;
            }
            let Some(row) = to_row(dispatch, delivery) else {
                continue;
            };
            if batch.rows.len() >= DELIVERIES_MAX {
                return false;
            }
            batch.rows.push(row);
        }
        true
    }

    fn record_written(&mut self, batch: DeliveryBatch) {
        for row in batch.rows {
            let exported = self.partly_exported.entry(row.dispatch).or_default();
            exported.insert(row.agent);
        }
        self.upto = batch.upto;
        self.partly_exported = self.partly_exported.split_off(&DispatchId(batch.upto.0 + 1));
    }
}

/// Converts a delivery into its row; `None` if it has not finished.
fn to_row(dispatch: &Dispatch, delivery: &Delivery) -> Option<FinishedDelivery> {
    let finished_at = delivery.finished_at?;
    Some(FinishedDelivery {
        dispatch: dispatch.id,
        agent: delivery.agent,
        action: match &dispatch.action {
            DispatchAction::Restart => "restart",
            DispatchAction::PushConfig => "push_config",
            DispatchAction::CustomMessage { .. } => "custom_message",
        }
        .to_owned(),
        created_by: dispatch.created_by.as_ref().to_owned(),
        state: delivery_state(&delivery.state).to_string(),
        error: delivery_error(&delivery.state),
        queued_at: delivery.queued_at,
        sent_at: delivery.sent_at,
        finished_at,
        sent_by: delivery.sent_by.map(|(node, _epoch, fence)| (node, fence)),
        config_hash: delivery.sent_hash,
    })
}
