//! The statistics of a simulation, shared by all sockets.

use std::sync::atomic::{AtomicU64, Ordering};

use hdrhistogram::Histogram;
use http::StatusCode;
use parking_lot::Mutex;
use serde::Serialize;

/// The upper bound of the latency histogram, which has three significant digits.
const LATENCY_MAX_US: u64 = 60_000_000;

/// Counters of a run.
#[derive(Debug)]
pub(super) struct RunStats {
    /// Sockets that are open at this moment.
    pub(super) connected: AtomicU64,
    pub(super) connects: AtomicU64,
    /// Connection attempts that the server refused.
    refused_connects: AtomicU64,
    last_refusal: Mutex<Option<StatusCode>>,
    pub(super) failed_connects: AtomicU64,
    pub(super) connections_lost: AtomicU64,
    pub(super) sent: AtomicU64,
    pub(super) replies: AtomicU64,
    /// Messages from the server that could not be decoded.
    pub(super) undecodable: AtomicU64,
    pub(super) offers: AtomicU64,
    pub(super) bad_offers: AtomicU64,
    pub(super) restarts: AtomicU64,
    pub(super) full_state_requested: AtomicU64,
    /// Replies that contained an error.
    pub(super) error_replies: AtomicU64,
    /// Agents that were given another uid.
    pub(super) renamed: AtomicU64,
    /// Exports of own metrics or logs that the server accepted.
    pub(super) exports: AtomicU64,
    pub(super) failed_exports: AtomicU64,
    /// Boot time of the last offer, in microseconds.
    pub(super) last_offer_us: AtomicU64,
    latency: Mutex<Option<Histogram<u64>>>,
}

pub(super) fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl RunStats {
    pub(super) fn new() -> Self {
        let zero = || AtomicU64::new(0);
        Self {
            connected: zero(),
            connects: zero(),
            refused_connects: zero(),
            last_refusal: Mutex::new(None),
            failed_connects: zero(),
            connections_lost: zero(),
            sent: zero(),
            replies: zero(),
            undecodable: zero(),
            offers: zero(),
            bad_offers: zero(),
            restarts: zero(),
            full_state_requested: zero(),
            error_replies: zero(),
            renamed: zero(),
            exports: zero(),
            failed_exports: zero(),
            last_offer_us: zero(),
            latency: Mutex::new(Histogram::new_with_max(LATENCY_MAX_US, 3).ok()),
        }
    }

    /// Records that the server refused a connection.
    pub(super) fn record_refusal(&self, status: StatusCode) {
        *self.last_refusal.lock() = Some(status);
        increment(&self.refused_connects);
    }

    /// Records a reply and its latency.
    pub(super) fn record_reply(&self, took_us: u64) {
        increment(&self.replies);
        if let Some(latency) = &mut *self.latency.lock() {
            latency.saturating_record(took_us.max(1));
        }
    }

    /// Returns a snapshot of the counters.
    pub(super) fn summary(&self, agents: usize, connected_after_ms: Option<u64>) -> SimulationSummary {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let latency = self.latency.lock();
        let quantile = |q: f64| {
            let latency = latency.as_ref().filter(|latency| !latency.is_empty());
            latency.map(|latency| latency.value_at_quantile(q))
        };
        SimulationSummary {
            agents,
            sockets_connected: read(&self.connected),
            connected_after_ms,
            connects: read(&self.connects),
            connects_refused: read(&self.refused_connects),
            last_refusal_status: self.last_refusal.lock().map(u16::from),
            connects_failed: read(&self.failed_connects),
            connections_lost: read(&self.connections_lost),
            messages_sent: read(&self.sent),
            messages_undecodable: read(&self.undecodable),
            replies: read(&self.replies),
            replies_refusing: read(&self.error_replies),
            offers_applied: read(&self.offers),
            last_offer_boot_us: read(&self.last_offer_us),
            bad_offers: read(&self.bad_offers),
            restarts: read(&self.restarts),
            full_states_asked: read(&self.full_state_requested),
            renamed: read(&self.renamed),
            exports: read(&self.exports),
            exports_failed: read(&self.failed_exports),
            reply_p50_us: quantile(0.5),
            reply_p99_us: quantile(0.99),
            reply_max_us: quantile(1.0),
        }
    }
}

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SimulationSummary {
    /// The total number of agents.
    pub agents: usize,
    /// Sockets that are open at this moment.
    pub sockets_connected: u64,
    /// The time from the start of the run until all sockets were first open.
    pub connected_after_ms: Option<u64>,
    /// Successful connections, including reconnects.
    pub connects: u64,
    /// Connection attempts refused with an HTTP status, such as 503 or 429.
    pub connects_refused: u64,
    /// The HTTP status of the last refused attempt.
    pub last_refusal_status: Option<u16>,
    /// Connection attempts that failed otherwise.
    pub connects_failed: u64,
    /// Connections that closed unexpectedly.
    pub connections_lost: u64,
    /// Messages sent by agents.
    pub messages_sent: u64,
    /// Messages from the server that could not be decoded.
    pub messages_undecodable: u64,
    /// Replies received from the server.
    pub replies: u64,
    /// Replies that contained an error.
    pub replies_refusing: u64,
    /// Configuration offers that agents received, including bad ones that they did not apply.
    pub offers_applied: u64,
    /// Boot time of this machine at the last offer, in microseconds; 0 before the first.
    pub last_offer_boot_us: u64,
    /// Offers of a configuration that contains `simulate-bad`.
    pub bad_offers: u64,
    /// Restarts that were carried out.
    pub restarts: u64,
    /// Full state requests received.
    pub full_states_asked: u64,
    /// Agents that were given another uid.
    pub renamed: u64,
    /// Exports of own metrics or logs that the server accepted.
    pub exports: u64,
    /// Exports that were refused, or did not reach the server.
    pub exports_failed: u64,
    /// The median reply latency.
    pub reply_p50_us: Option<u64>,
    /// The 99th percentile of the reply latency.
    pub reply_p99_us: Option<u64>,
    /// The slowest reply.
    pub reply_max_us: Option<u64>,
}
