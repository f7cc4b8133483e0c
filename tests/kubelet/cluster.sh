#!/usr/bin/env bash
# cluster.sh COMMAND…: starts a Kubernetes with one node and real pods, runs the command inside it, and removes it again.
# The command finds kubectl and helm, and the variables CLUSTER_* that common.sh describes. The cluster has its own
# namespaces and cgroups, and changes no setting of the machine. It needs root, Debian 12, micromamba and cgroup v1.
set -euo pipefail
SELF=$(realpath "$0")
DIR=${CLUSTER_DIR:-$(realpath -m "${CARGO_TARGET_DIR:-target}/tools/kubelet")}
STATE=$DIR/state NODE=10.200.0.1 GROUP=kube-$(printf %s "$DIR" | sha256sum | cut -c1-8)
export CLUSTER_DIR=$DIR
export PATH=$DIR/conda/bin:$DIR/deb/usr/bin:$DIR/deb/usr/sbin:$PATH:/usr/sbin
export KUBECONFIG=$STATE/kubeconfig KUBECACHEDIR=$STATE/cache CONTAINERD_NAMESPACE=k8s.io

die() { echo "cluster.sh: $*" >&2; exit 1; }
await() { local end=$((SECONDS + 300)); until "$@" >/dev/null 2>&1; do ((SECONDS < end)) || die "timed out: $*; see $STATE/log"; sleep 1; done; }

# The first process of the namespaces. Its cgroup tells it from a later process with the same number.
first() { local pid; pid=$(cat "$STATE/pid" 2>/dev/null) && grep -qs "/$GROUP" "/proc/$pid/cgroup" && echo "$pid"; }
run() { local pid; pid=$(first) || die "no cluster runs"; nsenter -t "$pid" -m -n -p -u -i -C -- env -C "$PWD" "$@"; }

install_packages() {
	[ -x "$DIR/conda/bin/kubelet" ] || micromamba create -qy -p "$DIR/conda" --override-channels -c conda-forge \
		kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4
	# Unpacked, not installed: the package of containerd would start a service.
	[ -d "$DIR/deb" ] || (
		mkdir -p "$DIR/download"; cd "$DIR/download"
		apt-cache show containerd >/dev/null 2>&1 || apt-get -qq update
		apt-get -qq -o APT::Sandbox::User=root download containerd runc containernetworking-plugins busybox-static
		for file in *.deb; do dpkg -x "$file" root; done
		mv root "$DIR/deb")
	{ command -v ip && command -v nft && command -v openssl; } >/dev/null || apt-get install -qy --no-install-recommends --no-upgrade iproute2 nftables openssl
}

# One new cgroup in each hierarchy, below the caller's own, so that the caller's limits still hold.
make_cgroups() {
	local controllers path home
	while IFS=: read -r _ controllers path; do
		home=/sys/fs/cgroup/${controllers#name=}; [ -n "$controllers" ] || home=/sys/fs/cgroup/unified
		[ -d "$home" ] || continue
		path=$home${path%/}/$GROUP; mkdir "$path"; echo "${home##*/} $path" >>"$STATE/cgroups"
		case ,$controllers, in
			*,cpuset,*) cat "$path/../cpuset.cpus" >"$path/cpuset.cpus"; cat "$path/../cpuset.mems" >"$path/cpuset.mems" ;;
		esac
	done </proc/self/cgroup
}

# From its next start, the API server signs with a new key, and still accepts the earlier ones.
make_key() {
	openssl genrsa -out "$STATE/sa.key" 2048 2>/dev/null
	openssl rsa -in "$STATE/sa.key" -pubout >>"$STATE/sa.pub" 2>/dev/null
}

write_settings() {
	local token; token=$(openssl rand -hex 16)
	make_key
	echo "$token,admin,admin,system:masters" >users
	cat >kubeconfig <<END
{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: u}}], users: [{name: u, user: {token: "$token"}}],
 clusters: [{name: c, cluster: {server: "https://$NODE:6443", certificate-authority: "$STATE/certs/apiserver.crt"}}]}
END
	sed -i '1i ---' kubeconfig; chmod 600 kubeconfig
	cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
# No pod asks for a lower OOM score than the caller's, which would need CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$DIR/deb/usr/lib/cni", conf_dir = "$STATE/cni"}
END
	cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
	cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
# Pods trust this certificate, as they trust that of a kubelet whose cluster has signed it.
tlsCertFile: $STATE/certs/apiserver.crt
tlsPrivateKeyFile: $STATE/certs/apiserver.key
cgroupDriver: cgroupfs
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
failSwapOn: false
makeIPTablesUtilChains: false
volumePluginDir: /var/lib/kubelet/volume-plugins
clusterDNS: [$NODE]
clusterDomain: cluster.local
resolvConf: ""
# The disk is shared, and a removed image cannot be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi, nodefs.available: 100Mi}
END
	printf '.:53 {\n bind %s\n errors\n kubernetes cluster.local {\n  kubeconfig %s c\n }\n}\n' "$NODE" "$KUBECONFIG" >Corefile
}

# Process 1 of the namespaces. The mounts are private, so none of this reaches the machine.
inside() {
	[ $$ = 1 ] || die "this is not the first process of a namespace"
	cd "$STATE"; hostname node1
	ip link set lo up; ip link add node0 type bridge; ip address add $NODE/24 dev node0; ip link set node0 up; ip route add default dev node0
	mount -t tmpfs tmpfs /run; mount --bind var-lib /var/lib; mount --bind var-log /var/log

	# Only the new cgroups can be seen, and the rest of /sys cannot be written.
	while read -r name path; do mkdir -p "/run/cg/$name"; mount --bind "$path" "/run/cg/$name"; done <cgroups
	umount --lazy /sys; mount -t sysfs sysfs /sys; mount -o remount,bind,ro /sys; mount -t tmpfs tmpfs /sys/fs/cgroup
	while read -r name path; do mkdir "/sys/fs/cgroup/$name"; mount --move "/run/cg/$name" "/sys/fs/cgroup/$name"; done <cgroups

	# The kubelet would set these for the whole machine. It reads plain files instead, and only the network's settings stay writable.
	mount --bind /proc/sys /proc/sys; mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,ro /proc/sys
	for pair in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=$(mktemp -p /run); echo "${pair#*=}" >"$file"; mount --bind "$file" "/proc/sys/${pair%=*}"
	done
	mount --make-rshared /

	start() { while :; do "$@" >>"log/$1" 2>&1 & echo $! >"$1.pid"; wait $! || sleep 1; done & }
	start containerd --config containerd.toml
	start etcd --data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
	start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $NODE --cert-dir certs --token-auth-file users \
		--authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 --kubelet-preferred-address-types InternalIP \
		--service-account-issuer https://kubernetes.default.svc.cluster.local --service-account-signing-key-file sa.key --service-account-key-file sa.pub
	await kubectl get --raw /readyz
	start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file certs/apiserver.crt \
		--service-account-private-key-file sa.key --flex-volume-plugin-dir /var/lib/kubelet/volume-plugins
	start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
	start kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --cluster-cidr 10.244.0.0/24 --conntrack-max-per-core 0 --oom-score-adj 0
	start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $NODE
	start coredns -conf Corefile
	touch started; wait
}

up() {
	[ "$(id -u)" = 0 ] || die "a cluster of its own needs root; test.sh says how to name another"
	[ -d /sys/fs/cgroup/memory ] || die "a cluster of its own needs cgroup v1; test.sh says how to name another"
	case $DIR in /run/* | /var/lib/* | /var/log/* | *[[:space:]]*) die "choose a folder without spaces, outside /run, /var/lib and /var/log" ;; esac
	mkdir -p "$DIR"; exec 9>"$DIR/lock"; flock 9; install_packages
	# A run that was killed has left its cluster behind.
	down; trap down EXIT
	mkdir -m 700 "$STATE"; pushd "$STATE" >/dev/null; mkdir log cni var-lib var-log; make_cgroups; write_settings
	(
		while read -r _ path; do echo $BASHPID >"$path/cgroup.procs"; done <cgroups
		exec setsid unshare --mount --propagation private --net --pid --uts --ipc --cgroup --fork --kill-child --mount-proc bash "$SELF" --inside
	) 9>&- </dev/null >log/inside 2>&1 &
	local outer=$!; await pgrep -P $outer; pgrep -P $outer >pid
	until [ -e started ]; do first >/dev/null || die "$(cat log/inside)"; sleep 1; done

	# As process 1 of a pod, the shell collects orphans.
	mkdir -p pause/bin; cp "$DIR/deb/bin/busybox" pause/bin
	ln -s busybox pause/bin/sh; ln -s busybox pause/bin/sleep
	"${SELF%/*}/image.sh" localhost/pause:1 pause \
		'{"Env": ["PATH=/bin"], "Entrypoint": ["/bin/sh", "-c", "trap exit TERM INT; while :; do sleep 86400 & wait; done"]}' |
		run ctr images import - >/dev/null

	# Volumes for claims without a class. They are `local`, because `fsGroup` does not apply to a `hostPath`.
	for n in 0 1; do
		mkdir -p var-lib/volumes/$n
		cat <<END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume-$n}, spec: {capacity: {storage: 100Gi}, accessModes: [ReadWriteOnce], local: {path: /var/lib/volumes/$n},
 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node1]}]}]}}}}
END
	done | run kubectl apply -f - >/dev/null
	await run kubectl wait --for=condition=Ready node/node1; await run kubectl get serviceaccount default
	popd >/dev/null
}

down() {
	local pid path
	[ -e "$STATE/cgroups" ] || return 0
	# The kernel ends all processes of a PID namespace with its first one. Their mounts and networks go with them.
	if pid=$(first); then kill -KILL "$pid"; fi
	remove() { [ ! -d "$1" ] || find "$1" -depth -type d -exec rmdir {} +; }
	while read -r _ path; do await remove "$path"; done <"$STATE/cgroups"
	rm -rf --one-file-system "$STATE"
}

case ${1:?usage: $0 COMMAND…} in
	--inside) inside ;;
	--new-key) make_key; kill -KILL "$(cat "$STATE/kube-apiserver.pid")" ;;
	*) up; run env CLUSTER_KUBECONFIG="$KUBECONFIG" CLUSTER_LOAD="ctr images import" CLUSTER_NEW_KEY="$SELF --new-key" "$@" ;;
esac
