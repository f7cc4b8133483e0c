//! Simulates the exporters that count an item as sent when they have put it into a buffer of their own.

use ampora_flow::{Buffer, LogCounters, Reading};

use crate::config::Pipeline;
use crate::process::{ITEMS_PER_REQUEST, Outage, QUEUE_CAPACITY};

const BYTES_PER_ITEM: u64 = 60;

/// The seconds between two samples of a log's lag.
const LAG_PERIOD_SECONDS: u64 = 15;

/// The seconds between two retries of a request.
const RETRY_PERIOD_SECONDS: u64 = 5;

/// The times in a second that the reader of a log sends a refused batch, because it does not pause in between.
const REPETITIONS: u64 = 100;

/// A write-ahead log, or the queue of one gateway behind `load_balancing`.
#[derive(Clone, Debug)]
pub(crate) struct SimulatedBuffer {
    counters: Buffer,
    pub(crate) waiting_items: u64,
    waiting_requests: u64,
    seconds: u64,
}

impl SimulatedBuffer {
    /// Returns the buffer of a pipeline's exporter, if it has one.
    pub(crate) fn of(pipeline: Pipeline) -> Option<Self> {
        let counters = if pipeline == Pipeline::RemoteWriteWithLog {
            Buffer::WriteAheadLog(LogCounters::default())
        } else if pipeline == Pipeline::LoadBalancing {
            Buffer::GatewayQueues { requests: 0 }
        } else {
            return None;
        };
        Some(Self { counters, waiting_items: 0, waiting_requests: 0, seconds: 0 })
    }

    /// Runs for a second in which the exporter gets `items`. Returns the items that arrive at the backend.
    pub(crate) fn run(&mut self, exporter: &mut Reading, items: u64, outage: Option<Outage>) -> u64 {
        self.seconds += 1;
        let accepted = self.accept(items);
        exporter.passed += accepted;
        exporter.dropped += items - accepted;

        let arrived = self.waiting_items.min(match outage {
            None => u64::MAX,
            Some(Outage::Unreachable | Outage::Rejecting) => 0,
            Some(Outage::Throttling { percent }) => items * percent / 100,
            Some(Outage::Overflowing { items_max }) => items_max,
        });
        // A gateway's queue discards what is rejected, and no counter shows that. A log keeps it.
        let discards = outage == Some(Outage::Rejecting) && matches!(self.counters, Buffer::GatewayQueues { .. });
        let remaining = if discards { 0 } else { self.waiting_items - arrived };
        self.waiting_requests = (self.waiting_requests * remaining).div_ceil(self.waiting_items.max(1));
        self.waiting_items = remaining;

        self.count_reads(arrived, outage);
        exporter.buffer = Some(Box::new(self.counters));
        arrived
    }

    /// Adds as many of the items as fit, and returns their number.
    fn accept(&mut self, items: u64) -> u64 {
        let mut added_requests = items.div_ceil(ITEMS_PER_REQUEST);
        match &mut self.counters {
            Buffer::WriteAheadLog(log) => {
                log.writes += added_requests;
                log.written_bytes += items * BYTES_PER_ITEM;
            }
            Buffer::GatewayQueues { requests } => {
                added_requests = added_requests.min(u64::from(QUEUE_CAPACITY) - self.waiting_requests);
                *requests += added_requests;
            }
        }
        let accepted = items.min(added_requests * ITEMS_PER_REQUEST);
        self.waiting_requests += added_requests;
        self.waiting_items += accepted;
        accepted
    }

    fn count_reads(&mut self, arrived: u64, outage: Option<Outage>) {
        let Buffer::WriteAheadLog(log) = &mut self.counters else { return };
        log.read_bytes += arrived * BYTES_PER_ITEM;
        log.requests += arrived.div_ceil(ITEMS_PER_REQUEST);
        if self.waiting_items > 0 && outage == Some(Outage::Rejecting) {
            log.read_bytes += REPETITIONS * self.waiting_items.min(ITEMS_PER_REQUEST) * BYTES_PER_ITEM;
            log.requests += REPETITIONS;
        } else if self.waiting_items > 0 && self.seconds.is_multiple_of(RETRY_PERIOD_SECONDS) {
            log.requests += 1;
        }
        if self.seconds.is_multiple_of(LAG_PERIOD_SECONDS) {
            log.lag = Some(self.waiting_requests);
        }
    }
}
