{{/* The keys that must match the rest of the chart. `config` cannot set them. */}}
{{- define "ampora.managedConfig" -}}
{{- $any := .Values.cluster.ipv6 | ternary "[::]" "0.0.0.0" -}}
node:
  # A subdirectory, because the root of a volume belongs to root and contains lost+found.
  data_dir: /var/lib/ampora/data
opamp:
  listen: "{{ $any }}:4320"
  auth: {{ .Values.agents.auth }}
  {{- if .Values.agents.tlsSecret }}
  tls: {cert_file: /run/ampora/agents-tls/tls.crt, key_file: /run/ampora/agents-tls/tls.key}
  {{- end }}
admin:
  listen: "{{ $any }}:4321"
  insecure: {{ .Values.admin.insecure }}
  {{- if .Values.admin.tlsSecret }}
  tls: {cert_file: /run/ampora/admin-tls/tls.crt, key_file: /run/ampora/admin-tls/tls.key}
  {{- end }}
peer:
  listen: "{{ $any }}:4322"
cluster:
  secret_file: /run/ampora/cluster/secret
  seeds:
    {{- range until (int .Values.replicas) }}
    - {{ include "ampora.name" $ }}-{{ . }}{{ include "ampora.peerSuffix" $ }}
    {{- end }}
{{- if .Values.postgres.existingSecret }}
postgres: {url_file: /run/ampora/postgres/url}
{{- end }}
{{- if .Values.secretsKey.existingSecret }}
secrets: {key_file: /run/ampora/secrets-key/key}
{{- end }}
{{- if .Values.oidc.existingSecret }}
oidc: {client_secret_file: /run/ampora/oidc/clientSecret}
{{- end }}
{{- end -}}

{{/* The keys that `config` can override. */}}
{{- define "ampora.defaultConfig" -}}
{{- $name := include "ampora.name" . -}}
{{- $namespace := .Release.Namespace -}}
agents:
  # A digest in the tag belongs to the image of the server.
  collector_image: "{{ .Values.image.repository }}-collector:{{ include "ampora.tag" . | splitList "@" | first }}"
opamp:
  {{- with include "ampora.host" .Values.agents }}
  advertise: {{ . }}:443
  {{- else }}
  advertise: {{ $name }}-agents.{{ $namespace }}.svc.{{ .Values.cluster.domain }}:4320
  {{- end }}
admin:
  hosts:
    - {{ $name }}-admin
    - {{ $name }}-admin.{{ $namespace }}
    - {{ $name }}-admin.{{ $namespace }}.svc
    - {{ $name }}-admin.{{ $namespace }}.svc.{{ .Values.cluster.domain }}
  {{- with include "ampora.host" .Values.admin }}
  public_url: https://{{ . }}
  {{- end }}
{{- end -}}

{{- define "ampora.config" -}}
{{- $defaults := include "ampora.defaultConfig" . | fromYaml -}}
{{- $managed := include "ampora.managedConfig" . | fromYaml -}}
{{- $hosts := dict "hosts" (concat $defaults.admin.hosts (dig "admin" "hosts" list .Values.config)) -}}
{{- mergeOverwrite $defaults (deepCopy .Values.config) (dict "admin" $hosts) $managed | toYaml -}}
{{- end -}}

{{/* The dotted paths of all values below `.tree`, separated by spaces. Each begins with `.path`. */}}
{{- define "ampora.keyPaths" -}}
{{- range $key, $value := .tree -}}
{{- $path := printf "%s.%s" $.path $key -}}
{{- if kindIs "map" $value }}{{ include "ampora.keyPaths" (dict "path" $path "tree" $value) }}{{ else }} {{ $path }}{{ end -}}
{{- end -}}
{{- end -}}
