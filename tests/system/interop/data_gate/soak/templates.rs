//! The configurations of the soak, and the ways to break them.

/// A name, a text of the good version, and its replacement.
type Fault = [&'static str; 3];

/// A good version, in which each change replaces `BATCH`, and the ways to break it.
pub(super) struct Template {
    pub(super) yaml: &'static str,
    pub(super) faults: &'static [Fault],
}

/// The real collectors receive OTLP, scrape their host and read a log file.
pub(super) const REAL: Template = Template {
    yaml: r#"
receivers:
  otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:RECEIVER_PORT}"}}}
  host_metrics: {collection_interval: 1s, scrapers: {cpu: {}, memory: {}}}
  file_log: {include: ["${env:LOG_FILE}"], operators: [{type: json_parser}]}
processors: {batch: {send_batch_size: BATCH}}
exporters:
  otlp_http: {endpoint: "http://${env:BACKEND}", headers: {x-tenant: known}}
  otlp_http/logs: {endpoint: "http://${env:BACKEND}/logs", headers: {x-tenant: known-for-logs}}
service:
  pipelines:
    traces: {receivers: [otlp], processors: [batch], exporters: [otlp_http]}
    metrics: {receivers: [host_metrics], exporters: [otlp_http]}
    logs: {receivers: [file_log], processors: [batch], exporters: [otlp_http/logs]}
"#,
    faults: &[
        ["a wrong path of the log file", "${env:LOG_FILE}", "moved.log"],
        ["a removed scraper", "metrics: {receivers", "# metrics: {receivers"],
        ["a moved receiver", "${env:RECEIVER_PORT}", "0"],
    ],
};

/// The line with which a faulty package starts the real collector, so that the backend refuses its logs.
pub(super) const LOSSY_START: &str = r#"set -- "$@" --set=exporters.otlp_http/logs.headers.x-tenant=unknown"#;

/// The simulated collectors obey the sampler, although they do not list it among their components.
pub(super) const OTLP: Template = Template {
    yaml: r#"
receivers: {otlp: {protocols: {http: {}}}}
processors: {batch: {send_batch_size: BATCH}, probabilistic_sampler: {sampling_percentage: 100}}
exporters:
  otlphttp/main: {endpoint: "https://main.example"}
  otlphttp/archive: {endpoint: "https://archive.example"}
  otlphttp/logs: {endpoint: "https://logs.example"}
service:
  pipelines:
    traces: {receivers: [otlp], processors: [probabilistic_sampler, batch], exporters: [otlphttp/main, otlphttp/archive]}
    logs: {receivers: [otlp], processors: [batch], exporters: [otlphttp/logs]}
"#,
    faults: &[
        ["a wrong endpoint", "logs.example", "logs.invalid"],
        ["a backend that answers 401", "service:", "service: # simulate-loss"],
        ["a filter that drops all", "sampling_percentage: 100", "sampling_percentage: 0"],
        ["a removed pipeline", "logs: {receivers", "# logs: {receivers"],
        ["one of two exporters is broken", "archive.example", "archive.invalid"],
    ],
};

/// Simulated scrapers.
pub(super) const SCRAPING: Template = Template {
    yaml: r#"
receivers: {prometheus: {config: {scrape_configs: [{job_name: app, static_configs: [{targets: ["app:9100"]}]}]}}}
processors: {batch: {send_batch_size: BATCH}}
exporters: {otlphttp: {endpoint: "https://metrics.example"}}
service:
  pipelines:
    metrics: {receivers: [prometheus], processors: [batch], exporters: [otlphttp]}
"#,
    faults: &[
        ["a wrong endpoint", "metrics.example", "metrics.invalid"],
        ["a backend that answers 401", "service:", "service: # simulate-loss"],
    ],
};

/// Simulated readers of log files.
pub(super) const LOG_FILES: Template = Template {
    yaml: r#"
receivers: {filelog: {include: ["/var/log/pods/*/*/*.log"]}}
processors: {batch: {send_batch_size: BATCH}, probabilistic_sampler: {sampling_percentage: 100}}
exporters: {otlphttp: {endpoint: "https://logs.example"}}
service:
  pipelines:
    logs: {receivers: [filelog], processors: [probabilistic_sampler, batch], exporters: [otlphttp]}
"#,
    faults: &[
        ["a filter that drops all", "sampling_percentage: 100", "sampling_percentage: 0"],
        ["a wrong endpoint", "logs.example", "logs.invalid"],
        ["a backend that answers 401", "service:", "service: # simulate-loss"],
    ],
};
