# Values that a collector reports although its configuration does not set them, as observed with version 0.164.
# Types are spelled without underscores. "*" stands for each item of a list and for each other key of a map. A value
# under "=" is removed only as a whole. `error_mode` is not listed, because its default differs between releases.
# An empty map can enable a feature. Such a map lacks one of its defaults here, so that it is never removed as a whole.
receivers:
  filelog:
    attributes: {}
    encoding: utf-8
    exclude_older_than: 0s
    fingerprint_size: 1000
    force_flush_period: 500ms
    id: file_input
    include_file_name: true
    initial_buffer_size: 16384
    max_concurrent_files: 1024
    max_log_size: 1048576
    max_log_size_behavior: split
    multiline: {line_end_pattern: "", line_start_pattern: "", omit_pattern: false}
    on_truncate: ignore
    operators: []
    output: []
    poll_interval: 200ms
    resource: {}
    retry_on_failure: {enabled: false, initial_interval: 1s, max_elapsed_time: 5m0s, max_interval: 30s}
    start_at: end
    type: file_input
  hostmetrics: {collection_interval: 1m0s, initial_delay: 1s, metadata_collection_interval: 5m0s, root_path: "", timeout: 0s}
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
  attributes:
    actions:
      "*": {converted_type: "", from_attribute: "", from_context: "", pattern: ""}
    exclude: {"*": []}
    include: {"*": []}
  batch:
    metadata_cardinality_limit: 1000
    metadata_keys: []
    send_batch_max_size: 0
    send_batch_size: 8192
    timeout: 200ms
  filter:
    "*": []
    logs: {"*": [], exclude: {"*": []}, include: {"*": []}}
    metrics: {"*": [], exclude: {"*": []}, include: {"*": []}}
    profiles: {"*": []}
    spans: {"=": {}, "*": {"*": []}}
    traces: {"*": []}
  groupbyattrs: {keys: []}
  memorylimiter:
    limit_mib: 0
    limit_percentage: 0
    max_gc_interval_when_hard_limited: 30s
    max_gc_interval_when_soft_limited: 30s
    min_gc_interval_when_hard_limited: 0s
    min_gc_interval_when_soft_limited: 10s
    spike_limit_mib: 0
    spike_limit_percentage: 0
  probabilisticsampler:
    attribute_source: traceID
    fail_closed: true
    from_attribute: ""
    hash_seed: 0
    mode: ""
    sampling_precision: 4
    sampling_priority: ""
  redaction:
    "*": []
    allow_all_keys: false
    db_sanitizer:
      "*": {attributes: [], enabled: false}
    hash_function: ""
    redact_all_types: false
    summary: ""
    url_sanitizer: {attributes: [], enabled: false}
  resource:
    attributes:
      "*": {converted_type: "", from_attribute: "", from_context: "", pattern: ""}
  transform:
    "*": {"=": [], "*": {conditions: [], shared_cache: false}}
    flatten: {log: false}
    flatten_data: false
exporters:
  debug:
    output_paths: []
    sampling_initial: 2
    sampling_thereafter: 1
    sending_queue: {enabled: false}
    use_internal_logger: true
  file:
    append: false
    compression: ""
    compression_params: {}
    create_directory: false
    directory_permissions: ""
    flush_interval: 1s
    format: json
    group_by: {enabled: false, max_open_files: 100, resource_attribute: fileexporter.path_segment}
    rotation: {localtime: false, max_days: 0, max_megabytes: 0}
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
  count:
    datapoints:
      "=": {metric.datapoint.count: {attributes: [], conditions: [], description: The number of data points observed.}}
      "*": {"*": []}
    logs:
      "=": {log.record.count: {attributes: [], conditions: [], description: The number of log records observed.}}
      "*": {"*": []}
    metrics:
      "=": {metric.count: {attributes: [], conditions: [], description: The number of metrics observed.}}
      "*": {"*": []}
    profiles:
      "=": {profile.count: {attributes: [], conditions: [], description: The number of profiles observed.}}
      "*": {"*": []}
    spanevents:
      "=": {trace.span.event.count: {attributes: [], conditions: [], description: The number of span events observed.}}
      "*": {"*": []}
    spans:
      "=": {trace.span.count: {attributes: [], conditions: [], description: The number of spans observed.}}
      "*": {"*": []}
  forward: {}
extensions:
  basicauth:
    client_auth: {password_file: "", username_file: ""}
    htpasswd: {file: "", inline: ""}
  bearertokenauth: {header: Authorization, scheme: Bearer}
  filestorage:
    compaction:
      check_interval: 5s
      directory: /var/lib/otelcol/file_storage
      max_transaction_size: 65536
      rebound_needed_threshold_mib: 100
      rebound_trigger_threshold_mib: 10
    directory_permissions: "0750"
    timeout: 1s
  healthcheck:
    check_collector_pipeline: {enabled: false, exporter_failure_threshold: 5, interval: 5m}
    keepalive: {idle_timeout: 1m0s}
    path: /
    read_header_timeout: 1m0s
    transport: tcp
    use_v2: false
    write_timeout: 30s
  opamp: {}
service:
  pipelines:
    "*": {processors: []}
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

# Settings that a collector omits from its report if they have these values, which are not their defaults.
omitted:
  receivers:
    filelog: {encoding: "", force_flush_period: 0s, include_file_name: false, initial_buffer_size: 0}
    otlp:
      protocols::grpc::keepalive: {enabled: false}
      protocols::grpc::read_buffer_size: 0
      protocols::http::keepalive: {enabled: false}
  exporters:
    otlp: {compression: "", write_buffer_size: 0}
    otlphttp: {compression: "", force_attempt_http2: false, keepalive: {enabled: false}, timeout: 0s, write_buffer_size: 0}
  extensions:
    bearertokenauth: {header: "", scheme: ""}
    filestorage:
      compaction::check_interval: 0s
      compaction::max_transaction_size: 0
      timeout: 0s
    healthcheck: {keepalive: {enabled: false}}

# Not defaults of the collector: the supervisor adds these to every configuration.
supervisor:
  service:
    telemetry:
      logs: {encoding: json, error_output_paths: [stderr], output_paths: [stdout]}
