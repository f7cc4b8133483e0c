#!/usr/bin/env bash
# container.sh ROOT VOLUME MOUNT_PATH USER BINARY ARGUMENT…: runs the binary as a container would, in the mount
# namespace of the caller. The root is read-only and has no other programs.
set -euo pipefail
root="$1" volume="$2" mount_path="$3" user="$4" binary="$5"
mount --bind "$root" "$root"
for directory in /lib /lib64 /usr/lib /proc /etc/ssl/certs; do
	[ ! -e $directory ] || mount --mkdir --bind -o ro $directory "$root$directory"
done
touch "$root/ampora"
mount --bind -o ro "$binary" "$root/ampora"
mount --mkdir --bind "$volume" "$root$mount_path"
mount -o remount,bind,ro "$root"
exec chroot --userspec "$user" "$root" /ampora "${@:6}"
