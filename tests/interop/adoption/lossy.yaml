# Components whose settings a collector reports only with `reports_raw_config`, for the tests of adoption.
receivers:
  host_metrics:
    collection_interval: 1h
    scrapers: {load: , memory: }
  file_log/parsed:
    include: [app.log]
    operators:
      - {type: regex_parser, regex: '^(?P<user>\w+) token=(?P<token>\S+)$$'}
      - {type: add, field: attributes.token, value: "[REDACTED]"}
service:
  pipelines:
    metrics/host: {receivers: [host_metrics], exporters: [debug]}
    logs/parsed: {receivers: [file_log/parsed], exporters: [debug]}
