//! Tests of audit retention across restarts and jumps of the clock.

use std::sync::atomic::{AtomicU64, Ordering};

use ampora_cluster::origin;
use ampora_fleet::effect::Effect;
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Edit, NoteClock, Proposal, PutGroup, TrimAudit};
use ampora_fleet::records::AuditSubject;
use ampora_fleet::selector::Selector;
use ampora_fleet::state::limits::CLOCK_DOUBT_MS;
use ampora_fleet::time::STEP_MAX_MS;
use ampora_ids::NodeId;
use ampora_raft::type_config::Runtime;
use ampora_raft::{ConsensusConfig, EffectSink, LogLimits, ProposeError, Timings};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use ampora_time::{BootTime, Clock, DeadlineTime, WallTime};

use super::*;

const NODE: NodeId = NodeId(1);

struct NullSink;

impl EffectSink for NullSink {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}
}

impl Timings for NullSink {
    fn record_proposal(&self, _took: Duration) {}
}

/// A clock whose wall time is set by the test. Boot time starts at zero, and advances only when the test says so.
#[derive(Default)]
struct SettableClock {
    boot_ms: AtomicU64,
    wall_ms: AtomicU64,
}

impl Clock for SettableClock {
    fn boot_time(&self) -> BootTime {
        BootTime::from_ms(self.boot_ms.load(Ordering::Relaxed))
    }

    fn wall_time(&self) -> WallTime {
        WallTime::from_ms(self.wall_ms.load(Ordering::Relaxed))
    }
}

/// Starts the log on `kv` at the given wall time and records that time. Then lets it run for `run_ms`.
async fn start(kv: &CrashKv, wall_time: WallTime, run_ms: u64) -> Consensus {
    let kv: Arc<dyn Kv> = Arc::new(kv.clone());
    let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
    let rows = Rows::start(kv.clone(), flusher.clone(), None, Arc::new(|_| {})).unwrap();
    let config = ConsensusConfig::alone(NODE, "a:1".to_owned(), 7, LogLimits::NONE);
    let clock = Arc::new(SettableClock::default());
    clock.wall_ms.store(wall_time.as_ms(), Ordering::Relaxed);
    let log = Log::new(kv, flusher);
    let started = Consensus::start(config, log, rows, clock.clone(), Arc::new(NullSink), Arc::new(NullSink));
    let consensus = started.await.unwrap();
    consensus.propose(origin::of_node(NODE), NoteClock { begins: true, wall_time }).await.unwrap().unwrap();
    for _ in 0..run_ms / STEP_MAX_MS {
        clock.boot_ms.fetch_add(STEP_MAX_MS, Ordering::Relaxed);
        // Reading fleet time also advances it.
        consensus.fleet_time();
    }
    consensus
}

/// Changes a group as an operator.
async fn change_group(consensus: &Consensus, priority: i32) {
    let put = Edit::PutGroup(PutGroup {
        name: "edge".into(),
        selector: Some(Selector::everyone()),
        priority: Some(priority),
        ..PutGroup::default()
    });
    let origin = origin::of_node(NODE);
    let committed = consensus.submit(origin, Proposal::from(put).by_operator("".into())).await;
    let outcome = committed.unwrap().outcome;
    assert!(matches!(outcome, Outcome::Changed { .. }), "{outcome:?}");
}

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(Runtime::scope(7, test))
}

/// Verifies the stored hash chain and returns its first and last sequence numbers.
async fn verify_chain(consensus: &Consensus) -> (u64, u64) {
    let head = consensus.view().fleet.audit().clone();
    let mut previous = None;
    for read in consensus.read_audit(head.first..=head.last).await {
        let record = read.unwrap().unwrap();
        assert!(previous.is_none_or(|hash| hash == record.previous));
        assert_eq!(record.hash, record.digest());
        previous = Some(record.hash);
    }
    assert_eq!(previous, Some(head.hash));
    (head.first, head.last)
}

/// Performs one retention step. Returns whether it removed the maximum number of records.
async fn trim(consensus: &Consensus, node: NodeId, retention_ms: u64) -> Result<bool, ProposeError> {
    let Some((first, count)) = next_expired(consensus, retention_ms, &ExportProgress::default()).await else {
        return Ok(false);
    };
    let proposal = Proposal::TrimAudit(TrimAudit { first, count });
    consensus.submit(origin::of_node(node), proposal).await?;
    Ok(count == AUDIT_TRIM_MAX)
}

const WALL_TIME: WallTime = WallTime::from_ms(1_700_000_000_000);

#[test]
fn expired_records_are_removed_and_the_hash_chain_survives_restarts() {
    run(async {
        let kv = CrashKv::default();
        let after_days = |days| WALL_TIME + days * DAY_MS;
        let first = start(&kv, after_days(0), 0).await;
        for priority in 0..300 {
            change_group(&first, priority).await;
        }
        assert_eq!(trim(&first, NODE, 30 * DAY_MS).await, Ok(false));
        first.shutdown().await;
        let second = start(&kv, after_days(20), CLOCK_DOUBT_MS).await;
        assert_eq!(verify_chain(&second).await, (1, 300));
        change_group(&second, 300).await;
        assert_eq!(trim(&second, NODE, 30 * DAY_MS).await, Ok(false));
        assert_eq!(verify_chain(&second).await, (1, 301));
        second.shutdown().await;
        // The first 300 records have now expired. One step removes at most 256 of them.
        let third = start(&kv, after_days(40), CLOCK_DOUBT_MS).await;
        assert_eq!(trim(&third, NODE, 30 * DAY_MS).await, Ok(true));
        assert_eq!(verify_chain(&third).await, (257, 301));
        assert_eq!(trim(&third, NODE, 30 * DAY_MS).await, Ok(false));
        assert_eq!(trim(&third, NODE, 30 * DAY_MS).await, Ok(false));
        assert_eq!(verify_chain(&third).await, (301, 301));
        let removed = third.read_audit(1..=300).await;
        assert!(removed.into_iter().all(|read| read.unwrap().is_none()));
        third.shutdown().await;
    });
}

#[test]
fn a_start_with_a_fast_clock_removes_no_record() {
    run(async {
        let kv = CrashKv::default();
        let first = start(&kv, WALL_TIME, 0).await;
        change_group(&first, 1).await;
        first.shutdown().await;
        for (wall_time, run_ms) in [(WALL_TIME + 40 * DAY_MS, CLOCK_DOUBT_MS / 2), (WALL_TIME + DAY_MS, CLOCK_DOUBT_MS)]
        {
            let consensus = start(&kv, wall_time, run_ms).await;
            assert_eq!(trim(&consensus, NODE, 30 * DAY_MS).await, Ok(false));
            assert_eq!(verify_chain(&consensus).await, (1, 1));
            consensus.shutdown().await;
        }
    });
}

#[test]
fn an_unreadable_record_expires_when_a_later_record_does() {
    let record = |deadline_ms| {
        let record = AuditRecord {
            seq: 1,
            index: 1,
            at: WallTime::from_ms(1),
            deadline_time: DeadlineTime::from_ms(deadline_ms),
            actor: "a".into(),
            from: "".into(),
            request_id: "".into(),
            action: "a".into(),
            target: "t".into(),
            before: "null".into(),
            after: "null".into(),
            previous: [0; 32],
            hash: [0; 32],
            team: None,
            subject: AuditSubject::default(),
        };
        Ok(Some(Arc::new(record)))
    };
    let damaged = || Err(io::Error::other("damaged"));
    let cutoff = DeadlineTime::from_ms(100);
    assert_eq!(count_expired(&[], cutoff), 0);
    assert_eq!(count_expired(&[record(99), record(100)], cutoff), 1);
    assert_eq!(count_expired(&[damaged(), Ok(None), record(99), damaged()], cutoff), 3);
    assert_eq!(count_expired(&[damaged(), record(100)], cutoff), 0);
    assert_eq!(count_expired(&[record(100), record(1)], cutoff), 0, "a slow clock has dated the second record");
}
