//! Reduces a request with a collector's own metrics to an export.

use std::sync::Arc;

use ampora_time::WallTime;
use bytes::Bytes;
use prost::Message;

use super::{
    DecodeError,
    otlp::{self, AGGREGATION_TEMPORALITY_DELTA, KeyValue, Metric, NumberDataPoint, Points},
};
use crate::{
    export::{Buffer, Export, Kind, LogCounters, MAX_COMPONENTS, MAX_COUNT, MAX_LOGS, MAX_NAME_BYTES, Reading},
    packed::whole,
    signal::Signal,
    wiring::TAIL_SAMPLER,
};

/// The types of the remote-write exporter, old and new.
const REMOTE_WRITE_TYPES: [&str; 2] = ["prometheusremotewrite", "prometheus_remote_write"];
/// The types of the load-balancing exporter, old and new.
const LOAD_BALANCING_TYPES: [&str; 2] = ["loadbalancing", "load_balancing"];

/// Decodes an `ExportMetricsServiceRequest`.
///
/// Returns `None` if it has no metric that Ampora knows, or if a component's value is negative, implausibly large or
/// not a number. Dropping the whole export is harmless because counters are cumulative, whereas a missing counter would
/// look like a reset.
///
/// Unknown metrics, sums that are not cumulative, and invalid process metrics are ignored. Beyond [`MAX_COMPONENTS`],
/// receivers and exporters replace processors, and further components are ignored.
///
/// # Errors
/// Fails if the request is too large or malformed.
pub fn decode_metrics(body: Bytes) -> Result<Option<Export>, DecodeError> {
    let mut builder = Builder::default();
    otlp::for_each(body, |metric: Metric, _| {
        let Some(meaning) = meaning(&metric.name) else { return Ok(()) };
        let Some(points) = metric.sum.or(metric.gauge) else { return Ok(()) };
        let points = Points::decode(points)?;
        if points.aggregation_temporality != AGGREGATION_TEMPORALITY_DELTA {
            for point in points.data_points {
                builder.add(meaning, NumberDataPoint::decode(point)?)?;
            }
        }
        Ok(())
    })?;
    Ok(builder.finish())
}

#[derive(Clone, Copy)]
enum Meaning {
    Uptime,
    Memory,
    Cpu,
    /// The traces that tail samplers have decided on. An attribute has the decision.
    TracesDecided,
    /// The requests that load-balancing exporters have handed to one gateway's queues. An attribute has the result.
    GatewayRequests,
    /// A counter of a remote-write exporter's write-ahead log.
    Log(LogField),
    /// Without a signal in the metric's name, an attribute names it.
    Component {
        kind: Kind,
        field: Field,
        signal: Option<Signal>,
    },
}

#[derive(Clone, Copy)]
enum Field {
    Passed,
    Dropped,
    Incoming,
    /// A processor has refused these items. The receiver counts them too, and they are not filtered.
    Refused,
    QueueSize,
    QueueCapacity,
    /// The batches of which a remote-write exporter has discarded points, although it counts them as sent.
    FailedTranslations,
    /// The time series that a remote-write exporter has produced: at least one for each point that it did not discard.
    TranslatedSeries,
    /// The requests that a remote-write exporter has made, whatever their result.
    Requests,
}

#[derive(Clone, Copy)]
enum LogField {
    Writes,
    WrittenBytes,
    ReadBytes,
    RejectedSamples,
    Lag,
}

impl LogField {
    fn set(self, counters: &mut LogCounters, value: u64) {
        match self {
            Self::Writes => counters.writes = value,
            Self::WrittenBytes => counters.written_bytes = value,
            Self::ReadBytes => counters.read_bytes = value,
            Self::RejectedSamples => counters.rejected_samples = value,
            Self::Lag => counters.lag = Some(value),
        }
    }
}

fn meaning(name: &[u8]) -> Option<Meaning> {
    let name = str::from_utf8(name).ok()?.strip_prefix("otelcol_")?;
    let suffixes = [("_spans", Signal::Traces), ("_metric_points", Signal::Metrics), ("_log_records", Signal::Logs)];
    let with_signal = suffixes.iter().find_map(|(suffix, signal)| Some((name.strip_suffix(suffix)?, Some(*signal))));
    let (stem, signal) = with_signal.unwrap_or((name, None));
    let of_metrics = |field| Some(Meaning::Component { kind: Kind::Exporter, field, signal: Some(Signal::Metrics) });
    let (kind, field) = match stem {
        "process_uptime" => return Some(Meaning::Uptime),
        "process_memory_rss" => return Some(Meaning::Memory),
        "process_cpu_seconds" => return Some(Meaning::Cpu),
        "processor_tail_sampling_global_count_traces_sampled" => return Some(Meaning::TracesDecided),
        "exporter_prometheusremotewrite_failed_translations" => return of_metrics(Field::FailedTranslations),
        "exporter_prometheusremotewrite_translated_time_series" => return of_metrics(Field::TranslatedSeries),
        "exporter_prometheusremotewrite_sent_batches" => return of_metrics(Field::Requests),
        "exporter_prometheusremotewrite_wal_writes" => return Some(Meaning::Log(LogField::Writes)),
        "exporter_prometheusremotewrite_wal_bytes_written" => return Some(Meaning::Log(LogField::WrittenBytes)),
        "exporter_prometheusremotewrite_wal_bytes_read" => return Some(Meaning::Log(LogField::ReadBytes)),
        "exporter_prometheusremotewrite_wal_send_failed_samples" => {
            return Some(Meaning::Log(LogField::RejectedSamples));
        }
        "exporter_prometheusremotewrite_wal_lag" => return Some(Meaning::Log(LogField::Lag)),
        "loadbalancer_backend_outcome" => return Some(Meaning::GatewayRequests),
        "receiver_accepted" => (Kind::Receiver, Field::Passed),
        "receiver_refused" | "receiver_failed" => (Kind::Receiver, Field::Dropped),
        "processor_incoming_items" => (Kind::Processor, Field::Incoming),
        "processor_outgoing_items" => (Kind::Processor, Field::Passed),
        "processor_refused" | "processor_memory_limiter_refused" => (Kind::Processor, Field::Refused),
        "exporter_sent" => (Kind::Exporter, Field::Passed),
        "exporter_send_failed" | "exporter_enqueue_failed" => (Kind::Exporter, Field::Dropped),
        "exporter_queue_size" => (Kind::Exporter, Field::QueueSize),
        "exporter_queue_capacity" => (Kind::Exporter, Field::QueueCapacity),
        _ => return None,
    };
    Some(Meaning::Component { kind, field, signal })
}

#[derive(Default)]
struct Builder {
    export: Export,
    /// The earliest start of any series. Series of one process start a few milliseconds apart.
    start: Option<WallTime>,
    components: Vec<ComponentSums>,
    has_invalid_count: bool,
    /// The traces that tail samplers have dropped.
    traces_dropped: u64,
    /// The traces that tail samplers have kept.
    traces_kept: u64,
    /// The most requests that the queues of one gateway have taken.
    gateway_requests: u64,
    /// The counters of write-ahead logs that do not name their exporter, as in collector 0.149.
    unnamed_log: Option<LogCounters>,
}

struct ComponentSums {
    reading: Reading,
    incoming: u64,
    refused: u64,
    has_failed_translations: bool,
    translated_series: u64,
    requests: u64,
    log: Option<LogCounters>,
}

impl Builder {
    fn add(&mut self, meaning: Meaning, point: NumberDataPoint) -> Result<(), DecodeError> {
        let value = point.as_int.map(|value| value as f64).or(point.as_double);
        let Some(value) = value.filter(|value| (0.0..MAX_COUNT as f64).contains(value)) else {
            self.has_invalid_count |= matches!(meaning, Meaning::Component { .. } | Meaning::Log(_));
            return Ok(());
        };
        let [start, at] =
            [point.start_time_unix_nano, point.time_unix_nano].map(|ns| WallTime::from_ms(ns / 1_000_000));
        if start != WallTime::ZERO {
            self.start = Some(self.start.map_or(start, |earliest| earliest.min(start)));
        }
        self.export.at = self.export.at.max(at);
        match meaning {
            Meaning::Uptime => {}
            Meaning::Memory => self.export.memory_bytes = Some(whole(value)),
            Meaning::Cpu => self.export.cpu_ms = Some(whole(value * 1000.0)),
            Meaning::TracesDecided => {
                let is_sampled = Attributes::decode(Kind::Processor, point.attributes)?.is_sampled;
                let traces = if is_sampled { &mut self.traces_kept } else { &mut self.traces_dropped };
                *traces = traces.saturating_add(whole(value));
            }
            Meaning::GatewayRequests => {
                if Attributes::decode(Kind::Exporter, point.attributes)?.is_success {
                    self.gateway_requests = self.gateway_requests.max(whole(value));
                }
            }
            Meaning::Log(field) => {
                let attributes = Attributes::decode(Kind::Exporter, point.attributes)?;
                if let Some(counters) = self.log(&attributes.id) {
                    field.set(counters, whole(value));
                }
            }
            Meaning::Component { kind, field, signal } => {
                let attributes = Attributes::decode(kind, point.attributes)?;
                if let (Some(signal), Some(id)) = (signal.or(attributes.signal), name(&attributes.id))
                    && let Some(component) = self.component(kind, signal, id)
                {
                    component.add(field, whole(value), &attributes);
                }
            }
        }
        Ok(())
    }

    fn log(&mut self, exporter: &[u8]) -> Option<&mut LogCounters> {
        if exporter.is_empty() {
            return Some(self.unnamed_log.get_or_insert_default());
        }
        let component = self.component(Kind::Exporter, Signal::Metrics, name(exporter)?)?;
        Some(component.log.get_or_insert_default())
    }

    /// Gives counters without an ID to the only remote-write exporter. A log whose counters cannot be told apart, or
    /// that exceeds the limit, gets zeros, so that it stays provisional.
    fn assign_logs(&mut self) {
        if let Some(counters) = self.unnamed_log {
            let is_remote_write = |component: &ComponentSums| is_exporter_of(&component.reading, REMOTE_WRITE_TYPES);
            let is_unique = self.components.iter().filter(|component| is_remote_write(component)).count() == 1;
            for component in self.components.iter_mut().filter(|component| is_remote_write(component)) {
                component.log = Some(if is_unique { counters } else { LogCounters::default() });
            }
        }
        for log in self.components.iter_mut().filter_map(|component| component.log.as_mut()).skip(MAX_LOGS) {
            *log = LogCounters::default();
        }
    }

    fn component(&mut self, kind: Kind, signal: Signal, id: &str) -> Option<&mut ComponentSums> {
        let is_same = |ComponentSums { reading, .. }: &ComponentSums| {
            (reading.kind, reading.signal, &*reading.id) == (kind, signal, id)
        };
        if let Some(index) = self.components.iter().position(is_same) {
            return self.components.get_mut(index);
        }
        if self.components.len() == MAX_COMPONENTS {
            let may_be_replaced =
                |other: &ComponentSums| kind != Kind::Processor && other.reading.kind == Kind::Processor;
            self.components.remove(self.components.iter().rposition(may_be_replaced)?);
        }
        let reading = Reading::new(kind, signal, id);
        self.components.push(ComponentSums {
            reading,
            incoming: 0,
            refused: 0,
            has_failed_translations: false,
            translated_series: 0,
            requests: 0,
            log: None,
        });
        self.components.last_mut()
    }

    fn finish(mut self) -> Option<Export> {
        self.assign_logs();
        let mut readings: Vec<_> = self.components.into_iter().map(ComponentSums::finish).collect();
        if self.gateway_requests > 0 {
            assign_gateway_requests(&mut readings, self.gateway_requests);
        }
        let decided = self.traces_dropped as f64 + self.traces_kept as f64;
        if decided > 0.0 && readings.len() < MAX_COMPONENTS {
            // Tail samplers count traces, so their shares are applied to the spans that no other processor has dropped.
            let spans =
                readings.iter().filter(|reading| reading.signal == Signal::Traces).map(|reading| match reading.kind {
                    Kind::Receiver => reading.passed as f64,
                    Kind::Processor => -(reading.dropped as f64),
                    Kind::Exporter => 0.0,
                });
            let per_trace = spans.sum::<f64>() / decided;
            let dropped = whole(self.traces_dropped as f64 * per_trace);
            let passed = whole(self.traces_kept as f64 * per_trace);
            readings.push(Reading { passed, dropped, ..Reading::new(Kind::Processor, Signal::Traces, TAIL_SAMPLER) });
        }
        if self.has_invalid_count {
            return None;
        }
        Some(Export { start: self.start?, readings, ..self.export })
    }
}

/// Divides the requests of a gateway among the load-balancing exporters and their signals, which its counter does not
/// name.
fn assign_gateway_requests(readings: &mut [Reading], requests: u64) {
    let queues = readings.iter().filter(|reading| is_exporter_of(reading, LOAD_BALANCING_TYPES) && reading.passed > 0);
    let requests = requests / queues.count().max(1) as u64;
    for reading in readings.iter_mut().filter(|reading| is_exporter_of(reading, LOAD_BALANCING_TYPES)) {
        reading.buffer = Some(Box::new(Buffer::GatewayQueues { requests }));
    }
}

fn is_exporter_of(reading: &Reading, types: [&str; 2]) -> bool {
    reading.kind == Kind::Exporter && reading.id.split('/').next().is_some_and(|name| types.contains(&name))
}

impl ComponentSums {
    fn finish(self) -> Reading {
        let mut reading = self.reading;
        if reading.kind == Kind::Processor {
            reading.dropped = self.incoming.saturating_sub(reading.passed + self.refused);
        } else if self.has_failed_translations {
            let discarded = reading.passed.saturating_sub(self.translated_series);
            reading.passed -= discarded;
            reading.dropped += discarded;
        }
        if let Some(log) = self.log {
            // A point can make several samples, so this is an upper bound.
            let rejected = log.rejected_samples.min(reading.passed);
            reading.passed -= rejected;
            reading.dropped += rejected;
            reading.buffer = Some(Box::new(Buffer::WriteAheadLog(LogCounters { requests: self.requests, ..log })));
        }
        reading
    }

    /// Adds one series. A component has several if it has several transports or addresses.
    fn add(&mut self, field: Field, value: u64, attributes: &Attributes) {
        let count = |sum: &mut u64| *sum = (*sum + value).min(MAX_COUNT);
        let gauge = |sum: &mut u32| *sum = sum.saturating_add(u32::try_from(value).unwrap_or(u32::MAX));
        match field {
            Field::Passed => count(&mut self.reading.passed),
            Field::Dropped => count(&mut self.reading.dropped),
            Field::Incoming => count(&mut self.incoming),
            Field::Refused => count(&mut self.refused),
            Field::FailedTranslations => self.has_failed_translations |= value > 0,
            Field::TranslatedSeries => count(&mut self.translated_series),
            Field::Requests => count(&mut self.requests),
            Field::QueueSize => gauge(&mut self.reading.queue_size),
            Field::QueueCapacity => gauge(&mut self.reading.queue_capacity),
        }
        if self.reading.kind == Kind::Exporter && self.reading.destination.is_none() {
            self.reading.destination = attributes.destination();
        }
    }
}

#[derive(Default)]
struct Attributes {
    id: Bytes,
    signal: Option<Signal>,
    host: Bytes,
    port: Option<u16>,
    is_sampled: bool,
    is_success: bool,
}

impl Attributes {
    fn decode(kind: Kind, encoded: Vec<Bytes>) -> Result<Self, DecodeError> {
        let mut attributes = Self::default();
        for attribute in encoded {
            let KeyValue { key, value } = KeyValue::decode(attribute)?;
            let value = value.unwrap_or_default();
            match (&*key, kind) {
                (b"receiver", Kind::Receiver) | (b"processor", Kind::Processor) | (b"exporter", Kind::Exporter) => {
                    attributes.id = value.string_value;
                }
                (b"otel.signal" | b"data_type", _) => {
                    attributes.signal = name(&value.string_value).and_then(Signal::named);
                }
                (b"sampled", _) => attributes.is_sampled = &*value.string_value == b"true",
                (b"success", _) => attributes.is_success = value.bool_value,
                (b"server.address", _) => attributes.host = value.string_value,
                (b"server.port", _) => attributes.port = value.int_value.and_then(|port| port.try_into().ok()),
                _ => {}
            }
        }
        Ok(attributes)
    }

    fn destination(&self) -> Option<Arc<str>> {
        let is_host = |host: &&str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte));
        let host = name(&self.host).filter(is_host)?.to_ascii_lowercase();
        Some(Arc::from(match self.port {
            Some(port) if host.contains(':') => format!("[{host}]:{port}"),
            Some(port) => format!("{host}:{port}"),
            None => host,
        }))
    }
}

/// Returns the text if it can be shown as a name.
fn name(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok().filter(|text| (1..=MAX_NAME_BYTES).contains(&text.len()))?;
    (!text.contains(|c: char| c.is_control() || c.is_whitespace())).then_some(text)
}
