//! The fields that simulated collectors write in the messages of `opentelemetry-proto` 1.x, with their upstream numbers.
//!
//! OpAMP has copied its `KeyValue` and `AnyValue` from there, so those types serve here too.

use ampora_proto::wire::{AnyValue, KeyValue};
use ampora_time::WallTime;
use prost::Message;

/// `ExportMetricsServiceRequest` or `ExportLogsServiceRequest`, with one resource.
#[derive(Message)]
struct Request {
    #[prost(message, required, tag = "1")]
    resource: ResourceItems,
}

/// `ResourceMetrics` or `ResourceLogs`.
#[derive(Message)]
struct ResourceItems {
    #[prost(message, required, tag = "1")]
    resource: Resource,
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeItems>,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

/// `ScopeMetrics` or `ScopeLogs`.
#[derive(Message)]
pub(super) struct ScopeItems {
    #[prost(message, required, tag = "1")]
    scope: Scope,
    /// Each is an encoded [`Metric`] or [`LogRecord`].
    #[prost(bytes = "vec", repeated, tag = "2")]
    items: Vec<Vec<u8>>,
}

#[derive(Message)]
struct Scope {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) description: String,
    #[prost(string, tag = "3")]
    pub(super) unit: String,
    #[prost(message, optional, tag = "5")]
    pub(super) gauge: Option<Points>,
    #[prost(message, optional, tag = "7")]
    pub(super) sum: Option<Points>,
}

/// `Gauge` or `Sum`.
#[derive(Message)]
pub(super) struct Points {
    #[prost(message, repeated, tag = "1")]
    pub(super) data_points: Vec<NumberDataPoint>,
    #[prost(int32, tag = "2")]
    pub(super) aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    pub(super) is_monotonic: bool,
}

pub(super) const AGGREGATION_TEMPORALITY_DELTA: i32 = 1;
pub(super) const AGGREGATION_TEMPORALITY_CUMULATIVE: i32 = 2;

#[derive(Message)]
pub(super) struct NumberDataPoint {
    #[prost(fixed64, tag = "2")]
    pub(super) start_time_unix_nano: u64,
    #[prost(fixed64, tag = "3")]
    pub(super) time_unix_nano: u64,
    #[prost(double, optional, tag = "4")]
    pub(super) as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    pub(super) as_int: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Message)]
pub(super) struct LogRecord {
    #[prost(fixed64, tag = "1")]
    pub(super) time_unix_nano: u64,
    #[prost(int32, tag = "2")]
    pub(super) severity_number: i32,
    #[prost(string, tag = "3")]
    pub(super) severity_text: String,
    #[prost(message, optional, tag = "5")]
    pub(super) body: Option<AnyValue>,
    #[prost(message, repeated, tag = "6")]
    pub(super) attributes: Vec<KeyValue>,
}

pub(super) const SEVERITY_INFO: i32 = 9;
pub(super) const SEVERITY_ERROR: i32 = 17;

impl ScopeItems {
    /// Collects the items of one package of the collector, such as `service`.
    pub(super) fn new(package: &str, items: impl IntoIterator<Item = impl Message>) -> Self {
        Self::named(format!("go.opentelemetry.io/collector/{package}"), items)
    }

    /// Collects the items of any scope.
    pub(super) fn named(name: String, items: impl IntoIterator<Item = impl Message>) -> Self {
        Self { scope: Scope { name }, items: items.into_iter().map(|item| item.encode_to_vec()).collect() }
    }
}

/// Encodes a request. Scopes without items are left out. Concatenated requests are one with several resources.
pub(super) fn encode_request(attributes: Vec<KeyValue>, mut scopes: Vec<ScopeItems>) -> Vec<u8> {
    scopes.retain(|scope| !scope.items.is_empty());
    Request { resource: ResourceItems { resource: Resource { attributes }, scopes } }.encode_to_vec()
}

pub(super) fn unix_nano(time: WallTime) -> u64 {
    time.as_ms().saturating_mul(1_000_000)
}
