//! A node-wide memory budget for large incoming messages.
//!
//! A message above [`LARGE_BYTES`] reserves its size until it is answered. If the budget is
//! exhausted, the message waits and may time out. A reservation grows as its message arrives, so
//! partially received messages could hold the whole budget and all wait for more. To prevent this deadlock, one
//! message at a time may exceed the budget.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// The size above which a message counts against the budget. The memory for smaller messages is bounded by the number
/// of connections.
const LARGE_BYTES: u64 = 64 * 1024;

/// The budget is counted in KiB, so that even large sizes fit in the `u32` permit count of a semaphore.
const UNIT_BYTES: u64 = 1024;

/// The minimum budget of a node. It is raised if necessary to fit four messages of the maximum size.
const BUDGET_BYTES_MIN: u64 = 256 * 1024 * 1024;

/// The memory budget shared by all large messages.
#[derive(Clone, Debug)]
pub(super) struct MemoryBudget {
    units: Arc<Semaphore>,
    /// The single permit that lets a partially received message exceed the budget.
    overdraft: Arc<Semaphore>,
    total_units: u32,
}

impl MemoryBudget {
    /// Creates a budget for messages of at most `message_bytes_max`.
    pub(super) fn new(message_bytes_max: usize) -> Self {
        let largest = u64::try_from(message_bytes_max).unwrap_or(u64::MAX);
        let bytes = largest.saturating_mul(4).max(BUDGET_BYTES_MIN);
        let total_units = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX >> 4);
        let permits = usize::try_from(total_units).unwrap_or(Semaphore::MAX_PERMITS);
        Self { units: Arc::new(Semaphore::new(permits)), overdraft: Arc::new(Semaphore::new(1)), total_units }
    }

    /// Creates an empty reservation for a new message.
    pub(super) fn reservation(&self) -> Reservation {
        Reservation {
            budget: PollSemaphore::new(self.units.clone()),
            overdraft: PollSemaphore::new(self.overdraft.clone()),
            overdraft_permit: None,
            total_units: self.total_units,
            held_permit: None,
        }
    }
}

/// One message's share of the budget.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: PollSemaphore,
    overdraft: PollSemaphore,
    overdraft_permit: Option<OwnedSemaphorePermit>,
    total_units: u32,
    held_permit: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Polls until a message of `bytes` fits into the budget.
    pub(super) fn poll_reserve(&mut self, bytes: u64, cx: &mut Context<'_>) -> Poll<()> {
        if bytes <= LARGE_BYTES {
            return Poll::Ready(());
        }
        let wanted_units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX).min(self.total_units);
        let reserved_units =
            self.held_permit.as_ref().map_or(0, |permit| u32::try_from(permit.num_permits()).unwrap_or(u32::MAX));
        if wanted_units <= reserved_units || self.overdraft_permit.is_some() {
            return Poll::Ready(());
        }
        // The semaphores are never closed.
        match self.budget.poll_acquire_many(cx, wanted_units - reserved_units) {
            Poll::Ready(Some(more)) => match &mut self.held_permit {
                Some(permit) => permit.merge(more),
                None => self.held_permit = Some(more),
            },
            Poll::Ready(None) => {}
            // A message that holds nothing yet blocks no other message, so it does not need the overdraft.
            Poll::Pending if self.held_permit.is_none() => return Poll::Pending,
            Poll::Pending => self.overdraft_permit = ready!(self.overdraft.poll_acquire(cx)),
        }
        Poll::Ready(())
    }

    /// Waits until a message of `bytes` fits.
    pub(super) async fn reserve(&mut self, bytes: u64) {
        std::future::poll_fn(|cx| self.poll_reserve(bytes, cx)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn partial_messages_do_not_deadlock() {
        let budget = MemoryBudget::new(64 * 1024 * 1024);
        let mut reservations: Vec<_> = (0..8).map(|_| budget.reservation()).collect();
        for reservation in &mut reservations {
            reservation.reserve(32 * 1024 * 1024).await;
        }
        // The budget is exhausted, and every message needs more.
        let mut growing = futures_util::stream::FuturesUnordered::new();
        for mut reservation in reservations {
            growing.push(async move {
                reservation.reserve(64 * 1024 * 1024).await;
            });
        }
        let all_granted = async { while futures_util::StreamExt::next(&mut growing).await.is_some() {} };
        tokio::time::timeout(Duration::from_secs(5), all_granted).await.unwrap();
        assert_eq!(budget.units.available_permits(), 256 * 1024);
    }

    #[tokio::test]
    async fn large_messages_wait_for_each_other_and_small_ones_do_not() {
        let budget = MemoryBudget::new(64 * 1024 * 1024);
        let mut whole_budget = budget.reservation();
        whole_budget.reserve(256 * 1024 * 1024).await;
        let mut small = budget.reservation();
        small.reserve(LARGE_BYTES).await;
        let mut large = budget.reservation();
        let attempt = tokio::time::timeout(Duration::from_millis(20), large.reserve(LARGE_BYTES + 1));
        assert!(attempt.await.is_err());
        drop(whole_budget);
        large.reserve(LARGE_BYTES + 1).await;
        large.reserve(10 * 1024 * 1024).await;
        let held_permit = large.held_permit.as_ref().map(OwnedSemaphorePermit::num_permits);
        assert_eq!(held_permit, Some(10 * 1024), "a growing message reserves only its latest size");
    }
}
