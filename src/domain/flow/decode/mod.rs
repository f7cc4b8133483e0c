//! Decodes the OTLP/HTTP protobuf requests in which collectors send their own metrics and logs.

mod counts;
mod logs;
mod metrics;
mod otlp;
#[cfg(test)]
mod tests;

use std::fmt;

pub use self::{
    counts::{ResourceCount, decode_counts},
    logs::{Level, LogLine, MAX_LINE_BYTES, MAX_LINES, decode_logs},
    metrics::decode_metrics,
    otlp::decode_instance_id,
};

/// The largest request with own metrics or logs, after decompression. A collector with three pipelines sends 7.5 kB.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;

/// The reason why a request cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The request has more than [`MAX_REQUEST_BYTES`].
    TooLarge,
    /// The request is not an OTLP message.
    Malformed,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge => write!(f, "the request has more than {MAX_REQUEST_BYTES} bytes"),
            Self::Malformed => f.write_str("the request is not OTLP in protobuf"),
        }
    }
}

impl std::error::Error for DecodeError {}

impl From<prost::DecodeError> for DecodeError {
    fn from(_: prost::DecodeError) -> Self {
        Self::Malformed
    }
}
