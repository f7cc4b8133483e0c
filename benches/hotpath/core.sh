#!/usr/bin/env bash
# Prints the instructions of the workloads in this crate, one `NAME COUNT` in each line. They run without a node.
set -euo pipefail
cd "$(dirname "$0")/../.."

# Measure the same build profile that is released.
cargo build --locked --quiet --profile dist -p ampora-hotpath
program="${CARGO_TARGET_DIR:-target}/dist/hotpath"

instructions() {
	valgrind --tool=callgrind --callgrind-out-file=/dev/null "$program" "$1" "$2" 2>&1 |
		awk '$2 == "Collected" { found = $4 } END { if (!found) exit 1; print found }'
}

for work in session apply; do
	run="$(instructions "$work" run)"
	prepare="$(instructions "$work" prepare)"
	echo "$work $((run - prepare))"
done
