//! A cluster, and supervised collectors that are under traffic and send their own metrics to it.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use ampora_api_types::agents::{Agent, AgentState};
use ampora_api_types::flow::{FlowState, SHOW_AGENT_FLOW, Switch};
use ampora_api_types::groups::PutGroup;
use ampora_test_kit::proxy::cluster::SpareNode;
use ampora_test_kit::requests::{assigning_at_once, put_group};
use ampora_test_kit::{Cluster, Node, Process, Program, TIMEOUT, free_port, is_healthy, proxy, runs};

use super::traffic::Traffic;
use crate::AMPORA;
use crate::interop::clients::{CollectorVersion, Supervisor, SupervisorKind};
use crate::interop::testbed::TestDir;

/// The only group.
pub(crate) const GROUP: &str = "everyone";

/// The way by which the collectors reach Ampora.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    OnlyNode,
    FirstOfThreeNodes,
    /// The shipped file for three nodes, which has no sticky sessions.
    Nginx,
    /// Like [`Self::Nginx`].
    Haproxy,
    /// Like [`Self::Haproxy`], with room for two further nodes.
    HaproxyWithSpares([SpareNode; 2]),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) route: Route,
    pub(crate) collector: CollectorVersion,
    /// The number of collectors. The first two have the label `canary=true`.
    pub(crate) collectors: usize,
    /// The interval of their own metrics.
    pub(crate) interval: Duration,
    /// The time within which a collector must have restarted. A supervisor confirms a configuration only after it.
    pub(crate) apply_timeout: Duration,
}

pub(crate) struct Site {
    pub(crate) supervisors: Vec<Supervisor>,
    /// The ports of their receivers.
    pub(crate) ports: Vec<u16>,
    pub(crate) traffic: Traffic,
    pub(crate) cluster: Cluster,
    /// The address at which agents connect.
    pub(crate) opamp: SocketAddr,
    pub(crate) layout: Layout,
    /// The port of a gateway, of Prometheus or of Kafka, if a test starts one.
    pub(crate) service_port: u16,
    _proxy: Option<Process>,
    pub(crate) dir: TestDir,
}

impl Site {
    /// Starts everything, and waits until the supervisors are connected.
    pub(crate) fn start(layout: Layout, settings: &[&str]) -> Self {
        Self::start_as(&SupervisorKind::of_suite(), layout, settings)
    }

    /// Like [`Self::start`], with supervisors of this kind.
    pub(crate) fn start_as(kind: &SupervisorKind, layout: Layout, settings: &[&str]) -> Self {
        Self::start_on(&AMPORA, kind, layout, settings)
    }

    /// Like [`Self::start_as`], with nodes of this program.
    pub(crate) fn start_on(program: &Program, kind: &SupervisorKind, layout: Layout, settings: &[&str]) -> Self {
        let settings = [&["opamp.auth=open", "opamp.trusted_proxies=127.0.0.1"], settings].concat();
        let (mut cluster, dir) = (program.cluster_of_one(&settings), TestDir::new());
        cluster.keep_addresses(1);
        if layout.route != Route::OnlyNode {
            cluster.join_two();
            cluster.keep_addresses(2);
            cluster.keep_addresses(3);
        }
        let (proxy, address) = match layout.route {
            Route::OnlyNode | Route::FirstOfThreeNodes => None,
            Route::Nginx => Some(proxy::cluster::nginx(&cluster, dir.path())),
            Route::Haproxy => Some(proxy::cluster::haproxy(&cluster, dir.path())),
            Route::HaproxyWithSpares(spares) => {
                Some(proxy::cluster::haproxy_with_spares(&cluster, dir.path(), &spares))
            }
        }
        .unzip();
        let (opamp, traffic, service_port) = (address.unwrap_or(cluster[1].opamp_addr), Traffic::start(), free_port());
        let ports: Vec<_> = (0..layout.collectors).map(|_| free_port()).collect();
        let start_supervisor = |index: usize| {
            let (home, port, is_canary) = (dir.path().join(format!("agent-{index}")), ports[index], index < 2);
            fs::create_dir(&home).unwrap();
            traffic.send_to(port, is_canary);
            if layout.collector == CollectorVersion::Pipelines {
                traffic.log_to(&home.join("app.log"));
            }
            let file = supervisor_file(layout, [opamp, traffic.backend], [port, service_port], is_canary);
            Supervisor::run_as(kind, &home, layout.collector, &file)
        };
        let supervisors = (0..layout.collectors).map(start_supervisor).collect();
        cluster[1].until_agents("all supervisors are connected", |agents| agents.len() == layout.collectors);
        Self { supervisors, ports, traffic, cluster, opamp, layout, service_port, _proxy: proxy, dir }
    }

    /// Returns a node that is running.
    pub(crate) fn node(&self) -> &Node {
        &self.cluster[self.cluster.other_node(0)]
    }

    /// Gives all collectors a new version at once, with flow. Returns its hash.
    pub(crate) fn deploy(&self, yaml: &str) -> String {
        let (_, hash) = self.node().create_version("edge", yaml);
        let group = PutGroup { flow: Some(Switch::On), ..assigning_at_once("edge", "*") };
        self.node().call(&put_group(GROUP, &group));
        hash
    }

    /// Waits until all collectors are connected and healthy with this version.
    pub(crate) fn until_running(&self, hash: &str) {
        self.node().within(2 * TIMEOUT).until_agents("all collectors run the version", |agents| {
            let is_connected = |agent: &Agent| agent.state == AgentState::Connected.into();
            agents.iter().all(|agent| is_connected(agent) && runs(agent, hash) && is_healthy(agent) == Some(true))
        });
    }

    /// Waits until each collector's metrics show that data flows.
    pub(crate) fn until_flowing(&self) {
        for agent in self.node().agents() {
            let show = SHOW_AGENT_FLOW.at([&agent.instance_uid.to_string()]);
            self.node().call_until(&show, "data flows", |flow| flow.state == FlowState::Flowing.into());
        }
    }

    /// Returns the process IDs of the collectors.
    pub(crate) fn processes(&self) -> Vec<Option<u32>> {
        self.supervisors.iter().map(Supervisor::collector).collect()
    }
}

fn supervisor_file(
    layout: Layout,
    [opamp, backend]: [SocketAddr; 2],
    [port, service]: [u16; 2],
    is_canary: bool,
) -> String {
    format!(
        "server: {{endpoint: 'ws://{opamp}/v1/opamp'}}
capabilities: {{accepts_remote_config: true, reports_available_components: true, reports_own_logs: true}}
agent:
  executable: {wrapper}
  config_apply_timeout: {apply_timeout:?}
  bootstrap_timeout: 30s
  orphan_detection_interval: 1s
  env:
    OTELCOL_DIR: {collectors}
    RECEIVER_PORT: '{port}'
    BACKEND: '{backend}'
    SERVICE: '127.0.0.1:{service}'
    LOG_FILE: app.log
    OTEL_METRIC_EXPORT_INTERVAL: '{interval}'
  description: {{non_identifying_attributes: {{canary: '{is_canary}'}}}}
storage: {{directory: ./supervisor-store}}
telemetry: {{logs: {{level: debug, output_paths: [stdout]}}}}
",
        wrapper = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/data_gate/otelcol-reporting.sh"),
        apply_timeout = layout.apply_timeout,
        collectors = layout.collector.build("collector").display(),
        interval = layout.interval.as_millis(),
    )
}
