//! Stores *bodies* on disk. A body is a large report of an agent, such as its effective configuration or health tree.
//!
//! A background thread does the writing, and unwritten bodies are served from memory. If its share of the
//! backlog is full, the reporting connection writes its body itself. Each agent is rate limited,
//! and the files of superseded bodies are deleted without waiting for a sweep.

mod shape;
mod tracker;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::{Duration, SystemTime};

use ampora_base::net::limits::{ActiveTeams, QuotaKey, SharePermit, SharedLimit};
use ampora_base::observability::names;
use ampora_ids::{BodyHash, InstanceUid};
use ampora_storage::bodies::{BASE_BYTES_MAX, BASE_BYTES_MIN, Bases, Bodies, BodyKey, BodySweep, CompactBody};
use ampora_storage::disk::Disk;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::{Handle, RuntimeFlavor};

use self::tracker::BodyTracker;
pub use self::tracker::{BodyKind, BodyReporter};

/// The capacity of the job queue. A first report has three bodies, and thousands of agents may
/// connect at once.
const JOBS_MAX: usize = 16_384;

/// The backlog size above which callers write bodies themselves.
const BACKLOG_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The percentage of the backlog that one quota key may use.
const SHARE_PERCENT: usize = 90;

/// The part of the backlog that a team may use regardless of how many other teams are active.
const TEAM_BYTES_MIN: usize = BACKLOG_BYTES_MAX / 8;

/// How much is written between two checks of the free space. A check costs more than writing a small body.
const UNCHECKED_BYTES_MAX: usize = 256 * 1024;

/// How long the writer waits for more jobs. Waking it costs more than writing a small body.
const LINGER: Duration = Duration::from_millis(5);
/// The pause after a round of a busy writer. A collector that starts replaces its health several times within this
/// time, and the replaced bodies are never written.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// The number of bodies in one round from which the writer counts as busy.
const BUSY_BODIES: usize = 16;
/// The number of bodies that are written together.
const BODIES_PER_WRITE: usize = 64;

/// The reported bodies of the agents of this node.
#[derive(Clone, Debug)]
pub struct ReportedBodies {
    inner: Arc<BodyWriter>,
    jobs: SyncSender<BodyJob>,
}

/// A job for the writer thread.
#[derive(Clone, Copy, Debug)]
enum BodyJob {
    Write(BodyHash),
    Remove(BodyHash),
}

#[derive(Debug)]
struct BodyWriter {
    files: Bodies,
    disk: Disk,
    /// How much may still be written before the free space is checked again.
    unchecked_bytes: Mutex<usize>,
    /// The bodies that wait, each with its part of `backlog_bytes`.
    backlog: Mutex<BTreeMap<BodyHash, (UnwrittenBody, SharePermit)>>,
    backlog_bytes: SharedLimit,
    tracker: Mutex<BodyTracker>,
    /// Locked for writing from the decision to remove a body until the body is gone.
    removal: RwLock<()>,
    /// Whether the last write has dropped a body.
    is_dropping: AtomicBool,
    /// Whether a body was dropped or found missing since the last call of [`ReportedBodies::take_loss`].
    has_loss: AtomicBool,
    /// The *bases* of effective configurations, by quota key and shape. Similar configurations are stored as
    /// differences from their base.
    bases: Mutex<Bases<(QuotaKey, shape::Shape)>>,
}

#[derive(Clone, Debug)]
struct UnwrittenBody {
    content: CompactBody,
    /// Whether the tracker knows all the agents that reported the body.
    is_tracked: bool,
}

impl ReportedBodies {
    /// Starts the writing thread; it ends when the last handle is dropped.
    ///
    /// # Errors
    /// Fails when the thread cannot be started.
    pub fn start(files: Bodies) -> io::Result<Self> {
        let disk = Disk::new(files.dir(), None);
        Self::start_on(files, disk)
    }

    fn start_on(files: Bodies, disk: Disk) -> io::Result<Self> {
        let inner = Arc::new(BodyWriter {
            files,
            disk,
            unchecked_bytes: Mutex::default(),
            backlog: Mutex::default(),
            backlog_bytes: SharedLimit::new(BACKLOG_BYTES_MAX, SHARE_PERCENT),
            tracker: Mutex::default(),
            removal: RwLock::default(),
            is_dropping: AtomicBool::default(),
            has_loss: AtomicBool::default(),
            bases: Mutex::default(),
        });
        let (jobs, receiver) = sync_channel(JOBS_MAX);
        let writer = inner.clone();
        std::thread::Builder::new().name("bodies".to_owned()).spawn(move || run_jobs(&writer, &receiver))?;
        Ok(Self { inner, jobs })
    }

    /// Divides the backlog between the active teams.
    pub(super) fn divide_among(&self, teams: &ActiveTeams) {
        self.inner.backlog_bytes.divide_among(teams, TEAM_BYTES_MIN);
    }

    /// Encodes an effective configuration as its difference from a similar one of the same quota key, if there is one.
    /// `hash` must be its [`BodyHash::of`].
    pub fn compact(&self, quota_key: QuotaKey, hash: BodyHash, body: Bytes) -> CompactBody {
        if !(BASE_BYTES_MIN..=BASE_BYTES_MAX).contains(&body.len()) {
            return body.into();
        }
        let key = (quota_key, shape::shape(&body));
        self.inner.bases.lock().compact(key, hash, &body)
    }

    /// Stores a body under `hash`, which must be its [`BodyHash::of`]. Returns `false` if the agent exceeds its rate
    /// limit.
    pub fn put(&self, reporter: &BodyReporter, kind: BodyKind, hash: BodyHash, body: &CompactBody) -> bool {
        if reporter.is_new_agent {
            self.put_untracked(&reporter.quota_key, hash, body.clone());
            return true;
        }
        // A body that is already stored takes no further space, so it is no reason to begin tracking an agent.
        let is_tracked = self.inner.tracker.lock().has(reporter.uid);
        let is_stored = |_removal| self.retain_if(hash, || self.inner.files.refresh(hash));
        if !is_tracked && self.inner.removal.try_read().is_some_and(is_stored) {
            return true;
        }
        let mut tracker = self.inner.tracker.lock();
        let replaced = tracker.add(reporter, (kind, hash), body.whole_bytes());
        drop(tracker);
        let Some(replaced) = replaced else {
            count_dropped("rate");
            return false;
        };
        self.write(&reporter.quota_key, hash, UnwrittenBody { content: body.clone(), is_tracked: true });
        for hash in replaced {
            if self.jobs.try_send(BodyJob::Remove(hash)).is_err() {
                run_inline(|| self.inner.remove(hash));
            }
        }
        true
    }

    /// Stores a body under `hash` without a rate limit. Only a sweep deletes it.
    pub fn put_untracked(&self, quota_key: &QuotaKey, hash: BodyHash, content: CompactBody) {
        self.inner.tracker.lock().mark_shared(hash);
        self.write(quota_key, hash, UnwrittenBody { content, is_tracked: false });
    }

    /// Returns whether the disk has refused the latest bodies.
    pub(crate) fn is_dropping(&self) -> bool {
        self.inner.is_dropping.load(Ordering::Relaxed)
    }

    /// Returns whether a body was dropped or found missing, and the disk now has room for it. Each loss is returned once.
    pub(super) fn take_loss(&self) -> bool {
        let has_loss = &self.inner.has_loss;
        has_loss.load(Ordering::Relaxed) && self.inner.disk.has_spare_space() && has_loss.swap(false, Ordering::Relaxed)
    }

    /// Returns whether a body is stored, or is about to be.
    pub(super) fn contains(&self, hash: BodyHash) -> bool {
        let is_waiting = self.inner.backlog.lock().contains_key(&hash);
        is_waiting || self.inner.files.contains(hash)
    }

    /// Returns whether a body is stored. If so, only a sweep deletes it from now on, even if the agent that reported it
    /// replaces it.
    pub fn pin_if_stored(&self, hash: BodyHash) -> bool {
        self.retain_if(hash, || self.inner.files.contains(hash))
    }

    fn retain_if(&self, hash: BodyHash, is_written: impl FnOnce() -> bool) -> bool {
        if let Some((queued, _)) = self.inner.backlog.lock().get_mut(&hash) {
            queued.is_tracked = false;
            return true;
        }
        self.inner.tracker.lock().mark_shared(hash);
        is_written()
    }

    fn write(&self, quota_key: &QuotaKey, hash: BodyHash, body: UnwrittenBody) {
        {
            let mut backlog = self.inner.backlog.lock();
            if let Some((queued, _)) = backlog.get_mut(&hash) {
                queued.is_tracked &= body.is_tracked;
                return;
            }
            // Charge a minimum size, so that a quota key's share of the bytes also limits its share of the job queue.
            let bytes = body.content.own_bytes().max(BACKLOG_BYTES_MAX / JOBS_MAX);
            let Some(permit) = self.inner.backlog_bytes.take_many(quota_key.clone(), bytes) else {
                drop(backlog);
                run_inline(|| {
                    let is_new = self.inner.write(&[(hash, body.content.clone())]).contains(&true);
                    self.inner.update_tracker(hash, &body, is_new);
                });
                return;
            };
            backlog.insert(hash, (body, permit));
        }
        match self.jobs.try_send(BodyJob::Write(hash)) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                run_inline(|| self.inner.write_from_backlog(&[hash]));
            }
        }
    }

    /// Deletes the unreferenced files that have reached `age_min` (see [`Bodies::sweep`]), and stops tracking agents that left
    /// this node.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn sweep(
        &self,
        bytes_max: u64,
        age_min: Duration,
        keep: impl Fn(BodyKey) -> bool,
        is_here: impl Fn(InstanceUid) -> bool,
    ) -> io::Result<BodySweep> {
        self.inner.tracker.lock().retain(is_here);
        self.inner.bases.lock().clear();
        let cutoff = self.inner.files.file_time()?.checked_sub(age_min).unwrap_or(SystemTime::UNIX_EPOCH);
        self.inner.files.sweep(bytes_max, cutoff, keep)
    }

    /// Returns a body from memory or from its file.
    ///
    /// # Errors
    /// Fails when the file cannot be read or is damaged.
    pub fn get(&self, hash: BodyHash) -> io::Result<Option<Vec<u8>>> {
        if let Some((body, _)) = self.inner.backlog.lock().get(&hash) {
            return Ok(Some(body.content.to_bytes().into()));
        }
        let body = self.inner.files.get(hash)?;
        self.inner.has_loss.fetch_or(body.is_none(), Ordering::Relaxed);
        Ok(body)
    }
}

impl BodyWriter {
    fn write_from_backlog(&self, hashes: &[BodyHash]) {
        let bodies: Vec<_> = {
            let backlog = self.backlog.lock();
            hashes.iter().filter_map(|hash| Some((*hash, backlog.get(hash)?.0.content.clone()))).collect()
        };
        let are_new = self.write(&bodies);
        let mut backlog = self.backlog.lock();
        for (at, (hash, _)) in bodies.iter().enumerate() {
            // Another agent may have reported the same body during the write.
            if let Some((body, _permit)) = backlog.remove(hash) {
                self.update_tracker(*hash, &body, are_new.get(at) == Some(&true));
            }
        }
    }

    /// Tells the tracker whether it may delete a body that has just been written.
    fn update_tracker(&self, hash: BodyHash, body: &UnwrittenBody, is_new: bool) {
        if !body.is_tracked {
            self.tracker.lock().mark_shared(hash);
        } else if is_new {
            self.tracker.lock().mark_created(hash);
        }
    }

    /// Writes bodies and returns which of them are new. Drops them if disk space is low, because the remaining space is
    /// reserved for the Raft log. A lost body can be requested from the agent again.
    fn write(&self, bodies: &[(BodyHash, CompactBody)]) -> Vec<bool> {
        let has_space = self.has_space_for(bodies.iter().map(|(_, body)| body.whole_bytes()).sum());
        let results = if has_space { self.files.put_all(bodies) } else { Vec::new() };
        if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
            tracing::warn!(%error, "cannot store a body that an agent reported");
        }
        let dropped = bodies.len() - results.iter().flatten().count();
        (0..dropped).for_each(|_| count_dropped("disk"));
        self.is_dropping.store(dropped > 0, Ordering::Relaxed);
        self.has_loss.fetch_or(dropped > 0, Ordering::Relaxed);
        results.into_iter().map(Result::unwrap_or_default).collect()
    }

    /// Checks the free space, but only once per [`UNCHECKED_BYTES_MAX`] while there is enough.
    fn has_space_for(&self, bytes: usize) -> bool {
        let mut allowance = self.unchecked_bytes.lock();
        if let Some(rest) = allowance.checked_sub(bytes) {
            *allowance = rest;
            return true;
        }
        let has_space = self.disk.has_spare_space();
        *allowance = if has_space { UNCHECKED_BYTES_MAX } else { 0 };
        has_space
    }

    /// Removes a body that was replaced, if nothing else may need it.
    fn remove(&self, hash: BodyHash) {
        let _removal = self.removal.write();
        let mut backlog = self.backlog.lock();
        let Some(is_deletable) = self.tracker.lock().take_unreferenced(hash) else {
            return;
        };
        if backlog.get(&hash).is_some_and(|(body, _)| body.is_tracked) {
            backlog.remove(&hash);
        }
        drop(backlog);
        if is_deletable && let Err(error) = self.files.remove(hash) {
            tracing::warn!(%error, "cannot remove a body that was replaced");
        }
    }
}

/// Runs a job on the caller's thread. Other tasks move to other threads, so that only one connection is delayed.
fn run_inline(job: impl FnOnce()) {
    let flavor = Handle::try_current().map(|handle| handle.runtime_flavor());
    if matches!(flavor, Ok(RuntimeFlavor::MultiThread)) {
        tokio::task::block_in_place(job);
    } else {
        job();
    }
}

fn run_jobs(writer: &BodyWriter, jobs: &Receiver<BodyJob>) {
    while let Ok(first) = jobs.recv() {
        std::thread::park_timeout(LINGER);
        let mut unwritten = Vec::new();
        for job in std::iter::once(first).chain(jobs.try_iter().take(JOBS_MAX)) {
            match job {
                BodyJob::Write(hash) => unwritten.push(hash),
                BodyJob::Remove(hash) => writer.remove(hash),
            }
        }
        unwritten.chunks(BODIES_PER_WRITE).for_each(|hashes| writer.write_from_backlog(hashes));
        if unwritten.len() >= BUSY_BODIES {
            std::thread::park_timeout(BUSY_PAUSE);
        }
    }
}

fn count_dropped(reason: &'static str) {
    metrics::counter!(names::BODIES_DROPPED, "reason" => reason).increment(1);
}

#[cfg(test)]
mod tests;
