#!/usr/bin/env bash
# starters.sh AMPORA SUPERVISOR COLLECTOR: runs the starters that read a Kubernetes node under a real kubelet, and checks
# what the backend has received. common.sh says what it needs.
. "$(dirname "$0")/common.sh"

# has_metric NAME KEY VALUE: checks that the backend has the metric from a resource with this attribute
has_metric() {
	jq -e --slurp --arg name "$1" --arg key "$2" --arg value "$3" 'any(.[].resourceMetrics[];
		any(.resource.attributes[]?; .key == $key and .value.stringValue == $value) and
		any(.scopeMetrics[].metrics[]?; .name == $name))' "$work/received"
}

step "install"
start_backend "$3" metrics json
install_with_defaults
ampora configs new metrics --source kubelet-metrics,kubernetes-attributes,host-metrics --destination otlp \
	--set "endpoint=http://$backend" --selector k8s.role=node
eventually has_joined node

step "read the backend"
node="$(pod node .spec.nodeName)"
eventually has_metric k8s.node.memory.usage k8s.node.name "$node"
eventually has_metric k8s.pod.memory.usage k8s.statefulset.name ampora
eventually has_metric system.memory.usage host.name "$node"
step "passed"
