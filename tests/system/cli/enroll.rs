//! Tests `ampora enroll`: the files that it writes, repeated and interrupted runs, refusals, and systemd units.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use ampora_proto::wire::{AgentDescription, AgentToServer, ServerToAgent};
use ampora_test_kit::{Node, Output, Process, TestProvider, eventually, free_port, http_client};
use prost::Message;
use serde_json::{Value, json};
use uuid::Uuid;

use super::assert_contains;
use super::host::{Host, SECRET, exchange_token};
use crate::AMPORA;
use crate::listeners::certificates::Home;

const PENDING: &str = "supervisor.ampora/pending";

/// Returns a host whose programs never run.
fn new_host(node: &Node, name: &str) -> Host {
    Host::new(&node.home().join(name), ["/bin/true".into(), "/usr/bin/otelcol-contrib".into()])
}

/// Starts a node that needs tokens. Returns it with a token and the option for its address.
pub(super) fn start() -> (Node, String, String) {
    let node = AMPORA.start(&["opamp.auth=token"]);
    let (token, url) = (exchange_token(&node), format!("--url=ws://{}", node.opamp_addr));
    (node, token, url)
}

/// Returns whether a poll with this uid and secret is answered without an error.
fn is_served(node: &Node, uid: Uuid, secret: &str) -> bool {
    let (instance_uid, agent_description) = (uid.as_bytes().to_vec().into(), Some(AgentDescription::default()));
    let message = AgentToServer { instance_uid, agent_description, ..AgentToServer::default() };
    let polling = async {
        let request = http_client().post(format!("http://{}/v1/opamp", node.opamp_addr)).bearer_auth(secret);
        let request = request.header("content-type", "application/x-protobuf").body(message.encode_to_vec());
        let response = request.send().await.unwrap();
        response.status() == 200
            && ServerToAgent::decode(response.bytes().await.unwrap()).unwrap().error_response.is_none()
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(polling)
}

/// Polls until the agent is listed, and the cluster has recorded that it uses this secret.
fn connect(node: &Node, uid: Uuid, secret: &str) {
    eventually("the secret is in use", || {
        assert!(is_served(node, uid, secret));
        let agent = node.try_get(&format!("/agents/{uid}"));
        agent["state"] == "connected" && agent["credential"]["state"] == "valid"
    });
}

fn uses(node: &Node) -> Value {
    node.get("/enrollment-tokens")["items"][0]["used"].clone()
}

#[test]
fn a_host_gets_one_secret_however_often_it_enrolls() {
    let (node, token, url) = start();
    let host = new_host(&node, "host");
    let uid = host.enroll(&url, &token);
    let (settings, secret) = (host.read("supervisor.yaml"), host.read(SECRET));
    connect(&node, uid, &secret);
    assert!(!is_served(&node, uid, &token));
    assert_eq!(host.settings()["agent"]["instance_id"], uid.to_string());
    assert_eq!(host.settings()["server"]["headers"]["ampora-scheme"][0], "ws");
    assert!(!settings.contains(&secret) && !settings.contains(&token) && !node.log().contains(&secret));
    assert_eq!(fs::metadata(host.dir.join(SECRET)).unwrap().permissions().mode() & 0o777, 0o600);

    for (options, token) in [(url.as_str(), token.as_str()), ("", "")] {
        assert_eq!(host.try_enroll(options, token).ok(), format!("agent {uid} has a secret\n"));
    }
    assert_eq!((host.read("supervisor.yaml"), host.read(SECRET), uses(&node)), (settings, secret.clone(), json!(1)));

    assert_eq!(host.enroll("--rotate", ""), uid);
    assert!(is_served(&node, uid, &secret), "the supervisor has not restarted yet");
    connect(&node, uid, &host.read(SECRET));
    assert!(!is_served(&node, uid, &secret));
}

#[test]
fn a_cloned_host_that_keeps_being_refused_is_an_incident() {
    let node = AMPORA.start(&["opamp.auth=token", "rollout.confirm_timeout_seconds=1"]);
    let mut clones = new_host(&node, "host").enroll_and_clone(&node);
    let incident = eventually("the incident", || {
        for agent in &mut clones {
            agent.try_hello();
        }
        node.get("/incidents")["items"].get(0).cloned()
    });
    assert_eq!(incident["kind"], "agents_refused", "{incident}");
    assert!(incident["text"].as_str().unwrap().contains("another live agent has the same credential"), "{incident}");
}

#[test]
fn an_interrupted_run_is_completed_by_the_next() {
    let (node, token, url) = start();
    let host = new_host(&node, "host");
    let unreachable = host.try_enroll(&format!("--url=ws://127.0.0.1:{} --retry-for=1", free_port()), &token).failed(1);
    assert_contains(&unreachable, &["cannot reach the cluster"]);
    let pending = host.read(PENDING);
    assert!(!pending.is_empty() && host.read("supervisor.yaml").is_empty());
    let uid = host.enroll(&url, &token);

    // The cluster has stored the secret, but its answer was lost. The second time, the token has been revoked since.
    let interrupted = new_host(&node, "interrupted");
    interrupted.write(PENDING, &pending);
    assert_eq!((interrupted.enroll(&url, &token), uses(&node)), (uid, json!(1)));
    let id = node.get("/enrollment-tokens")["items"][0]["id"].clone();
    node.delete(&format!("/enrollment-tokens/{}", id.as_str().unwrap())).expect_status(204);
    interrupted.write(PENDING, &pending);
    assert_eq!(interrupted.enroll(&url, &token), uid);
    assert_eq!((interrupted.read(SECRET), interrupted.read(PENDING)), (pending, String::new()));
}

#[test]
fn a_supervisor_with_a_shared_token_keeps_its_uid_and_its_settings() {
    let (node, _, _) = start();
    let token = node.post("/enrollment-tokens", &json!({"name": "shared"})).expect_success()["token"].clone();
    let (host, uid, token) = (new_host(&node, "host"), Uuid::from_u128(7), token.as_str().unwrap());
    connect(&node, uid, token);
    let original = format!(
        "# ours\nserver:\n  endpoint: http://{}/v1/opamp\n  headers: {{authorization: [Bearer {token}], X-Own: [a]}}\n\
         agent: {{args: [--own]}}\n",
        node.opamp_addr
    );
    host.write("supervisor.yaml", &original);
    host.write("supervisor-store/persistent_state.yaml", &format!("instance_id: {uid}\n"));

    assert_eq!(host.enroll("", ""), uid);
    let settings = host.settings();
    assert_eq!(
        [&settings["server"]["headers"]["X-Own"], &settings["agent"]["args"]],
        [&json!(["a"]), &json!(["--own"])]
    );
    assert!(!host.read("supervisor.yaml").contains(token));
    assert_eq!(host.read("supervisor.yaml.original"), original.replace(token, "REMOVED"));
    connect(&node, uid, &host.read(SECRET));
    assert!(!is_served(&node, uid, token));
}

#[test]
fn a_refusal_says_why_and_leaves_no_files() {
    let (node, token, url) = start();
    let host = new_host(&node, "host");
    for (options, token, reason) in [
        (url.clone(), "amp_unknown", "the enrollment token is unknown"),
        (url.clone(), "", "needs an enrollment token"),
        (format!("{url} --certificate"), token.as_str(), "needs TLS up to the node"),
        (format!("--url={}", node.admin_url()), &token, "not that of the API"),
    ] {
        assert_contains(&host.try_enroll(&options, token).failed(1), &[reason]);
        assert!(host.read("supervisor.yaml").is_empty() && !host.dir.join("supervisor.ampora").is_dir());
    }
    node.wait_for_log("the enrollment token is unknown");
    assert_eq!(uses(&node), 0);

    let uid = host.enroll(&url, &token);
    connect(&node, uid, &host.read(SECRET));
    node.run(&["agents", "revoke", &uid.to_string()]);
    assert_contains(&host.try_enroll("", &token).failed(1), &["--new-identity"]);
    host.write("supervisor-store/persistent_state.yaml", &format!("instance_id: {uid}\n"));
    let new = host.enroll("--new-identity", &token);
    assert!(new != uid && is_served(&node, new, &host.read(SECRET)));
    assert_eq!(host.read("supervisor-store/persistent_state.yaml"), "", "the supervisor would prefer that uid");

    // That run was interrupted just before its end.
    host.write(PENDING, &host.read(SECRET));
    assert_eq!((host.enroll("--new-identity", &token), uses(&node)), (new, json!(2)));
}

#[test]
fn units_are_installed_once_and_a_renewal_restarts_nothing() {
    let files = Home::new();
    let node = files.start(&["opamp"], &["opamp.auth=token"]);
    let (host, token) = (new_host(&node, "host"), exchange_token(&node));
    let options = format!("--url=wss://{} --ca-file=../ca.pem --certificate --install", node.opamp_addr);
    let uid = host.enroll(&options, &token);
    let calls = |verb: &str| {
        let start = format!("{verb} opampsupervisor.service");
        let timer = ["daemon-reload", "enable --now ampora-renew.timer", "restart ampora-renew.service"];
        [["daemon-reload", "enable opampsupervisor.service", &start], timer].concat().join("\n")
    };
    assert_eq!(host.take_systemctl_calls().join("\n"), calls("restart"));
    assert_eq!(host.enroll(&options, &token), uid);
    assert_eq!(host.take_systemctl_calls().join("\n"), calls("start"));
    assert_contains(&host.read("units/ampora-renew.timer"), &["OnUnitActiveSec=21600\n"]);
    let state = host.settings()["agent"]["env"]["OTELCOL_STATE"].to_string();
    assert_contains(&state, &["/supervisor-store/collector"]);
    let trusted = host.settings()["agent"]["env"]["SSL_CERT_DIR"].to_string();
    assert_contains(&trusted, &["/supervisor.ampora:${env:SSL_CERT_DIR:-/etc/ssl/certs:"]);
    assert_eq!(trusted.matches("supervisor.ampora").count(), 1);

    let (settings, certificate) = (host.read("supervisor.yaml"), host.read("supervisor.ampora/certificate.pem"));
    let unit = host.read("units/ampora-renew.service");
    let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap().replace('"', "");
    let renewed = AMPORA.run(files.dir(), &Vec::from_iter(line.split(' ').skip(1))).ok();
    assert_contains(&renewed, &["has a certificate until"]);
    assert_ne!(host.read("supervisor.ampora/certificate.pem"), certificate);
    assert_eq!(host.read("supervisor.yaml"), settings);
}

#[test]
fn the_timer_suits_a_short_lifetime_and_ends_with_the_certificate() {
    let files = Home::new();
    let node = files.start(&["opamp"], &["opamp.auth=token", "agents.certificate_lifetime_seconds=3600"]);
    let (host, token) = (new_host(&node, "host"), exchange_token(&node));
    host.enroll(&format!("--url=wss://{} --ca-file=../ca.pem --certificate --install", node.opamp_addr), &token);
    assert_contains(&host.read("units/ampora-renew.timer"), &["OnUnitActiveSec=600\n"]);

    fs::remove_file(host.dir.join("supervisor.ampora/certificate.pem")).unwrap();
    host.enroll("--new-identity --install", &token);
    assert_contains(&host.read("systemctl.log"), &["disable --now ampora-renew.timer"]);
    assert_eq!(host.read("units/ampora-renew.timer") + &host.read("units/ampora-renew.service"), "");
}

/// Starts a process that looks like the collector of `edge.service`.
pub(super) fn run_collector(host: &Host) -> Process {
    host.write("edge.service", "[Service]\nExecStart=/opt/otelcol-edge $OPTIONS\nEnvironmentFile=/opt/edge.env\n");
    let mut command = Command::new("/bin/sh");
    command.arg0("/opt/otelcol-edge").args(["-c", "read line", "--config", "/opt/edge.yaml", "--set", "a=$b"]);
    let process = Process::spawn(command.stdin(Stdio::piped()));
    host.write("collector-pid", &process.pid().to_string());
    process
}

#[test]
fn a_running_collector_is_taken_over_only_if_asked() {
    let (node, token, url) = start();
    let host = new_host(&node, "host");
    let (take_over, drop_in) = ("--install --take-over", "units/opampsupervisor.service.d/ampora-take-over.conf");
    assert_contains(&host.try_enroll(&format!("{url} {take_over}"), &token).failed(1), &["no running collector"]);

    let _collector = run_collector(&host);
    assert_contains(
        &host.try_enroll(&format!("{url} --install"), &token).printed(),
        &["edge.service is left as it is"],
    );
    let beside = host.settings()["agent"]["config_files"].clone();
    assert_eq!(beside[1], "$OWN_TELEMETRY_CONFIG");
    assert_contains(&fs::read_to_string(beside[0].as_str().unwrap()).unwrap(), &["port: 0"]);
    assert!(!host.take_systemctl_calls().concat().contains("edge"));

    host.write("supervisor-fails", "");
    assert_contains(&host.try_enroll(take_over, "").failed(1), &["edge.service runs again"]);
    assert!(host.take_systemctl_calls().contains(&"start edge.service".to_owned()) && host.read(drop_in).is_empty());
    assert_eq!(host.settings()["agent"]["config_files"], beside);

    fs::remove_file(host.dir.join("supervisor-fails")).unwrap();
    host.enroll(take_over, "");
    assert_eq!(host.take_systemctl_calls()[3..], ["restart opampsupervisor.service", "disable edge.service"]);
    let agent = host.settings()["agent"].clone();
    assert_eq!(
        [&agent["executable"], &agent["config_files"]],
        [&json!("/opt/otelcol-edge"), &json!(["/opt/edge.yaml"])]
    );
    assert_eq!(agent["args"][2], "--set=a=$$b");
    assert_contains(&host.read(drop_in), &["[Service]\nEnvironmentFile=/opt/edge.env\nUser=", "stop \"edge.service\""]);
    assert_contains(&host.read("units/edge.service.d/ampora-taken-over.conf"), &["ConditionPathExists=!/", drop_in]);

    host.write("collector-pid", "0");
    host.enroll(take_over, "");
    assert_eq!(host.take_systemctl_calls().last().unwrap(), "start opampsupervisor.service");
    assert_eq!(host.settings()["agent"], agent);
}

#[test]
fn a_refused_jwt_is_an_incident_of_the_team_that_it_is_meant_for() {
    let provider = TestProvider::start();
    let node = AMPORA.start(&["opamp.auth=token", "rollout.confirm_timeout_seconds=1"]);
    for (team, subject) in [("pay", 1), ("web", 2)] {
        node.run(&["admin", "teams", "put", team]);
        let options = format!("--issuer {} --audience ampora --claim sub={subject} --identity pod", provider.url);
        node.run(&Vec::from_iter(format!("admin enrollment rules put {team} --team {team} {options}").split(' ')));
    }
    let (host, expired) = (new_host(&node, "host"), provider.jwt(&json!({"sub": "1", "pod": "a", "exp": 1})));
    let token = node.post("/tokens", &json!({"name": "pay", "role": "viewer", "team": "pay"})).expect_success();
    let mut pay = ampora_test_kit::Api::clone(&node);
    token["token"].as_str().unwrap().clone_into(&mut pay.token);
    let incident = eventually("the incident", || {
        host.try_enroll(&format!("--url=ws://{}", node.opamp_addr), &expired).failed(1);
        pay.get("/incidents")["items"].get(0).cloned()
    });
    assert_contains(incident["text"].as_str().unwrap(), &["the node's log has the reason"]);
}

#[test]
fn a_jwt_gives_each_identity_one_uid_and_the_labels_of_its_rule() {
    let (provider, (node, _, url)) = (TestProvider::start(), start());
    let rule = format!(
        "admin enrollment rules put pods --issuer {} --audience ampora --claim sub=1 --identity k8s.node \
         --label at={{k8s.node}}",
        provider.url
    );
    node.run(&Vec::from_iter(rule.split(' ')));
    let jwt = |name: &str| provider.jwt(&json!({"k8s": {"node": name}}));
    let [old, new, other] = ["old", "new", "other"].map(|name| new_host(&node, name));
    let uid = old.enroll(&url, &jwt("a"));
    assert_eq!(new.enroll(&url, &jwt("a")), uid);
    connect(&node, uid, &new.read(SECRET));
    assert!(!is_served(&node, uid, &old.read(SECRET)));
    assert_eq!(node.get(&format!("/agents/{uid}"))["server_labels"], json!({"at": "a"}));

    for wrong in [json!({"sub": "2"}), json!({"aud": "other"}), json!({"exp": 1}), json!({"iss": "https://other"})] {
        let mut claims = wrong;
        claims["k8s"] = json!({"node": "b"});
        assert_contains(&other.try_enroll(&url, &provider.jwt(&claims)).failed(1), &["no enrollment rule accepts"]);
    }
    assert_ne!(other.enroll(&url, &jwt("b")), uid);
    node.run(&["admin", "enrollment", "rules", "delete", "pods"]);
    assert!(!is_served(&node, uid, &new.read(SECRET)));
}

#[test]
fn a_first_boot_waits_for_the_cluster() {
    let listen = format!("opamp.listen=127.0.0.1:{}", free_port());
    let (home, settings) = (tempfile::tempdir().unwrap(), ["opamp.auth=token", &listen]);
    let node = AMPORA.start_in(home.path(), &settings);
    let (host, token) = (new_host(&node, "host"), exchange_token(&node));
    node.stop();
    let mut command = host.command(&format!("--url=ws://{}", node.opamp_addr), &token);
    let enrolling = Process::with_log(&mut command, &host.dir.join("log"));
    eventually("the reason", || enrolling.log().contains("Connection refused"));
    enrolling.assert_running();
    let _node = AMPORA.start_in(home.path(), &settings);
    assert!(enrolling.wait_for_exit().success(), "{}", enrolling.log());
    assert_contains(
        &enrolling.log(),
        &["trying again for up to 300 s", "no longer needs the token in ", "has a secret"],
    );
}

#[test]
fn the_service_gets_the_proxy_through_which_the_host_has_enrolled() {
    let (node, token, _) = start();
    // The node answers a request for any host, as a proxy does.
    let (host, proxy) = (new_host(&node, "host"), format!("http://user:hidden@{}", node.opamp_addr));
    let enroll = |options: &str| {
        let mut command = host.command(&format!("--url=ws://opamp.invalid --retry-for=0 {options}"), &token);
        Output::of(command.env("HTTP_PROXY", &proxy).env("NO_PROXY", "other")).printed()
    };
    assert_contains(&enroll(""), &["has a secret", "It needs the proxy too: set HTTP_PROXY"]);
    assert!(!enroll("--install").contains("hidden"));
    let variables = "units/opampsupervisor.service.d/ampora-proxy.env";
    assert_contains(&host.read(variables), &[&format!("HTTP_PROXY=\"{proxy}\"\n"), "NO_PROXY=\"other\"\n"]);
    assert_eq!(fs::metadata(host.dir.join(variables)).unwrap().permissions().mode() & 0o777, 0o600);
    for unit in ["opampsupervisor", "ampora-renew"] {
        assert_contains(
            &host.read(&format!("units/{unit}.service.d/ampora-proxy.conf")),
            &["EnvironmentFile=-/", variables],
        );
    }

    fs::remove_file(host.dir.join(variables)).unwrap();
    let _collector = run_collector(&host);
    assert_contains(&enroll("--install --take-over"), &["The proxy is not passed on", "edge.service is disabled"]);
    assert_eq!(host.read(variables), "");
}

#[test]
fn a_pipe_in_the_place_of_a_file_holds_nothing_up() {
    let node = AMPORA.start(&[]);
    let settings = "server: {endpoint: 'wss://127.0.0.1:1', tls: {ca_file: ca, cert_file: key, key_file: key}, \
                    headers: {a: '${file:header}'}}";
    for (index, name) in ["supervisor-store/persistent_state.yaml", SECRET, "ca", "key", "header"].iter().enumerate() {
        let host = new_host(&node, &index.to_string());
        host.write("supervisor.yaml", settings);
        host.write(name, "");
        fs::remove_file(host.dir.join(name)).unwrap();
        assert!(Command::new("mkfifo").arg(host.dir.join(name)).status().unwrap().success());
        let enrolling = Process::with_log(&mut host.command("--retry-for=0", ""), &host.dir.join("log"));
        assert_eq!(enrolling.wait_for_exit().code(), Some(1), "{name}");
        assert_eq!(enrolling.log().contains("not a regular file"), index < 3, "{name}: {}", enrolling.log());
    }
}

#[test]
fn another_token_moves_the_host_or_is_refused() {
    let (node, _, url) = start();
    let host = new_host(&node, "host");
    for env in ["staging", "prod"] {
        let created = node.post("/enrollment-tokens", &json!({"name": env, "labels": {"env": env}}));
        let token = created["token"].as_str().unwrap();
        let uid = host.enroll(&url, token);
        connect(&node, uid, &host.read(SECRET));
        assert_eq!(node.get(&format!("/agents/{uid}"))["server_labels"]["env"], env);
        assert_contains(&host.try_enroll(&url, &format!("{token}0")).failed(1), &["unknown"]);
    }
}

#[test]
fn the_name_of_a_reinstalled_host_means_the_connected_agent() {
    let node = AMPORA.start(&[]);
    let [mut old, new] = [(); 2].map(|()| {
        let mut agent = ampora_test_kit::Agent::new("edge");
        agent.labels.push(("host.name".to_owned(), "till-7".to_owned()));
        agent.connect(node.opamp_addr);
        agent.hello();
        node.until_agent(agent.uid, "the agent is served", |view| view.owner_node.is_some() && &*view.name == "till-7");
        agent
    });
    old.leave();
    node.until_agent(old.uid, "the old agent has left", |view| view.owner_node.is_none());
    assert_contains(&node.run(&["agents", "show", "till-7"]), &[&new.uid.to_string()]);
    assert_contains(&node.try_run(&["agents", "revoke", "till-7"]).failed(1), &["more than one agent"]);
}
