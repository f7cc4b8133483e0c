//! Runs stock supervisors with the credentials that `ampora enroll` writes, directly and behind the shipped proxies,
//! and takes each way back that `docs/guides/identity.md` describes. Also lets opamp-go request a certificate.

use std::fs;
use std::path::Path;

use ampora_test_kit::{eventually, sum_of_samples, within};
use serde_json::json;
use uuid::Uuid;

use super::clients::{CollectorVersion, Supervisor};
use super::library::{Agent, Library};
use super::secure::testbed_with;
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};
use crate::cli::host::{Host, exchange_token};
use crate::listeners::certificates::Home;

/// With the offered interval, a supervisor polls every second instead of every 30 s.
const SETTINGS: [&str; 2] = ["opamp.auth=token", "opamp.heartbeat_interval_seconds=1"];

/// Returns a host with the official programs.
pub(super) fn real_host(dir: &Path, version: CollectorVersion) -> Host {
    let supervisor = version.build("supervisor").join("opampsupervisor");
    Host::new(dir, [supervisor, version.build("collector").join("otelcol-quiet")])
}

fn has_credential(testbed: &Testbed, uid: Uuid, kind: &str, state: &str) -> bool {
    let agent = testbed.node.try_get(&format!("/agents/{uid}"));
    agent["credential"]["kind"] == kind && agent["credential"]["state"] == state
}

/// Calls `meanwhile` until the node has accepted two more messages.
fn wait_served(testbed: &Testbed, meanwhile: impl Fn()) {
    let received = || sum_of_samples(&testbed.node.metrics(), "ampora_opamp_frames_received_total", &[]);
    let before = received();
    within(POLL_TIMEOUT).until("the agent is served", || {
        meanwhile();
        received() >= before + 2.0
    });
}

/// Waits until the node has refused another request.
fn wait_refused(testbed: &Testbed) {
    let before = testbed.rejection_counts().0;
    within(POLL_TIMEOUT).until("the agent is refused", || testbed.rejection_counts().0 > before);
}

#[test]
fn a_supervisor_connects_with_its_certificate_until_it_is_revoked() {
    let files = Home::new();
    let testbed = testbed_with(&files, &SETTINGS);
    let host = real_host(&testbed.client_dir("host"), CollectorVersion::Newest);
    let options = format!("--url=wss://{} --ca-file={} --certificate", testbed.opamp, files.path("ca.pem").display());
    let uid = host.enroll(&options, &exchange_token(&testbed.node));
    let _supervisor = Supervisor::restart(&host.dir);
    assert_eq!(testbed.wait_for_uid(), uid.to_string());
    assert!(has_credential(&testbed, uid, "certificate", "valid"));
    wait_served(&testbed, || {});
    testbed.node.run(&["agents", "revoke", &uid.to_string()]);
    testbed.wait_released(&uid.to_string());
    wait_refused(&testbed);
}

fn check_certificate_request(scheme: &str, library: Library) {
    let files = Home::new();
    let testbed = testbed_with(&files, &SETTINGS[..1]);
    let token = testbed.node.post("/enrollment-tokens", &json!({"name": "go"})).expect_success()["token"].clone();
    let (dir, uid) = (testbed.client_dir("agent"), Uuid::from_u128(0x7000_8000_0000_0000_0001));
    let variables = [
        format!("SSL_CERT_FILE={}", files.path("ca.pem").display()),
        format!("INSTANCE_UID={uid}"),
        "CERTIFICATE_FILE=certificate.pem".to_owned(),
        format!("AUTHORIZATION=Bearer {}", token.as_str().unwrap()),
    ];
    let variables = variables.each_ref().map(String::as_str);
    let endpoint = format!("{scheme}://{}/v1/opamp", testbed.opamp);
    let agent = Agent::with_variables(&dir, &endpoint, library, &variables);
    eventually("the agent has stored its certificate", || fs::metadata(dir.join("certificate.pem")));
    agent.stop();

    let agent = Agent::with_variables(&dir, &endpoint, library, &variables[..3]);
    testbed.deploy(&pipeline("certified"));
    agent.wait_applied(&testbed, &uid.to_string(), "certified");
    assert!(has_credential(&testbed, uid, "certificate", "valid"));
}

#[test]
fn opamp_go_requests_a_certificate_and_returns_without_its_token() {
    check_certificate_request("wss", Library::Go025);
}

mod nightly {
    use ampora_api_types::agents::AgentState;
    use ampora_test_kit::{Process, free_port, is_healthy, proxy, runs_desired};

    use super::*;
    use crate::AMPORA;
    use crate::interop::clients::{Settings, Transport};

    /// The way from a host to the node.
    #[derive(Clone, Copy)]
    enum Route {
        Direct,
        /// The proxy ends TLS.
        Nginx,
        /// The proxy passes TLS on.
        Haproxy,
    }

    /// Starts a node and its proxy, and returns both with the address for agents.
    fn start(route: Route, files: &Home) -> (Testbed, Option<Process>, String) {
        let admin = format!("admin.listen=127.0.0.1:{}", free_port());
        let settings = [SETTINGS[0], SETTINGS[1], &admin, "opamp.trusted_proxies=127.0.0.1"];
        let testbed = match route {
            Route::Direct => testbed_with(files, &settings[..3]),
            Route::Nginx => Testbed::new(&settings),
            Route::Haproxy => testbed_with(files, &settings),
        };
        let (port, admin) = (free_port(), testbed.node.admin_addr);
        let [certificate, key, both] = ["cert", "key", "both"].map(|it| format!("{}/{it}.pem", files.dir().display()));
        fs::write(&both, [&certificate, &key].map(|path| fs::read_to_string(path).unwrap()).concat()).unwrap();
        let (admin_address, admin_port) = (admin.to_string(), format!("port {}", admin.port()));
        let addresses = [("127.0.0.1:4320", testbed.opamp.as_str()), ("127.0.0.1:4321", admin_address.as_str())];
        let proxy = match route {
            Route::Direct => None,
            Route::Nginx => {
                let listen = format!("listen 127.0.0.1:{port} ");
                let own = [
                    ("/etc/ampora/proxy/cert.pem", certificate.as_str()),
                    ("/etc/ampora/proxy/key.pem", key.as_str()),
                    ("listen      443 ", listen.as_str()),
                ];
                Some(proxy::nginx(files.dir(), "nginx.conf", port, &[&own[..], &addresses].concat()))
            }
            Route::Haproxy => {
                let own = [("/etc/ampora/proxy/both.pem", both.as_str()), ("port 4321", admin_port.as_str())];
                Some(proxy::haproxy(files.dir(), "haproxy.cfg", [port, free_port()], &[own, addresses].concat()))
            }
        };
        let address = if proxy.is_some() { format!("127.0.0.1:{port}") } else { testbed.opamp.clone() };
        (testbed, proxy, address)
    }

    /// Deploys a configuration and calls `meanwhile` until it runs. Returns the process ID of the collector.
    fn run_collector(testbed: &Testbed, supervisor: &Supervisor, meanwhile: impl Fn()) -> u32 {
        testbed.deploy(&pipeline("enrolled"));
        within(POLL_TIMEOUT).until("the collector runs", || {
            meanwhile();
            testbed.node.agents().iter().any(|agent| runs_desired(agent) && is_healthy(agent) == Some(true))
        });
        supervisor.collector().unwrap()
    }

    fn restart_node(testbed: &mut Testbed) {
        testbed.node.stop();
        testbed.node.start_again();
    }

    /// Replaces the node's data with the file `backup`, which has no secrets key.
    fn restore(testbed: &mut Testbed) {
        testbed.node.stop();
        fs::remove_dir_all(testbed.node.data_dir()).unwrap();
        AMPORA.run(testbed.node.home(), &["cluster", "backup", "restore", "--data-dir", "data", "backup"]).succeeded();
        testbed.node.start_again();
    }

    /// Takes one host through restarts, a renewal, a new authority, a restore and a revocation.
    fn check_life(route: Route, scheme: &str, kind: &str, version: CollectorVersion) {
        let files = Home::new();
        let (mut testbed, _proxy, address) = start(route, &files);
        let (host, token) = (real_host(&testbed.client_dir("host"), version), exchange_token(&testbed.node));
        let certificate = if kind == "certificate" { "--certificate" } else { "" };
        let options = format!("--url={scheme}://{address} --ca-file={} {certificate}", files.path("ca.pem").display());
        let uid = host.enroll(&options, &token);
        let supervisor = Supervisor::launch(&host.dir, version);
        assert_eq!(testbed.wait_for_uid(), uid.to_string());
        supervisor.stop();
        let supervisor = Supervisor::launch(&host.dir, version);
        let collector = run_collector(&testbed, &supervisor, || {});
        assert!(has_credential(&testbed, uid, kind, "valid"));

        // Each restart of the node makes the supervisor authenticate again.
        testbed.node.run(&["admin", "authority", "rotate"]);
        for _ in ["the certificate of the retired authority", "the renewed certificate"] {
            restart_node(&mut testbed);
            wait_served(&testbed, || {});
            assert_eq!(host.enroll("", ""), uid);
        }
        testbed.node.run(&["cluster", "backup", "save", "backup"]);
        let late_host = real_host(&testbed.client_dir("late"), version);
        let late = late_host.enroll(&options, &token);
        restore(&mut testbed);
        wait_served(&testbed, || {});
        assert_eq!(testbed.node.get("/authorities")["items"][0]["state"], "key_missing");
        testbed.node.run(&["secrets", "key", "rotate", "--discard-values"]);
        testbed.node.run(&["admin", "authority", "rotate"]);
        assert_eq!(host.enroll("", ""), uid);
        assert!(late_host.try_enroll("", "").failed(1).contains("--token-file"));
        assert_eq!(late_host.enroll("", &token), late);
        assert_eq!(supervisor.collector(), Some(collector), "the collector has never restarted");

        testbed.node.run(&["agents", "revoke", &uid.to_string()]);
        testbed.wait_released(&uid.to_string());
        wait_refused(&testbed);
        let new = host.enroll("--new-identity", &token);
        supervisor.stop();
        let _supervisor = Supervisor::launch(&host.dir, version);
        within(POLL_TIMEOUT).until("the host is back", || has_credential(&testbed, new, kind, "valid"));
    }

    macro_rules! lives {
        ($($name:ident: $route:ident, $scheme:literal, $kind:literal, $version:ident;)+) => {$(
            #[test]
            fn $name() {
                check_life(Route::$route, $scheme, $kind, CollectorVersion::$version);
            }
        )+};
    }

    lives! {
        a_secret_by_websocket: Direct, "wss", "secret", V0149;
        a_secret_by_polling: Direct, "https", "secret", Newest;
        a_secret_by_websocket_behind_nginx: Nginx, "wss", "secret", Newest;
        a_secret_by_polling_behind_nginx: Nginx, "https", "secret", Newest;
        a_certificate_by_websocket: Direct, "wss", "certificate", Newest;
        a_certificate_by_polling: Direct, "https", "certificate", V0149;
        a_certificate_by_websocket_behind_haproxy: Haproxy, "wss", "certificate", Newest;
        a_certificate_by_polling_behind_haproxy: Haproxy, "https", "certificate", Newest;
    }

    fn check_expiry(scheme: &str) {
        let files = Home::new();
        let mut testbed = testbed_with(&files, &[SETTINGS[0], SETTINGS[1], "agents.certificate_lifetime_seconds=5"]);
        let host = real_host(&testbed.client_dir("host"), CollectorVersion::Newest);
        let authority = files.path("ca.pem");
        let options = format!("--url={scheme}://{} --ca-file={} --certificate", testbed.opamp, authority.display());
        let uid = host.enroll(&options, &exchange_token(&testbed.node));
        let renew = || assert_eq!(host.enroll("", ""), uid);
        let wait_expired = |testbed: &Testbed| {
            eventually("the end", || has_credential(testbed, uid, "certificate", "expired"));
        };
        let supervisor = Supervisor::restart(&host.dir);
        let collector = run_collector(&testbed, &supervisor, renew);

        wait_expired(&testbed);
        restart_node(&mut testbed);
        wait_refused(&testbed);
        wait_served(&testbed, renew);
        assert_eq!(supervisor.collector(), Some(collector), "the supervisor has read the new certificate");

        supervisor.stop();
        wait_expired(&testbed);
        let _supervisor = Supervisor::restart(&host.dir);
        wait_refused(&testbed);
        wait_served(&testbed, renew);
        testbed.node.wait_for_log("the client certificate has expired");
    }

    #[test]
    fn a_host_renews_an_expired_certificate() {
        ["wss", "https"].into_iter().for_each(check_expiry);
    }

    #[test]
    fn opamp_go_requests_a_certificate_by_polling() {
        check_certificate_request("https", Library::Go023);
    }

    #[test]
    fn a_foreign_certificate_gives_a_supervisor_its_uid_and_labels() {
        let (files, foreign) = (Home::new(), Home::new());
        foreign.put(&foreign.authority.sign_for(&["web-7.example.org"]));
        let testbed = testbed_with(&files, &SETTINGS);
        let rule = json!({"authorities": foreign.authority.pem, "pattern": "{host}.example.org"});
        testbed
            .node
            .put("/enrollment-rules/web", &json!({"certificate": rule, "labels": {"at": "{host}"}}))
            .expect_success();
        let tls = json!({
            "ca_file": files.path("ca.pem"), "cert_file": foreign.path("cert.pem"), "key_file": foreign.path("key.pem")
        });
        let server = format!("endpoint: wss://{}/v1/opamp\n  tls: {tls}", testbed.opamp);
        let settings = Settings { server, ..Settings::new(&testbed.opamp, Transport::WebSocket) };
        let supervisor = Supervisor::with(&testbed.client_dir("first"), &settings);
        let uid = testbed.wait_for_uid();
        assert_eq!(testbed.agent(&uid)["server_labels"], json!({"at": "web-7"}));
        supervisor.stop();
        testbed.wait_released(&uid);

        let _supervisor = Supervisor::with(&testbed.client_dir("without-its-storage"), &settings);
        assert_eq!(testbed.wait_for_uid(), uid);
        testbed.node.delete("/enrollment-rules/web").expect_success();
        testbed.node.until_agent(&uid, "the end", |agent| agent.state == AgentState::Disconnected.into());
        wait_refused(&testbed);
    }
}
