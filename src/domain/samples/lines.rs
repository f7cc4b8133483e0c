//! The file of a sample: one request of OTLP JSON on each line, as a collector's `file` exporter writes it.
//!
//! A line may also name its `receivers`, the processors that it has `passed`, and its `group`.
//! OTLP tells other readers to ignore such fields.

use std::sync::Arc;

use opentelemetry_proto::tonic::logs::v1::{LogsData, ResourceLogs};
use opentelemetry_proto::tonic::metrics::v1::{MetricsData, ResourceMetrics};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, TracesData};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::batch::{Batch, Data};

/// The content of a sample's file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleFile {
    /// The group from which the sample was taken.
    pub group: Option<Arc<str>>,
    pub batches: Vec<Batch>,
}

/// A line that is no request of OTLP JSON.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct LineError {
    line: usize,
    message: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    group: Option<Arc<str>>,
    #[serde(default)]
    receivers: Vec<Arc<str>>,
    #[serde(default)]
    passed: Vec<Arc<str>>,
    resource_spans: Option<Vec<ResourceSpans>>,
    resource_metrics: Option<Vec<ResourceMetrics>>,
    resource_logs: Option<Vec<ResourceLogs>>,
}

impl SampleFile {
    /// Reads a file. A request may also span several lines.
    ///
    /// # Errors
    /// Returns the first line that is not OTLP JSON.
    pub fn parse(text: &str) -> Result<Self, LineError> {
        let mut file = Self::default();
        let mut requests = serde_json::Deserializer::from_str(text).into_iter::<Line>();
        while let Some(request) = requests.next() {
            let request = request.map_err(|error| LineError { line: error.line(), message: error.to_string() })?;
            let invalid = |message: &str| LineError {
                line: text[..requests.byte_offset()].lines().count(),
                message: message.to_owned(),
            };
            let data = match (request.resource_spans, request.resource_metrics, request.resource_logs) {
                (Some(resource_spans), None, None) => Data::Traces(TracesData { resource_spans }),
                (None, None, Some(resource_logs)) => Data::Logs(LogsData { resource_logs }),
                (None, Some(resource_metrics), None) => {
                    // The decoder drops the points of a metric silently if it cannot read one of them.
                    let mut metrics = resource_metrics
                        .iter()
                        .flat_map(|resource| &resource.scope_metrics)
                        .flat_map(|scope| &scope.metrics);
                    if let Some(metric) = metrics.find(|metric| metric.data.is_none()) {
                        return Err(invalid(&format!("the points of the metric {} cannot be read", metric.name)));
                    }
                    Data::Metrics(MetricsData { resource_metrics })
                }
                _ => return Err(invalid("expected one of resourceLogs, resourceSpans and resourceMetrics")),
            };
            file.group = file.group.or(request.group);
            file.batches.push(Batch { data, receivers: request.receivers, passed: request.passed });
        }
        Ok(file)
    }

    /// Returns the text of the file.
    pub fn to_lines(&self) -> String {
        let line = |batch: &Batch| {
            let mut line = match &batch.data {
                Data::Traces(data) => json!(data),
                Data::Metrics(data) => json!(data),
                Data::Logs(data) => json!(data),
            };
            line["group"] = json!(self.group);
            line["receivers"] = json!(batch.receivers);
            line["passed"] = json!(batch.passed);
            drop_defaults(&mut line);
            line.to_string() + "\n"
        };
        self.batches.iter().map(line).collect()
    }
}

/// Removes the fields that have their default value. They would double the size of the file.
fn drop_defaults(value: &mut Value) {
    value.as_array_mut().into_iter().flatten().for_each(drop_defaults);
    let Some(fields) = value.as_object_mut() else { return };
    fields.values_mut().for_each(drop_defaults);
    fields.retain(|name, value| {
        let is_default = *value == 0 || *value == "" || *value == "0" || value.as_array().is_some_and(Vec::is_empty);
        let is_content =
            name.ends_with("Value") || ["asInt", "asDouble", "key", "values", "sum", "min", "max"].contains(&&**name);
        !value.is_null() && (is_content || !is_default)
    });
}
