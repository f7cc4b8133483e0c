receivers:
  otlp:
    protocols:
      grpc:
        endpoint: localhost:4317

processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 256
  filter/health:
    error_mode: ignore
    logs:
      log_record:
        - attributes["http.route"] == "/healthz"
  transform/clean:
    error_mode: ignore
    log_statements:
      - delete_key(log.attributes, "log.file.path")
      - replace_pattern(log.body, "[0-9]{16}", "[card]")
  batch:
    timeout: 200ms

exporters:
  otlp/gateway:
    endpoint: gateway.example.com:4317
  otlphttp/audit:
    endpoint: https://audit.example.com/otlp

service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlp/gateway]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlp/gateway]
    logs:
      receivers: [otlp]
      processors: [memory_limiter, filter/health, transform/clean, batch]
      exporters: [otlphttp/audit]
