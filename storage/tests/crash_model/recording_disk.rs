//! A disk that records the order of its operations, so that a crash at any moment can be simulated later.

use std::io;
use std::sync::Arc;

use ampora_storage::kv::{CrashKv, Kv, Op, Pair};
use parking_lot::Mutex;

#[derive(Clone, Debug)]
enum Event {
    Batch(Vec<Op>),
    Flush,
}

/// An in-memory store that records its batches and flushes. Clones share the same store.
#[derive(Clone, Debug)]
pub(crate) struct RecordingDisk {
    initial: CrashKv,
    current: CrashKv,
    events: Arc<Mutex<Vec<Event>>>,
}

impl RecordingDisk {
    /// Creates a disk with the content of `initial`.
    pub(crate) fn new(initial: CrashKv) -> Self {
        Self { current: initial.after_crash(0), initial, events: Arc::default() }
    }

    /// Returns the current moment, which is the number of batches and flushes so far.
    pub(crate) fn moment(&self) -> usize {
        self.events.lock().len()
    }

    /// Returns the disk after a crash at `moment`. It holds everything that was flushed before. Of the batches since
    /// the last flush, the first ones survive: none if `surviving_share` is 0, and all if it is 255.
    pub(crate) fn crash(&self, moment: usize, surviving_share: u8) -> CrashKv {
        let events = self.events.lock();
        let past = &events[..moment];
        let last_flush = past.iter().rposition(|event| matches!(event, Event::Flush));
        let flushed = last_flush.map_or(0, |index| index + 1);
        let surviving = flushed + (moment - flushed) * usize::from(surviving_share) / 255;
        let crashed = self.initial.after_crash(0);
        for event in &past[..surviving] {
            if let Event::Batch(ops) = event {
                crashed.batch(ops.clone()).unwrap();
            }
        }
        crashed.flush().unwrap();
        crashed
    }
}

impl Kv for RecordingDisk {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.current.get(key)
    }

    fn range(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Pair>> {
        self.current.range(from, to, limit)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<Pair>> {
        self.current.last(from, to)
    }

    fn batch(&self, ops: Vec<Op>) -> io::Result<()> {
        let mut events = self.events.lock();
        self.current.batch(ops.clone())?;
        events.push(Event::Batch(ops));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let mut events = self.events.lock();
        self.current.flush()?;
        events.push(Event::Flush);
        Ok(())
    }
}
