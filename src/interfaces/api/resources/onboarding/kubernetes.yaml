apiVersion: v1
kind: Namespace
metadata:
  name: ampora-collectors
  # The DaemonSet mounts directories of its node.
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{name}}, namespace: ampora-collectors}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{name}}}
rules:
  - {apiGroups: [""], resources: [endpoints, namespaces, nodes, pods, services], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [replicasets], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [nodes/stats], verbs: [get]} #node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{name}}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{name}}}
subjects: [{kind: ServiceAccount, name: {{name}}, namespace: ampora-collectors}]
---
apiVersion: v1
kind: Service
metadata: {name: {{name}}, namespace: ampora-collectors}
spec:
  selector: {app: {{name}}}
  internalTrafficPolicy: Local #node
  ports: [{name: otlp, port: 4317, appProtocol: grpc}, {name: otlp-http, port: 4318}]
--- #gateway
# Its name resolves to all pods, for exporters that balance the load themselves. #gateway
apiVersion: v1 #gateway
kind: Service #gateway
metadata: {name: {{name}}-pods, namespace: ampora-collectors} #gateway
spec: {clusterIP: None, selector: {app: {{name}}}, ports: [{name: otlp, port: 4317}]} #gateway
--- #gateway
apiVersion: policy/v1 #gateway
kind: PodDisruptionBudget #gateway
metadata: {name: {{name}}, namespace: ampora-collectors} #gateway
spec: {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: {app: {{name}}}}} #gateway
---
apiVersion: apps/v1
kind: DaemonSet #node
kind: Deployment #gateway
metadata: {name: {{name}}, namespace: ampora-collectors}
spec:
  replicas: 2 #gateway
  selector:
    matchLabels: {app: {{name}}}
  template:
    metadata:
      labels: {app: {{name}}}
    spec:
      serviceAccountName: {{name}}
      nodeSelector: {kubernetes.io/os: linux}
      topologySpreadConstraints: #gateway
        - topologyKey: kubernetes.io/hostname #gateway
          maxSkew: 1 #gateway
          whenUnsatisfiable: ScheduleAnyway #gateway
          labelSelector: {matchLabels: {app: {{name}}}} #gateway
      tolerations:
        - {operator: Exists} #node
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 60} #gateway
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 60} #gateway
      securityContext:
        # Only root can read the logs of pods. #node
        runAsUser: 0 #node
        runAsGroup: 0 #node
        runAsUser: 65532 #gateway
        runAsNonRoot: true #gateway
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: collector
          image: {{image}}
          args:
            - enroll
            - --run
            - --url={{endpoint}}
            - --token-file=/var/run/ampora/token #token
            - --supervisor-config=/var/lib/otelcol/supervisor.yaml
            - --fallback=/etc/otelcol-fallback/config.yaml
            - --label=host.name=$(K8S_NODE_NAME) #node
{{label_arguments}}          env:
            - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: K8S_NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: K8S_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: K8S_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: K8S_POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # A collector listens on this address for IPv6 too.
            - {name: OTELCOL_LISTEN, value: "0.0.0.0"}
            - {name: OTELCOL_STATE, value: /var/lib/otelcol/state}
            - {name: HOST_ROOT, value: /hostfs} #node
            - {name: OTEL_RESOURCE_ATTRIBUTES, value: host.name=$(K8S_NODE_NAME)} #node
            - {name: TMPDIR, value: /var/lib/otelcol}
            - {name: GOMEMLIMIT, value: 400MiB} #node
            - {name: GOMEMLIMIT, value: 1600MiB} #gateway
          ports: [{name: otlp, containerPort: 4317}, {name: otlp-http, containerPort: 4318}]
          resources: {requests: {cpu: 50m, memory: 192Mi}, limits: {memory: 512Mi}} #node
          resources: {requests: {cpu: 200m, memory: 512Mi}, limits: {memory: 2Gi}} #gateway
          # The supervisor answers with or without Ampora. A new pod may have to wait for it, and a restart cannot help.
          startupProbe: {httpGet: {path: /health, port: 13134}, periodSeconds: 3, failureThreshold: 999999}
          livenessProbe: {httpGet: {path: /health, port: 13134}, timeoutSeconds: 5, failureThreshold: 9}
          readinessProbe: {httpGet: {path: /health, port: 13134}, timeoutSeconds: 5} #node
          # The Service sends data only to pods whose configuration receives it. #gateway
          readinessProbe: {tcpSocket: {port: otlp}, periodSeconds: 3} #gateway
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: state, mountPath: /var/lib/otelcol}
            - {name: token, mountPath: /var/run/ampora, readOnly: true} #token
            - {name: fallback, mountPath: /etc/otelcol-fallback, readOnly: true}
            - {name: pod-logs, mountPath: /var/log/pods, readOnly: true} #node
            - {name: host, mountPath: /hostfs, readOnly: true, mountPropagation: HostToContainer} #node
      volumes:
        - {name: state, hostPath: {path: /var/lib/ampora-collector, type: DirectoryOrCreate}} #node
        - {name: state, emptyDir: {sizeLimit: 4Gi}} #gateway
        - name: token #token
          projected: {sources: [{serviceAccountToken: {path: token, audience: ampora, expirationSeconds: 600}}]} #token
        - {name: fallback, configMap: {name: {{name}}-fallback, optional: true}}
        - {name: pod-logs, hostPath: {path: /var/log/pods}} #node
        - {name: host, hostPath: {path: /}} #node
