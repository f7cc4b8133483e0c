{{- /* Combinations of values that cannot work. The schema checks single values, but its errors cannot give a reason. */ -}}
{{- $problems := list -}}
{{- with .Values -}}
{{- if not .image.repository -}}
  {{- $problems = append $problems "image.repository is required: name that of a release, or build the image with `make images`" -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][^.]*$" $.Release.Name) -}}
  {{- $problems = append $problems "the name of the release must start with a letter and have no dots: services are named after it" -}}
{{- end -}}
{{- if has (int .replicas) (list 2 4) -}}
  {{- $problems = append $problems "replicas must be 1, 3 or 5: an even number survives no more failures than the odd number below it" -}}
{{- end -}}
{{- if eq (empty .admin.tlsSecret) (not .admin.insecure) -}}
  {{- $problems = append $problems "set either admin.tlsSecret, or admin.insecure=true if tokens may cross the pod network unencrypted" -}}
{{- end -}}
{{- range $listener, $values := pick . "agents" "admin" -}}
  {{- range $kind, $route := pick $values "ingress" "httpRoute" -}}
    {{- if and $route.enabled (not $route.host) -}}
      {{- $problems = append $problems (printf "%s.%s needs a host: the nodes print it in links and instructions" $listener $kind) -}}
    {{- end -}}
  {{- end -}}
  {{- if and $values.httpRoute.enabled (not $values.httpRoute.parentRefs) -}}
    {{- $problems = append $problems (printf "%s.httpRoute needs parentRefs: no Gateway would serve it" $listener) -}}
  {{- end -}}
  {{- if and $values.service.loadBalancerSourceRanges (ne $values.service.type "LoadBalancer") -}}
    {{- $problems = append $problems (printf "%s.service.loadBalancerSourceRanges needs the type LoadBalancer" $listener) -}}
  {{- end -}}
{{- end -}}
{{- if and (dig "oidc" "issuer" "" .config) (not (include "ampora.host" .admin)) (not (dig "admin" "public_url" "" .config)) -}}
  {{- $problems = append $problems "config.oidc.issuer needs admin.ingress, admin.httpRoute or config.admin.public_url: the provider sends people back there" -}}
{{- end -}}
{{- if and .apply.git.repository .apply.configMaps -}}
  {{- $problems = append $problems "set either apply.git.repository or apply.configMaps: the pod applies one directory" -}}
{{- else if or .apply.git.repository .apply.configMaps -}}
  {{- if not .apply.tokenSecret -}}
    {{- $problems = append $problems "apply.tokenSecret is required: create a token with `ampora admin tokens create`" -}}
  {{- end -}}
  {{- if and .admin.tlsSecret (not .apply.url) -}}
    {{- $problems = append $problems "apply.url is required with admin.tlsSecret: the certificate must name its host" -}}
  {{- end -}}
{{- end -}}
{{- range $label, $_ := include "ampora.labels" $ | fromYaml -}}
  {{- if hasKey $.Values.podLabels $label -}}
    {{- $problems = append $problems (printf "podLabels cannot set %s: the chart sets it" $label) -}}
  {{- end -}}
{{- end -}}
{{- with .monitoring.serviceMonitor -}}
  {{- if and .enabled $.Values.admin.tlsSecret (not .tlsConfig) -}}
    {{- $problems = append $problems "monitoring.serviceMonitor.tlsConfig is required with admin.tlsSecret: Prometheus connects to IP addresses, which the certificate does not name" -}}
  {{- end -}}
  {{- if and .enabled (eq (dig "metrics" "auth" "" $.Values.config) "token") (not .tokenSecret) -}}
    {{- $problems = append $problems "monitoring.serviceMonitor.tokenSecret is required: config.metrics.auth refuses scrapes without a token" -}}
  {{- end -}}
  {{- if and $.Values.monitoring.rules.enabled (not .enabled) -}}
    {{- $problems = append $problems "monitoring.rules needs monitoring.serviceMonitor: the rules select the job that it creates" -}}
  {{- end -}}
{{- end -}}
{{- $managed := include "ampora.managedConfig" $ | fromYaml -}}
{{- $reasons := dict
  "node.id" "each pod needs its own"
  "node.name" "each pod needs its own"
  "peer.advertise" "each pod needs its own"
  "cluster.join" "the pods find each other"
  "metrics.listen" "the probes and the ServiceMonitor use the admin listener"
  "admin.tls" "use admin.tlsSecret; probes cannot present client certificates" -}}
{{- range $section, $keys := .config -}}
  {{- range $key, $_ := $keys -}}
    {{- $reason := get $reasons (printf "%s.%s" $section $key) -}}
    {{- /* `opamp.tls` is merged, so that it can add a client CA. */ -}}
    {{- if or $reason (and (ne $key "tls") (hasKey (get $managed $section | default dict) $key)) -}}
      {{- $problems = append $problems (printf "config.%s.%s cannot be set: %s" $section $key ($reason | default "the chart derives it from other values")) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $secrets := dict
  "backup.s3.secret_access_key" "secret_access_key_file with extraVolumes"
  "cluster.secret" "cluster.existingSecret"
  "connection_strings.ampora" "postgres.existingSecret"
  "connection_strings.ampora_read" "postgres.read_url_file with extraVolumes"
  "oidc.client_secret" "oidc.existingSecret"
  "authentication.oidc.client_secret" "oidc.existingSecret"
  "postgres.url" "postgres.existingSecret"
  "postgres.read_url" "read_url_file with extraVolumes" -}}
{{- range $path := include "ampora.keyPaths" (dict "path" "config" "tree" .config) | splitList " " -}}
  {{- range $key, $instead := $secrets -}}
    {{- /* A node also accepts keys in another case, without underscores, and with colons. */ -}}
    {{- if eq ($path | lower | replace "_" "" | replace ":" ".") (printf "config.%s" $key | replace "_" "") -}}
      {{- $problems = append $problems (printf "%s cannot be set: a ConfigMap is not secret; use %s" $path $instead) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace (include "ampora.name" $) -}}
{{- if gt (dig "spec" "replicas" 0 $running | int) (int .replicas) -}}
  {{- $problems = append $problems "fewer replicas can lose the quorum: first run `ampora cluster remove` for the last pods, then `kubectl scale`" -}}
{{- end -}}
{{- end -}}
{{- if $problems -}}
  {{- fail (printf "\n- %s" (join "\n- " $problems)) -}}
{{- end -}}
