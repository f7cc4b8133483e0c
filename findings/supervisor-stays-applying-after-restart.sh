#!/usr/bin/env bash
# A supervisor that restarts while it applies a configuration reports APPLYING for ever, although its collector runs it.
#
# opampsupervisor 0.164.1 stores the status APPLYING, and reports it again after a clean restart. Only an offer starts the
# timer that ends this status. A server has no reason to make one, because the reported hash is the one that it wants.
#
# Needs Go 1.26. Exits with 0 if the bug reproduces, and with 1 otherwise.
#
# Seen with Go 1.26 on Linux, with the default config_apply_timeout of 5 s:
#   20 s after the restart: healthy true, RemoteConfigStatuses_APPLYING
#   10 s after the same offer again: healthy true, RemoteConfigStatuses_APPLIED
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
	"time"

	pb "github.com/open-telemetry/opamp-go/protobufs"
	"github.com/open-telemetry/opamp-go/server"
	"github.com/open-telemetry/opamp-go/server/types"
)

const offered = `{receivers: {nop: {}}, exporters: {nop: {}}, service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}, telemetry: {metrics: {level: none}}}}`
const settings = `
server: {endpoint: "ws://%s/v1/opamp"}
capabilities: {accepts_remote_config: true}
agent: {executable: collector/otelcol, bootstrap_timeout: 30s}
storage: {directory: store}`

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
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
	check(os.WriteFile("supervisor.yaml", fmt.Appendf(nil, settings, opamp.Addr()), 0o600))
	launch := func() (*exec.Cmd, types.Connection) {
		supervisor := exec.Command("./opampsupervisor", "--config", "supervisor.yaml")
		check(supervisor.Start())
		return supervisor, <-sockets
	}
	stop := func(supervisor *exec.Cmd) { check(supervisor.Process.Signal(os.Interrupt)); supervisor.Wait() }

	var uid []byte
	var status pb.RemoteConfigStatuses
	healthy := false
	listen := func(seconds time.Duration) {
		for end := time.After(seconds * time.Second); ; {
			select {
			case message := <-messages:
				uid = message.InstanceUid
				if message.RemoteConfigStatus != nil {
					status = message.RemoteConfigStatus.Status
				}
				if message.Health != nil {
					healthy = message.Health.Healthy
				}
			case <-end:
				return
			}
		}
	}
	files := &pb.AgentConfigMap{ConfigMap: map[string]*pb.AgentConfigObject{"": {Body: []byte(offered)}}}
	offer := func(socket types.Connection) {
		config := &pb.AgentRemoteConfig{Config: files, ConfigHash: []byte("offered")}
		check(socket.Send(context.Background(), &pb.ServerToAgent{InstanceUid: uid, RemoteConfig: config}))
	}

	supervisor, socket := launch()
	listen(5)
	offer(socket)
	listen(2)
	stop(supervisor)
	supervisor, socket = launch()
	listen(20)
	fmt.Printf("20 s after the restart: healthy %t, %s\n", healthy, status)
	isStuck := healthy && status == pb.RemoteConfigStatuses_RemoteConfigStatuses_APPLYING
	offer(socket)
	listen(10)
	fmt.Printf("10 s after the same offer again: healthy %t, %s\n", healthy, status)
	stop(supervisor)
	if !isStuck {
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
