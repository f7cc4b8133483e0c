#!/usr/bin/env bash
# images.sh ARCHIVE NAME: builds NAME:VERSION and NAME-collector:VERSION from the tar.gz of build.sh, and prints both.
# bases.txt works like a lock file: a base without a digest gets its present one. Remove a digest to update that base.
set -euo pipefail
[ $# = 2 ] || { echo "usage: $0 ARCHIVE NAME" >&2 && exit 2; }
here="$(dirname "$0")" work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
tar -C "$work" --strip-components 1 -xf "$1"
version="$("$work/bin/ampora" --version | cut -d ' ' -f 2)"

bases=()
while read -r name image; do
	if [[ $image != *@sha256:* ]]; then
		image+="@$(docker buildx imagetools inspect --format '{{.Manifest.Digest}}' "$image")"
		sed -i "s|^$name .*|$name $image|" "$here/bases.txt"
		echo "images: pinned $image; commit bases.txt" >&2
	fi
	bases+=(--build-arg "$name=$image")
done <"$here/bases.txt"

docker build "${bases[@]}" --file "$work/Containerfile" --tag "$2:$version" "$work" >&2
docker build "${bases[@]}" --file "$here/collector.Containerfile" --tag "$2-collector:$version" "$work" >&2
printf '%s\n' "$2:$version" "$2-collector:$version"
