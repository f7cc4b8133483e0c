//! One export of a collector's own metrics, reduced to the sums that Ampora uses.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::signal::Signal;

/// The maximum number of (component, signal) pairs that are tracked per agent.
pub const MAX_COMPONENTS: usize = 96;
/// The longest ID of a component, and the longest host name, in bytes. Series with a longer ID are ignored.
pub const MAX_NAME_BYTES: usize = 128;
/// The maximum number of write-ahead logs that are followed per agent.
pub(crate) const MAX_LOGS: usize = 8;
/// No real counter reaches this value, and sums of counters below it cannot overflow.
pub(crate) const MAX_COUNT: u64 = 1 << 53;

/// One push of a collector's own metrics. Its times come from the collector's clock, which may be wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// The start time of the counters. A different value means that the collector has restarted.
    pub start: WallTime,
    /// The time of the export.
    pub at: WallTime,
    /// At most [`MAX_COMPONENTS`] readings. An absent component has counted nothing.
    pub readings: Vec<Reading>,
    /// The resident memory.
    pub memory_bytes: Option<u64>,
    /// The CPU time since `start`.
    pub cpu_ms: Option<u64>,
}

/// The place of a component in a pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Receiver,
    Processor,
    Exporter,
}

/// The counters of one component for one signal, since the start of the process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// The kind of the component.
    pub kind: Kind,
    /// The signal that the counters count.
    pub signal: Signal,
    /// The component's ID in the configuration, such as `otlp_http/out`.
    pub id: Arc<str>,
    /// Items that a receiver accepted, a processor passed on, or an exporter sent.
    pub passed: u64,
    /// Items that a receiver refused, a processor filtered, or an exporter failed to queue or send.
    pub dropped: u64,
    /// An exporter's `host:port`. Only OTLP exporters report it, and only after their first success or failure, so
    /// the caller may fill it in from the configuration.
    pub destination: Option<Arc<str>>,
    /// The length of an exporter's queue, usually in requests.
    pub queue_size: u32,
    /// The capacity of that queue, in the same unit; 0 if unknown.
    pub queue_capacity: u32,
    /// The counters of an exporter's own buffer, if `passed` counts the items that have entered that buffer.
    pub buffer: Option<Box<Buffer>>,
}

/// A buffer that lies behind an exporter's count of sent items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Buffer {
    /// The write-ahead log of a remote-write exporter.
    WriteAheadLog(LogCounters),
    /// The queues that a load-balancing exporter has for each gateway and signal.
    GatewayQueues {
        /// The requests that the busiest gateway's queues have taken, on average.
        requests: u64,
    },
}

/// The counters of a write-ahead log, since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogCounters {
    pub writes: u64,
    pub written_bytes: u64,
    /// Includes what was read again, and what an earlier process wrote.
    pub read_bytes: u64,
    /// The requests to the backend, whatever their result. Each retry counts.
    pub requests: u64,
    /// The samples that were discarded because the backend had rejected their content.
    pub rejected_samples: u64,
    /// The unread entries, sampled every 15 s by default; `None` before the first sample.
    pub lag: Option<u64>,
}

impl Reading {
    /// Returns the reading of a component that has counted nothing.
    pub fn new(kind: Kind, signal: Signal, id: impl Into<Arc<str>>) -> Self {
        Self {
            kind,
            signal,
            id: id.into(),
            passed: 0,
            dropped: 0,
            destination: None,
            queue_size: 0,
            queue_capacity: 0,
            buffer: None,
        }
    }
}
