apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ampora.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
data:
  ampora.yaml: |
    {{- include "ampora.config" . | nindent 4 }}
