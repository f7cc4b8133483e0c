//! Tests `ampora enroll --run` with scripts for the supervisor and the collector, and the recipe that runs it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use ampora_test_kit::{Node, Output, Process, TestProvider, eventually, free_port};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::{Value, json};

use super::assert_contains;
use super::host::Host;
use crate::AMPORA;

/// Prints whether it has a secret and a fallback, and runs until it is told to stop.
const SUPERVISOR: &str = r#"#!/bin/sh
trap 'echo stopped; exit' TERM
echo "started secret=$(grep -c Bearer "$2") fallback=$(grep -c startup_fallback "$2")"
while kill -0 $PPID; do sleep 0.1; done
"#;

/// Accepts a file with the word `good`.
const COLLECTOR: &str = "#!/bin/sh\ngrep -q good \"$3\"\n";

fn new_host(node: &Node) -> Host {
    let dir = node.home().join("pod");
    let host = Host::new(&dir, ["supervisor", "collector"].map(|name| dir.join(name)));
    for (name, script) in [("supervisor", SUPERVISOR), ("collector", COLLECTOR)] {
        host.write(name, script);
        fs::set_permissions(dir.join(name), Permissions::from_mode(0o755)).unwrap();
    }
    host
}

fn start_pod(host: &Host, node: &Node) -> Process {
    host.write("log", "");
    let options = format!("--run --url=ws://{} --token-file=jwt --fallback=fallback.yaml", node.opamp_addr);
    Process::with_log(host.command(&options, "").env("HOST_ROOT", "/no-such-mount"), &host.dir.join("log"))
}

#[track_caller]
fn wait_for(pod: &Process, text: &str) {
    eventually(text, || if pod.log().contains(text) { Ok(()) } else { Err(pod.log()) });
}

fn onboard(node: &Node, provider: &TestProvider) -> String {
    let line = format!("agents onboard --kind kubernetes --cluster a --issuer {}", provider.url);
    node.try_run(&Vec::from_iter(line.split(' '))).succeeded()
}

fn jwt(provider: &TestProvider, issuer: &str) -> String {
    let subject = "system:serviceaccount:ampora-collectors:ampora-collector-node";
    provider.jwt(&json!({"iss": issuer, "sub": subject, "kubernetes.io": {"node": {"name": "n"}}}))
}

#[test]
fn a_pod_starts_with_its_fallback_joins_later_and_then_needs_no_cluster() {
    let listen = format!("opamp.listen=127.0.0.1:{}", free_port());
    let (home, settings) = (tempfile::tempdir().unwrap(), ["opamp.auth=token", &listen]);
    let (provider, node) = (TestProvider::start(), AMPORA.start_in(home.path(), &settings));
    onboard(&node, &provider);
    node.stop();
    let host = new_host(&node);
    host.write("jwt", &jwt(&provider, &provider.url));
    host.write("fallback.yaml", "bad");
    let pod = start_pod(&host, &node);
    wait_for(&pod, "the collector refuses the fallback fallback.yaml, so a new pod waits for the cluster: correct");
    host.write("fallback.yaml", "good");
    wait_for(&pod, "started secret=0 fallback=1");
    let node = AMPORA.start_in(home.path(), &settings);
    wait_for(&pod, "stopped\nstarted secret=1 fallback=1");
    pod.signal(Signal::TERM);
    assert!(pod.wait_for_exit().success() && pod.log().ends_with("stopped\n"), "{}", pod.log());
    assert_eq!(pod.log().matches("started").count(), 2, "{}", pod.log());

    node.stop();
    let [state, offer] =
        ["persistent_state.yaml", "last_recv_remote_config.dat"].map(|it| format!("supervisor-store/{it}"));
    // The offer has no files, and the hash `a`. Only the script meets the damaged files.
    host.write(&offer, "\n\0\x12\x01a");
    host.write(&state, "\0\0");
    wait_for(&start_pod(&host, &node), "started secret=1 fallback=0");
    assert!(!host.dir.join(&state).is_file());
    assert_contains(&host.read("supervisor.yaml"), &["output_paths=[stdout]"]);

    host.write(&offer, "\n\0\x12");
    host.write(&state, "instance_id: 01890000-0000-7000-8000-000000000000");
    wait_for(&start_pod(&host, &node), "started secret=1 fallback=1");
    assert!(!host.dir.join(&state).is_file() && !host.dir.join(&offer).is_file());
}

#[test]
fn a_missing_mount_and_an_unknown_key_name_their_remedies() {
    let (provider, node) = (TestProvider::start(), AMPORA.start(&["opamp.auth=token"]));
    onboard(&node, &provider);
    let host = new_host(&node);
    let pod = start_pod(&host, &node);
    wait_for(&pod, "no source can read /no-such-mount: mount the node's / there");
    wait_for(&pod, "cannot read jwt: mount a projected serviceAccountToken");
    host.write("jwt", &jwt(&TestProvider::start(), &provider.url));
    wait_for(&pod, "none knows its signing key: create a rule for its issuer, or put the rule again");
    assert!(!pod.log().contains("started"), "{}", pod.log());

    host.write("supervisor", "#!/bin/sh\nexit 7\n");
    provider.rotate_key();
    host.write("jwt", &jwt(&provider, &provider.url));
    wait_for(&pod, "the supervisor has ended with exit status: 7");
    assert_eq!(pod.wait_for_exit().code(), Some(1));

    let words = ["enroll", "--run", "--supervisor=/bin/true", "--supervisor-config=/proc/state/supervisor.yaml"];
    assert_contains(&AMPORA.run(&host.dir, &words).failed(1), &["/proc/state", "mount a writable volume there"]);
}

#[test]
fn onboarding_prints_only_manifests_and_stores_the_rule_or_names_its_command() {
    let (provider, node) = (TestProvider::start(), AMPORA.start(&["opamp.auth=token"]));
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    assert_contains(&node.try_run(&words("agents onboard --kind kubernetes")).failed(1), &["--issuer URL"]);
    let printed = onboard(&node, &provider);
    let objects = yaml_serde::Deserializer::from_str(&printed).map(|it| Value::deserialize(it).unwrap());
    let kinds = ["Namespace", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Service", "DaemonSet"];
    assert_eq!(Vec::from_iter(objects.map(|object| object["kind"].clone())), kinds);
    assert_eq!(node.get("/enrollment-rules/k8s-a-node")["labels"]["k8s.role"], "node");
    let values = node.try_run(&words("agents onboard --kind kubernetes --cluster a --helm-values"));
    assert_contains(&values.err, &["pod-security.kubernetes.io/enforce=privileged\nhelm upgrade --install"]);

    let token = node.post("/tokens", &json!({"name": "a", "role": "operator"})).expect_success()["token"].clone();
    let mut line = words("agents onboard --kind kubernetes --cluster b --issuer https://b.example --token");
    line.push(token.as_str().unwrap());
    let output = Output::of(node.command().args(line).args(["--url", &node.admin_url()]));
    assert_contains(&output.err, &["once an administrator has run:\nampora admin enrollment rules put k8s-b-node"]);
    assert_eq!(output.succeeded(), printed);
}
