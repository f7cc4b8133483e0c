receivers:
  otlp:
    protocols:
      grpc:
        endpoint: localhost:4317
  hostmetrics:
    collection_interval: 30s
    scrapers:
      cpu: {}
      memory: {}

processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 512
  batch:
    timeout: 200ms

exporters:
  otlp/traces:
    endpoint: traces.example.com:4317
  prometheusremotewrite:
    endpoint: https://metrics.example.com/api/v1/push
  otlphttp/logs:
    endpoint: https://logs.example.com/otlp

service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlp/traces]
    metrics:
      receivers: [otlp, hostmetrics]
      processors: [memory_limiter, batch]
      exporters: [prometheusremotewrite]
    logs:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlphttp/logs]
