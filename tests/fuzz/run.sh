#!/usr/bin/env bash
# Fuzzes each target for some seconds, starting with the stored corpus. Fails on a crash, a hang or excessive memory use.
# `run.sh SECONDS [TARGET…]` runs the targets. `run.sh keep [TARGET…]` adds new inputs to the stored corpus and minimizes it.
#
# New inputs are written to target/fuzz-found/TARGET, and failing inputs to target/fuzz-failed/.
set -euo pipefail
cd "$(dirname "$0")/../.."

what="$1"
shift
targets="${*:-frame session selector config entry}"
target_dir="${CARGO_TARGET_DIR:-target}"
export found="$target_dir/fuzz-found" failed="$target_dir/fuzz-failed" what
export built="$target_dir/fuzz/x86_64-unknown-linux-gnu/release"

# Several times the memory of the largest valid input, because the address sanitizer keeps freed memory for a while.
export limits="-rss_limit_mb=1024 -malloc_limit_mb=64 -timeout=10"

cargo metadata --locked --format-version 1 --manifest-path tests/fuzz/Cargo.toml > /dev/null
# The sanitizer and the coverage are unstable options, so the pinned stable compiler runs in bootstrap mode.
RUSTC_BOOTSTRAP=1 "$FUZZER" build --fuzz-dir tests/fuzz --target-dir "$target_dir/fuzz"

# The corpus of the message target also contains recorded messages of real agents. That of the entry target also
# contains the golden samples of stored values, so that it follows every change of their format.
seeds() {
	if [ "$1" = frame ]; then echo proto/tests/vectors; fi
	if [ "$1" = entry ]; then echo "$found/golden"; fi
}

# Turns each sample of a golden file into an input: the bytes $2, then the value without its envelope.
unpack_golden() {
	local name hex
	mkdir -p "$found/golden"
	while read -r name hex; do
		tr a-f A-F <<< "$2${hex:18:-8}" | basenc --base16 --decode > "$found/golden/$1-$name"
	done < "tests/golden/$1.txt"
}

# The first byte selects the type. A proposal also needs the start of a log entry: the numbers of fields of three
# nested structs, its id, and the tag of its payload.
unpack_golden proposals 8002020203010101
unpack_golden rows 85

# Keep one input for each edge of the program, and all inputs with a descriptive name.
keep() {
	local corpus="tests/fuzz/corpus/$1" all
	all="$(mktemp -d)"
	# shellcheck disable=SC2046,SC2086
	"$built/$1" $limits -set_cover_merge=1 -use_counters=0 "$all" $(seeds "$1") "$corpus" "$found/$1" 2> /dev/null
	find "$corpus" -type f -regextype egrep -regex '.*/[0-9a-f]{40}' -delete
	cp "$all"/* "$corpus"
	rm -r "$all"
	echo "$1: $(find "$corpus" -type f | wc -l) inputs, $(cat "$corpus"/* | wc -c) bytes"
}

fuzz() {
	local log="$failed/$1.log"
	# shellcheck disable=SC2046,SC2086
	if ! "$built/$1" $limits -max_total_time="$what" -print_final_stats=1 -artifact_prefix="$failed/$1-" \
		"$found/$1" "tests/fuzz/corpus/$1" $(seeds "$1") > "$log" 2>&1; then
		grep -A 4 panicked "$log" || true
		grep -v '^#' "$log" | tail -n 40
		echo "$1: failed; the input is in $failed, the whole log is $log" >&2
		return 1
	fi
	echo "$1: $(awk '/number_of_executed_units/ { print $2 }' "$log") inputs in $what s"
}
export -f fuzz seeds

for target in $targets; do
	mkdir -p "$found/$target" "$failed"
done
if [ "$what" = keep ]; then
	for target in $targets; do
		keep "$target"
	done
else
	# shellcheck disable=SC2046,SC2086
	printf '%s\n' $targets | xargs -P 2 -I {} bash -c 'fuzz {}'
fi
