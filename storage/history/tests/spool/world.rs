//! The system under test: a node's disk, spool and exporter, a sink, and a model of what they should contain.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_storage_history::event::{Event, StreamId};
use ampora_storage_history::export::{ExportLimits, ExportStep, Exporter, SinkError};
use ampora_storage_history::spool::{ShrinkPolicy, Spool, SpoolLimits};
use futures_util::FutureExt;

use super::disk::CrashDisk;
use super::events::documents_of;
use super::sink::{EventKey, FailurePoint, LatestState, ModelSink, keep_newer};

/// An operation that a power cut can interrupt.
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Append(Vec<Event>),
    Export,
    Shrink(ShrinkPolicy),
    Open,
}

#[derive(Debug)]
pub(crate) struct World {
    disk: CrashDisk,
    /// An earlier copy of the disk, and its `torn_events_max`.
    disk_copy: Option<(CrashDisk, u64)>,
    /// The number of events that were unflushed at a power cut, and are not counted yet. Only those may count as damaged.
    torn_events_max: u64,
    spool: Spool,
    limits: SpoolLimits,
    sink: ModelSink,
    exporter: Exporter,
    export_limits: ExportLimits,
    current_stream_id: u128,
    /// All events that were appended and not lost in a crash.
    appended: BTreeMap<EventKey, Event>,
    /// The sequence number of the last event in the current stream, or 0 if it has none.
    last_seq: u64,
    /// The last durable sequence number of each stream, as reported by the spool.
    flushed: BTreeMap<StreamId, u64>,
    /// Events that shrinking has reported as removed.
    reported_removed: BTreeSet<EventKey>,
    /// Events that were missing on a restored copy of the disk.
    lost_by_restore: BTreeSet<EventKey>,
    /// The latest state that the sink should have. It is computed from the spooled events up to the sink's `latest`
    /// cursor.
    latest: LatestState,
    /// Whether an older copy of the disk was restored. Such a copy may contain events that were already counted as
    /// removed, and has no record of later exports.
    is_restored: bool,
    /// Whether the content of the sink is uncertain after a failed step or a crash.
    is_sink_uncertain: bool,
    /// Whether all events that matter for the latest state still exist.
    has_all_latest_events: bool,
}

fn open(disk: &CrashDisk, number: u128, limits: SpoolLimits) -> Spool {
    Spool::open(Arc::new(disk.clone()), NodeId(1), StreamId(number), limits).unwrap()
}

impl World {
    pub(crate) fn new(limits: SpoolLimits, export_limits: ExportLimits) -> Self {
        let disk = CrashDisk::default();
        Self {
            spool: open(&disk, 1, limits),
            disk_copy: None,
            torn_events_max: 0,
            disk,
            limits,
            sink: ModelSink::default(),
            exporter: Exporter::new(export_limits),
            export_limits,
            current_stream_id: 1,
            appended: BTreeMap::new(),
            last_seq: 0,
            flushed: BTreeMap::new(),
            reported_removed: BTreeSet::new(),
            lost_by_restore: BTreeSet::new(),
            latest: LatestState::new(),
            is_restored: false,
            is_sink_uncertain: false,
            has_all_latest_events: true,
        }
    }

    pub(crate) fn append(&mut self, events: &[Event]) {
        self.spool.append(events, &documents_of(events)).unwrap();
        self.record_appended(events);
    }

    fn record_appended(&mut self, events: &[Event]) {
        self.record_flushed();
        for event in events {
            self.last_seq += 1;
            let event_key = (self.spool.current().id, self.last_seq);
            self.appended.insert(event_key, event.clone());
        }
    }

    pub(crate) fn flush(&mut self) {
        assert_eq!(self.spool.flush().unwrap(), self.last_seq);
        self.record_flushed();
    }

    fn record_flushed(&mut self) {
        let id = self.spool.current().id;
        self.flushed.insert(id, self.spool.flushed());
    }

    fn flushed_seq(&self, stream: StreamId) -> u64 {
        self.flushed.get(&stream).copied().unwrap_or(0)
    }

    /// Simulates a restart: opens the spool on the same disk with a new stream.
    pub(crate) fn reopen(&mut self) {
        self.current_stream_id += 1;
        self.spool = open(&self.disk, self.current_stream_id, self.limits);
        self.exporter = Exporter::new(self.export_limits);
        (self.is_sink_uncertain, self.last_seq) = (true, 0);
        self.discard_lost_events();
    }

    pub(crate) fn crash(&mut self, seed: u64) {
        self.disk = self.disk.after_crash(seed);
        self.torn_events_max += self.unflushed().count() as u64;
        self.reopen();
    }

    /// Cuts the power during an operation, after this many changes and syncs of the disk.
    pub(crate) fn interrupt(&mut self, operation: &Operation, successes: usize, seed: u64) {
        self.disk.fail(successes, usize::MAX);
        let mut removable = BTreeSet::new();
        match operation {
            Operation::Append(events) => {
                let appended = self.spool.append(events, &documents_of(events));
                drop(appended.and_then(|()| self.spool.flush()));
                self.record_appended(events);
            }
            Operation::Export => drop(self.export()),
            Operation::Shrink(policy) => {
                removable = self.stored_events();
                removable.extend(self.unflushed());
                let cap = self.spool.disk_bytes() / 2;
                while self.spool.shrink_to(cap, *policy).is_ok_and(|it| it.more) {}
                self.record_flushed();
            }
            Operation::Open => {
                let disk = Arc::new(self.disk.clone());
                drop(Spool::open(disk, NodeId(1), StreamId(0), self.limits));
            }
        }
        self.crash(seed);
        // the count of the removed events is lost with the process
        let (stored, exported) = (self.stored_events(), self.exported());
        removable.retain(|key| self.appended.contains_key(key) && !stored.contains(key));
        self.has_all_latest_events &= removable.is_empty();
        self.reported_removed.extend(removable.difference(&exported));
    }

    fn unflushed(&self) -> impl Iterator<Item = EventKey> {
        let id = self.spool.current().id;
        (self.spool.flushed() + 1..=self.last_seq).map(move |seq| (id, seq))
    }

    /// Copies the durable content of the disk.
    pub(crate) fn copy_disk(&mut self) {
        self.disk_copy = Some((self.disk.after_crash(0), self.torn_events_max + self.unflushed().count() as u64));
    }

    /// Replaces the disk by the copy.
    pub(crate) fn restore_disk(&mut self) {
        let Some((copy, torn_events_max)) = &self.disk_copy else { return };
        self.torn_events_max = *torn_events_max;
        self.disk = copy.after_crash(0);
        self.is_restored = true;
        self.reopen_restored();
    }

    fn reopen_restored(&mut self) {
        self.current_stream_id += 1;
        self.spool = open(&self.disk, self.current_stream_id, self.limits);
        self.exporter = Exporter::new(self.export_limits);
        (self.is_sink_uncertain, self.has_all_latest_events) = (true, false);
        self.last_seq = 0;
        let stored_events = self.stored_events();
        let exported = self.exported();
        for (stream, seq) in &stored_events {
            let flushed = self.flushed.entry(*stream).or_default();
            *flushed = (*flushed).max(*seq);
        }
        let flushed = &self.flushed;
        self.appended.retain(|(stream, seq), _| flushed.get(stream).is_some_and(|last| seq <= last));
        for event_key in self.appended.keys() {
            let sink_cursor = self.sink.tables.lock().cursors(event_key.0).events;
            if stored_events.contains(event_key) && event_key.1 > sink_cursor {
                // the event exists again, and will be exported or counted again
                self.reported_removed.remove(event_key);
            } else if !exported.contains(event_key) && !self.reported_removed.contains(event_key) {
                self.lost_by_restore.insert(*event_key);
            }
        }
    }

    /// Removes from the model the events that the previous stream lost. Only events at the end of the stream can be
    /// lost, and only if they were not flushed.
    fn discard_lost_events(&mut self) {
        let stored_events = self.stored_events();
        let previous_stream = StreamId(self.current_stream_id - 1);
        let last = stored_events.range((previous_stream, 0)..=(previous_stream, u64::MAX)).last();
        let last = last.map_or(0, |(_, seq)| *seq);
        let durable = last.max(self.flushed_seq(previous_stream));
        self.appended.retain(|(stream, seq), _| *stream != previous_stream || *seq <= durable);
        self.flushed.insert(previous_stream, durable);
    }

    /// Returns all events that can be read from the spool.
    fn stored_events(&self) -> BTreeSet<EventKey> {
        let mut event_keys = BTreeSet::new();
        for stream in self.spool.streams(usize::MAX) {
            assert_eq!(stream.node, NodeId(1));
            let read = self.spool.read(stream.id, 0, usize::MAX, usize::MAX);
            for spooled in read.unwrap() {
                let event_key = (stream.id, spooled.seq);
                assert_eq!(self.appended.get(&event_key), Some(&spooled.event), "{event_key:?}");
                event_keys.insert(event_key);
            }
        }
        event_keys
    }

    fn exported(&self) -> BTreeSet<EventKey> {
        let tables = self.sink.tables.lock();
        let event_keys: BTreeSet<EventKey> = tables.events.iter().map(|(stream, seq, _)| (*stream, *seq)).collect();
        assert_eq!(event_keys.len(), tables.events.len(), "an event was exported twice");
        event_keys
    }

    pub(crate) fn fail_sink(&mut self, fault: Option<(u8, FailurePoint)>) {
        self.sink.tables.lock().fault = fault;
    }

    pub(crate) fn export(&mut self) -> Result<ExportStep, SinkError> {
        let stored_events = self.stored_events();
        let old_latest_cursors: BTreeMap<StreamId, u64> = {
            let tables = self.sink.tables.lock();
            let cursors = tables.cursors.iter();
            cursors.map(|(id, cursors)| (*id, cursors.latest)).collect()
        };
        let step = self.exporter.step(&self.spool, &self.sink);
        let progress = step.now_or_never().unwrap();
        self.record_flushed();
        match &progress {
            Ok(progress) => self.is_sink_uncertain &= progress.more,
            Err(_) => self.is_sink_uncertain = true,
        }
        let tables = self.sink.tables.lock();
        for (stream, seq) in stored_events {
            let old_cursor = old_latest_cursors.get(&stream).copied().unwrap_or(0);
            if seq > old_cursor && seq <= tables.cursors(stream).latest {
                let event_key = (stream, seq);
                keep_newer(&mut self.latest, event_key, &self.appended[&event_key]);
            }
        }
        drop(tables);
        progress
    }

    /// Takes up to `steps` steps to shrink the spool to `eighths`/8 of its size.
    pub(crate) fn shrink(&mut self, eighths: u64, policy: ShrinkPolicy, steps: usize) {
        let cap = self.spool.disk_bytes() * eighths / 8;
        for _ in 0..steps {
            if !self.shrink_step(cap, policy) {
                break;
            }
        }
    }

    /// Checks that the lost events of one step are counted. Returns whether there is more to do.
    fn shrink_step(&mut self, cap: u64, policy: ShrinkPolicy) -> bool {
        let mut before = self.stored_events();
        before.extend(self.unflushed());
        let shrunk = self.spool.shrink_to(cap, policy).unwrap();
        self.record_flushed();
        let mut after = self.stored_events();
        after.extend(self.unflushed());
        let removed: BTreeSet<EventKey> = before.difference(&after).copied().collect();
        let exported = self.exported();
        let lost: BTreeSet<EventKey> = removed.difference(&exported).copied().collect();
        let counted = shrunk.collapsed_events + shrunk.dropped_events;
        assert_eq!(counted + shrunk.exported_events, removed.len() as u64);
        if self.is_restored {
            let newly_lost = lost.difference(&self.reported_removed).count();
            assert!(counted >= newly_lost as u64, "{lost:?}");
        } else {
            assert_eq!(counted, lost.len() as u64, "a removed event is counted if and only if it was not exported");
        }
        let removed_latest = self.removed_latest_events(&removed, &after);
        self.has_all_latest_events &= removed_latest.is_empty();
        if shrunk.dropped_events == 0 && !self.is_restored {
            assert!(
                removed_latest.is_subset(&exported),
                "{removed_latest:?} were the latest of their agent and kind, but were removed unexported"
            );
        }
        if !shrunk.more {
            assert!(self.spool.disk_bytes() <= cap || self.is_sink_uncertain || after.is_empty());
        }
        assert!(shrunk.damaged_events <= self.torn_events_max, "a flushed event counts as damaged");
        self.torn_events_max -= shrunk.damaged_events;
        self.reported_removed.extend(lost);
        shrunk.more
    }

    /// Returns the removed events that were the newest of their agent and kind, unless the sink's latest state already
    /// holds the same event or a newer one.
    fn removed_latest_events(
        &self,
        removed: &BTreeSet<EventKey>,
        remaining: &BTreeSet<EventKey>,
    ) -> BTreeSet<EventKey> {
        let latest = &self.sink.tables.lock().latest;
        let is_latest = |event_key: &&EventKey| {
            let event = &self.appended[*event_key];
            let rank = (event.fence, event.at, **event_key);
            let is_newer = |event_key: &EventKey| {
                let other = &self.appended[event_key];
                other.agent == event.agent && other.kind == event.kind && (other.fence, other.at, *event_key) > rank
            };
            let stored = latest.get(&(event.agent, event.kind));
            let is_in_sink = stored.is_some_and(|(event_key, stored)| (stored.fence, stored.at, *event_key) >= rank);
            !is_in_sink && !remaining.union(removed).any(is_newer)
        };
        removed.iter().filter(is_latest).copied().collect()
    }

    /// Checks the invariants that must hold after every step.
    pub(crate) fn check(&self) {
        let stored_events = self.stored_events();
        let exported = self.exported();
        let unflushed = self.last_seq - self.spool.flushed();
        assert_eq!(self.spool.events(), stored_events.len() as u64 + unflushed);
        let file_bytes: u64 = self.disk.segments().iter().map(|(_, bytes)| bytes).sum();
        assert!(file_bytes <= self.spool.disk_bytes());
        for (stream, seq) in &exported {
            assert!(*seq <= self.flushed_seq(*stream), "{seq} was not flushed");
        }
        for (stream, seq, event) in &self.sink.tables.lock().events {
            assert_eq!(self.appended.get(&(*stream, *seq)), Some(event));
        }
        for event_key in self.appended.keys() {
            let is_flushed = event_key.1 <= self.flushed_seq(event_key.0);
            let places = [&stored_events, &exported, &self.reported_removed, &self.lost_by_restore];
            let is_somewhere = places.iter().any(|place| place.contains(event_key));
            assert!(is_somewhere || !is_flushed, "{event_key:?} was lost");
            if exported.contains(event_key) {
                assert!(
                    !self.reported_removed.contains(event_key),
                    "{event_key:?} still exists but was counted as removed"
                );
            }
        }
        assert_eq!(self.sink.tables.lock().latest, self.latest);
    }

    /// Turns off sink failures, exports everything, and checks that the spool is empty.
    pub(crate) fn drain(&mut self) {
        self.fail_sink(None);
        self.flush();
        let mut idle_steps = 0;
        for _ in 0..10_000 {
            let progress = self.export().unwrap();
            self.check();
            idle_steps = if progress.more { 0 } else { idle_steps + 1 };
            if idle_steps > self.export_limits.lagging_steps_max {
                break;
            }
        }
        assert!(idle_steps > 0, "the export did not finish");
        assert_eq!((self.spool.events(), self.spool.bytes()), (0, 0));
        let streams = self.spool.streams(9);
        assert_eq!(streams, [self.spool.current()], "other streams are removed");
        assert_eq!(self.disk.segments(), []);
        if self.has_all_latest_events {
            let mut expected = LatestState::new();
            for (event_key, event) in &self.appended {
                keep_newer(&mut expected, *event_key, event);
            }
            assert_eq!(self.sink.tables.lock().latest, expected);
        }
    }
}
