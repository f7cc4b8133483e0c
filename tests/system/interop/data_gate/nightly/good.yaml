# The version that works. The tests derive the others from it by replacing text.
receivers:
  otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:RECEIVER_PORT}"}}}
processors:
  memory_limiter: {check_interval: 1s, limit_mib: 1024}
  filter/noise:
    log_conditions: ['log.body == "noise"']
  transform/site:
    trace_statements: ['set(span.attributes["site"], "oslo")']
  probabilistic_sampler: {sampling_percentage: 100}
  batch: {timeout: 200ms}
exporters:
  nop:
  otlp_http/traces:
    endpoint: http://${env:BACKEND}/traces
    headers: {x-tenant: known}
    # All collectors must notice the end of an outage within one interval of their own metrics, as they do at 60 s.
    retry_on_failure: &retry {initial_interval: 500ms, max_interval: 1s}
  otlp_http/archive:
    endpoint: http://${env:BACKEND}/archive
    headers: {x-tenant: known}
    retry_on_failure: *retry
  otlp_http/logs:
    endpoint: http://${env:BACKEND}/logs
    headers: {x-tenant: known-for-logs}
    retry_on_failure: *retry
service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, transform/site, probabilistic_sampler, batch]
      exporters: [otlp_http/traces, otlp_http/archive]
    logs: {receivers: [otlp], processors: [memory_limiter, filter/noise, batch], exporters: [otlp_http/logs]}
