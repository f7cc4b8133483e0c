//! Tests that the Raft log of a single node is purged to stay within its limits, and that the node can restart from the
//! remaining entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_fleet::effect::Effect;
use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{Assign, Edit, Origin, Proposal, PutGroup};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_raft::type_config::Runtime;
use ampora_raft::{Consensus, ConsensusConfig, EffectSink, LogLimits, Timings};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use ampora_time::{BootTime, Clock, WallTime};

struct IgnoreEffects;

impl EffectSink for IgnoreEffects {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}
}

impl Timings for IgnoreEffects {
    fn record_proposal(&self, _took: Duration) {}
}

/// A clock that advances whenever it is read.
#[derive(Default)]
struct SteppingClock(AtomicU64);

impl Clock for SteppingClock {
    fn boot_time(&self) -> BootTime {
        BootTime::from_ms(self.0.fetch_add(1, Ordering::Relaxed))
    }

    fn wall_time(&self) -> WallTime {
        WallTime::from_ms(1_700_000_000_000)
    }
}

async fn start(kv: &CrashKv, log_limits: LogLimits) -> Consensus {
    let kv: Arc<dyn Kv> = Arc::new(kv.clone());
    let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
    let rows = Rows::start(kv.clone(), flusher.clone(), None, Arc::new(|_| {})).unwrap();
    let config = ConsensusConfig::alone(NodeId(1), "a:1".to_owned(), 7, log_limits);
    let startup = Consensus::start(
        config,
        Log::new(kv, flusher),
        rows,
        Arc::new(SteppingClock::default()),
        Arc::new(IgnoreEffects),
        Arc::new(IgnoreEffects),
    );
    startup.await.unwrap()
}

fn put_group(n: usize, selector_bytes: usize) -> Proposal {
    let source = format!("env=\"{}\"", "x".repeat(selector_bytes));
    let mut selector = Selector::everyone();
    selector.source = source.into();
    Proposal::from(Edit::PutGroup(PutGroup {
        name: format!("g{}", n % 10).into(),
        selector: Some(selector),
        priority: i32::try_from(n).ok(),
        assign: Assign::Nothing,
        ..PutGroup::default()
    }))
}

async fn propose(consensus: &Consensus, proposal: Proposal) -> Outcome {
    let origin = Origin { actor: "a".into(), request_id: "r".into(), idempotency: None, team: None, trace: None };
    let committed = consensus.submit(origin, proposal).await;
    committed.unwrap().outcome
}

async fn fill_log(consensus: &Consensus, entries: usize) {
    for first in (0..entries).step_by(50) {
        let proposals = (first..first + 50).map(|n| propose(consensus, put_group(n, 10)));
        for outcome in futures_util::future::join_all(proposals).await {
            assert!(matches!(outcome, Outcome::Changed { .. }), "{outcome:?}");
        }
    }
}

fn describe_groups(fleet: &Fleet) -> Vec<String> {
    let groups = fleet.groups(None);
    groups.map(|group| format!("{group:?}")).collect()
}

async fn check_growth_and_restart() {
    const ENTRIES: u64 = 1_000;
    let limits = LogLimits { entries: ENTRIES, ..LogLimits::NONE };
    let kv = CrashKv::default();
    let consensus = start(&kv, limits).await;
    let fill_and_purge = async {
        fill_log(&consensus, 4_000).await;
        loop {
            let status = consensus.status();
            if status.last_log_index - status.purged_index <= ENTRIES {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = fill_and_purge => {}
        () = consensus.clone().drive_time() => panic!("consensus failed"),
    }
    let status = consensus.status();
    assert!(status.purged_index > 2_000 && status.purged_index <= status.snapshot_index);
    let view = consensus.view();
    // no shutdown: the process ends and unflushed data is lost
    let restarted = start(&kv.after_crash(0), limits).await;
    let outcome = propose(&restarted, put_group(3, 10)).await;
    assert!(matches!(outcome, Outcome::Changed { .. }), "{outcome:?}");
    assert!(restarted.status().purged_index <= status.purged_index);
    let (before, after) = (describe_groups(&view.fleet), describe_groups(&restarted.view().fleet));
    assert_eq!(before.len(), after.len());
    let differing = before.iter().zip(&after).filter(|(a, b)| a != b);
    assert_eq!(differing.count(), 1, "only the group that was changed differs");
}

async fn check_oversized_entry() {
    let consensus = start(&CrashKv::default(), LogLimits::NONE).await;
    let outcome = propose(&consensus, put_group(1, 2_000_000)).await;
    let expected = Outcome::Rejected(Rejection::TooLarge("entry".into()));
    assert_eq!(outcome, expected);
    let outcome = propose(&consensus, put_group(1, 10)).await;
    assert!(matches!(outcome, Outcome::Changed { .. }), "the log still accepts entries: {outcome:?}");
}

fn block_on(future: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap()
        .block_on(Runtime::scope(7, future));
}

#[test]
fn the_log_stays_within_its_limits() {
    block_on(check_growth_and_restart());
}

#[test]
fn an_entry_that_is_too_large_does_not_stop_the_log() {
    block_on(check_oversized_entry());
}
