//! The own metrics of a collector, with the names and attributes of version 0.164.

use std::collections::BTreeMap;
use std::f64::consts::TAU;

use ampora_time::WallTime;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Metric, NumberDataPoint, ScopeMetrics, Sum, metric, number_data_point,
};

use super::otlp::{collector_scope, key_value, scope_metrics, unix_nano};
use super::pipelines::{Exporter, Fault, Pipelines, SIGNALS, kind};
use crate::plan::OwnMetrics;

/// The word that metric names use for the items of each signal, in the order of `SIGNALS`.
const ITEMS: [&str; 3] = ["spans", "metric_points", "log_records"];

/// An exporter's queue holds this many requests, and gets [`REQUESTS_PER_SECOND`].
const QUEUE_CAPACITY: f64 = 1000.0;
const REQUESTS_PER_SECOND: f64 = 5.0;

/// The periods, in seconds, of the two sine waves by which the simulated traffic varies.
const WAVE_SECONDS: [f64; 2] = [230.0, 610.0];

/// The description of every metric. Its length gives an export the size of a real one.
const DESCRIPTION: &str =
    "A figure that a simulated collector reports about its own work, as a real collector would do. [Alpha]";

/// The metrics of one process at one instant.
pub(super) struct Metrics {
    pub(super) settings: OwnMetrics,
    pub(super) started: WallTime,
    pub(super) now: WallTime,
}

/// The points of the metrics of one scope, by the name without `otelcol_`.
#[derive(Default)]
struct Scope(BTreeMap<String, Vec<NumberDataPoint>>);

impl Metrics {
    /// Returns all metrics. As in a real collector, a counter appears with its first use.
    pub(super) fn scopes(&self, pipelines: &Pipelines) -> Vec<ScopeMetrics> {
        let [mut receivers, mut processors, mut exporters] = [(); 3].map(|()| Scope::default());
        for ((signal, id), share) in &pipelines.receivers {
            let accepted = self.items(*signal, *share, self.seconds());
            let attributes = [key_value("receiver", id), key_value("transport", "grpc")];
            for (name, items) in [("accepted", accepted), ("refused", 0.0), ("failed", 0.0)] {
                if accepted > 0.0 {
                    receivers.add(format!("receiver_{name}_{}", ITEMS[*signal]), self.point(items, &attributes));
                }
            }
        }
        for ((signal, id), (incoming, outgoing)) in &pipelines.processors {
            let [incoming, outgoing] = [incoming, outgoing].map(|share| self.items(*signal, *share, self.seconds()));
            let attributes = [key_value("processor", id), key_value("otel.signal", SIGNALS[*signal])];
            if incoming > 0.0 {
                processors.add("processor_incoming_items", self.point(incoming, &attributes));
                processors.add("processor_outgoing_items", self.point(outgoing, &attributes));
                if kind(id) == "memory_limiter" {
                    let name = format!("processor_memory_limiter_accepted_{}", ITEMS[*signal]);
                    processors.add(name, self.point(incoming, &attributes[..1]));
                }
            }
        }
        for ((signal, id), exporter) in &pipelines.exporters {
            self.add_exporter(&mut exporters, *signal, id, exporter);
        }
        vec![
            receivers.finish("receiver/receiverhelper"),
            processors.finish("processor/processorhelper"),
            exporters.finish("exporter/exporterhelper"),
            self.process().finish("service"),
        ]
    }

    fn add_exporter(&self, scope: &mut Scope, signal: usize, id: &str, exporter: &Exporter) {
        let items = self.items(signal, exporter.share, self.seconds());
        let mut attributes = vec![key_value("exporter", id)];
        let (name, count, queued) = match exporter.fault {
            None => ("sent", items, 0.0),
            Some(Fault::Rejected) => ("send_failed", items, 0.0),
            Some(Fault::UnknownHost) => {
                let queued = (self.seconds() * REQUESTS_PER_SECOND).min(QUEUE_CAPACITY).min(items);
                let full_seconds = (self.seconds() - QUEUE_CAPACITY / REQUESTS_PER_SECOND).max(0.0);
                ("enqueue_failed", self.items(signal, exporter.share, full_seconds), queued)
            }
        };
        // Only OTLP exporters name their server, and only once they have tried to reach it.
        if let Some((host, port)) = &exporter.server
            && kind(id).starts_with("otlp")
            && exporter.fault != Some(Fault::UnknownHost)
        {
            let port = AnyValue { value: Some(any_value::Value::IntValue(i64::from(*port))) };
            attributes.push(key_value("server.address", host));
            attributes.push(KeyValue { key: "server.port".to_owned(), value: Some(port), ..KeyValue::default() });
        }
        if count > 0.0 {
            scope.add(format!("exporter_{name}_{}", ITEMS[signal]), self.point(count, &attributes));
        }
        let attributes = [key_value("exporter", id), key_value("data_type", SIGNALS[signal])];
        for (name, requests) in
            [("queue_size", queued), ("queue_capacity", QUEUE_CAPACITY), ("in_flight_requests", 0.0)]
        {
            scope.add(format!("exporter_{name}"), self.point(requests, &attributes));
        }
    }

    /// Returns the process metrics. Memory and CPU use grow with the traffic.
    fn process(&self) -> Scope {
        let traffic: f64 = self.settings.items_per_second.into_iter().map(f64::from).sum();
        let bytes = 90e6 + traffic * 20e3;
        let cores = 0.005 + traffic * 25e-6;
        let mut scope = Scope::default();
        for (name, seconds) in [("uptime", self.seconds()), ("cpu_seconds", self.seconds() * cores)] {
            let value = Some(number_data_point::Value::AsDouble(seconds));
            let point = NumberDataPoint { value, ..self.point(0.0, &[]) };
            scope.add(format!("process_{name}"), point);
        }
        for (name, bytes) in [
            ("memory_rss", bytes),
            ("runtime_heap_alloc_bytes", bytes * 0.4),
            ("runtime_total_alloc_bytes", bytes * self.seconds() * 0.02),
            ("runtime_total_sys_memory_bytes", bytes * 0.7),
        ] {
            scope.add(format!("process_{name}"), self.point(bytes, &[]));
        }
        scope
    }

    pub(super) fn seconds(&self) -> f64 {
        self.now.ms_since(self.started) as f64 / 1000.0
    }

    /// Returns the number of items of a signal that arrived in the last `seconds`, multiplied by `share`.
    pub(super) fn items(&self, signal: usize, share: f64, seconds: f64) -> f64 {
        let now = self.now.as_ms() as f64 / 1000.0;
        let wave_integral = |period: f64| {
            let sine = |time: f64| (TAU * time / period + signal as f64).sin();
            (sine(now) - sine(now - seconds)) * period / TAU
        };
        let surplus_seconds = self.settings.swing * WAVE_SECONDS.map(wave_integral).iter().sum::<f64>() / 2.0;
        (f64::from(self.settings.items_per_second[signal]) * share * (seconds + surplus_seconds)).round()
    }

    #[expect(clippy::cast_possible_truncation, reason = "collectors count whole items and bytes")]
    fn point(&self, value: f64, attributes: &[KeyValue]) -> NumberDataPoint {
        NumberDataPoint {
            start_time_unix_nano: unix_nano(self.started),
            time_unix_nano: unix_nano(self.now),
            value: Some(number_data_point::Value::AsInt(value as i64)),
            attributes: attributes.to_vec(),
            ..NumberDataPoint::default()
        }
    }
}

impl Scope {
    fn add(&mut self, name: impl Into<String>, point: NumberDataPoint) {
        self.0.entry(name.into()).or_default().push(point);
    }

    fn finish(self, package: &str) -> ScopeMetrics {
        let metrics = self.0.into_iter().map(|(name, data_points)| {
            let is_gauge = ["_queue_", "_in_flight_", "_rss", "_heap_", "_sys_"].iter().any(|part| name.contains(part));
            let data = if is_gauge {
                metric::Data::Gauge(Gauge { data_points })
            } else {
                let aggregation_temporality = AggregationTemporality::Cumulative.into();
                metric::Data::Sum(Sum { data_points, aggregation_temporality, is_monotonic: true })
            };
            Metric {
                name: format!("otelcol_{name}"),
                description: DESCRIPTION.to_owned(),
                unit: "{item}".to_owned(),
                data: Some(data),
                ..Metric::default()
            }
        });
        scope_metrics(collector_scope(package), metrics.collect())
    }
}
