# The start of each test under a real kubelet, whose arguments are the programs AMPORA SUPERVISOR COLLECTOR. It loads them
# as images. It starts a cluster with cluster.sh, unless these variables name an empty one that may be spoiled:
#   CLUSTER_KUBECONFIG  the file of its administrator; kubectl and helm must be in PATH
#   CLUSTER_LOAD        a command that loads the OCI archive in its last argument into every node
#   CLUSTER_NEW_KEY     a command that makes the cluster sign tokens with a new key
set -euo pipefail
[ $# = 3 ] || { echo "usage: $0 AMPORA SUPERVISOR COLLECTOR" >&2 && exit 2; }
here="$(dirname "$(realpath "$0")")"
[ -n "${CLUSTER_KUBECONFIG:-}" ] || exec "$here/cluster.sh" "$(realpath "$0")" "$@"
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
	jobs -p | xargs -r kill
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

# start_backend COLLECTOR SIGNAL FORMAT: receives OTLP on the node at the address `backend`, and writes it to $work/received
start_backend() {
	backend="$(kubectl get nodes --output 'jsonpath={.items[0].status.addresses[0].address}'):14317"
	"$1" --config "yaml:{receivers: {otlp: {protocols: {grpc: {endpoint: '$backend'}}}}, exporters: {file: {path: $work/received, format: $3}},
		service: {telemetry: {metrics: {level: none}}, pipelines: {$2: {receivers: [otlp], exporters: [file]}}}}" 2>"$work/backend" &
}

install_with_defaults() {
	helm install ampora "$repository/deploy/helm/ampora" --wait --set "image.repository=$IMAGE,replicas=1,admin.insecure=true" >/dev/null
	ampora agents onboard --kind kubernetes | kubectl apply -f -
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

load "$IMAGE" ampora="$1" otelcol-contrib="$3"
load "$IMAGE-collector" ampora="$1" opampsupervisor="$2" otelcol-contrib="$3" sh=/bin/sh sleep=/bin/sleep
