# Values that a collector reports although its configuration does not set them, as observed with version 0.164.
# Types are spelled without underscores. "*" stands for each element of a list.
# An empty map can enable a feature. Such a map lacks one of its defaults here, so that it is never removed as a whole.
receivers:
  nop: {}
  otlp:
    protocols:
      grpc:
        keepalive: {enforcement_policy: {}, server_parameters: {}}
        read_buffer_size: 524288
        transport: tcp
      http:
        idle_timeout: 0s
        keep_alives_enabled: true
        keepalive: {idle_timeout: 1m0s}
        logs_url_path: /v1/logs
        metrics_url_path: /v1/metrics
        read_header_timeout: 0s
        traces_url_path: /v1/traces
        transport: tcp
        write_timeout: 0s
processors:
  batch:
    metadata_cardinality_limit: 1000
    metadata_keys: []
    send_batch_max_size: 0
    send_batch_size: 8192
    timeout: 200ms
  memorylimiter:
    limit_mib: 0
    limit_percentage: 0
    max_gc_interval_when_hard_limited: 30s
    max_gc_interval_when_soft_limited: 30s
    min_gc_interval_when_hard_limited: 0s
    min_gc_interval_when_soft_limited: 10s
    spike_limit_mib: 0
    spike_limit_percentage: 0
  resource:
    attributes:
      "*": {converted_type: "", from_attribute: "", from_context: "", pattern: ""}
exporters:
  debug:
    output_paths: []
    sampling_initial: 2
    sampling_thereafter: 1
    sending_queue: {enabled: false}
    use_internal_logger: true
  nop: {}
  otlp:
    balancer_name: round_robin
    compression: gzip
    timeout: 5s
    write_buffer_size: 524288
    retry_on_failure: {enabled: true, initial_interval: 5s, max_elapsed_time: 5m0s, max_interval: 30s, multiplier: 1.5, randomization_factor: 0.5}
    sending_queue:
      batch: {max_size: 0, min_size: 8192, partition: {cache_size: 10000, idle_timeout: 1m30s, metadata_keys: []}}
      block_on_overflow: false
      num_consumers: 10
      queue_size: 1000
      wait_for_result: false
  otlphttp:
    compression: gzip
    encoding: proto
    force_attempt_http2: true
    keepalive: {idle_conn_timeout: 1m30s, max_idle_conns: 100}
    logs_endpoint: ""
    metrics_endpoint: ""
    profiles_endpoint: ""
    timeout: 30s
    traces_endpoint: ""
    write_buffer_size: 524288
    retry_on_failure: {enabled: true, initial_interval: 5s, max_elapsed_time: 5m0s, max_interval: 30s, multiplier: 1.5, randomization_factor: 0.5}
    sending_queue:
      batch: {max_size: 0, min_size: 8192, partition: {cache_size: 10000, idle_timeout: 1m30s, metadata_keys: []}}
      block_on_overflow: false
      num_consumers: 10
      queue_size: 1000
      wait_for_result: false
connectors:
  forward: {}
extensions:
  bearertokenauth: {header: Authorization, scheme: Bearer}
  opamp: {}
service:
  telemetry:
    logs:
      level: info
      sampling: {enabled: true, initial: 10, thereafter: 100, tick: 10s}
    metrics:
      level: Normal
      readers:
        - pull:
            exporter:
              prometheus: {host: localhost, port: 8888, without_scope_info: true, without_type_suffix: true, without_units: true}

# Not defaults of the collector: the supervisor adds these to every configuration.
supervisor:
  service:
    telemetry:
      logs: {encoding: json, error_output_paths: [stderr], output_paths: [stdout]}
