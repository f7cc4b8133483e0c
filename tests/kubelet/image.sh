#!/usr/bin/env bash
# image.sh NAME ROOT CONFIG: prints the folder ROOT as an OCI archive. CONFIG is the JSON of the image's "config".
set -euo pipefail
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/blobs/sha256"

# blob TYPE: stores standard input, and prints the fields of its descriptor
blob() {
	local sum
	sum="$(tee "$work/new" | sha256sum | cut -c 1-64)"
	printf '"mediaType": "application/vnd.oci.image.%s", "digest": "sha256:%s", "size": %s' "$1" "$sum" "$(stat -c %s "$work/new")"
	mv "$work/new" "$work/blobs/sha256/$sum"
}

layer="$(tar -C "$2" --owner 0 --group 0 -c . | blob layer.v1.tar)"
config="$(printf '{"architecture": "%s", "os": "linux", "config": %s, "rootfs": {"type": "layers", "diff_ids": ["%s"]}}' \
	"$(dpkg --print-architecture)" "$3" "$(grep -o 'sha256:[0-9a-f]*' <<<"$layer")" | blob config.v1+json)"
manifest="$(printf '{"schemaVersion": 2, "config": {%s}, "layers": [{%s}]}' "$config" "$layer" | blob manifest.v1+json)"
printf '{"schemaVersion": 2, "manifests": [{%s, "annotations": {"io.containerd.image.name": "%s"}}]}' "$manifest" "$1" >"$work/index.json"
echo '{"imageLayoutVersion": "1.0.0"}' >"$work/oci-layout"
tar -C "$work" -c oci-layout index.json blobs
