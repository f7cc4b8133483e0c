//! Infers from the counters of a remote-write exporter's write-ahead log which of its items have left.
//!
//! No counter has the successful requests. But the log has a single reader, which collects a batch, sends it, and only
//! then reads on. So it stops reading while it retries a batch, and it reads a batch again that has failed for good.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    export::{LogCounters, Reading},
    packed::whole,
};

/// The longest time for which a reader may need to send one batch.
const BATCH_MAX_MS: u64 = 60_000;

/// A reader that makes a request this often is working through a large batch. Retries soon back off to longer pauses.
const REQUEST_PERIOD_MAX_MS: u64 = 1_000;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct WriteAheadLog {
    pub(super) exporter: Arc<str>,
    previous: LogCounters,
    /// The bytes that were written and not read yet. Those that an earlier process has left behind are not known.
    unread_bytes: u64,
    /// The items that have left the log, as far as the counters tell.
    sent_items: u64,
    /// The time for which the reader has read nothing, although there is something to read.
    blocked_ms: u64,
    /// Whether the reader has reached the end of the log, so that nothing of an earlier process is left.
    has_caught_up: bool,
    state: ReaderState,
    has_delivered: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct ReaderState {
    /// Whether the reader has made a request, and nothing shows yet that the request has failed.
    has_tried: bool,
    /// Whether the reader has gone back to a failed batch, and has not got past it.
    is_repeating: bool,
}

/// The growth of the counters between two exports.
struct Growth {
    written_bytes: u64,
    read_bytes: u64,
    /// The bytes that were read beyond those that were waiting: a second time, or from an earlier process.
    surplus_bytes: u64,
    requests: u64,
}

impl WriteAheadLog {
    pub(super) fn new(exporter: &Arc<str>) -> Self {
        Self { exporter: Arc::clone(exporter), ..Self::default() }
    }

    /// Returns `true` once the backend has accepted a batch.
    pub(super) fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    /// Takes the counters of the next export, and moves the items of `reading` that have not left into its queue.
    pub(super) fn advance(&mut self, reading: &mut Reading, counters: LogCounters, elapsed_ms: Option<u64>) {
        let written_items = reading.passed;
        if let Some(elapsed_ms) = elapsed_ms {
            let growth = self.take_growth(&counters);
            self.follow_reader(&growth, &counters, elapsed_ms);
            let waiting_items = written_items.saturating_sub(self.sent_items);
            self.sent_items += self.items_that_left(waiting_items, &growth, elapsed_ms);
        } else {
            self.unread_bytes = counters.written_bytes.saturating_sub(counters.read_bytes);
            self.sent_items = written_items;
        }
        self.previous = counters;
        self.has_caught_up |= counters.lag == Some(0);

        let waiting_items = written_items.saturating_sub(self.sent_items);
        let waiting_writes = waiting_items.saturating_mul(counters.writes).div_ceil(written_items.max(1));
        reading.passed = self.sent_items;
        reading.queue_size = reading.queue_size.saturating_add(u32::try_from(waiting_writes).unwrap_or(u32::MAX));
    }

    /// Returns the growth since the previous export, and updates the unread bytes.
    fn take_growth(&mut self, counters: &LogCounters) -> Growth {
        let written_bytes = counters.written_bytes.saturating_sub(self.previous.written_bytes);
        let read_bytes = counters.read_bytes.saturating_sub(self.previous.read_bytes);
        let waiting_bytes = self.unread_bytes.saturating_add(written_bytes);
        self.unread_bytes = waiting_bytes.saturating_sub(read_bytes);
        Growth {
            written_bytes,
            read_bytes,
            surplus_bytes: read_bytes.saturating_sub(waiting_bytes),
            requests: counters.requests.saturating_sub(self.previous.requests),
        }
    }

    fn follow_reader(&mut self, growth: &Growth, counters: &LogCounters, elapsed_ms: u64) {
        let may_have_failed = growth.surplus_bytes > 0 || counters.rejected_samples > self.previous.rejected_samples;
        let reads_on = growth.read_bytes > 0 && self.unread_bytes <= growth.written_bytes;
        if may_have_failed {
            self.state.has_tried = false;
            self.state.is_repeating |= self.has_gone_back(growth, counters);
        } else if self.state.has_tried && reads_on {
            self.has_delivered = true;
            self.state.is_repeating = false;
        } else {
            self.state.has_tried |= growth.requests > 0;
        }
        let is_blocked = growth.read_bytes == 0 && self.unread_bytes > 0;
        self.blocked_ms = if is_blocked { self.blocked_ms.saturating_add(elapsed_ms) } else { 0 };
    }

    /// Returns `true` if the surplus comes from a failed batch, and not from the entries of an earlier process.
    fn has_gone_back(&self, growth: &Growth, counters: &LogCounters) -> bool {
        if growth.surplus_bytes > 0 && self.blocked_ms > BATCH_MAX_MS {
            return true;
        }
        // The entries of an earlier process can hide some unread bytes, which then appear as a small surplus.
        let mean_write_bytes = counters.written_bytes / counters.writes.max(1);
        let is_large = growth.surplus_bytes > growth.written_bytes.saturating_add(mean_write_bytes.saturating_mul(2));
        let has_lag_grown = self.previous.lag.is_some() && counters.lag > self.previous.lag;
        is_large && (self.has_caught_up || has_lag_grown)
    }

    /// The items of the batch that the reader is collecting count as sent, or the rate would be zero between batches.
    fn items_that_left(&self, waiting_items: u64, growth: &Growth, elapsed_ms: u64) -> u64 {
        let is_sending_batch = (1..=BATCH_MAX_MS).contains(&self.blocked_ms)
            && growth.requests.saturating_mul(REQUEST_PERIOD_MAX_MS) >= elapsed_ms;
        if self.state.is_repeating {
            0
        } else if self.unread_bytes == 0 || is_sending_batch {
            waiting_items
        } else {
            let read_share = growth.read_bytes as f64 / (growth.read_bytes as f64 + self.unread_bytes as f64);
            whole(waiting_items as f64 * read_share)
        }
    }
}
