# The policies that `ampora admin policies install` and the dashboard offer.
- name: verified-tls
  summary: Exporters use TLS towards other hosts, and verify the certificate
  mode: deny
  message: Data may leave a host only over TLS with a verified certificate.
  expression: |
    components.all(c, c.kind != "exporter" || c.endpoints.all(e, e.loopback || e.verified))

- name: allowed-destinations
  summary: Exporters send only to listed hosts
  allowed: hosts, such as otlp.example.com, or .example.com for all below a domain
  mode: deny
  message: Every destination must be on the policy's list of hosts.
  expression: |
    components.all(c, c.kind != "exporter" || c.endpoints.all(e, e.loopback || !e.host.contains("$") &&
      $ALLOWED.exists(h, e.host == h || h.startsWith(".") && e.host.endsWith(h) ||
        h.startsWith("*.") && e.host.endsWith(h.substring(1)))))

- name: allowed-components
  summary: Only listed types of components are defined
  allowed: types in their current spelling, such as batch, or exporter/otlp_http for one kind
  mode: deny
  message: This type of component is not on the policy's list.
  expression: |
    components.all(c, $ALLOWED.exists(t, t == c.type || t == c.kind + "/" + c.type))

- name: no-plain-secrets
  summary: No component holds a password or key in plain text
  mode: deny
  message: Store passwords and keys with `ampora secrets put`, and refer to them as `${ampora:secret.NAME}`.
  expression: |
    components.all(c, c.plain_secrets == [])

- name: memory-limiter-first
  summary: Every pipeline with a receiver begins with a memory limiter
  mode: deny
  message: The first processor of this pipeline must be a memory_limiter.
  expression: |
    config.?service.?pipelines.orValue({}).all(name,
      config.service.pipelines[name].?processors.orValue(null) != null &&
        config.service.pipelines[name].processors[?0].orValue("").startsWith("memory_limiter") ||
      has(config.service.pipelines[name].receivers) &&
        config.service.pipelines[name].receivers.all(id, has(config.connectors) && id in config.connectors))

- name: keep-destinations
  summary: No change removes a destination that gets data
  mode: warn
  message: The change removes a destination that gets data, or for which the group has no flow.
  expression: |
    change.agents == 0 || change.destinations.removed.all(d, d in change.destinations.idle)
