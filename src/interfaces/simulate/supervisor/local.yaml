# The configuration of a simulated supervisor, as its collector reports it: with defaults, and with secrets redacted.
connectors: {}
exporters:
  otlphttp/local:
    compression: gzip
    encoding: proto
    endpoint: https://telemetry.example.com:4318
    headers: [{name: authorization, value: "[REDACTED]"}]
    idle_conn_timeout: 1m30s
    max_idle_conns: 100
    retry_on_failure: {enabled: true, initial_interval: 5s, max_elapsed_time: 5m0s, max_interval: 30s, multiplier: 1.5}
    sending_queue: {block_on_overflow: false, num_consumers: 10, queue_size: 1000, sizer: requests, storage: null}
    timeout: 30s
extensions:
  opamp:
    agent_description: {include_resource_attributes: false, non_identifying_attributes: {}}
    capabilities:
      accepts_restart_command: false
      reports_available_components: true
      reports_effective_config: true
      reports_health: true
    instance_uid: uuuuuuuu-uuuu-uuuu-uuuu-uuuuuuuuuuuu
    ppid: 17048
    ppid_poll_interval: 5s
    server: {ws: {endpoint: "ws://127.0.0.1:45639/v1/opamp", tls: {insecure: true}}}
processors:
  batch/local:
    metadata_cardinality_limit: 1000
    metadata_keys: []
    send_batch_max_size: 0
    send_batch_size: 8192
    timeout: 200ms
  memory_limiter/local: {check_interval: 1s, limit_mib: 512, limit_percentage: 0, spike_limit_mib: 128}
receivers:
  otlp/local:
    protocols:
      grpc: null
      http:
        cors: null
        endpoint: 127.0.0.1:14318
        idle_timeout: 0s
        keep_alives_enabled: true
        logs_url_path: /v1/logs
        metrics_url_path: /v1/metrics
        read_header_timeout: 0s
        tls: null
        traces_url_path: /v1/traces
        transport: tcp
        write_timeout: 0s
  prometheus/local:
    config:
      scrape_configs:
        - job_name: service-00
          enable_compression: true
          enable_http2: true
          follow_redirects: true
          honor_timestamps: true
          metric_relabel_configs:
            - {action: drop, regex: "go_.*|process_.*", separator: ;, source_labels: [__name__]}
          metrics_path: /metrics
          relabel_configs:
            - {action: replace, replacement: service-00, separator: ;, target_label: service}
          scheme: http
          scrape_interval: 30s
          scrape_protocols: [OpenMetricsText1.0.0, OpenMetricsText0.0.1, PrometheusText1.0.0, PrometheusText0.0.4]
          scrape_timeout: 10s
          static_configs: [{targets: ["service-00.internal:9100"]}]
          track_timestamps_staleness: false
service:
  extensions: [opamp]
  pipelines:
    logs/local:
      exporters: [otlphttp/local]
      processors: [memory_limiter/local, batch/local]
      receivers: [otlp/local]
    metrics/local:
      exporters: [otlphttp/local]
      processors: [memory_limiter/local, batch/local]
      receivers: [otlp/local, prometheus/local]
    traces/local:
      exporters: [otlphttp/local]
      processors: [memory_limiter/local, batch/local]
      receivers: [otlp/local]
  telemetry:
    logs:
      encoding: json
      error_output_paths: [stderr]
      level: info
      output_paths: [stdout]
      sampling: {enabled: true, initial: 10, thereafter: 100, tick: 10s}
    metrics:
      level: Normal
      readers:
        - pull:
            exporter:
              prometheus: {host: localhost, port: 8888, without_scope_info: true, without_type_suffix: true, without_units: true}
    resource:
      host.arch: amd64
      os.description: Debian 12.11
      os.type: linux
      service.instance.id: uuuuuuuu-uuuu-uuuu-uuuu-uuuuuuuuuuuu
      service.name: otelcol-contrib
      service.version: 0.149.0
