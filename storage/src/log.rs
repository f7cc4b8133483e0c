//! The Raft log in the key-value store: group-committed appends, the vote, truncation and purging.
//!
//! This is the only file of the crate that uses openraft.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal;
use ampora_ids::NodeId;
use ampora_raft::AppliedState;
use ampora_raft::type_config::TypeConfig;
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;

use crate::codec::{EnvelopeKind, decode, encode};
use crate::flush::Flusher;
use crate::kv::{BATCH_OPS, CrashKv, Kv, Op};
use crate::log_tail::LogTail;
use crate::log_thread::LogThread;
use crate::parts;

/// Key prefix of entries. The index follows, big-endian.
const ENTRIES: u8 = b'l';
const ENTRIES_END: u8 = b'l' + 1;
/// Length of the prefix and the index. The part number follows.
const ENTRY_KEY_BYTES: usize = 9;
const VOTE_KEY: &[u8] = b"m:vote";
const PURGED_KEY: &[u8] = b"m:purged";
const COMMITTED_KEY: &[u8] = b"m:committed";

/// Maximum total size of the entries that one read for replication returns.
const READ_BYTES_MAX: usize = 4 * 1024 * 1024;

// A read from the cache does not check that limit.
const _: () = assert!(crate::log_tail::STORED_BYTES_MAX <= READ_BYTES_MAX);

/// Number of changes in one batch of a purge. The largest entry fits into a batch, and rows and appends can still be
/// written between batches.
const PURGE_OPS: usize = 512;

/// An entry of the log.
pub type Entry = EntryOf<TypeConfig>;
/// The ID of a log entry.
pub type LogId = LogIdOf<TypeConfig>;
/// A vote of a node.
pub type Vote = VoteOf<TypeConfig>;

/// The end of a log.
#[derive(Clone, Debug)]
pub struct LogEnd {
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
    /// The number of entries at the end that are not known to be committed.
    pub unconfirmed_count: u64,
    /// The voters according to the latest membership change.
    pub voters: Vec<NodeId>,
}

/// The log of one node. Clones share it.
#[derive(Clone, Debug)]
pub struct Log {
    kv: Arc<dyn Kv>,
    flusher: Flusher,
    thread: LogThread,
    tail: Arc<Mutex<LogTail<Arc<Entry>>>>,
}

fn entry_key(index: u64) -> Vec<u8> {
    let mut key = vec![ENTRIES];
    key.extend_from_slice(&index.to_be_bytes());
    key
}

/// Returns the index in the key of an entry or of one of its parts.
fn entry_index(key: &[u8]) -> Option<u64> {
    let index = key.get(1..ENTRY_KEY_BYTES)?.try_into().ok()?;
    Some(u64::from_be_bytes(index))
}

/// Returns the index of the last flushed entry on `disk`, if there is one.
pub fn durable_index(disk: &CrashKv) -> Option<u64> {
    let (key, _) = disk.last_durable(&[ENTRIES], &[ENTRIES_END])?;
    entry_index(&key)
}

impl Log {
    /// Returns the log that `kv` holds.
    pub fn new(kv: Arc<dyn Kv>, flusher: Flusher) -> Self {
        Self { kv, flusher, thread: LogThread::default(), tail: Arc::default() }
    }

    /// Moves openraft's reads and writes to a new thread, so that a slow disk does not delay heartbeats. The thread calls
    /// `on_start` first.
    ///
    /// Once the disk has been slow for `stall_max`, reads block their caller's thread. A leader that cannot replicate
    /// thus falls silent, and is replaced.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn with_thread(self, stall_max: Duration, on_start: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        Ok(Self { thread: LogThread::start(stall_max, on_start)?, ..self })
    }

    /// Queues a write, which all later jobs see.
    fn submit(&self, job: impl FnOnce(&Self) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let log = self.clone();
        self.thread.submit(move || job(&log))
    }

    /// Runs a job after all earlier ones, and returns its result.
    async fn run<T: Send + 'static>(&self, job: impl FnOnce(&Self) -> io::Result<T> + Send + 'static) -> io::Result<T> {
        let log = self.clone();
        self.thread.run(move || job(&log)).await
    }

    /// Initializes an empty log for a restore, so that it continues after `state`. Also stores a vote for `node`.
    ///
    /// This function does not flush. The rows are written next, and their flush covers the log as well.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub fn begin(&self, node: NodeId, state: &AppliedState) -> io::Result<()> {
        if let Some(last) = state.last() {
            let vote = Vote::new_committed(AppliedState::FOUNDING_TERM, node.0);
            self.write(EnvelopeKind::Vote, VOTE_KEY, &vote)?;
            self.write(EnvelopeKind::LogId, PURGED_KEY, &last)?;
        }
        Ok(())
    }

    /// Calls `apply` with each proposal that `state` does not include yet, whether it is committed or not.
    pub(crate) fn replay(
        &self,
        state: &AppliedState,
        mut apply: impl FnMut(u64, &proposal::Entry),
    ) -> io::Result<LogEnd> {
        let mut last = state.last();
        let mut voters = state.voters();
        loop {
            let next = last.map_or(0, |id| id.index + 1);
            let entries = self.entries(next, u64::MAX, READ_BYTES_MAX)?;
            // After a crash, the log may still hold entries of an earlier term that a snapshot has replaced.
            let Some(first) = entries.first().filter(|first| Some(first.log_id()) > last) else {
                break;
            };
            if first.index() != next {
                return Err(io::Error::other(format!("the log lacks entry {next}")));
            }
            for entry in entries {
                last = Some(entry.log_id());
                match &entry.payload {
                    EntryPayload::Normal(proposal) => apply(entry.index(), proposal),
                    EntryPayload::Membership(members) => voters = members.voter_ids().map(NodeId).collect(),
                    EntryPayload::Blank => {}
                }
            }
        }
        let committed = self.read::<Option<LogId>>(EnvelopeKind::LogId, COMMITTED_KEY)?;
        let committed = committed.flatten().map_or(0, |id| id.index);
        let (term, index) = last.map_or((0, 0), |id| (id.leader_id.term, id.index));
        Ok(LogEnd { term, index, unconfirmed_count: index.saturating_sub(committed.max(state.index())), voters })
    }

    fn read<T: serde::de::DeserializeOwned>(&self, kind: EnvelopeKind, key: &[u8]) -> io::Result<Option<T>> {
        let bytes = parts::get(&*self.kv, key)?;
        bytes.map(|bytes| decode(kind, &bytes)).transpose()
    }

    fn write<T: serde::Serialize>(&self, kind: EnvelopeKind, key: &[u8], value: &T) -> io::Result<()> {
        let mut ops = Vec::new();
        parts::put(&*self.kv, &mut ops, key, &encode(kind, value)?)?;
        self.kv.batch(ops)
    }

    fn state(&self) -> io::Result<LogState<TypeConfig>> {
        let purged: Option<LogId> = self.read(EnvelopeKind::LogId, PURGED_KEY)?;
        let last = match self.kv.last(&[ENTRIES], &[ENTRIES_END])? {
            Some((key, _)) => {
                // the key ends with the part number
                let entry = key.get(..ENTRY_KEY_BYTES).unwrap_or_default();
                let entry: Option<Entry> = self.read(EnvelopeKind::LogEntry, entry)?;
                entry.map(|entry| entry.log_id())
            }
            None => purged,
        };
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.max(purged) })
    }

    fn write_entries(&self, entries: Vec<Entry>) -> io::Result<()> {
        let mut ops = Vec::new();
        let mut written = Vec::new();
        for entry in entries {
            let bytes = encode(EnvelopeKind::LogEntry, &entry)?;
            if !ops.is_empty() && ops.len() + parts::count(bytes.len()) > BATCH_OPS {
                // each entry is complete within one batch, and batches reach the disk in order
                self.kv.batch(std::mem::take(&mut ops))?;
            }
            parts::put_new(&mut ops, &entry_key(entry.index()), &bytes)?;
            written.push((entry, bytes.len()));
        }
        self.kv.batch(ops)?;
        // Entries are cached only now, so that a leader whose disk hangs still falls silent; see `Self::with_thread`.
        let mut tail = self.tail.lock();
        written.into_iter().for_each(|(entry, bytes)| tail.push(entry.index(), Arc::new(entry), bytes));
        Ok(())
    }

    /// Like [`Self::entries`], but prefers the cache. A read that misses it waits for the writes that are queued.
    async fn read_entries(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let cached = move |log: &Self| {
            let shared = log.tail.lock().get(from..to)?;
            Some(Vec::from_iter(shared.into_iter().map(Arc::unwrap_or_clone)))
        };
        // Only a job can show that a stall has ended.
        if !self.thread.is_stalled()
            && let Some(entries) = cached(self)
        {
            return Ok(entries);
        }
        self.run(move |log| cached(log).map_or_else(|| log.entries(from, to, bytes_max), Ok)).await
    }

    /// Returns the entries from `from` (inclusive) to `to` (exclusive), up to `bytes_max` bytes but at least one. A
    /// gap is an error, because it means that an acknowledged entry was lost.
    fn entries(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        parts::walk(&*self.kv, &entry_key(from), &entry_key(to), |key, value| {
            bytes += value.len();
            if bytes > bytes_max && !entries.is_empty() {
                return Ok(false);
            }
            let entry: Entry = decode(EnvelopeKind::LogEntry, &value)?;
            let previous = entries.last().map(|last: &Entry| last.index());
            if key != entry_key(entry.index()) || previous.is_some_and(|i| i + 1 != entry.index()) {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("the log has a hole before entry {}", entry.index()),
                ));
            }
            entries.push(entry);
            Ok(true)
        })?;
        Ok(entries)
    }

    /// Returns the highest stored index that is at least `from` and whose key sorts before `to`.
    fn last_index(&self, from: u64, to: &[u8]) -> io::Result<Option<u64>> {
        let Some((key, _)) = self.kv.last(&entry_key(from), to)? else {
            return Ok(None);
        };
        let index = entry_index(&key).ok_or_else(|| io::Error::other("a key of the log has no index"))?;
        Ok(Some(index))
    }

    /// Removes the entries from `from` on, starting with the last one. Each entry is removed atomically, so a crash
    /// leaves a log without gaps and without partial entries.
    fn remove_from(&self, from: u64) -> io::Result<()> {
        *self.tail.lock() = LogTail::default();
        let mut to = vec![ENTRIES_END];
        let mut ops = Vec::new();
        let mut next = self.last_index(from, &to)?;
        while let Some(index) = next {
            let start_key = entry_key(index);
            let parts = self.kv.range(&start_key, &to, BATCH_OPS)?;
            // `Kv::last` is slow, so search again only if an index is missing. That happens before the first entry,
            // where an interrupted purge may have left much older ones.
            next =
                if parts.is_empty() { self.last_index(from, &start_key)? } else { (index > from).then(|| index - 1) };
            if ops.len() + parts.len() > PURGE_OPS {
                self.kv.batch(std::mem::take(&mut ops))?;
            }
            ops.extend(parts.into_iter().map(|(key, _)| Op::Remove(key)));
            to = start_key;
        }
        self.kv.batch(ops)
    }

    /// Removes the entries before `to`, starting with the first one. Each entry is removed atomically.
    fn remove_before(&self, to: u64) -> io::Result<()> {
        self.tail.lock().remove_before(to);
        let to = entry_key(to);
        loop {
            let page = self.kv.range(&[ENTRIES], &to, PURGE_OPS)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            // a full page may end within an entry, which is then removed with the next page
            let last_key = (page.len() == PURGE_OPS).then(|| last.clone());
            let unfinished = last_key.as_ref().and_then(|key| key.get(..ENTRY_KEY_BYTES));
            let keys = page.iter().map(|(key, _)| key);
            let ops: Vec<_> = keys
                .filter(|key| unfinished.is_none_or(|entry| !key.starts_with(entry)))
                .map(|key| Op::Remove(key.clone()))
                .collect();
            if ops.is_empty() {
                return Err(io::Error::other("an entry has more parts than one may have"));
            }
            self.kv.batch(ops)?;
        }
    }
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        self.read_entries(from, to, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read_entries(start, end, READ_BYTES_MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.run(|log| log.read(EnvelopeKind::Vote, VOTE_KEY)).await
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        self.run(Self::state).await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = *vote;
        self.run(move |log| log.write(EnvelopeKind::Vote, VOTE_KEY, &vote)).await?;
        self.flusher.flushed().await
    }

    /// Does not flush, because losing this value only makes the next start slower.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.submit(move |log| log.write(EnvelopeKind::LogId, COMMITTED_KEY, &committed))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.run(|log| log.read::<Option<LogId>>(EnvelopeKind::LogId, COMMITTED_KEY)).await?.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = Vec::from_iter(entries);
        self.submit(move |log| {
            if let Err(error) = log.write_entries(entries) {
                callback.io_completed(Err(io::Error::new(error.kind(), error.to_string())));
                return Err(error);
            }
            if mutants::is_active(Mutant::AckBeforeFlush) {
                callback.io_completed(Ok(()));
                return Ok(());
            }
            log.flusher.then(move |result| callback.io_completed(result))
        })
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |id| id.index + 1);
        self.run(move |log| log.remove_from(from)).await?;
        self.flusher.flushed().await
    }

    async fn purge(&mut self, id: LogId) -> Result<(), io::Error> {
        // A read of the cache does not wait for the job.
        self.tail.lock().remove_before(id.index + 1);
        self.submit(move |log| {
            log.write(EnvelopeKind::LogId, PURGED_KEY, &id)?;
            log.remove_before(id.index + 1)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use ampora_fleet::proposal::{Origin, Proposal, SweepTokens};
    use ampora_time::{FleetTime, WallTime};

    use super::*;
    use crate::kv::Pair;
    use crate::store::{Store, StoreOptions};

    /// Replays `(term, index)` entries after index 5 of term 1, with index 6 known to be committed.
    ///
    /// Returns the applied indexes and the number of unconfirmed entries.
    fn replay(entries: &[(u64, u64)]) -> io::Result<(Vec<u64>, u64)> {
        let dir = tempfile::tempdir()?;
        let store = Store::open(dir.path(), &StoreOptions::default()).map_err(io::Error::other)?;
        let (log, state) = (store.log(), |index| AppliedState::founded(NodeId(1), index));
        log.write(EnvelopeKind::LogId, COMMITTED_KEY, &state(6).last())?;
        for (term, index) in entries {
            let mut id = state(*index).last().ok_or(io::ErrorKind::NotFound)?;
            id.leader_id.term = *term;
            let origin = Origin { actor: "".into(), request_id: "".into(), idempotency: None, team: None, trace: None };
            let entry = proposal::Entry {
                fleet_time: FleetTime::ZERO,
                wall_time: WallTime::ZERO,
                origin,
                proposal: Proposal::SweepTokens(SweepTokens { limit: 1 }),
            };
            let entry = Entry { log_id: id, payload: EntryPayload::Normal(entry) };
            log.write(EnvelopeKind::LogEntry, &entry_key(*index), &entry)?;
        }
        let mut applied = Vec::new();
        let end = log.replay(&state(5), |index, _| applied.push(index))?;
        Ok((applied, end.unconfirmed_count))
    }

    #[test]
    fn replay_applies_unconfirmed_entries_skips_replaced_ones_and_rejects_gaps() {
        assert_eq!(replay(&[(1, 5), (1, 6), (2, 7)]).unwrap(), (vec![6, 7], 1));
        assert_eq!(replay(&[(0, 5), (0, 6)]).unwrap(), (vec![], 0));
        assert_eq!(replay(&[(1, 7)]).unwrap_err().to_string(), "the log lacks entry 6");
    }

    /// A store that counts the calls of [`Kv::last`].
    #[derive(Debug, Default)]
    struct CountingKv {
        disk: CrashKv,
        searches: AtomicUsize,
    }

    impl Kv for CountingKv {
        fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
            self.disk.get(key)
        }

        fn range(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Pair>> {
            self.disk.range(from, to, limit)
        }

        fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<Pair>> {
            self.searches.fetch_add(1, Ordering::Relaxed);
            self.disk.last(from, to)
        }

        fn batch(&self, ops: Vec<Op>) -> io::Result<()> {
            self.disk.batch(ops)
        }

        fn flush(&self) -> io::Result<()> {
            self.disk.flush()
        }
    }

    /// Stores entries of three parts each, and removes those from `from` on without flushing the removal.
    fn truncated(indexes: impl IntoIterator<Item = u64>, from: u64) -> Arc<CountingKv> {
        let kv = Arc::new(CountingKv::default());
        let mut ops = Vec::new();
        for index in indexes {
            parts::put_new(&mut ops, &entry_key(index), &parts::noise(9000)).unwrap();
        }
        kv.batch(ops).unwrap();
        kv.flush().unwrap();
        let (flusher, _) = Flusher::manual(kv.clone());
        Log::new(kv.clone(), flusher).remove_from(from).unwrap();
        kv
    }

    /// Returns the indexes of the stored entries. Panics if an entry is incomplete.
    fn stored_indexes(disk: &CrashKv) -> Vec<u64> {
        let mut indexes = Vec::new();
        let walked = parts::walk(disk, &[ENTRIES], &[ENTRIES_END], |key, _| {
            indexes.extend(entry_index(key));
            Ok(true)
        });
        walked.unwrap();
        indexes
    }

    #[test]
    fn truncation_searches_once_and_removes_whole_entries_from_the_end() {
        let kv = truncated(1..=200, 11);
        assert_eq!(kv.searches.load(Ordering::Relaxed), 1);
        assert_eq!(stored_indexes(&kv.disk), Vec::from_iter(1..=10_u64));
        // the first batch holds as many whole entries as fit into `PURGE_OPS`
        let interrupted = kv.disk.after_crash(1);
        assert_eq!(stored_indexes(&interrupted), Vec::from_iter(1..=30_u64));
    }

    #[test]
    fn truncation_skips_missing_indexes() {
        let kv = truncated([3, 4, 1000, 1001], 0);
        assert!(stored_indexes(&kv.disk).is_empty());
        assert_eq!(kv.searches.load(Ordering::Relaxed), 3);
    }
}
