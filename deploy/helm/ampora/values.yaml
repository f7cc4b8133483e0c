# docs/guides/installation.md explains installation, lost disks and scaling.

# Only for a parent chart, whose dependency has `condition: ampora.enabled`.
enabled: true

# 1, 3 or 5 nodes. Three survive the loss of one, five of two.
replicas: 3

image:
  # Required: the image of a release, or from `make images`. Collectors get the image REPOSITORY-collector with the same
  # tag, unless you set `config.agents.collector_image`.
  repository: ""
  # Defaults to the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

cluster:
  # A Secret with at least 32 random characters under the key `secret`. If empty, the chart generates one.
  # Set it if you deploy with `helm template` or Argo CD, which would generate another one each time.
  existingSecret: ""
  domain: cluster.local
  # Listen on IPv6 as well as IPv4.
  ipv6: false

# The listener for agents, port 4320.
agents:
  # `token` requires an enrollment token; `open` accepts every agent.
  auth: token
  # A Secret of the type kubernetes.io/tls. A renewed certificate needs no restart.
  tlsSecret: ""
  service:
    type: ClusterIP
    annotations: {}
    # With the type LoadBalancer: the networks that may connect. An empty list allows all.
    loadBalancerSourceRanges: []
  # Routes OpAMP, enrollment and collectors' own telemetry. docs/guides/installation.md says which answers the
  # controller must not give. Agents with client certificates need `tlsSecret` and a LoadBalancer instead.
  ingress:
    enabled: false
    className: ""
    host: ""
    # If empty, the ingress controller uses its default certificate.
    tlsSecret: ""
    annotations: {}
  # Instead of `ingress`: an HTTPRoute for Gateways that end TLS for `host` on port 443.
  httpRoute:
    enabled: false
    host: ""
    # Such as [{name: edge, namespace: gateways}].
    parentRefs: []
    annotations: {}

# The listener for people, the API and metrics, port 4321. Set either `tlsSecret` or `insecure`.
admin:
  tlsSecret: ""
  # Allows tokens to cross the pod network unencrypted.
  insecure: false
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerSourceRanges: []
  ingress:
    enabled: false
    className: ""
    host: ""
    tlsSecret: ""
    annotations: {}
  httpRoute:
    enabled: false
    host: ""
    parentRefs: []
    annotations: {}

# A Secret with the URL of Postgres, for history, under the key `url`.
postgres:
  existingSecret: ""

# A Secret with the key that encrypts secrets, from `openssl rand -base64 32`, under the key `key`.
# If empty, the cluster creates the key, and you must export it: backups do not contain it.
secretsKey:
  existingSecret: ""

# A Secret with the secret of the OpenID Connect client under the key `clientSecret`. Set the rest under `config.oidc`.
oidc:
  existingSecret: ""

# A pod that keeps applying a directory, as docs/guides/git.md describes. Set either `git.repository` or `configMaps`.
apply:
  # A Secret with an API token under the key `token`: an operator's, or an administrator's for policies and teams.
  tokenSecret: ""
  # Required with `admin.tlsSecret`: an address that the certificate names. Defaults to the service for administrators.
  url: ""
  # A Secret with a private authority for `url` under the key `ca.crt`.
  caSecret: ""
  args: [--source=fleet, --every=60s, --prune]
  # A Secret whose keys are stored as secrets.
  valuesSecret: ""
  git:
    repository: ""
    ref: main
    # The directory within the repository.
    path: .
    # A Secret with further variables of git-sync, such as GITSYNC_USERNAME and GITSYNC_PASSWORD.
    existingSecret: ""
    image: registry.k8s.io/git-sync/git-sync:v4.4.2
  # The ConfigMap for each folder, such as {groups: fleet-groups, configurations: fleet-configurations}.
  configMaps: {}
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 512Mi}

# Further keys of docs/reference/settings.md by section, such as `log: {level: debug}`.
config: {}

# Use block storage with ext4 or xfs. Kubernetes does not allow changing these values later.
storage:
  size: 20Gi
  className: ""

# There is no CPU limit, because a throttled leader misses its heartbeats.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 4Gi}

# `required` puts each pod on another machine. `preferred` is for trials on fewer machines.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise, every start would make keys and tokens readable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# The pods need no rights. An account of their own is useful for a service mesh, or for a driver that mounts secrets.
serviceAccount:
  # With the token, the nodes read this cluster's signing keys, so that its collectors can enroll.
  mountToken: true
  create: false
  # Defaults to the name of the StatefulSet with `create`, and otherwise to the default account of the namespace.
  name: ""
  annotations: {}

# Environment variables in the form of a container's `env`, such as HTTPS_PROXY and SSL_CERT_FILE for backups, or
# OTEL_EXPORTER_OTLP_ENDPOINT for the nodes' own traces.
extraEnv: []

# For further files, such as the CA of Postgres.
extraVolumes: []
extraVolumeMounts: []

# Only the pods of this release can reach the peer port. The lists take NetworkPolicy peers; an empty one allows all.
networkPolicy:
  enabled: true
  agentsFrom: []
  # Include Prometheus and the ingress controller.
  adminFrom: []

monitoring:
  # Labels by which the Prometheus Operator selects the ServiceMonitor and the rules.
  labels: {}
  serviceMonitor:
    enabled: false
    interval: 30s
    # Required with `admin.tlsSecret`: `serverName`, and `ca` for a private authority.
    tlsConfig: {}
    # Required with `config.metrics.auth: token`: a Secret with an API token under the key `token`.
    tokenSecret: ""
  rules:
    enabled: false
    # The threshold of AmporaMemoryHigh. Keep it below `resources.limits.memory`.
    memoryBytes: 3000000000
  # A ConfigMap for the dashboard sidecar of Grafana.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
