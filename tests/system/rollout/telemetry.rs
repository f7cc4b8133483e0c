//! Tests of switching flow on and off, and of streaming a collector's log.

use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_proto::capabilities::agent::{REPORTS_OWN_LOGS, REPORTS_OWN_METRICS};
use ampora_proto::wire::TelemetryConnectionSettings;
use ampora_test_kit::requests::{assigning, assigning_at_once, put_group};
use ampora_test_kit::{Agent, Node, runs_desired};
use serde_json::json;

use super::fleet::GOOD_CONFIG;
use crate::AMPORA;

const COLLECTOR: &str = "receivers: {nop: }\nexporters: {nop: }\n\
                         service:\n  pipelines: {logs: {receivers: [nop], exporters: [nop]}}\n";

fn assign_without_flow(node: &Node, yaml: &str) {
    node.create_version("edge", yaml);
    node.call(&put_group("edge", &PutGroup { flow: Some(Switch::Off), ..assigning_at_once("edge", "*") }));
}

/// Connects an agent that can send its own metrics, and waits until the fleet has its effective configuration.
fn collector(node: &Node, effective: &str) -> Agent {
    let mut agent = Agent::new("edge");
    agent.capabilities |= REPORTS_OWN_METRICS;
    agent.effective = Some(effective.to_owned());
    agent.connect(node.opamp_addr);
    agent.hello();
    // The claim of a new agent commits its first report without the readers, so wait for a second one.
    agent.effective = Some(format!("{effective}# later\n"));
    agent.hello();
    let path = format!("{}/effective-config?raw=true", agent.path());
    node.until_agent(agent.uid, "the report", |agent| agent.config.effective_hash.is_some());
    node.until(&path, "the later report", |body| body.to_string().contains("# later"));
    agent
}

/// Waits for the configuration with number `count`, and returns the text of all its files.
fn offered_text(agent: &mut Agent, count: usize) -> String {
    agent.wait_for_offers(count);
    let files = agent.offers[count - 1].config.as_ref().unwrap().config_map.values();
    files.map(|file| String::from_utf8_lossy(&file.body).into_owned()).collect()
}

/// Waits for offer number `count`, and returns its endpoints for metrics and for logs.
fn endpoints(agent: &mut Agent, count: usize) -> [String; 2] {
    agent.wait_until("an offer of telemetry", |agent| agent.settings.len() >= count);
    let offer = &agent.settings[count - 1];
    let endpoint = |signal: &Option<TelemetryConnectionSettings>| signal.as_ref().unwrap().destination_endpoint.clone();
    [endpoint(&offer.own_metrics), endpoint(&offer.own_logs)]
}

#[test]
fn telemetry_is_offered_with_its_revision_and_only_when_it_changes() {
    let node = AMPORA.start(&[]);
    let address = node.opamp_addr;
    let [metrics, logs] = ["metrics", "logs"].map(|signal| format!("http://{address}/v1/{signal}"));
    let (mut agent, mut incapable) = (Agent::new("edge"), Agent::connected("edge", address));
    agent.capabilities |= REPORTS_OWN_METRICS | REPORTS_OWN_LOGS;
    agent.connect(address);
    agent.hello();
    assign_without_flow(&node, GOOD_CONFIG);
    for agent in [&mut agent, &mut incapable] {
        agent.wait_for_offers(1);
        agent.apply();
        node.until_agent(agent.uid, "the confirmation", runs_desired);
    }
    let stream_path = format!("{}/logs", agent.path());
    node.post(&stream_path, &json!({"seconds": 1})).expect_problem(409, "lacks_capability");

    let group = node.call(&put_group("edge", &PutGroup { flow: Some(Switch::On), ..PutGroup::default() }));
    let effect = group.effect.unwrap();
    assert!(effect.changed == 1 && effect.notes.concat().contains("flow is switched on"), "{effect:?}");
    assert_eq!(endpoints(&mut agent, 1), [metrics.as_str(), ""]);

    let header = &agent.settings[0].own_metrics.as_ref().unwrap().headers.as_ref().unwrap().headers[0];
    let credential = header.value.strip_prefix("Bearer ").unwrap().to_owned();
    agent.effective = Some(format!("echo: {credential}"));
    agent.apply();
    let raw_path = format!("{}/effective-config?raw=true", agent.path());
    let raw = node.until(&raw_path, "the report", |body| body.to_string().contains("echo"));
    assert!(!raw.to_string().contains(&credential));

    agent.connect(address);
    agent.hello();
    node.until_agent(agent.uid, "the switch", runs_desired);
    assert_eq!(node.post(&stream_path, &json!({"seconds": 3600})).expect_success()["restarts"], true);
    assert_eq!(endpoints(&mut agent, 2), [metrics.as_str(), &logs]);
    assert_eq!(node.post(&stream_path, &json!({"seconds": 1})).expect_success()["restarts"], false);
    assert_eq!(endpoints(&mut agent, 3), [metrics.as_str(), ""]);
    assert_eq!(agent.settings[2], agent.settings[0]);
    assert_ne!(agent.settings[1].hash, agent.settings[0].hash);

    assert_eq!(node.post("/groups/edge/rollback", &json!({})).expect_success()["flow"], "off");
    assert_eq!(endpoints(&mut agent, 4), ["", ""]);
    incapable.listen();
    assert_eq!((agent.offers.len(), incapable.offers.len(), incapable.settings.len()), (1, 1, 0));
}

#[test]
fn a_reader_in_the_files_is_filled_in_and_travels_with_each_offer_of_telemetry() {
    let node = AMPORA.start(&[]);
    let mut agent = Agent::new("edge");
    agent.capabilities |= REPORTS_OWN_METRICS;
    agent.connect(node.opamp_addr);
    agent.hello();
    assign_without_flow(&node, "a: ${env:AMPORA_METRICS_URL} Bearer ${env:AMPORA_METRICS_CREDENTIAL}\n");
    agent.wait_for_offers(1);
    agent.apply();
    node.until_agent(agent.uid, "the confirmation", runs_desired);
    node.call(&put_group("edge", &PutGroup { flow: Some(Switch::On), ..PutGroup::default() }));
    agent.wait_for_offers(2);
    let offered = agent.settings[0].own_metrics.clone().unwrap();
    let filled = format!("a: {} {}\n", offered.destination_endpoint, offered.headers.unwrap().headers[0].value);
    assert_eq!(agent.offers[1].config.as_ref().unwrap().config_map.values().next().unwrap().body, filled);
    assert_eq!(agent.offers[0], agent.offers[1]);
}

#[test]
fn a_new_group_gives_its_first_stage_a_frequent_reader_until_flow_is_switched_off() {
    let node = AMPORA.start(&[]);
    let mut agent = collector(&node, COLLECTOR);
    let (_, hash) = node.create_version("edge", COLLECTOR);
    node.call(&put_group("edge", &PutGroup { selector: Some("*".to_owned()), ..assigning("edge", None) }));
    let text = offered_text(&mut agent, 1);
    let url = format!("http://{}/v1/metrics", node.opamp_addr);
    for part in [COLLECTOR, "8888", "\"timeout\":1000", ":-10000}", url.as_str(), "Bearer ampora_own_"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    agent.wait_for_offer_of(&hash);
    agent.apply();
    node.until_agent(agent.uid, "the confirmation", runs_desired);

    node.call(&put_group("edge", &PutGroup { flow: Some(Switch::Off), ..assigning_at_once("edge", "*") }));
    assert_eq!(offered_text(&mut agent, 2), COLLECTOR);
    assert_eq!(agent.offers[0].config_hash, agent.offers[1].config_hash);
}

#[test]
fn the_readers_of_a_host_are_not_replaced_and_the_effect_says_so() {
    let node = AMPORA.start(&[]);
    let reader = "{pull: {exporter: {prometheus: {host: 0.0.0.0, port: 9999}}}}";
    let mut agent = collector(&node, &format!("{COLLECTOR}  telemetry: {{metrics: {{readers: [{reader}]}}}}\n"));
    node.create_version("edge", COLLECTOR);
    let notes = node.call(&put_group("edge", &assigning_at_once("edge", "*"))).effect.unwrap().notes;
    assert!(notes.concat().contains("flow will not cover 1 agent of edge"), "{notes:?}");
    assert_eq!(offered_text(&mut agent, 1), COLLECTOR);
}
