//! Describes the configurations, and writes them as YAML.

use std::collections::BTreeMap;

use ampora_collector::destinations::outlets;
use ampora_collector::topology::Topology;
use ampora_flow::Signal;
use ampora_proto::config::{File, Files};

/// A kind of pipeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pipeline {
    /// Logs come and go by OTLP.
    #[default]
    Otlp,
    /// A Prometheus target is scraped.
    Scraping,
    /// A log file is read and parsed.
    LogFiles,
    /// Two opposite filters divide logs between two exporters.
    Split,
    /// A tail sampler keeps a tenth of the traces.
    TailSampling,
    /// A connector makes metrics of spans.
    SpanMetrics,
    /// Traces go to gateways through `load_balancing`, which does not confirm deliveries.
    LoadBalancing,
    /// Scraped metrics go to Prometheus by remote write.
    RemoteWrite,
    /// The same with a write-ahead log.
    RemoteWriteWithLog,
    /// Logs go to Kafka. The collector is unhealthy without a broker.
    Kafka,
    /// Like `Otlp`, with a second receiver for an audit log that only some hosts write.
    WithAuditLog,
}

impl Pipeline {
    /// The kinds whose simulated counters are compared with those of real collectors.
    pub const ALL: [Self; 10] = [
        Self::Otlp,
        Self::Scraping,
        Self::LogFiles,
        Self::Split,
        Self::TailSampling,
        Self::SpanMetrics,
        Self::LoadBalancing,
        Self::RemoteWrite,
        Self::RemoteWriteWithLog,
        Self::Kafka,
    ];

    /// Returns the signal that its first receiver takes.
    pub fn signal(self) -> Signal {
        match self {
            Self::Otlp | Self::LogFiles | Self::Split | Self::Kafka | Self::WithAuditLog => Signal::Logs,
            Self::Scraping | Self::RemoteWrite | Self::RemoteWriteWithLog => Signal::Metrics,
            Self::TailSampling | Self::SpanMetrics | Self::LoadBalancing => Signal::Traces,
        }
    }

    /// Returns `true` if its exporter counts items as sent, and no other counter shows in time what becomes of them.
    pub fn is_unconfirmed(self) -> bool {
        self == Self::LoadBalancing
    }
}

/// An edit of a pipeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edit {
    /// The pipeline is as it was.
    #[default]
    Nothing,
    /// The receiver gets another name.
    Rename,
    /// An OTLP receiver accepts larger requests.
    LargerRequests,
    /// A further pipeline keeps a tenth of a source that has ten times the traffic.
    NewSource,
    /// A filter keeps a tenth of the items.
    Filter,
    /// Another exporter takes the place of the first.
    OtherBackend,
    /// The exporter's port is closed.
    DeadPort,
    /// The backend refuses the exporter's requests.
    Rejected,
    /// A filter drops all items.
    DropAll,
    /// The source dries up: a moved port, a wrong path, a parser that drops most lines, or a connector without input.
    DrySource,
    /// The memory limiter refuses all items.
    Refusing,
}

/// A pipeline with an edit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Config {
    /// The pipeline.
    pub pipeline: Pipeline,
    /// The edit.
    pub edit: Edit,
}

/// One pipeline in the collector's sense.
pub(crate) struct Line {
    pub(crate) signal: Signal,
    pub(crate) source: Source,
    pub(crate) steps: Vec<Step>,
    pub(crate) exporter: Exporter,
}

#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) id: &'static str,
    settings: String,
    /// The percentage of the agent's traffic that it accepts.
    pub(crate) percent: u64,
    /// The items that it makes up each second: the series about a scrape, or those of a connector.
    pub(crate) own_items: u64,
}

pub(crate) struct Step {
    pub(crate) id: &'static str,
    settings: String,
    pub(crate) kept_percent: u64,
}

pub(crate) struct Exporter {
    pub(crate) id: &'static str,
    settings: String,
}

/// The ID of the connector, which is the exporter of one line and the source of the next.
pub(crate) const CONNECTOR: &str = "span_metrics";

pub(crate) const AUDIT_RECEIVER: &str = "file_log/audit";

fn filter(id: &'static str, signal: Signal, dropped_digits: &str, kept_percent: u64) -> Step {
    let item = match signal {
        Signal::Traces => "span",
        Signal::Metrics => "datapoint",
        Signal::Logs => "log_record",
    };
    let condition = if kept_percent == 0 {
        "true".to_owned()
    } else {
        format!(r#"IsMatch(attributes["digit"], "[{dropped_digits}]")"#)
    };
    Step { id, settings: format!("{{{signal}: {{{item}: ['{condition}']}}}}"), kept_percent }
}

fn otlp_exporter(id: &'static str, address: &str, tenant: &str) -> Exporter {
    Exporter {
        id,
        settings: format!(
            "{{endpoint: 'http://{address}', encoding: json, compression: none, headers: {{x-tenant: {tenant}}}}}"
        ),
    }
}

impl Config {
    /// Returns whether a real edit of this kind exists for the pipeline.
    pub fn exists(self) -> bool {
        self.edit != Edit::Rejected || !matches!(self.pipeline, Pipeline::Kafka | Pipeline::LoadBalancing)
    }

    fn source(self) -> Source {
        let (is_dry, is_renamed) = (self.edit == Edit::DrySource, self.edit == Edit::Rename);
        let (ids, settings, percent, own_items) = match self.pipeline.signal() {
            Signal::Metrics => {
                let job = format!(
                    "job_name: app, scrape_interval: 1s, metrics_path: /{}",
                    if is_dry { "moved" } else { "metrics" }
                );
                let settings = format!(
                    "{{config: {{scrape_configs: [{{{job}, static_configs: [{{targets: ['${{env:BACKEND}}']}}]}}]}}}}"
                );
                (["prometheus", "prometheus/app"], settings, if is_dry { 0 } else { 100 }, 5)
            }
            _ if self.pipeline == Pipeline::LogFiles => {
                let fault = if is_dry { r#", {type: filter, expr: 'attributes.digit != "0"'}"# } else { "" };
                let settings = format!("{{include: ['${{env:LOG_FILE}}'], operators: [{{type: json_parser}}{fault}]}}");
                (["file_log", "file_log/app"], settings, if is_dry { 10 } else { 100 }, 0)
            }
            Signal::Traces | Signal::Logs => {
                let is_moved = is_dry && !matches!(self.pipeline, Pipeline::SpanMetrics | Pipeline::WithAuditLog);
                let host = if is_moved { "127.0.0.2" } else { "127.0.0.1" };
                let limit = if self.edit == Edit::LargerRequests { ", max_request_body_size: 67108864" } else { "" };
                let settings = format!("{{protocols: {{http: {{endpoint: '{host}:${{env:RECEIVER_PORT}}'{limit}}}}}}}");
                (["otlp", "otlp/app"], settings, if is_moved { 0 } else { 100 }, 0)
            }
        };
        Source { id: ids[usize::from(is_renamed)], settings, percent, own_items }
    }

    fn exporter(self) -> Exporter {
        let named = |ids: [&'static str; 2]| ids[usize::from(self.edit == Edit::OtherBackend)];
        let at = |variable| {
            if self.edit == Edit::DeadPort { "127.0.0.1:1".to_owned() } else { format!("${{env:{variable}}}") }
        };
        let (id, settings) = match self.pipeline {
            Pipeline::LoadBalancing => {
                let resolver = format!("resolver: {{static: {{hostnames: ['{}']}}}}", at("SERVICE"));
                let settings = format!("{{{resolver}, protocol: {{otlp: {{tls: {{insecure: true}}}}}}}}");
                (named(["load_balancing", "load_balancing/new"]), settings)
            }
            Pipeline::RemoteWrite | Pipeline::RemoteWriteWithLog => {
                let path = if self.edit == Edit::Rejected { "api/v1/moved" } else { "api/v1/write" };
                let log = if self.pipeline == Pipeline::RemoteWriteWithLog {
                    ", wal: {directory: 'wal-${env:RECEIVER_PORT}', buffer_size: 1}"
                } else {
                    ""
                };
                let labels = "external_labels: {collector: 'c${env:RECEIVER_PORT}'}";
                let settings = format!("{{endpoint: 'http://{}/{path}', {labels}{log}}}", at("SERVICE"));
                (named(["prometheus_remote_write", "prometheus_remote_write/new"]), settings)
            }
            Pipeline::Kafka => {
                (named(["kafka", "kafka/new"]), format!("{{brokers: ['{}'], logs: {{encoding: raw}}}}", at("SERVICE")))
            }
            Pipeline::Otlp
            | Pipeline::Scraping
            | Pipeline::LogFiles
            | Pipeline::Split
            | Pipeline::TailSampling
            | Pipeline::SpanMetrics
            | Pipeline::WithAuditLog => {
                let tenant = if self.edit == Edit::Rejected { "unknown" } else { "known" };
                return otlp_exporter(named(["otlp_http", "otlp_http/new"]), &at("BACKEND"), tenant);
            }
        };
        Exporter { id, settings }
    }

    /// Returns the lines. The edits of an exporter apply to that of the first.
    pub(crate) fn lines(self) -> Vec<Line> {
        let (signal, source) = (self.pipeline.signal(), self.source());
        let line = |signal, source: &Source, steps, exporter| Line { signal, source: source.clone(), steps, exporter };
        let further = |id| otlp_exporter(id, "${env:BACKEND}", "known");
        let mut lines = vec![line(signal, &source, Vec::new(), self.exporter())];
        if self.pipeline == Pipeline::Split {
            lines[0].steps.push(filter("filter/low", signal, "7-9", 70));
            lines.push(line(
                signal,
                &source,
                vec![filter("filter/high", signal, "0-6", 30)],
                further("otlp_http/high"),
            ));
        } else if self.pipeline == Pipeline::TailSampling {
            let policy = "{name: zero, type: string_attribute, string_attribute: {key: digit, values: ['0']}}";
            let settings = format!("{{decision_wait: 1s, policies: [{policy}]}}");
            lines[0].steps.push(Step { id: "tail_sampling", settings, kept_percent: 10 });
        } else if self.pipeline == Pipeline::WithAuditLog {
            let (file, percent) = if self.edit == Edit::DrySource { ("moved", 0) } else { ("audit", 100) };
            let settings = format!("{{include: ['{file}.log']}}");
            let audit = Source { id: AUDIT_RECEIVER, settings, percent, own_items: 0 };
            lines.push(line(signal, &audit, Vec::new(), further("otlp_http/audit")));
        }
        for line in &mut lines {
            line.steps.extend((self.edit == Edit::Filter).then(|| filter("filter", signal, "1-9", 10)));
            line.steps.extend((self.edit == Edit::DropAll).then(|| filter("filter", signal, "", 0)));
            let limiter = || Step {
                id: "memory_limiter",
                settings: "{check_interval: 1s, limit_mib: 1}".into(),
                kept_percent: 100,
            };
            line.steps.extend((self.edit == Edit::Refusing).then(limiter));
        }
        if self.pipeline == Pipeline::SpanMetrics {
            let settings = "{metrics_flush_interval: 1s}".to_owned();
            let steps = Vec::from_iter((self.edit == Edit::DrySource).then(|| filter("filter/spans", signal, "", 0)));
            lines.push(line(signal, &source, steps, Exporter { id: CONNECTOR, settings: settings.clone() }));
            let made = Source { id: CONNECTOR, settings, percent: 0, own_items: 20 };
            lines.push(line(Signal::Metrics, &made, Vec::new(), further("otlp_http/metrics")));
        }
        if self.edit == Edit::NewSource {
            let settings = "{protocols: {grpc: {endpoint: '127.0.0.3:${env:RECEIVER_PORT}'}}}".to_owned();
            let chatty = Source { id: "otlp/chatty", settings, percent: 1000, own_items: 0 };
            lines.push(line(signal, &chatty, vec![filter("filter/keep", signal, "1-9", 10)], self.exporter()));
        }
        lines
    }

    /// Returns the configuration. It needs the variables `RECEIVER_PORT` and `BACKEND`, and for some pipelines
    /// `LOG_FILE`, or `SERVICE` with the address of a gateway, of Prometheus or of Kafka.
    pub fn yaml(self) -> String {
        let (lines, mut sections, mut pipelines) = (self.lines(), BTreeMap::<_, BTreeMap<_, _>>::new(), String::new());
        for (number, Line { signal, source, steps, exporter }) in lines.iter().enumerate() {
            let mut define = |section, id, settings| {
                sections.entry(if id == CONNECTOR { "connectors" } else { section }).or_default().insert(id, settings)
            };
            define("receivers", source.id, &source.settings);
            define("exporters", exporter.id, &exporter.settings);
            for step in steps {
                define("processors", step.id, &step.settings);
            }
            let (from, steps, to) =
                (source.id, Vec::from_iter(steps.iter().map(|step| step.id)).join(", "), exporter.id);
            pipelines +=
                &format!("    {signal}/{number}: {{receivers: [{from}], processors: [{steps}], exporters: [{to}]}}\n");
        }
        let mut text = String::new();
        for (section, components) in sections {
            text += &format!("{section}:\n");
            text.extend(components.into_iter().map(|(id, settings)| format!("  {id}: {settings}\n")));
        }
        format!("{text}service:\n  pipelines:\n{pipelines}")
    }

    /// Reads the configuration as a node does.
    pub fn topology(self) -> Topology {
        let file = File { name: String::new(), content_type: "text/yaml".into(), body: self.yaml().into() };
        Files::new(vec![file]).map(|files| outlets(&files).topology).unwrap_or_default()
    }
}
