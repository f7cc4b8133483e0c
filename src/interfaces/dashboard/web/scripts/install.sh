#!/usr/bin/env bash
# Installs the npm packages for the dashboard's tests and lints, unless they are current.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! cmp -s package-lock.json node_modules/.installed; then
	npm ci --ignore-scripts --prefer-offline
	cp package-lock.json node_modules/.installed
fi
