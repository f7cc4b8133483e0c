//! An in-memory store that models a crash, for tests and the simulation.
//!
//! After a crash it holds everything that was flushed, and any prefix of the batches written since.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Kv, Op, Pair, check_values};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

/// An in-memory [`Kv`] that can simulate a crash. Clones share the same data.
#[derive(Clone, Debug, Default)]
pub struct CrashKv {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    durable: Map,
    visible: Map,
    unflushed: Vec<Vec<Op>>,
    is_failing: bool,
}

impl CrashKv {
    /// Simulates a crash: keeps the first `kept_batches` unflushed batches, as if the disk had written them, and
    /// drops the rest.
    pub fn crash(&self, kept_batches: usize) {
        let mut inner = self.inner.lock();
        let batches = std::mem::take(&mut inner.unflushed);
        for batch in batches.into_iter().take(kept_batches) {
            apply(&mut inner.durable, batch);
        }
        inner.visible = inner.durable.clone();
        inner.is_failing = false;
    }

    /// Returns the number of batches that a crash could lose.
    pub fn unflushed(&self) -> usize {
        self.inner.lock().unflushed.len()
    }

    /// Returns the last pair from `from` (inclusive) to `to` (exclusive) among the flushed data.
    pub fn last_durable(&self, from: &[u8], to: &[u8]) -> Option<Pair> {
        let inner = self.inner.lock();
        let bounds = (Bound::Included(from), Bound::Excluded(to));
        let last = inner.durable.range::<[u8], _>(bounds).next_back();
        last.map(|(k, v)| (k.clone(), v.clone()))
    }

    /// Returns an independent copy with the content that this store would have after a crash.
    #[must_use]
    pub fn after_crash(&self, kept_batches: usize) -> Self {
        let copy = {
            let inner = self.inner.lock();
            Inner {
                durable: inner.durable.clone(),
                visible: Map::new(),
                unflushed: inner.unflushed.clone(),
                is_failing: false,
            }
        };
        let copy = Self { inner: Arc::new(Mutex::new(copy)) };
        copy.crash(kept_batches);
        copy
    }

    /// Replaces the content with the flushed content of `backup`, as when a disk is restored.
    pub fn restore(&self, backup: &Self) {
        let durable = backup.inner.lock().durable.clone();
        *self.inner.lock() = Inner { visible: durable.clone(), durable, ..Inner::default() };
    }

    /// Makes every write and flush fail until the next crash or restore.
    pub fn fail(&self) {
        self.inner.lock().is_failing = true;
    }
}

fn apply(map: &mut Map, batch: Vec<Op>) {
    for op in batch {
        match op {
            Op::Put(key, value) => {
                map.insert(key, value);
            }
            Op::Remove(key) => {
                map.remove(&key);
            }
        }
    }
}

impl Inner {
    fn check_writable(&self) -> io::Result<()> {
        if self.is_failing {
            return Err(io::Error::other("the disk fails"));
        }
        Ok(())
    }
}

impl Kv for CrashKv {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.inner.lock().visible.get(key).cloned())
    }

    fn range(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Pair>> {
        let inner = self.inner.lock();
        let bounds = (Bound::Included(from), Bound::Excluded(to));
        let pairs = inner.visible.range::<[u8], _>(bounds).take(limit);
        Ok(pairs.map(|(k, v)| (k.clone(), v.clone())).collect())
    }

    fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<Pair>> {
        let inner = self.inner.lock();
        let bounds = (Bound::Included(from), Bound::Excluded(to));
        let last = inner.visible.range::<[u8], _>(bounds).next_back();
        Ok(last.map(|(k, v)| (k.clone(), v.clone())))
    }

    fn batch(&self, ops: Vec<Op>) -> io::Result<()> {
        check_values(&ops)?;
        let mut inner = self.inner.lock();
        inner.check_writable()?;
        apply(&mut inner.visible, ops.clone());
        inner.unflushed.push(ops);
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let mut inner = self.inner.lock();
        inner.check_writable()?;
        for batch in std::mem::take(&mut inner.unflushed) {
            apply(&mut inner.durable, batch);
        }
        Ok(())
    }
}
