//! Records: single log records, spans and data points, each with its resource and scope.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use ampora_api_types::samples::{self as rest, SensitiveKind};
use ampora_flow::Signal;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::metrics::v1::{Metric, metric};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{Span, status};
use prost::Message;
use serde_json::{Value, json};

use crate::batch::{NUMBER_SHIFT, divide_bytes, for_each_point, framed_size};
use crate::otlp::utf8::SUBSTITUTE;
use crate::sensitive;
use crate::severity::ErrorStatus;

/// The names of the levels of logs. Each covers four values of `severity_number`.
pub(crate) const LEVELS: [&str; 6] = ["Trace", "Debug", "Info", "Warn", "Error", "Fatal"];

/// The values of a record that are set, by names such as `body` and `attributes.http.route`.
pub(crate) type Fields = BTreeMap<String, Value>;

/// One record. Its attributes are sorted, because their order means nothing.
#[derive(Clone, Debug)]
pub struct Record {
    /// Its number in a replay; 0 if it has none.
    pub number: u32,
    /// Its encoded size, including its share of the resource, the scope and the metric to which it belongs.
    pub bytes: u64,
    pub(crate) context: Arc<Context>,
    pub(crate) item: Item,
    /// See [`Self::sensitive`].
    sensitive: OnceLock<BTreeSet<SensitiveKind>>,
}

/// The resource and the scope of some records.
#[derive(Debug, PartialEq)]
pub(crate) struct Context {
    pub(crate) resource: Arc<Resource>,
    scope: InstrumentationScope,
}

/// The content of a record. A metric has just one point.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Item {
    Span(Span),
    Metric(Metric),
    Log(LogRecord),
}

impl Context {
    pub(crate) fn sorted(mut resource: Resource) -> Arc<Resource> {
        sort(&mut resource.attributes);
        Arc::new(resource)
    }

    pub(crate) fn new(resource: &Arc<Resource>, mut scope: InstrumentationScope) -> Arc<Self> {
        sort(&mut scope.attributes);
        Arc::new(Self { resource: Arc::clone(resource), scope })
    }
}

impl Item {
    /// Adds the item as a record, or a metric as one record for each point.
    pub(crate) fn add_to(self, context: &Arc<Context>, records: &mut Vec<Record>) {
        let first = records.len();
        let mut add = |mut item: Self, shared_bytes: usize| {
            let number = item.normalize();
            let bytes = match &item {
                Self::Span(span) => framed_size(span.encoded_len()),
                Self::Metric(metric) => metric.encoded_len().saturating_sub(shared_bytes),
                Self::Log(log) => framed_size(log.encoded_len()),
            };
            let context = Arc::clone(context);
            let sensitive = OnceLock::new();
            records.push(Record { number, bytes: bytes as u64, context, item, sensitive });
        };
        let Self::Metric(mut whole) = self else { return add(self, 0) };
        macro_rules! split {
            ($($kind:ident)+) => {
                match &mut whole.data {
                    $(Some(metric::Data::$kind(data)) => {
                        for point in std::mem::take(&mut data.data_points) {
                            let mut single = whole.clone();
                            if let Some(metric::Data::$kind(data)) = &mut single.data {
                                data.data_points.push(point);
                            }
                            add(Self::Metric(single), whole.encoded_len());
                        }
                    })+
                    None => {}
                }
            };
        }
        split!(Gauge Sum Histogram ExponentialHistogram Summary);
        divide_bytes(&mut records[first..], framed_size(whole.encoded_len()));
    }

    /// Sorts the attributes. Removes the record's number from its `flags`, and returns that number.
    fn normalize(&mut self) -> u32 {
        let mut number = 0;
        let mut normalize = |flags: &mut u32, attributes: &mut Vec<KeyValue>| {
            number = *flags >> NUMBER_SHIFT;
            *flags &= (1 << NUMBER_SHIFT) - 1;
            sort(attributes);
        };
        match self {
            Self::Span(span) => {
                normalize(&mut span.flags, &mut span.attributes);
                span.events.iter_mut().for_each(|event| sort(&mut event.attributes));
            }
            Self::Metric(metric) => for_each_point(metric, &mut |flags, attributes, _| normalize(flags, attributes)),
            Self::Log(log) => {
                normalize(&mut log.flags, &mut log.attributes);
                log.body.iter_mut().for_each(sort_value);
            }
        }
        number
    }
}

fn sort(attributes: &mut [KeyValue]) {
    attributes.sort_by(|a, b| a.key.cmp(&b.key));
    attributes.iter_mut().filter_map(|attribute| attribute.value.as_mut()).for_each(sort_value);
}

fn sort_value(value: &mut AnyValue) {
    if let Some(any_value::Value::KvlistValue(list)) = &mut value.value {
        sort(&mut list.values);
    } else if let Some(any_value::Value::ArrayValue(array)) = &mut value.value {
        array.values.iter_mut().for_each(sort_value);
    }
}

/// The values of one field in two records. `None` means that the record lacks the field.
pub(crate) struct FieldDiff {
    pub(crate) old: Option<Value>,
    pub(crate) new: Option<Value>,
}

impl Record {
    /// Returns the signal to which the record belongs.
    pub fn signal(&self) -> Signal {
        match self.item {
            Item::Span(_) => Signal::Traces,
            Item::Metric(_) => Signal::Metrics,
            Item::Log(_) => Signal::Logs,
        }
    }

    /// Returns `service.name`, or an empty text.
    pub fn service(&self) -> &str {
        self.resource_texts().find(|(key, _)| *key == "service.name").map_or("", |(_, name)| name)
    }

    /// Iterates over the keys and values of those attributes of the resource that are texts.
    pub fn resource_texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.context.resource.attributes.iter().filter_map(|attribute| {
            let any_value::Value::StringValue(text) = attribute.value.as_ref()?.value.as_ref()? else { return None };
            Some((attribute.key.as_str(), text.as_str()))
        })
    }

    /// Returns `true` for a failed span, and for a log record of the level `ERROR` or above. A log record without a
    /// severity is judged by its text.
    pub fn is_error(&self) -> bool {
        self.error_status() == ErrorStatus::Error
    }

    pub(crate) fn error_status(&self) -> ErrorStatus {
        match &self.item {
            Item::Span(span) => ErrorStatus::known(
                span.status.as_ref().is_some_and(|span_status| span_status.code() == status::StatusCode::Error),
            ),
            Item::Metric(_) => ErrorStatus::NoError,
            Item::Log(log) => ErrorStatus::of_log(log),
        }
    }

    /// Returns `true` if a name or a value had bytes that are not UTF-8.
    pub(crate) fn has_invalid_text(&self) -> bool {
        self.fields().iter().any(|(name, value)| name.contains(SUBSTITUTE) || has_substitute(value))
    }

    pub(crate) fn span(&self) -> Option<&Span> {
        if let Item::Span(span) = &self.item { Some(span) } else { None }
    }

    /// Returns the index in [`LEVELS`] of a log record that has a `severity_number`.
    pub(crate) fn level(&self) -> Option<usize> {
        let Item::Log(log) = &self.item else { return None };
        usize::try_from(log.severity_number.checked_sub(1)?)
            .ok()
            .map(|number| number / 4)
            .filter(|level| *level < LEVELS.len())
    }

    /// Returns `true` for a log record without a trace ID.
    pub(crate) fn lacks_trace_id(&self) -> bool {
        matches!(&self.item, Item::Log(log) if log.trace_id.iter().all(|byte| *byte == 0))
    }

    /// Returns `true` if both have the same content, apart from the `ignored` fields.
    pub(crate) fn is_same(&self, other: &Self, ignored: &BTreeSet<String>) -> bool {
        (&self.item, &self.context) == (&other.item, &other.context) || self.differences(other, ignored).is_empty()
    }

    /// Returns the fields that differ, with this record as the old one.
    pub(crate) fn differences(&self, other: &Self, ignored: &BTreeSet<String>) -> BTreeMap<String, FieldDiff> {
        let has_same_context = self.context == other.context;
        let [own, mut theirs] =
            [self, other].map(|record| if has_same_context { record.own_fields() } else { record.fields() });
        let mut found = BTreeMap::new();
        for (name, value) in own {
            let their_value = theirs.remove(&name);
            found.extend(
                (their_value.as_ref() != Some(&value))
                    .then_some((name, FieldDiff { old: Some(value), new: their_value })),
            );
        }
        found.extend(theirs.into_iter().map(|(name, value)| (name, FieldDiff { old: None, new: Some(value) })));
        found.retain(|name, _| !ignored.contains(name));
        found
    }

    /// Returns the fields of the record, including those of its resource and scope.
    pub(crate) fn fields(&self) -> Fields {
        let mut fields = self.own_fields();
        let Context { resource, scope } = &*self.context;
        add_attributes(&mut fields, "resource", &resource.attributes);
        add_attributes(&mut fields, "scope.attributes", &scope.attributes);
        add_if_set(&mut fields, [("scope.name", json!(scope.name)), ("scope.version", json!(scope.version))]);
        fields
    }

    fn own_fields(&self) -> Fields {
        let mut fields = Fields::new();
        match &self.item {
            Item::Span(span) => add_span(&mut fields, span),
            Item::Metric(metric) => add_point(&mut fields, metric),
            Item::Log(log) => {
                add_attributes(&mut fields, "attributes", &log.attributes);
                fields.extend(
                    Some(plain(log.body.as_ref())).filter(|body| !body.is_null()).map(|body| ("body".into(), body)),
                );
                let values = [
                    ("event_name", json!(log.event_name)),
                    ("flags", json!(log.flags)),
                    ("observed_time_unix_nano", json!(log.observed_time_unix_nano)),
                    ("severity_number", json!(log.severity_number)),
                    ("severity_text", json!(log.severity_text)),
                    ("span_id", hex::encode(&log.span_id).into()),
                    ("time_unix_nano", json!(log.time_unix_nano)),
                    ("trace_id", hex::encode(&log.trace_id).into()),
                ];
                add_if_set(&mut fields, values);
            }
        }
        fields
    }

    /// Returns the kinds of personal data and secrets that the record has.
    pub fn sensitive(&self) -> &BTreeSet<SensitiveKind> {
        self.sensitive.get_or_init(|| self.sensitive_fields().into_iter().map(|(_, kind)| kind).collect())
    }

    pub(crate) fn sensitive_fields(&self) -> BTreeSet<(String, SensitiveKind)> {
        let mut found = BTreeSet::new();
        for (name, value) in self.fields().into_iter().filter(|(name, _)| !is_never_masked(name)) {
            found.extend(sensitive::kinds(&name, &text(&value)).map(|kind| (name.clone(), kind)));
        }
        found
    }

    /// Returns the record as the API shows it, masked.
    pub fn to_masked_api_record(&self) -> rest::Record {
        let all = self.fields();
        let mask = |name: &str, value| {
            let shown = if is_never_masked(name) { text(value) } else { sensitive::masked(name, &text(value)) };
            shown.replace(SUBSTITUTE, "\u{fffd}")
        };
        let fields: BTreeMap<_, _> =
            all.iter().map(|(name, value)| (sensitive::masked(sensitive::NO_KEY, name), mask(name, value))).collect();
        let times = ["time_unix_nano", "start_time_unix_nano", "observed_time_unix_nano"];
        let time = times.into_iter().find_map(|name| text(all.get(name)?).parse::<u64>().ok());
        let first = |names: &[&str]| names.iter().find_map(|name| fields.get(*name)).cloned();
        let level = self.level().map(|level| LEVELS[level].to_owned()).or_else(|| first(&["severity_text"]));
        // Show the attributes and the value, because the points of one metric differ in nothing else.
        let point = (self.signal() == Signal::Metrics).then(|| {
            let pairs = fields
                .iter()
                .filter_map(|(name, value)| Some(format!("{}={value}", name.strip_prefix("attributes.")?)));
            format!(
                "{{{}}} {}",
                Vec::from_iter(pairs).join(", "),
                first(&["as_double", "as_int", "sum"]).unwrap_or_default()
            )
        });
        rest::Record {
            number: self.number,
            time: time.map(|ns| rfc3339(WallTime::from_ms(ns / 1_000_000))),
            severity: level.or_else(|| self.is_error().then(|| "Error".to_owned())).unwrap_or_default(),
            error: self.is_error(),
            service: sensitive::masked(sensitive::NO_KEY, self.service()),
            text: first(&["body", "name", "event_name"]).unwrap_or_default() + &point.unwrap_or_default(),
            bytes: self.bytes,
            sensitive: self.sensitive().iter().cloned().collect(),
            fields,
        }
    }
}

/// Returns `true` for the fields that are never masked, although their digits may look like a card number: IDs of
/// traces and spans, times and measurements.
fn is_never_masked(field: &str) -> bool {
    ["trace_id", "span_id", "parent_span_id", "as_int", "as_double", "sum"].contains(&field)
        || field.ends_with("_unix_nano") && !field.contains('.')
}

fn has_substitute(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains(SUBSTITUTE),
        Value::Array(items) => items.iter().any(has_substitute),
        Value::Object(fields) => fields.iter().any(|(name, value)| name.contains(SUBSTITUTE) || has_substitute(value)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Returns a text without quotes, and any other value as JSON.
pub(crate) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn add_span(fields: &mut Fields, span: &Span) {
    add_attributes(fields, "attributes", &span.attributes);
    let status = span.status.clone().unwrap_or_default();
    let events = span.events.iter().map(|event| json!({"name": event.name, "attributes": object(&event.attributes)}));
    let links = span
        .links
        .iter()
        .map(|link| json!({"span_id": hex::encode(&link.span_id), "attributes": object(&link.attributes)}));
    let values = [
        ("end_time_unix_nano", json!(span.end_time_unix_nano)),
        ("events", events.collect()),
        ("flags", json!(span.flags)),
        ("kind", json!(span.kind)),
        ("links", links.collect()),
        ("name", json!(span.name)),
        ("parent_span_id", hex::encode(&span.parent_span_id).into()),
        ("span_id", hex::encode(&span.span_id).into()),
        ("start_time_unix_nano", json!(span.start_time_unix_nano)),
        ("status.code", json!(status.code)),
        ("status.message", json!(status.message)),
        ("trace_id", hex::encode(&span.trace_id).into()),
        ("trace_state", json!(span.trace_state)),
    ];
    add_if_set(fields, values);
}

/// Adds a metric with one point. The five kinds of points have many fields, which keep their names from OTLP.
fn add_point(fields: &mut Fields, metric: &Metric) {
    let mut metric = metric.clone();
    for_each_point(&mut metric, &mut |_, attributes, _| {
        add_attributes(fields, "attributes", &std::mem::take(attributes))
    });
    add_attributes(fields, "metadata", &metric.metadata);
    let texts = [("name", &metric.name), ("description", &metric.description), ("unit", &metric.unit)];
    add_if_set(fields, texts.map(|(name, text)| (name, json!(text))));
    for (kind, data) in json!(metric.data).as_object().into_iter().flatten() {
        fields.insert("type".to_owned(), snake_case(kind).into());
        let of_point = data["dataPoints"][0].as_object().into_iter().flatten();
        let of_metric = data.as_object().into_iter().flatten().filter(|(name, _)| *name != "dataPoints");
        for (name, value) in of_point.chain(of_metric).filter(|(name, value)| name.starts_with("as") || is_set(value)) {
            fields.insert(snake_case(name), value.clone());
        }
    }
}

fn snake_case(name: &str) -> String {
    name.split_inclusive(char::is_uppercase).fold(String::new(), |mut joined, word| {
        let (head, last) = word.split_at(word.len() - usize::from(word.ends_with(char::is_uppercase)));
        joined.extend([head, if last.is_empty() { "" } else { "_" }, &last.to_lowercase()]);
        joined
    })
}

fn add_if_set<const N: usize>(fields: &mut Fields, values: [(&str, Value); N]) {
    fields.extend(values.into_iter().filter(|(_, value)| is_set(value)).map(|(name, value)| (name.to_owned(), value)));
}

fn is_set(value: &Value) -> bool {
    !(value.is_null() || *value == 0 || *value == "" || value.as_array().is_some_and(Vec::is_empty))
}

fn add_attributes(fields: &mut Fields, prefix: &str, attributes: &[KeyValue]) {
    fields.extend(
        attributes.iter().map(|attribute| ([prefix, ".", &attribute.key].concat(), plain(attribute.value.as_ref()))),
    );
}

fn object(attributes: &[KeyValue]) -> Value {
    Value::Object(attributes.iter().map(|attribute| (attribute.key.clone(), plain(attribute.value.as_ref()))).collect())
}

/// Returns a value as plain JSON. Bytes become text, so that they are masked like any other.
pub(crate) fn plain(value: Option<&AnyValue>) -> Value {
    match value.and_then(|value| value.value.as_ref()) {
        Some(any_value::Value::StringValue(text)) => json!(text),
        Some(any_value::Value::BoolValue(flag)) => json!(flag),
        Some(any_value::Value::IntValue(number)) => json!(number),
        Some(any_value::Value::DoubleValue(number)) if number.is_finite() => json!(number),
        Some(any_value::Value::DoubleValue(number)) => number.to_string().into(),
        Some(any_value::Value::ArrayValue(array)) => array.values.iter().map(|element| plain(Some(element))).collect(),
        Some(any_value::Value::KvlistValue(list)) => object(&list.values),
        Some(any_value::Value::BytesValue(bytes)) => bytes.escape_ascii().to_string().into(),
        Some(any_value::Value::StringValueStrindex(_)) | None => Value::Null,
    }
}
