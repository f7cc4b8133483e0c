# The starter parts. Each text of `yaml` is merged as a part, and keeps the comments that stand above its lines.
#
# `{{NAME}}` stands for a whole scalar, list or map, and a line is left out if there is no such value. The names are
# those of the fields, `component`, `routing_key`, `headers`, and `host`, `port` and `insecure`, which follow from the endpoint. The fields
# of processors stand within statements in single quotes. A line with only the name of a fragment stands for its lines.

base: |
  receivers:
  processors:
    # The collector refuses data before it runs out of memory, and the senders try again.
    memory_limiter: {check_interval: 1s, limit_percentage: 80, spike_limit_percentage: 20}
  exporters:
  extensions:
    # Queues and checkpoints outlast a restart in this directory. Each collector needs one of its own.
    file_storage:
      directory: ${env:OTELCOL_STATE:-/var/lib/otelcol/supervisor/collector}
      create_directory: true
  service:
    extensions: [file_storage]

fragments:
  severity_operators: |
    # These four operators set the severity, and leave the line as it is. They find the level in a field of JSON or
    # logfmt, behind a leading time, in capitals at the start, or as klog's first letter. Other lines get no severity.
    - id: find_level
      type: regex_parser
      parse_to: attributes.found_level
      regex: '^(?:(?:\{(?:[^{}]|\{[^{}]*\})*?"(?:level|lvl|severity|levelname|log\.level)": ?"|(?:[\w.]+=(?:"(?:[^"\\]|\\.)*"|[^\s"]*) +)*?(?:level|lvl)="?|(?:[^A-Za-z"]|[0-9][TZ]|\[[^\]]*\])*?[\[\t])(?P<field>(?i:trace|debug|info|warning|warn|error|critical|crit|fatal|panic))(?:["\]\t]| *\]| [\w.]+=|\z)|(?:[^A-Za-z"]|[0-9][TZ]|\[[^\]]*\])*?(?P<capitals>TRACE|DEBUG|INFO|WARNING|WARN|ERROR|ERR|SEVERE|CRITICAL|FATAL|PANIC)(?:[\s\]|>)]|:[\w.]*[: ]|\z)|(?P<klog>[IWEF])[0-9]{4} )?'
    - id: join_level
      type: add
      field: attributes.found_level
      value: EXPR(attributes.found_level.field + attributes.found_level.capitals + attributes.found_level.klog)
    # A line with a lower level that also has the mark of an error gets no severity either, so that no filter drops it.
    - type: severity_parser
      if: 'attributes.found_level matches `^(?i:[cefps])` or attributes.found_level != "" and not (body matches `\b(?:ERR|ERROR|SEVERE|CRITICAL|FATAL|PANIC)\b|(?i:[\[:](?:err|error|crit|alert|emerg|fatal)\]|(?:level|severity)"?[=:] ?"?(?:err|crit|fatal|[56]0))`)'
      parse_from: attributes.found_level
      overwrite_text: true
      mapping: {info: I, warn: W, error: [E, err, severe], fatal: [F, crit, critical, panic]}
    - {type: remove, field: attributes.found_level}

sources:
  - name: otlp
    title: OTLP
    about: Traces, metrics and logs that applications or other collectors send to the ports 4317 and 4318.
    signals: [traces, metrics, logs]
    fields: []
    component: otlp
    processors: [resource_detection/unless-set]
    yaml:
      - |
        receivers:
          # On a plain host, only local programs can send. Write 0.0.0.0 as the address to admit other hosts.
          otlp:
            protocols:
              grpc: {endpoint: "${env:OTELCOL_LISTEN:-localhost}:4317"}
              http: {endpoint: "${env:OTELCOL_LISTEN:-localhost}:4318"}
        processors:
          # Adds this host's name to data that has none. On a gateway, remove it from the pipelines.
          resource_detection/unless-set:
            detectors: [env, system]
            override: false
            system: {hostname_sources: [os]}

  - name: host-metrics
    title: Host metrics
    about: The use of processors, memory, disks and the network.
    signals: [metrics]
    fields: []
    component: host_metrics
    processors: [resource_detection]
    yaml:
      - |
        receivers:
          host_metrics:
            collection_interval: 30s
            # In a container, this is where the host's root is mounted.
            root_path: ${env:HOST_ROOT:-/}
            scrapers:
              cpu:
              load:
              memory:
              disk:
              network:
              filesystem:
                # The mounts of containers come and go, and only root can read them.
                exclude_mount_points:
                  match_type: regexp
                  mount_points: ["^/(dev|proc|run|snap|sys)($|/)", "^/var/lib/(containerd|containers|docker|kubelet)/"]
      - &host_name |
        processors:
          # Adds host.name. In a container, name the host in the variable OTEL_RESOURCE_ATTRIBUTES.
          resource_detection:
            detectors: [env, system]
            system: {hostname_sources: [os]}

  - name: log-files
    title: Log files
    about: The lines of files, also across their rotation.
    signals: [logs]
    fields:
      - name: paths
        title: Files
        about: Paths or patterns, separated by commas.
        example: /var/log/app/*.log
        kind: paths
        required: true
    component: file_log
    processors: [resource_detection]
    yaml:
      - |
        receivers:
          file_log:
            include: {{paths}}
            include_file_path: true
            # The first start also sends the lines that the files already have. With `end`, it skips them.
            start_at: beginning
            operators:
              # The service is the name of the file up to its first dot, without a date or a number.
              - id: find_service
                type: regex_parser
                parse_from: attributes["log.file.name"]
                parse_to: resource
                regex: '^(?P<service>.+?)(?:\.|[-_][0-9]|\z)'
                cache: {size: 1024}
              - {type: move, from: resource.service, to: 'resource["service.name"]'}
              {{severity_operators}}
      - &checkpoints |
        receivers:
          {{component}}:
            # After a restart, the receiver continues at its checkpoint. A collector that is killed can lose the lines
            # of its last 200 ms, unless it runs with --feature-gates=stanza.synchronousLogEmitter.
            storage: file_storage
            # While the collector refuses data, the receiver waits instead of dropping lines.
            retry_on_failure: {enabled: true, max_elapsed_time: 0s}
      - *host_name

  - name: journald
    title: Journal
    about: The journal of systemd. The collector needs journalctl, and the right to read the journal.
    signals: [logs]
    fields: []
    component: journald
    processors: [resource_detection]
    yaml:
      - |
        receivers:
          journald:
            priority: info
            # The first start skips the entries that the journal already has. With `beginning`, it sends them.
            start_at: end
            operators:
              - type: add
                field: resource["service.name"]
                value: EXPR(string(body.SYSLOG_IDENTIFIER ?? body._SYSTEMD_UNIT ?? body._COMM ?? "journal"))
              # The journal gives all output of a unit the priority 6, also its errors. Such entries get no severity.
              - type: severity_parser
                if: body.PRIORITY != nil and not (body.PRIORITY == "6" and body._TRANSPORT == "stdout")
                parse_from: body.PRIORITY
                preset: none
                overwrite_text: true
                mapping: {fatal: ["0", "1", "2"], error: "3", warn: "4", info: ["5", "6"], debug: "7"}
      - *checkpoints
      - *host_name

  - name: pod-logs
    title: Pod logs
    about: The output of all containers on a Kubernetes node.
    signals: [logs]
    fields: []
    component: file_log/pods
    yaml:
      - |
        receivers:
          file_log/pods:
            include: [/var/log/pods/*/*/*.log]
            # The collectors' own logs are left out, so that an error about a line cannot cause further lines.
            exclude: [/var/log/pods/*_ampora-collector*_*/*/*.log]
            include_file_path: true
            # The first start also sends the lines that the files already have. With `end`, it skips them.
            start_at: beginning
            operators:
              # This operator reads the runtime's format, and takes the namespace, pod and container from the path.
              - type: container
              # The service is the workload: the name of the pod without the endings that Kubernetes has added.
              - id: find_service
                type: regex_parser
                parse_from: resource["k8s.pod.name"]
                parse_to: resource
                regex: '^(?P<service>.+?)(?:(?:-[bcdf4-9]{6,10}|-[0-9]{8})?-[bcdfghj-np-tvwxz24-9]{5}|-[0-9]+)?\z'
                cache: {size: 1024}
              - {type: move, from: resource.service, to: 'resource["service.name"]'}
              {{severity_operators}}
      - *checkpoints

  - name: kubelet-metrics
    title: Kubelet metrics
    about: The resources that a Kubernetes node, its pods and their containers use.
    signals: [metrics]
    fields: []
    component: kubelet_stats
    yaml:
      - |
        receivers:
          kubelet_stats:
            collection_interval: 30s
            auth_type: serviceAccount
            # If the nodes have IPv6 addresses, put brackets around the variable.
            endpoint: https://${env:K8S_NODE_IP:-localhost}:10250
            # Kubelets that sign their own certificates, as with kubeadm's defaults, can only be read with `true`.
            insecure_skip_verify: false

  - name: kubernetes-attributes
    title: Kubernetes attributes
    about: Adds the names of the pod, its namespace and its workload to data from pods on the collector's node.
    signals: []
    fields: []
    component: k8s_attributes
    yaml:
      - |
        processors:
          k8s_attributes:
            # Each collector watches only the pods of its node. A gateway needs all, so remove the filter there.
            filter: {node_from_env_var: K8S_NODE_NAME}
            extract:
              metadata: [k8s.namespace.name, k8s.node.name, k8s.pod.name, k8s.pod.uid, k8s.deployment.name,
                k8s.statefulset.name, k8s.daemonset.name, k8s.job.name]
            # The first rule that fits finds the pod.
            pod_association:
              - sources: [{from: resource_attribute, name: k8s.pod.uid}]
              - sources: [{from: resource_attribute, name: k8s.pod.ip}]
              - sources: [{from: connection}]

  - name: prometheus
    title: Prometheus targets
    about: The metrics that programs offer at /metrics.
    signals: [metrics]
    fields:
      - name: targets
        title: Targets
        about: Hosts with their ports, separated by commas. Every collector scrapes all of them.
        example: localhost:9100
        kind: targets
        required: true
    component: prometheus
    processors: [resource_detection]
    yaml:
      - |
        receivers:
          prometheus:
            config:
              scrape_configs:
                - job_name: targets
                  scrape_interval: 30s
                  static_configs:
                    - targets: {{targets}}
      - *host_name

# Pipelines get the chosen processors in this order. Each has the ID `COMPONENT/NAME`.
processors:
  - name: parse-json
    title: Parse JSON
    about: Turns the fields of a JSON line into attributes, its message into the body, and its level into the severity.
    signals: [logs]
    fields: []
    component: transform
    yaml:
      - |
        processors:
          # A line that is no JSON object stays as it is. Nested fields get names such as http.status.
          {{component}}:
            error_mode: silent
            log_statements:
              - conditions: ['IsString(log.body) and HasPrefix(log.body, "{")']
                statements:
                  - set(log.cache["line"], log.body)
                  # The parser would round long numbers, such as IDs, so fields with 14 digits or more become texts. A line
                  # with a longer number in a list is not parsed.
                  - 'replace_pattern(log.cache["line"], "([^\\\\]\" *: *)(-?[0-9]{14,})([ ,}])", "$$1\"$$2\"$$3")'
                  - 'set(log.cache["fields"], ParseJSON(log.cache["line"])) where not IsMatch(log.cache["line"], "[,\\[] *-?[0-9]{16,} *[,\\]]")'
                  - flatten(log.cache["fields"])
                  - set(log.cache["key"], "msg") where IsString(log.cache["fields"]["msg"])
                  - set(log.cache["key"], "message") where IsString(log.cache["fields"]["message"])
                  - set(log.body, log.cache["fields"][log.cache["key"]]) where log.cache["key"] != nil
                  - delete_key(log.cache["fields"], log.cache["key"]) where log.cache["key"] != nil
                  - merge_maps(log.attributes, log.cache["fields"], "upsert")
              - conditions: ['log.severity_number == 0 and log.severity_text == ""']
                statements:
                  - set(log.cache["level"], log.attributes["severity"]) where IsString(log.attributes["severity"])
                  - set(log.cache["level"], log.attributes["log.level"]) where IsString(log.attributes["log.level"])
                  - set(log.cache["level"], log.attributes["level"]) where log.attributes["level"] != nil
                  - set(log.cache["level"], log.attributes["severity"]) where IsMatch(log.attributes["severity"], "(?i)^(err|crit|fatal)")
                  - set(log.severity_number, SEVERITY_NUMBER_TRACE) where IsMatch(log.cache["level"], "(?i)^trace")
                  - set(log.severity_number, SEVERITY_NUMBER_DEBUG) where IsMatch(log.cache["level"], "(?i)^debug")
                  - set(log.severity_number, SEVERITY_NUMBER_INFO) where IsMatch(log.cache["level"], "(?i)^info")
                  - set(log.severity_number, SEVERITY_NUMBER_WARN) where IsMatch(log.cache["level"], "(?i)^warn")
                  - set(log.severity_number, SEVERITY_NUMBER_ERROR) where IsMatch(log.cache["level"], "(?i)^err")
                  - set(log.severity_number, SEVERITY_NUMBER_FATAL) where IsMatch(log.cache["level"], "(?i)^(fatal|crit|panic)")
                  - set(log.severity_text, log.cache["level"]) where log.severity_number > 0

  - name: drop-by-severity
    title: Drop by severity
    about: Drops the logs below a level. It keeps those without a severity.
    signals: [logs]
    fields:
      - name: below
        title: Lowest level to keep
        about: One of debug, info, warn and error.
        example: info
        kind: severity
        required: true
    component: filter
    purpose: drop
    yaml:
      - |
        processors:
          {{component}}:
            error_mode: ignore
            logs:
              log_record: ['severity_number > 0 and severity_number < {{below}}']

  - name: drop-by-pattern
    title: Drop by pattern
    about: Drops the logs whose body matches a regular expression, whatever their severity.
    signals: [logs]
    fields:
      - name: pattern
        title: Pattern
        about: A regular expression in the syntax of RE2. It may match anywhere in the body.
        example: /(healthz|readyz)
        kind: pattern
        required: true
    component: filter
    purpose: drop
    yaml:
      - |
        processors:
          {{component}}:
            error_mode: ignore
            logs:
              log_record: ['IsMatch(body, {{pattern}})']

  - name: sample-traces
    title: Sample traces
    about: Keeps a share of the traces by their ID, whether they have errors or not. All collectors keep the same ones.
    signals: [traces]
    fields:
      - name: percent
        title: Percent to keep
        about: A whole number from 1 to 99.
        example: "10"
        kind: percent
        required: true
    component: probabilistic_sampler
    purpose: drop
    yaml:
      - |
        processors:
          {{component}}: {sampling_percentage: {{percent}}}

  - name: mask-email-addresses
    title: Mask e-mail addresses
    about: Replaces e-mail addresses in logs and spans with asterisks.
    signals: [traces, logs]
    fields: []
    component: transform
    purpose: mask
    constants:
      # The names of some systemd units match too.
      pattern: '[\pL0-9][\pL\w.%+-]*(?:@|%40)(?:[\pL0-9-]+\.)+\pL{2,}'
      replacement: '****'
    yaml:
      - &mask |
        processors:
          # Resources, and maps and lists within a value, are not searched.
          {{component}}:
            error_mode: ignore
            log_statements:
              - 'replace_pattern(log.body, {{pattern}}, {{replacement}}) where IsString(log.body)'
              - 'replace_all_patterns(log.body, "value", {{pattern}}, {{replacement}}) where IsMap(log.body)'
              - 'replace_all_patterns(log.attributes, "value", {{pattern}}, {{replacement}})'
              - 'delete_matching_keys(log.body, {{keys}}) where IsMap(log.body)'
              - 'delete_matching_keys(log.attributes, {{keys}})'
            trace_statements:
              - statements:
                  - 'replace_pattern(span.name, {{pattern}}, {{replacement}})'
                  - 'replace_pattern(span.status.message, {{pattern}}, {{replacement}})'
                  - 'replace_all_patterns(span.attributes, "value", {{pattern}}, {{replacement}})'
                  - 'delete_matching_keys(span.attributes, {{keys}})'
              - statements:
                  - 'replace_all_patterns(spanevent.attributes, "value", {{pattern}}, {{replacement}})'
                  - 'delete_matching_keys(spanevent.attributes, {{keys}})'

  - name: mask-card-numbers
    title: Mask card numbers
    about: Replaces numbers with the length and the first digits of a payment card with asterisks.
    signals: [traces, logs]
    fields: []
    component: transform
    purpose: mask
    constants:
      # A pattern cannot verify the check digit.
      pattern: '\b(?:(?:2[2-7]|35|4[0-9]|5[1-5]|6[0-5])[0-9]{2}(?:[0-9]{12}|(?:[ -][0-9]{4}){3})|3[467][0-9]{2}[ -]?[0-9]{6}[ -]?[0-9]{4,5})\b'
      replacement: '****'
    yaml:
      - *mask

  - name: mask-tokens
    title: Mask tokens
    about: Replaces passwords, keys and well-known tokens with asterisks, and removes attributes such as db.password.
    signals: [traces, logs]
    fields: []
    component: transform
    purpose: mask
    constants:
      # The groups hold the text around a secret, which stays.
      pattern: '((?i:password|passwd|secret|(?:api|access|secret)[_-]?key|(?:access|refresh|auth)[_-]?token)\x22? ?(?:=>|[=:]) ?\x22)(?:[^\x22\\]|\\.)+|((?i:password|passwd|secret|(?:api|access|secret)[_-]?key|(?:access|refresh|auth)[_-]?token)(?:\x27? ?(?:=>|[=:]) ?\x27|(?:\\\x22)? ?(?:=>|[=:]) ?\\\x22))[^\x27\x22\\]+|((?i:password|passwd|secret|(?:api|access|secret)[_-]?key|(?:access|refresh|auth)[_-]?token)(?:=|: | = )|\btoken=|\b[Pp]wd=|;PWD=|--password |(?i:authorization)\W{1,5}(?:Bearer|Basic) )[^\s\x22\x27&,;\\]{4,}|((?:Bearer|Basic) )[\w.~+/-]{20,}=*|(://[^\s:/@]*:)[^\s:/@]+(@)|(<(?:\w+:)?(?i:password|secret|api[_-]?key)(?: [^<>]*[^<>/])?>)[^<]+(</)|eyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]+|A[KS]IA[A-Z0-9]{16}|(?:gh[pousr]_|github_pat_|glpat-|xox[abprs]-|[sr]k_live_|AIza|ampora_)[\w-]{20,}|-{5}BEGIN [A-Z ]*PRIVATE KEY-{5}[^-]*(?:-{5}END [A-Z ]+-{5})?'
      replacement: '$$1$$2$$3$$4$$5$$7****$$6$$8'
      keys: '(?i)(?:password|passwd|secret|(?:api|access|secret)[_-]?key|(?:access|refresh|auth)[_-]?token|authorization)\z'
    yaml:
      - *mask

  - name: add-attribute
    title: Add an attribute
    about: Sets an attribute on the resource of all data.
    signals: [traces, metrics, logs]
    fields:
      - {name: attribute, title: Attribute, about: Its name., example: deployment.environment.name, kind: text, required: true}
      - {name: value, title: Value, about: It replaces an existing value., example: production, kind: text, required: true}
    component: transform
    yaml:
      - |
        processors:
          {{component}}:
            error_mode: ignore
            trace_statements: ['set(resource.attributes[{{attribute}}], {{value}})']
            metric_statements: ['set(resource.attributes[{{attribute}}], {{value}})']
            log_statements: ['set(resource.attributes[{{attribute}}], {{value}})']

  - name: remove-attribute
    title: Remove an attribute
    about: Removes an attribute from logs, spans and their resources. Metrics keep it, because their series would collide.
    signals: [traces, logs]
    fields:
      - {name: attribute, title: Attribute, about: Its name., example: log.file.path, kind: text, required: true}
    component: transform
    yaml:
      - |
        processors:
          {{component}}:
            error_mode: ignore
            trace_statements: ['delete_key(span.attributes, {{attribute}})', 'delete_key(resource.attributes, {{attribute}})']
            log_statements: ['delete_key(log.attributes, {{attribute}})', 'delete_key(resource.attributes, {{attribute}})']

destinations:
  - name: otlp
    title: OTLP over gRPC
    about: A vendor, a backend or another collector.
    signals: [traces, metrics, logs]
    fields:
      - name: endpoint
        title: Endpoint
        about: A host with its port. TLS is used unless it begins with http://.
        example: otlp.example.com:4317
        kind: address
        required: true
      - &key
        name: key
        title: Key
        about: The whole value of the header that authenticates the collector. It is stored as a secret.
        example: Bearer …
        kind: secret
        required: false
      - &header
        name: header
        title: Header
        about: The name of the header for the key, if it is not Authorization.
        example: Authorization
        kind: header
        required: false
      - &ca_file
        name: ca_file
        title: CA file
        about: The certificate of a private CA, as a path on the collector's host.
        example: /etc/otelcol/ca.pem
        kind: path
        required: false
    component: otlp_grpc
    yaml:
      - |
        exporters:
          otlp_grpc:
            endpoint: {{endpoint}}
            tls:
              insecure: {{insecure}}
              ca_file: {{ca_file}}
            headers: {{headers}}
      - &queue |
        exporters:
          {{component}}:
            # Data waits on the disk until the destination has confirmed it, up to 256 MiB for each signal. If the queue
            # is full, the sources wait.
            sending_queue:
              storage: file_storage
              sizer: bytes
              queue_size: 268435456
              block_on_overflow: true
              # Batches are formed behind the queue. The processor `batch` would hold accepted data only in memory.
              batch: {flush_timeout: 1s, min_size: 524288, max_size: 3145728}
            # The exporter keeps trying, however long an outage lasts.
            retry_on_failure:
              {enabled: true, initial_interval: 1s, multiplier: 2, max_interval: 30s, max_elapsed_time: 0s}

  - name: otlp-http
    title: OTLP over HTTP
    about: A vendor, a backend or another collector.
    signals: [traces, metrics, logs]
    fields:
      - name: endpoint
        title: Endpoint
        about: A URL, to which the collector adds /v1/logs and the like.
        example: https://otlp.example.com
        kind: url
        required: true
      - *key
      - *header
      - *ca_file
    component: otlp_http
    yaml:
      - |
        exporters:
          otlp_http:
            endpoint: {{endpoint}}
            tls: {ca_file: {{ca_file}}}
            headers: {{headers}}
      - *queue

  - name: prometheus-remote-write
    title: Prometheus remote write
    about: Prometheus, Mimir, Thanos and the like. They take only metrics.
    signals: [metrics]
    fields:
      - name: endpoint
        title: Endpoint
        about: The whole URL.
        example: https://prometheus.example.com/api/v1/write
        kind: url
        required: true
      - *key
      - *header
      - *ca_file
    component: prometheus_remote_write
    processors: [delta_to_cumulative]
    yaml:
      - |
        processors:
          # Remote write cannot carry deltas. Their sums begin at 0 again after a restart, or after an hour without a point.
          delta_to_cumulative: {max_stale: 1h}
        exporters:
          prometheus_remote_write:
            http:
              endpoint: {{endpoint}}
              tls: {ca_file: {{ca_file}}}
              headers: {{headers}}
            # Without these labels, the series of different hosts and pods would be the same.
            resource_constant_labels:
              included: [host.name, k8s.*.name]
            # This queue is in memory, so a restart during an outage loses it. From collector 0.165 on, add `wal` to keep
            # it on the disk. In earlier versions, that log can stop delivering for good.
            remote_write_queue: {enabled: true, queue_size: 10000}
            # The exporter keeps trying, however long an outage lasts.
            retry_on_failure: {enabled: true, initial_interval: 1s, max_interval: 30s, max_elapsed_time: 0s}
            # Prometheus refuses a sample that is older than the last one of its series, so requests must keep their order.
            max_batch_request_parallelism: 1

  - name: gateway
    title: Load-balanced gateway
    about: Several collectors behind one DNS name. All spans of a trace go to the same one.
    signals: [traces, metrics, logs]
    fields:
      - name: endpoint
        title: Endpoint
        about: That name, such as a headless service, with the port. TLS is used unless it begins with http://.
        example: gateway.example.com:4317
        kind: address
        required: true
      - *ca_file
    component: load_balancing
    routing_keys: {traces: traceID, metrics: resource, logs: resource}
    yaml:
      - |
        exporters:
          {{component}}:
            # The default for metrics and logs is the service, with which metrics that have none would be dropped.
            routing_key: {{routing_key}}
            resolver:
              dns: {hostname: {{host}}, port: {{port}}}
            protocol:
              otlp:
                tls:
                  insecure: {{insecure}}
                  server_name_override: {{host}}
                  ca_file: {{ca_file}}
                # Only the outer queue holds data, so that nothing waits in memory or for a collector that is gone.
                sending_queue: {enabled: false}
                retry_on_failure: {enabled: false}
      - *queue
