#!/usr/bin/env bash
# Builds the Helm that go.mod pins, unless it is cached, and prints its path.
set -euo pipefail
cd "$(dirname "$0")/../../.."
tools="$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")"
cd tests/deploy/helm
helm="$tools/helm-$(cat go.mod go.sum | sha256sum | cut -c 1-12)"
if [ ! -x "$helm" ]; then
	# It runs for seconds, so it is not worth optimizing.
	GOWORK=off CGO_ENABLED=0 go build -buildvcs=false -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' \
		-o "$helm.$$" helm.sh/helm/v4/cmd/helm
	mv "$helm.$$" "$helm"
fi
echo "$helm"
