//! Runs the reads and writes of the Raft log on a thread of their own, in the order of their calls.
//!
//! Any call of sled may wait for the disk, even a write that is not flushed. If the leader's Raft thread waited for a
//! second, its missing heartbeats would cause an election. See `docs/adr/2026-12-26-runtimes.md`.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The number of waiting jobs at which callers block.
const JOBS_MAX: usize = 1024;

/// The disk counts as slow if a job takes longer than this. A *stall* ends with the first faster job.
const SLOW_THRESHOLD: Duration = Duration::from_millis(250);

type Job = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The handle of a log's thread. The default has no thread and runs each job at once, which is reproducible.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogThread {
    queue: Option<SyncSender<Job>>,
    /// How long callers have waited in the present stall.
    stalled: Arc<Mutex<Duration>>,
    stall_max: Duration,
}

impl LogThread {
    /// Starts the thread, which ends when the last handle is dropped. See [`crate::log::Log::with_thread`].
    pub(crate) fn start(stall_max: Duration, on_start: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let (queue, jobs) = sync_channel::<Job>(JOBS_MAX);
        std::thread::Builder::new().name("raft-log".to_owned()).spawn(move || {
            on_start();
            if let Err(error) = jobs.iter().try_for_each(|job| job()) {
                tracing::error!(%error, "cannot write the replicated log");
            }
        })?;
        Ok(Self { queue: Some(queue), stalled: Arc::default(), stall_max })
    }

    /// Queues a write. If it fails, the thread runs no later job, because the log would get a gap.
    pub(crate) fn submit(&self, job: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
        match &self.queue {
            Some(queue) => queue.send(Box::new(job)).map_err(|_| earlier_failure()),
            None => job(),
        }
    }

    /// Returns `true` if the last job that a caller has waited for was slow.
    pub(crate) fn is_stalled(&self) -> bool {
        !self.stalled.lock().is_zero()
    }

    /// Runs a job after all earlier ones, and returns its result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if self.queue.is_none() {
            return job();
        }
        let (sender, result) = sync_channel(1);
        // Nothing is sent on this channel: dropping the guard signals that the job has ended.
        let (done_guard, done) = oneshot::channel();
        self.submit(move || {
            // The caller may have been cancelled.
            drop(sender.send(job()));
            drop(done_guard);
            Ok(())
        })?;
        self.wait(done).await;
        result.recv().map_err(|_| earlier_failure())?
    }

    /// Waits without blocking until a job has ended, or the stall has reached `stall_max`. In the second case, the
    /// caller then blocks the Raft thread on purpose, so that a leader with a hung disk is replaced.
    async fn wait(&self, mut done: oneshot::Receiver<()>) {
        let earlier = *self.stalled.lock();
        let mut waited = Duration::ZERO;
        while tokio::time::timeout(SLOW_THRESHOLD, &mut done).await.is_err() {
            waited += SLOW_THRESHOLD;
            if earlier + waited >= self.stall_max {
                break;
            }
        }
        let stalled = if waited.is_zero() { waited } else { earlier + waited };
        let before = std::mem::replace(&mut *self.stalled.lock(), stalled);
        if before < self.stall_max && stalled >= self.stall_max {
            tracing::warn!("the disk has been slow for {stalled:?}, so the heartbeats of this node now wait for it");
        }
    }
}

fn earlier_failure() -> io::Error {
    io::Error::other("an earlier write to the log has failed")
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL_MAX: Duration = Duration::from_secs(3);

    /// Holds up a write, and a read behind it, until another task of the caller's thread has slept for `seconds`.
    /// Checks whether the read blocks that task.
    async fn stall(thread: &LogThread, seconds: u64, should_block: bool) {
        // This limit is in real time.
        let limit = Duration::from_millis(if should_block { 200 } else { 30_000 });
        let ((end_stall, stall), (write, written)) = (sync_channel(1), sync_channel(1));
        thread.submit(move || write.send(stall.recv_timeout(limit).is_err()).map_err(io::Error::other)).unwrap();
        let read = thread.run(move || written.try_recv().map_err(io::Error::other));
        let other_task = async {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            let _ = end_stall.send(());
            // Block until the log thread is idle, or Tokio would auto-advance its paused clock.
            let (done, idle) = sync_channel(1);
            thread.submit(move || done.send(()).map_err(io::Error::other)).unwrap();
            idle.recv().unwrap();
        };
        assert_eq!(tokio::join!(read, other_task).0.unwrap(), should_block);
    }

    #[tokio::test(start_paused = true)]
    async fn short_stalls_do_not_hold_up_heartbeats() {
        let thread = LogThread::start(STALL_MAX, || {}).unwrap();
        for seconds in [2, 0, 2, 0, 2] {
            stall(&thread, seconds, false).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_hangs_or_stays_slow_silences_the_node() {
        stall(&LogThread::start(STALL_MAX, || {}).unwrap(), 4, true).await;
        let thread = LogThread::start(STALL_MAX, || {}).unwrap();
        for should_block in [false, true, true] {
            stall(&thread, 2, should_block).await;
        }
    }

    #[tokio::test]
    async fn no_job_runs_after_a_failed_write() {
        let thread = LogThread::start(STALL_MAX, || {}).unwrap();
        thread.submit(|| Err(io::ErrorKind::StorageFull.into())).unwrap();
        assert_eq!(thread.run(|| Ok(())).await.unwrap_err().to_string(), earlier_failure().to_string());
    }
}
