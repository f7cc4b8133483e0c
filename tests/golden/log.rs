//! Golden test of the stored Raft state: votes, log IDs, entries with each kind of payload, and the applied index.
//!
//! The test writes through `Log` and `Rows`, and reads the samples from the underlying key-value store.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::effect::Effect;
use ampora_fleet::proposal::Proposal;
use ampora_raft::type_config::{Runtime, TypeConfig};
use ampora_raft::{EffectSink, RowStore, StateMachine};
use ampora_storage::codec::EnvelopeKind;
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv, Op};
use ampora_storage::log::Log;
use ampora_storage::parts;
use ampora_storage::rows::Rows;
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::vote::RaftLeaderIdExt;
use openraft::{BasicNode, EntryPayload, Membership, RaftTypeConfig};

use super::{check_bytes, check_coverage};

const FILE: &str = "log.txt";

const KINDS: [&str; 5] = ["entry", "vote", "log_id", "applied", "row"];

/// The first page of the journal. Rows have a test file of their own, so one page with one row is enough here.
const PAGE_KEY: &[u8] = b"r\0\0\0\0\xff\0\0\0\0\0\0\0\x01\0\0\0\0";

fn kind_name(kind: EnvelopeKind) -> &'static str {
    match kind {
        EnvelopeKind::LogEntry => "entry",
        EnvelopeKind::Vote => "vote",
        EnvelopeKind::LogId => "log_id",
        EnvelopeKind::Applied => "applied",
        EnvelopeKind::Row => "row",
        // these have a test file of their own
        EnvelopeKind::BackupHead | EnvelopeKind::BackupRows | EnvelopeKind::BackupEnd => "backup",
        EnvelopeKind::SpoolMarks => "history",
        EnvelopeKind::FlowSeries | EnvelopeKind::VolumeHistory => "flow",
        // peer messages are not stored
        EnvelopeKind::PeerCall | EnvelopeKind::PeerAnswer => "peer",
    }
}

struct IgnoreEffects;

impl EffectSink for IgnoreEffects {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}
}

type LeaderId = <TypeConfig as RaftTypeConfig>::LeaderId;

pub(crate) fn log_id(index: u64) -> LogIdOf<TypeConfig> {
    LogIdOf::<TypeConfig>::new(LeaderId::new_committed(3, 1), index)
}

pub(crate) fn entries() -> Vec<EntryOf<TypeConfig>> {
    let members = BTreeMap::from([(1, BasicNode::new("a:1")), (2, BasicNode::new("b:2"))]);
    let membership = Membership::new(vec![[1].into(), [1, 2].into()], members).unwrap();
    let normal = super::proposals::entry(Proposal::Initialize(super::proposals::initialize()));
    let payloads = [EntryPayload::Membership(membership), EntryPayload::Blank, EntryPayload::Normal(normal)];
    (300..).zip(payloads).map(|(index, payload)| EntryOf::<TypeConfig>::new(log_id(index), payload)).collect()
}

async fn write_samples(kv: &Arc<dyn Kv>) {
    let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
    // Without a thread, all entries share one segment.
    let rows = Rows::manual(kv.clone(), flusher.clone(), None, Arc::new(|_| {})).unwrap();
    let mut log = Log::new(kv.clone(), flusher);
    let vote = VoteOf::<TypeConfig>::new(3, 1);
    log.save_vote(&vote).await.unwrap();
    log.save_committed(Some(log_id(301))).await.unwrap();
    log.append(entries(), IOFlushed::noop()).await.unwrap();
    let mut machine = StateMachine::load(rows.clone(), Arc::new(IgnoreEffects), 0).unwrap();
    let items = entries().into_iter().map(|entry| Ok((entry, None)));
    machine.apply(futures_util::stream::iter(items)).await.unwrap();
    rows.write_once();
}

#[test]
fn the_log_format_is_unchanged() {
    let kv: Arc<dyn Kv> = Arc::new(CrashKv::default());
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(Runtime::scope(7, write_samples(&kv)));
    let entry_key = |index: u64| [b"l".to_vec(), index.to_be_bytes().to_vec()].concat();
    let samples = [
        (EnvelopeKind::LogEntry, "membership", entry_key(300)),
        (EnvelopeKind::LogEntry, "blank", entry_key(301)),
        (EnvelopeKind::LogEntry, "normal", entry_key(302)),
        (EnvelopeKind::Vote, "1", b"m:vote".to_vec()),
        (EnvelopeKind::LogId, "committed", b"m:committed".to_vec()),
        (EnvelopeKind::Applied, "head", b"m:applied".to_vec()),
        (EnvelopeKind::Row, "page", PAGE_KEY.to_vec()),
    ];
    let mut names = Vec::new();
    for (envelope_kind, name, key) in samples {
        let bytes = parts::get(&*kv, &key).unwrap().unwrap();
        let name = format!("{}.{name}", kind_name(envelope_kind));
        check_bytes(FILE, &name, &bytes);
        names.push(name);
    }
    check_coverage(FILE, &KINDS, &names);
    check_recorded_store();
}

/// Another version of the compressor may choose other bytes, so these are only read.
#[test]
fn a_compressed_value_stays_readable() {
    let (kv, value) = (CrashKv::default(), b"ab".repeat(200));
    let block = b"\x2fab\x02\x00\xff\x76\x60ababab";
    let stored = [&b"\x80\x01\0\0\x01\x90"[..], &crc32c::crc32c(&value).to_be_bytes(), block].concat();
    kv.batch(vec![Op::Put(b"key\0\0".to_vec(), stored)]).unwrap();
    assert_eq!(parts::get(&kv, b"key").unwrap(), Some(value));
}

/// Opens a store that consists of the recorded bytes, and reads its state.
fn check_recorded_store() {
    let kv = CrashKv::default();
    let samples = super::golden_samples(FILE);
    let mut ops = Vec::new();
    let mut put = |key: &[u8], name: &str| {
        let bytes = hex::decode(&samples[name]).unwrap();
        parts::put_new(&mut ops, key, &bytes).unwrap();
    };
    for (index, name) in (300_u64..).zip(["entry.membership", "entry.blank", "entry.normal"]) {
        put(&[b"l".to_vec(), index.to_be_bytes().to_vec()].concat(), name);
    }
    put(b"m:vote", "vote.1");
    put(b"m:committed", "log_id.committed");
    put(b"m:applied", "applied.head");
    put(PAGE_KEY, "row.page");
    kv.batch(ops).unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(Runtime::scope(7, async {
        let kv: Arc<dyn Kv> = Arc::new(kv);
        let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
        let rows = Rows::start(kv.clone(), flusher.clone(), None, Arc::new(|_| {}));
        let rows = rows.unwrap();
        let mut log = Log::new(kv, flusher);
        use openraft::storage::RaftLogReader;
        assert_eq!(log.try_get_log_entries(300..303).await.unwrap(), entries());
        let vote = log.read_vote().await.unwrap();
        assert_eq!(vote, Some(VoteOf::<TypeConfig>::new(3, 1)));
        let committed = log.read_committed().await.unwrap();
        assert_eq!(committed, Some(log_id(301)));
        let mut machine = StateMachine::load(rows.clone(), Arc::new(IgnoreEffects), 0).expect("loads");
        let (last, membership) = machine.applied_state().await.expect("state is readable");
        assert_eq!(last, Some(log_id(302)));
        assert_eq!(membership.voter_ids().collect::<Vec<_>>(), [1, 2]);
        let loaded = rows.load().unwrap();
        assert_eq!(loaded.rows.len(), 1);
    }));
}
