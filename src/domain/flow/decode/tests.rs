//! Tests of decoding, with requests of real collectors and with bad ones.

use bytes::Bytes;
use prost::Message;

use super::{otlp::*, *};
use crate::{
    Buffer, Export, Kind, LogCounters, MAX_COMPONENTS, MAX_NAME_BYTES, Reading, Signal,
    testing::{self, encoded_bytes, reading, real},
};

fn bytes(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

fn request(items: Vec<Bytes>) -> Bytes {
    request_of_scopes(&[Parent { children: items, ..Parent::default() }])
}

fn request_of_scopes(scopes: &[Parent]) -> Bytes {
    let resource = Parent { children: scopes.iter().map(bytes).collect(), ..Parent::default() };
    bytes(&Request { resources: vec![bytes(&resource)] })
}

fn text(text: &str) -> AnyValue {
    AnyValue { string_value: Bytes::copy_from_slice(text.as_bytes()), ..AnyValue::default() }
}

fn attribute(key: &'static str, value: AnyValue) -> Bytes {
    bytes(&KeyValue { key: key.into(), value: Some(value) })
}

fn sum(name: &str, value: f64, attributes: &[(&'static str, &str)]) -> Bytes {
    sum_of_encoded(name, value, attributes.iter().map(|(key, value)| attribute(key, text(value))).collect())
}

fn sum_of_encoded(name: &str, value: f64, attributes: Vec<Bytes>) -> Bytes {
    let point = NumberDataPoint {
        start_time_unix_nano: 1_000_000,
        time_unix_nano: 2_000_000,
        as_double: Some(value),
        as_int: None,
        attributes,
    };
    let points = Points { data_points: vec![bytes(&point)], aggregation_temporality: 2 };
    bytes(&Metric { name: format!("otelcol_{name}").into(), gauge: None, sum: Some(bytes(&points)) })
}

fn readings(metrics: Vec<Bytes>) -> Vec<Reading> {
    decode_metrics(request(metrics)).unwrap().map(|sample| sample.readings).unwrap_or_default()
}

fn of(sample: &Export, kind: Kind) -> Vec<(&str, u64, u64)> {
    let readings = sample.readings.iter().filter(|reading| reading.kind == kind);
    readings.map(|reading| (&*reading.id, reading.passed, reading.dropped)).collect()
}

#[test]
fn a_collector_with_three_pipelines_becomes_a_small_sample() {
    let sample = real("three-pipelines");
    assert_eq!(of(&sample, Kind::Receiver), [("otlp", 600, 0); 3]);
    assert_eq!(of(&sample, Kind::Processor), [("memory_limiter", 600, 0); 3]);
    assert_eq!(of(&sample, Kind::Exporter), [("otlp_http/out", 600, 0); 3]);
    let exporter = sample.readings.last().unwrap();
    assert_eq!((exporter.destination.as_deref(), exporter.queue_capacity), (Some("127.0.0.1:6668"), 1000));
    assert_eq!((sample.at.ms_since(sample.start), sample.memory_bytes), (120_004, Some(52_711_424)));
    assert_eq!(sample.cpu_ms, Some(830));
    assert!(encoded_bytes(&sample) < 300);
}

#[test]
fn version_0_149_is_understood() {
    let sample = real("v149");
    assert_eq!(of(&sample, Kind::Receiver), [("otlp", 440, 0); 3]);
    assert_eq!(of(&sample, Kind::Exporter), [("debug", 440, 0); 3]);
    assert_eq!(sample.at.ms_since(sample.start), 60_064);
}

#[test]
fn the_losses_of_real_collectors_are_read() {
    assert_eq!(of(&real("filter-drops-all-2"), Kind::Processor), [("filter/all", 0, 2380)]);
    assert_eq!(of(&real("exporter-down-last"), Kind::Exporter), [("otlp_http/out", 0, 7620)]);
    assert_eq!(real("exporter-down-2").readings[0].queue_size, 237);
    assert_eq!(of(&real("nothing-arrives"), Kind::Receiver), []);
    assert_eq!(real("exporter-down-1").start, real("exporter-down-last").start);
}

#[test]
fn the_series_of_a_component_add_up_and_refused_items_are_not_filtered() {
    let limiter = [("processor", "memory_limiter"), ("otel.signal", "logs")];
    let found = readings(vec![
        sum("receiver_accepted_log_records", 1.0, &[("receiver", "otlp"), ("transport", "grpc")]),
        sum("receiver_accepted_log_records", 2.0, &[("receiver", "otlp"), ("transport", "http")]),
        sum("receiver_refused_log_records", 7.0, &[("receiver", "otlp")]),
        sum("processor_incoming_items", 10.0, &limiter),
        sum("processor_outgoing_items", 3.0, &limiter),
        sum("processor_memory_limiter_refused_log_records", 7.0, &limiter[..1]),
    ]);
    assert_eq!(found, [reading(Kind::Receiver, "otlp", 3, 7), reading(Kind::Processor, "memory_limiter", 3, 0)]);
}

#[test]
fn a_tail_samplers_share_of_traces_is_applied_to_the_spans_that_reach_it() {
    let decided =
        |traces, sampled| sum("processor_tail_sampling_global_count_traces_sampled", traces, &[("sampled", sampled)]);
    let filter = [("processor", "filter"), ("otel.signal", "traces")];
    let found = readings(vec![
        sum("receiver_accepted_spans", 1500.0, &[("receiver", "otlp")]),
        sum("processor_incoming_items", 1500.0, &filter),
        sum("processor_outgoing_items", 1000.0, &filter),
        decided(10.0, "true"),
        decided(90.0, "false"),
    ]);
    assert_eq!(found[2], Reading { signal: Signal::Traces, ..reading(Kind::Processor, "tail_sampling", 100, 900) });
}

#[test]
fn points_that_remote_write_cannot_translate_have_failed() {
    let count = |name, value| sum(&format!("exporter_{name}"), value, &[("exporter", "out")]);
    let (sent, series) =
        (count("sent_metric_points", 100.0), count("prometheusremotewrite_translated_time_series", 30.0));
    for (failures, expected) in [(0.0, (100, 0)), (2.0, (30, 70))] {
        let found =
            readings(vec![sent.clone(), series.clone(), count("prometheusremotewrite_failed_translations", failures)]);
        assert_eq!((found[0].passed, found[0].dropped), expected);
    }
}

#[test]
fn the_counters_of_a_log_go_to_their_exporter_or_to_the_only_one_and_rejected_samples_have_failed() {
    let named = [("exporter", "prometheusremotewrite/a")];
    let other = sum("exporter_sent_metric_points", 1.0, &[("exporter", "prometheus_remote_write")]);
    let export = |attributes: &[(&'static str, &str)]| {
        let counters =
            [("writes", 1.0), ("bytes_written", 2.0), ("bytes_read", 3.0), ("send_failed_samples", 5.0), ("lag", 6.0)];
        let of_log =
            |(name, value): (&str, f64)| sum(&format!("exporter_prometheusremotewrite_wal_{name}"), value, attributes);
        let mut metrics = vec![
            sum("exporter_sent_metric_points", 100.0, &named),
            sum("exporter_prometheusremotewrite_sent_batches", 4.0, &named),
        ];
        metrics.extend(counters.map(of_log));
        metrics
    };
    let expected =
        LogCounters { writes: 1, written_bytes: 2, read_bytes: 3, requests: 4, rejected_samples: 5, lag: Some(6) };
    for metrics in [[export(&named), vec![other.clone()]].concat(), export(&[])] {
        let found = readings(metrics);
        assert_eq!((found[0].passed, found[0].dropped), (95, 5));
        assert_eq!(found[0].buffer.as_deref(), Some(&Buffer::WriteAheadLog(expected)));
        assert!(found[1..].iter().all(|reading| reading.buffer.is_none()));
    }
    let ambiguous = readings([export(&[]), vec![other]].concat());
    assert_eq!(ambiguous[1].buffer.as_deref(), Some(&Buffer::WriteAheadLog(LogCounters::default())));
}

#[test]
fn the_accepted_requests_of_the_busiest_gateway_are_divided_among_the_signals() {
    let outcome = |requests, bool_value| {
        let success = attribute("success", AnyValue { bool_value, ..AnyValue::default() });
        sum_of_encoded("loadbalancer_backend_outcome", requests, vec![success])
    };
    let found = readings(vec![
        sum("exporter_sent_spans", 1.0, &[("exporter", "load_balancing")]),
        sum("exporter_sent_log_records", 1.0, &[("exporter", "load_balancing")]),
        sum("exporter_sent_log_records", 1.0, &[("exporter", "otlp")]),
        outcome(600.0, true),
        outcome(100.0, true),
        outcome(5_000.0, false),
    ]);
    let queues = Buffer::GatewayQueues { requests: 300 };
    let buffers: Vec<_> = found.iter().map(|reading| reading.buffer.as_deref().copied()).collect();
    assert_eq!(buffers, [Some(queues), Some(queues), None]);
}

#[test]
fn a_bad_count_voids_the_export_and_bad_names_and_unknown_metrics_are_ignored() {
    let sent = |value, id: &str| sum("exporter_sent_spans", value, &[("exporter", id)]);
    for value in [f64::NAN, f64::INFINITY, -1.0, 1e300] {
        assert_eq!(decode_metrics(request(vec![sent(1.0, "other"), sent(value, "out")])), Ok(None));
        assert_eq!(readings(vec![sent(1.0, "out"), sum("process_memory_rss", value, &[])]).len(), 1);
    }
    let names = ["", "two\nlines", &"x".repeat(MAX_NAME_BYTES + 1)].map(|id| sent(1.0, id));
    assert_eq!(readings(names.into()), []);
    assert_eq!(decode_metrics(request(vec![sum("other_spans", 1.0, &[])])), Ok(None));
    let odd_host = sum("exporter_sent_spans", 1.0, &[("exporter", "out"), ("server.address", "me:secret@host")]);
    assert_eq!(readings(vec![odd_host])[0].destination, None);
}

#[test]
fn beyond_the_limit_processors_give_way() {
    let processor =
        |n| sum("processor_outgoing_items", 1.0, &[("processor", &format!("p{n}")), ("otel.signal", "logs")]);
    let exporter = sum("exporter_sent_spans", 1.0, &[("exporter", "out")]);
    let found = readings((0..2 * MAX_COMPONENTS).map(processor).chain([exporter]).collect());
    assert_eq!(found.len(), MAX_COMPONENTS);
    assert_eq!(found.last().map(|last| (last.kind, last.signal)), Some((Kind::Exporter, Signal::Traces)));
}

#[test]
fn large_and_damaged_requests_are_refused_without_a_panic() {
    assert_eq!(decode_metrics(vec![0; MAX_REQUEST_BYTES + 1].into()), Err(DecodeError::TooLarge));
    let whole = testing::request("healthy-1");
    assert_eq!(decode_metrics(whole.slice(..1000)), Err(DecodeError::Malformed));
    let damaged = (0..whole.len()).step_by(5).map(|at| {
        let mut bytes = whole.to_vec();
        bytes[at] ^= 0xff;
        decode_metrics(bytes.into())
    });
    assert!(damaged.filter(Result::is_err).count() > 10);
}

#[test]
fn log_lines_have_their_reason_and_are_bounded() {
    let record = |severity_number, body: &str, attributes| {
        let body = Some(text(body));
        bytes(&LogRecord { time_unix_nano: 0, observed_time_unix_nano: 5_000_000, severity_number, body, attributes })
    };
    let attributes = vec![attribute("code.line", text("7")), attribute("exception.message", text("401 Unauthorized"))];
    let mut records = vec![record(17, "Exporting\u{1b} failed", attributes), record(13, &"é".repeat(5000), vec![])];
    records.resize(MAX_LINES + 1, record(9, "Ready", vec![]));
    let mut lines = decode_logs(request(records)).unwrap();
    assert_eq!(lines[1].text.len(), 10_000, "a cut would hide a secret from redaction");
    lines.iter_mut().for_each(LogLine::shorten);
    assert_eq!((lines[0].at.as_ms(), &*lines[0].text), (5, "Exporting failed: 401 Unauthorized"));
    assert!(lines[1].text.len() <= MAX_LINE_BYTES && lines[1].text.ends_with("é…"));
    assert_eq!([0, 1, 2].map(|n| lines[n].level), [Level::Error, Level::Warn, Level::Info]);
    assert_eq!(lines.len(), MAX_LINES);
}

#[test]
fn log_lines_name_their_component_and_are_in_the_order_of_time() {
    let scope = |attributes, ms: u64, body: &str| Parent {
        origin: bytes(&InstrumentationScope { attributes }),
        children: vec![bytes(&LogRecord {
            time_unix_nano: ms * 1_000_000,
            body: Some(text(body)),
            ..LogRecord::default()
        })],
    };
    let exporter = vec![attribute("otelcol.signal", text("logs")), attribute("otelcol.component.id", text("otlp/2"))];
    let lines = decode_logs(request_of_scopes(&[scope(vec![], 2, "Ready"), scope(exporter, 1, "Starting")])).unwrap();
    assert_eq!(lines.iter().map(|line| &*line.text).collect::<Vec<_>>(), ["[otlp/2] Starting", "Ready"]);
}
