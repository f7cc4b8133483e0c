#!/usr/bin/env bash
# The collector's config.schema.yaml for HTTP clients and servers disagrees with the code of the same release.
#
# In confighttp 0.164.0, the schema of a server has no `transport`, and configopaque 1.70.0 describes headers only as a
# list. The collector decodes that setting, and headers as a map. A tool that checks files against these schemas
# therefore reports valid ones.
#
# Needs Go 1.26. Exits with 0 if the bug reproduces, and with 1 otherwise.
#
# Seen with Go 1.26 on Linux:
#   server_config.transport: decoded as tcp4, in the schema: false
#   headers as a map: 1 decoded, type in the schema: array
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
export GOMODCACHE="$dir/modules" GOFLAGS=-modcacherw GOWORK=off

readonly CONFIG=go.opentelemetry.io/collector/config
cat >main.go <<'GO'
package main

import (
	"fmt"
	"os"

	"go.opentelemetry.io/collector/config/confighttp"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/confmap/confmaptest"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	http, err := confmaptest.LoadConf(os.Args[1] + "/config.schema.yaml")
	check(err)
	opaque, err := confmaptest.LoadConf(os.Args[2] + "/config.schema.yaml")
	check(err)

	server, client := confighttp.NewDefaultServerConfig(), confighttp.NewDefaultClientConfig()
	check(confmap.NewFromStringMap(map[string]any{"transport": "tcp4"}).Unmarshal(&server))
	check(confmap.NewFromStringMap(map[string]any{"headers::a": "b"}).Unmarshal(&client))

	isDescribed := http.IsSet("$defs::server_config::properties::transport")
	headersType := opaque.Get("$defs::map_list::type")
	fmt.Printf("server_config.transport: decoded as %v, in the schema: %v\n", server.NetAddr.Transport, isDescribed)
	fmt.Printf("headers as a map: %d decoded, type in the schema: %v\n", len(client.Headers), headersType)
	if isDescribed || headersType != "array" {
		os.Exit(1)
	}
}
GO
go mod init finding 2>/dev/null
go get "$CONFIG/confighttp@v0.164.0" 2>/dev/null
folder() { go list -m -f '{{.Dir}}' "$CONFIG/$1"; }
CGO_ENABLED=0 go run -mod=mod -trimpath . "$(folder confighttp)" "$(folder configopaque)"
