#!/usr/bin/env bash
# An end-to-end demo on this machine: a stock opampsupervisor with a stock collector connects to `ampora serve`, is
# given a configuration through its group, applies it, and is restarted by command. Each step prints its commands.
# Nothing is left running. When a step fails, the script says where the logs are.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly TIMEOUT_SECONDS=60
target="${CARGO_TARGET_DIR:-target}"
case "$target" in /*) ;; *) target="$PWD/$target" ;; esac
dir=""
server=""
supervisor=""
step="start"
number=0

# --- output ---

step() {
	step="$1"
	number=$((number + 1))
	printf '\n%s. %s\n' "$number" "$step"
}

note() { printf '   %s\n' "$*"; }

# show COMMAND…: prints a command, runs it, and indents its output
show() {
	printf '\n   $'
	printf ' %s' "$@" | sed 's/ \*/ '"'*'"'/'
	printf '\n'
	"$@" 2>&1 | sed 's/^/   /'
}

# --- processes ---

# launch NAME COMMAND…: starts a command in a new session with SIGINT enabled, and sets $launched to its PID
launch() {
	local name="$1"
	shift
	(cd "$dir" && exec setsid setpriv --pdeathsig INT env --default-signal=INT "$@") \
		>"$dir/$name.out" 2>"$dir/$name.log" &
	launched=$!
}

is_running() { [ -n "$1" ] && kill -0 "$1" 2>/dev/null; }

# end PROCESS SIGNAL: signals the process, and kills its session if it does not exit
end() {
	is_running "$1" || return 0
	kill -s "$2" "$1" 2>/dev/null || true
	local tries=0
	while is_running "$1" && [ "$tries" -lt 100 ]; do
		sleep 0.1
		tries=$((tries + 1))
	done
	kill -s KILL -- "-$1" 2>/dev/null || true
	wait "$1" 2>/dev/null || true
}

finish() {
	local code=$?
	trap - EXIT INT TERM
	end "$supervisor" INT
	end "$server" TERM
	if [ "$code" -ne 0 ]; then
		printf '\nThe demo failed at step %s (%s).\n' "$number" "$step" >&2
		[ -z "$dir" ] || printf 'Logs and data: %s\n' "$dir" >&2
	elif [ -n "$dir" ]; then
		rm -rf "$dir"
	fi
	exit "$code"
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# until_true WHAT COMMAND…: polls until the command succeeds
until_true() {
	local what="$1" began=$SECONDS
	shift
	until "$@" >/dev/null 2>&1; do
		is_running "$server" || {
			echo "The server has stopped." >&2
			return 1
		}
		if [ $((SECONDS - began)) -ge "$TIMEOUT_SECONDS" ]; then
			echo "Timed out after $TIMEOUT_SECONDS s waiting until $what." >&2
			return 1
		fi
		sleep 0.2
	done
}

# --- checks ---

# prints TEXT COMMAND…: whether the command's JSON output, without whitespace, contains TEXT
prints() {
	local text="$1"
	shift
	"$@" --output json | tr -d ' \n' | grep -qF -- "$text"
}

# --- the demo ---

step "Build the server, the stock supervisor and a stock collector"
for tool in cargo setsid setpriv; do
	command -v "$tool" >/dev/null || {
		echo "$tool is needed: cargo comes with https://rustup.rs, the others with util-linux" >&2
		exit 1
	}
done
note "the first time this takes some minutes"
cargo build --locked --bin ampora
clients="$(tests/interop/build.sh supervisor collector)"
PATH="$target/debug:$PATH"

mkdir -p "$target"
dir="$(mktemp -d "$target/demo-XXXXXX")"

step "Start the server"
cat >"$dir/ampora.yaml" <<'YAML'
node: {data_dir: data}
opamp: {listen: "127.0.0.1:0"} # any free port, to avoid conflicts with running services
admin: {listen: "127.0.0.1:0"}
YAML
# the server and every command below read the same file
export AMPORA_CONFIG="$dir/ampora.yaml"
unset AMPORA_URL AMPORA_TOKEN
note "$ ampora serve"
launch server ampora serve
server="$launched"
until_true "the server is ready" test -s "$dir/data/node.json"
sed 's/^/   /' "$dir/server.out"
opamp="$(sed -n 's/.*"opamp_address": *"\([^"]*\)".*/\1/p' "$dir/data/node.json")"

step "Start a stock supervisor, which brings its collector"
cat >"$dir/supervisor.yaml" <<YAML
server: {endpoint: "ws://$opamp/v1/opamp"}
capabilities:
  accepts_remote_config: true
  accepts_restart_command: true
  reports_available_components: true
agent:
  executable: $clients/otelcol-quiet
  config_apply_timeout: 3s
  bootstrap_timeout: 30s
  description: {non_identifying_attributes: {env: demo}}
storage: {directory: ./supervisor-store}
telemetry: {logs: {level: debug, output_paths: [stdout]}}
YAML
note "$ opampsupervisor --config supervisor.yaml"
launch supervisor "$clients/opampsupervisor" --config supervisor.yaml
supervisor="$launched"
until_true "the agent is connected" prints '"state":"connected"' ampora agents list
until_true "the agent is healthy" prints '"healthy":true' ampora agents list
show ampora agents list
uid="$(ampora agents list --output name)"

step "Store a configuration"
cat >"$dir/edge.yaml" <<'YAML'
receivers:
  otlp: {protocols: {http: {endpoint: "127.0.0.1:0"}}}
exporters:
  debug: {}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [debug]}
YAML
cd "$dir"
show cat edge.yaml
show ampora configs put edge edge.yaml

step "Assign it to all agents"
show ampora groups put everyone --selector '*' --config edge

step "The agent applies it"
until_true "the agent has applied its configuration" prints '"status":"applied"' ampora agents show "$uid"
until_true "the agent runs its desired configuration" prints '"drifted":false' ampora agents show "$uid"
until_true "the agent is healthy" prints '"healthy":true' ampora agents show "$uid"
show ampora agents show "$uid"
until_true "the agent reports its effective configuration" prints 'otlp' ampora agents show "$uid" --effective-config
show ampora agents show "$uid" --effective-config

step "Restart the agent"
show ampora agents restart "$uid"
prints '"succeeded":1' ampora timeline 1
until_true "the agent is healthy" prints '"healthy":true' ampora agents show "$uid"

if [ -t 0 ] && [ -t 1 ]; then
	step "Open the dashboard"
	ampora dashboard
	note "for another link: $target/debug/ampora dashboard --data-dir $dir/data"
	note "Ctrl-C stops the demo"
	trap : INT
	wait "$server" || true
	trap 'exit 130' INT
fi

step "Stop everything"
end "$supervisor" INT
until_true "the agent has disconnected" prints '"state":"disconnected"' ampora agents list
show ampora agents list
end "$server" TERM

printf '\nThe demo passed.\n'
