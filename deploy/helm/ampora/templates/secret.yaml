{{- if not .Values.cluster.existingSecret }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (printf "%s-cluster" (include "ampora.name" .)) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "ampora.name" $ }}-cluster
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $stored | quote }}
{{- end }}
