apiVersion: v1
kind: Service
metadata:
  name: {{ include "ampora.name" $ }}-nodes
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "ampora.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 4321, targetPort: admin}
    - {name: peer, port: 4322, targetPort: peer}
{{- range $listener, $port := dict "agents" 4320 "admin" 4321 }}
{{- $values := get $.Values $listener }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ampora.name" $ }}-{{ $listener }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
  annotations: {{ toJson $values.service.annotations }}
spec:
  type: {{ $values.service.type }}
  {{- with $values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "ampora.selector" $ | nindent 4 }}
  ports:
    - name: {{ $listener }}
      port: {{ $port }}
      targetPort: {{ $listener }}
      appProtocol: {{ empty $values.tlsSecret | ternary "http" "https" }}
{{- end }}
