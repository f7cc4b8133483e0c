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

/// The disk. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct RecordingDisk {
    began: CrashKv,
    now: CrashKv,
    events: Arc<Mutex<Vec<Event>>>,
}

impl RecordingDisk {
    /// Creates a disk with the content of `began`.
    pub(crate) fn new(began: CrashKv) -> Self {
        Self {
            now: began.after_crash(0),
            began,
            events: Arc::default(),
        }
    }

    /// Returns the current moment.
    pub(crate) fn moment(&self) -> usize {
        self.events.lock().len()
    }

    /// Returns the disk after a crash at `moment`. It holds everything that was flushed before, and `survives`/255 of
    /// the batches since the last flush.
    pub(crate) fn crash(&self, moment: usize, survives: u8) -> CrashKv {
        let events = self.events.lock();
        let past = &events[..moment];
        let flush = past.iter().rposition(|event| matches!(event, Event::Flush));
        let flushed = flush.map_or(0, |at| at + 1);
        let kept = flushed + (moment - flushed) * usize::from(survives) / 255;
        let left = self.began.after_crash(0);
        for event in &past[..kept] {
            if let Event::Batch(ops) = event {
                left.batch(ops.clone()).expect("the batch was valid before");
            }
        }
        left.flush().expect("a memory store flushes");
        left
    }
}

impl Kv for RecordingDisk {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.now.get(key)
    }

    fn range(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Pair>> {
        self.now.range(from, to, limit)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<Pair>> {
        self.now.last(from, to)
    }

    fn batch(&self, ops: Vec<Op>) -> io::Result<()> {
        let mut events = self.events.lock();
        self.now.batch(ops.clone())?;
        events.push(Event::Batch(ops));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let mut events = self.events.lock();
        self.now.flush()?;
        events.push(Event::Flush);
        Ok(())
    }
}
