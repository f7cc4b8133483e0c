#!/usr/bin/env bash
# Runs `make try` and `make test` from start to finish, in a clone of HEAD on a Debian that has nothing but git, curl and make.
# Root installs the compilers. Both commands then run as an ordinary user, without Go, Postgres or a browser.
# shellcheck source=tests/deploy/roots.sh
. "$(dirname "$0")/roots.sh"

# The build output does not fit into memory.
mkdir -p "$roots"
disk="$(mktemp -d -p "$roots")"
trap 'umount --recursive --lazy "$root" && rm -rf --one-file-system "$disk"; clean_up' EXIT
new_root trixie "$disk"
mount --bind "$root" "$root"
mount --rbind /dev "$root/dev"
mount --rbind /sys "$root/sys"
mount_toolchain
inside update-ca-certificates >/dev/null
git clone --quiet . "$root/src"

echo "== set-up"
inside make -C /src setup-build
inside find /src /tmp -path '*/toolchains/*' -prune -o -exec chown --no-dereference nobody {} +
as_user() { inside setpriv --reuid nobody --regid nogroup --clear-groups "$@"; }
echo "== set-up passed after $SECONDS s"

echo "== make try"
# Job control gives the command a process group, which gets the interrupt like one in a terminal.
as_user bash -euo pipefail -c '
	set -m
	make -C /src try >/tmp/try.log 2>&1 &
	until link="$(grep -Eom 1 "http://127[^ ]*#[^ ]+" /tmp/try.log)"; do
		kill -0 $! && [ $SECONDS -lt 3600 ] || { cat /tmp/try.log && exit 1; }
		sleep 1
	done
	page="$(curl --silent --fail --compressed --location "$link")"
	[[ $page == *"<script"* ]]
	kill -INT -- -$!
	wait
	sed -n "/Finished/,\$p" /tmp/try.log
'
echo "== make try passed after $SECONDS s"

echo "== make test"
as_user make -C /src test
echo "== both commands passed after $SECONDS s"
