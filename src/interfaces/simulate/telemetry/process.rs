//! One process of a simulated collector. Its reports are functions of its start and of the current time.

use ampora_proto::wire::KeyValue;
use ampora_time::WallTime;

use super::Launch;
use super::metrics::Metrics;
use super::otlp::{self, LogRecord, SEVERITY_ERROR, SEVERITY_INFO, ScopeItems};
use super::pipelines::{Fault, SIGNALS};
use crate::message::key_value;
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
        otlp::encode_request(self.resource(), metrics.scopes(&self.launch.pipelines))
    }

    /// Encodes the lines that a collector logs when it starts.
    pub(super) fn startup_log(&self) -> Vec<u8> {
        let texts = [
            "Starting otelcol...",
            "Starting extensions...",
            "Everything is ready. Begin running and processing data.",
        ];
        self.log(texts.map(|text| line(self.started, SEVERITY_INFO, text, Vec::new())).into())
    }

    /// Encodes one line for each exporter that loses data. Returns `None` if none does.
    pub(super) fn failure_log(&self, now: WallTime) -> Option<Vec<u8>> {
        let lines = self.launch.pipelines.exporters.iter().filter_map(|((signal, id), exporter)| {
            let host = exporter.server.as_ref().map_or("", |(host, _)| host);
            let (severity, text, error) =
                match exporter.fault.filter(|_| self.settings.items_per_second[*signal] > 0)? {
                    Fault::UnknownHost => (
                        SEVERITY_INFO,
                        "Exporting failed. Will retry the request after interval.",
                        format!("dial tcp: lookup {host}: no such host"),
                    ),
                    Fault::Rejected => (
                        SEVERITY_ERROR,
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
        otlp::encode_request(self.resource(), vec![ScopeItems::new("service", lines)])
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

fn line(at: WallTime, severity_number: i32, text: &str, attributes: Vec<KeyValue>) -> LogRecord {
    let (time_unix_nano, body) = (otlp::unix_nano(at), key_value("", text).value);
    LogRecord { time_unix_nano, severity_number, body, attributes, ..LogRecord::default() }
}
