//! Runs the stock supervisor and ours through one table of situations, both with a real collector.
//!
//! `docs/reference/compatibility.md` lists the rows in which they differ.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, LazyLock};

use ampora_proto::wire::RemoteConfigStatuses::{Applied, Applying};
use ampora_proto::wire::{AgentToServer, ServerToAgent, ServerToAgentFlags};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustix::process::Signal;
use serde_json::json;

use crate::host::{Host, remote_config_of};

/// Makes two tests of each row. A situation returns whether the supervisor has coped with it. The version of the stock
/// supervisor is pinned, so its tests run only nightly.
macro_rules! table {
    ($($name:ident: $situation:expr => stock $stock:literal, ours $ours:literal;)*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn ours() {
                assert_eq!($situation(with_our_supervisor()), $ours);
            }

            mod nightly {
                use super::*;

                #[test]
                fn stock() {
                    assert_eq!($situation(with_stock_supervisor()), $stock);
                }
            }
        }
    )*};
}

table! {
    websocket_through_a_proxy: |host| connects_through_proxy(host, "ws") => stock true, ours true;
    polls_through_a_proxy: |host| connects_through_proxy(host, "http") => stock true, ours true;
    no_proxy_with_a_wildcard: |host| bypasses_the_proxy(host, "*") => stock true, ours true;
    no_proxy_with_a_port: |host| bypasses_the_proxy(host, "0.0.0.0:PORT") => stock true, ours true;
    no_proxy_with_another_port: |host| bypasses_the_proxy(host, "0.0.0.0:1") => stock false, ours false;
    self_signed_certificate: |host| trusts(host, |_| {}) => stock true, ours true;
    certificate_of_an_authority: |host| trusts(host, make_authority) => stock true, ours false;
    expired_certificate: |host| trusts(host, expire) => stock false, ours false;
    redirect: follows_a_redirect => stock true, ours false;
    refused_connection: returns_after_a_refusal => stock true, ours true;
    sigterm: |host| delivers_its_batch(host, Signal::TERM) => stock true, ours true;
    sigkill: |host| delivers_its_batch(host, Signal::KILL) => stock true, ours true;
    sighup: |host| survives(host, Signal::HUP) => stock false, ours true;
    sigusr1: |host| survives(host, Signal::USR1) => stock true, ours true;
    sigalrm: |host| survives(host, Signal::ALARM) => stock true, ours true;
    full_disk: goes_back_on_a_full_disk => stock false, ours true;
    new_comment: keeps_the_collector_for_a_comment => stock true, ours true;
    empty_extensions: runs_a_file_with_empty_extensions => stock false, ours true;
}

/// These situations wait for polls and heartbeats, which are 30 s apart.
mod nightly {
    use super::*;

    table! {
        refused_report: goes_on_after_a_refused_report => stock true, ours true;
        full_state_after_a_refused_report: reports_the_rest => stock false, ours true;
        silent_connection: leaves_a_silent_connection => stock false, ours true;
    }
}

/// The directory of the stock supervisor and collector.
static PROGRAMS: LazyLock<String> = LazyLock::new(|| {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/interop/build.sh");
    let output =
        Command::new(script).args(["supervisor", "collector"]).env("CARGO_TARGET_DIR", target).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
});

fn with_our_supervisor() -> Host {
    let script =
        format!("#!/bin/sh\n[ $1 = validate ] || echo own $$ >>starts\nexec '{}/otelcol-quiet' \"$@\"", *PROGRAMS);
    let mut host = Host::with_collector(script.as_bytes());
    host.patience_seconds = 240;
    // The test may have inherited ignored signals, as under `nohup`.
    host.wrap(&["env", "--default-signal"]);
    host
}

fn with_stock_supervisor() -> Host {
    let mut host = with_our_supervisor();
    host.command.splice(2.., [format!("{}/opampsupervisor", *PROGRAMS), "--config=config.yaml".to_owned()]);
    host
}

/// Returns a file whose pipeline has this name, and holds records back until the collector shuts down.
fn pipeline(name: &str) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{http: {{endpoint: '127.0.0.1:0'}}}}}}}}
processors: {{batch: {{timeout: 1h}}}}
exporters: {{debug: {{verbosity: detailed}}}}
service:
  telemetry: {{logs: {{output_paths: [stdout, collector.log]}}}}
  pipelines: {{logs/{name}: {{receivers: [otlp], processors: [batch], exporters: [debug]}}}}
"
    )
}

/// Returns a file like that of [`pipeline`], with 50 kB of content.
fn large_pipeline(name: &str) -> String {
    pipeline(name).replace("timeout: 1h", &format!("metadata_keys: [{}]", "x".repeat(50_000)))
}

fn offer(host: &Host, hash: &str, text: String) {
    host.server.say(ServerToAgent { remote_config: Some(remote_config_of(hash, text, None)), ..Default::default() });
}

fn runs(host: &Host, name: &str) -> bool {
    let health = host.server.last(|message| &message.health).unwrap_or_default();
    health.healthy && health.component_health_map.contains_key(&format!("pipeline:logs/{name}"))
}

fn apply(host: &Host, name: &str, text: String) {
    offer(host, name, text);
    host.until(name, || runs(host, name).then_some(()));
    let status = || host.server.last(|message| &message.remote_config_status);
    host.until("the status", || status().filter(|status| status.status() != Applying));
}

/// Waits for the end of the supervisor's startup, during which the stock one can lose an offer.
fn start_unconfigured(host: &mut Host) {
    host.start();
    host.until("the startup", || has_logged(host, &["Effective config found", "starting the collector"]).then_some(()));
}

fn start(host: &mut Host) {
    start_unconfigured(host);
    apply(host, "first", pipeline("first"));
}

/// Waits until one of two conditions holds, and returns whether it is the first.
fn outcome(host: &Host, has_coped: impl Fn() -> bool, has_failed: impl Fn() -> bool) -> bool {
    host.until("an outcome", || (has_coped() || has_failed()).then(&has_coped))
}

fn has_logged(host: &Host, texts: &[&str]) -> bool {
    texts.iter().any(|text| host.read("log").contains(text))
}

fn is_connected(host: &Host) -> bool {
    !host.server.script().heard.is_empty()
}

fn connects_through_proxy(mut host: Host, scheme: &str) -> bool {
    host.set_server(&format!("endpoint: '{scheme}://ampora.test/v1/opamp'"));
    host.wrap(&["env", &format!("HTTP_PROXY=http://a:b@{}", host.server.address)]);
    host.start();
    let has_connected = outcome(&host, || is_connected(&host), || has_logged(&host, &["426 Upgrade"]));
    let requests = host.server.script().requests.clone();
    assert!(requests[0].contains("proxy-authorization: basic ytpi"), "{requests:?}");
    assert!(!requests[0].starts_with("connect") || requests[0].starts_with("connect ampora.test:80 "), "{requests:?}");
    has_connected && requests.iter().any(|head| head.contains("x-opamp: private"))
}

/// The address `0.0.0.0` leads to this machine, but does not count as loopback.
fn bypasses_the_proxy(mut host: Host, no_proxy: &str) -> bool {
    let port = host.server.address.port().to_string();
    host.set_server(&format!("endpoint: 'ws://0.0.0.0:{port}/v1/opamp'"));
    let proxy = format!("http_proxy={}", host.server.address);
    host.wrap(&["env", "HTTP_PROXY=", &proxy, &format!("NO_PROXY={}", no_proxy.replace("PORT", &port))]);
    host.start();
    host.until("a message", || is_connected(&host).then_some(()));
    !host.server.script().requests[0].starts_with("connect")
}

/// Does what `openssl req -x509` does by default.
fn make_authority(certificate: &mut CertificateParams) {
    certificate.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn expire(certificate: &mut CertificateParams) {
    certificate.not_after = rcgen::date_time_ymd(2000, 1, 1);
}

/// Lets the server present a self-signed certificate, which is also the host's `ca_file`.
fn trusts(mut host: Host, change: fn(&mut CertificateParams)) -> bool {
    let mut parameters = CertificateParams::new(["ampora.test".to_owned()]).unwrap();
    change(&mut parameters);
    let key = KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap();
    let tls = rustls::ServerConfig::builder().with_no_client_auth();
    let tls = tls.with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap()).unwrap();
    host.server.script().tls = Some(Arc::new(tls));
    host.write("ca.pem", certificate.pem());
    host.set_server("endpoint: 'wss://ampora.test/', tls: {ca_file: ca.pem}");
    host.wrap(&["env", &format!("HTTPS_PROXY=http://{}", host.server.address)]);
    host.start();
    outcome(&host, || is_connected(&host), || has_logged(&host, &["x509: ", "invalid peer certificate"]))
}

fn follows_a_redirect(mut host: Host) -> bool {
    host.set_server(&format!("endpoint: 'ws://{}/moved'", host.server.address));
    host.start();
    outcome(&host, || is_connected(&host), || has_logged(&host, &["the server answers 307"]))
}

fn returns_after_a_refusal(mut host: Host) -> bool {
    start(&mut host);
    let collector = host.until_running("own");
    host.server.script().is_refusing = true;
    host.until("a refusal", || has_logged(&host, &["429 Too Many"]).then_some(()));
    host.server.script().heard.clear();
    host.server.script().is_refusing = false;
    host.until("a message", || is_connected(&host).then_some(()));
    host.until_running("own") == collector
}

fn delivers_its_batch(mut host: Host, signal: Signal) -> bool {
    // The collector prints more for these than a pipe holds.
    const RECORDS: usize = 1_000;
    start(&mut host);
    let log = host.read("collector.log");
    let line = log.lines().rfind(|line| line.contains("Starting HTTP server")).unwrap();
    let line: serde_json::Value = serde_json::from_str(line).unwrap();
    let mut stream = TcpStream::connect(line["endpoint"].as_str().unwrap()).unwrap();
    let records = vec![json!({"body": {"stringValue": "accepted-record"}}); RECORDS];
    let body = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]}).to_string();
    let head = format!("POST /v1/logs HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
    write!(stream, "{head}\r\n\r\n{body}").unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
    host.end(signal);
    host.until("the end of the collector", || host.collector().is_none().then_some(()));
    host.read("collector.log").matches("accepted-record").count() == RECORDS
}

fn survives(mut host: Host, signal: Signal) -> bool {
    start(&mut host);
    host.signal(signal);
    offer(&host, "second", pipeline("second"));
    outcome(&host, || runs(&host, "second"), || !host.is_alive())
}

fn goes_back_on_a_full_disk(mut host: Host) -> bool {
    host.mount_storage("size=2m");
    start_unconfigured(&mut host);
    apply(&host, "first", large_pipeline("first"));
    apply(&host, "second", pipeline("second"));
    fs::write(host.path("store/ballast"), vec![0; 2 << 20]).unwrap_err();
    offer(&host, "first", large_pipeline("first"));
    outcome(&host, || runs(&host, "first"), || has_logged(&host, &["effective.yaml: no space", "is Failed"]))
}

fn keeps_the_collector_for_a_comment(mut host: Host) -> bool {
    start(&mut host);
    let collector = host.until_running("own");
    offer(&host, "comment", pipeline("first") + "# Ask the platform team.\n");
    host.until_config("comment", Applied);
    host.until_running("own") == collector
}

fn runs_a_file_with_empty_extensions(mut host: Host) -> bool {
    start_unconfigured(&mut host);
    offer(&host, "first", pipeline("first") + "extensions:\n");
    outcome(&host, || runs(&host, "first"), || has_logged(&host, &["exited unexpectedly"]))
}

fn start_with_a_refused_report(host: &mut Host) {
    host.set_server(&format!("endpoint: 'http://{}/v1/opamp'", host.server.address));
    host.server.script().poll_bytes_max = Some(40_000);
    start_unconfigured(host);
    offer(host, "first", large_pipeline("first"));
    host.until("a refusal", || (host.server.script().oversized_polls > 0).then_some(()));
}

fn reports_the_rest(mut host: Host) -> bool {
    start_with_a_refused_report(&mut host);
    host.server.script().heard.clear();
    for _ in 0..4 {
        host.server.say(ServerToAgent { flags: ServerToAgentFlags::ReportFullState as u64, ..Default::default() });
    }
    let is_full_state =
        |message: &AgentToServer| message.agent_description.is_some() && message.remote_config_status.is_some();
    outcome(&host, || host.server.script().heard.iter().any(is_full_state), || host.server.script().oversized_polls > 2)
}

fn goes_on_after_a_refused_report(mut host: Host) -> bool {
    start_with_a_refused_report(&mut host);
    offer(&host, "second", pipeline("second"));
    outcome(&host, || runs(&host, "second"), || host.server.script().oversized_polls > 8)
}

fn leaves_a_silent_connection(mut host: Host) -> bool {
    start(&mut host);
    host.server.script().is_silent = true;
    let has_sent_six_heartbeats = || {
        let script = host.server.script();
        let is_heartbeat = |message: &&_| prost::Message::encoded_len(*message) < 30;
        script.heard.iter().filter(is_heartbeat).count() >= 6
    };
    host.server.script().heard.clear();
    outcome(&host, || host.server.script().requests.len() > 1, has_sent_six_heartbeats)
}
