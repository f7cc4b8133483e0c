//! Collectors export their own metrics and logs to any node, and every node shows the flow of their data.
//!
//! The exports were captured from real collectors.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_api_types::flow::{
    AgentFlow, FleetFlow, FlowQuery, FlowState, NewLogStream, NotReportingCause, SHOW_AGENT_FLOW, SHOW_AGENT_LOGS,
    SHOW_FLOW, STREAM_AGENT_LOGS, Switch,
};
use ampora_api_types::groups::PutGroup;
use ampora_api_types::incidents::IncidentCode;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_proto::capabilities::agent::{REPORTS_OWN_LOGS, REPORTS_OWN_METRICS};
use ampora_test_kit::proxy::cluster::{haproxy, nginx};
use ampora_test_kit::{Agent, Node, TIMEOUT, eventually, requests, runs_desired, source};
use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::TempDir;
use uuid::Uuid;

use crate::AMPORA;

pub(super) const CONFIGURATION: &str = "
receivers: {otlp: {protocols: {http: {endpoint: 'localhost:4318'}}}}
exporters: {otlp_http/out: {endpoint: 'https://backend.example.com'}}
service: {pipelines: {traces: {receivers: [otlp], exporters: [otlp_http/out]}}}
";

pub(super) const PROTOBUF: &str = "Content-Type: application/x-protobuf";

fn captured(name: &str) -> Vec<u8> {
    std::fs::read(source(&format!("src/domain/flow/fixtures/{name}.bin"))).unwrap()
}

fn gzip(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(body).unwrap();
    encoder.finish().unwrap()
}

/// Posts a body in one chunk, as a collector does if it compresses. Returns the status, and the open connection.
pub(super) fn post(address: SocketAddr, path: &str, headers: &[&str], body: &[u8]) -> (u16, TcpStream) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = format!("POST {path} HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n{}", headers.join("\r\n"));
    let start = format!("{head}\r\n\r\n{:x}\r\n", body.len());
    // The node may answer before it has read everything.
    drop(stream.write_all(&[start.as_bytes(), body, b"\r\n0\r\n\r\n"].concat()));
    let mut status_line = [0; 12];
    stream.read_exact(&mut status_line).unwrap();
    (str::from_utf8(&status_line[9..]).unwrap().parse().unwrap(), stream)
}

/// An agent that has been asked for its own metrics.
pub(super) struct Collector {
    agent: Agent,
    /// The header with its credential.
    pub(super) authorization: String,
}

impl Collector {
    pub(super) fn connected(node: &Node) -> Self {
        let mut agent = Agent::new("edge");
        agent.capabilities |= REPORTS_OWN_METRICS | REPORTS_OWN_LOGS;
        agent.connect(node.opamp_addr);
        agent.hello();
        agent.wait_until("the offers", |agent| !agent.offers.is_empty() && !agent.settings.is_empty());
        agent.apply();
        let offer = agent.settings[0].own_metrics.clone().unwrap();
        Self { authorization: format!("Authorization: {}", offer.headers.unwrap().headers[0].value), agent }
    }

    fn export(&self, address: SocketAddr, name: &str) -> u16 {
        let headers = [self.authorization.as_str(), PROTOBUF, "Content-Encoding: gzip"];
        post(address, "/v1/metrics", &headers, &gzip(&captured(name))).0
    }

    /// Repeats an export until its agent has a state. The repetitions are duplicates.
    fn export_until(&self, node: &Node, name: &str, state: FlowState) -> AgentFlow {
        eventually("the state of the flow", || {
            assert_eq!(self.export(node.opamp_addr, name), 200);
            let flow = node.try_call(&SHOW_AGENT_FLOW.at([&self.agent.uid.to_string()])).ok();
            flow.filter(|flow| flow.state == state.into())
        })
    }
}

fn switch_on(node: &Node) {
    switch_on_with(node, CONFIGURATION);
}

fn switch_on_with(node: &Node, configuration: &str) {
    node.create_version("edge", configuration);
    let group = PutGroup { flow: Some(Switch::On), ..requests::assigning_at_once("edge", "conf=edge") };
    node.call(&requests::put_group("edge", &group));
}

fn flow_until(node: &Node, filter: Option<&str>, condition: impl FnMut(&FleetFlow) -> bool) -> FleetFlow {
    let query = FlowQuery { filter: filter.map(str::to_owned), ..FlowQuery::default() };
    node.call_until(&SHOW_FLOW.call().query(&query), "the flow", condition)
}

#[test]
fn a_destination_is_named_with_the_labels_of_its_agent() {
    let node = AMPORA.start(&[]);
    switch_on_with(&node, &CONFIGURATION.replace("backend", "${ampora:label.conf}"));
    let stuck = Collector::connected(&node);
    stuck.export_until(&node, "exporter-down-1", FlowState::Flowing);
    let flow = stuck.export_until(&node, "exporter-down-2", FlowState::Losing);
    assert_eq!(flow.exporters[0].destination.as_deref(), Some("edge.example.com:443"));
}

#[test]
fn every_node_shows_a_loss_and_the_series_outlive_a_node() {
    let mut cluster = AMPORA.cluster_of_three(&["rollout.confirm_timeout_seconds=3"]);
    switch_on(&cluster[1]);
    let [healthy, stuck, silent] = [1, 2, 2].map(|slot| Collector::connected(&cluster[slot]));

    // Both exports name the same instance, and neither goes to its agent's owner.
    let flow = healthy.export_until(&cluster[3], "healthy-1", FlowState::Flowing);
    assert!((flow.signals.unwrap().traces.accepted - 1190.0 / 60.0).abs() < 0.1, "{flow:?}");
    stuck.export_until(&cluster[1], "exporter-down-1", FlowState::Flowing);
    let flow = stuck.export_until(&cluster[3], "exporter-down-2", FlowState::Losing);
    assert_eq!(flow.exporters[0].destination.as_deref(), Some("backend.example.com:443"));
    let flow = cluster[3].read(&SHOW_AGENT_FLOW.at([&silent.agent.uid.to_string()]));
    assert_eq!((flow.cause, flow.signals), (Some(NotReportingCause::Starting.into()), None));

    for node in [1, 2, 3].map(|slot| &cluster[slot]) {
        let flow = flow_until(node, None, |flow| flow.agents.reporting == 2 && flow.agents.losing == 1);
        assert_eq!((flow.agents.total, flow.destinations.len(), flow.edges.len()), (3, 2, 2), "{flow:#?}");
        assert_eq!((&*flow.destinations[0].name, flow.destinations[0].losing), ("backend.example.com:443", 1));
        let query = AgentListQuery { filter: Some("flow=losing".to_owned()), ..AgentListQuery::default() };
        let rows = node.read(&requests::list_rows().query(&query)).items;
        assert_eq!(rows.iter().map(|row| row.instance_uid).collect::<Vec<_>>(), [stuck.agent.uid]);
        node.call_until(&SHOW_SUMMARY.call(), "the incident", |summary| {
            let mut losses = summary.incidents.iter().filter(|incident| incident.code == IncidentCode::DataLoss);
            losses.any(|loss| loss.text.contains("1 agent loses traces on the way to backend.example.com:443"))
        });
    }
    let flow = flow_until(&cluster[3], Some("flow=flowing"), |flow| flow.missing_nodes.is_empty());
    assert!(flow.agents.total == 1 && (flow.signals.traces.sent - 1180.0 / 60.0).abs() < 0.1, "{flow:#?}");
    let sent = r#"ampora_flow_items_total{group="edge",signal="traces",outcome="sent"}"#;
    assert!((cluster[1].metric(sent) - 1180.0).abs() < 0.5);

    // Without agents, a point can come only from the file or from another node.
    let [_, _, first] = [1, 2, 3].map(|slot| flow_until(&cluster[slot], None, |flow| !flow.series.points.is_empty()));
    drop((healthy, stuck, silent));
    flow_until(&cluster[1], None, |flow| flow.groups.iter().all(|group| group.signals.traces.accepted <= 0.0));
    let file = cluster[3].data_dir().join("flow.series");
    cluster.stop(3);
    std::fs::remove_file(file).unwrap();
    cluster.start_again(3);
    flow_until(&cluster[3], None, |flow| flow.series.points.iter().any(|point| point.at == first.series.points[0].at));
}

#[test]
fn the_rates_of_an_agent_follow_it_to_another_node() {
    let cluster = AMPORA.cluster_of_three(&[]);
    switch_on(&cluster[1]);
    let mut collector = Collector::connected(&cluster[1]);
    let uid = collector.agent.uid.to_string();
    cluster[2].until_agent(&uid, "the confirmation", runs_desired);
    collector.export_until(&cluster[1], "exporter-down-1", FlowState::Flowing);
    collector.agent.connect(cluster[2].opamp_addr);
    collector.agent.hello();
    cluster[2].until("/cluster", "the move", |view| view["nodes"][1]["sessions"] == 1);
    let is_flowing = |flow: &AgentFlow| flow.state == FlowState::Flowing.into();
    cluster[2].call_until(&SHOW_AGENT_FLOW.at([&uid]), "the rates without a further export", is_flowing);
    let flow = collector.export_until(&cluster[2], "exporter-down-2", FlowState::Losing);
    assert_eq!(flow.exporters[0].destination.as_deref(), Some("backend.example.com:443"));
}

#[test]
fn the_series_survive_a_restart_of_the_only_node() {
    let mut node = AMPORA.start(&[]);
    switch_on(&node);
    let collector = Collector::connected(&node);
    collector.export_until(&node, "healthy-1", FlowState::Flowing);
    let before = flow_until(&node, Some("group=edge"), |flow| !flow.series.points.is_empty());
    drop(collector);
    node.stop();
    node.start_again();
    flow_until(&node, Some("group=edge"), |flow| flow.series.points.first() == before.series.points.first());
}

#[test]
fn bad_exports_are_refused_and_counted() {
    let node = AMPORA.start(&[]);
    switch_on(&node);
    let collector = Collector::connected(&node);
    let (own, good) = (collector.authorization.as_str(), captured("healthy-1"));
    let forged = format!("{}{}", &own[..own.len() - 1], if own.ends_with('0') { '1' } else { '0' });
    let (large, zipped) = (vec![0; (1 << 20) + 1], "Content-Encoding: gzip");
    let requests: [(&[&str], &[u8], u16); 8] = [
        (&[PROTOBUF], &good, 401),
        (&[&forged, PROTOBUF], &good, 401),
        (&[own, PROTOBUF], &large, 413),
        (&[own, PROTOBUF, zipped], &gzip(&large), 413),
        (&[own, PROTOBUF], &good[..good.len() / 2], 400),
        (&[own, PROTOBUF, zipped], &good, 400),
        (&[own, PROTOBUF, "Content-Encoding: br"], &good, 415),
        (&[own, "Content-Type: application/json"], b"{}", 415),
    ];
    for (headers, body, status) in requests {
        assert_eq!(post(node.opamp_addr, "/v1/metrics", headers, body).0, status, "{headers:?}");
    }
    for (outcome, count) in [("auth", 2.0), ("oversize", 2.0), ("malformed", 4.0), ("used", 0.0)] {
        let counted = node.metric(&format!("ampora_flow_exports_total{{outcome=\"{outcome}\"}}"));
        assert!((counted - count).abs() < 0.5, "{outcome}: {counted}");
    }
    // Agents get 429 after many failed attempts.
    assert!((0..50).all(|_| post(node.opamp_addr, "/v1/metrics", &[&forged, PROTOBUF], &good).0 == 401));
}

#[test]
fn a_shared_token_sends_metrics_only_for_its_own_agents_that_cannot_be_asked() {
    let cluster = AMPORA.cluster_of_three(&["opamp.auth=token"]);
    let [own, foreign] = ["own", "foreign"].map(|name| {
        let token = NewEnrollmentToken { name: name.to_owned(), ..NewEnrollmentToken::default() };
        format!("Bearer {}", cluster[1].call(&CREATE_ENROLLMENT_TOKEN.call().body(&token)).token.unwrap())
    });
    // Another token has more agents with the same ID than a search examines, and their uids come first.
    let namesakes = Vec::from_iter((1..=257).map(|number| {
        let mut agent = Agent::new("edge");
        agent.uid = Uuid::from_u128(number);
        agent.labels.push(("service.instance.id".to_owned(), Uuid::from_u128(1_000).to_string()));
        agent.capabilities |= REPORTS_OWN_METRICS;
        agent.headers.push(("authorization", foreign.clone()));
        agent.connect(cluster[1].opamp_addr);
        agent.hello();
        agent
    }));
    for agent in &namesakes {
        cluster[2].until_agent(agent.uid, "the namesake", |agent| agent.labels.contains_key("service.instance.id"));
    }
    let [alone, supervised] = [(1_000, 0), (1_001, REPORTS_OWN_METRICS)].map(|(number, capabilities)| {
        let mut agent = Agent::new("edge");
        agent.uid = Uuid::from_u128(number);
        agent.capabilities |= capabilities;
        agent.labels.push(("service.instance.id".to_owned(), agent.uid.to_string()));
        agent.effective = Some(CONFIGURATION.to_owned());
        agent.headers.push(("authorization", own.clone()));
        agent.connect(cluster[1].opamp_addr);
        agent.hello();
        cluster[2].until_agent(agent.uid, "the report", |agent| agent.config.effective_hash.is_some());
        agent
    });
    let export = |path, bearer: &str, uid: Uuid, name| {
        let mut body = captured(name);
        let named = ampora_flow::decode_instance_id(body.clone().into()).unwrap().unwrap();
        let at = body.windows(named.len()).position(|window| *window == *named).unwrap();
        body[at..at + named.len()].copy_from_slice(uid.to_string().as_bytes());
        post(cluster[2].opamp_addr, path, &[&format!("Authorization: {bearer}"), PROTOBUF], &body).0
    };
    for (path, bearer, uid) in [
        ("/v1/metrics", &*foreign, alone.uid),
        ("/v1/metrics", "Bearer amp_unknown", alone.uid),
        ("/v1/metrics", &own, supervised.uid),
        ("/v1/metrics", &own, Uuid::max()),
        ("/v1/logs", &own, alone.uid),
    ] {
        assert_eq!(export(path, bearer, uid, "healthy-1"), 401, "{path} {uid}");
    }
    assert!((cluster[2].metric("ampora_flow_exports_total{outcome=\"auth\"}") - 5.0).abs() < 0.5);

    for (sent, name) in [(1.0, "exporter-down-1"), (2.0, "exporter-down-2")] {
        assert_eq!(export("/v1/metrics", &own, alone.uid, name), 200);
        // Two exports that are forwarded at once can overtake each other.
        eventually("the owner has the export", || {
            cluster[1].metric("ampora_flow_exports_total{outcome=\"used\"}") >= sent
        });
    }
    let flow = flow_until(&cluster[3], None, |flow| flow.agents.losing == 1 && flow.missing_nodes.is_empty());
    assert_eq!((flow.agents.reporting, &*flow.destinations[0].name), (1, "backend.example.com:443"), "{flow:#?}");
    flow_until(&cluster[3], Some("flow=losing"), |flow| flow.destinations.len() == 1);
}

#[test]
fn exports_take_no_place_from_agents_and_need_none() {
    let node = AMPORA.start(&["opamp.max_connections=2", "opamp.max_telemetry_connections=1"]);
    switch_on(&node);
    let first = Collector::connected(&node);
    let export = || post(node.opamp_addr, "/v1/metrics", &[&first.authorization, PROTOBUF], &captured("healthy-1"));
    let open = [export(), export(), export()];
    let _second = Collector::connected(&node);
    assert_eq!((open.each_ref().map(|(status, _)| *status), export().0), ([200; 3], 200));
}

#[test]
fn without_a_quorum_a_node_takes_exports_and_the_proxies_never_ask_for_a_retry() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    switch_on(&cluster[1]);
    let collector = Collector::connected(&cluster[1]);
    let dirs = [(); 2].map(|()| TempDir::new().unwrap());
    let proxies = [nginx(&cluster, dirs[0].path()), haproxy(&cluster, dirs[1].path())];
    for (_, address) in &proxies {
        eventually("an export through the proxy", || collector.export(*address, "healthy-1") == 200);
    }
    cluster.kill(2);
    cluster.kill(3);
    assert_eq!(collector.export(cluster[1].opamp_addr, "healthy-2"), 200);
    cluster.kill(1);
    assert_eq!(proxies.each_ref().map(|(_, address)| collector.export(*address, "healthy-2")), [500; 2]);
}

#[test]
fn the_url_and_the_credential_outlast_a_move_a_restart_and_a_restore() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    switch_on(&cluster[1]);
    let mut collector = Collector::connected(&cluster[1]);
    let uid = collector.agent.uid.to_string();
    for slot in [1, 2] {
        cluster[slot].until_agent(&uid, "the confirmation", runs_desired);
    }
    let home = TempDir::new().unwrap();
    let backup = home.path().join("fleet.backup");
    cluster[1].run(&["cluster", "backup", "save", backup.to_str().unwrap()]);

    // The start and the end of a log stream each make a node build the offer anew.
    let mut move_to = |node: &Node, seconds: u32| {
        collector.agent.connect(node.opamp_addr);
        collector.agent.hello();
        node.call(&STREAM_AGENT_LOGS.at([&uid]).body(&NewLogStream { seconds }));
        collector.agent.wait_until("the offer", |agent| {
            let logs = agent.settings.last().unwrap().own_logs.as_ref().unwrap();
            logs.destination_endpoint.is_empty() == (seconds == 0)
        });
        collector.agent.send_heartbeat();
        let settings = &collector.agent.settings;
        assert!(settings.iter().all(|it| it.own_metrics == settings[0].own_metrics), "{settings:#?}");
        assert_eq!(collector.export(node.opamp_addr, "healthy-1"), 200);
    };
    move_to(&cluster[2], 600);
    cluster.kill(3);
    cluster.start_again(3);
    move_to(&cluster[3], 0);
    drop(cluster);
    AMPORA.run(home.path(), &["cluster", "backup", "restore", "fleet.backup", "--data-dir", "data"]).succeeded();
    move_to(&AMPORA.start_in(home.path(), &[]), 600);
}

#[test]
fn a_log_reaches_the_owner_is_redacted_and_is_kept_only_while_its_stream_is_open() {
    let cluster = AMPORA.cluster_of_three(&[]);
    switch_on(&cluster[1]);
    let (collector, node) = (Collector::connected(&cluster[1]), &cluster[2]);
    let uid = collector.agent.uid.to_string();
    node.until_agent(&uid, "the confirmation", runs_desired);
    let send = |text: &str| {
        // The fields from the text outwards: `string_value`, `body`, `log_records`, `scope_logs`, `resource_logs`.
        let wrap =
            |inner: Vec<u8>, field: u8| [vec![field << 3 | 2, u8::try_from(inner.len()).unwrap()], inner].concat();
        let body = [1, 5, 2, 2, 1].into_iter().fold(text.as_bytes().to_vec(), wrap);
        assert_eq!(post(node.opamp_addr, "/v1/logs", &[&collector.authorization, PROTOBUF], &body).0, 200);
    };
    send("before the stream");
    node.call(&STREAM_AGENT_LOGS.at([&uid]).body(&NewLogStream { seconds: 600 }));
    let (_, credential) = collector.authorization.rsplit_once(' ').unwrap();
    send("cannot reach https://me:hunter2secret@backend.example.com");
    send(credential);
    let lines = cluster[3].call_until(&SHOW_AGENT_LOGS.at([&uid]), "both lines", |log| log.items.len() == 2).items;
    let text: String = lines.iter().map(|line| &*line.message).collect();
    assert!(text.contains("cannot reach"), "{text}");
    assert!(["before the stream", "hunter2", credential].iter().all(|hidden| !text.contains(hidden)), "{text}");
    node.call(&STREAM_AGENT_LOGS.at([&uid]).body(&NewLogStream { seconds: 0 }));
    assert_eq!(node.read(&SHOW_AGENT_LOGS.at([&uid])).items, []);
}
