apiVersion: v1
kind: Namespace
metadata: {name: collectors}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: collector, namespace: collectors}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: collector, namespace: collectors}
spec:
  selector:
    matchLabels: {app: collector}
  template:
    metadata:
      labels: {app: collector}
    spec:
      serviceAccountName: collector
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: enroll
          image: YOUR_REGISTRY/ampora
          args:
            - enroll
            - --url={{endpoint}}
            - --token-file=/var/run/ampora/token
            - --supervisor-config=/var/lib/otelcol/supervisor.yaml
            - --storage-dir=/var/lib/otelcol/supervisor
            - --collector=/usr/bin/otelcol-contrib
            - --label=host.name=$(NODE_NAME)
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: token, mountPath: /var/run/ampora, readOnly: true}
            - {name: data, mountPath: /var/lib/otelcol}
      containers:
        - name: supervisor
          image: YOUR_REGISTRY/collector
          args: [--config, /var/lib/otelcol/supervisor.yaml]
          workingDir: /var/lib/otelcol
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/otelcol}
      volumes:
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token, audience: ampora, expirationSeconds: 600}
        - name: data
          emptyDir: {}
