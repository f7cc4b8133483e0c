extensions:
  opamp:
    # In a pod, leave out both lines with this file.
    instance_uid: ${file:/etc/otelcol-contrib/instance-uid}
    server:
      ws:
        endpoint: {{endpoint}}
        headers: {Authorization: "Bearer {{token}}"}
        tls: {insecure: {{insecure}}}
    agent_description:
      non_identifying_attributes: {{labels}}
service:
  extensions: [opamp]
  telemetry:
    resource: {service.instance.id: "${file:/etc/otelcol-contrib/instance-uid}"}
    metrics:
      readers:
        # The collector has this reader by default. Keep your own instead, if you have any.
        - pull: {exporter: {prometheus: {host: localhost, port: 8888, without_type_suffix: true, without_units: true, without_scope_info: true}}}
        # This one gives Ampora the flow.
        - periodic:
            exporter:
              otlp:
                protocol: http/protobuf
                endpoint: {{origin}}/v1/metrics
                headers: [{name: Authorization, value: "Bearer {{token}}"}]
