//! Runs every starter in a collector that has all their components, and kills it during outages.

mod hosts;

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use ampora_api_types::starters::Starter;
use ampora_collector::starters;
use ampora_test_kit::{Process, Signal, free_port, pause, within};

use super::super::clients::{CollectorVersion, build};
use super::super::testbed::TestDir;
use super::{collected, new_file};

/// The exporters wait for up to 45 s between two attempts.
const DELIVERY: Duration = Duration::from_secs(120);

fn collector() -> PathBuf {
    build("collector-starters").join("starters/otelcol")
}

/// Returns the options that choose a part, with the examples of its required fields.
fn options(role: &str, Starter { name, fields, .. }: &Starter) -> String {
    let values = fields
        .iter()
        .filter(|field| field.required)
        .map(|field| format!("--set {name}.{}={} ", field.name, field.example));
    format!("--{role} {name} {}", values.collect::<String>())
}

#[test]
fn the_collector_accepts_every_part() {
    let dir = TestDir::new();
    let collector = collector();
    let all = starters::all();
    let [otlp_in, otlp_out] = [options("source", &all.sources[0]), options("destination", &all.destinations[0])];
    let sources = all.sources.iter().map(|starter| options("source", starter) + &otlp_in + &otlp_out);
    let processors = all.processors.iter().map(|starter| options("processor", starter) + &otlp_in + &otlp_out);
    for options in sources
        .chain(processors)
        .chain(all.destinations.iter().map(|starter| options("destination", starter) + &otlp_in))
    {
        let file = format!("--config=yaml:{}", new_file(dir.path(), &options));
        let mut validate = Command::new(&collector);
        let output = validate.env_clear().env("K8S_NODE_NAME", "node").args(["validate", &file]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        // This receiver is created after its settings have been accepted, and then reads files that only a pod has.
        let needs_pod = error.contains("failed to create \"kubelet_stats\"") && error.contains("ca.crt");
        assert!(output.status.success() || needs_pod, "{options}: {error}");
    }
}

#[test]
fn files_and_the_journal_name_their_service_and_their_severity() {
    let dir = TestDir::new();
    fs::write(dir.path().join("billing-2027-01-02.log"), "WARN slow\n").unwrap();
    let entries = [
        r#""SYSLOG_IDENTIFIER":"sshd","PRIORITY":"3""#,
        r#""_SYSTEMD_UNIT":"a.service","PRIORITY":"6","_TRANSPORT":"stdout""#,
    ];
    let lines =
        entries.map(|fields| format!("echo '{{\"__CURSOR\":\"c\",\"__REALTIME_TIMESTAMP\":\"1\",{fields}}}'\n"));
    // The machine may have no journal, so a script prints two entries in its format.
    let journalctl = dir.path().join("journalctl");
    fs::write(&journalctl, format!("#!/bin/sh\n{}exec sleep 60\n", lines.concat())).unwrap();
    fs::set_permissions(journalctl, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let records = collected(&collector(), dir.path(), "--source log-files,journald --set paths=billing*.log", 3);
    let found = BTreeSet::from_iter(records.iter().map(|log| (&*log.service, &*log.severity)));
    assert_eq!(found, [("billing", "WARN"), ("sshd", "ERROR"), ("a.service", "")].into());
}

#[test]
fn the_starters_for_logs_work_in_collector_0_166() {
    super::logs::assert_severities(CollectorVersion::V0166);
    super::logs::assert_processors(CollectorVersion::V0166);
}

/// A collector that reads a log file, and another one that stands in for the destination.
struct Route {
    dir: TestDir,
    collector: PathBuf,
    written: usize,
}

impl Route {
    fn new(destination: &str, protocol: &str) -> Self {
        let dir = TestDir::new();
        let address = format!("127.0.0.1:{}", free_port());
        let options = format!("--destination {destination} --set endpoint=http://{address} --set paths=app.log");
        fs::write(dir.path().join("agent.yaml"), new_file(dir.path(), &format!("--source log-files {options}")))
            .unwrap();
        let backend = format!(
            "receivers::otlp::protocols::{protocol}::endpoint: {address}\n\
                 exporters::file: {{path: received.json, append: true}}\n\
                 service::pipelines::logs: {{receivers: [otlp], exporters: [file]}}\n"
        );
        fs::write(dir.path().join("backend.yaml"), backend).unwrap();
        Self { dir, collector: collector(), written: 0 }
    }

    fn start(&self, name: &str) -> Process {
        let program = self.collector.to_str().unwrap();
        let file = format!("--config={name}.yaml");
        let gate = "--feature-gates=stanza.synchronousLogEmitter";
        let words = ["OTELCOL_STATE=state", program, &file, gate, "--set=service.telemetry.metrics.level=none"];
        Process::with_children(self.dir.path(), name, &words)
    }

    fn write(&mut self, count: usize) {
        let lines: String = (self.written..self.written + count).map(|number| format!("line {number}\n")).collect();
        let file = fs::File::options().create(true).append(true).open(self.dir.path().join("app.log"));
        file.unwrap().write_all(lines.as_bytes()).unwrap();
        self.written += count;
    }

    /// Keeps writing until the agent has failed to send, and a little longer.
    fn write_until_failure(&mut self, agent: &Process) {
        let failures = || agent.log().matches("Exporting failed. Will retry").count();
        let before = failures();
        within(DELIVERY).until("failed exports", || {
            self.write(7);
            failures() >= before + 3
        });
        pause();
    }

    fn wait_for_all_lines(&self) {
        within(DELIVERY).until("every line", || {
            let received = fs::read_to_string(self.dir.path().join("received.json")).unwrap_or_default();
            let numbers = received.split("\"line ").filter_map(|rest| rest.split('"').next()?.parse().ok());
            let numbers: BTreeSet<usize> = numbers.collect();
            (0..self.written).all(|number| numbers.contains(&number))
        });
    }
}

fn no_line_is_lost(destination: &str, protocol: &str) {
    let mut route = Route::new(destination, protocol);
    route.write(1_000);
    let (backend, mut agent) = (route.start("backend"), route.start("agent"));
    route.wait_for_all_lines();
    backend.signal(Signal::INT);
    backend.wait_for_exit();

    // The lines that the agent has read exist only in its queue, because it continues behind them.
    for signal in [Signal::KILL, Signal::TERM, Signal::KILL] {
        route.write_until_failure(&agent);
        agent.signal(signal);
        agent.wait_for_exit();
        route.write(150);
        agent = route.start("agent");
    }
    route.write_until_failure(&agent);
    let _backend = route.start("backend");
    route.wait_for_all_lines();
    let received = fs::read_to_string(route.dir.path().join("received.json")).unwrap();
    assert_eq!(received.matches("\"line 0\"").count(), 1, "the agent has read its file again");
}

#[test]
fn otlp_over_grpc_loses_no_line_in_an_outage_with_kills() {
    no_line_is_lost("otlp", "grpc");
}

#[test]
fn otlp_over_http_loses_no_line_in_an_outage_with_kills() {
    no_line_is_lost("otlp-http", "http");
}

#[test]
fn the_gateway_loses_no_line_in_an_outage_with_kills() {
    no_line_is_lost("gateway", "grpc");
}
