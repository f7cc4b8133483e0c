//! Runs a fleet from a Git repository, with a stock supervisor and a Vault whose agent writes the secrets.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_test_kit::{Output, Process, eventually, free_port, source};

use crate::interop::clients::{Settings, Supervisor, Transport};
use crate::interop::testbed::Testbed;

const EDGE: &str = r#"
receivers: {otlp: {protocols: {http: {endpoint: "127.0.0.1:0", cors: {allowed_origins: ["${ampora:secret.origin}"]}}}}}
exporters: {debug: {verbosity: basic}}
service: {pipelines: {traces: {receivers: [otlp], exporters: [debug]}}}
"#;
const PROD: &str = "{selector: '*', configuration: {name: edge}, plan: all-at-once}";

/// A Vault in development mode, and its agent.
struct Vault {
    program: PathBuf,
    address: String,
    processes: Vec<Process>,
}

impl Vault {
    /// Stores the first value, and waits until the agent has written it to `secrets/origin` in `home`.
    fn start(home: &Path, value: &str) -> Self {
        let programs = Output::of(Command::new(source("tests/kit/conda.sh")).arg("vault=2.0.1")).succeeded();
        let (program, address) = (Path::new(programs.trim()).join("vault"), format!("127.0.0.1:{}", free_port()));
        let mut vault = Self { program, address, processes: Vec::new() };
        let server =
            format!("server -dev -dev-no-store-token -dev-root-token-id=root -dev-listen-address={}", vault.address);
        vault.processes.push(Process::with_log(&mut vault.command(&server), &home.join("vault.log")));
        vault.put(value);
        let agent = r#"
            auto_auth { method "token_file" { config = { token_file_path = "token" } } }
            template_config { static_secret_render_interval = "1s" }
            template {
              destination = "secrets/origin"
              contents = "{{ with secret \"secret/data/edge\" }}{{ .Data.data.origin }}{{ end }}"
            }"#;
        fs::write(home.join("agent.hcl"), agent).unwrap();
        fs::write(home.join("token"), "root").unwrap();
        let mut agent = vault.command("agent -config=agent.hcl");
        vault.processes.push(Process::with_log(agent.current_dir(home), &home.join("agent.log")));
        eventually("the file of the secret", || home.join("secrets/origin").exists());
        vault
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).env("VAULT_ADDR", format!("http://{}", self.address)).env("VAULT_TOKEN", "root");
        command
    }

    fn put(&self, value: &str) {
        let mut command = self.command(&format!("kv put secret/edge origin={value}"));
        eventually("Vault stores the value", || command.output().unwrap().status.success());
    }
}

fn git(checkout: &Path, line: &str) -> String {
    let identity = ["-c", "user.name=Mara", "-c", "user.email=mara@example.com", "-c", "commit.gpgsign=false"];
    Output::of(Command::new("git").current_dir(checkout).args(identity).args(line.split(' '))).succeeded()
}

/// Commits a file, and returns the commit.
fn commit(checkout: &Path, path: &str, text: &str) -> String {
    let path = checkout.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    git(checkout, "add .");
    git(checkout, "commit --message change");
    git(checkout, "rev-parse HEAD").trim().to_owned()
}

#[test]
fn a_repository_and_a_vault_own_a_fleet() {
    let testbed = Testbed::new(&["rollout.confirm_timeout_seconds=10"]);
    let (node, checkout, home) = (&testbed.node, &testbed.client_dir("fleet"), &testbed.client_dir("vault"));
    let vault = Vault::start(home, "https://first.example");
    let supervisor =
        Supervisor::with(&testbed.client_dir("agent"), &Settings::new(&testbed.opamp, Transport::WebSocket));
    testbed.wait_for_uid();
    let runs = |text: &str| eventually(text, || supervisor.collector_file().contains(text));
    let apply = |options: &str| {
        let mut command = node.command();
        command.args(["--url", &node.admin_url(), "--token", &node.token, "apply", "--source", "git", "--prune", "-f"]);
        command.arg(checkout).arg("--secrets").arg(home.join("secrets")).args(options.split(' '));
        command
    };
    git(checkout, "init");
    commit(checkout, "configurations/edge.yaml", EDGE);
    commit(checkout, "groups/prod.yaml", PROD);
    Output::of(&mut apply("--watch")).succeeded();
    runs("first.example");

    // The collector cannot listen at this address. The job fails, and so does its repetition.
    commit(checkout, "configurations/edge.yaml", &EDGE.replace("127.0.0.1:0", "192.0.2.1:4318"));
    for reason in ["rolled back", "group prod was skipped"] {
        let printed = Output::of(&mut apply("--watch")).failed(1);
        assert!(printed.contains(reason), "{printed}");
    }

    let log = home.join("apply.log");
    let detailed = commit(checkout, "configurations/edge.yaml", &EDGE.replace("basic", "detailed"));
    let repeating = Process::with_log(&mut apply("--every 1s"), &log);
    runs("detailed");
    assert_eq!(node.get("/groups/prod")["source"]["commit"], detailed);
    vault.put("https://second.example");
    runs("second.example");

    repeating.kill();
    node.run(&["groups", "put", "prod", "--priority", "7", "--comment", "an outage"]);
    node.until("/incidents", "the incident", |list| list["items"][0]["kind"] == "drift");
    Output::of(&mut apply("--dry-run --exit-code")).failed(1);
    let _repeating = Process::with_log(&mut apply("--every 1s"), &log);
    node.until("/groups/prod", "the repair", |it| it["priority"] == 0 && it["source"]["state"] == "in_sync");

    commit(checkout, "groups/prod.yaml", &PROD.replace("plan", "approval: always, plan"));
    node.until("/groups/prod", "the protection", |group| group["approval"] == "always");
    commit(checkout, "configurations/edge.yaml", &EDGE.replace("basic", "normal"));
    node.until("/change-requests", "the request", |list| list["items"][0]["state"] == "open");
    git(checkout, "revert --no-edit HEAD");
    node.until("/change-requests", "its withdrawal", |list| list["items"][0]["state"] == "withdrawn");
    runs("detailed");
}
