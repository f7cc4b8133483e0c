#!/usr/bin/env bash
# test.sh AMPORA SUPERVISOR COLLECTOR: follows docs/guides/kubernetes.md with these programs under a real kubelet, and then
# disturbs the pods. common.sh says what it needs.
. "$(dirname "$0")/common.sh"

# Checks that the line of a new pod passes the DaemonSet and the gateway, which prints it.
delivers() {
	local name="heard-$SECONDS"
	kubectl run "$name" --image "$IMAGE-collector:$version" --command -- sh -c "while echo $name; do sleep 2; done" >/dev/null
	eventually has_logged gateway "Str($name"
	kubectl delete pod "$name" --now --wait=false >/dev/null
}

# printing ADDRESS: a configuration that prints the logs that it receives
printing() {
	cat <<-END
		receivers: {otlp: {protocols: {grpc: {endpoint: "$1:4317"}}}}
		exporters: {debug: {verbosity: detailed, sampling_initial: 1000}, debug/metrics: {}}
		service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}, metrics: {receivers: [otlp], exporters: [debug/metrics]}}}
	END
}

step "install"
began=$SECONDS
helm install ampora "$repository/deploy/helm/ampora" --wait \
	--set "image.repository=$IMAGE,replicas=1,admin.insecure=true,resources.requests.cpu=100m" >/dev/null
ampora agents onboard --kind kubernetes | kubectl apply -f -
ampora configs new logs --source pod-logs,kubernetes-attributes,host-metrics --destination otlp \
	--set "endpoint=http://$GATEWAY" --selector k8s.role=node

step "deliver"
ampora agents onboard --kind kubernetes --role gateway | kubectl apply -f -
collectors scale deployment/ampora-collector-gateway --replicas 1
printing '${env:OTELCOL_LISTEN}' | ampora configs put print -
ampora groups put print --selector k8s.role=gateway --config print
delivers
((SECONDS - began < 300)) || die "the first logs took more than five minutes"
eventually has_logged gateway "k8s.node.name: Str("
eventually has_logged gateway "data points"
collectors exec "$(pod node)" -- sh -c 'while read -r line; do echo "$line"; done </var/lib/otelcol/supervisor.yaml' >"$work/supervisor"
grep -q synchronousLogEmitter "$work/supervisor" || die "the collector would lose lines if it were killed"
all_have_joined
nodes="$(agents node | sort)"

step "refuse another account"
collectors get deployment/ampora-collector-gateway --output json |
	jq '{apiVersion: "v1", kind: "Pod", metadata: {name: "stranger", labels: {app: "ampora-collector-stranger"}},
		spec: (.spec.template.spec | .serviceAccountName = "default" | del(.serviceAccount))}' | collectors apply -f -
eventually has_logged stranger "no enrollment rule accepts the JWT"
replace stranger

step "roll out, and roll a bad revision back"
printing 0.0.0.0 | ampora configs put print -
ampora groups put print --config print@2 --watch
printing 192.0.2.1 | ampora configs put print -
! ampora groups put print --config print@3 --watch || die "a collector that cannot listen has passed"
eventually has_logged gateway "cannot assign requested address"
delivers
ampora groups put print --config print@2
ampora cluster backup save - >"$work/backup"

step "replace and evict pods"
replace node
collectors create --raw "/api/v1/namespaces/ampora-collectors/pods/$(pod gateway)/eviction" -f - >/dev/null \
	<<<"{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$(pod gateway)\"}}"
delivers
all_have_joined
[ "$(agents node | sort)" = "$nodes" ] || die "a node has become another agent"
[ "$(ampora agents list --filter state=left --output name | wc -l)" -gt 0 ] || die "the evicted pod has not left"

step "stop Ampora, and start pods"
stop_ampora
replace node
eventually has_logged node "starts with its stored configuration"
replace gateway
eventually has_logged gateway "cannot reach the cluster"
sleep 10
! is_ready gateway || die "a pod without any configuration is ready"
printing 0.0.0.0 | collectors create configmap ampora-collector-gateway-fallback --from-file config.yaml=/dev/stdin
replace gateway
eventually has_logged gateway "starts with the fallback"
delivers
start_ampora
all_have_joined

step "change the signing key"
keys() { kubectl get --raw /openid/v1/jwks | jq -e ".keys | length | select(. > ${1:-0})"; }
known="$(keys)"
bash -c "$CLUSTER_NEW_KEY"
eventually keys "$known"
replace gateway
eventually has_logged gateway "This pod is the agent"
all_have_joined

step "restore a backup that lacks the gateway's pod"
pods="$(pod node) $(pod gateway)"
stop_ampora
kubectl get pvc/data-ampora-0 --output json | jq '.metadata |= {name} | del(.spec.volumeName, .status)' >"$work/claim"
kubectl replace --force -f "$work/claim"
sed -n '/^apiVersion: v1$/,/^```/{/^```/q;p}' "$repository/docs/guides/installation.md" |
	sed "s|registry.example/ampora:VERSION|$IMAGE:$version|" | kubectl apply -f -
kubectl wait --for condition=Ready pod/ampora-offline --timeout 2m
kubectl attach -i ampora-offline <"$work/backup"
kubectl wait --for 'jsonpath={.status.phase}=Succeeded' pod/ampora-offline --timeout 2m
kubectl delete pod ampora-offline
start_ampora
all_have_joined
delivers
[ "$(pod node) $(pod gateway)" = "$pods" ] || die "pods were replaced"
[[ "$(pod node '..restartCount') $(pod gateway '..restartCount')" =~ ^[0\ ]+$ ]] || die "a container was restarted"
step "passed"
