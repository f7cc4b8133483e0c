//! Batches: OTLP export requests. A batch is never split or merged, because its records share resources that an OTTL
//! statement may write to.

use std::sync::Arc;

use ampora_flow::{Signal, TapPoint};
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::logs::v1::LogsData;
use opentelemetry_proto::tonic::metrics::v1::{Exemplar, Metric, MetricsData, metric};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use prost::Message;

use crate::otlp::utf8;
use crate::otlp::wire::{self, Budget};
use crate::record::{Context, Item, Record};
use crate::sensitive::NO_KEY;

/// A replay stores each record's number in its `flags`, from this bit upward. OTLP defines the bits below it.
pub(crate) const NUMBER_SHIFT: u32 = 10;

/// The most [repeated bytes](Batch::repeated_bytes) of a tap's batch, as a multiple of its size.
const REPETITION_MAX: usize = 100;

/// An OTLP export request of one signal.
#[derive(Clone, Debug, PartialEq)]
pub struct Batch {
    pub(crate) data: Data,
    /// The IDs of the receivers that it may have come from; empty if they are not known.
    pub receivers: Vec<Arc<str>>,
    /// The IDs of the processors that it had passed when it was tapped.
    pub passed: Vec<Arc<str>>,
    /// The number of values that [`crate::Disguise`] has replaced.
    pub(crate) made_up_values: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Data {
    Traces(TracesData),
    Metrics(MetricsData),
    Logs(LogsData),
}

/// The reason why a request cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// It is not OTLP.
    #[error("the request is not OTLP in protobuf")]
    Malformed,
    /// Its resources and scopes are too large for its records.
    #[error("the request is too large")]
    TooLarge,
}

/// Changes a text in place. The first argument is the key of the attribute whose value the text is, or else `NO_KEY`.
type Edit<'a> = dyn FnMut(&str, &mut String) + 'a;

impl Batch {
    /// Decodes a request. In a text that is not UTF-8, the character SUB replaces each invalid byte.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub fn decode(signal: Signal, request: &[u8]) -> Result<Self, BatchError> {
        let decode = |request: &[u8]| match signal {
            Signal::Traces => TracesData::decode(request).map(Data::Traces),
            Signal::Metrics => MetricsData::decode(request).map(Data::Metrics),
            Signal::Logs => LogsData::decode(request).map(Data::Logs),
        };
        let data = decode(request).or_else(|_| decode(&utf8::repaired(signal, request)?));
        Ok(Self {
            data: data.map_err(|_| BatchError::Malformed)?,
            receivers: Vec::new(),
            passed: Vec::new(),
            made_up_values: 0,
        })
    }

    /// Decodes a request that was tapped at `point`.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub fn of_tap(point: TapPoint, request: &[u8]) -> Result<Self, BatchError> {
        Ok(Self { receivers: point.components, passed: point.passed, ..Self::decode(point.signal, request)? })
    }

    /// Decodes the first records of a request: at most `records`, with about `bytes` in all.
    ///
    /// # Errors
    /// Fails if it is malformed, if more than twice `bytes` would remain, or if copying the resources and scopes into
    /// each record would multiply the size by more than `REPETITION_MAX`.
    pub fn decode_first(signal: Signal, request: &[u8], records: usize, bytes: usize) -> Result<Self, BatchError> {
        let first =
            wire::first_records(signal, request, Budget { records, bytes }).map_err(|_| BatchError::Malformed)?;
        let batch = (first.len() <= 2 * bytes).then(|| Self::decode(signal, &first)).transpose()?;
        batch.filter(|batch| batch.repeated_bytes() <= REPETITION_MAX * first.len()).ok_or(BatchError::TooLarge)
    }

    /// Returns the size of the resources, scopes and metrics, counted once for each of their records. It bounds the work on
    /// single records. A metric counts four times, because each point gets a copy of it.
    pub(crate) fn repeated_bytes(&self) -> usize {
        macro_rules! sum {
            ($resources:expr, $scopes:ident, $items:ident, $size:expr) => {{
                let scopes = $resources.iter().flat_map(|parent| {
                    let resource = parent.resource.as_ref().map_or(0, Message::encoded_len);
                    parent
                        .$scopes
                        .iter()
                        .map(move |scope| (resource + scope.scope.as_ref().map_or(0, Message::encoded_len), scope))
                });
                scopes.flat_map(|(shared, scope)| scope.$items.iter().map(move |item| $size(shared, item))).sum()
            }};
        }
        let of_metric = |shared: usize, metric: &Metric| {
            let mut points = 0;
            let mut bare = metric.clone();
            for_each_point(&mut bare, &mut |_, _, _| points += 1);
            points * (shared + 4 * Metric { data: None, ..bare }.encoded_len())
        };
        match &self.data {
            Data::Traces(data) => sum!(data.resource_spans, scope_spans, spans, |shared, _| shared),
            Data::Metrics(data) => sum!(data.resource_metrics, scope_metrics, metrics, of_metric),
            Data::Logs(data) => sum!(data.resource_logs, scope_logs, log_records, |shared, _| shared),
        }
    }

    /// Returns the request as protobuf.
    pub fn encode(&self) -> Vec<u8> {
        match &self.data {
            Data::Traces(data) => data.encode_to_vec(),
            Data::Metrics(data) => data.encode_to_vec(),
            Data::Logs(data) => data.encode_to_vec(),
        }
    }

    /// Returns the signal of all records in the batch.
    pub fn signal(&self) -> Signal {
        match self.data {
            Data::Traces(_) => Signal::Traces,
            Data::Metrics(_) => Signal::Metrics,
            Data::Logs(_) => Signal::Logs,
        }
    }

    /// Returns the time of the newest record, in nanoseconds since 1970; 0 if no record has a time.
    pub fn newest_time(&self) -> u64 {
        macro_rules! newest {
            ($data:expr) => {
                $data.data_points.iter().map(|point| point.time_unix_nano).max()
            };
        }
        let newest =
            match &self.data {
                Data::Traces(data) => {
                    let scopes = data.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
                    scopes.flat_map(|scope| &scope.spans).map(|span| span.end_time_unix_nano).max()
                }
                Data::Logs(data) => {
                    let scopes = data.resource_logs.iter().flat_map(|resource| &resource.scope_logs);
                    let logs = scopes.flat_map(|scope| &scope.log_records);
                    logs.map(|log| {
                        if log.observed_time_unix_nano > 0 { log.observed_time_unix_nano } else { log.time_unix_nano }
                    })
                    .max()
                }
                Data::Metrics(data) => {
                    let scopes = data.resource_metrics.iter().flat_map(|resource| &resource.scope_metrics);
                    let times =
                        scopes.flat_map(|scope| &scope.metrics).filter_map(|metric| match metric.data.as_ref()? {
                            metric::Data::Gauge(data) => newest!(data),
                            metric::Data::Sum(data) => newest!(data),
                            metric::Data::Histogram(data) => newest!(data),
                            metric::Data::ExponentialHistogram(data) => newest!(data),
                            metric::Data::Summary(data) => newest!(data),
                        });
                    times.max()
                }
            };
        newest.unwrap_or(0)
    }

    /// Numbers the records consecutively from `last + 1`, and updates `last`.
    pub fn number(&mut self, last: &mut u32) {
        self.for_each_flags(&mut |flags| {
            *last += 1;
            *flags = *flags & ((1 << NUMBER_SHIFT) - 1) | *last << NUMBER_SHIFT;
        });
    }

    fn for_each_flags(&mut self, visit: &mut dyn FnMut(&mut u32)) {
        match &mut self.data {
            Data::Traces(data) => {
                let scopes = data.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans);
                scopes.flat_map(|scope| &mut scope.spans).for_each(|span| visit(&mut span.flags));
            }
            Data::Logs(data) => {
                let scopes = data.resource_logs.iter_mut().flat_map(|resource| &mut resource.scope_logs);
                scopes.flat_map(|scope| &mut scope.log_records).for_each(|log| visit(&mut log.flags));
            }
            Data::Metrics(data) => {
                let scopes = data.resource_metrics.iter_mut().flat_map(|resource| &mut resource.scope_metrics);
                for metric in scopes.flat_map(|scope| &mut scope.metrics) {
                    for_each_point(metric, &mut |flags, _, _| visit(flags));
                }
            }
        }
    }

    /// Calls `edit` with every text that can hold the data of a customer.
    pub fn edit_texts(&mut self, edit: &mut Edit<'_>) {
        match &mut self.data {
            Data::Traces(data) => {
                for parent in &mut data.resource_spans {
                    let scopes = parent.scope_spans.iter_mut().map(|scope| (&mut scope.scope, &mut scope.schema_url));
                    edit_resource_and_scopes((&mut parent.resource, &mut parent.schema_url), scopes, edit);
                    parent
                        .scope_spans
                        .iter_mut()
                        .flat_map(|scope| &mut scope.spans)
                        .for_each(|span| edit_span(span, edit));
                }
            }
            Data::Logs(data) => {
                for parent in &mut data.resource_logs {
                    let scopes = parent.scope_logs.iter_mut().map(|scope| (&mut scope.scope, &mut scope.schema_url));
                    edit_resource_and_scopes((&mut parent.resource, &mut parent.schema_url), scopes, edit);
                    for log in parent.scope_logs.iter_mut().flat_map(|scope| &mut scope.log_records) {
                        log.body.iter_mut().for_each(|body| edit_value(NO_KEY, body, edit));
                        [&mut log.event_name, &mut log.severity_text].into_iter().for_each(|text| edit(NO_KEY, text));
                        edit_attributes(&mut log.attributes, edit);
                    }
                }
            }
            Data::Metrics(data) => {
                for parent in &mut data.resource_metrics {
                    let scopes = parent.scope_metrics.iter_mut().map(|scope| (&mut scope.scope, &mut scope.schema_url));
                    edit_resource_and_scopes((&mut parent.resource, &mut parent.schema_url), scopes, edit);
                    for metric in parent.scope_metrics.iter_mut().flat_map(|scope| &mut scope.metrics) {
                        [&mut metric.name, &mut metric.description, &mut metric.unit]
                            .into_iter()
                            .for_each(|text| edit(NO_KEY, text));
                        edit_attributes(&mut metric.metadata, edit);
                        for_each_point(metric, &mut |_, attributes, exemplars| {
                            edit_attributes(attributes, edit);
                            exemplars
                                .iter_mut()
                                .for_each(|exemplar| edit_attributes(&mut exemplar.filtered_attributes, edit));
                        });
                    }
                }
            }
        }
    }

    /// Splits the batch into records. The bytes of each resource, scope and metric are divided among its records.
    pub fn into_records(self) -> Vec<Record> {
        let mut records = Vec::new();
        let mut add = |resource: Option<Resource>, url: String, scopes: Vec<Scope>| {
            let first = records.len();
            let resource = resource.unwrap_or_default();
            let shared = framed_size(framed_size(resource.encoded_len()) + url.len());
            let resource = Context::sorted(resource);
            for Scope { scope, schema_url, items } in scopes {
                let first = records.len();
                let scope = scope.unwrap_or_default();
                let shared = framed_size(framed_size(scope.encoded_len()) + schema_url.len());
                let context = Context::new(&resource, scope);
                items.into_iter().for_each(|item| item.add_to(&context, &mut records));
                divide_bytes(&mut records[first..], shared);
            }
            divide_bytes(&mut records[first..], shared);
        };
        macro_rules! add_all {
            ($resources:expr, $scopes:ident, $items:ident, $wrap:expr) => {
                for parent in $resources {
                    let scopes = parent.$scopes.into_iter();
                    let scopes = scopes.map(|scope| Scope {
                        scope: scope.scope,
                        schema_url: scope.schema_url,
                        items: scope.$items.into_iter().map($wrap).collect(),
                    });
                    add(parent.resource, parent.schema_url, scopes.collect());
                }
            };
        }
        match self.data {
            Data::Traces(data) => add_all!(data.resource_spans, scope_spans, spans, Item::Span),
            Data::Metrics(data) => add_all!(data.resource_metrics, scope_metrics, metrics, Item::Metric),
            Data::Logs(data) => add_all!(data.resource_logs, scope_logs, log_records, Item::Log),
        }
        records
    }
}

/// A scope with its schema URL and its items.
struct Scope {
    scope: Option<InstrumentationScope>,
    schema_url: String,
    items: Vec<Item>,
}

/// Returns the size of a nested message with its tag and its length.
pub(crate) fn framed_size(bytes: usize) -> usize {
    1 + prost::length_delimiter_len(bytes) + bytes
}

/// Divides some bytes among records.
pub(crate) fn divide_bytes(records: &mut [Record], bytes: usize) {
    let count = records.len();
    for (index, record) in records.iter_mut().enumerate() {
        record.bytes += ((bytes + index) / count) as u64;
    }
}

/// Takes the flags, the attributes and the exemplars of a point.
type VisitPoint<'a> = dyn FnMut(&mut u32, &mut Vec<KeyValue>, &mut [Exemplar]) + 'a;

pub(crate) fn for_each_point(metric: &mut Metric, visit: &mut VisitPoint<'_>) {
    macro_rules! each {
        ($data:expr) => {
            $data
                .data_points
                .iter_mut()
                .for_each(|point| visit(&mut point.flags, &mut point.attributes, &mut point.exemplars))
        };
    }
    match &mut metric.data {
        Some(metric::Data::Gauge(data)) => each!(data),
        Some(metric::Data::Sum(data)) => each!(data),
        Some(metric::Data::Histogram(data)) => each!(data),
        Some(metric::Data::ExponentialHistogram(data)) => each!(data),
        Some(metric::Data::Summary(data)) => {
            data.data_points.iter_mut().for_each(|point| visit(&mut point.flags, &mut point.attributes, &mut []));
        }
        None => {}
    }
}

fn edit_resource_and_scopes<'a>(
    (resource, url): (&mut Option<Resource>, &mut String),
    scopes: impl Iterator<Item = (&'a mut Option<InstrumentationScope>, &'a mut String)>,
    edit: &mut Edit<'_>,
) {
    resource.iter_mut().for_each(|resource| edit_attributes(&mut resource.attributes, edit));
    edit(NO_KEY, url);
    for (scope, url) in scopes {
        edit(NO_KEY, url);
        let Some(InstrumentationScope { name, version, attributes, .. }) = scope else { continue };
        [name, version].into_iter().for_each(|text| edit(NO_KEY, text));
        edit_attributes(attributes, edit);
    }
}

fn edit_span(span: &mut Span, edit: &mut Edit<'_>) {
    [&mut span.name, &mut span.trace_state].into_iter().for_each(|text| edit(NO_KEY, text));
    span.status.iter_mut().for_each(|status| edit(NO_KEY, &mut status.message));
    edit_attributes(&mut span.attributes, edit);
    for event in &mut span.events {
        edit(NO_KEY, &mut event.name);
        edit_attributes(&mut event.attributes, edit);
    }
    for link in &mut span.links {
        edit(NO_KEY, &mut link.trace_state);
        edit_attributes(&mut link.attributes, edit);
    }
}

fn edit_attributes(attributes: &mut [KeyValue], edit: &mut Edit<'_>) {
    for KeyValue { key, value, .. } in attributes {
        edit(NO_KEY, key);
        value.iter_mut().for_each(|value| edit_value(key, value, edit));
    }
}

/// The recursion is bounded, because both decoders limit the depth.
fn edit_value(key: &str, value: &mut AnyValue, edit: &mut Edit<'_>) {
    let original = match &mut value.value {
        Some(any_value::Value::StringValue(text)) => return edit(key, text),
        Some(any_value::Value::ArrayValue(array)) => {
            return array.values.iter_mut().for_each(|element| edit_value(key, element, edit));
        }
        Some(any_value::Value::KvlistValue(list)) => return edit_attributes(&mut list.values, edit),
        Some(any_value::Value::IntValue(number)) => number.to_string(),
        Some(any_value::Value::BytesValue(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
        Some(_) | None => return,
    };
    let mut text = original.clone();
    edit(key, &mut text);
    if text != original {
        value.value = Some(match (&value.value, text.parse()) {
            (Some(any_value::Value::IntValue(_)), Ok(number)) => any_value::Value::IntValue(number),
            (Some(any_value::Value::BytesValue(_)), _) => any_value::Value::BytesValue(text.into_bytes()),
            _ => any_value::Value::StringValue(text),
        });
    }
}
