//! One process of a simulated collector. Its reports are functions of its start and of the current time.

use ampora_time::WallTime;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::logs::v1::{LogRecord, SeverityNumber};

use super::Launch;
use super::metrics::Metrics;
use super::otlp::{self, key_value};
use super::pipelines::{Fault, SIGNALS};
use crate::plan::OwnMetrics;

#[derive(Debug)]
pub(super) struct Process<'a> {
    launch: &'a Launch,
    settings: OwnMetrics,
    started: WallTime,
}

impl<'a> Process<'a> {
    pub(super) fn new(launch: &'a Launch, settings: OwnMetrics, started: WallTime) -> Self {
        Self { launch, settings, started }
    }

    /// Encodes the export of own metrics at `now`.
    pub(super) fn metrics(&self, now: WallTime) -> Vec<u8> {
        let metrics = Metrics { settings: self.settings, started: self.started, now };
        otlp::encode_metrics(self.resource(), metrics.scopes(&self.launch.pipelines))
    }

    /// Encodes the lines that a collector logs when it starts.
    pub(super) fn startup_log(&self) -> Vec<u8> {
        let texts = [
            "Starting otelcol...",
            "Starting extensions...",
            "Everything is ready. Begin running and processing data.",
        ];
        self.log(texts.map(|text| line(self.started, SeverityNumber::Info, text, Vec::new())).into())
    }

    /// Encodes one line for each exporter that loses data. Returns `None` if none does.
    pub(super) fn failure_log(&self, now: WallTime) -> Option<Vec<u8>> {
        let lines = self.launch.pipelines.exporters.iter().filter_map(|((signal, id), exporter)| {
            let host = exporter.server.as_ref().map_or("", |(host, _)| host);
            let fault = exporter.fault?;
            if self.settings.items_per_second[*signal] == 0 {
                return None;
            }
            let (severity, text, error) = match fault {
                Fault::UnknownHost => (
                    SeverityNumber::Info,
                    "Exporting failed. Will retry the request after interval.",
                    format!("dial tcp: lookup {host}: no such host"),
                ),
                Fault::Rejected => (
                    SeverityNumber::Error,
                    "Exporting failed. Dropping data.",
                    "not retryable error: the backend responded with HTTP Status Code 401".to_owned(),
                ),
            };
            let attributes = [("otelcol.component.id", &**id), ("otelcol.signal", SIGNALS[*signal]), ("error", &error)];
            Some(line(now, severity, text, attributes.map(|(key, value)| key_value(key, value)).into()))
        });
        let lines: Vec<_> = lines.collect();
        (!lines.is_empty()).then(|| self.log(lines))
    }

    fn log(&self, lines: Vec<LogRecord>) -> Vec<u8> {
        otlp::encode_logs(self.resource(), otlp::collector_scope("service"), lines)
    }

    fn resource(&self) -> Vec<KeyValue> {
        let attributes = [
            ("host.arch", "amd64"),
            ("os.description", "Debian 12.11"),
            ("os.type", "linux"),
            ("service.instance.id", &self.launch.uid.to_string()),
            ("service.name", "otelcol"),
        ];
        attributes.map(|(key, value)| key_value(key, value)).into()
    }
}

fn line(at: WallTime, severity: SeverityNumber, text: &str, attributes: Vec<KeyValue>) -> LogRecord {
    LogRecord {
        time_unix_nano: otlp::unix_nano(at),
        severity_number: severity.into(),
        body: Some(otlp::string_value(text)),
        attributes,
        ..LogRecord::default()
    }
}
