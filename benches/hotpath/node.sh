#!/usr/bin/env bash
# Prints the instructions that a whole node spends on one simulated supervisor: on its `start`, and on a `change` of its
# configuration. They include the socket, the log, the index and history, but not the kernel or the supervisor.
# AMPORA_BUILD names a server that is already built, of any version. AMPORA_PROFILES names a folder for callgrind's files.
set -euo pipefail
cd "$(dirname "$0")/../.."
here="$PWD/benches/hotpath"

readonly AGENTS=200 STARTS_PER_SECOND=20
# Each phase has a fixed length, because asking the node for progress would cost instructions.
readonly PHASE_SECONDS=25

[ -n "${AMPORA_BUILD:-}" ] || cargo build --locked --quiet --profile dist
ampora="$(realpath "${AMPORA_BUILD:-${CARGO_TARGET_DIR:-target}/dist/ampora}")"
unset AMPORA_BUILD
work="$(mktemp -d)"
profiles="$(realpath "${AMPORA_PROFILES:-$work}")"
unset AMPORA_PROFILES
trap 'kill -KILL $(jobs -p) 2>/dev/null; wait 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"

die() { echo "hotpath: $*" >&2 && tail -n 5 node.log >&2 && exit 1; }

# supervisors GROUP COUNT SEED
supervisors() {
	"$ampora" agents simulate --opamp-url "ws://$address/v1/opamp" --profile supervisor --heartbeat-seconds 3600 \
		--label "set=$1" --count "$2" --seed "$3" --rate "$STARTS_PER_SECOND" >/dev/null &
}

assign() { "$ampora" groups put "$1" --selector "set=$1" --config edge --plan all-at-once --unset observe.flow >/dev/null; }

# phase NAME COMMAND…: runs the command, and writes the profile of the phase that it begins
phase() {
	callgrind_control --zero "$node" >/dev/null 2>&1
	sleep "$PHASE_SECONDS" &
	local timer=$!
	"${@:2}"
	wait "$timer"
	callgrind_control --dump "$node" >/dev/null 2>&1
	mv callgrind.out.[0-9]* "$profiles/$1.callgrind"
}

total() { awk '$1 == "totals:" { print $2 }' "$profiles/$1.callgrind"; }

# expect FILTER: fails unless all measured supervisors match
expect() {
	local found
	found="$("$ampora" agents list --filter "set=measured,$1" --limit "$AGENTS" --output json | grep -c '"instance_uid"')" || true
	[ "$found" = "$AGENTS" ] || die "only $found of $AGENTS supervisors match $1 after $PHASE_SECONDS s; is the machine busy?"
}

AMPORA_OPAMP__LISTEN=127.0.0.1:0 AMPORA_ADMIN__LISTEN=127.0.0.1:0 AMPORA_PEER__LISTEN=127.0.0.1:0 \
	"$here/valgrind.py" --tool=callgrind --fair-sched=yes --callgrind-out-file=callgrind.out "$ampora" serve >node.log 2>&1 &
node=$!
for _ in $(seq 120); do [ -e ampora-data/node.json ] || ! kill -0 "$node" 2>/dev/null || sleep 1; done
[ -e ampora-data/node.json ] || die "the node did not start"
address="$(sed -En 's/.*"opamp_address": *"([^"]+)".*/\1/p' ampora-data/node.json)"

# The first use of many parts builds tables, which a running node already has.
"$ampora" configs put edge "$here/collector.yaml" >/dev/null
assign first
phase first supervisors first 5 1

phase start supervisors measured "$AGENTS" 2
expect state=healthy
phase change assign measured
expect config_reason=current
phase idle true

for name in start change; do echo "$name $((($(total "$name") - $(total idle)) / AGENTS))"; done
