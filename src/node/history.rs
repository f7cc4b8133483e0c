//! Sets up the recording of agent events on this node: the spool, which stores them on disk, and the thread that writes
//! to it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::server::AgentServer;
use ampora_base::config::Config;
use ampora_base::entropy::Entropy;
use ampora_base::observability::history::DropReason;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_cluster::peer::Peers;
use ampora_fleet::records::{GapCause, HistoryGap, HistoryGaps};
use ampora_history::gaps::PendingGaps;
use ampora_history::postgres::PostgresHandle;
use ampora_history::postgres::exporter::{self, ExportContext};
use ampora_history::postgres::watcher;
use ampora_history::queue::HistoryQueue;
use ampora_history::reader::HistoryReader;
use ampora_history::writer::{self, EventSink, FlushWatch};
use ampora_ids::NodeId;
use ampora_raft::Consensus;
use ampora_storage::disk::{Disk, DiskState};
use ampora_storage_history::event::{Document, Event, StreamId};
use ampora_storage_history::spool::{DiskDirectory, ShrinkPolicy, Spool, SpoolLimits};
use ampora_time::WallTime;

/// The file in the data directory that holds unrecorded gaps from one run to the next.
const PENDING_GAPS_FILE: &str = "history-gaps.json";

const DAY: Duration = Duration::from_secs(86_400);

/// The components that record history on a running node.
#[derive(Debug)]
pub(super) struct HistoryParts {
    /// The queue to which sessions add events.
    pub(super) queue: HistoryQueue,
    /// The spool to which events are written.
    pub(super) spool: Arc<Spool>,
    /// Postgres, if configured.
    pub(super) postgres: Option<PostgresHandle>,
    /// The reason why the Postgres configuration is unusable, if it is.
    pub(super) postgres_config_error: Option<String>,
    /// Watches the last event that was flushed to the spool. The channel closes when the writer stops.
    pub(super) flushed: FlushWatch,
    retention_days: u32,
}

/// Opens the spool with a new stream ID and starts the writer.
///
/// # Errors
/// Fails if the spool cannot be opened or the thread cannot be started.
pub(super) fn start(
    config: &Config,
    node: NodeId,
    queue: HistoryQueue,
    consensus: &Consensus,
) -> io::Result<HistoryParts> {
    let files = SpoolFiles::open(config, node, queue.gaps())?;
    let spool = files.spool.clone();
    let time_source = consensus.clone();
    let sink = SpoolSink { files, trusted_time: Box::new(move || time_source.trusted_time()) };
    let (postgres, postgres_config_error) = match PostgresHandle::from_config(&config.postgres) {
        Ok(postgres) => (postgres, None),
        Err(error) => {
            let reason = error.reason();
            tracing::error!(%reason, "history stays on this node");
            (None, Some(reason))
        }
    };
    let flushed = writer::start(queue.clone(), Arc::new(sink), consensus.clock())?;
    let retention_days = config.history.retention_days;
    Ok(HistoryParts { queue, spool, postgres, postgres_config_error, flushed, retention_days })
}

/// Deletes as much history as the store needs to open on a full disk. The caller finds out whether that was enough.
pub(super) fn free_disk_space(config: &Config, node: NodeId, queue: &HistoryQueue) {
    let shrink = || {
        let files = SpoolFiles::open(config, node, queue.gaps())?;
        while files.shrink()? {}
        io::Result::Ok(())
    };
    if let Err(error) = shrink() {
        tracing::warn!(%error, "cannot delete history to make room");
    }
}

/// Notes a gap if a node that has run before has no spool, as after a restore. Call it before the spool is opened. With Postgres,
/// the spool held no more than the last moments.
pub(super) fn note_missing_files(config: &Config, queue: &HistoryQueue) {
    if config.postgres.url.is_none() && spool_path(config).try_exists().is_ok_and(|exists| !exists) {
        queue.gaps().add(HistoryGap {
            cause: GapCause::Damage,
            since: WallTime::ZERO,
            until: WallTime::MAX,
            events: None,
        });
    }
}

/// Saves the gaps that could not be recorded before this node stopped, as on a full disk or without a quorum.
pub(super) fn save_pending_gaps(config: &Config, queue: &HistoryQueue) {
    let gaps = queue.gaps().pending();
    if gaps.as_slice().is_empty() {
        return;
    }
    let bytes = serde_json::to_vec(&gaps).map_err(io::Error::from);
    let path = config.node.data_dir.join(PENDING_GAPS_FILE);
    if let Err(error) = bytes.and_then(|bytes| ampora_files::replace(&path, &bytes)) {
        tracing::warn!(%error, "cannot save the gaps of history, so answers will not show them");
    }
}

/// Takes over the gaps that the previous run has saved.
pub(super) fn load_pending_gaps(config: &Config, queue: &HistoryQueue) {
    let path = config.node.data_dir.join(PENDING_GAPS_FILE);
    let load = || {
        let bytes = std::fs::read(&path)?;
        std::fs::remove_file(&path)?;
        io::Result::Ok(serde_json::from_slice::<HistoryGaps>(&bytes)?)
    };
    match load() {
        Ok(gaps) => gaps.as_slice().iter().for_each(|gap| queue.gaps().add(*gap)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%error, "cannot read {PENDING_GAPS_FILE}, so answers do not show its gaps"),
    }
}

fn spool_path(config: &Config) -> PathBuf {
    config.node.data_dir.join("history")
}

impl HistoryParts {
    /// Creates the reader for queries by operators and peers.
    pub(super) fn reader(&self, server: &AgentServer, peers: Peers) -> HistoryReader {
        HistoryReader {
            node: server.node.id,
            spool: self.spool.clone(),
            consensus: server.node.consensus.clone(),
            peers,
            postgres: self.postgres.clone(),
            postgres_config_error: self.postgres_config_error.clone(),
            gaps: self.queue.gaps(),
            retention_days: self.retention_days,
        }
    }

    /// Starts the export to Postgres, if configured. Returns the exporter's task group, which keeps running after
    /// `background` is stopped.
    pub(super) fn start_export(&self, config: &Config, server: &AgentServer, background: &Tasks) -> Tasks {
        let tasks = Tasks::new();
        let Some(postgres) = &self.postgres else {
            return tasks;
        };
        let context = ExportContext {
            postgres: postgres.clone(),
            spool: self.spool.clone(),
            data_dir: config.node.data_dir.clone(),
            flushed: self.flushed.clone(),
            gaps: self.queue.gaps(),
            clock: server.node.clock.clone(),
            consensus: server.node.consensus.clone(),
            retention_days: config.history.retention_days,
        };
        tasks.spawn_restarting(TaskName::SpoolExport, move |stop| exporter::drive(context.clone(), stop));
        let postgres = postgres.clone();
        background.spawn_restarting(TaskName::PostgresWatch, move |stop| watcher::drive(postgres.clone(), stop));
        tasks
    }
}

/// The retention rules of the spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SpoolRetention {
    bytes_max: u64,
    shrink_policy: ShrinkPolicy,
    /// The maximum age of events, or `None` if they are exported to Postgres.
    age_max_ms: Option<u64>,
}

impl SpoolRetention {
    fn of(config: &Config) -> Self {
        let is_exported = config.postgres.url.is_some();
        let age = DAY.saturating_mul(config.history.retention_days);
        Self {
            bytes_max: config.history.spool_max_bytes,
            shrink_policy: if is_exported { ShrinkPolicy::Collapse } else { ShrinkPolicy::Oldest },
            age_max_ms: (!is_exported).then(|| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        }
    }
}

/// The spool on its disk, where it gives way to the replicated log.
struct SpoolFiles {
    spool: Arc<Spool>,
    disk: Disk,
    rules: SpoolRetention,
    gaps: PendingGaps,
}

impl SpoolFiles {
    fn open(config: &Config, node: NodeId, gaps: PendingGaps) -> io::Result<Self> {
        let path = spool_path(config);
        let disk = Disk::new(&path, None);
        let directory = Arc::new(DiskDirectory::create(&path, disk.clone())?);
        let limits = SpoolLimits::for_size(config.history.spool_max_bytes);
        let stream = StreamId(u128::from_le_bytes(Entropy::system().bytes()));
        let spool = Arc::new(Spool::open(directory, node, stream, limits)?);
        Ok(Self { spool, disk, rules: SpoolRetention::of(config), gaps })
    }

    /// Returns the size that the spool may have now.
    fn bytes_max(&self) -> u64 {
        let room = self.disk.state().ok().and_then(|state| room_for_history(state, self.spool.disk_bytes()));
        room.unwrap_or(u64::MAX).min(self.rules.bytes_max)
    }

    /// Takes one step towards that size, and notes what is lost. Returns whether another step may remove more.
    fn shrink(&self) -> io::Result<bool> {
        let shrunk = self.spool.shrink_to(self.bytes_max(), self.rules.shrink_policy)?;
        let losses = [
            (DropReason::Collapsed, shrunk.collapsed_events),
            (DropReason::SpoolFull, shrunk.dropped_events),
            (DropReason::Damaged, shrunk.damaged_events),
        ];
        if losses.iter().any(|(_, events)| *events > 0) {
            let period = self.spool.take_lost_period().unwrap_or(WallTime::ZERO..=WallTime::MAX);
            losses.into_iter().for_each(|(reason, events)| self.gaps.lose(reason, events, period.clone()));
        }
        Ok(shrunk.more)
    }
}

/// Returns the size of the spool at which the free space is a quarter above the watermark. Returns `None` if even an empty spool
/// would leave the disk too full for the log, so that deleting history would not help.
fn room_for_history(disk: DiskState, spool_bytes: u64) -> Option<u64> {
    let above_watermark = (disk.free_bytes + spool_bytes).checked_sub(disk.watermark_bytes)?;
    Some(above_watermark.saturating_sub(disk.watermark_bytes / 4))
}

/// The writer's interface to the spool.
struct SpoolSink {
    files: SpoolFiles,
    /// Returns the time by which events expire.
    trusted_time: Box<dyn Fn() -> WallTime + Send + Sync>,
}

impl EventSink for SpoolSink {
    fn append(&self, events: &[Event], documents: &[Document]) -> io::Result<()> {
        if let Some(refusal) = self.files.disk.refusal() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, refusal));
        }
        self.files.spool.append(events, documents)
    }

    fn flush(&self) -> io::Result<u64> {
        self.files.spool.flush()
    }

    fn is_full(&self) -> bool {
        self.files.spool.disk_bytes() > self.files.bytes_max()
    }

    fn trim(&self) -> io::Result<bool> {
        if let Some(age_max_ms) = self.files.rules.age_max_ms {
            match self.files.spool.expire((self.trusted_time)() - age_max_ms) {
                Ok(expired) if expired.more => return Ok(true),
                Err(error) if !self.is_full() => return Err(error),
                // Expiry can fail on a full disk, where shrinking still frees space.
                Ok(_) | Err(_) => {}
            }
        }
        self.files.shrink()
    }

    fn bytes(&self) -> u64 {
        self.files.spool.bytes()
    }

    fn is_final_storage(&self) -> bool {
        self.files.rules.shrink_policy == ShrinkPolicy::Oldest
    }
}

#[cfg(test)]
mod tests {
    use ampora_ids::{Fence, InstanceUid};
    use ampora_storage_history::event::EventKind;

    use super::*;

    fn event(at_ms: u64, agent: u128) -> Event {
        Event {
            at: WallTime::from_ms(at_ms),
            agent: InstanceUid::from_u128(agent),
            fence: Fence(1),
            kind: EventKind::Health,
            body: format!("{{\"text\":\"{}\"}}", "x".repeat(1_000)).into(),
            document: None,
        }
    }

    fn sink(rules: SpoolRetention, watermark: Option<u64>) -> (SpoolSink, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::new(dir.path(), watermark);
        let directory = DiskDirectory::create(dir.path(), disk.clone()).unwrap();
        let limits = SpoolLimits::for_size(rules.bytes_max);
        let spool = Spool::open(Arc::new(directory), NodeId(1), StreamId(7), limits).unwrap();
        let files = SpoolFiles { spool: Arc::new(spool), disk, rules, gaps: PendingGaps::default() };
        (SpoolSink { files, trusted_time: Box::new(|| WallTime::from_ms(10_500)) }, dir)
    }

    /// Trims the spool, and returns the one gap that this leaves.
    fn trim_all(sink: &SpoolSink) -> HistoryGap {
        assert!((0..100).any(|_| !sink.trim().unwrap()), "trimming does not end");
        let gaps = sink.files.gaps.pending();
        let &[gap] = gaps.as_slice() else { panic!("{gaps:?}") };
        gap
    }

    #[test]
    fn trimming_drops_old_events_without_postgres_and_collapses_them_with_it() {
        let local_rules =
            SpoolRetention { bytes_max: 64 * 1024, shrink_policy: ShrinkPolicy::Oldest, age_max_ms: Some(1_000) };
        let export_rules = SpoolRetention { shrink_policy: ShrinkPolicy::Collapse, age_max_ms: None, ..local_rules };
        // 10 events are too old, and the other 200 exceed the size limit.
        let events: Vec<_> =
            (0..210).map(|n| event(if n < 10 { 1 } else { 10_000 + n }, u128::from(n % 10) + 1)).collect();
        let (sink, _dir) = sink(local_rules, Some(0));
        sink.append(&events, &[]).unwrap();
        sink.flush().unwrap();
        let (gap, spool) = (trim_all(&sink), &sink.files.spool);
        assert_eq!((gap.cause, gap.since.as_ms()), (GapCause::NoSpace, 10_010), "expired events are no gap");
        assert_eq!(gap.events.unwrap() + spool.events(), 200);
        assert!(spool.bytes() <= local_rules.bytes_max);

        let (sink, _dir) = self::sink(export_rules, Some(0));
        sink.append(&events, &[]).unwrap();
        sink.flush().unwrap();
        let (gap, spool) = (trim_all(&sink), &sink.files.spool);
        assert_eq!((gap.events, gap.until.as_ms()), (Some(200), 10_199), "the last event of each agent is kept");
        assert!(spool.events() == 10 && spool.bytes() <= export_rules.bytes_max);
    }

    #[test]
    fn history_gives_up_only_the_space_that_helps_the_log() {
        let room = |free_bytes, spool_bytes| {
            room_for_history(DiskState { used_bytes: 0, free_bytes, watermark_bytes: 100 }, spool_bytes)
        };
        assert_eq!(room(1_000, 500), Some(1_375));
        assert_eq!(room(50, 500), Some(425));
        assert_eq!(room(50, 60), Some(0));
        assert_eq!(room(50, 49), None);
    }

    #[test]
    fn events_are_rejected_at_the_disk_watermark() {
        let rules = SpoolRetention { bytes_max: 1, shrink_policy: ShrinkPolicy::Oldest, age_max_ms: None };
        let (sink, _dir) = sink(rules, Some(u64::MAX));
        let refused = sink.append(&[event(1, 1)], &[]).expect_err("the disk should count as full");
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        assert_eq!(sink.files.spool.events(), 0);
    }
}
