//! The history of this node: its spool on the disk, and the thread that writes it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::ids::NodeId;
use ampora_raft::time::Clock;
use ampora_storage::disk::Disk;
use ampora_storage::history::event::{Document, Event, StreamId};
use ampora_storage::history::spool::{Keep, Limits, Spool};
use ampora_storage::kv::SledKv;

use crate::agents::server::AgentServer;
use crate::cluster::peer::Peers;
use crate::config::Config;
use crate::entropy::Entropy;
use crate::history::postgres::PostgresHandle;
use crate::history::postgres::exporter::{self, ExportContext};
use crate::history::postgres::watcher;
use crate::history::queue::HistoryQueue;
use crate::history::reader::HistoryReader;
use crate::history::writer::{self, EventSink, FlushWatch, TrimResult};
use crate::tasks::Tasks;

const DAY: Duration = Duration::from_secs(86_400);

/// The size of the spool's page cache, enough for the tail that is being written and exported.
const CACHE_BYTES: u64 = 16 * 1024 * 1024;

/// The estimated disk usage per byte in the spool. Measurements range from 3 to 9, because sled
/// reclaims space late.
const DISK_BYTES: u64 = 4;

/// The running history components.
#[derive(Debug)]
pub(super) struct History {
    /// The queue to which sessions add events.
    pub(super) queue: HistoryQueue,
    /// The spool to which events are written.
    pub(super) spool: Arc<Spool>,
    /// Postgres, if configured.
    pub(super) external: Option<PostgresHandle>,
    /// The reason why the Postgres configuration is unusable, if it is.
    pub(super) broken: Option<String>,
    /// The durable position of the spool. Closed when the writer ends.
    pub(super) flushed: FlushWatch,
}

/// Opens the spool with a new stream ID and starts the writer.
///
/// # Errors
/// Fails if the spool cannot be opened or the thread cannot be started.
pub(super) fn start(config: &Config, node: NodeId, clock: Arc<dyn Clock>) -> io::Result<History> {
    let path = config.node.data_dir.join("history");
    let fatal = Arc::new(|error: &io::Error| super::fatal("the disk failed", error));
    let kv = Arc::new(SledKv::open_cached(&path, CACHE_BYTES, fatal)?);
    let stream = StreamId(u128::from_le_bytes(Entropy::system().bytes()));
    let spool = Arc::new(Spool::open(kv, node, stream, Limits::default())?);
    let kept = Kept {
        spool: spool.clone(),
        disk: Disk::new(&path, None),
        rules: Rules::of(config),
    };
    let (external, broken) = match PostgresHandle::of(&config.postgres) {
        Ok(external) => (external, None),
        Err(error) => {
            let reason = error.reason();
            tracing::error!(%reason, "history stays on this node");
            (None, Some(reason))
        }
    };
    let queue = HistoryQueue::new();
    let flushed = writer::start(queue.clone(), Arc::new(kept), clock)?;
    Ok(History {
        queue,
        spool,
        external,
        broken,
        flushed,
    })
}

impl History {
    /// Creates the reader for queries by operators and peers.
    pub(super) fn past(&self, server: &AgentServer, others: Peers) -> HistoryReader {
        HistoryReader {
            node: server.proposer.node,
            spool: self.spool.clone(),
            consensus: server.consensus.clone(),
            others,
            external: self.external.clone(),
            broken: self.broken.clone(),
        }
    }

    /// Starts the export to Postgres, if configured.
    pub(super) fn export(&self, config: &Config, server: &AgentServer, background: &Tasks) {
        let Some(external) = &self.external else {
            return;
        };
        let export = ExportContext {
            external: external.clone(),
            spool: self.spool.clone(),
            flushed: self.flushed.clone(),
            clock: server.clock.clone(),
            consensus: server.consensus.clone(),
            kept_days: config.history.retention_days,
        };
        background.spawn(exporter::drive(export, background.stopping()));
        background.spawn(watcher::drive(external.clone(), background.stopping()));
    }
}

/// The retention rules of the spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rules {
    bytes_max: u64,
    keep: Keep,
    /// The maximum age of events, or `None` if they are exported to Postgres.
    age_ms: Option<u64>,
}

impl Rules {
    fn of(config: &Config) -> Self {
        let is_queue = config.postgres.url.is_some();
        let age = DAY.saturating_mul(config.history.retention_days);
        Self {
            bytes_max: config.history.spool_max_bytes / DISK_BYTES,
            keep: if is_queue {
                Keep::Collapse
            } else {
                Keep::Oldest
            },
            age_ms: (!is_queue).then(|| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        }
    }
}

/// The writer's interface to the spool. It rejects events at the disk watermark, to leave space for
/// the log.
struct Kept {
    spool: Arc<Spool>,
    disk: Disk,
    rules: Rules,
}

impl EventSink for Kept {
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
        self.spool.bytes() > self.rules.bytes_max
    }

    fn trim(&self, wall_ms: u64) -> io::Result<TrimResult> {
        if self.disk.refusal().is_some() {
            // Removing events also writes to the disk.
            return Ok(TrimResult::default());
        }
        if let Some(age_ms) = self.rules.age_ms
            && self.spool.expire(wall_ms.saturating_sub(age_ms))?.more
        {
            return Ok(TrimResult {
                more: true,
                ..TrimResult::default()
            });
        }
        let shrunk = self
            .spool
            .shrink_to(self.rules.bytes_max, self.rules.keep)?;
        Ok(TrimResult {
            collapsed: shrunk.collapsed,
            dropped: shrunk.dropped,
            more: shrunk.more,
        })
    }

    fn bytes(&self) -> u64 {
        self.spool.bytes().saturating_mul(DISK_BYTES)
    }

    fn is_history(&self) -> bool {
        self.rules.keep == Keep::Oldest
    }
}

#[cfg(test)]
mod tests {
    use ampora_raft::ids::{Fence, InstanceUid};
    use ampora_storage::history::event::EventKind;
    use ampora_storage::kv::CrashKv;

    use super::*;

    fn event(at_ms: u64, agent: u128) -> Event {
        Event {
            at_ms,
            agent: InstanceUid::from_u128(agent),
            fence: Fence(1),
            kind: EventKind::Health,
            body: format!("{{\"text\":\"{}\"}}", "x".repeat(1_000)).into(),
            document: None,
        }
    }

    fn kept(rules: Rules, watermark: Option<u64>) -> (Kept, tempfile::TempDir) {
        let dir = tempfile::tempdir().expect("a directory");
        let kv = Arc::new(CrashKv::default());
        let spool = Spool::open(kv, NodeId(1), StreamId(7), Limits::default()).expect("opens");
        let kept = Kept {
            spool: Arc::new(spool),
            disk: Disk::new(dir.path(), watermark),
            rules,
        };
        (kept, dir)
    }

    fn let_all_go(kept: &Kept, wall_ms: u64) -> TrimResult {
        let mut sum = TrimResult::default();
        for _ in 0..100 {
            let gone = kept.trim(wall_ms).expect("trims");
            sum.collapsed += gone.collapsed;
            sum.dropped += gone.dropped;
            if !gone.more {
                return sum;
            }
        }
        panic!("trimming does not end");
    }

    #[test]
    fn trimming_enforces_age_and_size_and_an_export_queue_keeps_the_latest() {
        let embedded = Rules {
            bytes_max: 64 * 1024,
            keep: Keep::Oldest,
            age_ms: Some(1_000),
        };
        let queue = Rules {
            keep: Keep::Collapse,
            age_ms: None,
            ..embedded
        };
        // 10 events are too old, and the other 200 exceed the size limit.
        let events: Vec<_> = (0..210)
            .map(|n| event(if n < 10 { 1 } else { 10_000 + n }, u128::from(n % 10) + 1))
            .collect();
        let (kept, _dir) = kept(embedded, Some(0));
        kept.append(&events, &[]).expect("appends");
        kept.flush().expect("flushes");
        let gone = let_all_go(&kept, 10_500);
        assert_eq!(gone.collapsed, 0);
        assert_eq!(gone.dropped + kept.spool.events(), 200);
        assert!(gone.dropped > 0 && kept.spool.bytes() <= embedded.bytes_max);

        let (kept, _dir) = self::kept(queue, Some(0));
        kept.append(&events, &[]).expect("appends");
        kept.flush().expect("flushes");
        let gone = let_all_go(&kept, 10_500);
        assert_eq!(gone.dropped, 0);
        assert_eq!(gone.collapsed + kept.spool.events(), 210);
        assert!(kept.spool.events() >= 10 && kept.spool.bytes() <= queue.bytes_max);
    }

    #[test]
    fn events_are_rejected_at_the_disk_watermark() {
        let rules = Rules {
            bytes_max: 1,
            keep: Keep::Oldest,
            age_ms: None,
        };
        let (kept, _dir) = kept(rules, Some(u64::MAX));
        let refused = kept.append(&[event(1, 1)], &[]).expect_err("no space");
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        assert_eq!(kept.spool.events(), 0);
    }
}
