//! The fields that Ampora reads from the messages of `opentelemetry-proto` 1.x, with their upstream numbers.
//!
//! Nested messages and strings stay slices of the request until they are needed, and all other fields are skipped.
//! Generated types would allocate for every description, resource attribute, histogram and exemplar.

use bytes::Bytes;
use prost::Message;

use super::{DecodeError, MAX_REQUEST_BYTES};

/// `ExportMetricsServiceRequest` or `ExportLogsServiceRequest`.
#[derive(Message)]
pub(super) struct Request {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) resources: Vec<Bytes>,
}

/// `ResourceMetrics`, `ScopeMetrics`, `ResourceLogs` or `ScopeLogs`. Each lists its children in the same field.
#[derive(Message)]
pub(super) struct Parent {
    /// The `Resource` or the `InstrumentationScope`.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) origin: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) children: Vec<Bytes>,
}

#[derive(Message)]
struct Resource {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    attributes: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct InstrumentationScope {
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) attributes: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(super) gauge: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub(super) sum: Option<Bytes>,
}

/// `Gauge` or `Sum`.
#[derive(Message)]
pub(super) struct Points {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) data_points: Vec<Bytes>,
    #[prost(int32, tag = "2")]
    pub(super) aggregation_temporality: i32,
}

pub(super) const AGGREGATION_TEMPORALITY_DELTA: i32 = 1;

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
    #[prost(bytes = "bytes", repeated, tag = "7")]
    pub(super) attributes: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct LogRecord {
    #[prost(fixed64, tag = "1")]
    pub(super) time_unix_nano: u64,
    #[prost(int32, tag = "2")]
    pub(super) severity_number: i32,
    #[prost(message, optional, tag = "5")]
    pub(super) body: Option<AnyValue>,
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub(super) attributes: Vec<Bytes>,
    #[prost(fixed64, tag = "11")]
    pub(super) observed_time_unix_nano: u64,
}

#[derive(Message)]
pub(super) struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<AnyValue>,
}

#[derive(Message)]
pub(super) struct AnyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) string_value: Bytes,
    #[prost(bool, tag = "2")]
    pub(super) bool_value: bool,
    #[prost(int64, optional, tag = "3")]
    pub(super) int_value: Option<i64>,
}

/// Returns the attribute `service.instance.id` of a request's resource.
///
/// Returns `None` unless the request has exactly one resource, as a collector's own telemetry does.
///
/// # Errors
/// Fails if the request is malformed.
pub fn decode_instance_id(body: Bytes) -> Result<Option<Bytes>, DecodeError> {
    let Ok([resource]) = <[Bytes; 1]>::try_from(Request::decode(body)?.resources) else { return Ok(None) };
    resource_attribute(Parent::decode(resource)?.origin, "service.instance.id")
}

/// Returns the text of an attribute of an encoded `Resource`.
fn resource_attribute(resource: Bytes, name: &str) -> Result<Option<Bytes>, DecodeError> {
    for attribute in Resource::decode(resource)?.attributes {
        let KeyValue { key, value } = KeyValue::decode(attribute)?;
        if key == name {
            return Ok(value.map(|value| value.string_value));
        }
    }
    Ok(None)
}

/// Calls `visit` with each `Metric` or `LogRecord` of a request, and with its encoded [`InstrumentationScope`].
pub(super) fn for_each<M: Message + Default>(
    body: Bytes,
    mut visit: impl FnMut(M, &Bytes) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    if body.len() > MAX_REQUEST_BYTES {
        return Err(DecodeError::TooLarge);
    }
    for resource in Request::decode(body)?.resources {
        for scope in Parent::decode(resource)?.children {
            let Parent { origin, children } = Parent::decode(scope)?;
            for item in children {
                visit(M::decode(item)?, &origin)?;
            }
        }
    }
    Ok(())
}
