#!/bin/sh
# Runs the collector in $OTELCOL_DIR. Its own metrics are off until the supervisor has configured their export, because
# until then they would use port 8888, which only one process can bind.
if grep -qs periodic supervisor-store/effective.yaml; then
	exec "$OTELCOL_DIR/otelcol" "$@"
fi
exec "$OTELCOL_DIR/otelcol-quiet" "$@"
