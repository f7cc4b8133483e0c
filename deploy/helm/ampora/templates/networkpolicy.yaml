{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ampora.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "ampora.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 4320}]
      {{- with .Values.networkPolicy.agentsFrom }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{port: 4321}]
      {{- with .Values.networkPolicy.adminFrom }}
      from: {{ dict "matchLabels" (include "ampora.applySelector" $ | fromYaml) | dict "podSelector" | append . | toJson }}
      {{- end }}
    - ports: [{port: 4322}]
      from:
        - podSelector:
            matchLabels:
              {{- include "ampora.selector" . | nindent 14 }}
{{- end }}
