# Components as people write them, for the tests of adoption. Each type appears once with as few settings as possible,
# and once with settings that adoption could damage: zeros, patterns, and names that sound like secrets.
receivers:
  otlp:
    protocols:
      grpc: {endpoint: "127.0.0.1:0"}
  otlp/browser:
    protocols:
      http:
        endpoint: "127.0.0.1:0"
        auth: {authenticator: basicauth/server}
        cors: {allowed_origins: ["*"], allowed_headers: [X-Api-Key, traceparent]}
        include_metadata: true
  otlp/zeros:
    protocols:
      grpc: {endpoint: "127.0.0.1:0", read_buffer_size: 0, keepalive: {enabled: false}, max_recv_msg_size_mib: 16}
      http: {endpoint: "127.0.0.1:0", keepalive: {enabled: false}}
  file_log:
    include: [app.log]
  file_log/zeros:
    include: ["${env:LOG_FOLDER}/*.log"]
    exclude: ["**/debug.log"]
    start_at: beginning
    include_file_name: false
    include_file_path: true
    force_flush_period: 0s
    multiline: {line_start_pattern: '^\d{4}-'}
    storage: file_storage
processors:
  batch:
  batch/zeros: {timeout: 0s, send_batch_size: 0, metadata_keys: [x-api-key]}
  memory_limiter: {check_interval: 1s, limit_mib: 4000}
  attributes:
    actions:
      - {key: host.name, action: delete}
      - {key: db.password, action: update, value: "[REDACTED]"}
      - {key: retries, action: insert, value: 0}
      - {key: note, action: upsert, value: ""}
      - {key: url.path, action: extract, pattern: '^/(?P<version>v\d+)/.*$$'}
  attributes/some_tokens:
    include: {match_type: regexp, services: ["auth.*"], attributes: [{key: token}]}
    actions: [{key: token, action: hash}]
  resource:
    attributes:
      - {key: deployment.environment, action: upsert, value: production}
      - {key: tenant, action: insert, from_context: metadata.x-tenant}
  filter:
  filter/drop_token_refresh:
    error_mode: propagate
    traces:
      span: ['name == "token_refresh"', 'IsMatch(attributes["url.query"], "api_key=[0-9a-f]+")']
  filter/conditions:
    log_conditions: ['log.severity_number < SEVERITY_NUMBER_INFO']
    metric_conditions: [{context: metric, conditions: ['name == "up"']}]
  filter/legacy:
    metrics: {exclude: {match_type: strict, metric_names: [up]}}
    logs: {include: {match_type: regexp, bodies: ["^ok"]}}
    spans: {exclude: {match_type: strict, span_names: [ping]}}
  filter/severity:
    logs: {include: {severity_number: {min: INFO}}}
  transform:
    log_statements: ['set(log.attributes["seen"], true)']
  transform/mask_passwords:
    error_mode: silent
    log_statements:
      - context: log
        conditions: ['IsString(body)']
        statements:
          - 'replace_pattern(body, "password=[^ ]+", "password=***")'
          - 'replace_pattern(body, "(Bearer) \\S+", "$$1 [REDACTED]")'
          - 'set(attributes["api_key"], "[REDACTED]")'
    trace_statements: ['delete_key(span.attributes, "http.request.header.authorization")']
  redaction: {allow_all_keys: true}
  redaction/secrets:
    allowed_keys: [http.method, token_type]
    ignored_keys: [session]
    blocked_key_patterns: [".*token.*", ".*api_key.*"]
    blocked_values: ["4[0-9]{12}(?:[0-9]{3})?", "secret=\\w+"]
    summary: silent
  redaction/hashed: {hash_function: hmac-sha256, hmac_key: swordfish-swordfish-swordfish-0815}
  groupbyattrs:
  groupbyattrs/hosts: {keys: [host.name, tenant]}
  probabilistic_sampler: {sampling_percentage: 15}
  probabilistic_sampler/zeros: {sampling_percentage: 0.5, hash_seed: 22, mode: hash_seed, fail_closed: false}
exporters:
  debug:
  debug/zeros: {verbosity: detailed, sampling_initial: 0, use_internal_logger: false, output_paths: [stderr]}
  file: {path: out.json}
  file/rotated: {path: rotated.json, rotation: {max_megabytes: 10, max_backups: 0}, flush_interval: 5s}
  file/default_rotation: {path: default.json, rotation: }
  otlp_grpc: {endpoint: "127.0.0.1:1"}
  otlp_grpc/zeros:
    endpoint: "${env:GATEWAY}:4317"
    compression: none
    timeout: 0s
    write_buffer_size: 0
    tls: {insecure: true}
    retry_on_failure: {enabled: false}
    sending_queue: {enabled: false}
  otlp/old_name: {endpoint: "127.0.0.1:1", compression: "", keepalive: {}}
  otlp_grpc/batched:
    endpoint: "127.0.0.1:1"
    auth: {authenticator: bearertokenauth}
    sending_queue: {storage: file_storage, queue_size: 5000, batch: {flush_timeout: 1s}}
  otlp_http: {endpoint: "http://127.0.0.1:1"}
  otlp_http/zeros:
    endpoint: http://127.0.0.1:1
    auth: {authenticator: basicauth/client}
    headers: {api-key: swordfish-swordfish-swordfish-0815}
    compression: ""
    timeout: 0s
    force_attempt_http2: false
    keepalive: {enabled: false}
    retry_on_failure: {max_elapsed_time: 0s}
    sending_queue: {batch: {}}
connectors:
  forward:
  count:
  count/tokens:
    logs:
      auth.token.count:
        description: Issued tokens
        conditions: ['attributes["event"] == "token"']
        attributes: [{key: tenant, default_value: none}, {key: region}]
extensions:
  health_check: {endpoint: "127.0.0.1:0"}
  health_check/zeros: {endpoint: "127.0.0.1:0", keepalive: {enabled: false}, response_body: {healthy: ok}}
  file_storage: {directory: .}
  file_storage/zeros: {directory: state, create_directory: true, timeout: 0s, compaction: {on_start: true, directory: ., max_transaction_size: 0}}
  basicauth/server: {htpasswd: {inline: swordfish-swordfish-swordfish-0815}}
  basicauth/client: {client_auth: {username: ada, password: swordfish-swordfish-swordfish-0815}}
  basicauth/file: {client_auth: {username: ada, password_file: password.txt}}
  bearertokenauth: {token: swordfish-swordfish-swordfish-0815}
  bearertokenauth/zeros: {token: swordfish-swordfish-swordfish-0815, header: X-Api-Key, scheme: ""}
service:
  extensions: [health_check, file_storage, basicauth/server, basicauth/client, bearertokenauth]
  telemetry:
    resource: {marker: "${ampora:marker}"}
  pipelines:
    traces:
      receivers: [otlp, otlp/browser, otlp/zeros]
      processors: [memory_limiter, attributes, filter/drop_token_refresh, probabilistic_sampler, batch]
      exporters: [otlp_grpc, otlp_http, count]
    logs/secrets:
      receivers: [file_log, file_log/zeros]
      processors: [transform, transform/mask_passwords, redaction/secrets, groupbyattrs/hosts]
      exporters: [forward, count/tokens]
    logs:
      receivers: [forward]
      exporters: [file]
    metrics:
      receivers: [count, count/tokens]
      processors: [resource]
      exporters: [debug]
