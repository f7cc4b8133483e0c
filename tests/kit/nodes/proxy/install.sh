#!/usr/bin/env bash
# Installs the proxies that the listener tests need: nginx and HAProxy, from the distribution's packages.
set -euo pipefail
export PATH="$PATH:/usr/sbin:/sbin"

missing() {
	command -v nginx >/dev/null && command -v haproxy >/dev/null && return 1
	return 0
}

missing || exit 0
# several tests may run this script at the same time
exec 9>"${TMPDIR:-/tmp}/ampora-proxies.lock"
if command -v flock >/dev/null; then flock 9; fi
missing || exit 0
if ! command -v apt-get >/dev/null; then
	echo "nginx and haproxy are needed by tests/system/listeners: install them" >&2
	exit 1
fi
echo "nginx or haproxy is missing; both are installed now, which needs the rights of root" >&2
apt-get update -qq
# in run level 1, the packages start no services
RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends nginx haproxy >/dev/null
