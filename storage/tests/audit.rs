//! Tests that a snapshot transfers the audit records to another node, and that replaying the log recreates them.

use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::effect::Effect;
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Assign, Edit, Origin, Proposal, PutGroup};
use ampora_fleet::rows::RowKey;
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_raft::type_config::Runtime;
use ampora_raft::{Consensus, ConsensusConfig, EffectSink, LogLimits, RowStore, StateMachine, Timings};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use ampora_time::{BootTime, Clock, WallTime};
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};

struct NoopHooks;

impl EffectSink for NoopHooks {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}
}

impl Timings for NoopHooks {
    fn record_proposal(&self, _took: Duration) {}
}

impl Clock for NoopHooks {
    fn boot_time(&self) -> BootTime {
        BootTime::ZERO
    }

    fn wall_time(&self) -> WallTime {
        WallTime::from_ms(1_700_000_000_000)
    }
}

fn open_rows(kv: &CrashKv) -> (Arc<Rows>, Flusher) {
    let kv: Arc<dyn Kv> = Arc::new(kv.clone());
    let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
    let rows = Rows::start(kv, flusher.clone(), None, Arc::new(|_| {})).unwrap();
    (rows, flusher)
}

async fn start(kv: &CrashKv) -> Consensus {
    let (rows, flusher) = open_rows(kv);
    let config = ConsensusConfig::alone(NodeId(1), "a:1".to_owned(), 7, LogLimits::NONE);
    let log = Log::new(Arc::new(kv.clone()), flusher);
    let hooks = || Arc::new(NoopHooks);
    let started = Consensus::start(config, log, rows, hooks(), hooks(), hooks()).await;
    started.unwrap()
}

async fn change_priority(consensus: &Consensus, priority: i32) {
    let put = Proposal::from(Edit::PutGroup(PutGroup {
        name: "edge".into(),
        selector: Some(Selector::everyone()),
        priority: Some(priority),
        assign: Assign::Nothing,
        ..PutGroup::default()
    }));
    let origin = Origin { actor: "ann".into(), request_id: "r".into(), idempotency: None, team: None, trace: None };
    let committed = consensus.submit(origin, put.by_operator("192.0.2.7".into()));
    let outcome = committed.await.unwrap().outcome;
    assert!(matches!(outcome, Outcome::Changed { .. }), "{outcome:?}");
}

/// Verifies the stored chain against the head in the rows. Returns the number of records.
fn verify_chain(rows: &Rows) -> u64 {
    let loaded = rows.load().unwrap();
    let fleet = Fleet::load(loaded.rows.into_iter()).unwrap();
    let head = fleet.audit();
    let mut previous = [0; 32];
    for seq in 1..=head.last {
        let row = rows.read(&RowKey::Audit(seq)).unwrap();
        let Some(ampora_fleet::rows::Row::Audit(record)) = row else {
            panic!("record {seq} is missing: {row:?}");
        };
        assert_eq!((record.seq, record.previous), (seq, previous));
        assert_eq!(record.digest(), record.hash);
        previous = record.hash;
    }
    assert_eq!(previous, head.hash);
    head.last
}

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(Runtime::scope(7, test))
}

#[test]
fn a_snapshot_contains_the_audit_records() {
    run(async {
        let kv = CrashKv::default();
        let consensus = start(&kv).await;
        for priority in 0..20 {
            change_priority(&consensus, priority).await;
        }
        consensus.shutdown().await;
        drop(consensus);
        let (source, _flusher) = open_rows(&kv);
        assert_eq!(verify_chain(&source), 20);
        let mut machine = StateMachine::load(source, Arc::new(NoopHooks), 0).unwrap();
        let snapshot = machine.build_snapshot().await.unwrap();
        let (target, _flusher) = open_rows(&CrashKv::default());
        let mut target_machine = StateMachine::load(target.clone(), Arc::new(NoopHooks), 0).unwrap();
        let installed = target_machine.install_snapshot(&snapshot.meta, snapshot.snapshot);
        installed.await.unwrap();
        assert_eq!(verify_chain(&target), 20);
    });
}

/// The log contains everything, so a node that lost its rows writes the same chain again.
#[test]
fn a_replay_writes_the_same_records() {
    run(async {
        let kv = CrashKv::default();
        let consensus = start(&kv).await;
        for priority in 0..5 {
            change_priority(&consensus, priority).await;
        }
        let records = async |consensus: &Consensus| {
            let read = consensus.read_audit(1..=5).await;
            let read = read.into_iter().map(|read| read.unwrap().unwrap());
            read.collect::<Vec<_>>()
        };
        let before = records(&consensus).await;
        consensus.shutdown().await;
        drop(consensus);
        // Delete all rows, whose keys start with `r`, and the applied index.
        let row_pairs = kv.range(b"r", b"s", 10_000).unwrap();
        let mut removals: Vec<_> = row_pairs.into_iter().map(|(key, _)| key).collect();
        removals.push(b"m:applied\0\0".to_vec());
        let removals = removals.into_iter().map(ampora_storage::kv::Op::Remove);
        kv.batch(removals.collect()).unwrap();
        let (empty, _flusher) = open_rows(&kv);
        assert!(empty.load().unwrap().rows.is_empty());
        let restarted = start(&kv).await;
        change_priority(&restarted, 5).await;
        assert_eq!(records(&restarted).await, before);
        assert_eq!(restarted.view().fleet.audit().last, 6);
        restarted.shutdown().await;
        drop(restarted);
        assert_eq!(verify_chain(&open_rows(&kv).0), 6);
    });
}
