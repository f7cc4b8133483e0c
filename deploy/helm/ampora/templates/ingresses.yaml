{{- $exportPaths := list "/v1/metrics" "/v1/logs" "/v1/volume" "/v1/taps" }}
{{- $agentPaths := concat (list (dig "opamp" "path" "/v1/opamp" .Values.config)) $exportPaths (list "/v1/packages") }}
{{- range $listener, $paths := dict "agents" $agentPaths "admin" (list "/") }}
{{- $ingress := (get $.Values $listener).ingress }}
{{- if $ingress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "ampora.name" $ }}-{{ $listener }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
  annotations: {{ toJson $ingress.annotations }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote $ingress.host }}]
      {{- with $ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $ingress.host }}
      http:
        paths:
          {{- range $path := $paths }}
          - path: {{ quote $path }}
            pathType: Prefix
            backend:
              service:
                name: {{ include "ampora.name" $ }}-{{ $listener }}
                port:
                  name: {{ $listener }}
          {{- end }}
{{- end }}
{{- $route := (get $.Values $listener).httpRoute }}
{{- if $route.enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ include "ampora.name" $ }}-{{ $listener }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
  annotations: {{ toJson $route.annotations }}
spec:
  parentRefs: {{ toJson $route.parentRefs }}
  hostnames: [{{ quote $route.host }}]
  rules:
    {{- range $path := $paths }}
    - matches: [{path: {type: PathPrefix, value: {{ quote $path }}}}]
      backendRefs: [{name: {{ include "ampora.name" $ }}-{{ $listener }}, port: {{ eq $listener "agents" | ternary 4320 4321 }}}]
      {{- if not (has $path $exportPaths) }}
      # WebSockets, downloads and streams of events stay open.
      timeouts: {request: 0s}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
