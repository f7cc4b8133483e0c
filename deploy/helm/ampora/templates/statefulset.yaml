{{- $name := include "ampora.name" . }}
{{- $scheme := empty .Values.admin.tlsSecret | ternary "HTTP" "HTTPS" }}
{{- $secrets := dict
  "cluster" (.Values.cluster.existingSecret | default (printf "%s-cluster" $name))
  "agents-tls" .Values.agents.tlsSecret
  "admin-tls" .Values.admin.tlsSecret
  "secrets-key" .Values.secretsKey.existingSecret
  "oidc" .Values.oidc.existingSecret
  "postgres" .Values.postgres.existingSecret }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ampora.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "ampora.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No node becomes ready without the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # Time for agents to reconnect and for a new node to become a voter.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "ampora.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ampora.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "ampora.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- with include "ampora.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: {{ .Values.serviceAccount.mountToken }}
      # The variables of a service named ampora would look like settings.
      enableServiceLinks: false
      # As process 1, a node that is still waiting for its cluster would ignore SIGTERM.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: {{ dig "node" "drain_seconds" 30 .Values.config | add 15 }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- $pods := dict "matchLabels" (include "ampora.selector" . | fromYaml) }}
      {{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $machine }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $machine }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {{ toJson $pods }}
      containers:
        - name: ampora
          image: "{{ .Values.image.repository }}:{{ include "ampora.tag" . }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          env:
            - name: AMPORA_NODE__NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: AMPORA_PEER__ADVERTISE
              value: $(AMPORA_NODE__NAME){{ include "ampora.peerSuffix" . }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: agents, containerPort: 4320}
            - {name: admin, containerPort: 4321}
            - {name: peer, containerPort: 4322}
          # Not /health/startup: a restart does not help a member that waits for a quorum or is catching up.
          startupProbe:
            httpGet: {path: /health/live, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /health/live, port: admin, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ampora}
            - {name: config, mountPath: /etc/ampora, readOnly: true}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /run/ampora/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ quote $secret }}
        {{- end }}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
