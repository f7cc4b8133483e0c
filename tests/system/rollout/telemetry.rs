//! Tests of switching flow on and off, and of streaming a collector's log.

use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_proto::capabilities::agent::{REPORTS_OWN_LOGS, REPORTS_OWN_METRICS};
use ampora_proto::wire::TelemetryConnectionSettings;
use ampora_test_kit::requests::put_group;
use ampora_test_kit::{Agent, runs_desired};
use serde_json::json;

use super::fleet::GOOD_CONFIG;
use crate::AMPORA;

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
    node.assign_to("edge", "*", GOOD_CONFIG);
    for agent in [&mut agent, &mut incapable] {
        agent.wait_for_offers(1);
        agent.apply();
        node.until_agent(agent.uid, "the confirmation", runs_desired);
    }
    let stream_path = format!("{}/logs", agent.path());
    node.post(&stream_path, &json!({"seconds": 1})).expect_problem(409, "lacks_capability");

    let group = node.call(&put_group("edge", &PutGroup { flow: Some(Switch::On), ..PutGroup::default() }));
    let effect = group.effect.unwrap();
    assert!(effect.changed == 1 && effect.notes.concat().contains("port 8888 closes"), "{effect:?}");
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
    node.assign_to("edge", "*", "a: ${env:AMPORA_METRICS_URL} Bearer ${env:AMPORA_METRICS_CREDENTIAL}\n");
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
