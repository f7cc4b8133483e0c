//! A node-wide memory budget for large incoming messages.
//!
//! A message above [`LARGE_BYTES`] holds a reservation until it is answered. The reservation grows as the message
//! arrives, and comes from a *pool* of which no quota key (the account that is charged) gets more than its share. A
//! message that does not fit waits, and may time out.
//!
//! Partial messages could fill a share and all wait for more. To prevent this deadlock, some memory is set aside
//! as *lanes*, each of which fits a message of the maximum size. A team, or a quota key without one, gets one lane at a
//! time, so one that stalls cannot keep the messages of the others from completing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use ampora_base::net::limits::{ActiveTeams, FairQueue, QuotaKey, Shares, Turn};
use parking_lot::Mutex;

/// The size above which a message counts against the budget. A smaller one fits into one read from a socket, so its
/// connection could hold that much memory anyway.
pub(super) const LARGE_BYTES: usize = 16 * 1024;

/// The minimum budget of a node. It is raised if necessary to fit the lanes and one more message of the maximum size.
const BUDGET_BYTES_MIN: usize = 256 * 1024 * 1024;

/// A quota key's share of the pool.
const POOL_PERCENT: usize = 90;

/// The part of the pool that each team may use, no matter how many other teams are active.
const TEAM_BYTES_MIN: usize = 24 * 1024 * 1024;

/// The number of lanes, and thus of teams that would have to stall together to stop all large messages.
const LANES: usize = 4;

/// The number of consecutive waiting messages that do not fit after which `serve_waiting` gives up. It exceeds
/// [`LANES`], so a free lane is always assigned.
const REFUSALS_MAX: usize = 64;

/// The memory budget shared by all large messages.
#[derive(Clone, Debug)]
pub(super) struct MemoryBudget {
    ledger: Arc<Mutex<Ledger>>,
}

impl MemoryBudget {
    /// Creates a budget for messages of at most `message_bytes_max`.
    pub(super) fn new(message_bytes_max: usize, teams: &ActiveTeams) -> Self {
        let pool_bytes =
            BUDGET_BYTES_MIN.saturating_sub(message_bytes_max.saturating_mul(LANES)).max(message_bytes_max);
        let mut pool = Shares::new(pool_bytes, POOL_PERCENT);
        pool.divide_among(teams, TEAM_BYTES_MIN);
        let ledger = Ledger {
            pool,
            lanes: Shares::new(LANES, 100 / LANES),
            message_bytes_max,
            last_ticket: 0,
            grants: BTreeMap::new(),
            waiting: FairQueue::default(),
        };
        Self { ledger: Arc::new(Mutex::new(ledger)) }
    }

    /// Creates an empty reservation for the messages of a quota key, one at a time.
    pub(super) fn reservation(&self, quota_key: QuotaKey) -> Reservation {
        Reservation { budget: self.clone(), quota_key, ticket: None, covered_bytes: LARGE_BYTES }
    }
}

/// Identifies a large message. Older messages have lower numbers.
type Ticket = u64;

/// The part of the budget that one message holds.
#[derive(Clone, Copy, Debug)]
enum Grant {
    /// This many bytes of the pool.
    Pool(usize),
    Lane,
}

#[derive(Debug)]
struct Ledger {
    pool: Shares,
    lanes: Shares,
    message_bytes_max: usize,
    last_ticket: Ticket,
    grants: BTreeMap<Ticket, Grant>,
    /// The waiting messages, with the size that they ask for.
    waiting: FairQueue<Ticket, (usize, Waker)>,
}

impl Ledger {
    /// Returns the size up to which a message may grow without asking again.
    fn covered_bytes(&self, ticket: Ticket) -> usize {
        match self.grants.get(&ticket) {
            None => LARGE_BYTES,
            Some(Grant::Pool(bytes)) => *bytes,
            Some(Grant::Lane) => usize::MAX,
        }
    }

    fn pool_bytes(&self, ticket: Ticket) -> usize {
        if let Some(Grant::Pool(bytes)) = self.grants.get(&ticket) { *bytes } else { 0 }
    }

    /// Raises the grant of a message to `bytes`, or moves the message to a lane. Returns `false` if neither fits.
    fn grow(&mut self, quota_key: &QuotaKey, ticket: Ticket, bytes: usize) -> bool {
        let held = self.pool_bytes(ticket);
        let grant = if self.pool.take(quota_key, bytes.saturating_sub(held)) {
            Grant::Pool(bytes.max(held))
        } else if self.lanes.take(quota_key, 1) {
            self.pool.give_back(quota_key, held);
            Grant::Lane
        } else {
            return false;
        };
        self.grants.insert(ticket, grant);
        true
    }

    /// Grows the grant of a message, unless an older message of the quota key is waiting. Otherwise queues the message.
    fn grow_or_queue(&mut self, quota_key: &QuotaKey, ticket: Ticket, bytes: usize, waker: &Waker) {
        let is_oldest = self.waiting.first_of(quota_key).is_none_or(|oldest| ticket < oldest);
        if !(is_oldest && self.grow(quota_key, ticket, bytes)) {
            self.waiting.insert(quota_key.clone(), ticket, (bytes, waker.clone()));
        }
    }

    fn release(&mut self, quota_key: &QuotaKey, ticket: Ticket) {
        self.waiting.remove(quota_key, &ticket);
        match self.grants.remove(&ticket) {
            Some(Grant::Pool(bytes)) => self.pool.give_back(quota_key, bytes),
            Some(Grant::Lane) => self.lanes.give_back(quota_key, 1),
            None => {}
        }
        self.serve_waiting();
    }

    /// Offers free memory to the oldest waiting message of each quota key in turn.
    fn serve_waiting(&mut self) {
        let mut refusals = 0;
        while refusals < self.waiting.quota_key_count().min(REFUSALS_MAX)
            && let Some(Turn { quota_key, key: ticket, value: &(bytes, _) }) = self.waiting.next_turn()
        {
            if self.grow(&quota_key, ticket, bytes)
                && let Some((_, waker)) = self.waiting.remove(&quota_key, &ticket)
            {
                waker.wake();
                refusals = 0;
            } else {
                refusals += 1;
            }
        }
    }
}

/// One message's part of the budget, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: MemoryBudget,
    quota_key: QuotaKey,
    /// Set once the message is large.
    ticket: Option<Ticket>,
    /// A copy of [`Ledger::covered_bytes`], so that most reads take no lock.
    covered_bytes: usize,
}

impl Reservation {
    /// Polls until the message may occupy `bytes`. The reservation grows to the next power of two, as buffers do.
    pub(super) fn poll_reserve(&mut self, bytes: usize, cx: &Context<'_>) -> Poll<()> {
        if bytes <= self.covered_bytes {
            return Poll::Ready(());
        }
        let mut ledger = self.budget.ledger.lock();
        let ticket = *self.ticket.get_or_insert_with(|| {
            ledger.last_ticket += 1;
            ledger.last_ticket
        });
        if ledger.covered_bytes(ticket) < bytes {
            let rounded = bytes.checked_next_power_of_two().unwrap_or(bytes).min(ledger.message_bytes_max);
            ledger.grow_or_queue(&self.quota_key, ticket, rounded.max(bytes), cx.waker());
        }
        self.covered_bytes = ledger.covered_bytes(ticket);
        if bytes <= self.covered_bytes { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Waits until the message may occupy `bytes`.
    pub(super) async fn reserve(&mut self, bytes: usize) {
        std::future::poll_fn(|cx| self.poll_reserve(bytes, cx)).await;
    }

    /// Gives back the part of the reservation that a complete message of `bytes` does not need.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        let ticket = match self.ticket {
            Some(ticket) if bytes > LARGE_BYTES => ticket,
            Some(_) | None => return self.release(),
        };
        let mut ledger = self.budget.ledger.lock();
        if let Some(spare) = ledger.pool_bytes(ticket).checked_sub(bytes) {
            ledger.pool.give_back(&self.quota_key, spare);
            ledger.grants.insert(ticket, Grant::Pool(bytes));
            ledger.serve_waiting();
            self.covered_bytes = bytes;
        }
    }

    /// Releases the memory of the message. The reservation can then be used for the next one.
    pub(super) fn release(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.budget.ledger.lock().release(&self.quota_key, ticket);
            self.covered_bytes = LARGE_BYTES;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
pub(super) mod tests;
