//! Group commit: one thread flushes the store once for all waiting callers, then notifies them in order.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use parking_lot::Mutex;

use crate::kv::Kv;

/// Maximum number of callbacks that wait for a flush. [`Flusher::then`] blocks while the queue is full.
const PENDING_CALLBACKS_MAX: usize = 4096;

type FlushCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A wrapper that is called with each flush. It must run the flush, and may measure its duration.
pub type FlushTimer = Arc<dyn Fn(&dyn Fn() -> io::Result<()>) -> io::Result<()> + Send + Sync>;

/// Requests flushes of a store. Clones share one queue.
#[derive(Clone)]
pub struct Flusher {
    queue: SyncSender<FlushCallback>,
    /// Set if there is no flush thread. [`Flusher::wait`] then runs the flush itself.
    manual_flusher: Option<ManualFlusher>,
}

/// Runs the flushes of a store that has no flush thread. A simulation decides when each flush happens.
#[derive(Clone)]
pub struct ManualFlusher {
    inner: Arc<Mutex<ManualFlushState>>,
}

struct ManualFlushState {
    kv: Arc<dyn Kv>,
    queue: Receiver<FlushCallback>,
    /// The result of the last flush. After a failure, every later request fails as well.
    flush_result: Result<(), String>,
}

impl std::fmt::Debug for ManualFlusher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ManualFlusher")
    }
}

impl ManualFlusher {
    /// Flushes once, then notifies all waiting callers in order.
    pub fn flush_pending(&self) {
        // a callback may request another flush, which runs in the next call
        let (callbacks, flush_result) = {
            let mut inner = self.inner.lock();
            let callbacks: Vec<FlushCallback> = inner.queue.try_iter().collect();
            if callbacks.is_empty() {
                return;
            }
            if inner.flush_result.is_ok() {
                inner.flush_result = inner.kv.flush().map_err(|error| error.to_string());
            }
            (callbacks, inner.flush_result.clone())
        };
        for callback in callbacks {
            callback(flush_result.clone().map_err(io::Error::other));
        }
    }
}

impl std::fmt::Debug for Flusher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Flusher")
    }
}

impl Flusher {
    /// Starts the flush thread, which ends when the last handle is dropped. `timer` runs each flush, so that the
    /// caller can measure it.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn start(kv: Arc<dyn Kv>, timer: FlushTimer) -> io::Result<Self> {
        let (queue, receiver) = sync_channel(PENDING_CALLBACKS_MAX);
        std::thread::Builder::new()
            .name("flush".to_owned())
            .spawn(move || run_flush_thread(&*kv, &receiver, &timer))?;
        Ok(Self { queue, manual_flusher: None })
    }

    /// Creates a flusher without a thread. Flushes run only through the returned [`ManualFlusher`].
    pub fn manual(kv: Arc<dyn Kv>) -> (Self, ManualFlusher) {
        let (queue, receiver) = sync_channel(PENDING_CALLBACKS_MAX);
        let manual = ManualFlusher {
            inner: Arc::new(Mutex::new(ManualFlushState { kv, queue: receiver, flush_result: Ok(()) })),
        };
        let flusher = Self { queue, manual_flusher: Some(manual.clone()) };
        (flusher, manual)
    }

    /// Calls `callback` once all writes made before this call have been flushed, or the flush has failed.
    ///
    /// # Errors
    /// Fails if the flush thread has ended.
    pub fn then(&self, callback: impl FnOnce(io::Result<()>) + Send + 'static) -> io::Result<()> {
        self.queue.send(Box::new(callback)).map_err(|_| io::Error::other("the flush thread has ended"))
    }

    /// Waits for a flush.
    ///
    /// # Errors
    /// Fails if the flush fails.
    pub async fn flushed(&self) -> io::Result<()> {
        let (notifier, receiver) = tokio::sync::oneshot::channel();
        self.then(move |result| drop(notifier.send(result)))?;
        receiver.await.map_err(io::Error::other)?
    }

    /// Waits for a flush and blocks the current thread.
    ///
    /// # Errors
    /// Fails if the flush fails.
    pub fn wait(&self) -> io::Result<()> {
        let (notifier, receiver) = sync_channel(1);
        self.then(move |result| drop(notifier.send(result)))?;
        if let Some(flusher) = &self.manual_flusher {
            flusher.flush_pending();
        }
        receiver.recv().map_err(io::Error::other)?
    }
}

/// Returns a [`FlushTimer`] that runs the flush without measuring it.
pub fn untimed() -> FlushTimer {
    Arc::new(|flush| flush())
}

/// Runs the flush thread.
///
/// After a failed flush, every later request fails as well. The disk may have dropped the failed writes, and a later
/// successful flush would not reveal that.
fn run_flush_thread(kv: &dyn Kv, queue: &Receiver<FlushCallback>, timer: &FlushTimer) {
    let mut callbacks = Vec::new();
    let mut flush_result = Ok(());
    while let Ok(callback) = queue.recv() {
        callbacks.push(callback);
        callbacks.extend(queue.try_iter());
        if flush_result.is_ok() {
            flush_result = timer(&|| kv.flush()).map_err(|error| error.to_string());
        }
        for callback in callbacks.drain(..) {
            callback(flush_result.clone().map_err(io::Error::other));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{CrashKv, Op};

    #[test]
    fn every_flush_fails_after_a_failed_flush() {
        let kv = CrashKv::default();
        let flusher = Flusher::start(Arc::new(kv.clone()), untimed()).unwrap();
        flusher.wait().unwrap();
        kv.batch(vec![Op::Put(b"a".to_vec(), Vec::new())]).unwrap();
        kv.fail();
        assert_eq!(flusher.wait().unwrap_err().to_string(), "the disk fails");
        // the disk recovers, but the lost write stays lost
        kv.crash(0);
        assert_eq!(flusher.wait().unwrap_err().to_string(), "the disk fails");
    }

    #[test]
    fn callers_are_notified_in_order() {
        let flusher = Flusher::start(Arc::new(CrashKv::default()), untimed()).unwrap();
        let (notifier, receiver) = sync_channel(100);
        for number in 0..100 {
            let notifier = notifier.clone();
            let callback = move |_| notifier.send(number).unwrap();
            flusher.then(callback).unwrap();
        }
        flusher.wait().unwrap();
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), Vec::from_iter(0..100));
    }
}
