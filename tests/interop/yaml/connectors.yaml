%YAML 1.1
---
"receivers":
  "otlp": !!map
    protocols: {grpc: ~, http: null}
  hostmetrics:
    collection_interval: 30s
    scrapers: {cpu: , memory: , load: {cpu_average: yes}}
connectors:
  spanmetrics:
    histogram:
      explicit:
        buckets: [100us, 1ms, 2ms, 6ms, 10ms, 100ms, 250ms]
    dimensions:
      - name: http.method
        default: GET
      - name: http.status_code
    exemplars: {enabled: true}
    dimensions_cache_size: 1_000
    metrics_expiration: 0x1F
  forward: !!null ~
exporters:
  prometheusremotewrite:
    endpoint: "https://user:${env:PASSWORD}@metrics.example.com/api/v1/push"
    external_labels:
      ? cluster
      : "eu \u2013 1"
      started: 2026-01-02
      weight: !!float 1
      ? "quoted \
        key"
      : it''s 'fine'
    resource_to_telemetry_conversion: {enabled: true}
  debug: {}
service:
  pipelines:
    traces/in: {receivers: [otlp], exporters: [spanmetrics, forward]}
    traces/out: {receivers: [forward], exporters: [debug]}
    metrics:
      receivers: [spanmetrics, hostmetrics]
      exporters: [ prometheusremotewrite,
        debug ]
...
