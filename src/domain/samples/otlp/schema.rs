//! The messages of `opentelemetry-proto` 1.x as tables of fields, because its generated types cannot be inspected.

use ampora_flow::Signal;
use opentelemetry_proto::tonic::logs::v1::SeverityNumber;
use opentelemetry_proto::tonic::metrics::v1::AggregationTemporality;
use opentelemetry_proto::tonic::trace::v1::{span::SpanKind, status::StatusCode};

use self::Kind::*;

pub(super) struct Field {
    pub(super) number: u32,
    /// The name in JSON.
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
}

/// The type of a field.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Message(&'static [Field]),
    Text,
    Bytes,
    /// The ID of a trace or span, which is hexadecimal in JSON.
    Id,
    Bool,
    Enum(Names),
    Uint32,
    Sint32,
    Fixed32,
    Int64,
    Uint64,
    Fixed64,
    Sfixed64,
    Double,
}

/// Returns the number for the name of a constant.
type Names = fn(&str) -> Option<i32>;

const SEVERITIES: Names = |name| SeverityNumber::from_str_name(name).map(i32::from);
const SPAN_KINDS: Names = |name| SpanKind::from_str_name(name).map(i32::from);
const STATUS_CODES: Names = |name| StatusCode::from_str_name(name).map(i32::from);
const TEMPORALITIES: Names = |name| AggregationTemporality::from_str_name(name).map(i32::from);

/// Returns the fields of an export request.
pub(super) fn request(signal: Signal) -> &'static [Field] {
    match signal {
        Signal::Traces => &SPANS_REQUEST,
        Signal::Metrics => &METRICS_REQUEST,
        Signal::Logs => &LOGS_REQUEST,
    }
}

const fn one(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, is_repeated: false }
}

const fn list(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, is_repeated: true }
}

static LOGS_REQUEST: [Field; 1] = [list(1, "resourceLogs", Message(&RESOURCE_LOGS))];

static RESOURCE_LOGS: [Field; 3] =
    [one(1, "resource", Message(&RESOURCE)), list(2, "scopeLogs", Message(&SCOPE_LOGS)), one(3, "schemaUrl", Text)];

static SCOPE_LOGS: [Field; 3] =
    [one(1, "scope", Message(&SCOPE)), list(2, "logRecords", Message(&LOG_RECORD)), one(3, "schemaUrl", Text)];

static SPANS_REQUEST: [Field; 1] = [list(1, "resourceSpans", Message(&RESOURCE_SPANS))];

static RESOURCE_SPANS: [Field; 3] =
    [one(1, "resource", Message(&RESOURCE)), list(2, "scopeSpans", Message(&SCOPE_SPANS)), one(3, "schemaUrl", Text)];

static SCOPE_SPANS: [Field; 3] =
    [one(1, "scope", Message(&SCOPE)), list(2, "spans", Message(&SPAN)), one(3, "schemaUrl", Text)];

static METRICS_REQUEST: [Field; 1] = [list(1, "resourceMetrics", Message(&RESOURCE_METRICS))];

static RESOURCE_METRICS: [Field; 3] = [
    one(1, "resource", Message(&RESOURCE)),
    list(2, "scopeMetrics", Message(&SCOPE_METRICS)),
    one(3, "schemaUrl", Text),
];

static SCOPE_METRICS: [Field; 3] =
    [one(1, "scope", Message(&SCOPE)), list(2, "metrics", Message(&METRIC)), one(3, "schemaUrl", Text)];

static RESOURCE: [Field; 3] = [
    list(1, "attributes", Message(&KEY_VALUE)),
    one(2, "droppedAttributesCount", Uint32),
    list(3, "entityRefs", Message(&ENTITY_REF)),
];

static ENTITY_REF: [Field; 4] =
    [one(1, "schemaUrl", Text), one(2, "type", Text), list(3, "idKeys", Text), list(4, "descriptionKeys", Text)];

static SCOPE: [Field; 4] = [
    one(1, "name", Text),
    one(2, "version", Text),
    list(3, "attributes", Message(&KEY_VALUE)),
    one(4, "droppedAttributesCount", Uint32),
];

static KEY_VALUE: [Field; 2] = [one(1, "key", Text), one(2, "value", Message(&ANY_VALUE))];

pub(super) static ANY_VALUE: [Field; 7] = [
    one(1, "stringValue", Text),
    one(2, "boolValue", Bool),
    one(3, "intValue", Int64),
    one(4, "doubleValue", Double),
    one(5, "arrayValue", Message(&ARRAY_VALUE)),
    one(6, "kvlistValue", Message(&KEY_VALUE_LIST)),
    one(7, "bytesValue", Bytes),
];

static ARRAY_VALUE: [Field; 1] = [list(1, "values", Message(&ANY_VALUE))];

static KEY_VALUE_LIST: [Field; 1] = [list(1, "values", Message(&KEY_VALUE))];

static LOG_RECORD: [Field; 11] = [
    one(1, "timeUnixNano", Fixed64),
    one(2, "severityNumber", Enum(SEVERITIES)),
    one(3, "severityText", Text),
    one(5, "body", Message(&ANY_VALUE)),
    list(6, "attributes", Message(&KEY_VALUE)),
    one(7, "droppedAttributesCount", Uint32),
    one(8, "flags", Fixed32),
    one(9, "traceId", Id),
    one(10, "spanId", Id),
    one(11, "observedTimeUnixNano", Fixed64),
    one(12, "eventName", Text),
];

static SPAN: [Field; 16] = [
    one(1, "traceId", Id),
    one(2, "spanId", Id),
    one(3, "traceState", Text),
    one(4, "parentSpanId", Id),
    one(5, "name", Text),
    one(6, "kind", Enum(SPAN_KINDS)),
    one(7, "startTimeUnixNano", Fixed64),
    one(8, "endTimeUnixNano", Fixed64),
    list(9, "attributes", Message(&KEY_VALUE)),
    one(10, "droppedAttributesCount", Uint32),
    list(11, "events", Message(&EVENT)),
    one(12, "droppedEventsCount", Uint32),
    list(13, "links", Message(&LINK)),
    one(14, "droppedLinksCount", Uint32),
    one(15, "status", Message(&STATUS)),
    one(16, "flags", Fixed32),
];

static EVENT: [Field; 4] = [
    one(1, "timeUnixNano", Fixed64),
    one(2, "name", Text),
    list(3, "attributes", Message(&KEY_VALUE)),
    one(4, "droppedAttributesCount", Uint32),
];

static LINK: [Field; 6] = [
    one(1, "traceId", Id),
    one(2, "spanId", Id),
    one(3, "traceState", Text),
    list(4, "attributes", Message(&KEY_VALUE)),
    one(5, "droppedAttributesCount", Uint32),
    one(6, "flags", Fixed32),
];

static STATUS: [Field; 2] = [one(2, "message", Text), one(3, "code", Enum(STATUS_CODES))];

static METRIC: [Field; 9] = [
    one(1, "name", Text),
    one(2, "description", Text),
    one(3, "unit", Text),
    one(5, "gauge", Message(&GAUGE)),
    one(7, "sum", Message(&SUM)),
    one(9, "histogram", Message(&HISTOGRAM)),
    one(10, "exponentialHistogram", Message(&EXPONENTIAL_HISTOGRAM)),
    one(11, "summary", Message(&SUMMARY)),
    list(12, "metadata", Message(&KEY_VALUE)),
];

static GAUGE: [Field; 1] = [list(1, "dataPoints", Message(&NUMBER_POINT))];

static SUM: [Field; 3] = [
    list(1, "dataPoints", Message(&NUMBER_POINT)),
    one(2, "aggregationTemporality", Enum(TEMPORALITIES)),
    one(3, "isMonotonic", Bool),
];

static HISTOGRAM: [Field; 2] =
    [list(1, "dataPoints", Message(&HISTOGRAM_POINT)), one(2, "aggregationTemporality", Enum(TEMPORALITIES))];

static EXPONENTIAL_HISTOGRAM: [Field; 2] =
    [list(1, "dataPoints", Message(&EXPONENTIAL_POINT)), one(2, "aggregationTemporality", Enum(TEMPORALITIES))];

static SUMMARY: [Field; 1] = [list(1, "dataPoints", Message(&SUMMARY_POINT))];

static NUMBER_POINT: [Field; 7] = [
    one(2, "startTimeUnixNano", Fixed64),
    one(3, "timeUnixNano", Fixed64),
    one(4, "asDouble", Double),
    list(5, "exemplars", Message(&EXEMPLAR)),
    one(6, "asInt", Sfixed64),
    list(7, "attributes", Message(&KEY_VALUE)),
    one(8, "flags", Uint32),
];

static HISTOGRAM_POINT: [Field; 11] = [
    one(2, "startTimeUnixNano", Fixed64),
    one(3, "timeUnixNano", Fixed64),
    one(4, "count", Fixed64),
    one(5, "sum", Double),
    list(6, "bucketCounts", Fixed64),
    list(7, "explicitBounds", Double),
    list(8, "exemplars", Message(&EXEMPLAR)),
    list(9, "attributes", Message(&KEY_VALUE)),
    one(10, "flags", Uint32),
    one(11, "min", Double),
    one(12, "max", Double),
];

static EXPONENTIAL_POINT: [Field; 14] = [
    list(1, "attributes", Message(&KEY_VALUE)),
    one(2, "startTimeUnixNano", Fixed64),
    one(3, "timeUnixNano", Fixed64),
    one(4, "count", Fixed64),
    one(5, "sum", Double),
    one(6, "scale", Sint32),
    one(7, "zeroCount", Fixed64),
    one(8, "positive", Message(&BUCKETS)),
    one(9, "negative", Message(&BUCKETS)),
    one(10, "flags", Uint32),
    list(11, "exemplars", Message(&EXEMPLAR)),
    one(12, "min", Double),
    one(13, "max", Double),
    one(14, "zeroThreshold", Double),
];

static BUCKETS: [Field; 2] = [one(1, "offset", Sint32), list(2, "bucketCounts", Uint64)];

static SUMMARY_POINT: [Field; 7] = [
    one(2, "startTimeUnixNano", Fixed64),
    one(3, "timeUnixNano", Fixed64),
    one(4, "count", Fixed64),
    one(5, "sum", Double),
    list(6, "quantileValues", Message(&QUANTILE)),
    list(7, "attributes", Message(&KEY_VALUE)),
    one(8, "flags", Uint32),
];

static QUANTILE: [Field; 2] = [one(1, "quantile", Double), one(2, "value", Double)];

static EXEMPLAR: [Field; 6] = [
    one(2, "timeUnixNano", Fixed64),
    one(3, "asDouble", Double),
    one(4, "spanId", Id),
    one(5, "traceId", Id),
    one(6, "asInt", Sfixed64),
    list(7, "filteredAttributes", Message(&KEY_VALUE)),
];
