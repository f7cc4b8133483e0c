server:
  endpoint: {{endpoint}}
  headers: {Authorization: ["Bearer {{token}}"]}
capabilities:
  accepts_remote_config: true
  accepts_restart_command: true
  reports_available_components: true
  reports_own_logs: true
  # Supervisors before 0.161 also need:
  # reports_remote_config: true
agent:
  executable: /usr/bin/otelcol-contrib
  # Reports why a collector crashed. Remove this line if an older supervisor, such as 0.149, refuses it:
  collector_crash_log_snippet_kib: 4
  # Keeps the pipelines of an existing collector; `ampora agents adopt` can then take them over:
  # config_files: [/etc/otelcol-contrib/config.yaml]
  description:
    non_identifying_attributes: {{labels}}
storage:
  # Holds the identity of this agent. Keep it, and do not copy it to other hosts.
  directory: /var/lib/otelcol/supervisor
