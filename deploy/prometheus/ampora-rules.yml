# Recording and alerting rules for Prometheus. Add this file to `rule_files`, and scrape every node as job "ampora".
#
# Each node reports the whole fleet in ampora_agents, ampora_agents_config, ampora_agents_unhealthy and
# ampora_config_quarantined: take max() over the nodes of a cluster, never sum(). Sessions and counters belong to one
# node each: take sum(). Several clusters under one Prometheus need a label that names them in every `by` and `without`.
groups:
  - name: ampora-fleet
    rules:
      - record: ampora:agents:max
        expr: max by (state) (ampora_agents)
      - record: ampora:agents_config:max
        expr: max by (status) (ampora_agents_config)
      - record: ampora:sessions:sum
        expr: sum(ampora_opamp_active_sessions)

      - alert: AmporaAgentsLost
        expr: |
          ampora:agents:max{state="connected"}
            < 0.8 * max_over_time(ampora:agents:max{state="connected"}[1h])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: More than a fifth of the agents that were connected within the last hour are gone.
          action: ampora status; ampora agents list --state disconnected

      - alert: AmporaAgentsUnhealthy
        expr: max(ampora_agents_unhealthy) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} agents report that they are unhealthy."
          action: ampora agents list -o wide; ampora agents show AGENT shows the reason

      # A failed agent also counts as drifted while it has a desired configuration.
      - alert: AmporaConfigNotApplied
        expr: sum(ampora:agents_config:max{status=~"drifted|failed"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} agents do not run the configuration of their group."
          action: ampora groups list names the groups; ampora agents show AGENT shows the reason

      - alert: AmporaVersionQuarantined
        expr: max(ampora_config_quarantined) > 0
        labels: {severity: warning}
        annotations:
          summary: A configuration version failed on too many agents of a group and is quarantined.
          action: ampora groups list; ampora groups show GROUP; then ampora groups revert GROUP or a corrected version

  - name: ampora-nodes
    rules:
      - alert: AmporaNodeDown
        expr: up{job="ampora"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} cannot be scraped."
          action: ampora cluster status at another node

      - alert: AmporaNoLeader
        expr: sum(ampora_raft_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader. Agents stay connected; changes are refused.
          action: ampora cluster status

      - alert: AmporaNodeDegraded
        expr: ampora_health_state > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.part }} of {{ $labels.instance }} is degraded or failed."
          action: ampora status shows the reason

      - alert: AmporaNodeFull
        expr: sum by (instance) (ampora_opamp_active_sessions) > on (instance) 0.9 * ampora_opamp_max_sessions
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to its session limit."
          action: raise opamp.max_connections, or add a node

      - alert: AmporaHistoryLost
        expr: sum by (instance, reason) (rate(ampora_history_dropped_total{reason!="superseded"}[15m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops history: {{ $labels.reason }}."
          action: docs/operations.md explains each reason

      - alert: AmporaCertificateExpires
        expr: ampora_tls_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          action: replace the files; the node reads them while it runs
