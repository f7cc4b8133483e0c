//! Simulates crashes at random moments for the log and the rows.
//!
//! After each crash the store must open, contain everything that was acknowledged, and hold rows that match the fleet
//! at their index. The log must then continue from there.
//!
//! The disk records its history, so that one run can be crashed at many moments. Everything before an acknowledged
//! flush survives, and any prefix of the later batches. `AMPORA_SEED` repeats a run.

mod entries;
mod tape;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::consensus::type_config::{Runtime, TypeConfig};
use ampora_raft::consensus::{EffectSink, RowStore, SnapshotData, StateMachine};
use ampora_raft::effect::Effect;
use ampora_raft::fleet::Fleet;
use ampora_raft::rows::{Row, RowKey};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use entries::Rng;
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{
    IOFlushed, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine,
};
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftLeaderIdExt;
use openraft::{EntryPayload, RaftTypeConfig};
use tape::RecordingDisk;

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
    Installed(u64),
    Vote(u64),
}

/// The expected content of the disk.
#[derive(Default)]
struct World {
    guarantees: Vec<Guarantee>,
    /// Everything that was ever appended at each index.
    written: BTreeMap<u64, Vec<Entry>>,
    /// The fleet at each applied index.
    fleets: BTreeMap<u64, Fleet>,
    term: u64,
}

/// A process that uses the disk.
struct Node {
    disk: RecordingDisk,
    log: Log,
    rows: Arc<Rows>,
    machine: StateMachine,
    fleet: Fleet,
    applied: u64,
    last: u64,
}

impl World {
    fn guarantee(&mut self, node: &Node, content: GuaranteedData) {
        self.guarantees.push(Guarantee {
            from: node.disk.moment(),
            until: usize::MAX,
            content,
        });
    }

    /// Returns what must survive a crash at `moment`.
    fn guaranteed_at(&self, moment: usize) -> impl Iterator<Item = &GuaranteedData> {
        let applies =
            move |guarantee: &&Guarantee| guarantee.from <= moment && moment < guarantee.until;
        self.guarantees
            .iter()
            .filter(applies)
            .map(|guarantee| &guarantee.content)
    }
}

/// Starts a node on the disk after a crash, and checks its content.
async fn start(world: &mut World, crashed_disk: CrashKv, moment: usize) -> Node {
    let disk = RecordingDisk::new(crashed_disk);
    let kv: Arc<dyn Kv> = Arc::new(disk.clone());
    let flusher = Flusher::start(kv.clone(), untimed()).expect("starts");
    let fatal = Arc::new(|error: &std::io::Error| panic!("{error}"));
    let rows = Rows::start(kv.clone(), flusher.clone(), None, fatal).expect("starts");
    let mut log = Log::new(kv, flusher);
    let state = log.get_log_state().await.expect("the log opens");
    let purged = state.last_purged_log_id.map_or(0, |id| id.index);
    let last = state.last_log_id.map_or(0, |id| id.index);
    let loaded = rows.load().expect("the rows open");
    let applied = loaded.state.index();
    let fleet = Fleet::load(loaded.rows.into_iter()).expect("the rows are a fleet");
    let expected = world.fleets.get(&applied).cloned().unwrap_or_default();
    assert_eq!(fleet, expected, "the rows match the fleet at {applied}");
    assert!(
        purged <= applied,
        "purged {purged} beyond the rows, {applied}"
    );
    let found = log
        .try_get_log_entries(purged + 1..last + 1)
        .await
        .expect("readable");
    assert_eq!(found.len() as u64, last - purged, "the log has a gap");
    for entry in &found {
        let appended = world.written.get(&entry.index());
        assert!(
            appended.is_some_and(|appended| appended.contains(entry)),
            "the entry was never appended"
        );
    }
    check_guarantees(world, moment, &mut log, (purged, applied), &found).await;
    let machine = StateMachine::load(rows.clone(), Arc::new(IgnoreEffects), last).expect("loads");
    let mut node = Node {
        disk,
        log,
        rows,
        machine,
        fleet,
        applied,
        last: last.max(applied),
    };
    check_bodies(&node);
    world.guarantees.clear();
    world.written.clear();
    world.fleets = BTreeMap::from([(applied, node.fleet.clone())]);
    if last < applied {
        node.log
            .purge(log_id(world.term, applied))
            .await
            .expect("purged");
    }
    for entry in found {
        world.written.insert(entry.index(), vec![entry.clone()]);
        world.guarantee(&node, GuaranteedData::Entry(Box::new(entry.clone())));
        if entry.index() > applied {
            apply(world, &mut node, vec![entry]).await;
        }
    }
    world.term += 1;
    node
}

/// Checks that everything that was acknowledged before the crash still exists.
async fn check_guarantees(
    world: &World,
    moment: usize,
    log: &mut Log,
    (purged, applied): (u64, u64),
    found: &[Entry],
) {
    let vote = log
        .read_vote()
        .await
        .expect("read")
        .map_or(0, |vote| vote.leader_id.term);
    for guaranteed in world.guaranteed_at(moment) {
        match guaranteed {
            GuaranteedData::Entry(entry) if entry.index() > purged => {
                assert!(found.contains(&**entry), "lost entry {}", entry.index());
            }
            GuaranteedData::Entry(entry) => assert!(applied >= entry.index()),
            GuaranteedData::Installed(index) => assert!(applied >= *index, "the snapshot is lost"),
            GuaranteedData::Vote(term) => assert!(vote >= *term, "the vote is lost"),
        }
    }
}

/// Checks that every uploaded part of a configuration body is stored unchanged.
fn check_bodies(node: &Node) {
    for key in node.fleet.row_keys() {
        let RowKey::BodyMeta(hash) = key else {
            continue;
        };
        let meta = node.fleet.body(&hash).expect("the body has a row");
        for part in (0..meta.parts).filter(|part| meta.present >> part & 1 == 1) {
            let row = node
                .rows
                .read(&RowKey::BodyPart(hash, part))
                .expect("readable");
            assert_eq!(row, Some(Row::BodyPart(entries::part(hash, part).into())));
        }
    }
}

async fn apply(world: &mut World, node: &mut Node, entries: Vec<Entry>) {
    for entry in &entries {
        if let EntryPayload::Normal(fleet_entry) = &entry.payload {
            node.fleet.apply(entry.index(), fleet_entry);
        }
        node.applied = entry.index();
        world.fleets.insert(node.applied, node.fleet.clone());
    }
    let items = entries.into_iter().map(|entry| Ok((entry, None)));
    let applied = node.machine.apply(futures_util::stream::iter(items)).await;
    applied.expect("entries are applied");
}

/// Returns new entries for the end of the log, each generated for the fleet after the previous one.
fn next_entries(world: &mut World, node: &Node, rng: &mut Rng) -> Vec<Entry> {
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
            let entry = Entry::new(log_id(world.term, index), payload);
            world.written.entry(index).or_default().push(entry.clone());
            entry
        })
        .collect()
}

/// Appends entries. If `wait` is set, they are acknowledged and must survive crashes.
async fn append(world: &mut World, node: &mut Node, entries: &[Entry], wait: bool) {
    let (flush_sender, flush_receiver) = TypeConfig::oneshot();
    let appended = node
        .log
        .append(entries.to_vec(), IOFlushed::signal(flush_sender))
        .await;
    appended.expect("appended");
    node.last += entries.len() as u64;
    if wait {
        flush_receiver.await.expect("answered").expect("flushed");
        for entry in entries {
            world.guarantee(node, GuaranteedData::Entry(Box::new(entry.clone())));
        }
    }
}

/// Removes entries that no quorum has stored.
async fn truncate(world: &mut World, node: &mut Node) {
    let (now, applied) = (node.disk.moment(), node.applied);
    for guarantee in &mut world.guarantees {
        if matches!(&guarantee.content, GuaranteedData::Entry(entry) if entry.index() > applied) {
            guarantee.until = guarantee.until.min(now);
        }
    }
    let kept = (applied > 0).then(|| log_id(0, applied));
    node.log.truncate_after(kept).await.expect("truncated");
    node.last = applied;
}

async fn snapshot(node: &mut Node, rng: &mut Rng) {
    let mut builder = node.machine.get_snapshot_builder().await;
    let built = builder.build_snapshot().await.expect("built");
    let Some(last) = built.meta.last_log_id else {
        return;
    };
    let upto = last.index - rng.below(3).min(last.index);
    let state = node.log.get_log_state().await.expect("read");
    if upto > state.last_purged_log_id.map_or(0, |id| id.index) {
        node.log.purge(log_id(0, upto)).await.expect("purged");
    }
}

/// Installs a snapshot of a log that continued on another node.
async fn install(world: &mut World, node: &mut Node, rng: &mut Rng) {
    truncate(world, node).await;
    let mut fleet = node.fleet.clone();
    let index = node.applied + 1 + rng.below(6);
    for at in node.applied + 1..=index {
        fleet.apply(at, &entries::entry(rng, &fleet.clone()));
    }
    let mut rows: Vec<_> = fleet
        .row_keys()
        .filter_map(|key| Some((key.clone(), fleet.row(&key)?)))
        .collect();
    for (key, row) in rows.clone() {
        if let (RowKey::BodyMeta(hash), Row::BodyMeta(meta)) = (key, row) {
            let present = (0..meta.parts).filter(|part| meta.present >> part & 1 == 1);
            rows.extend(present.map(|part| {
                let bytes = entries::part(hash, part).into();
                (RowKey::BodyPart(hash, part), Row::BodyPart(bytes))
            }));
        }
    }
    world.fleets.insert(index, fleet.clone());
    let meta = SnapshotMetaOf::<TypeConfig> {
        last_log_id: Some(log_id(world.term, index)),
        last_membership: StoredMembershipOf::<TypeConfig>::default(),
    };
    let data = SnapshotData::from_rows(rows);
    node.machine
        .install_snapshot(&meta, data)
        .await
        .expect("installed");
    world.guarantee(node, GuaranteedData::Installed(index));
    (node.fleet, node.applied, node.last) = (fleet, index, index);
    node.log
        .purge(log_id(world.term, index))
        .await
        .expect("purged");
}

async fn step(world: &mut World, node: &mut Node, rng: &mut Rng) {
    match rng.below(12) {
        0..6 => {
            let entries = next_entries(world, node, rng);
            append(world, node, &entries, true).await;
            apply(world, node, entries).await;
        }
        6 | 7 => {
            let entries = next_entries(world, node, rng);
            let wait = rng.one_in(2);
            append(world, node, &entries, wait).await;
            truncate(world, node).await;
            world.term += 1;
        }
        8 => node.rows.wait_durable(node.applied).await.expect("flushed"),
        9 => snapshot(node, rng).await,
        10 => install(world, node, rng).await,
        _ => {
            let vote = VoteOf::<TypeConfig>::new(world.term, 1);
            node.log.save_vote(&vote).await.expect("flushed");
            world.guarantee(node, GuaranteedData::Vote(world.term));
        }
    }
    if rng.one_in(4) {
        check_bodies(node);
    }
}

const PROCESSES: usize = 8;

async fn run(seed: u64) {
    let mut rng = Rng::new(seed);
    let mut world = World::default();
    let mut crashed_disk = CrashKv::default();
    let mut moment = usize::MAX;
    for _ in 0..PROCESSES {
        let mut node = start(&mut world, crashed_disk, moment).await;
        let mut before = node.disk.moment();
        for _ in 0..1 + rng.below(12) {
            before = node.disk.moment();
            step(&mut world, &mut node, &mut rng).await;
        }
        // crash somewhere in the last step, or at its end
        let step_events = (node.disk.moment() - before) as u64;
        moment = before + usize::try_from(rng.below(step_events + 1)).expect("fits the type");
        let surviving_share = u8::try_from(rng.below(256)).expect("fits the type");
        crashed_disk = node.disk.crash(moment, surviving_share);
    }
    start(&mut world, crashed_disk, moment).await;
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a seed that repeats one run")]
fn a_crash_loses_no_acknowledged_write() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let fixed_seed = std::env::var("AMPORA_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok());
    let seeds = fixed_seed.map_or(0..40, |seed: u64| seed..seed + 1);
    for seed in seeds {
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            runtime.block_on(Runtime::scope(seed, run(seed)));
        }));
        assert!(result.is_ok(), "AMPORA_SEED={seed} repeats this run");
    }
}
