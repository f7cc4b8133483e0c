# promtool test rules deploy/prometheus/ampora-rules-test.yml
rule_files: [ampora-rules.yml]
evaluation_interval: 1m
tests:
  - name: three nodes that report the same fleet are not added up
    interval: 1m
    input_series:
      - {series: 'ampora_agents{state="connected",job="ampora",instance="a"}', values: '10x30'}
      - {series: 'ampora_agents{state="connected",job="ampora",instance="b"}', values: '10x30'}
      - {series: 'ampora_agents{state="connected",job="ampora",instance="c"}', values: '10x30'}
    promql_expr_test:
      - expr: ampora:agents:max
        eval_time: 5m
        exp_samples: [{labels: 'ampora:agents:max{job="ampora",state="connected"}', value: 10}]

  - name: no leader and a full node
    interval: 1m
    input_series:
      - {series: 'ampora_raft_leader{job="ampora",instance="a"}', values: '0x40'}
      - {series: 'ampora_raft_leader{job="ampora",instance="b"}', values: '0x40'}
      - {series: 'ampora_opamp_connections{job="ampora",instance="a"}', values: '95x40'}
      # The agents of this node are behind two gateways.
      - {series: 'ampora_opamp_active_sessions{job="ampora",instance="b",transport="websocket"}', values: '500x40'}
      - {series: 'ampora_opamp_connections{job="ampora",instance="b"}', values: '2x40'}
      - {series: 'ampora_opamp_max_connections{job="ampora",instance="b"}', values: '100x40'}
      - {series: 'ampora_opamp_max_connections{job="ampora",instance="a"}', values: '100x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AmporaNoLeader
        exp_alerts:
          - exp_labels: {job: ampora, severity: critical}
            exp_annotations:
              summary: The cluster has no leader. Collectors keep running; changes are refused.
              action: ampora cluster status
      - eval_time: 10m
        alertname: AmporaNodeFull
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: a is close to its connection limit.
              action: raise opamp.max_connections, or add a node

  - name: a certificate is reported 14 days before its end, which is a Unix time
    interval: 5m
    input_series:
      - {series: 'ampora_tls_certificate_expiration_timestamp_seconds{job="ampora",instance="a"}', values: '1213200x30'} # 14 days and an hour
    alert_rule_test:
      - eval_time: 30m
        alertname: AmporaCertificateExpires
        exp_alerts: []
      - eval_time: 2h
        alertname: AmporaCertificateExpires
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: A certificate of a expires within 14 days.
              action: replace the files; the node reads them while it runs

  # In the remaining tests, the first hour is tolerable and the second is not.
  - name: AmporaAgentCertificatesExpire
    interval: 1m
    input_series:
      - {series: 'ampora_agent_certificates_expiring{job="ampora",instance="a"}', values: '0x40 2x80'}
      - {series: 'ampora_agent_certificates_expiring{job="ampora",instance="b"}', values: '0x40 2x80'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaAgentCertificatesExpire, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaAgentCertificatesExpire
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: 2 connected agents have not renewed their certificates.
              action: docs/guides/identity.md explains how to find them; run ampora enroll on their hosts

  - name: AmporaNotScraped
    interval: 1m
    input_series:
      - {series: 'up{job="ampora",instance="a"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaNotScraped, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaNotScraped
        exp_alerts:
          - exp_labels: {job: ampora, severity: critical}
            exp_annotations:
              summary: Prometheus knows no node of this cluster, so no other alert can fire.
              action: check that nodes run, and that the scrape job has the name that the rules use

  - name: AmporaMessagesRejected
    interval: 1m
    input_series:
      - {series: 'ampora_opamp_frames_rejected_total{job="ampora",instance="a",reason="oversize"}', values: '0x30 1x29 2+1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaMessagesRejected, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaMessagesRejected
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, reason: oversize}
            exp_annotations:
              summary: "a keeps rejecting messages of agents: oversize."
              action: the log of the node names the senders

  - name: AmporaDispatchesMissAgents
    interval: 1m
    input_series:
      - {series: 'ampora_dispatch_no_session_total{job="ampora",instance="a"}', values: '3x60 4+1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaDispatchesMissAgents, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaDispatchesMissAgents
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: Dispatches keep targeting agents that are offline.
              action: ampora timeline --kind agent; ampora agents list --state disconnected

  - name: AmporaReportsDelayed
    interval: 1m
    input_series:
      - {series: 'ampora_opamp_report_lag_seconds{job="ampora",instance="a"}', values: '20x60 40x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaReportsDelayed, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaReportsDelayed
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: "Agents of a report faster than it may write to the log."
              action: look for agents that crash in a loop, or add a node

  - name: AmporaFleetChatty
    interval: 1m
    input_series:
      - {series: 'ampora_live_bus_events_total{job="ampora",instance="a",direction="published"}', values: '0+6000x60 400000+40000x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaFleetChatty, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaFleetChatty
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: "a publishes more than 500 changes per second."
              action: look for agents that reconnect or change their health in a loop

  - name: AmporaMemoryHigh
    interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="ampora",instance="a"}', values: '2e9x60 4e9x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaMemoryHigh, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaMemoryHigh
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: "a uses more memory than planned."
              action: add memory or a node; adapt this threshold to the machine

  - name: AmporaHealthFlapping
    interval: 1m
    input_series:
      - {series: 'ampora_health_state{job="ampora",instance="a",subsystem="raft"}', values: '0x40 1 0x60 1 0 1 0 1 0x20'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaHealthFlapping, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaHealthFlapping
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, subsystem: raft}
            exp_annotations:
              summary: "raft of a keeps changing its state."
              action: ampora status --watch shows the reason

  - name: AmporaLeaseFlapping
    interval: 1m
    input_series:
      - {series: 'ampora_leader_lease_acquisitions_total{job="ampora",instance="a",lease="rollout"}', values: '1x40 4x19 5+1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaLeaseFlapping, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaLeaseFlapping
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, lease: rollout}
            exp_annotations:
              summary: "The lease rollout keeps changing its holder."
              action: ampora cluster leases; look for restarts, slow disks and packet loss

  - name: AmporaReplicationLagging
    interval: 1m
    input_series:
      - {series: 'ampora_raft_replication_lag{job="ampora",instance="a",peer="2"}', values: '5000x120'}
      - {series: 'ampora_raft_leader{job="ampora",instance="a"}', values: '0x60 1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaReplicationLagging, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaReplicationLagging
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, peer: "2"}
            exp_annotations:
              summary: "Node 2 is behind the leader."
              action: ampora cluster status; check the disk and the network of that node

  - name: AmporaCommitsSlow
    interval: 1m
    input_series:
      - {series: 'ampora_raft_propose_duration_seconds_bucket{job="ampora",instance="a",le="0.05"}', values: '0+60x60 3600x60'}
      - {series: 'ampora_raft_propose_duration_seconds_bucket{job="ampora",instance="a",le="2.5"}', values: '0+60x121'}
      - {series: 'ampora_raft_propose_duration_seconds_bucket{job="ampora",instance="a",le="+Inf"}', values: '0+60x121'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaCommitsSlow, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaCommitsSlow
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: "Changes at a take more than half a second to commit."
              action: check the disks of the voters and the network between them

  - name: AmporaPostgresSlow
    interval: 1m
    input_series:
      - {series: 'ampora_db_query_duration_seconds_bucket{job="ampora",instance="a",target="primary",le="0.05"}', values: '0+60x60 3600x60'}
      - {series: 'ampora_db_query_duration_seconds_bucket{job="ampora",instance="a",target="primary",le="2.5"}', values: '0+60x121'}
      - {series: 'ampora_db_query_duration_seconds_bucket{job="ampora",instance="a",target="primary",le="+Inf"}', values: '0+60x121'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaPostgresSlow, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaPostgresSlow
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, target: primary}
            exp_annotations:
              summary: "Queries at the primary take more than 100 ms. Only history is affected."
              action: check the load and the locks of Postgres

  - name: AmporaHistoryDelayed
    interval: 1m
    input_series:
      - {series: 'ampora_history_lag_seconds{job="ampora",instance="a"}', values: '200x60 400x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaHistoryDelayed, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaHistoryDelayed
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: "History of a is waiting in its spool."
              action: ampora status shows why Postgres does not take it

  - name: AmporaNotificationsDelayed
    interval: 1m
    input_series:
      - {series: 'ampora_notification_delay_seconds{job="ampora",instance="a"}', values: '0+60x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: AmporaNotificationsDelayed, exp_alerts: []}
      - eval_time: 20m
        alertname: AmporaNotificationsDelayed
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: The messages of a notification are not being delivered.
              action: ampora admin notifications list shows the error

  - name: AmporaPackageMissing
    interval: 1m
    input_series:
      - {series: 'ampora_package_files_missing{job="ampora",instance="a"}', values: '1x120'}
      - {series: 'ampora_package_files_missing{job="ampora",instance="b"}', values: '0x60 1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaPackageMissing, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaPackageMissing
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: Every node lacks the file of a collector, so new hosts cannot download it.
              action: upload it again with ampora admin packages put

  - name: AmporaRolloutPaused
    interval: 1m
    input_series:
      - {series: 'ampora_rollouts{job="ampora",instance="a",state="running"}', values: '1x120'}
      - {series: 'ampora_rollouts{job="ampora",instance="a",state="paused"}', values: '0x40 1x80'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaRolloutPaused, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaRolloutPaused
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: A rollout is paused, and its canaries keep a version that may lose data.
              action: ampora rollouts list; ampora rollouts show GROUP gives the reason; then resume it or roll it back

  - name: AmporaNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="ampora",instance="a"}', values: '1x59 0x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaNodeDown, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaNodeDown
        exp_alerts:
          - exp_labels: {job: ampora, severity: critical, instance: a}
            exp_annotations:
              summary: "Node a cannot be scraped."
              action: ampora cluster status at another node

  - name: AmporaNodeDegraded
    interval: 1m
    input_series:
      - {series: 'ampora_health_state{job="ampora",instance="a",subsystem="raft"}', values: '0x57 1x63'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaNodeDegraded, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaNodeDegraded
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, subsystem: raft}
            exp_annotations:
              summary: "raft of a is degraded or failed."
              action: ampora status shows the reason

  - name: AmporaTaskPanicked
    interval: 1m
    input_series:
      - {series: 'ampora_task_panics_total{job="ampora",instance="a",task="backup"}', values: '0x120'}
      - {series: 'ampora_task_panics_total{job="ampora",instance="a",task="rollout"}', values: '0x60 1x59'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaTaskPanicked, exp_alerts: []}
      - eval_time: 65m
        alertname: AmporaTaskPanicked
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, task: rollout}
            exp_annotations:
              summary: "The task rollout of a has panicked."
              action: search the log of that node for "panicked", and report the bug
      - {eval_time: 2h, alertname: AmporaTaskPanicked, exp_alerts: []}

  - name: AmporaBackupOverdue
    interval: 1m
    input_series:
      - {series: 'ampora_backup_age_seconds{job="ampora",instance="a"}', values: '0+60x120'}
      - {series: 'ampora_backup_max_age_seconds{job="ampora",instance="a"}', values: '3600x120'}
    alert_rule_test:
      - {eval_time: 70m, alertname: AmporaBackupOverdue, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaBackupOverdue
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: No scheduled backup has succeeded for two intervals.
              action: follow docs/runbooks/backup-overdue.md

  - name: AmporaHistoryLost
    interval: 1m
    input_series:
      - {series: 'ampora_history_dropped_total{job="ampora",instance="a",reason="superseded"}', values: '0+1x120'}
      - {series: 'ampora_history_dropped_total{job="ampora",instance="a",reason="spool_full"}', values: '0x60 1+1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaHistoryLost, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaHistoryLost
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, reason: spool_full}
            exp_annotations:
              summary: "a drops history: spool_full."
              action: docs/guides/monitoring.md explains each reason

  - name: a region is away, and is then removed
    interval: 1m
    input_series:
      - {series: 'ampora_region_reachable{job="ampora",instance="a",region="eu"}', values: '1x10 0x10 NaN'}
    alert_rule_test:
      - {eval_time: 14m, alertname: AmporaRegionUnreachable, exp_alerts: []}
      - {eval_time: 23m, alertname: AmporaRegionUnreachable, exp_alerts: []}
      - eval_time: 20m
        alertname: AmporaRegionUnreachable
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a, region: eu}
            exp_annotations:
              summary: a cannot reach the region eu. Its own agents are not affected.
              action: ampora cluster regions list

  - name: a leader without a quorum
    interval: 1m
    input_series:
      - {series: 'ampora_raft_leader{job="ampora",instance="a"}', values: '1x120'}
      - {series: 'ampora_health_state{job="ampora",instance="a",subsystem="raft"}', values: '0x60 1x60'}
      - {series: 'ampora_health_state{job="ampora",instance="b",subsystem="raft"}', values: '1x120'}
      - {series: 'ampora_health_state{job="other",instance="c",subsystem="raft"}', values: '0x120'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaNoLeader, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaNoLeader
        exp_alerts:
          - exp_labels: {job: ampora, severity: critical}
            exp_annotations:
              summary: The cluster has no leader. Collectors keep running; changes are refused.
              action: ampora cluster status

  - name: an issuer fails once
    interval: 1m
    input_series:
      - {series: 'ampora_issuer_failures_total{job="ampora",instance="a"}', values: '0x20 1x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: AmporaIssuerUnreachable, exp_alerts: []}
      - {eval_time: 40m, alertname: AmporaIssuerUnreachable, exp_alerts: []}
      - eval_time: 25m
        alertname: AmporaIssuerUnreachable
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning, instance: a}
            exp_annotations:
              summary: Sign-ins or JWTs fail at a, because their issuer does not answer.
              action: the log of the node states the reason; API tokens keep working

  - name: AmporaCriticalIncident
    interval: 1m
    input_series:
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="data_loss"}', values: '0x60 1x60'}
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="agents_failing"}', values: '0x60 1x60'}
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="node_down"}', values: '0x57 1x63'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaCriticalIncident, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaCriticalIncident
        exp_alerts:
          - exp_labels: {job: ampora, kind: data_loss, severity: critical}
            exp_annotations:
              summary: "Telemetry is being lost: an incident of the kind data_loss is open."
              action: ampora status describes it; ampora timeline shows what changed

  - name: AmporaIncident
    interval: 1m
    input_series:
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="data_loss"}', values: '0x60 1x60'}
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="agents_failing"}', values: '0x60 1x60'}
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="node_down"}', values: '0x57 1x63'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaIncident, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaIncident
        exp_alerts:
          - exp_labels: {job: ampora, kind: agents_failing, severity: warning}
            exp_annotations:
              summary: "An incident of the kind agents_failing is open."
              action: ampora status describes it

  - name: a stopped rollout that goes on losing data
    interval: 1m
    input_series:
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="rollout_stopped",severity="warning"}', values: '1x60 0x60'}
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="rollout_stopped",severity="error"}', values: '0x60 1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaCriticalIncident, exp_alerts: []}
      - {eval_time: 2h, alertname: AmporaIncident, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaCriticalIncident
        exp_alerts:
          - exp_labels: {job: ampora, kind: rollout_stopped, severity: critical}
            exp_annotations:
              summary: "Telemetry is being lost: an incident of the kind rollout_stopped is open."
              action: ampora status describes it; ampora timeline shows what changed

  - name: a dead member whose target is gone
    interval: 1m
    input_series:
      - {series: 'ampora_incidents{job="ampora",instance="a",kind="node_down"}', values: '0x58 1x62'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaNodeDown, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaNodeDown
        exp_alerts:
          - exp_labels: {job: ampora, severity: critical}
            exp_annotations:
              summary: "A member of the cluster is dead or cut off."
              action: ampora cluster status at another node

  - name: AmporaClusterSplit
    interval: 1m
    input_series:
      - {series: 'ampora_cluster_info{job="ampora",instance="a",cluster_id="1"}', values: '1x120'}
      - {series: 'ampora_cluster_info{job="ampora",instance="b",cluster_id="1"}', values: '1x120'}
      - {series: 'ampora_cluster_info{job="ampora",instance="c",cluster_id="2"}', values: '_x60 1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaClusterSplit, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaClusterSplit
        exp_alerts:
          - exp_labels: {job: ampora, severity: critical}
            exp_annotations:
              summary: "The nodes belong to different clusters, as when one has started with an empty disk."
              action: stop the node whose cluster_id differs in ampora_cluster_info, and follow docs/runbooks/node-lost.md

  - name: AmporaNodeRestarting
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="ampora",instance="a"}', values: '0x57 1 2 3 4+1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaNodeRestarting, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaNodeRestarting
        exp_alerts:
          - exp_labels: {job: ampora, instance: a, severity: warning}
            exp_annotations:
              summary: "a has restarted more than three times in half an hour."
              action: read the end of its previous log, and check its memory limit

  - name: AmporaClockWrong
    interval: 1m
    input_series:
      - {series: 'ampora_clock_offset_seconds{job="ampora",instance="a"}', values: '59x60 -61x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaClockWrong, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaClockWrong
        exp_alerts:
          - exp_labels: {job: ampora, instance: a, severity: warning}
            exp_annotations:
              summary: "The clock of a differs from cluster time by more than a minute."
              action: repair its time synchronization; the cluster uses the time of the majority meanwhile

  - name: AmporaClockInDoubt
    interval: 1m
    input_series:
      - {series: 'ampora_clock_in_doubt{job="ampora",instance="a"}', values: '1x120'}
      - {series: 'ampora_clock_in_doubt{job="ampora",instance="b"}', values: '0x60 1x60'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaClockInDoubt, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaClockInDoubt
        exp_alerts:
          - exp_labels: {job: ampora, severity: warning}
            exp_annotations:
              summary: "The time has jumped, the cluster was down for long, or its clocks disagree."
              action: check the clocks of all nodes, and correct a wrong time within the hour

  - name: history that was lost before the first scrape
    interval: 1m
    input_series:
      - {series: 'ampora_history_dropped_total{job="ampora",instance="a",reason="damaged"}', values: '_x110 97x10'}
      - {series: 'process_start_time_seconds{job="ampora",instance="a"}', values: '_x110 6590x10'}
    alert_rule_test:
      - {eval_time: 1h, alertname: AmporaHistoryLost, exp_alerts: []}
      - eval_time: 2h
        alertname: AmporaHistoryLost
        exp_alerts:
          - exp_labels: {job: ampora, instance: a, reason: damaged, severity: warning}
            exp_annotations:
              summary: "a drops history: damaged."
              action: docs/guides/monitoring.md explains each reason
