#!/usr/bin/env bash
# test.sh AMPORA SUPERVISOR COLLECTOR: follows docs/guides/kubernetes.md with these programs under a real kubelet, and then
# disturbs the pods. It starts a cluster with cluster.sh, unless these variables name an empty one that may be spoiled:
#   CLUSTER_KUBECONFIG  the file of its administrator; kubectl and helm must be in PATH
#   CLUSTER_LOAD        a command that loads the OCI archive in its last argument into every node
#   CLUSTER_NEW_KEY     a command that makes the cluster sign tokens with a new key
set -euo pipefail
[ $# = 3 ] || { echo "usage: $0 AMPORA SUPERVISOR COLLECTOR" >&2 && exit 2; }
here="$(dirname "$(realpath "$0")")"
[ -n "${CLUSTER_KUBECONFIG:-}" ] || exec "$here/cluster.sh" "$here/test.sh" "$@"
: "${CLUSTER_LOAD:?}" "${CLUSTER_NEW_KEY:?}"
export KUBECONFIG="$CLUSTER_KUBECONFIG"
repository="$here/../.." work="$(mktemp -d)" version="$("$1" --version | cut -d ' ' -f 2)"
readonly IMAGE=localhost/ampora GATEWAY=ampora-collector-gateway.ampora-collectors:4317

finish() {
	if [ "$1" != 0 ]; then
		set +e
		kubectl get pods --all-namespaces
		for role in node gateway; do logs "$role" | grep -v heard- | tail -n 30 | cut -c 1-400; done
		kubectl logs ampora-0 --tail 30
		ampora agents list
	fi >&2
	rm -rf "$work"
}
trap 'finish $?' EXIT

step() { echo "== $* (after $SECONDS s)"; }
die() { echo "$*" >&2 && exit 1; }
eventually() {
	local end=$((SECONDS + 240))
	until "$@" >"$work/last" 2>&1; do
		((SECONDS < end)) || die "not reached in time: $*: $(cat "$work/last")"
		sleep 2
	done
}
ampora() { kubectl exec -i ampora-0 -- ampora "$@"; }
collectors() { kubectl --namespace ampora-collectors "$@"; }
pod() { collectors get pods --selector "app=ampora-collector-$1" --output "jsonpath={.items[*]${2:-.metadata.name}}"; }
logs() { collectors logs --selector "app=ampora-collector-$1" --container collector --tail -1; }
has_logged() { logs "$1" | grep -F -- "$2"; }
is_ready() { [ "$(pod "$1" '.status.containerStatuses[0].ready')" = true ]; }
replace() { collectors delete pods --selector "app=ampora-collector-$1" >/dev/null; }
# agents ROLE: the uids of the connected agents that run what they should
agents() { ampora agents list --filter "k8s.role=$1,state=connected,config_reason=current" --output json | jq -r '.items[].instance_uid'; }
has_joined() { [ "$(agents "$1" | wc -l)" = "$(pod "$1" | wc -w)" ] && [ -n "$(pod "$1")" ]; }
all_have_joined() { eventually has_joined node && eventually has_joined gateway; }
stop_ampora() { kubectl scale statefulset/ampora --replicas 0 && kubectl wait --for delete pod/ampora-0 --timeout 2m; }
start_ampora() { kubectl scale statefulset/ampora --replicas 1 && eventually ampora status; }

# Checks that the line of a new pod passes the DaemonSet and the gateway, which prints it.
delivers() {
	local name="heard-$SECONDS"
	kubectl run "$name" --image "$IMAGE-collector:$version" --command -- sh -c "while echo $name; do sleep 2; done" >/dev/null
	eventually has_logged gateway "Str($name"
	kubectl delete pod "$name" --now --wait=false >/dev/null
}

# load NAME PROGRAM=PATH…: loads an image like those of `make images`, with this machine's libraries in place of a base
load() {
	local root="$work/root" pair
	install -D -m 644 "$repository/deploy/package/container.yaml" "$root/etc/ampora/ampora.yaml"
	for pair in "${@:2}"; do install -D "${pair#*=}" "$root/usr/bin/${pair%%=*}"; done
	{ ldd "$root"/usr/bin/* 2>/dev/null || true; } | grep -oP '\s\K/\S+' | sort -u |
		xargs cp --parents --dereference -t "$root" /etc/ssl/certs/ca-certificates.crt
	"$here/image.sh" "$1:$version" "$root" '{"User": "65532:65532", "Env": ["PATH=/usr/bin"], "Entrypoint": ["/usr/bin/ampora"]}' >"$work/image"
	$CLUSTER_LOAD "$work/image" >/dev/null
	rm -r "$root" "$work/image"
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
load "$IMAGE" ampora="$1"
load "$IMAGE-collector" ampora="$1" opampsupervisor="$2" otelcol-contrib="$3" sh=/bin/sh sleep=/bin/sleep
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
