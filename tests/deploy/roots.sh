# shellcheck shell=bash
# Shared by the tests that run in a Debian root. They need root, and a mount namespace in which they leave nothing behind.
set -euo pipefail
[ -n "${IN_MOUNT_NAMESPACE:-}" ] || IN_MOUNT_NAMESPACE=1 exec unshare --mount "$0" "$@"
cd "$(dirname "$0")/../.."

roots="$(realpath -m "${CARGO_TARGET_DIR:-target}/tools/roots")"
work="$(mktemp -d)"
mount -t tmpfs -o mode=755 tmpfs "$work"
clean_up() { umount --lazy "$work" && rmdir "$work"; }
trap clean_up EXIT
set -E
trap 'echo "$0:$LINENO: failed: $BASH_COMMAND" >&2' ERR

# new_root SUITE [DIRECTORY]: sets `root` to a disposable copy of a minimal Debian with git, curl and make. The copy is
# made in memory unless a directory is given.
new_root() {
	if [ ! -d "$roots/$1" ]; then
		debootstrap --variant=minbase --include=git,curl,make,ca-certificates "$1" "$work/new" >/dev/null
		mkdir -p "$roots"
		rm -rf "$roots/$1.new"
		mv "$work/new" "$roots/$1.new"
		mv "$roots/$1.new" "$roots/$1"
	fi
	root="$(mktemp -d -p "${2:-$work}")"
	cp -a "$roots/$1/." "$root"
	# The root reaches the registries in the same way as this machine.
	cp /etc/resolv.conf /etc/hosts "$root/etc"
	cp -rL /usr/local/share/ca-certificates "$root/usr/local/share"
	cp /etc/ssl/certs/ca-certificates.crt "$root/etc/host-ca.crt"
	apt-config dump | grep -E '^Acquire::(Check|https?::Proxy)' >"$root/etc/apt/apt.conf.d/host" || true
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
}

# Rust toolchains come from no package registry, so rustup in the root gets the toolchain of this machine.
mount_toolchain() {
	local toolchain
	toolchain="$(rustc --print sysroot)"
	mount --mkdir --bind -o ro "$toolchain" "$root/tmp/.rustup/toolchains/${toolchain##*/}"
}

# inside COMMAND…: runs a command in the root, without the environment of this machine. Unlike chroot, pivot_root also
# holds for programs that enter a mount namespace.
inside() {
	# shellcheck disable=SC2016
	local enter='mount --rbind "$0" "$0" && cd "$0" && mount -t proc proc proc && pivot_root . mnt &&
		/usr/bin/umount --lazy /mnt && exec "$@"'
	unshare --mount --pid --fork sh -c "$enter" "$root" \
		/usr/bin/env -i -C / PATH=/usr/sbin:/usr/bin HOME=/tmp DEBIAN_FRONTEND=noninteractive SSL_CERT_FILE=/etc/host-ca.crt "$@"
}

fails() { ! "$@"; }

# contains TEXT PATTERN…
contains() {
	local pattern
	for pattern in "${@:2}"; do
		grep -Eq -- "$pattern" <<<"$1" || { printf 'no "%s" in:\n%s\n' "$pattern" "$1" >&2 && return 1; }
	done
}

# eventually COMMAND…: repeats a command until it succeeds
eventually() {
	local limit=$((SECONDS + 180))
	while [ $SECONDS -lt $limit ]; do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 1
	done
	"$@"
}
