// An agent on opamp-go, the same with every version of it: opamp-go ENDPOINT NAME. It keeps what it is told to run in
// applied.yaml, refuses what has "refuse-me" in it, and prints one line for everything that happens to it.
// The variables AUTHORIZATION and INSTANCE_UID give it a header and a stored identity. With CERTIFICATE_FILE, it presents
// the certificate and key in that file, or requests a certificate and stores both there. With PLATFORM, it lets
// version 0.25 download packages.
package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/open-telemetry/opamp-go/client"
	"github.com/open-telemetry/opamp-go/client/types"
	"github.com/open-telemetry/opamp-go/protobufs"
)

const (
	pollingInterval = time.Second
	stopTimeout     = 5 * time.Second
	applied         = "applied.yaml"
)

type logger struct{}

func (logger) Debugf(context.Context, string, ...any) {}

func (logger) Errorf(_ context.Context, format string, v ...any) {
	say("trouble", fmt.Sprintf(format, v...))
}

func say(what string, of any) {
	fmt.Println(what, of)
}

// store is nil unless the agent takes packages.
var store types.PackagesStateProvider

type agent struct {
	client client.OpAMPClient
	mutex  sync.Mutex
	config *protobufs.AgentConfigMap
}

func (a *agent) effective(context.Context) (*protobufs.EffectiveConfig, error) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return &protobufs.EffectiveConfig{ConfigMap: a.config}, nil
}

func (a *agent) message(ctx context.Context, message *types.MessageData) {
	if identity := message.AgentIdentification; identity != nil {
		say("rekeyed", uuid.UUID(identity.NewInstanceUid))
	}
	if message.PackageSyncer != nil {
		check(message.PackageSyncer.Sync(context.Background()))
	}
	offer := message.RemoteConfig
	if offer == nil {
		return
	}
	say("offered", fmt.Sprintf("%x", offer.ConfigHash))
	status := &protobufs.RemoteConfigStatus{
		LastRemoteConfigHash: offer.ConfigHash,
		Status:               protobufs.RemoteConfigStatuses_RemoteConfigStatuses_APPLIED,
	}
	if err := a.apply(offer.Config); err != nil {
		status.Status = protobufs.RemoteConfigStatuses_RemoteConfigStatuses_FAILED
		status.ErrorMessage = err.Error()
	}
	check(a.client.SetRemoteConfigStatus(status))
	check(a.client.UpdateEffectiveConfig(ctx))
}

func (a *agent) apply(config *protobufs.AgentConfigMap) error {
	var body []byte
	for _, file := range config.GetConfigMap() {
		body = append(body, file.Body...)
	}
	if strings.Contains(string(body), "refuse-me") {
		return fmt.Errorf("this agent refuses it")
	}
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.config = config
	return os.WriteFile(applied, body, 0o600)
}

// requestCertificate asks for a certificate until one is stored in file. It returns the callback for the offer.
func (a *agent) requestCertificate(uid uuid.UUID, file string) func(context.Context, *protobufs.OpAMPConnectionSettings) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	check(err)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: uid.String()}}, key)
	check(err)
	request := &protobufs.CertificateRequest{Csr: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})}
	go func() {
		for range time.Tick(pollingInterval) {
			if _, err := os.Stat(file); err == nil {
				return
			}
			opamp := &protobufs.OpAMPConnectionSettingsRequest{CertificateRequest: request}
			check(a.client.RequestConnectionSettings(&protobufs.ConnectionSettingsRequest{Opamp: opamp}))
		}
	}()
	return func(_ context.Context, settings *protobufs.OpAMPConnectionSettings) error {
		both := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), settings.GetCertificate().GetCert()...)
		check(os.WriteFile(file+".new", both, 0o600))
		return os.Rename(file+".new", file)
	}
}

func text(key, value string) *protobufs.KeyValue {
	any := &protobufs.AnyValue{Value: &protobufs.AnyValue_StringValue{StringValue: value}}
	return &protobufs.KeyValue{Key: key, Value: any}
}

func check(err error) {
	if err != nil {
		say("trouble", err)
	}
}

func main() {
	endpoint, name := os.Args[1], os.Args[2]
	uid := uuid.Must(uuid.NewV7())
	if stored, ok := os.LookupEnv("INSTANCE_UID"); ok {
		uid = uuid.MustParse(stored)
	}
	say("uid", uid)
	header := http.Header{}
	if authorization, ok := os.LookupEnv("AUTHORIZATION"); ok {
		header.Set("Authorization", authorization)
	}
	a := &agent{config: &protobufs.AgentConfigMap{}}
	if strings.HasPrefix(endpoint, "ws") {
		a.client = client.NewWebSocket(logger{})
	} else {
		over := client.NewHTTP(logger{})
		over.SetPollingInterval(pollingInterval)
		a.client = over
	}
	labels := []*protobufs.KeyValue{text("env", "interop")}
	if store != nil {
		labels = append(labels, text("ampora.packages.platform", os.Getenv("PLATFORM")))
	}
	check(a.client.SetAgentDescription(&protobufs.AgentDescription{
		IdentifyingAttributes:    []*protobufs.KeyValue{text("service.name", name)},
		NonIdentifyingAttributes: labels,
	}))
	check(a.client.SetHealth(&protobufs.ComponentHealth{Healthy: true, Status: "running"}))
	capabilities := protobufs.AgentCapabilities_AgentCapabilities_AcceptsRemoteConfig |
		protobufs.AgentCapabilities_AgentCapabilities_ReportsRemoteConfig |
		protobufs.AgentCapabilities_AgentCapabilities_ReportsEffectiveConfig |
		protobufs.AgentCapabilities_AgentCapabilities_ReportsHealth |
		protobufs.AgentCapabilities_AgentCapabilities_ReportsHeartbeat |
		protobufs.AgentCapabilities_AgentCapabilities_ReportsStatus
	var tlsConfig *tls.Config
	var onSettings func(context.Context, *protobufs.OpAMPConnectionSettings) error
	if file, ok := os.LookupEnv("CERTIFICATE_FILE"); ok {
		if pair, err := tls.LoadX509KeyPair(file, file); err == nil {
			tlsConfig = &tls.Config{Certificates: []tls.Certificate{pair}}
		} else {
			capabilities |= protobufs.AgentCapabilities_AgentCapabilities_AcceptsOpAMPConnectionSettings
			onSettings = a.requestCertificate(uid, file)
		}
	}
	if store != nil {
		capabilities |= protobufs.AgentCapabilities_AgentCapabilities_AcceptsPackages |
			protobufs.AgentCapabilities_AgentCapabilities_ReportsPackageStatuses
	}
	check(a.client.SetCapabilities(&capabilities))
	err := a.client.Start(context.Background(), types.StartSettings{
		PackagesStateProvider: store,
		OpAMPServerURL:        endpoint,
		Header:                header,
		TLSConfig:             tlsConfig,
		InstanceUid:           types.InstanceUid(uid),
		Callbacks: types.Callbacks{
			OnConnect:                 func(context.Context) { say("connected", "") },
			OnConnectFailed:           func(_ context.Context, err error) { say("failed", err) },
			OnError:                   func(_ context.Context, err *protobufs.ServerErrorResponse) { say("error", err) },
			OnOpampConnectionSettings: onSettings,
			OnMessage:                 a.message,
			GetEffectiveConfig:        a.effective,
		},
	})
	if err != nil {
		say("cannot start", err)
		os.Exit(1)
	}
	stopping := make(chan os.Signal, 1)
	signal.Notify(stopping, syscall.SIGINT, syscall.SIGTERM)
	<-stopping
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	check(a.client.Stop(ctx))
	say("stopped", "")
}
