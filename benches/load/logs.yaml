# The pipeline of `load replay` and `load taps`.
receivers:
  otlp:
    protocols:
      http:
        endpoint: 127.0.0.1:${env:PORT}
processors:
  memory_limiter: {check_interval: 1s, limit_mib: 400}
  filter:
    error_mode: ignore
    logs:
      log_record:
        - attributes["http.route"] == "/healthz"
  transform:
    error_mode: ignore
    log_statements:
      - delete_key(log.attributes, "log.file.path")
  batch: {}
exporters:
  otlphttp:
    endpoint: ${env:BACKEND}
service:
  pipelines:
    logs:
      receivers: [otlp]
      processors: [memory_limiter, filter, transform, batch]
      exporters: [otlphttp]
  telemetry:
    metrics:
      readers:
        - pull:
            exporter:
              prometheus:
                host: 127.0.0.1
                port: ${env:METRICS_PORT}
