//! Repairs the texts of an encoded OTLP request that are not UTF-8, and values that are nested too deeply. Collectors
//! pass both on, but `prost` refuses the whole request.

use ampora_flow::Signal;
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use super::schema::{self, ANY_VALUE, Field, Kind};

/// Stands for an invalid byte. Unlike U+FFFD, the ASCII character SUB has one byte, so all sizes and offsets stay true.
pub(crate) const SUBSTITUTE: char = '\x1a';

/// The depth from which a map or list becomes a text of substitutes. The decoder refuses a depth of 100.
const DEPTH_MAX: usize = 80;

/// The encoded key of `AnyValue.string_value`.
const STRING_VALUE_KEY: u8 = 0x0a;

/// Returns a copy of a request in which [`SUBSTITUTE`] replaces each invalid byte of a text.
pub(crate) fn repaired(signal: Signal, request: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut copy = request.to_vec();
    repair_message(&mut copy, schema::request(signal), 0)?;
    Ok(copy)
}

fn repair_message(message: &mut [u8], fields: &[Field], depth: usize) -> Result<(), DecodeError> {
    let mut end = 0;
    while end < message.len() {
        let key_at = end;
        let mut rest = &message[end..];
        let (number, wire_type) = decode_key(&mut rest)?;
        let mut content = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
        end = message.len() - rest.len();
        if wire_type == WireType::LengthDelimited
            && let Some(field) = fields.iter().find(|field| field.number == number)
        {
            decode_varint(&mut content)?;
            let start = message.len() - content.len();
            if let Kind::Text = field.kind {
                repair_text(&mut message[start..end]);
            } else if let Kind::Message(inner) = field.kind {
                // Only values can contain themselves, so this bounds the recursion.
                if depth >= DEPTH_MAX && std::ptr::eq(fields, ANY_VALUE.as_slice()) {
                    message[key_at] = STRING_VALUE_KEY;
                    message[start..end].fill(SUBSTITUTE as u8);
                } else {
                    repair_message(&mut message[start..end], inner, depth + 1)?;
                }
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
    fn a_value_that_is_nested_too_deeply_costs_no_record() {
        let deep = (0..60).fold(json!({}), |inner, _| json!({"arrayValue": {"values": [inner]}}));
        let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": deep}, {}]}]}]});
        let encoded = super::super::json::to_protobuf(super::Signal::Logs, &request).unwrap();
        let records = Batch::decode(super::Signal::Logs, &encoded).unwrap().into_records();
        assert_eq!(Vec::from_iter(records.iter().map(crate::Record::has_invalid_text)), [true, false]);
    }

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
