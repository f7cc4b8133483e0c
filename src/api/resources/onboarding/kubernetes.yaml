apiVersion: apps/v1
kind: StatefulSet
metadata: {name: collector}
spec:
  serviceName: collector
  selector:
    matchLabels: {app: collector}
  template:
    metadata:
      labels: {app: collector}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: supervisor
          image: YOUR_REGISTRY/collector
          args: [--config, /etc/supervisor/supervisor.yaml]
          workingDir: /var/lib/otelcol/supervisor
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/supervisor}
            - {name: data, mountPath: /var/lib/otelcol/supervisor}
      volumes:
        - name: config
          secret: {secretName: supervisor}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
