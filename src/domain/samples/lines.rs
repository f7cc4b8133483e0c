//! The file of a sample: one request of OTLP JSON on each line, as a collector's `file` exporter writes it.
//!
//! A line may also name its `receivers`, the processors that it has `passed`, its `group`, the `parts` of its
//! agent, and the number of its `madeUpValues`. OTLP tells other readers to ignore such fields.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_flow::Signal;
use serde::ser::Error;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::batch::Batch;
use crate::otlp::json;
use crate::otlp::utf8::SUBSTITUTE;

/// The content of a sample's file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleFile {
    pub origin: SampleOrigin,
    pub batches: Vec<Batch>,
}

/// The place where a sample was taken. It is empty for a file that a collector has written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SampleOrigin {
    pub group: Option<Arc<str>>,
    /// The names of the group's parts that the tapped agent gets.
    pub parts: BTreeSet<Arc<str>>,
}

/// A line that is no request of OTLP JSON.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct LineError {
    line: usize,
    message: String,
}

/// Ampora's own fields in a line.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Annotations {
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    made_up_values: Option<u32>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    parts: BTreeSet<Arc<str>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    passed: Vec<Arc<str>>,
    receivers: Vec<Arc<str>>,
}

impl SampleFile {
    /// Reads a file. A request may also span several lines. A substitute replaces each byte that is not UTF-8.
    ///
    /// # Errors
    /// Returns the first line that is not OTLP JSON.
    pub fn parse(content: &(impl AsRef<[u8]> + ?Sized)) -> Result<Self, LineError> {
        let substitute = format!("\\u{:04x}", u32::from(SUBSTITUTE));
        let mut text = String::new();
        for chunk in content.as_ref().utf8_chunks() {
            text.extend([chunk.valid(), &substitute.repeat(chunk.invalid().len())]);
        }
        let mut file = Self::default();
        let mut requests = serde_json::Deserializer::from_str(&text).into_iter();
        while let Some(request) = requests.next() {
            let request = request.map_err(|error| LineError { line: error.line(), message: error.to_string() })?;
            let line = || text[..requests.byte_offset()].lines().count();
            file.add(&request).map_err(|error| LineError { line: line(), message: error.to_string() })?;
        }
        Ok(file)
    }

    fn add(&mut self, request: &Value) -> Result<(), Box<dyn std::error::Error>> {
        let signals: Vec<_> = Signal::ALL.into_iter().filter(|signal| json::has_signal(*signal, request)).collect();
        // A collector writes a request without records as `{}`.
        if signals.is_empty() && !request.as_object().is_some_and(serde_json::Map::is_empty) {
            return Err("expected one of resourceLogs, resourceSpans and resourceMetrics".into());
        }
        for signal in signals {
            let Annotations { group, made_up_values, parts, passed, receivers } = Annotations::deserialize(request)?;
            let batch = Batch::decode(signal, &json::to_protobuf(signal, request)?)?;
            self.origin.group = self.origin.group.take().or(group);
            self.origin.parts.extend(parts);
            self.batches.push(Batch { receivers, passed, made_up_values: made_up_values.unwrap_or(0), ..batch });
        }
        Ok(())
    }
}

impl Batch {
    /// Returns the batch as one line of a sample's file, with its line break. An empty batch has no line.
    ///
    /// # Errors
    /// Fails if the records cannot be written as JSON.
    pub fn to_line(&self, origin: &SampleOrigin) -> serde_json::Result<String> {
        let request = self.encode();
        if request.is_empty() {
            return Ok(String::new());
        }
        let mut line = serde_json::to_string(&Annotations {
            group: origin.group.clone(),
            made_up_values: (self.made_up_values > 0).then_some(self.made_up_values),
            parts: origin.parts.clone(),
            passed: self.passed.clone(),
            receivers: self.receivers.clone(),
        })?;
        // The request joins the same object.
        line.pop();
        line.push(',');
        json::write_members(self.signal(), &request, &mut line).map_err(serde_json::Error::custom)?;
        Ok(line + "}\n")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rewritten(content: &[u8]) -> Value {
        let batch = SampleFile::parse(content).unwrap().batches.remove(0);
        serde_json::from_str(&batch.to_line(&SampleOrigin::default()).unwrap()).unwrap()
    }

    #[test]
    fn metrics_as_a_collector_writes_them_survive_reading_and_writing() {
        let exemplar = json!({"asInt": "-3", "spanId": "0102030405060708"});
        let metrics = json!([
            {"name": "without points"},
            {"gauge": {"dataPoints": [{"asDouble": "NaN"}, {"asInt": "0"}, {"asDouble": "-Infinity", "flags": 1}]}},
            {"histogram": {"dataPoints": [{"bucketCounts": ["0", "2"], "explicitBounds": [0.5], "exemplars": [exemplar]}]}},
            {"exponentialHistogram": {"dataPoints": [{"scale": -2, "positive": {"offset": -1, "bucketCounts": ["4"]}}]}},
            {"summary": {"dataPoints": [{"quantileValues": [{"value": "NaN"}, {"quantile": 0.9}]}]}},
        ]);
        let request = json!({"receivers": [], "resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]});
        assert_eq!(rewritten(request.to_string().as_bytes()), request);
    }

    #[test]
    fn the_other_spellings_that_a_collector_reads_are_read_too() {
        let content = b"{}\n{\"resource_logs\": [{\"resource\": null, \"scope_logs\": [{\"log_records\": [{\"later\": 1, \
            \"severity_number\": \"SEVERITY_NUMBER_WARN\", \"time_unix_nano\": 7, \"body\": {\"string_value\": \"Gr\xf6\xdfe\"}}]}]}]}";
        let expected = json!({"severityNumber": 13, "timeUnixNano": "7", "body": {"stringValue": "Gr\x1a\x1ae"}});
        assert_eq!(rewritten(content)["resourceLogs"][0]["scopeLogs"][0]["logRecords"][0], expected);
        let error = SampleFile::parse("{}\n{\"resourceLogs\": [{\"schemaUrl\": 1}]}").unwrap_err();
        assert_eq!(error.to_string(), "line 2: the value of schemaUrl is not valid");
    }
}
