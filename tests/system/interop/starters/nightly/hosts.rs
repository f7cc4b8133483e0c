//! Two supervised hosts send to each destination through an outage, a restart and a rollback. The backend must have every
//! accepted record, under the name of its host.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;

use ampora_api_types::flow::{FlowState, SHOW_AGENT_FLOW};
use ampora_base::clock::SystemClock;
use ampora_test_kit::{Node, Process, Signal, free_port, http_client, runs_desired, send, within};
use ampora_time::Clock;
use serde_json::{Value, json};

use super::super::{attributes_of, items, logs_in, requests_in, text};
use super::{DELIVERY, collector};
use crate::AMPORA;
use crate::interop::clients::{CollectorVersion, Supervisor};
use crate::interop::testbed::TestDir;

const HOSTS: [&str; 2] = ["first", "second"];

#[derive(Clone, Copy, PartialEq)]
enum Backend {
    /// A collector that receives this protocol of OTLP, and writes a file.
    Collector(&'static str),
    Prometheus,
}

struct Hosts {
    supervisors: Vec<Supervisor>,
    node: Node,
    backend: Backend,
    port: u16,
    /// The number of rounds of records that both hosts have accepted.
    sent: usize,
    dir: TestDir,
}

impl Hosts {
    fn start(destination: &str, backend: Backend) -> Self {
        let node = AMPORA.start(&["opamp.auth=open"]);
        let mut hosts =
            Self { supervisors: Vec::new(), node, backend, port: free_port(), sent: 0, dir: TestDir::new() };
        let rest =
            if backend == Backend::Prometheus { "/api/v1/write" } else { " --source log-files --set paths=app.log" };
        // A target that does not answer still has the series `up`.
        hosts.run(&format!(
            "configs new edge --source otlp,host-metrics,prometheus --set targets=localhost:1 --selector * \
             --destination {destination} --set endpoint=http://127.0.0.1:{}{rest}",
            hosts.port
        ));
        hosts.run("groups put edge --plan all-at-once");
        hosts.supervisors = (0..HOSTS.len()).map(|index| hosts.start_supervisor(index)).collect();
        hosts.wait_for_revision();
        hosts
    }

    fn run(&self, line: &str) -> String {
        self.node.run(&Vec::from_iter(line.split(' ')))
    }

    /// The starter has fixed ports, so each host of each test has its own address.
    fn address(&self, index: usize) -> String {
        format!("127.{}.{}.{}", self.port / 256, self.port % 256, index + 1)
    }

    fn start_supervisor(&self, index: usize) -> Supervisor {
        let home = self.dir.path().join(HOSTS[index]);
        fs::create_dir_all(&home).unwrap();
        let file = json!({
            "server": {"endpoint": format!("ws://{}/v1/opamp", self.node.opamp_addr)},
            "capabilities": {"accepts_remote_config": true, "reports_available_components": true},
            "storage": {"directory": "./supervisor-store"},
            "agent": {
                "executable": ampora_test_kit::source("tests/interop/data_gate/otelcol-reporting.sh"),
                "bootstrap_timeout": "30s",
                "config_apply_timeout": "15s",
                "env": {
                    "OTELCOL_DIR": collector().parent(),
                    "OTELCOL_LISTEN": self.address(index),
                    "OTELCOL_STATE": home.join("state"),
                    "OTEL_METRIC_EXPORT_INTERVAL": "2000",
                    "OTEL_RESOURCE_ATTRIBUTES": format!("host.name={}", HOSTS[index]),
                },
            },
        });
        Supervisor::run(&home, CollectorVersion::Starters, &file.to_string())
    }

    fn start_backend(&self) -> Process {
        let Backend::Collector(protocol) = self.backend else {
            let listen = format!("--web.listen-address=127.0.0.1:{}", self.port);
            let words = [
                "prometheus",
                "--config.file=/dev/null",
                "--storage.tsdb.path=data",
                "--web.enable-remote-write-receiver",
                &listen,
            ];
            return Process::with_children(self.dir.path(), "backend", &words);
        };
        let pipeline = json!({"receivers": ["otlp"], "exporters": ["file"]});
        let file = json!({
            "receivers": {"otlp": {"protocols": {protocol: {"endpoint": format!("127.0.0.1:{}", self.port)}}}},
            "exporters": {"file": {"path": "received.json", "append": true}},
            "service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": {"logs": pipeline, "metrics": pipeline, "traces": pipeline}},
        });
        Process::with_children(
            self.dir.path(),
            "backend",
            &[collector().to_str().unwrap(), &format!("--config=yaml:{file}")],
        )
    }

    fn wait_for_revision(&self) {
        self.node
            .within(DELIVERY)
            .until_agents("both hosts run the revision", |agents| agents.len() == 2 && agents.iter().all(runs_desired));
    }

    /// Gives each host ten times the same line, span, and points of a gauge and of a delta sum.
    fn send(&mut self) {
        for _ in 0..10 {
            for (index, host) in HOSTS.into_iter().enumerate() {
                let file =
                    fs::File::options().create(true).append(true).open(self.dir.path().join(host).join("app.log"));
                writeln!(file.unwrap(), "{}", self.sent).unwrap();
                let now = SystemClock.wall_time().as_ms() * 1_000_000;
                let points = json!([{"asInt": self.sent, "startTimeUnixNano": now - 1, "timeUnixNano": now}]);
                let delta = json!({"dataPoints": points, "aggregationTemporality": 1, "isMonotonic": true});
                let metrics =
                    json!([{"name": "level", "gauge": {"dataPoints": points}}, {"name": "orders", "sum": delta}]);
                let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]});
                self.post(
                    index,
                    "metrics",
                    &json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": metrics}]}]}),
                );
                if self.backend != Backend::Prometheus {
                    let span = json!({"traceId": format!("{:032x}", self.sent + 1), "name": self.sent.to_string()});
                    self.post(index, "traces", &json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}));
                }
            }
            self.sent += 1;
            ampora_test_kit::pause();
        }
    }

    fn post(&self, index: usize, signal: &str, request: &Value) {
        let address = format!("{}:4318", self.address(index));
        within(DELIVERY).until("the collector listens", || std::net::TcpStream::connect(&address).is_ok());
        send(http_client().post(format!("http://{address}/v1/{signal}")).json(request)).expect_success();
    }

    /// Returns the number of different points of a metric that the backend has of a host.
    fn points(&self, host: &str, name: &str) -> usize {
        if self.backend == Backend::Prometheus {
            if std::net::TcpStream::connect(("127.0.0.1", self.port)).is_err() {
                return 0;
            }
            let query = format!("sum(count_over_time({{__name__=~'{name}(_total)?',host_name='{host}'}}[1h]))");
            let reply = send(http_client().get(format!("http://127.0.0.1:{}/api/v1/query?query={query}", self.port)));
            return if reply.status == 200 {
                text(&reply.expect_status(200)["data"]["result"][0]["value"][1]).parse().unwrap_or(0)
            } else {
                0
            };
        }
        let metrics = self.received(host, ["resourceMetrics", "scopeMetrics", "metrics"]);
        let data = metrics
            .iter()
            .filter(|metric| metric["name"] == name)
            .flat_map(|metric| [&metric["gauge"], &metric["sum"]]);
        BTreeSet::from_iter(data.flat_map(|data| items(data, "dataPoints")).map(|point| text(&point["timeUnixNano"])))
            .len()
    }

    fn received(&self, host: &str, [resources, scopes, records]: [&str; 3]) -> Vec<Value> {
        let requests = requests_in(&self.dir.path().join("received.json"));
        let is_own =
            |parent: &&Value| attributes_of(&parent["resource"]).get("host.name").is_some_and(|name| name == host);
        let own = requests.iter().flat_map(|request| items(request, resources)).filter(is_own);
        own.flat_map(|parent| items(parent, scopes)).flat_map(|scope| items(scope, records)).cloned().collect()
    }

    fn wait_for_all_records(&self) {
        for host in HOSTS {
            for name in ["level", "orders"] {
                within(DELIVERY)
                    .until(&format!("all points of {name} on {host}"), || self.points(host, name) == self.sent);
            }
            for name in ["up", "system.cpu.load_average.1m"] {
                within(DELIVERY).until(&format!("a scrape of {name} on {host}"), || self.points(host, name) > 0);
            }
            within(DELIVERY).until(&format!("all lines and spans of {host}"), || {
                let logs = logs_in(&self.dir.path().join("received.json"));
                let lines = BTreeSet::from_iter(
                    logs.iter().filter(|log| log.attributes["host.name"] == host).map(|log| &log.body),
                );
                let spans = self.received(host, ["resourceSpans", "scopeSpans", "spans"]);
                let spans = BTreeSet::from_iter(spans.iter().map(|span| text(&span["name"])));
                self.backend == Backend::Prometheus || [lines.len(), spans.len()] == [self.sent; 2]
            });
        }
    }

    /// Keeps sending until the counters that the data gate reads show this state on both hosts.
    fn send_until(&mut self, state: FlowState) {
        for agent in self.node.agents() {
            within(3 * DELIVERY).until(&format!("the flow is {state}"), || {
                self.send();
                self.node.call(&SHOW_AGENT_FLOW.at([&agent.instance_uid.to_string()])).state == state.into()
            });
        }
    }

    fn restart(&mut self) {
        self.supervisors.drain(..).for_each(|supervisor| drop(supervisor.stop()));
        self.supervisors = (0..HOSTS.len()).map(|index| self.start_supervisor(index)).collect();
        self.send();
    }
}

fn no_record_is_lost(destination: &str, backend: Backend) {
    let mut hosts = Hosts::start(destination, backend);
    let process = hosts.start_backend();
    hosts.send_until(FlowState::Flowing);
    hosts.wait_for_all_records();

    process.signal(Signal::INT);
    process.wait_for_exit();
    hosts.send_until(FlowState::Losing);
    // Remote write has its queue in memory.
    if backend != Backend::Prometheus {
        hosts.restart();
    }
    let _process = hosts.start_backend();
    hosts.wait_for_all_records();

    hosts.send();
    hosts.restart();
    hosts.send_until(FlowState::Flowing);
    for change in [
        "configs new site --group edge --processor add-attribute --set attribute=site --set value=eu",
        "rollouts rollback edge --yes",
    ] {
        hosts.run(change);
        hosts.wait_for_revision();
        hosts.send();
    }
    hosts.wait_for_all_records();
}

#[test]
fn otlp_over_grpc() {
    no_record_is_lost("otlp", Backend::Collector("grpc"));
}

#[test]
fn otlp_over_http() {
    no_record_is_lost("otlp-http", Backend::Collector("http"));
}

#[test]
fn gateway() {
    no_record_is_lost("gateway", Backend::Collector("grpc"));
}

#[test]
fn prometheus_remote_write() {
    no_record_is_lost("prometheus-remote-write", Backend::Prometheus);
}
