//! The file of a sample: one request of OTLP JSON on each line, as a collector's `file` exporter writes it.
//!
//! A line may also name its `receivers`, the processors that it has `passed`, its `group`, the `parts` of its
//! agent, and the number of its `madeUpValues`. OTLP tells other readers to ignore such fields.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use opentelemetry_proto::tonic::logs::v1::{LogsData, ResourceLogs};
use opentelemetry_proto::tonic::metrics::v1::{MetricsData, ResourceMetrics};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, TracesData};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::batch::{Batch, Data};

/// The content of a sample's file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleFile {
    pub origin: SampleOrigin,
    pub batches: Vec<Batch>,
}

/// The place where a sample was taken. It is empty for a file that a collector has written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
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

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    group: Option<Arc<str>>,
    #[serde(default)]
    parts: Vec<Arc<str>>,
    #[serde(default)]
    made_up_values: u32,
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
            file.origin.group = file.origin.group.or(request.group);
            file.origin.parts.extend(request.parts);
            file.batches.push(Batch {
                data,
                receivers: request.receivers,
                passed: request.passed,
                made_up_values: request.made_up_values,
            });
        }
        Ok(file)
    }
}

/// A line as it is written.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WrittenLine<'a, D> {
    #[serde(flatten)]
    origin: &'a SampleOrigin,
    made_up_values: &'a u32,
    receivers: &'a [Arc<str>],
    passed: &'a [Arc<str>],
    #[serde(flatten)]
    data: &'a D,
}

impl Batch {
    /// Returns the batch as one line of a sample's file, with its line break.
    ///
    /// # Errors
    /// Fails if the records cannot be written as JSON.
    pub fn to_line(&self, origin: &SampleOrigin) -> serde_json::Result<String> {
        let Self { data, receivers, passed, made_up_values } = self;
        let line = match data {
            Data::Traces(data) => to_raw_value(&WrittenLine { origin, made_up_values, receivers, passed, data }),
            Data::Metrics(data) => to_raw_value(&WrittenLine { origin, made_up_values, receivers, passed, data }),
            Data::Logs(data) => to_raw_value(&WrittenLine { origin, made_up_values, receivers, passed, data }),
        }?;
        Ok(format!("{}\n", without_defaults(&line)?))
    }
}

/// Removes the fields that have their default value. They would double the size of the file.
///
/// It works on text, because a tree of JSON values can take more than a hundred times the size of the encoded records.
fn without_defaults(value: &RawValue) -> serde_json::Result<Box<RawValue>> {
    let text = value.get();
    if text.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(text)?;
        to_raw_value(&items.into_iter().map(without_defaults).collect::<Result<Vec<_>, _>>()?)
    } else if text.starts_with('{') {
        let mut kept = BTreeMap::new();
        for (name, value) in serde_json::from_str::<BTreeMap<&str, &RawValue>>(text)? {
            if !is_omitted(name, value.get()) {
                kept.insert(name, without_defaults(value)?);
            }
        }
        to_raw_value(&kept)
    } else {
        Ok(value.to_owned())
    }
}

fn is_omitted(name: &str, json: &str) -> bool {
    let is_default = ["0", r#""""#, r#""0""#, "[]"].contains(&json);
    let is_content =
        name.ends_with("Value") || ["asInt", "asDouble", "key", "values", "sum", "min", "max"].contains(&name);
    json == "null" || is_default && !is_content
}
