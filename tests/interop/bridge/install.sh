#!/usr/bin/env bash
# Builds the Kubernetes operator's OpAMP bridge that go.mod pins, unless it is cached. Prints the directory that holds the
# program `bridge`, and `collectors.yaml` with the definition of the custom resource.
set -euo pipefail
cd "$(dirname "$0")/../../.."
tools="$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")"
cd tests/interop/bridge

readonly OPERATOR=github.com/open-telemetry/opentelemetry-operator
home="$tools/bridge-$(cat go.mod go.sum | sha256sum | cut -c 1-12)"
if [ ! -d "$home" ]; then
	export GOWORK=off CGO_ENABLED=0
	mkdir -p "$home.$$"
	# It runs for seconds, so it is not worth optimizing. These are the flags of Helm's build, whose packages it shares.
	nice go build -buildvcs=false -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' \
		-o "$home.$$/bridge" "$OPERATOR/cmd/operator-opamp-bridge"
	definitions="$(go list -m -f '{{.Dir}}' "$OPERATOR")/config/crd/bases"
	install -m 644 "$definitions/opentelemetry.io_opentelemetrycollectors.yaml" "$home.$$/collectors.yaml"
	mv -T "$home.$$" "$home"
fi
echo "$home"
