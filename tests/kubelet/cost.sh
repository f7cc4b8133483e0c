#!/usr/bin/env bash
# cost.sh AMPORA SUPERVISOR COLLECTOR: follows docs/guides/costs.md under a real kubelet: finds the workload that floods the
# logs, cuts its bytes, and compares the reported saving with what the backend has received. common.sh says what it needs.
. "$(dirname "$0")/common.sh"

show() { echo "\$ ampora $*" && ampora "$@" | tee "$work/shown"; }
shows() { grep -qE -- "$1" "$work/shown" || die "the output lacks $1"; }
take_sample() { ampora samples take logs --yes --output name; }
received() { stat -c %s "$work/received"; }

# Prints the bytes of OTLP protobuf that the backend receives in a second.
backend_rate() {
	local before
	before="$(received)"
	sleep 60
	echo $((($(received) - before) / 60))
}

# workload NAMESPACE NAME SCRIPT: starts a Deployment that runs the script every second, with its number in $n
workload() {
	kubectl create namespace "$1"
	kubectl create deployment "$2" --namespace "$1" --image "$IMAGE-collector:$version" -- \
		sh -c "n=0; while :; do n=\$((n + 1)); sleep 1 & $3; wait; done"
}

# has_all_errors TEXT: checks that the numbers behind this text have no gap at the backend, and that further ones arrive
numbers() { grep -aoP "$1 \K[0-9]+(?=;)" "$work/received" | sort -nu; }
has_all_errors() {
	local count
	count="$(numbers "$1" | wc -l)"
	eventually grep -aq "$1 $((count + 5));" "$work/received"
	numbers "$1" | awk '$1 != NR { exit 1 }' || die "lines with \"$1\" are missing"
	echo "the backend has all $count lines with \"$1\""
}

step "install"
start_backend "$3" logs proto
install_with_defaults
ampora configs new logs --source pod-logs --destination otlp --set "endpoint=http://$backend" --selector k8s.role=node
twenty="$(seq -s ' ' 20)"
workload shop search "for i in $twenty $twenty; do echo '{\"level\":\"debug\",\"msg\":\"cache lookup finished\",\"shard\":'\$i'}'; done
	echo '{\"level\":\"info\",\"msg\":\"query answered\"}'; echo '{\"level\":\"error\",\"msg\":\"timed out '\$n';\"}'"
workload billing payments "for i in $twenty; do echo INFO order \$i was paid; done; echo \"ERROR card declined \$n;\""
eventually has_joined node
ampora groups put logs --observe volume,samples --watch >/dev/null

step "find the workload"
has_figures() { ampora flow --by workload "$@" | grep search; }
eventually has_figures
sample="$(take_sample)"
# The collector restarts at the end of the sample, which would distort the rates.
sleep 30
before="$(backend_rate)"
show flow --by workload
[ "$(ampora flow --by workload --output name | head -n 1)" = shop/search ] || die "another workload is the largest"
eventually has_figures --since 24h
show flow --by namespace --since 24h
show samples show "$sample" --limit 2000 >/dev/null
shows 'search +Debug +.*cache lookup'
show samples show "$sample" --limit 3

step "cut it"
show samples savings "$sample"
show samples savings "$sample" drop-debug-search --roll-out
ampora rollouts show logs --watch >/dev/null

step "read the saving"
noted() { ampora rollouts history logs --output json | jq -e '.items[0].volume | .before.bytes_per_second - .after.bytes_per_second | round'; }
# A collector without standing taps measures sizes only during a sample.
noted >/dev/null 2>&1 || take_sample
eventually noted
after="$(backend_rate)" reported="$(noted)"
show rollouts history logs
echo "the backend received $before and $after bytes a second, and Ampora reports a saving of $reported"
saved=$((before - after))
((10 * saved >= 3 * before)) || die "less than 30 % was saved"
((10 * reported >= 9 * saved && 10 * reported <= 11 * saved)) || die "the saving is off by more than a tenth"
has_all_errors "timed out"
has_all_errors "card declined"
step "passed"
