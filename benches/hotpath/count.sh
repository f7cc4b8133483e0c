#!/usr/bin/env bash
# count.sh core|node [accept]: counts instructions with callgrind, and compares them with benches/hotpath.txt.
# `accept` writes the new numbers to the file instead.
set -euo pipefail
cd "$(dirname "$0")/../.."

case "${1:-}" in
core) more_percent=3 less_percent=3 ;;
# On a busy machine, a node forms larger batches and saves up to a third. So only growth fails, and `accept` needs an idle machine.
node) more_percent=10 less_percent=100 ;;
*) echo "usage: $0 core|node [accept]" >&2 && exit 2 ;;
esac
kept=benches/hotpath.txt

if ! command -v valgrind >/dev/null; then
	echo "valgrind is missing; it is installed now, which needs the rights of root" >&2
	apt-get update -qq
	apt-get install -y -qq valgrind >/dev/null
fi

counted="$("benches/hotpath/$1.sh")"

if [ "${2:-}" = accept ]; then
	echo "$counted" | sort --stable --unique --key 1,1 --output "$kept" - "$kept"
	cat "$kept"
	exit
fi

awk -v more="$more_percent" -v less="$less_percent" -v part="$1" '
	NR == FNR { kept[$1] = $2; next }
	{
		if (!kept[$1]) { printf "%s: no number is kept\n", $1; failed = 1; next }
		percent = ($2 / kept[$1] - 1) * 100
		printf "%-8s %d instructions, kept %d: %+.2f %%\n", $1, $2, kept[$1], percent
		if (percent > more || percent < -less) failed = 1
	}
	END {
		if (!failed) exit
		printf "The hot path changed by more than %d %%. If that is meant, run `benches/hotpath/count.sh %s accept`, ", more, part
		print "commit benches/hotpath.txt with the change, and say in the message what the instructions are spent on or saved by."
		exit 1
	}
' "$kept" - <<<"$counted"
