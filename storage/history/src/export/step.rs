//! The export loop: decides what to send next and what to remove from the spool.
//!
//! The sink stores two things, each with its own cursor: all events, and the *latest state*, which is the newest event
//! per agent and kind.

use std::collections::BTreeMap;
use std::io;

use ampora_ids::InstanceUid;
use ampora_time::WallTime;

use super::losses::CountedLosses;
use super::mark::ExportMark;
use super::sink::{Batch, Cursors, Sink, SinkError};
use crate::event::{EventKind, SpooledEvent, StreamId};
use crate::spool::{Spool, Stream};

/// Maximum number of streams that one step examines, oldest first. Newer streams get their turn as exported streams
/// are removed.
const STREAMS_MAX: usize = 64;

/// Maximum number of times that failures halve the batch size.
const HALVINGS_MAX: u32 = 6;

/// The number of remembered batches at which every second one is forgotten.
const BATCH_STARTS_MAX: usize = 1024;

/// Limits of the export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExportLimits {
    /// Maximum number of events in a batch.
    pub events: usize,
    /// Maximum bytes of the events and documents in a batch. A batch with a single event may be larger.
    pub bytes: usize,
    /// Number of exported events that are collected before the latest state is updated from them in one write.
    pub latest_events: u64,
    /// Number of steps after which the latest state is written even if fewer than `latest_events` are pending.
    pub lagging_steps_max: u32,
}

impl Default for ExportLimits {
    fn default() -> Self {
        Self { events: 10_000, bytes: 8 * 1024 * 1024, latest_events: 100_000, lagging_steps_max: 8 }
    }
}

/// The result of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExportStep {
    /// Events that were newly stored in the sink.
    pub exported_events: u64,
    /// Events that the sink lost when it was reset to an older state and that the spool no longer has. This is an
    /// upper bound: it may include events that were already counted when the spool was shrunk.
    pub lost_events: u64,
    /// Whether the next step has work to do immediately.
    pub more: bool,
}

/// The export state of one stream.
#[derive(Clone, Copy, Debug)]
struct StreamState {
    cursors: Cursors,
    /// Number of steps for which the cursor of the latest state has been behind the cursor of the events.
    lagging_steps: u32,
}

/// Exports a spool into a sink.
///
/// It caches the cursors of the sink and reads them again after every error.
#[derive(Debug)]
pub struct Exporter {
    limits: ExportLimits,
    stream_states: BTreeMap<StreamId, StreamState>,
    /// Events that the sink has stored and that no step has reported yet.
    unreported_exported: u64,
    /// Events that the sink has lost and that no step has reported yet.
    unreported_lost: u64,
    /// The events that were already counted as lost by the sink.
    counted_losses: CountedLosses,
    /// The last known events cursor of each stream. Unlike `stream_states`, it is kept after an error.
    last_cursors: BTreeMap<StreamId, u64>,
    /// The stream from which events were last exported or, before any export, the first one whose cursor was read. Its cursor
    /// is checked even after the spool has removed the stream.
    last_stream: Option<Stream>,
    /// How many times the batch size is currently halved. Each failure halves it, in case the batch was too large.
    halvings: u32,
    /// The event numbers of a batch whose response was lost. The next cursor read from the sink reveals which of them
    /// were stored.
    unconfirmed: Option<(StreamId, Vec<u64>)>,
    /// For some batches of the current stream, oldest first: the cursor before the batch, and the time of its oldest event.
    batch_starts: Vec<(u64, WallTime)>,
    /// See [`Exporter::take_lost_since`].
    lost_since: Option<WallTime>,
}

impl Exporter {
    /// Creates an exporter that has read no cursors yet.
    pub fn new(limits: ExportLimits) -> Self {
        Self {
            limits,
            stream_states: BTreeMap::new(),
            unreported_exported: 0,
            unreported_lost: 0,
            counted_losses: CountedLosses::default(),
            last_cursors: BTreeMap::new(),
            last_stream: None,
            halvings: 0,
            unconfirmed: None,
            batch_starts: Vec::new(),
            lost_since: None,
        }
    }

    /// Takes over the mark of an earlier exporter, so that the next step notices if the sink has gone back since.
    pub fn resume_at(&mut self, mark: ExportMark) {
        self.last_stream = Some(mark.stream);
        self.last_cursors.insert(mark.stream.id, mark.cursor);
    }

    /// Returns the position of the export; `None` if no sink has ever answered.
    pub fn mark(&self) -> Option<ExportMark> {
        let stream = self.last_stream?;
        Some(ExportMark { stream, cursor: *self.last_cursors.get(&stream.id)? })
    }

    /// Makes the next step read the cursors again, so that an idle exporter notices a sink that has gone back.
    pub fn check_cursors(&mut self) {
        self.stream_states.retain(|_, state| state.cursors.latest < state.cursors.events);
    }

    /// Returns the time from which the sink has lost events, if it has lost any since the last call. It is
    /// [`WallTime::ZERO`] if the sink has gone back further than this exporter remembers. It may then have lost more
    /// events than the steps have counted.
    pub fn take_lost_since(&mut self) -> Option<WallTime> {
        self.lost_since.take()
    }

    /// Makes the next steps write the latest state of all streams, even if fewer than `latest_events` are pending.
    pub fn make_latest_due(&mut self) {
        for state in self.stream_states.values_mut() {
            state.lagging_steps = self.limits.lagging_steps_max;
        }
    }

    /// Sends one batch of flushed events from the oldest stream that has work left. Also sends the latest state of
    /// that stream if it is due.
    ///
    /// Then trims the spool up to the lower of the sink's two cursors. Reading the spool blocks for some milliseconds.
    ///
    /// The latest state is never ahead of the events.
    ///
    /// Another thread may append to the spool and shrink it during a step.
    ///
    /// # Errors
    /// Fails if the sink or the spool fails. The next step then reads the cursors again, because the failed batch may
    /// have been written.
    pub async fn step(&mut self, spool: &Spool, sink: &dyn Sink) -> Result<ExportStep, SinkError> {
        match self.try_step(spool, sink).await {
            Ok(more) => Ok(ExportStep {
                exported_events: std::mem::take(&mut self.unreported_exported),
                lost_events: std::mem::take(&mut self.unreported_lost),
                more,
            }),
            Err(error) => {
                self.stream_states.clear();
                Err(error)
            }
        }
    }

    /// Returns whether there may be more to do.
    async fn try_step(&mut self, spool: &Spool, sink: &dyn Sink) -> Result<bool, SinkError> {
        let mut streams = spool.streams(STREAMS_MAX);
        if let Some(last_stream) = self.last_stream
            && !streams.contains(&last_stream)
        {
            streams.insert(0, last_stream);
        }
        self.stream_states.retain(|id, _| streams.iter().any(|stream| stream.id == *id));
        self.last_cursors.retain(|id, _| streams.iter().any(|stream| stream.id == *id));
        for stream in streams {
            let mut state = self.stream_state(spool, sink, stream).await?;
            let more = self.step_stream(spool, sink, stream, &mut state).await?;
            self.stream_states.insert(stream.id, state);
            if more {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the cached state of a stream, or reads its cursors from the sink.
    async fn stream_state(&mut self, spool: &Spool, sink: &dyn Sink, stream: Stream) -> Result<StreamState, SinkError> {
        if let Some(state) = self.stream_states.get(&stream.id) {
            return Ok(*state);
        }
        let cursors = sink.cursors(stream).await?;
        if let Some((_, numbers)) = self.unconfirmed.take_if(|(id, _)| *id == stream.id) {
            let stored = numbers.iter().filter(|seq| **seq <= cursors.events);
            self.unreported_exported += stored.count() as u64;
        }
        self.record_cursor(spool, stream, cursors.events)?;
        self.last_stream.get_or_insert(stream);
        spool.confirm_sent(stream.id, cursors.events)?;
        Ok(StreamState { cursors, lagging_steps: 0 })
    }

    /// Sends the next events of a stream and, if it is due, its latest state. Then trims the stream. Returns whether
    /// there was anything to do.
    async fn step_stream(
        &mut self,
        spool: &Spool,
        sink: &dyn Sink,
        stream: Stream,
        state: &mut StreamState,
    ) -> Result<bool, SinkError> {
        let has_sent_events = self.send_events(spool, sink, stream, state).await?;
        let lag = state.cursors.events.saturating_sub(state.cursors.latest);
        state.lagging_steps = match lag {
            0 => 0,
            _ => state.lagging_steps.saturating_add(1),
        };
        let is_stream_finished = !has_sent_events && stream.id != spool.current().id;
        let is_latest_due = lag > 0
            && (is_stream_finished
                || lag >= self.limits.latest_events
                || state.lagging_steps >= self.limits.lagging_steps_max);
        if is_latest_due {
            self.send_latest(spool, sink, stream, state).await?;
            state.lagging_steps = 0;
        }
        let stored_upto = state.cursors.events.min(state.cursors.latest);
        let trimmed = spool.trim(stream.id, stored_upto)?;
        Ok(has_sent_events || is_latest_due || trimmed.more)
    }

    /// Sends the next events. Returns false if there are none.
    async fn send_events(
        &mut self,
        spool: &Spool,
        sink: &dyn Sink,
        stream: Stream,
        state: &mut StreamState,
    ) -> Result<bool, SinkError> {
        let from = state.cursors.events;
        let events_max = (self.limits.events >> self.halvings).max(1);
        let bytes_max = self.limits.bytes >> self.halvings;
        let read = || spool.read_with_documents(stream.id, from, events_max, bytes_max);
        let removals_before = spool.removal_count();
        let mut page = read()?;
        let Some(last) = page.events.last() else {
            return Ok(false);
        };
        let upto = last.seq;
        spool.mark_sending(stream.id, upto)?;
        if spool.removal_count() != removals_before {
            // events may have been removed before `mark_sending` protected them, so read the page again
            page = read()?;
            page.events.retain(|spooled| spooled.seq <= upto);
        }
        let batch = Batch { stream, from, upto, events: &page.events, documents: &page.documents };
        let numbers = page.events.iter().map(|event| event.seq);
        let cursor = match sink.write_events(batch).await {
            Ok(cursor) => cursor,
            Err(error) => {
                self.unconfirmed = Some((stream.id, numbers.collect()));
                self.halvings = (self.halvings + 1).min(HALVINGS_MAX);
                return Err(error);
            }
        };
        self.halvings = self.halvings.saturating_sub(1);
        self.record_cursor(spool, stream, cursor)?;
        self.last_stream = Some(stream);
        if stream == spool.current() && cursor > from {
            self.remember_batch(from, &page.events);
        }
        self.unreported_exported += numbers.filter(|seq| *seq <= cursor).count() as u64;
        spool.confirm_sent(stream.id, cursor)?;
        state.cursors.events = cursor;
        ensure_cursor_moved(from, cursor)?;
        Ok(true)
    }

    fn remember_batch(&mut self, from: u64, events: &[SpooledEvent]) {
        if self.batch_starts.len() >= BATCH_STARTS_MAX {
            self.batch_starts = self.batch_starts.iter().copied().step_by(2).collect();
        }
        self.batch_starts.extend(events.iter().map(|spooled| spooled.event.at).min().map(|at| (from, at)));
    }

    /// Records the cursor of a stream. If it moved back, counts the events that neither the sink nor the spool has.
    fn record_cursor(&mut self, spool: &Spool, stream: Stream, cursor: u64) -> io::Result<()> {
        let Some(last_cursor) = self.last_cursors.insert(stream.id, cursor) else {
            return Ok(());
        };
        if cursor < last_cursor {
            let next_page = spool.read_with_documents(stream.id, cursor, 1, 0)?;
            let first_spooled_seq = next_page.events.first().map_or(last_cursor + 1, |event| event.seq);
            let missing = cursor + 1..first_spooled_seq.min(last_cursor + 1);
            let lost_events = self.counted_losses.add(stream.id, missing);
            self.unreported_lost += lost_events;
            if lost_events > 0 {
                // A sink without any event of the stream may have lost earlier streams too.
                let is_dated = stream == spool.current() && cursor > 0;
                let batch = self.batch_starts.iter().rfind(|(from, _)| is_dated && *from <= cursor);
                let since = batch.map_or(WallTime::ZERO, |(_, at)| *at);
                self.lost_since = Some(self.lost_since.map_or(since, |earlier| earlier.min(since)));
            }
        }
        Ok(())
    }

    /// Sends the last event of each agent and kind among the events that the sink has stored.
    async fn send_latest(
        &self,
        spool: &Spool,
        sink: &dyn Sink,
        stream: Stream,
        state: &mut StreamState,
    ) -> Result<(), SinkError> {
        let from = state.cursors.latest;
        let (upto, events) = self.latest_events_after(spool, stream, state.cursors)?;
        let batch = Batch { stream, from, upto, events: &events, documents: &[] };
        state.cursors.latest = sink.write_latest(batch).await?;
        ensure_cursor_moved(from, state.cursors.latest)
    }

    /// Examines the events between the two cursors, as far as the limits allow.
    ///
    /// Returns the number of the last examined event, and the newest event per agent and kind, sorted by number.
    fn latest_events_after(
        &self,
        spool: &Spool,
        stream: Stream,
        cursors: Cursors,
    ) -> io::Result<(u64, Vec<SpooledEvent>)> {
        let mut latest: BTreeMap<(InstanceUid, EventKind), SpooledEvent> = BTreeMap::new();
        let mut upto = cursors.latest;
        let mut examined = 0;
        let mut bytes = 0;
        while examined < self.limits.latest_events && bytes < self.limits.bytes {
            let page = spool.read(stream.id, upto, self.limits.events, self.limits.bytes)?;
            let page_start = upto;
            for spooled in page {
                if spooled.seq > cursors.events {
                    break;
                }
                upto = spooled.seq;
                examined += 1;
                bytes += insert_if_newer(&mut latest, spooled);
            }
            if upto == page_start {
                // the remaining events up to the events cursor were already removed
                upto = cursors.events;
                break;
            }
        }
        let mut events: Vec<SpooledEvent> = latest.into_values().collect();
        events.sort_unstable_by_key(|spooled| spooled.seq);
        Ok((upto, events))
    }
}

/// Keeps the newer event of an agent and kind. Returns by how many bytes the map grew.
fn insert_if_newer(latest: &mut BTreeMap<(InstanceUid, EventKind), SpooledEvent>, spooled: SpooledEvent) -> usize {
    let rank = |spooled: &SpooledEvent| (spooled.event.fence, spooled.event.at, spooled.seq);
    let key = (spooled.event.agent, spooled.event.kind);
    let current = latest.get(&key);
    if current.is_some_and(|current| rank(current) > rank(&spooled)) {
        return 0;
    }
    let old_bytes = current.map_or(0, |current| current.event.body.len());
    let bytes = spooled.event.body.len();
    latest.insert(key, spooled);
    bytes.saturating_sub(old_bytes)
}

/// Fails if the cursor did not move, because the export would otherwise repeat the batch forever.
fn ensure_cursor_moved(from: u64, cursor: u64) -> Result<(), SinkError> {
    if cursor == from {
        return Err(format!("the sink did not move its cursor from {from}").into());
    }
    Ok(())
}
