//! Sets up the recording of agent events on this node: the spool, which stores them on disk, and the thread that writes
//! to it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::server::AgentServer;
use ampora_base::config::Config;
use ampora_base::entropy::Entropy;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_cluster::peer::Peers;
use ampora_history::postgres::PostgresHandle;
use ampora_history::postgres::exporter::{self, ExportContext};
use ampora_history::postgres::watcher;
use ampora_history::queue::HistoryQueue;
use ampora_history::reader::HistoryReader;
use ampora_history::writer::{self, EventSink, FlushWatch, TrimResult};
use ampora_ids::NodeId;
use ampora_storage::disk::Disk;
use ampora_storage_history::event::{Document, Event, StreamId};
use ampora_storage_history::spool::{DiskDirectory, ShrinkPolicy, Spool, SpoolLimits};
use ampora_time::{Clock, WallTime};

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
}

/// Opens the spool with a new stream ID and starts the writer.
///
/// # Errors
/// Fails if the spool cannot be opened or the thread cannot be started.
pub(super) fn start(config: &Config, node: NodeId, clock: Arc<dyn Clock>) -> io::Result<HistoryParts> {
    let path = config.node.data_dir.join("history");
    let disk = Disk::new(&path, None);
    let directory = Arc::new(DiskDirectory::create(&path, disk.clone())?);
    let limits = SpoolLimits::for_size(config.history.spool_max_bytes);
    let stream = StreamId(u128::from_le_bytes(Entropy::system().bytes()));
    let spool = Arc::new(Spool::open(directory, node, stream, limits)?);
    let sink = SpoolSink { spool: spool.clone(), disk, rules: SpoolRetention::of(config) };
    let (postgres, postgres_config_error) = match PostgresHandle::from_config(&config.postgres) {
        Ok(postgres) => (postgres, None),
        Err(error) => {
            let reason = error.reason();
            tracing::error!(%reason, "history stays on this node");
            (None, Some(reason))
        }
    };
    let queue = HistoryQueue::new();
    let flushed = writer::start(queue.clone(), Arc::new(sink), clock)?;
    Ok(HistoryParts { queue, spool, postgres, postgres_config_error, flushed })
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
            flushed: self.flushed.clone(),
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

/// The writer's interface to the spool. It rejects events when the disk is nearly full, to leave space for the
/// replicated log.
struct SpoolSink {
    spool: Arc<Spool>,
    disk: Disk,
    rules: SpoolRetention,
}

impl EventSink for SpoolSink {
    fn append(&self, events: &[Event], documents: &[Document]) -> io::Result<()> {
        if let Some(refusal) = self.disk.refusal() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, refusal));
        }
        self.spool.append(events, documents)
    }

    fn flush(&self) -> io::Result<u64> {
        self.spool.flush()
    }

    fn is_full(&self) -> bool {
        self.spool.disk_bytes() > self.rules.bytes_max
    }

    fn trim(&self, wall_time: WallTime) -> io::Result<TrimResult> {
        if let Some(age_max_ms) = self.rules.age_max_ms {
            match self.spool.expire(wall_time - age_max_ms) {
                Ok(expired) if expired.more => {
                    return Ok(TrimResult { more: true, ..TrimResult::default() });
                }
                Err(error) if !self.is_full() => return Err(error),
                // Expiry can fail on a full disk, where shrinking still frees space.
                Ok(_) | Err(_) => {}
            }
        }
        let shrunk = self.spool.shrink_to(self.rules.bytes_max, self.rules.shrink_policy)?;
        Ok(TrimResult {
            collapsed_events: shrunk.collapsed_events,
            dropped_events: shrunk.dropped_events,
            damaged_events: shrunk.damaged_events,
            more: shrunk.more,
        })
    }

    fn bytes(&self) -> u64 {
        self.spool.bytes()
    }

    fn is_final_storage(&self) -> bool {
        self.rules.shrink_policy == ShrinkPolicy::Oldest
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
        let sink = SpoolSink { spool: Arc::new(spool), disk, rules };
        (sink, dir)
    }

    fn trim_all(sink: &SpoolSink, wall_time: WallTime) -> TrimResult {
        let mut sum = TrimResult::default();
        for _ in 0..100 {
            let trimmed = sink.trim(wall_time).unwrap();
            sum.collapsed_events += trimmed.collapsed_events;
            sum.dropped_events += trimmed.dropped_events;
            if !trimmed.more {
                return sum;
            }
        }
        panic!("trimming does not end");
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
        let trimmed = trim_all(&sink, WallTime::from_ms(10_500));
        assert_eq!(trimmed.collapsed_events, 0);
        assert_eq!(trimmed.dropped_events + sink.spool.events(), 200);
        assert!(trimmed.dropped_events > 0 && sink.spool.bytes() <= local_rules.bytes_max);

        let (sink, _dir) = self::sink(export_rules, Some(0));
        sink.append(&events, &[]).unwrap();
        sink.flush().unwrap();
        let trimmed = trim_all(&sink, WallTime::from_ms(10_500));
        assert_eq!(trimmed.dropped_events, 0);
        assert_eq!(trimmed.collapsed_events + sink.spool.events(), 210);
        assert!(sink.spool.events() >= 10 && sink.spool.bytes() <= export_rules.bytes_max);
    }

    #[test]
    fn events_are_rejected_at_the_disk_watermark() {
        let rules = SpoolRetention { bytes_max: 1, shrink_policy: ShrinkPolicy::Oldest, age_max_ms: None };
        let (sink, _dir) = sink(rules, Some(u64::MAX));
        let refused = sink.append(&[event(1, 1)], &[]).expect_err("the disk should count as full");
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        assert_eq!(sink.spool.events(), 0);
    }
}
