#!/usr/bin/env bash
# Installs the dependencies of the dashboard's tests: the npm packages, and the distribution's Chromium.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! cmp -s package-lock.json node_modules/.installed; then
	npm ci --ignore-scripts --prefer-offline
	cp package-lock.json node_modules/.installed
fi

if ! command -v chromium-headless-shell chromium google-chrome >/dev/null; then
	echo "Chromium is missing; installing it with apt-get, which needs root" >&2
	apt-get update -qq
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends chromium-headless-shell >/dev/null
fi
