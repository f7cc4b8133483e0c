//! Reproduces common operator mistakes with real supervisors. The reported error must point to the cause.

mod structure;

use ampora_test_kit::{TIMEOUT, eventually};

use super::clients::{Settings, Supervisor, Transport};
use super::configurations::wait_failed;
use super::testbed::{Testbed, pipeline};

/// The configuration contains the opamp extension, which is meant for collectors without a supervisor.
///
/// The collector then connects to the server with its supervisor's UID and sends nothing to the supervisor.
#[test]
fn the_error_names_the_opamp_extension_if_a_collector_bypasses_its_supervisor() {
    let testbed = Testbed::new(&[]);
    let opamp = &testbed.opamp;
    let settings = Settings::new(opamp, Transport::WebSocket);
    let _supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap();
    let extension = format!(
        "extensions: {{opamp: {{server: {{ws: {{endpoint: \"ws://{opamp}/v1/opamp\", tls: {{insecure: true}}}}}}}}}}\n"
    );
    testbed.deploy(&(extension + &pipeline("direct")));
    wait_failed(&testbed, uid, "extension `opamp`");
}

/// A collector exits if its port is in use, regardless of its configuration.
#[test]
fn a_port_in_use_is_reported_or_a_hint_points_to_the_log() {
    let testbed = Testbed::new(&[]);
    let port_holder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = port_holder.local_addr().unwrap().port();
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    for (name, agent) in
        [("without-snippet", &[][..]), ("with-snippet", &["collector_crash_log_snippet_kib: 1024"][..])]
    {
        settings.agent = agent;
        let dir = testbed.client_dir(name);
        let supervisor = Supervisor::with(&dir, &settings);
        let agent = testbed.wait_connected(TIMEOUT);
        let uid = agent["instance_uid"].as_str().unwrap().to_owned();
        let yaml = pipeline(name).replace("127.0.0.1:0", &format!("127.0.0.1:{port}"));
        testbed.deploy(&yaml);
        wait_failed(&testbed, &uid, "exited unexpectedly");
        let view = testbed
            .wait_for_agent(&uid, "the agent is unhealthy", TIMEOUT, |agent| agent["health"]["healthy"] == false);
        let (health, config) = (&view["health"], &view["config"]);
        let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
        // Only the stock supervisor keeps the log to itself unless it is asked.
        if name == "with-snippet" || !supervisor.is_stock() {
            for error in [text(&health["last_error"]), text(&config["error"])] {
                assert!(error.contains("address already in use"), "{view:#}");
            }
        } else {
            for hint in [text(&health["hint"]), text(&config["hint"])] {
                assert!(hint.contains("agent.log") && !hint.contains("refused"), "{view:#}");
            }
            let log = std::fs::read_to_string(dir.join("supervisor-store/agent.log")).unwrap();
            assert!(log.contains("address already in use"), "{log}");
        }
        supervisor.stop();
        testbed.wait_released(&uid);
        // The rollout of the group would keep the agent.
        testbed.node.delete("/groups/everyone").expect_success();
        testbed.node.delete(&format!("/agents/{uid}")).expect_status(204);
        eventually("the agent is removed", || {
            let agents = testbed.agents();
            agents.is_empty().then_some(()).ok_or_else(|| format!("{agents:#?}"))
        });
    }
}
