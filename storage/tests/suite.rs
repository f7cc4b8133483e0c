//! Runs openraft's storage test suite on the log, the rows and the state machine, once on sled and once on the
//! in-memory store that simulates crashes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::effect::Effect;
use ampora_raft::type_config::{Runtime, TypeConfig};
use ampora_raft::{EffectSink, StateMachine};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv, SledKv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

struct IgnoreEffects;

impl EffectSink for IgnoreEffects {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}
}

fn open(kv: Arc<dyn Kv>) -> io::Result<(Log, StateMachine)> {
    let flusher = Flusher::start(kv.clone(), untimed())?;
    let rows = Rows::start(kv.clone(), flusher.clone(), None, Arc::new(|_| {}))?;
    let machine = StateMachine::load(rows, Arc::new(IgnoreEffects), 0)?;
    Ok((Log::new(kv, flusher).with_thread(Duration::MAX, || {})?, machine))
}

struct OnSled;

impl StoreBuilder<TypeConfig, Log, StateMachine, tempfile::TempDir> for OnSled {
    async fn build(&self) -> Result<(tempfile::TempDir, Log, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let kv = SledKv::open(dir.path(), Arc::new(|_| {})).unwrap();
        let (log, machine) = open(Arc::new(kv)).unwrap();
        Ok((dir, log, machine))
    }
}

struct OnCrashModel;

impl StoreBuilder<TypeConfig, Log, StateMachine, ()> for OnCrashModel {
    async fn build(&self) -> Result<((), Log, StateMachine), StorageError<TypeConfig>> {
        let (log, machine) = open(Arc::new(CrashKv::default())).unwrap();
        Ok(((), log, machine))
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap()
        .block_on(Runtime::scope(7, future))
}

#[test]
fn sled_passes_the_suite() {
    // the storage crate overrides `sync_file_range`, which sled calls, and counts each call as a barrier
    let barriers_before = ampora_storage::barrier::barrier_count();
    block_on(Suite::test_all(OnSled)).unwrap();
    assert!(
        ampora_storage::barrier::barrier_count() > barriers_before,
        "the override of `sync_file_range` is not linked in"
    );
}

#[test]
fn crash_model_passes_the_suite() {
    block_on(Suite::test_all(OnCrashModel)).unwrap();
}
