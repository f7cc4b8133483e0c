//! Opens a spool, the node's local store of history events.
//!
//! Each run of the node appends to a new *stream* of numbered events. The streams of earlier runs are kept.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ampora_ids::NodeId;
use ampora_time::WallTime;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use super::directory::{Directory, SpoolFile};
use super::draft::Draft;
use super::format::{SegmentName, Summary};
use super::marks::{MarkFiles, SentCursor};
use super::remove::REWRITE_FILE;
use super::segment::{DeletionCutoff, Reader, Segment, log_unreadable};
use super::shrink::{ShrinkResult, ShrinkState};
use crate::event::StreamId;

const MIB: u64 = 1024 * 1024;

/// The number of shrinking steps between two attempts to load an unreadable segment. A failing read can be slow.
const STEPS_PER_LOAD: u32 = 30;

/// Limits on the files of a spool and on the work that is done at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpoolLimits {
    /// The size at which a segment is full. Its last append may take it over this size.
    pub segment_bytes: u64,
    /// The number of segments above which [`Spool::shrink_to`] removes the oldest ones, however small they are.
    pub segments_max: usize,
    /// Maximum number of events that one call of [`Spool::shrink_to`] compares while it *collapses* the spool, that is,
    /// keeps only the newest event per agent and kind.
    pub step_events: usize,
    /// How long an expired event may stay in a segment that also has newer events, in milliseconds.
    pub expired_ms_max: u64,
}

impl SpoolLimits {
    /// Returns the limits for a spool of up to `bytes_max` bytes.
    ///
    /// A segment takes a sixteenth of the spool, but at most 8 MiB. There may be 4096 more segments than it takes to
    /// fill the spool twice.
    pub fn for_size(bytes_max: u64) -> Self {
        let segment_bytes = (bytes_max / 16).clamp(1, 8 * MIB);
        let segments = (bytes_max / segment_bytes * 2).saturating_add(4096);
        Self {
            segment_bytes,
            segments_max: usize::try_from(segments).unwrap_or(usize::MAX),
            step_events: 65_536,
            expired_ms_max: 86_400_000,
        }
    }
}

impl Default for SpoolLimits {
    fn default() -> Self {
        Self::for_size(1024 * MIB)
    }
}

/// A stream and the node that wrote it. This type is stored, so no field may be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stream {
    pub id: StreamId,
    pub node: NodeId,
}

/// The history events that this node has recorded, in this run and in earlier ones. Only one process may open it.
#[derive(Debug)]
pub struct Spool {
    pub(super) directory: Arc<dyn Directory>,
    pub(super) limits: SpoolLimits,
    pub(super) current: Stream,
    /// The number of the current stream within this spool.
    pub(super) current_ordinal: u64,
    /// The number of the last event of the current stream that survives a crash.
    pub(super) flushed_seq: AtomicU64,
    /// Number of segments that were rewritten or deleted. The exporter uses it to detect concurrent removals.
    pub(super) removals: AtomicU64,
    /// The lock is held during every change, including its syncs.
    pub(super) writer: Mutex<WriteState>,
    /// The segments, sorted by name. The lock is never held while a file is read, written or synced.
    pub(super) segments: RwLock<Vec<Segment>>,
}

/// The state that only write operations use.
#[derive(Debug)]
pub(super) struct WriteState {
    /// The number of the last event appended to the current stream.
    pub(super) last_appended_seq: u64,
    /// Whether a segment was created, replaced or deleted since the directory was synced.
    pub(super) is_directory_changed: bool,
    pub(super) shrinking: ShrinkState,
    /// The number of shrinking steps that have failed since shrinking last ran to its end.
    pub(super) failed_steps: u32,
    /// The number of shrinking steps before the next attempt to load unreadable segments.
    steps_until_load: u32,
    /// Removed events that [`Spool::shrink_to`] has not reported yet.
    pub(super) unreported: ShrinkResult,
    /// The times of the events that were lost since the last call of [`Spool::take_lost_period`].
    lost_period: Option<RangeInclusive<WallTime>>,
    /// The export position of each stream that has one.
    pub(super) sent: Vec<(StreamId, SentCursor)>,
    /// The files that store the *marks*: the export positions, and which events are logically deleted.
    mark_files: MarkFiles,
}

impl WriteState {
    /// Notes that events from this period were lost.
    pub(super) fn note_loss(&mut self, oldest_at: WallTime, newest_at: WallTime) {
        let (since, until) = self.lost_period.take().map_or((oldest_at, newest_at), RangeInclusive::into_inner);
        self.lost_period = Some(since.min(oldest_at)..=until.max(newest_at));
    }

    pub(super) fn sent(&self, stream: StreamId) -> SentCursor {
        let found = self.sent.iter().find(|(id, _)| *id == stream);
        found.map(|(_, sent)| *sent).unwrap_or_default()
    }

    pub(super) fn set_sent(&mut self, stream: StreamId, sent: SentCursor) {
        self.sent.retain(|(id, _)| *id != stream);
        self.sent.push((stream, sent));
    }
}

impl Spool {
    /// Opens the spool in `directory` and starts a new stream, whose event numbers start at 1. The caller must never
    /// use the ID of a stream twice.
    ///
    /// The events of earlier runs are on the disk when the function returns, so a crash cannot lose an exported event.
    ///
    /// # Errors
    /// Fails if the disk fails, or if the spool has events of `stream`. Damaged or unreadable segments are not an
    /// error. [`Spool::shrink_to`] tries to load the unreadable ones again.
    pub fn open(
        directory: Arc<dyn Directory>,
        node: NodeId,
        stream: StreamId,
        limits: SpoolLimits,
    ) -> io::Result<Self> {
        let files = directory.list()?;
        let mut names: Vec<SegmentName> = files.iter().filter_map(|file| SegmentName::parse(file)).collect();
        names.sort_unstable();
        if names.iter().any(|name| name.stream.id == stream) {
            return Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                format!("the history spool already has a stream {stream}"),
            ));
        }
        directory.remove(REWRITE_FILE)?;
        let (mark_files, mut marks) = MarkFiles::open(&*directory)?;
        marks.sent.retain(|(id, _)| *id != stream);
        let spool = Self {
            directory,
            limits,
            current: Stream { id: stream, node },
            current_ordinal: names.last().map_or(0, |name| name.ordinal + 1),
            flushed_seq: AtomicU64::new(0),
            removals: AtomicU64::new(0),
            writer: Mutex::new(WriteState {
                last_appended_seq: 0,
                is_directory_changed: true,
                shrinking: ShrinkState::default(),
                failed_steps: 0,
                steps_until_load: 0,
                unreported: ShrinkResult::default(),
                lost_period: None,
                sent: marks.sent,
                mark_files,
            }),
            segments: RwLock::default(),
        };
        let mut writer = spool.writer.lock();
        for (at, &name) in names.iter().enumerate() {
            let next = names.get(at + 1).filter(|next| next.stream == name.stream);
            let last_seq_max = next.map_or(u64::MAX, |next| next.first_seq.saturating_sub(1));
            let key = (name.stream.id, name.first_seq);
            let mark = marks.hidden.iter().find(|(id, first_seq, _)| (*id, *first_seq) == key);
            let hidden = mark.map(|(_, _, hidden)| *hidden).unwrap_or_default();
            let segment = Segment::unloaded(name, hidden, last_seq_max);
            spool.segments.write().push(segment);
        }
        spool.load_all(&mut writer);
        spool.sync_directory(&mut writer)?;
        drop(writer);
        Ok(spool)
    }

    /// Tries again to load the unreadable segments, at every [`STEPS_PER_LOAD`] calls.
    pub(super) fn retry_loading(&self, writer: &mut WriteState) {
        if writer.steps_until_load == 0 {
            writer.steps_until_load = STEPS_PER_LOAD;
            self.load_all(writer);
        }
        writer.steps_until_load -= 1;
    }

    fn load_all(&self, writer: &mut WriteState) {
        for name in self.names(&|segment| !segment.is_loaded) {
            if let Err(error) = self.load(writer, name) {
                log_unreadable(name, &error);
            }
        }
    }

    fn load(&self, writer: &mut WriteState, name: SegmentName) -> io::Result<()> {
        let file = match self.directory.open(&name.file_name(), false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return self.delete(writer, name);
            }
            result => result?,
        };
        // the file counts towards the size limit even if it cannot be read
        let bytes = u32::try_from(file.size()?).unwrap_or(u32::MAX);
        self.update(name, |segment| segment.summary.record_bytes = bytes);
        let loaded = read_segment(writer, file, name)?;
        self.update(name, |segment| {
            let hidden = segment.hidden;
            *segment = Segment { hidden, ..loaded };
        });
        self.recount(writer, name).map(drop)
    }

    /// Returns the current stream.
    pub fn current(&self) -> Stream {
        self.current
    }

    /// Returns up to `limit` streams, oldest first. Only the last one may be empty.
    pub fn streams(&self, limit: usize) -> Vec<Stream> {
        let segments = self.segments.read();
        let mut streams: Vec<Stream> = segments.iter().map(|segment| segment.name.stream).collect();
        streams.push(self.current);
        streams.dedup();
        streams.truncate(limit);
        streams
    }

    /// Returns the number of the last flushed event of the current stream.
    pub fn flushed(&self) -> u64 {
        self.flushed_seq.load(Ordering::Acquire)
    }

    /// Returns the size of all segments, including the space that is needed to seal the newest one.
    pub fn disk_bytes(&self) -> u64 {
        self.sum(|segment| segment.summary.file_bytes())
    }

    /// Returns the approximate part of [`Spool::disk_bytes`] that is not taken by exported or expired events.
    pub fn bytes(&self) -> u64 {
        self.sum(|segment| {
            let events = u64::from(segment.summary.events.max(1));
            segment.summary.file_bytes() * u64::from(segment.live_events) / events
        })
    }

    /// Returns the number of events, including those that are not flushed.
    pub fn events(&self) -> u64 {
        self.sum(|segment| segment.live_events.into())
    }

    fn sum(&self, measure: fn(&Segment) -> u64) -> u64 {
        self.segments.read().iter().map(measure).sum()
    }

    /// Returns the wall time of the oldest event.
    pub fn oldest_at(&self) -> Option<WallTime> {
        let segments = self.segments.read();
        let used = segments.iter().filter(|segment| segment.live_events > 0);
        used.map(|segment| segment.live_oldest_at).min()
    }

    /// Returns the period of the events that shrinking or damage has removed since the last call, and that no sink has.
    /// [`Spool::shrink_to`] reports their numbers.
    pub fn take_lost_period(&self) -> Option<RangeInclusive<WallTime>> {
        self.writer.lock().lost_period.take()
    }

    /// Returns the number of removal operations since the spool was opened.
    pub(crate) fn removal_count(&self) -> u64 {
        self.removals.load(Ordering::Acquire)
    }

    /// Returns the highest event number that may be read from a stream. The current stream is readable up to its last
    /// flush; earlier streams have no limit.
    pub(super) fn last_readable_seq(&self, stream: StreamId) -> u64 {
        if stream == self.current.id { self.flushed() } else { u64::MAX }
    }

    /// Returns the names of the segments that `select` accepts, oldest first.
    pub(super) fn names(&self, select: &dyn Fn(&Segment) -> bool) -> Vec<SegmentName> {
        let segments = self.segments.read();
        let selected = segments.iter().filter(|segment| select(segment));
        selected.map(|segment| segment.name).collect()
    }

    /// Opens a segment. Returns `None` if it was deleted, and fails if it is not loaded.
    pub(super) fn reader(&self, name: SegmentName) -> io::Result<Option<Reader>> {
        // The file is opened under the lock, so that a rewrite cannot replace it and leave the summary outdated.
        let segments = self.segments.read();
        let Some(segment) = position(&segments, name).map(|at| segments[at].clone()) else {
            return Ok(None);
        };
        if !segment.is_loaded {
            return Err(io::Error::other("the file has been unreadable since startup"));
        }
        let file = match &segment.draft {
            Some(draft) => Some(draft.file.clone()),
            None => match self.directory.open(&name.file_name(), false) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                result => Some(result?),
            },
        };
        Ok(Some(Reader { segment, file }))
    }

    /// Changes what is known about a segment, unless it was deleted.
    pub(super) fn update(&self, name: SegmentName, change: impl FnOnce(&mut Segment)) {
        let mut segments = self.segments.write();
        if let Some(at) = position(&segments, name) {
            change(&mut segments[at]);
        }
    }

    pub(super) fn sync_directory(&self, writer: &mut WriteState) -> io::Result<()> {
        if writer.is_directory_changed {
            self.directory.sync()?;
            writer.is_directory_changed = false;
        }
        Ok(())
    }

    /// Writes the marks of all segments and streams. With `sync`, also waits until they are on the disk.
    pub(super) fn save_marks(&self, writer: &mut WriteState, sync: bool) -> io::Result<()> {
        // Sync deletions first. Otherwise a crash could restore a segment whose marks are gone, and its removed events
        // would reappear.
        self.sync_directory(writer)?;
        let streams = self.streams(usize::MAX);
        let exists = |id: StreamId| streams.iter().any(|stream| stream.id == id);
        writer.sent.retain(|(id, _)| exists(*id));
        let hidden = (self.segments.read().iter())
            .filter(|segment| segment.hidden != DeletionCutoff::default())
            .map(|segment| (segment.name.stream.id, segment.name.first_seq, segment.hidden))
            .collect();
        writer.mark_files.write(writer.sent.clone(), hidden)?;
        if sync {
            writer.mark_files.sync()?;
        }
        Ok(())
    }
}

pub(super) fn position(segments: &[Segment], name: SegmentName) -> Option<usize> {
    segments.binary_search_by_key(&name, |segment| segment.name).ok()
}

/// Reads the summary of a segment. If it has none, keeps its intact records and seals it.
fn read_segment(writer: &mut WriteState, opened: Arc<dyn SpoolFile>, name: SegmentName) -> io::Result<Segment> {
    let file = name.file_name();
    if let Some(summary) = Summary::read(&*opened)? {
        return Ok(Segment::new(name, summary, None));
    }
    let draft = Draft::recover(opened)?;
    let summary = draft.summary();
    let bytes = draft.file.size()? - u64::from(summary.record_bytes);
    if bytes > 0 {
        tracing::warn!(file, bytes, "discarding the incomplete or damaged end of a history file");
    }
    let last_discarded = draft.last_event_after_damage()?;
    draft.cut_tail()?;
    if let Some(last) = last_discarded {
        let last_kept_seq = summary.last_seq.max(name.first_seq.saturating_sub(1));
        writer.unreported.damaged_events += last.seq.saturating_sub(last_kept_seq);
        writer.note_loss(summary.newest_at.min(last.at), last.at);
    }
    // The records are durable now. If the disk is too full to seal the draft, its index stays in memory.
    let draft = draft.seal().is_err().then(|| Arc::new(draft));
    Ok(Segment::new(name, summary, draft))
}
