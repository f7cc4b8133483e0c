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
  filelog:
    include: [/var/log/pods/*/*/*.log]

processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 256
  batch:
    timeout: 200ms

exporters:
  otlp/gateway:
    endpoint: gateway.example.com:4317

service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlp/gateway]
    metrics:
      receivers: [otlp, hostmetrics]
      processors: [memory_limiter, batch]
      exporters: [otlp/gateway]
    logs:
      receivers: [filelog]
      processors: [memory_limiter, batch]
      exporters: [otlp/gateway]
