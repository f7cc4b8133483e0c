# promtool test rules deploy/prometheus/ampora-rules-test.yml
rule_files: [ampora-rules.yml]
evaluation_interval: 1m
tests:
  - name: three nodes that report the same fleet are not added up
    interval: 1m
    input_series:
      - {series: 'ampora_agents{state="connected",instance="a"}', values: '10x30'}
      - {series: 'ampora_agents{state="connected",instance="b"}', values: '10x30'}
      - {series: 'ampora_agents{state="connected",instance="c"}', values: '10x30'}
    promql_expr_test:
      - expr: ampora:agents:max
        eval_time: 5m
        exp_samples: [{labels: 'ampora:agents:max{state="connected"}', value: 10}]
    alert_rule_test:
      - {eval_time: 20m, alertname: AmporaAgentsLost, exp_alerts: []}

  - name: agents that are gone
    interval: 1m
    input_series:
      - {series: 'ampora_agents{state="connected",instance="a"}', values: '10x20 7x20'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AmporaAgentsLost
        exp_alerts:
          - exp_labels: {severity: critical, state: connected}
            exp_annotations:
              summary: More than a fifth of the agents that were connected within the last hour are gone.
              action: ampora status; ampora agents list --state disconnected

  - name: no leader, a full node and a failed configuration
    interval: 1m
    input_series:
      - {series: 'ampora_raft_leader{instance="a"}', values: '0x40'}
      - {series: 'ampora_raft_leader{instance="b"}', values: '0x40'}
      - {series: 'ampora_opamp_active_sessions{instance="a",transport="websocket"}', values: '90x40'}
      - {series: 'ampora_opamp_active_sessions{instance="a",transport="http"}', values: '5x40'}
      - {series: 'ampora_opamp_max_sessions{instance="a"}', values: '100x40'}
      - {series: 'ampora_agents_config{status="drifted",instance="a"}', values: '2x40'}
      - {series: 'ampora_agents_config{status="drifted",instance="b"}', values: '2x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AmporaNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The cluster has no leader. Agents stay connected; changes are refused.
              action: ampora cluster status
      - eval_time: 10m
        alertname: AmporaNodeFull
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: a is close to its session limit.
              action: raise opamp.max_connections, or add a node
      - eval_time: 35m
        alertname: AmporaConfigNotApplied
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 2 agents do not run the configuration of their group.
              action: ampora groups list names the groups; ampora agents show AGENT shows the reason

  - name: a certificate is reported 14 days before its end, which is a Unix time
    interval: 5m
    input_series:
      - {series: 'ampora_tls_certificate_expiry_seconds{instance="a"}', values: '1213200x30'} # 14 days and an hour
    alert_rule_test:
      - eval_time: 30m
        alertname: AmporaCertificateExpires
        exp_alerts: []
      - eval_time: 2h
        alertname: AmporaCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A certificate of a expires within 14 days.
              action: replace the files; the node reads them while it runs
