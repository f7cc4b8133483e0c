//! Tests of the row writer: segments, reads of unwritten rows, and write failures.

mod checkpoints;

use std::sync::mpsc::sync_channel;

use ampora_fleet::proposal::{CreateVersion, Entry, Origin, Proposal, StageBody};
use ampora_fleet::records::{FileMeta, Synopsis};
use ampora_fleet::state::{Applied, Fleet};
use ampora_ids::ConfigHash;
use ampora_time::{FleetTime, WallTime};

use super::keys::generation_key;
use super::*;
use crate::flush::untimed;
use crate::kv::CrashKv;

/// A fleet whose changes are staged for writing.
struct Fixture {
    fleet: Fleet,
    index: u64,
    rows: Arc<Rows>,
}

fn start_fixture(kv: &CrashKv, on_fatal_error: FatalErrorHandler) -> Fixture {
    let kv: Arc<dyn Kv> = Arc::new(kv.clone());
    let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
    Fixture { fleet: Fleet::default(), index: 0, rows: Rows::start(kv, flusher, None, on_fatal_error).unwrap() }
}

fn ignore_errors() -> FatalErrorHandler {
    Arc::new(|_| {})
}

impl Fixture {
    fn apply(&mut self, proposal: Proposal) -> Applied {
        self.index += 1;
        let entry = Entry {
            fleet_time: FleetTime::from_ms(1),
            wall_time: WallTime::from_ms(1),
            origin: Origin { actor: "a".into(), request_id: "r".into(), idempotency: None, team: None, trace: None },
            proposal,
        };
        self.fleet.apply(self.index, &entry)
    }

    /// Hands the changes of one entry to the row writer.
    fn stage(&self, dirty: Vec<RowKey>, puts: Vec<(RowKey, Option<Row>)>) {
        self.rows.stage(EntryChanges { state: AppliedState::default(), fleet: self.fleet.clone(), dirty, puts });
    }

    /// Waits until everything staged is written and flushed.
    fn wait_until_written(&self) {
        self.rows.shared.pending.lock().urgent = true;
        while !self.rows.shared.pending.lock().segments.is_empty() {
            assert_eq!(self.rows.shared.pending.lock().failed, None);
            self.rows.shared.wake.notify_one();
            std::thread::yield_now();
        }
        drop(self.rows.shared.journal.lock());
        self.rows.shared.flusher.wait().unwrap();
    }

    fn assert_fleet_is_written(&self) {
        self.wait_until_written();
        assert_eq!(Fleet::load(self.rows.load().unwrap().rows.into_iter()).unwrap(), self.fleet);
    }

    /// Applies the upload of a small body whose hash and content depend on `n`.
    fn apply_body(&mut self, n: u16) -> (ConfigHash, Applied) {
        let mut hash = [0; 32];
        hash[..2].copy_from_slice(&n.to_be_bytes());
        let hash = ConfigHash(hash);
        let applied = self.apply(Proposal::StageBody(StageBody {
            hash,
            part: 0,
            parts: 1,
            bytes: vec![u8::try_from(n % 251).unwrap(); 100].into(),
        }));
        (hash, applied)
    }
}

/// Creates 30 configurations, and returns the keys of all rows. Each configuration has a row of about 500 KiB, so that
/// together they need more than [`BATCH_OPS`] operations.
fn create_large_rows(fixture: &mut Fixture) -> Vec<RowKey> {
    for n in 0..30_u16 {
        let name: Arc<str> = format!("configuration-{n}").into();
        for version in 0..18 {
            let (hash, _) = fixture.apply_body(n * 18 + version);
            let file = |name: u32| FileMeta {
                name: format!("{name}-{}", "x".repeat(80)).into(),
                content_type: "".into(),
                size: 1,
            };
            let created = fixture.apply(Proposal::CreateVersion(CreateVersion {
                configuration: name.clone(),
                hash,
                files: (0..250).map(file).collect(),
                synopsis: Synopsis::default(),
                comment: "".into(),
                after: None,
                team: None,
            }));
            assert!(!created.dirty.is_empty(), "{:?}", created.outcome);
        }
    }
    fixture.fleet.rows().map(|(key, _)| key).collect()
}

#[test]
fn large_rows_of_many_entries_are_written_in_several_batches() {
    let mut fixture = start_fixture(&CrashKv::default(), ignore_errors());
    let keys = create_large_rows(&mut fixture);
    let writer_is_held = fixture.rows.shared.journal.lock();
    for key in keys {
        fixture.stage(vec![key], Vec::new());
    }
    assert!(fixture.rows.shared.pending.lock().segments.len() > 1);
    drop(writer_is_held);
    fixture.assert_fleet_is_written();
}

#[test]
fn the_rows_of_one_entry_are_written_however_large_they_are() {
    let mut fixture = start_fixture(&CrashKv::default(), ignore_errors());
    let keys = create_large_rows(&mut fixture);
    fixture.stage(keys, Vec::new());
    fixture.assert_fleet_is_written();
}

#[test]
fn a_body_can_be_read_before_and_after_it_is_written_until_it_is_removed() {
    let kv = CrashKv::default();
    let mut fixture = start_fixture(&kv, ignore_errors());
    let (hash, applied) = fixture.apply_body(7);
    let key = RowKey::BodyPart(hash, 0);
    let expected_row = || Some(Row::BodyPart(Arc::new(vec![7; 100].into())));
    fixture.stage(applied.dirty, applied.puts);
    assert_eq!(fixture.rows.read(&key).unwrap(), expected_row());
    fixture.wait_until_written();
    while !fixture.rows.shared.pending.lock().puts.is_empty() {
        std::thread::yield_now();
    }
    assert_eq!(fixture.rows.read(&key).unwrap(), expected_row());
    fixture.stage(Vec::new(), vec![(key.clone(), None)]);
    assert_eq!(fixture.rows.read(&key).unwrap(), None);
    fixture.wait_until_written();
    assert_eq!(fixture.rows.read(&key).unwrap(), None);
}

#[test]
fn rows_that_cannot_be_written_are_fatal() {
    let kv = CrashKv::default();
    let (notifier, receiver) = sync_channel(1);
    let on_fatal_error: FatalErrorHandler = Arc::new(move |error| drop(notifier.send(error.to_string())));
    let mut fixture = start_fixture(&kv, on_fatal_error);
    let (_, applied) = fixture.apply_body(1);
    kv.fail();
    fixture.stage(applied.dirty, applied.puts);
    assert!(receiver.recv().unwrap().contains("the disk fails"));
}

#[test]
fn waiting_rows_are_bounded() {
    let kv = CrashKv::default();
    let fixture = start_fixture(&kv, Arc::new(|_| {}));
    kv.fail();
    let part = bytes::Bytes::from(vec![1; 256 * 1024]);
    let mut parts = 0;
    while !fixture.rows.is_overloaded() {
        assert_eq!(fixture.rows.backlog_percent() >= 50, parts >= 128);
        let key = RowKey::BodyPart(ConfigHash([1; 32]), parts);
        fixture.stage(Vec::new(), vec![(key, Some(Row::BodyPart(Arc::new(part.clone()))))]);
        parts += 1;
        assert!(parts < 1_000, "the number of waiting rows has no limit");
    }
    assert!(parts > 200, "{parts}");
}

#[test]
fn rows_of_an_unfinished_generation_are_removed_at_the_next_start() {
    let kv = CrashKv::default();
    let mut fixture = start_fixture(&kv, ignore_errors());
    let (_, applied) = fixture.apply_body(1);
    fixture.stage(applied.dirty, applied.puts);
    fixture.wait_until_written();
    let row = encode(EnvelopeKind::Row, &Row::BodyPart(Arc::new(vec![1].into()))).unwrap();
    let mut ops = Vec::new();
    parts::put_new(&mut ops, &row_key(1, &RowKey::Meta), &row).unwrap();
    kv.batch(ops).unwrap();
    let reopened = reopen_rows(&kv);
    let loaded = reopened.load().unwrap();
    assert_eq!(Fleet::load(loaded.rows.into_iter()).unwrap(), fixture.fleet);
    let remaining = kv.range(&generation_key(1), &[ROWS_PREFIX + 1], 9).unwrap();
    assert!(remaining.is_empty());
}

fn reopen_rows(kv: &CrashKv) -> Arc<Rows> {
    start_fixture(kv, ignore_errors()).rows
}

#[test]
fn waiting_rows_do_not_keep_an_old_fleet_in_memory() {
    let kv: Arc<dyn Kv> = Arc::new(CrashKv::default());
    let (flusher, _manual) = Flusher::manual(kv.clone());
    let mut fixture =
        Fixture { fleet: Fleet::default(), index: 0, rows: Rows::manual(kv, flusher, None, ignore_errors()).unwrap() };
    let unchanged_row = match fixture.fleet.row(&RowKey::Meta) {
        Some(Row::Meta(meta)) => Arc::downgrade(&meta),
        other => panic!("{other:?}"),
    };
    fixture.stage(vec![RowKey::Downtime], Vec::new());
    fixture.fleet = Fleet::default();
    assert_eq!(fixture.rows.shared.pending.lock().segments.len(), 1);
    assert_eq!(unchanged_row.strong_count(), 0);
}
