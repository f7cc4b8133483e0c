//! The fixed and the configurable limits of the OpAMP listener.

use std::time::Duration;

use ampora_base::config::Config;

/// The maximum size of the request line and headers. Larger requests get a 431.
pub(super) const HEADER_BYTES_MAX: usize = 64 * 1024;

/// The timeout for the first request while more than [`PENDING_BUSY`] connections are pending.
pub(super) const FIRST_REQUEST_TIMEOUT_BUSY: Duration = Duration::from_secs(1);

/// The maximum number of pending connections, which have not sent a request yet. Above it, the oldest is closed.
pub(super) const PENDING_MAX: usize = 4096;

/// The number of pending connections above which the shorter timeout applies.
pub(super) const PENDING_BUSY: usize = PENDING_MAX / 2;

/// A quota key's share of `opamp.max_connections`, of the accept rate and of [`MULTIPLEXED_POLLS_MAX`]. It is high
/// because a fleet often has a single token.
pub(super) const SHARE_PERCENT: usize = 95;

/// The maximum number of polls in progress on all HTTP/2 connections. A poll usually takes less than a millisecond.
pub(super) const MULTIPLEXED_POLLS_MAX: usize = 8192;

/// The idle timeout between requests; longer than the usual polling interval of 30 s.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(120);

/// The time that a client has to answer a Close frame. Some never do.
pub(super) const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// The minimum write rate. The write timeout of a large message is extended by its transfer time at this rate.
pub(super) const WRITE_BYTES_PER_SECOND_MIN: u64 = 32 * 1024;

/// The largest share of the drain time over which the closing of sockets is spread. Spreading it keeps the agents
/// from all reconnecting at once.
pub(super) const DRAIN_SHARE: f64 = 0.6;

/// The configurable limits.
#[derive(Clone, Debug)]
pub(super) struct OpampLimits {
    /// `opamp.path`.
    pub(super) path: String,
    /// `opamp.max_message_bytes`, header byte included, after decompression.
    pub(super) message_bytes_max: usize,
    /// `opamp.ping_interval_seconds`.
    pub(super) ping_interval: Duration,
    /// `opamp.write_timeout_seconds`.
    pub(super) write_timeout: Duration,
    /// `opamp.request_timeout_seconds`.
    pub(super) request_timeout: Duration,
    /// `opamp.body_timeout_seconds`.
    pub(super) body_timeout: Duration,
    /// `opamp.max_connections`.
    pub(super) connections_max: usize,
    /// `opamp.max_telemetry_connections`.
    pub(super) telemetry_connections_max: usize,
    /// `opamp.accept_rate_per_second`.
    pub(super) accept_rate: u32,
    /// `node.drain_seconds`.
    pub(super) drain: Duration,
}

impl OpampLimits {
    pub(super) fn from_config(config: &Config) -> Self {
        let opamp = &config.opamp;
        Self {
            path: opamp.path.clone(),
            message_bytes_max: usize::try_from(opamp.max_message_bytes).unwrap_or(usize::MAX),
            ping_interval: opamp.ping_interval,
            write_timeout: opamp.write_timeout,
            request_timeout: opamp.request_timeout,
            body_timeout: opamp.body_timeout,
            connections_max: usize::try_from(opamp.max_connections).unwrap_or(usize::MAX),
            telemetry_connections_max: usize::try_from(opamp.max_telemetry_connections).unwrap_or(usize::MAX),
            accept_rate: opamp.accept_rate_per_second,
            drain: config.node.drain,
        }
    }
}
