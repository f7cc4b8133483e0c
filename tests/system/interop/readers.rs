//! Tests the reader that Ampora adds for a collector's own metrics, in groups that have flow by default.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ampora_api_types::flow::{FlowState, SHOW_AGENT_FLOW};
use ampora_api_types::groups::PutGroup;
use ampora_test_kit::requests::{assigning, put_group};
use ampora_test_kit::{TIMEOUT, eventually, fetch, free_port};

use super::clients::{CollectorVersion, Settings, Supervisor, SupervisorKind, Transport};
use super::testbed::{Testbed, pipeline};

const WRAPPER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/data_gate/otelcol-reporting.sh");

const UNAVAILABLE: &str = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// Starts a supervisor whose collector uses `port` in the place of 8888. Returns it with its uid.
fn start(testbed: &Testbed, kind: SupervisorKind, version: CollectorVersion, port: u16) -> (Supervisor, String) {
    let env = format!("env: {{OTELCOL_DIR: {}, METRICS_PORT: '{port}'}}", version.build("collector").display());
    let agent: &'static [&'static str] = vec![&*env.leak()].leak();
    let settings =
        Settings { kind, collector_version: version, agent, ..Settings::new(&testbed.opamp, Transport::WebSocket) };
    let supervisor = Supervisor::with_collector(&testbed.client_dir("agent"), Path::new(WRAPPER), &settings);
    (supervisor, testbed.wait_for_uid())
}

/// Rolls the files out with default settings. Checks that they give flow, and that `port` serves this series.
fn check_flow_and_port(testbed: &Testbed, uid: &str, yaml: &str, port: u16, series: &str) {
    // An agent without files may get a group's first revision before any stage has asked it for frequent metrics.
    for files in [yaml.replace("timeout: 250ms", "timeout: 200ms"), yaml.to_owned()] {
        testbed.node.create_version("edge", &files);
        let group = PutGroup { selector: Some("*".to_owned()), allow_missing: true, ..assigning("edge", None) };
        testbed.node.call(&put_group("edge", &group));
        testbed.wait_applied(uid, TIMEOUT);
    }
    let effective = testbed.wait_effective(uid, "timeout: 250ms");
    assert!(effective.contains("interval: 10000") && !effective.contains("ampora_own_"), "{effective}");
    let show = SHOW_AGENT_FLOW.at([uid]);
    testbed.node.call_until(&show, "the metrics arrive", |flow| flow.state == FlowState::Idle.into());
    let url = format!("http://localhost:{port}/metrics");
    eventually("Prometheus gets the series", || fetch(&url).body.as_str().is_some_and(|text| text.contains(series)));
}

/// Lets the destination of own metrics give this answer, or none, and checks that the next configuration works.
fn check_next_configuration(kind: SupervisorKind, answer: Option<&'static str>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let testbed = Testbed::new(&[&format!("opamp.public_url=http://{}", listener.local_addr().unwrap())]);
    let exports = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&exports);
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for mut stream in listener.incoming().flatten() {
            counter.fetch_add(1, Ordering::Relaxed);
            if let (Ok(1..), Some(answer)) = (stream.read(&mut [0; 1024]), answer) {
                drop(stream.write_all(answer.as_bytes()));
            }
            open.push(stream);
        }
    });
    let (supervisor, uid) = start(&testbed, kind, CollectorVersion::Newest, 0);
    for marker in ["first", "second"] {
        testbed.node.assign_to("edge", "*", &pipeline(marker));
        testbed.wait_applied(&uid, TIMEOUT);
    }
    assert!(exports.load(Ordering::Relaxed) > 0, "the first collector should have exported when it stopped");
    // A configuration that has timed out is offered again.
    assert_eq!((supervisor.offers(), supervisor.failed_starts()), (2, 0));
}

#[test]
fn a_file_with_its_own_reader_keeps_its_port_and_its_names_and_has_flow() {
    let testbed = Testbed::new(&[]);
    let (_supervisor, uid) = start(&testbed, SupervisorKind::of_suite(), CollectorVersion::Newest, 0);
    let port = free_port();
    let reader = format!("{{pull: {{exporter: {{prometheus: {{host: localhost, port: {port}}}}}}}}}");
    let yaml = pipeline("own").replace("telemetry: {", &format!("telemetry: {{metrics: {{readers: [{reader}]}}, "));
    check_flow_and_port(&testbed, &uid, &yaml, port, "\notelcol_process_uptime ");
}

#[test]
fn an_ampora_that_answers_503_does_not_fail_the_next_configuration() {
    check_next_configuration(SupervisorKind::of_suite(), Some(UNAVAILABLE));
}

mod nightly {
    use super::*;

    /// Collector 0.149 would add units and types to the names, unless its reader says otherwise.
    #[test]
    fn a_file_without_readers_keeps_the_default_port_and_its_names() {
        for (kind, version) in [
            (SupervisorKind::Stock, CollectorVersion::V0149),
            (SupervisorKind::Ours(Vec::new()), CollectorVersion::Newest),
        ] {
            let testbed = Testbed::new(&[]);
            let port = free_port();
            let (_supervisor, uid) = start(&testbed, kind, version, port);
            check_flow_and_port(&testbed, &uid, &pipeline("plain"), port, "\notelcol_process_uptime ");
        }
    }

    #[test]
    fn an_ampora_that_never_answers_does_not_fail_the_next_configuration() {
        for kind in [SupervisorKind::Stock, SupervisorKind::Ours(Vec::new())] {
            check_next_configuration(kind, None);
        }
    }
}
