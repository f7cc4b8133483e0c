# Recording and alerting rules for Prometheus. Add this file to `rule_files`, and scrape every node as job "ampora".
#
# Each node reports the whole fleet in ampora_agents, ampora_agents_config*, ampora_agents_unhealthy and
# ampora_incidents, unless it is cut off: take max() over the nodes of a cluster, never sum(). Sessions and counters belong to one
# node each: take sum(). Every selector names the job, so that a copy of this file can watch another cluster;
# the Helm chart makes such a copy. docs/guides/monitoring.md has a runbook line for each alert.
groups:
  - name: ampora-fleet
    rules:
      - record: ampora:agents:max
        expr: max by (job, namespace, state) (ampora_agents{job="ampora"})
      - record: ampora:agents_config:max
        expr: max by (job, namespace, state) (ampora_agents_config{job="ampora"})
      - record: ampora:sessions:sum
        expr: sum by (job, namespace) (ampora_opamp_active_sessions{job="ampora"})

      # A loss that a revision causes belongs to the incident of its rollout, which is an error while the loss lasts.
      - alert: AmporaCriticalIncident
        expr: |
          max by (job, namespace, kind) (
            ampora_incidents{job="ampora",kind=~"data_loss|silence|agents_lost"}
              or ampora_incidents{job="ampora",kind=~"rollout_stopped|agents_reverted",severity="error"}
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "Telemetry is being lost: an incident of the kind {{ $labels.kind }} is open."
          action: ampora status describes it; ampora timeline shows what changed

      # Every other incident, also of a future kind. AmporaNodeDown and AmporaNoLeader cover the two that are left out.
      - alert: AmporaIncident
        expr: |
          max by (job, namespace, kind) (
            ampora_incidents{job="ampora",kind!~"data_loss|silence|agents_lost|node_down|no_quorum"}
              unless ampora_incidents{job="ampora",kind=~"rollout_stopped|agents_reverted",severity="error"}
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "An incident of the kind {{ $labels.kind }} is open."
          action: ampora status describes it

      - alert: AmporaRolloutPaused
        expr: max by (job, namespace) (ampora_rollouts{job="ampora",state="paused"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A rollout is paused, and its canaries keep a version that may lose data.
          action: ampora rollouts list; ampora rollouts show GROUP gives the reason; then resume it or roll it back

  - name: ampora-nodes
    rules:
      # Service discovery may drop the target of a dead node, so the other nodes report it too.
      - alert: AmporaNodeDown
        expr: |
          up{job="ampora"} == 0
            or max by (job, namespace) (ampora_incidents{job="ampora",kind="node_down"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.instance }}Node {{ . }} cannot be scraped.{{ else }}A member of the cluster is dead or cut off.{{ end }}"
          action: ampora cluster status at another node

      - alert: AmporaClusterSplit
        expr: count by (job, namespace) (count by (job, namespace, cluster_id) (ampora_cluster_info{job="ampora"})) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The nodes belong to different clusters, as when one has started with an empty disk.
          action: stop the node whose cluster_id differs in ampora_cluster_info, and follow docs/runbooks/node-lost.md

      - alert: AmporaNodeRestarting
        expr: changes(process_start_time_seconds{job="ampora"}[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted more than three times in half an hour."
          action: read the end of its previous log, and check its memory limit

      - alert: AmporaClockWrong
        expr: abs(ampora_clock_offset_seconds{job="ampora"}) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from cluster time by more than a minute."
          action: repair its time synchronization; the cluster uses the time of the majority meanwhile

      - alert: AmporaClockInDoubt
        expr: min by (job, namespace) (ampora_clock_in_doubt{job="ampora"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The time has jumped, the cluster was down for long, or its clocks disagree.
          action: check the clocks of all nodes, and correct a wrong time within the hour

      # A leader that has lost its quorum still calls itself the leader.
      - alert: AmporaNoLeader
        expr: |
          sum by (job, namespace) (ampora_raft_leader{job="ampora"}) == 0
            or min by (job, namespace) (ampora_health_state{job="ampora", subsystem="raft"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader. Collectors keep running; changes are refused.
          action: ampora cluster status

      - alert: AmporaNodeDegraded
        expr: ampora_health_state{job="ampora"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subsystem }} of {{ $labels.instance }} is degraded or failed."
          action: ampora status shows the reason

      - alert: AmporaNodeFull
        expr: ampora_opamp_connections{job="ampora"} > 0.9 * ampora_opamp_max_connections{job="ampora"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to its connection limit."
          action: raise opamp.max_connections, or add a node

      # A node may lose events before its first scrape, which no rate shows.
      - alert: AmporaHistoryLost
        expr: |
          sum by (job, namespace, instance, reason) (rate(ampora_history_dropped_total{job="ampora", reason!="superseded"}[15m])) > 0
            or sum by (job, namespace, instance, reason) (
              ampora_history_dropped_total{job="ampora", reason!="superseded"} > 0
                and on (job, namespace, instance) time() - process_start_time_seconds{job="ampora"} < 900
            )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops history: {{ $labels.reason }}."
          action: docs/guides/monitoring.md explains each reason

      - alert: AmporaCertificateExpires
        expr: ampora_tls_certificate_expiration_timestamp_seconds{job="ampora"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          action: replace the files; the node reads them while it runs

      - alert: AmporaAgentCertificatesExpire
        expr: max by (job, namespace) (ampora_agent_certificates_expiring{job="ampora"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} connected agents have not renewed their certificates."
          action: docs/guides/identity.md explains how to find them; run ampora enroll on their hosts

      - alert: AmporaNotScraped
        expr: absent(up{job="ampora"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus knows no node of this cluster, so no other alert can fire.
          action: check that nodes run, and that the scrape job has the name that the rules use

      - alert: AmporaMessagesRejected
        expr: sum by (job, namespace, instance, reason) (rate(ampora_opamp_frames_rejected_total{job="ampora"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps rejecting messages of agents: {{ $labels.reason }}."
          action: the log of the node names the senders

      - alert: AmporaDispatchesMissAgents
        expr: sum by (job, namespace) (rate(ampora_dispatch_no_session_total{job="ampora"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Dispatches keep targeting agents that are offline.
          action: ampora timeline --kind agent; ampora agents list --state disconnected

      - alert: AmporaReportsDelayed
        expr: ampora_opamp_report_lag_seconds{job="ampora"} > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Agents of {{ $labels.instance }} report faster than it may write to the log."
          action: look for agents that crash in a loop, or add a node

      - alert: AmporaFleetChatty
        expr: sum by (job, namespace, instance) (rate(ampora_live_bus_events_total{job="ampora", direction="published"}[5m])) > 500
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} publishes more than 500 changes per second."
          action: look for agents that reconnect or change their health in a loop

      - alert: AmporaMemoryHigh
        expr: process_resident_memory_bytes{job="ampora"} > 3e9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more memory than planned."
          action: add memory or a node; adapt this threshold to the machine

      - alert: AmporaHealthFlapping
        expr: changes(ampora_health_state{job="ampora"}[30m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subsystem }} of {{ $labels.instance }} keeps changing its state."
          action: ampora status --watch shows the reason

      - alert: AmporaTaskPanicked
        expr: increase(ampora_task_panics_total{job="ampora"}[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The task {{ $labels.task }} of {{ $labels.instance }} has panicked."
          action: search the log of that node for "panicked", and report the bug

      - alert: AmporaLeaseFlapping
        expr: sum by (job, namespace, lease) (increase(ampora_leader_lease_acquisitions_total{job="ampora"}[30m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The lease {{ $labels.lease }} keeps changing its holder."
          action: ampora cluster leases; look for restarts, slow disks and packet loss

      - alert: AmporaReplicationLagging
        expr: |
          ampora_raft_replication_lag{job="ampora"} > 1000
            and on (instance) ampora_raft_leader{job="ampora"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is behind the leader."
          action: ampora cluster status; check the disk and the network of that node

      - alert: AmporaCommitsSlow
        expr: histogram_quantile(0.95, rate(ampora_raft_propose_duration_seconds_bucket{job="ampora"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Changes at {{ $labels.instance }} take more than half a second to commit."
          action: check the disks of the voters and the network between them

      - alert: AmporaRegionUnreachable
        expr: ampora_region_reachable{job="ampora"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the region {{ $labels.region }}. Its own agents are not affected."
          action: ampora cluster regions list

      - alert: AmporaPostgresSlow
        expr: |
          histogram_quantile(0.95, sum by (job, namespace, target, le) (
            rate(ampora_db_query_duration_seconds_bucket{job="ampora", target!="embedded"}[5m])
          )) > 0.1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Queries at the {{ $labels.target }} take more than 100 ms. Only history is affected."
          action: check the load and the locks of Postgres

      - alert: AmporaBackupOverdue
        expr: min by (job, namespace) (ampora_backup_age_seconds{job="ampora"} / ampora_backup_max_age_seconds) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No scheduled backup has succeeded for two intervals.
          action: follow docs/runbooks/backup-overdue.md

      - alert: AmporaPackageMissing
        expr: min by (job, namespace) (ampora_package_files_missing{job="ampora"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Every node lacks the file of a collector, so new hosts cannot download it.
          action: upload it again with ampora admin packages put

      - alert: AmporaHistoryDelayed
        expr: ampora_history_lag_seconds{job="ampora"} > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "History of {{ $labels.instance }} is waiting in its spool."
          action: ampora status shows why Postgres does not take it

      - alert: AmporaNotificationsDelayed
        expr: max by (job, namespace) (ampora_notification_delay_seconds{job="ampora"}) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The messages of a notification are not being delivered.
          action: ampora admin notifications list shows the error

      # One failure counts, because people sign in rarely.
      - alert: AmporaIssuerUnreachable
        expr: increase(ampora_issuer_failures_total{job="ampora"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Sign-ins or JWTs fail at {{ $labels.instance }}, because their issuer does not answer."
          action: the log of the node states the reason; API tokens keep working
