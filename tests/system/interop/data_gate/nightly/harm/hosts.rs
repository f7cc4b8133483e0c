//! A node and supervised collectors, all with their default settings, in a group that names neither flow nor a plan.

use std::fs;
use std::time::Duration;

use ampora_api_types::agents::Agent;
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::rollouts::{Rollout, RolloutState, SHOW_ROLLOUT};
use ampora_test_kit::requests::{assigning, put_group};
use ampora_test_kit::{Node, Wait, eventually, free_port, is_healthy, runs_desired, within};

use super::records::{Records, Routing};
use crate::AMPORA;
use crate::interop::clients::{CollectorVersion, Supervisor};
use crate::interop::data_gate::site::GROUP;
use crate::interop::testbed::TestDir;

/// The first revision. Its reader keeps the collectors of one machine from competing for port 8888.
pub(super) const FIRST: &str = r#"
receivers:
  otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:RECEIVER_PORT}"}}}
exporters:
  otlp_http:
    endpoint: "http://${env:BACKEND}"
    encoding: json
    compression: none
    headers: {x-revision: first-revision}
service:
  telemetry:
    metrics:
      readers:
      - pull: {exporter: {prometheus: {host: 127.0.0.1, port: 0}}}
  pipelines:
    logs: {receivers: [otlp], exporters: [otlp_http]}
"#;

/// An address at which nothing listens.
pub(super) const DEAD_END: &str = "127.0.0.1:1";

/// The traffic before the second revision, in seconds' worth. Every collector then has exported its metrics twice.
const WARM_UP_SECONDS: u64 = 130;

/// The traffic that must arrive completely at the end, in seconds' worth.
const PROOF_SECONDS: u64 = 20;

/// The factor by which the loss may exceed its aim. The aims are means, and a busy machine restarts collectors slowly.
const MARGIN: u64 = 3;

const WAIT: Wait = within(Duration::from_secs(1_500)).every(Duration::from_secs(1));

/// The collectors of a group, each in a zone of its own.
pub(super) struct Hosts {
    records: Records,
    pub(super) supervisors: Vec<Supervisor>,
    pub(super) node: Node,
    _dir: TestDir,
}

impl Hosts {
    /// Starts the collectors and their traffic, and waits until the first revision has succeeded.
    ///
    /// The variable `NEW_BACKEND` is the address of the backend too, except in the first zone, which cannot reach it.
    pub(super) fn start(count: usize, routing: Routing) -> Self {
        let dir = TestDir::new();
        let node = AMPORA.start_in(dir.path(), &[]);
        node.create_version("edge", FIRST);
        let group = PutGroup { selector: Some("*".to_owned()), ..assigning("edge", None) };
        assert_eq!(node.call(&put_group(GROUP, &group)).flow, Switch::On);

        let ports: Vec<_> = (0..count).map(|_| free_port()).collect();
        let records = Records::start(&ports, routing);
        let start_supervisor = |(zone, port): (usize, &u16)| {
            let home = dir.path().join(format!("agent-{zone}"));
            fs::create_dir(&home).unwrap();
            Supervisor::run(&home, CollectorVersion::Common, &supervisor_file(&node, &records, zone, *port))
        };
        let supervisors = ports.iter().enumerate().map(start_supervisor).collect();
        let hosts = Self { records, supervisors, node, _dir: dir };
        hosts.until_all_run_their_revision();
        hosts.records.start_senders();
        WAIT.until("the first revision has succeeded and has had traffic", || {
            hosts.records.made() >= WARM_UP_SECONDS * hosts.records.per_second()
                && hosts.node.group(GROUP).rollout.is_none()
        });
        assert_eq!(hosts.node.group(GROUP).settled.unwrap().version, 1);
        hosts
    }

    fn until_all_run_their_revision(&self) {
        WAIT.until("all collectors run their revision", || {
            let agents = self.node.agents();
            let working = agents.iter().filter(|agent| runs_its_revision(agent) && is_healthy(agent) == Some(true));
            working.count() == self.supervisors.len()
        });
    }

    /// Assigns these files as the second revision. Returns the ID of the rollout.
    pub(super) fn roll_out(&self, yaml: &str) -> String {
        self.node.create_version("edge", &yaml.replace("first-revision", "second-revision"));
        self.node.call(&put_group(GROUP, &assigning("edge", None))).rollout.unwrap()
    }

    /// Calls `meanwhile` every second, until a rollout is in this state. It must never ask for an operator.
    pub(super) fn until_state(&self, id: &str, state: &RolloutState, mut meanwhile: impl FnMut()) -> Rollout {
        WAIT.until("the outcome of the rollout", || {
            meanwhile();
            let rollout = self.node.call(&SHOW_ROLLOUT.at([id]));
            assert_ne!(rollout.state, RolloutState::Paused, "{rollout:#?}");
            if rollout.state == *state { Ok(rollout) } else { Err(format!("{rollout:#?}")) }
        })
    }

    /// Returns the revision in the file of each collector.
    pub(super) fn revisions(&self) -> Vec<u32> {
        self.supervisors.iter().map(revision_of).collect()
    }

    /// Asserts that the backend gets every record again, and has missed little more than `aim_seconds` of all data.
    pub(super) fn assert_loss_has_ended(&self, name: &str, aim_seconds: u64) {
        self.until_all_run_their_revision();
        let records = &self.records;
        let first = records.made();
        let end = first + PROOF_SECONDS * records.per_second();
        WAIT.until("further traffic", || records.made() >= end);
        eventually(&format!("{name}: every further record arrives"), || records.missing(first..end) == 0);
        let lost = records.missing(0..first);
        let seconds = lost / records.per_second();
        eprintln!("{name}: lost {lost} records, or {seconds} s of the group's data; the aim is {aim_seconds} s");
        assert!(lost <= MARGIN * aim_seconds * records.per_second(), "{name}: {lost} records are lost");
    }
}

/// The status of a reverted agent stays `failed`, although it runs the previous revision.
fn runs_its_revision(agent: &Agent) -> bool {
    let config = &agent.config;
    runs_desired(agent) || config.withheld.is_some() && config.reported_hash == config.desired_hash
}

/// Returns the revision in the file of a collector.
pub(super) fn revision_of(supervisor: &Supervisor) -> u32 {
    if supervisor.collector_file().contains("second-revision") { 2 } else { 1 }
}

/// Only the timeouts differ from the defaults, which are too short for a busy machine.
fn supervisor_file(node: &Node, records: &Records, zone: usize, port: u16) -> String {
    format!(
        "server: {{endpoint: '{url}'}}
capabilities: {{accepts_remote_config: true, reports_available_components: true}}
agent:
  executable: {wrapper}
  config_apply_timeout: 15s
  bootstrap_timeout: 30s
  orphan_detection_interval: 1s
  env:
    OTELCOL_DIR: {collectors}
    RECEIVER_PORT: '{port}'
    BACKEND: '{backend}'
    NEW_BACKEND: '{new_backend}'
  description: {{non_identifying_attributes: {{cloud.availability_zone: zone-{zone}}}}}
storage: {{directory: ./supervisor-store}}
telemetry: {{logs: {{level: debug, output_paths: [stdout]}}}}
",
        url = node.opamp_url(),
        wrapper = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/data_gate/otelcol-reporting.sh"),
        collectors = CollectorVersion::Common.build("collector").display(),
        backend = records.backend,
        new_backend = if zone == 0 { DEAD_END.to_owned() } else { records.backend.to_string() },
    )
}
