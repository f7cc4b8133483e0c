#!/usr/bin/env bash
# A supervisor that gets a configuration while it starts reports it as applied, but does not run it.
#
# opampsupervisor 0.164.1 connects to the server before it has merged its local files. If that merge ends after an offer
# was handled, its result replaces the offered configuration, and the offered hash is confirmed all the same. Servers
# are expected to make their offer in the first reply, so a busy host is enough. Here, one local file is slow to read.
#
# Needs Go 1.26. Exits with 0 if the bug reproduces, and with 1 otherwise.
#
# Seen with Go 1.26 on Linux:
#   offered after the start: confirmed, and in the collector's file: true
#   offered during the start: confirmed, and in the collector's file: false
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
export GOMODCACHE="$dir/modules" GOFLAGS="-modcacherw -trimpath -mod=mod" GOWORK=off CGO_ENABLED=0

readonly CORE=go.opentelemetry.io/collector CONTRIB=github.com/open-telemetry/opentelemetry-collector-contrib
cat >builder.yaml <<YAML
dist: {name: otelcol, output_path: ./collector}
extensions: [{gomod: $CONTRIB/extension/opampextension v0.164.1}]
receivers: [{gomod: $CORE/receiver/nopreceiver v0.164.0}]
exporters: [{gomod: $CORE/exporter/nopexporter v0.164.0}]
YAML
go run "$CORE/cmd/builder@v0.164.0" --config builder.yaml

mkdir server
cat >server/main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	pb "github.com/open-telemetry/opamp-go/protobufs"
	"github.com/open-telemetry/opamp-go/server"
	"github.com/open-telemetry/opamp-go/server/types"
)

const local = "service: {telemetry: {metrics: {level: none}}}"
const offered = `{receivers: {nop: {}}, exporters: {nop: {}}, service: {pipelines: {logs/offered: {receivers: [nop], exporters: [nop]}}}}`
const settings = `
server: {endpoint: "ws://%s/v1/opamp"}
capabilities: {accepts_remote_config: true}
agent: {executable: collector/otelcol, config_files: [local.yaml], bootstrap_timeout: 30s}
storage: {directory: %s}`

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func runsOffer(when string) bool {
	sockets, messages := make(chan types.Connection, 9), make(chan *pb.AgentToServer, 999)
	callbacks := types.ConnectionCallbacks{
		OnConnected: func(_ context.Context, socket types.Connection) { sockets <- socket },
		OnMessage: func(_ context.Context, _ types.Connection, message *pb.AgentToServer) *pb.ServerToAgent {
			messages <- message
			return &pb.ServerToAgent{}
		},
	}
	start, opamp := server.StartSettings{ListenEndpoint: "127.0.0.1:0"}, server.New(nil)
	start.Callbacks.OnConnecting = func(*http.Request) types.ConnectionResponse {
		return types.ConnectionResponse{Accept: true, ConnectionCallbacks: callbacks}
	}
	check(opamp.Start(start))
	check(os.WriteFile("supervisor.yaml", fmt.Appendf(nil, settings, opamp.Addr(), when), 0o600))
	check(syscall.Mkfifo("local.yaml", 0o600))
	defer os.Remove("local.yaml")
	supervisor := exec.Command("./opampsupervisor", "--config", "supervisor.yaml")
	check(supervisor.Start())
	defer supervisor.Wait()
	defer supervisor.Process.Signal(os.Interrupt)

	// The first read of the local file takes three seconds, and later ones no time.
	slow, err := os.OpenFile("local.yaml", os.O_WRONLY, 0)
	check(err)
	check(os.Remove("local.yaml"))
	check(os.WriteFile("local.yaml", []byte(local), 0o600))
	time.AfterFunc(3*time.Second, func() { slow.WriteString(local); slow.Close() })

	uid := (<-messages).InstanceUid
	for when == "after" && !(<-messages).GetHealth().GetHealthy() {
	}
	files := &pb.AgentConfigMap{ConfigMap: map[string]*pb.AgentConfigObject{"": {Body: []byte(offered)}}}
	offer := &pb.AgentRemoteConfig{Config: files, ConfigHash: []byte("offered")}
	check((<-sockets).Send(context.Background(), &pb.ServerToAgent{InstanceUid: uid, RemoteConfig: offer}))
	for message := range messages {
		status := message.GetRemoteConfigStatus()
		if status.GetStatus() == pb.RemoteConfigStatuses_RemoteConfigStatuses_APPLIED && string(status.LastRemoteConfigHash) == "offered" {
			break
		}
	}
	file, err := os.ReadFile(when + "/effective.yaml")
	check(err)
	runs := strings.Contains(string(file), "logs/offered")
	fmt.Printf("offered %s the start: confirmed, and in the collector's file: %t\n", when, runs)
	return runs
}

func main() {
	if !runsOffer("after") || runsOffer("during") {
		os.Exit(1)
	}
}
GO
cd server
go mod init finding
go get "$CONTRIB/cmd/opampsupervisor@v0.164.1"
go build -o .. "$CONTRIB/cmd/opampsupervisor" .
cd ..
timeout 120 ./finding || exit 1
