#!/usr/bin/env bash
# Adding the count connector to a pipeline makes the collector refuse a request that it delivers all the same.
#
# countconnector 0.164.1 returns an error for a metric that has a name and no data, which the receiver and the exporters
# accept. The sender gets 503, which OTLP tells it to retry, and the real exporter gets the other metrics on every try.
#
# Needs Go 1.26 and curl. Exits with 0 if the behaviour reproduces, and with 1 otherwise.
#
# Seen with Go 1.26 on Linux:
#   without count: status 200, delivered 1
#   with count: status 503, delivered 1
set -euo pipefail

dir="$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$dir"' EXIT
cd "$dir"
export GOMODCACHE="$dir/modules" GOFLAGS="-modcacherw -trimpath -mod=mod" GOWORK=off CGO_ENABLED=0

readonly CORE=go.opentelemetry.io/collector CONTRIB=github.com/open-telemetry/opentelemetry-collector-contrib
cat >builder.yaml <<YAML
dist: {name: otelcol, output_path: ./collector}
receivers: [{gomod: $CORE/receiver/otlpreceiver v0.164.0}]
connectors: [{gomod: $CONTRIB/connector/countconnector v0.164.1}]
exporters: [{gomod: $CORE/exporter/debugexporter v0.164.0}, {gomod: $CORE/exporter/nopexporter v0.164.0}]
YAML
go run "$CORE/cmd/builder@v0.164.0" --config builder.yaml

# try PIPELINES: sends one request, and prints its status and the number of deliveries.
try() {
	local port=$((20000 + RANDOM % 10000)) status
	collector/otelcol --config "yaml:{receivers: {otlp: {protocols: {http: {endpoint: '127.0.0.1:$port'}}}},
		connectors: {count: {}}, exporters: {debug: {verbosity: detailed}, nop: {}},
		service: {telemetry: {metrics: {level: none}}, pipelines: {$1}}}" >log 2>&1 &
	for _ in $(seq 100); do grep -qs 'Everything is ready' log && break || sleep 0.2; done
	status="$(curl -s -o /dev/null -w '%{http_code}' "http://127.0.0.1:$port/v1/metrics" -H 'Content-Type: application/json' \
		-d '{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "depth", "gauge": {"dataPoints": [{"asInt": "1"}]}}, {"name": "unused"}]}]}]}')"
	kill $! && wait $!
	echo "status $status, delivered $(grep -c 'Name: depth' log)"
}

plain="$(try 'metrics: {receivers: [otlp], exporters: [debug]}')"
counted="$(try 'metrics: {receivers: [otlp], exporters: [debug, count]}, metrics/counts: {receivers: [count], exporters: [nop]}')"
printf 'without count: %s\nwith count: %s\n' "$plain" "$counted"
[ "$plain" = 'status 200, delivered 1' ] && [ "$counted" = 'status 503, delivered 1' ]
