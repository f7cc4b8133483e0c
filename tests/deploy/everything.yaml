# Values that enable every part of the chart.
image: {repository: registry.example/ampora, pullSecrets: [{name: registry}]}
cluster: {existingSecret: own, domain: example.internal, ipv6: true}
agents:
  tlsSecret: certificate
  service: {type: LoadBalancer, loadBalancerSourceRanges: [192.0.2.0/24]}
  ingress: {enabled: true, className: edge, host: opamp.example.com, tlsSecret: public}
admin:
  tlsSecret: certificate
  ingress: {enabled: true, host: ampora.example.com}
  httpRoute: {enabled: true, host: ampora.example.com, parentRefs: [{name: edge}]}
postgres: {existingSecret: database}
secretsKey: {existingSecret: vault}
oidc: {existingSecret: provider}
config:
  oidc: {issuer: "https://id.example.com", client_id: ampora}
  node: {drain_seconds: 60}
  opamp: {max_message_bytes: 20971520}
  metrics: {auth: token}
antiAffinity: preferred
podLabels: {team: platform}
serviceAccount: {create: true, annotations: {owner: platform}}
extraEnv: [{name: NO_PROXY, value: "*"}]
nodeSelector: {disk: fast}
storage: {className: fast}
networkPolicy:
  adminFrom: [{namespaceSelector: {matchLabels: {team: platform}}}]
monitoring:
  labels: {release: prometheus}
  serviceMonitor: {enabled: true, tlsConfig: {serverName: ampora.example.com}, tokenSecret: scraper}
  rules: {enabled: true, memoryBytes: 7000000000}
  dashboard: {enabled: true}
apply:
  {tokenSecret: ci, url: "https://ampora.example.com", caSecret: authority, valuesSecret: keys,
   git: {repository: "https://git.example.com/fleet", path: prod, existingSecret: git}}
