//! Exports this node's events from its spool (the history files on its disk) to Postgres.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::history::{self as history_metrics, DropReason};
use ampora_base::observability::log_limiter::FOR_TEN_SECONDS;
use ampora_base::observability::names;
use ampora_base::tasks::Tasks;
use ampora_fleet::records::{GapCause, HistoryGap};
use ampora_raft::Consensus;
use ampora_storage_history::export::{ExportLimits, ExportMark, ExportStep, Exporter, SinkError};
use ampora_storage_history::postgres::sink::PostgresSink;
use ampora_storage_history::postgres::{Error, lineage};
use ampora_storage_history::spool::Spool;
use ampora_time::{BootTime, Clock, WallTime};
use tokio_util::sync::CancellationToken;

use super::backoff::Backoff;
use super::{PostgresHandle, PostgresTask, prepare_schema};
use crate::gaps::PendingGaps;
use crate::writer::FlushWatch;

/// The polling interval while the writer flushes no new events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval of health checks, which keep the readiness status current and notice a database that has gone back.
const HEALTH_CHECK_INTERVAL_MS: u64 = 5_000;

/// The interval at which the latest state of agents is written to Postgres, even if few events have arrived.
const LATEST_STATE_INTERVAL_MS: u64 = 1_000;

/// The interval between checks of the schema and partitions.
const SCHEMA_CHECK_INTERVAL_MS: u64 = 60_000;

/// The shortest interval between two saves of the export mark, each of which flushes the disk.
const MARK_INTERVAL_MS: u64 = 5_000;

/// The dependencies of the export task.
#[derive(Clone)]
pub struct ExportContext {
    /// The database to which events are written.
    pub postgres: PostgresHandle,
    /// The files from which events are read.
    pub spool: Arc<Spool>,
    /// The directory that holds the export mark.
    pub data_dir: PathBuf,
    /// Signals newly flushed events.
    pub flushed: FlushWatch,
    /// Takes note of the events that Postgres loses.
    pub gaps: PendingGaps,
    /// Provides wall time and boot time.
    pub clock: Arc<dyn Clock>,
    /// Provides the cluster's lineage.
    pub consensus: Consensus,
    /// The retention period in days. Events that are older than this are written to the oldest partition.
    pub retention_days: u32,
}

impl std::fmt::Debug for ExportContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ExportContext").field("postgres", &self.postgres).finish_non_exhaustive()
    }
}

/// Exports until the writer has stopped and its last events are exported, or until `stop` is cancelled. In the
/// first case it cancels `stop` itself, so that it is not restarted.
///
/// Runs on its own thread, because reading the spool blocks.
pub async fn drive(context: ExportContext, stop: CancellationToken) {
    let runtime = tokio::runtime::Handle::current();
    let work = move || {
        runtime.block_on(async {
            tokio::select! {
                () = export_loop(context) => stop.cancel(),
                () = stop.cancelled() => {}
            }
        });
    };
    // The panic hook reports a failure.
    drop(Tasks::new().spawn_blocking(work).await);
}

/// The cached results of checking Postgres.
#[derive(Debug, Default)]
struct PostgresChecks {
    /// Boot time of the last successful schema check.
    schema_checked_at: Option<BootTime>,
    /// Boot time of the last successful health check.
    health_checked_at: Option<BootTime>,
    /// The cluster's lineage (the ID of its history) and the number that Postgres assigned to it. The lineage changes
    /// when this node joins another cluster.
    lineage: Option<(u128, u64)>,
}

impl PostgresChecks {
    /// Runs the schema and health checks that are due. Returns the number that Postgres assigned to the lineage.
    async fn refresh(&mut self, context: &ExportContext, exporter: &mut Exporter) -> Result<u64, Error> {
        let now = context.clock.boot_time();
        let is_recent = |at: Option<BootTime>, ms| at.is_some_and(|at| now < at + ms);
        if !is_recent(self.schema_checked_at, SCHEMA_CHECK_INTERVAL_MS) {
            prepare_schema(&context.postgres, exporter.mark().is_some()).await?;
            self.schema_checked_at = Some(now);
        }
        if !is_recent(self.health_checked_at, HEALTH_CHECK_INTERVAL_MS) {
            context.postgres.servers.check().await?;
            self.health_checked_at = Some(now);
            self.lineage = None;
            exporter.check_cursors();
        }
        let lineage = context.consensus.view().fleet.meta().lineage;
        if let Some((cached_lineage, number)) = self.lineage
            && cached_lineage == lineage
        {
            return Ok(number);
        }
        let mut connection = context.postgres.servers.primary().await?;
        // After an old disk was restored, the events have lower fences than those in the database, and must still win.
        let current = lineage::current(&mut connection, lineage).await?;
        let number = lineage::number(&mut connection, current).await?;
        self.lineage = Some((lineage, number));
        Ok(number)
    }
}

/// The export mark as it is on disk. An outdated mark raises no false alarm, so failures only cause a warning.
struct SavedMark {
    mark: Option<ExportMark>,
    next_update_at: BootTime,
}

impl SavedMark {
    fn load(data_dir: &Path) -> Self {
        let mark = ExportMark::load(data_dir).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read {}, so this start does not check Postgres for lost events", ExportMark::FILE_NAME);
            None
        });
        Self { mark, next_update_at: BootTime::ZERO }
    }

    /// Like [`Self::update`], at most once in [`MARK_INTERVAL_MS`].
    fn update_if_due(&mut self, exporter: &Exporter, context: &ExportContext) {
        let now = context.clock.boot_time();
        if now >= self.next_update_at {
            self.next_update_at = now + MARK_INTERVAL_MS;
            self.update(exporter, &context.data_dir);
        }
    }

    /// Saves the mark of `exporter` if it has changed.
    fn update(&mut self, exporter: &Exporter, data_dir: &Path) {
        let Some(mark) = exporter.mark().filter(|mark| self.mark != Some(*mark)) else { return };
        match mark.save(data_dir) {
            Ok(()) => self.mark = Some(mark),
            Err(error) => {
                tracing::warn!(suppressed = FOR_TEN_SECONDS, %error, "cannot write {}", ExportMark::FILE_NAME)
            }
        }
    }
}

async fn export_loop(mut context: ExportContext) {
    let mut exporter = Exporter::new(ExportLimits::default());
    let mut saved_mark = SavedMark::load(&context.data_dir);
    if let Some(mark) = saved_mark.mark {
        exporter.resume_at(mark);
    }
    let mut checks = PostgresChecks::default();
    let mut latest_state_requested_at = BootTime::ZERO;
    let mut backoff = Backoff::default();
    loop {
        let now = context.clock.boot_time();
        if now >= latest_state_requested_at + LATEST_STATE_INTERVAL_MS {
            latest_state_requested_at = now;
            exporter.make_latest_due();
        }
        match export_flushed(&context, &mut exporter, &mut checks, &mut saved_mark).await {
            Ok(()) => {
                backoff.reset();
                let flushed = tokio::time::timeout(POLL_INTERVAL, context.flushed.changed());
                // `false` means that the writer has stopped.
                if let Ok(false) = flushed.await {
                    break;
                }
            }
            Err(error) => {
                context.postgres.report_failure(PostgresTask::Export, error_reason(&*error));
                checks = PostgresChecks::default();
                update_lag(&context);
                let writer_stopped = async { while context.flushed.changed().await {} };
                if tokio::time::timeout(backoff.next_delay(), writer_stopped).await.is_ok() {
                    break;
                }
            }
        }
    }
    // Export the rest now, because a node that is being replaced never starts again.
    exporter.make_latest_due();
    if let Err(error) = export_flushed(&context, &mut exporter, &mut checks, &mut saved_mark).await {
        tracing::warn!(reason = error_reason(&*error), "the last history events stay in the spool");
    }
    saved_mark.update(&exporter, &context.data_dir);
}

/// Exports all flushed events.
async fn export_flushed(
    context: &ExportContext,
    exporter: &mut Exporter,
    checks: &mut PostgresChecks,
    saved_mark: &mut SavedMark,
) -> Result<(), SinkError> {
    loop {
        saved_mark.update_if_due(exporter, context);
        let lineage_number = checks.refresh(context, exporter).await?;
        let servers = context.postgres.servers.clone();
        let sink = PostgresSink::new(servers, context.retention_days, lineage_number);
        let progress = exporter.step(&context.spool, &sink).await?;
        let ExportStep { exported_events, lost_events, more } = progress;
        history_metrics::count_written(exported_events);
        if let Some(since) = exporter.take_lost_since() {
            tracing::warn!(events = lost_events, "Postgres lost events that are no longer in the spool");
            DropReason::DatabaseRestored.count(lost_events);
            // A loss without a known start may include earlier streams, whose events were not counted.
            let events = (!since.is_zero()).then_some(lost_events);
            context.gaps.add(HistoryGap { cause: GapCause::DatabaseWentBack, since, until: WallTime::MAX, events });
        }
        // Report success after each step, because a backlog can take long to drain.
        context.postgres.report_success(PostgresTask::Export);
        if !more {
            metrics::gauge!(names::HISTORY_LAG).set(0.0);
            return Ok(());
        }
        update_lag(context);
    }
}

/// Sets the lag gauge to the age of the oldest unexported event.
fn update_lag(context: &ExportContext) {
    let now = context.clock.wall_time();
    let oldest_at = context.spool.oldest_at().unwrap_or(now);
    let lag = Duration::from_millis(now.ms_since(oldest_at));
    metrics::gauge!(names::HISTORY_LAG).set(lag.as_secs_f64());
}

/// Formats an error and its causes as one line.
fn error_reason(error: &(dyn std::error::Error + 'static)) -> String {
    match error.downcast_ref::<Error>() {
        Some(error) => error.reason(),
        None => error.to_string(),
    }
}
