//! Simulates crashes at random moments while a node writes its Raft log and its rows.
//!
//! The replicated state is called the *fleet*. *Rows* are its records in the form in which they are stored.
//!
//! After each crash the store must open, contain everything that was acknowledged, and hold rows that match the fleet
//! at their index. The log must then continue from there.
//!
//! The simulated disk records every write batch and flush. A *moment* is a position in that recording. A crash
//! preserves everything before the last flush, and a random prefix of the later batches. Set `AMPORA_SEED` to repeat a
//! run.

mod entries;
mod recording_disk;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::effect::Effect;
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_raft::type_config::{Runtime, TypeConfig};
use ampora_raft::{EffectSink, RowStore, SnapshotData, StateMachine};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use entries::Rng;
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftLeaderIdExt;
use openraft::{EntryPayload, RaftTypeConfig};
use recording_disk::RecordingDisk;

type Entry = EntryOf<TypeConfig>;

struct IgnoreEffects;

impl EffectSink for IgnoreEffects {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}
}

fn log_id(term: u64, index: u64) -> LogIdOf<TypeConfig> {
    let leader = <TypeConfig as RaftTypeConfig>::LeaderId::new_committed(term, 1);
    LogIdOf::<TypeConfig>::new(leader, index)
}

/// Acknowledged data that must survive any crash between the moments `from` and `until`.
struct Guarantee {
    from: usize,
    until: usize,
    content: GuaranteedData,
}

enum GuaranteedData {
    Entry(Box<Entry>),
    InstalledSnapshot(u64),
    Vote(u64),
}

/// The expected content of the disk.
#[derive(Default)]
struct Model {
    guarantees: Vec<Guarantee>,
    /// Everything that was ever appended at each index.
    written: BTreeMap<u64, Vec<Entry>>,
    /// The fleet at each applied index.
    fleets: BTreeMap<u64, Fleet>,
    term: u64,
}

/// The storage of one node, from its start until its crash.
struct Node {
    disk: RecordingDisk,
    log: Log,
    rows: Arc<Rows>,
    machine: StateMachine,
    fleet: Fleet,
    /// The index of the last applied entry.
    applied: u64,
    /// The index of the last entry in the log.
    last: u64,
}

impl Model {
    /// Records that `content` must survive every crash from now on.
    fn guarantee(&mut self, node: &Node, content: GuaranteedData) {
        self.guarantees.push(Guarantee { from: node.disk.moment(), until: usize::MAX, content });
    }

    /// Returns what must survive a crash at `moment`.
    fn guaranteed_at(&self, moment: usize) -> impl Iterator<Item = &GuaranteedData> {
        let applies = move |guarantee: &&Guarantee| guarantee.from <= moment && moment < guarantee.until;
        self.guarantees.iter().filter(applies).map(|guarantee| &guarantee.content)
    }
}

/// Starts a node on the disk after a crash, and checks its content.
async fn start(model: &mut Model, crashed_disk: CrashKv, moment: usize) -> Node {
    let disk = RecordingDisk::new(crashed_disk);
    let kv: Arc<dyn Kv> = Arc::new(disk.clone());
    let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
    let fatal = Arc::new(|error: &std::io::Error| panic!("{error}"));
    let rows = Rows::start(kv.clone(), flusher.clone(), None, fatal).unwrap();
    let mut log = Log::new(kv, flusher);
    let state = log.get_log_state().await.unwrap();
    let purged = state.last_purged_log_id.map_or(0, |id| id.index);
    let last = state.last_log_id.map_or(0, |id| id.index);
    let loaded = rows.load().unwrap();
    let applied = loaded.state.index();
    let fleet = Fleet::load(loaded.rows.into_iter()).unwrap();
    let expected = model.fleets.get(&applied).cloned().unwrap_or_default();
    assert_eq!(fleet, expected, "rows and fleet differ at index {applied}");
    assert!(purged <= applied, "the log is purged to {purged}, but rows end at {applied}");
    let log_entries = log.try_get_log_entries(purged + 1..last + 1).await.unwrap();
    assert_eq!(log_entries.len() as u64, last - purged, "the log has a gap");
    for entry in &log_entries {
        let appended = model.written.get(&entry.index());
        assert!(appended.is_some_and(|appended| appended.contains(entry)), "the entry was never appended");
    }
    check_guarantees(model, moment, &mut log, purged, applied, &log_entries).await;
    let machine = StateMachine::load(rows.clone(), Arc::new(IgnoreEffects), last).expect("loads");
    let mut node = Node { disk, log, rows, machine, fleet, applied, last: last.max(applied) };
    check_bodies(&node);
    model.guarantees.clear();
    model.written.clear();
    model.fleets = BTreeMap::from([(applied, node.fleet.clone())]);
    if last < applied {
        node.log.purge(log_id(model.term, applied)).await.unwrap();
    }
    for entry in log_entries {
        model.written.insert(entry.index(), vec![entry.clone()]);
        model.guarantee(&node, GuaranteedData::Entry(Box::new(entry.clone())));
        if entry.index() > applied {
            apply(model, &mut node, vec![entry]).await;
        }
    }
    model.term += 1;
    node
}

/// Checks that everything that was acknowledged before the crash still exists.
async fn check_guarantees(
    model: &Model,
    moment: usize,
    log: &mut Log,
    purged: u64,
    applied: u64,
    log_entries: &[Entry],
) {
    let voted_term = log.read_vote().await.unwrap().map_or(0, |vote| vote.leader_id.term);
    for guaranteed in model.guaranteed_at(moment) {
        match guaranteed {
            GuaranteedData::Entry(entry) if entry.index() > purged => {
                assert!(log_entries.contains(&**entry), "lost entry {}", entry.index());
            }
            GuaranteedData::Entry(entry) => assert!(applied >= entry.index()),
            GuaranteedData::InstalledSnapshot(index) => {
                assert!(applied >= *index, "the snapshot is lost")
            }
            GuaranteedData::Vote(term) => assert!(voted_term >= *term, "the vote is lost"),
        }
    }
}

/// Checks that every uploaded part of a configuration body is stored unchanged.
fn check_bodies(node: &Node) {
    for (hash, meta) in node.fleet.bodies() {
        // `present` has one bit for each uploaded part.
        for part in (0..meta.parts).filter(|part| meta.present >> part & 1 == 1) {
            let row = node.rows.read(&RowKey::BodyPart(hash, part)).unwrap();
            assert_eq!(row, Some(Row::BodyPart(Arc::new(entries::part(hash, part).into()))));
        }
    }
}

async fn apply(model: &mut Model, node: &mut Node, entries: Vec<Entry>) {
    for entry in &entries {
        if let EntryPayload::Normal(fleet_entry) = &entry.payload {
            node.fleet.apply(entry.index(), fleet_entry);
        }
        node.applied = entry.index();
        model.fleets.insert(node.applied, node.fleet.clone());
    }
    let items = entries.into_iter().map(|entry| Ok((entry, None)));
    let applied = node.machine.apply(futures_util::stream::iter(items)).await;
    applied.unwrap();
}

/// Returns new entries for the end of the log. Each is generated for the state that the previous entry leaves.
fn next_entries(model: &mut Model, node: &Node, rng: &mut Rng) -> Vec<Entry> {
    let mut fleet = node.fleet.clone();
    let count = 1 + rng.below(4);
    (node.last + 1..=node.last + count)
        .map(|index| {
            let payload = if rng.one_in(10) {
                EntryPayload::Blank
            } else {
                let entry = entries::entry(rng, &fleet);
                fleet.apply(index, &entry);
                EntryPayload::Normal(entry)
            };
            let entry = Entry::new(log_id(model.term, index), payload);
            model.written.entry(index).or_default().push(entry.clone());
            entry
        })
        .collect()
}

/// Appends entries. If `wait` is set, waits for their flush, after which they must survive crashes.
async fn append(model: &mut Model, node: &mut Node, entries: &[Entry], wait: bool) {
    let (flush_sender, flush_receiver) = TypeConfig::oneshot();
    let appended = node.log.append(entries.to_vec(), IOFlushed::signal(flush_sender)).await;
    appended.unwrap();
    node.last += entries.len() as u64;
    if wait {
        flush_receiver.await.unwrap().unwrap();
        for entry in entries {
            model.guarantee(node, GuaranteedData::Entry(Box::new(entry.clone())));
        }
    }
}

/// Removes the entries that are not applied yet, as a new leader does with uncommitted entries.
async fn truncate(model: &mut Model, node: &mut Node) {
    let (now, applied) = (node.disk.moment(), node.applied);
    for guarantee in &mut model.guarantees {
        if matches!(&guarantee.content, GuaranteedData::Entry(entry) if entry.index() > applied) {
            guarantee.until = guarantee.until.min(now);
        }
    }
    let last_kept = (applied > 0).then(|| log_id(0, applied));
    node.log.truncate_after(last_kept).await.unwrap();
    node.last = applied;
}

async fn snapshot_and_purge(node: &mut Node, rng: &mut Rng) {
    let mut builder = node.machine.get_snapshot_builder().await;
    let built = builder.build_snapshot().await.unwrap();
    let Some(last) = built.meta.last_log_id else {
        return;
    };
    let upto = last.index - rng.below(3).min(last.index);
    let state = node.log.get_log_state().await.unwrap();
    if upto > state.last_purged_log_id.map_or(0, |id| id.index) {
        node.log.purge(log_id(0, upto)).await.unwrap();
    }
}

/// Installs a snapshot from a simulated leader whose log is ahead of this node.
async fn install_snapshot(model: &mut Model, node: &mut Node, rng: &mut Rng) {
    truncate(model, node).await;
    let mut fleet = node.fleet.clone();
    let index = node.applied + 1 + rng.below(6);
    for entry_index in node.applied + 1..=index {
        fleet.apply(entry_index, &entries::entry(rng, &fleet.clone()));
    }
    let mut rows: Vec<_> = fleet.rows().collect();
    for (key, row) in rows.clone() {
        if let (RowKey::BodyMeta(hash), Row::BodyMeta(meta)) = (key, row) {
            let present = (0..meta.parts).filter(|part| meta.present >> part & 1 == 1);
            rows.extend(present.map(|part| {
                let bytes = Arc::new(entries::part(hash, part).into());
                (RowKey::BodyPart(hash, part), Row::BodyPart(bytes))
            }));
        }
    }
    model.fleets.insert(index, fleet.clone());
    let meta = SnapshotMetaOf::<TypeConfig> {
        last_log_id: Some(log_id(model.term, index)),
        last_membership: StoredMembershipOf::<TypeConfig>::default(),
    };
    let data = SnapshotData::from_rows(rows);
    node.machine.install_snapshot(&meta, data).await.unwrap();
    model.guarantee(node, GuaranteedData::InstalledSnapshot(index));
    (node.fleet, node.applied, node.last) = (fleet, index, index);
    node.log.purge(log_id(model.term, index)).await.unwrap();
}

async fn run_random_step(model: &mut Model, node: &mut Node, rng: &mut Rng) {
    match rng.below(12) {
        0..6 => {
            let entries = next_entries(model, node, rng);
            append(model, node, &entries, true).await;
            apply(model, node, entries).await;
        }
        6 | 7 => {
            let entries = next_entries(model, node, rng);
            let wait = rng.one_in(2);
            append(model, node, &entries, wait).await;
            truncate(model, node).await;
            model.term += 1;
        }
        8 => node.rows.wait_durable(node.applied).await.unwrap(),
        9 => snapshot_and_purge(node, rng).await,
        10 => install_snapshot(model, node, rng).await,
        _ => {
            let vote = VoteOf::<TypeConfig>::new(model.term, 1);
            node.log.save_vote(&vote).await.unwrap();
            model.guarantee(node, GuaranteedData::Vote(model.term));
        }
    }
    if rng.one_in(4) {
        check_bodies(node);
    }
}

const CRASHES_PER_RUN: usize = 8;

async fn run(seed: u64) {
    let mut rng = Rng::new(seed);
    let mut model = Model::default();
    let mut crashed_disk = CrashKv::default();
    let mut moment = usize::MAX;
    for _ in 0..CRASHES_PER_RUN {
        let mut node = start(&mut model, crashed_disk, moment).await;
        let mut step_start = node.disk.moment();
        for _ in 0..1 + rng.below(12) {
            step_start = node.disk.moment();
            run_random_step(&mut model, &mut node, &mut rng).await;
        }
        // crash somewhere in the last step, or at its end
        let step_events = (node.disk.moment() - step_start) as u64;
        moment = step_start + usize::try_from(rng.below(step_events + 1)).unwrap();
        let surviving_share = u8::try_from(rng.below(256)).unwrap();
        crashed_disk = node.disk.crash(moment, surviving_share);
    }
    start(&mut model, crashed_disk, moment).await;
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a seed that repeats one run")]
fn a_crash_loses_no_acknowledged_write() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let fixed_seed = std::env::var("AMPORA_SEED").ok().and_then(|seed| seed.parse().ok());
    let seeds = fixed_seed.map_or(0..40, |seed: u64| seed..seed + 1);
    for seed in seeds {
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            runtime.block_on(Runtime::scope(seed, run(seed)));
        }));
        assert!(result.is_ok(), "AMPORA_SEED={seed} repeats this run");
    }
}
