{{- if or .Values.apply.git.repository .Values.apply.configMaps }}
{{- $name := include "ampora.name" . }}
{{- $apply := .Values.apply }}
{{- $secrets := dict "ca" $apply.caSecret "values" $apply.valuesSecret }}
{{- $security := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" . | nindent 4 }}
spec:
  # Two pods could apply different commits in turns.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "ampora.applySelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ampora.applySelector" . | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- range $key, $value := pick .Values "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      containers:
        - name: apply
          image: "{{ .Values.image.repository }}:{{ include "ampora.tag" . }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - apply
            - {{ empty $apply.git.repository | ternary "" (print "/current/" $apply.git.path) | print "--from=/fleet" | quote }}
            {{- if $apply.valuesSecret }}
            - --secrets=/run/ampora/values
            {{- end }}
            {{- range $apply.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: AMPORA_URL, value: {{ $apply.url | default (printf "http://%s-admin:4321" $name) | quote }}}
            - name: AMPORA_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ quote $apply.tokenSecret }}, key: token}
            {{- if $apply.caSecret }}
            - {name: AMPORA_CA_FILE, value: /run/ampora/ca/ca.crt}
            {{- end }}
          resources: {{ toJson $apply.resources }}
          securityContext: {{ toJson $security }}
          volumeMounts:
            {{- if $apply.git.repository }}
            - {name: checkout, mountPath: /fleet, readOnly: true}
            {{- end }}
            {{- range $folder, $_ := $apply.configMaps }}
            - {name: folder-{{ sha256sum $folder | trunc 12 }}, mountPath: {{ print "/fleet/" $folder | quote }}, readOnly: true}
            {{- end }}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /run/ampora/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
        {{- if $apply.git.repository }}
        - name: git-sync
          image: {{ quote $apply.git.image }}
          args:
            - {{ print "--repo=" $apply.git.repository | quote }}
            - {{ print "--ref=" $apply.git.ref | quote }}
            - --root=/fleet
            - --link=current
          {{- with $apply.git.existingSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          resources: {{ toJson $apply.resources }}
          securityContext: {{ toJson $security }}
          volumeMounts:
            - {name: checkout, mountPath: /fleet}
            - {name: scratch, mountPath: /tmp}
        {{- end }}
      volumes:
        {{- if $apply.git.repository }}
        - {name: checkout, emptyDir: {}}
        - {name: scratch, emptyDir: {}}
        {{- end }}
        {{- range $folder, $map := $apply.configMaps }}
        - {name: folder-{{ sha256sum $folder | trunc 12 }}, configMap: {name: {{ quote $map }}}}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
        {{- end }}
{{- end }}
