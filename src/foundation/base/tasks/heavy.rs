//! Runs CPU-heavy jobs on a few blocking threads, so that they do not starve agents.
//!
//! The node's own work, the planning of changes and the other work of callers have separate permits. Each [`Requester`]
//! runs one job at a time, so requesters take turns. See `docs/adr/2027-01-02-work-of-callers.md`.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::Tasks;

/// The maximum number of concurrent jobs of each of the three kinds of work.
const JOBS_MAX: usize = 2;

static NODE_PERMITS: Semaphore = Semaphore::const_new(JOBS_MAX);
static CHANGE_PERMITS: Semaphore = Semaphore::const_new(JOBS_MAX);
static CALLER_PERMITS: Semaphore = Semaphore::const_new(JOBS_MAX);
/// The queues of the requesters that have a running or waiting job.
static QUEUES: Mutex<BTreeMap<Requester, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());

tokio::task_local! {
    static REQUESTER: Requester;
}

/// The party to which heavy jobs are charged. A job without a requester is the node's own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requester {
    /// All callers of the team with this name.
    Team(Arc<str>),
    /// The caller without a team whose token has this ID.
    Token(Arc<str>),
    /// The changes of the team with this name, or of the callers without a team. No dry run or read delays them.
    Changes(Option<Arc<str>>),
}

impl Requester {
    /// Charges the heavy jobs of `work` to this requester. Tasks that `work` spawns do not inherit the requester.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        REQUESTER.scope(self, work)
    }

    fn queue(&self) -> Arc<Semaphore> {
        let mut queues = QUEUES.lock();
        if let Some(queue) = queues.get(self).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(Semaphore::new(1));
        queues.insert(self.clone(), Arc::downgrade(&queue));
        queue
    }
}

/// Waits until the current task may start a job. The job must hold the result while it runs.
async fn acquire_permits() -> io::Result<impl Send + 'static> {
    let requester = REQUESTER.try_with(Requester::clone).ok();
    let turn = match &requester {
        Some(requester) => Some(requester.queue().acquire_owned().await.map_err(io::Error::other)?),
        None => None,
    };
    let permits = match requester {
        Some(Requester::Team(_) | Requester::Token(_)) => &CALLER_PERMITS,
        Some(Requester::Changes(_)) => &CHANGE_PERMITS,
        None => &NODE_PERMITS,
    };
    Ok((permits.acquire().await.map_err(io::Error::other)?, turn))
}

/// Runs CPU-heavy work, such as parsing a reported body, on a blocking thread.
///
/// # Errors
/// Fails if the work panics.
pub async fn heavy<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    // Boxing keeps the futures of all callers small.
    let permits = Box::pin(acquire_permits()).await?;
    // The job holds the permits, even if the caller stops waiting.
    let job = Tasks::new().spawn_blocking(move || {
        let _permits = permits;
        work()
    });
    job.await.map_err(io::Error::other)
}

/// Like [`heavy`], for long work. `work` gets a function that returns `true` once nobody waits for the result.
///
/// # Errors
/// Fails if the work panics.
pub async fn heavy_cancellable<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
    T: Send + 'static,
{
    let token = CancellationToken::new();
    let _cancel_on_drop = token.clone().drop_guard();
    heavy(move || work(&|| token.is_cancelled())).await
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn heavy_jobs_hold_their_permits_after_the_caller_is_cancelled() {
        let mut releases = Vec::new();
        for _ in 0..2 {
            let (started, has_started) = oneshot::channel();
            let (release, released) = oneshot::channel::<()>();
            releases.push(release);
            tokio::select! {
                _ = heavy(move || (started.send(()), released.blocking_recv())) => panic!("the job ended early"),
                _ = has_started => {}
            }
        }
        assert_eq!(NODE_PERMITS.available_permits(), 0);
        drop(releases);
        heavy(|| ()).await.unwrap();
    }

    /// Starts a job of a team and stops waiting for it. The job then waits for a channel, on which it answers whether
    /// it was cancelled.
    async fn abandon_job(team: &str) -> oneshot::Sender<oneshot::Sender<bool>> {
        let (started, has_started) = oneshot::channel();
        let (release, released) = oneshot::channel::<oneshot::Sender<bool>>();
        let job = heavy_cancellable(move |is_cancelled| {
            started.send(()).unwrap();
            released.blocking_recv().map(|answer| answer.send(is_cancelled()))
        });
        tokio::select! {
            _ = Requester::Team(team.into()).scope(job) => panic!("the job ended early"),
            _ = has_started => release,
        }
    }

    #[tokio::test]
    async fn a_team_leaves_permits_to_others_and_its_job_learns_that_the_caller_has_left() {
        let pay = abandon_job("pay").await;
        let mut queued = Box::pin(Requester::Team("pay".into()).scope(acquire_permits()));
        assert!(queued.as_mut().now_or_never().is_none());
        let _web = abandon_job("web").await;
        assert_eq!(CALLER_PERMITS.available_permits(), 0);
        heavy(|| ()).await.unwrap();
        Requester::Changes(Some("pay".into())).scope(heavy(|| ())).await.unwrap();

        let (answer, was_cancelled) = oneshot::channel();
        pay.send(answer).unwrap();
        assert!(was_cancelled.await.unwrap());
        assert!(queued.await.is_ok());
    }
}
