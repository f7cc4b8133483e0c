receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317

processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 512
    spike_limit_mib: 128
  probabilistic_sampler:
    sampling_percentage: 40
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
      processors: [memory_limiter, probabilistic_sampler, batch]
      exporters: [otlp/traces]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [prometheusremotewrite]
    logs:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlphttp/logs]
