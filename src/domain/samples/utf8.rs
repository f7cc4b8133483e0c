//! Repairs the texts of an encoded OTLP request that are not UTF-8. Collectors pass such texts on, but `prost` refuses
//! the whole request.

use ampora_flow::Signal;
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Stands for an invalid byte. Unlike U+FFFD, the ASCII character SUB has one byte, so all sizes and offsets stay true.
pub(crate) const SUBSTITUTE: char = '\x1a';

/// The deepest nesting that is repaired. The decoder refuses anything deeper.
const DEPTH_MAX: usize = 101;

/// A string, or a message of OTLP that can contain one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldType {
    Text,
    Request(Signal),
    /// `ResourceLogs`, `ResourceSpans` or `ResourceMetrics`.
    OfResource(Signal),
    /// `ScopeLogs`, `ScopeSpans` or `ScopeMetrics`.
    OfScope(Signal),
    Resource,
    EntityRef,
    Scope,
    KeyValue,
    KeyValueList,
    AnyValue,
    ArrayValue,
    LogRecord,
    Span,
    Event,
    Link,
    Status,
    Metric,
    /// `Gauge`, `Sum` and the like.
    Points(PointKind),
    Point(PointKind),
    Exemplar,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PointKind {
    Number,
    Histogram,
    ExponentialHistogram,
    Summary,
}

impl FieldType {
    /// Returns the type of the field with this number, as the `.proto` files of OTLP define it.
    fn field(self, number: u32) -> Option<Self> {
        use FieldType::*;
        use PointKind::*;
        Some(match (self, number) {
            (Request(signal), 1) => OfResource(signal),
            (OfResource(_), 1) => Resource,
            (OfResource(signal), 2) => OfScope(signal),
            (OfScope(_), 1) => Scope,
            (OfScope(Signal::Logs), 2) => LogRecord,
            (OfScope(Signal::Traces), 2) => Span,
            (OfScope(Signal::Metrics), 2) => Metric,
            (Resource, 3) => EntityRef,
            (OfResource(_) | OfScope(_), 3) | (EntityRef, 1..=4) | (Scope, 1 | 2) | (KeyValue | AnyValue, 1) => Text,
            (Resource | KeyValueList, 1) | (Scope, 3) => KeyValue,
            (KeyValue, 2) | (ArrayValue, 1) => AnyValue,
            (AnyValue, 5) => ArrayValue,
            (AnyValue, 6) => KeyValueList,

            (LogRecord, 3 | 12) => Text,
            (LogRecord, 5) => AnyValue,
            (LogRecord, 6) => KeyValue,

            (Span, 3 | 5) | (Event | Status, 2) | (Link, 3) => Text,
            (Span, 9) | (Event, 3) | (Link, 4) => KeyValue,
            (Span, 11) => Event,
            (Span, 13) => Link,
            (Span, 15) => Status,

            (Metric, 1..=3) => Text,
            (Metric, 5 | 7) => Points(Number),
            (Metric, 9) => Points(Histogram),
            (Metric, 10) => Points(ExponentialHistogram),
            (Metric, 11) => Points(Summary),
            (Metric, 12) | (Exemplar, 7) => KeyValue,
            (Points(kind), 1) => Point(kind),
            (Point(Number | Summary), 7) | (Point(Histogram), 9) | (Point(ExponentialHistogram), 1) => KeyValue,
            (Point(Number), 5) | (Point(Histogram), 8) | (Point(ExponentialHistogram), 11) => Exemplar,
            _ => return None,
        })
    }
}

/// Returns a copy of a request in which [`SUBSTITUTE`] replaces each invalid byte of a text.
pub(crate) fn repaired(signal: Signal, request: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut copy = request.to_vec();
    repair_message(&mut copy, FieldType::Request(signal), 0)?;
    Ok(copy)
}

fn repair_message(message: &mut [u8], own_type: FieldType, depth: usize) -> Result<(), DecodeError> {
    let mut end = 0;
    while end < message.len() {
        let mut rest = &message[end..];
        let (number, wire_type) = decode_key(&mut rest)?;
        let mut content = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
        end = message.len() - rest.len();
        if wire_type == WireType::LengthDelimited
            && let Some(field_type) = own_type.field(number)
        {
            decode_varint(&mut content)?;
            let start = message.len() - content.len();
            if field_type == FieldType::Text {
                repair_text(&mut message[start..end]);
            } else if depth < DEPTH_MAX {
                repair_message(&mut message[start..end], field_type, depth + 1)?;
            }
        }
    }
    Ok(())
}

fn repair_text(mut text: &mut [u8]) {
    while let Err(error) = str::from_utf8(text) {
        text = &mut text[error.valid_up_to()..];
        text[0] = SUBSTITUTE as u8;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Batch, SampleFile};

    #[test]
    fn an_invalid_byte_in_any_text_is_replaced_and_binary_fields_stay() {
        let nested = json!({"kvlistValue": {"values": [{"key": "t", "value": {"stringValue": "t"}}]}});
        let value = json!({"arrayValue": {"values": [nested]}});
        let attributes = json!([{"key": "t", "value": value}]);
        let exemplar = json!({"filteredAttributes": attributes, "timeUnixNano": "1", "spanId": "", "traceId": ""});
        let buckets = json!({"offset": 0, "bucketCounts": []});
        let point = json!({
            "attributes": attributes, "exemplars": [exemplar], "startTimeUnixNano": "1", "timeUnixNano": "1",
            "count": "1", "sum": 1.0, "scale": 0, "zeroCount": "0", "zeroThreshold": 0.0, "flags": 0,
            "positive": buckets, "negative": buckets, "quantileValues": [],
        });
        let metrics = ["gauge", "sum", "histogram", "exponentialHistogram", "summary"]
            .map(|kind| json!({"metadata": attributes, kind: {"dataPoints": [point]}}));
        let owner = json!({"attributes": attributes});
        let id = "ff".repeat(16);
        let span = json!({"traceId": id, "attributes": attributes, "events": [owner], "links": [owner], "status": {}});
        let log = json!({"traceId": id, "body": value, "attributes": attributes});
        let marker = regex::bytes::Regex::new(r"Gr\?\?e").unwrap();
        for request in [
            json!({"resourceLogs": [{"resource": owner, "scopeLogs": [{"scope": owner, "logRecords": [log]}]}]}),
            json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}),
            json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}),
        ] {
            let mut batch = SampleFile::parse(&request.to_string()).unwrap().batches.remove(0);
            batch.edit_texts(&mut |_, text| *text = "Gr??e ä".to_owned());
            let encoded = batch.encode();
            let latin = marker.replace_all(&encoded, b"Gr\xf6\xdfe");
            batch.edit_texts(&mut |_, text| *text = "Gr\x1a\x1ae ä".to_owned());
            assert_eq!(Batch::decode(batch.signal(), &latin), Ok(batch));
        }
    }
}
