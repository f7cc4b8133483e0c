server:
  endpoint: {{endpoint}}
  headers: {Authorization: ["Bearer {{token}}"]}
capabilities:
  accepts_remote_config: true
  accepts_restart_command: true
  reports_available_components: true
  # Supervisors before 0.161 also need:
  # reports_remote_config: true
agent:
  executable: /usr/bin/otelcol-contrib
  # Keeps the pipelines of an existing collector; `ampora agents adopt` can then take them over:
  # config_files: [/etc/otelcol-contrib/config.yaml]
  description:
    non_identifying_attributes: {{labels}}
storage:
  directory: ./supervisor-data
