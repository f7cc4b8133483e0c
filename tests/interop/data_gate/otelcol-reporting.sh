#!/bin/sh
# Runs the collector in $OTELCOL_DIR, and keeps it away from port 8888, which only one process can bind.
case "${1:-}" in
--*) ;;
*) exec "$OTELCOL_DIR/otelcol" "$@" ;;
esac

if ! grep -qs periodic supervisor-store/effective.yaml; then
	# With $METRICS_PORT, the host passes for one with the default reader. Otherwise Ampora sees that it has no port.
	[ -z "${METRICS_PORT:-}" ] || exec "$OTELCOL_DIR/otelcol-quiet" "$@"
	exec "$OTELCOL_DIR/otelcol" "$@" \
		'--set=service.telemetry.metrics.readers=[{pull: {exporter: {prometheus: {host: localhost, port: 0}}}}]'
fi

# If Ampora has repeated the default reader, the collector gets a copy of that file with another port.
for argument; do
	shift
	file="${argument#--config=}"
	if [ -f "$file" ] && grep -q 'port"*: *8888' "$file"; then
		sed "s/\(port\"*: *\)8888/\1${METRICS_PORT:-0}/" "$file" >other-port.yaml
		argument="${argument%"$file"}other-port.yaml"
	fi
	set -- "$@" "$argument"
done
exec "$OTELCOL_DIR/otelcol" "$@"
