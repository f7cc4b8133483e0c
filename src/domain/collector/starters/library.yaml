# The starter parts. Each text of `yaml` is merged as a part, and keeps the comments that stand above its lines.
#
# `{{NAME}}` stands for a whole scalar, list or map, and a line is left out if there is no such value. The names are
# those of the fields, `component`, `headers`, and `host`, `port` and `insecure`, which follow from the endpoint.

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

sources:
  - name: otlp
    title: OTLP
    about: Traces, metrics and logs that applications or other collectors send to the ports 4317 and 4318.
    signals: [traces, metrics, logs]
    fields: []
    component: otlp
    yaml:
      - |
        receivers:
          # On a plain host, only local programs can send. Write 0.0.0.0 as the address to admit other hosts.
          otlp:
            protocols:
              grpc: {endpoint: "${env:OTELCOL_LISTEN:-localhost}:4317"}
              http: {endpoint: "${env:OTELCOL_LISTEN:-localhost}:4318"}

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
            # The operator reads the runtime's format, and takes the namespace, pod and container from the path.
            operators: [{type: container}]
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
    yaml:
      - |
        exporters:
          prometheus_remote_write:
            http:
              endpoint: {{endpoint}}
              tls: {ca_file: {{ca_file}}}
              headers: {{headers}}
            # Without these labels, the series of different hosts and pods would be the same.
            resource_constant_labels:
              included: [host.name, k8s.*.name]
            # This exporter has a log on the disk instead of a queue. The log has no limit. Without `wal`, a restart
            # during an outage loses data.
            wal:
              directory: ${env:OTELCOL_STATE:-/var/lib/otelcol/supervisor/collector}
              truncate_frequency: 5s
            remote_write_queue: {enabled: false}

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
    yaml:
      - |
        exporters:
          load_balancing:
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
