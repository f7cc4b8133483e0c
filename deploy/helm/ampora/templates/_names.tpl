{{/* The label that Kubernetes derives from the name of a StatefulSet leaves it 52 characters. */}}
{{- define "ampora.name" -}}
{{- $name := contains "ampora" .Release.Name | ternary .Release.Name (printf "%s-ampora" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "ampora.selector" -}}
app.kubernetes.io/name: ampora
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The services must not select the pod that applies a directory. */}}
{{- define "ampora.applySelector" -}}
app.kubernetes.io/name: ampora-apply
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "ampora.labels" -}}
{{ include "ampora.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "ampora.tag" -}}
{{- .Values.image.tag | default .Chart.AppVersion -}}
{{- end -}}

{{/* The public name of the listener whose values these are; empty without an Ingress or an HTTPRoute. */}}
{{- define "ampora.host" -}}
{{- if .ingress.enabled }}{{ .ingress.host }}{{ else if .httpRoute.enabled }}{{ .httpRoute.host }}{{ end -}}
{{- end -}}

{{/* Empty for the default account of the namespace. */}}
{{- define "ampora.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "ampora.name" .) "") -}}
{{- end -}}

{{/* The part of a peer address that follows the name of the pod. */}}
{{- define "ampora.peerSuffix" -}}
.{{ include "ampora.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.cluster.domain }}:4322
{{- end -}}
