extensions:
  opamp:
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
