#!/bin/sh
# Runs the collector in this directory with its internal metrics turned off. The metrics use port 8888, which only one
# process can bind. Supervisors start this script instead of the collector, because there is no other way to turn the
# metrics off in the configuration that a supervisor generates before it has received one.
here="$(dirname "$0")"
case "${1:-}" in
--*) exec "$here/otelcol" "$@" --set=service.telemetry.metrics.level=none ;;
*) exec "$here/otelcol" "$@" ;;
esac
