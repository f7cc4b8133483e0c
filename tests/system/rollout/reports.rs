//! Tests what becomes of the reports of agents: their kind, their errors and their effective configurations.

use ampora_api_types::agents::{AgentListQuery, ConfigCondition};
use ampora_api_types::groups::{PlanPreset, PutGroup};
use ampora_api_types::incidents::IncidentCode;
use ampora_api_types::rollout_plans::{NewRollout, NewStage};
use ampora_api_types::rollouts::{Gate, START_ROLLOUT};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_test_kit::{Agent, Node, eventually, requests};

use crate::AMPORA;

const CONFIG: &str = "\
receivers: {otlp: {protocols: {http: {endpoint: 'localhost:${env:PORT}'}}}}
exporters: {debug: }
service: {pipelines: {traces: {receivers: [otlp], exporters: [debug]}}}
";

fn wait_for(node: &Node, agent: &Agent, reason: ConfigCondition) {
    node.until_agent(agent.uid, reason.as_str(), |agent| agent.config.reason == reason.into());
}

/// Assigns [`CONFIG`] to all agents by slow start.
fn start_slowly(node: &Node) {
    node.create_version("edge", CONFIG);
    let group = PutGroup { plan: Some(Some(PlanPreset::SlowStart.into())), ..requests::assigning_at_once("edge", "*") };
    node.call(&requests::put_group("edge", &group));
}

#[test]
fn a_bridge_is_offered_nothing_and_does_not_hold_up_a_rollout_to_collectors() {
    let node = AMPORA.start(&["rollout.confirm_timeout_seconds=600"]);
    let mut collector = Agent::connected("edge", node.opamp_addr);
    let mut bridge = Agent::new("edge");
    bridge.labels.push(("opentelemetry.io/opamp.bridge.mode".to_owned(), "operator".to_owned()));
    bridge.connect(node.opamp_addr);
    bridge.hello();
    wait_for(&node, &bridge, ConfigCondition::Unmanaged);
    start_slowly(&node);
    collector.wait_for_offers(1);
    collector.apply();
    node.until_group("edge", "the version has settled", |group| group.settled.is_some());
    wait_for(&node, &bridge, ConfigCondition::WrongKind);
    bridge.hello();
    bridge.listen();
    assert_eq!(bridge.offers, []);
}

#[test]
fn a_restarted_standalone_bridge_is_offered_only_files_that_it_lacks() {
    let node = AMPORA.start(&[]);
    node.assign("edge", CONFIG);
    for (files, offers) in [(CONFIG.to_owned(), 0), (CONFIG.replace("debug", "nop"), 1)] {
        let mut bridge = Agent::new("edge");
        bridge.labels.push(("opentelemetry.io/opamp.bridge.mode".to_owned(), "standalone".to_owned()));
        bridge.effective = Some(files);
        bridge.connect(node.opamp_addr);
        bridge.hello();
        if offers == 0 {
            wait_for(&node, &bridge, ConfigCondition::Current);
            bridge.send_heartbeat();
        }
        bridge.wait_for_offers(offers);
    }
}

#[test]
fn a_version_whose_pods_keep_saying_goodbye_is_stopped() {
    let node = AMPORA.start(&[]);
    node.assign("edge", CONFIG);
    let start_pod = || {
        let mut pod = Agent::connected("edge", node.opamp_addr);
        pod.wait_for_offers(1);
        pod.apply();
        pod
    };
    let mut pods: Vec<_> = (0..20).map(|_| start_pod()).collect();
    node.until_group("edge", "all pods have confirmed", |group| group.up_to_date == 20);
    let (_, hash) = node.create_version("edge", &CONFIG.replace("debug", "nop"));
    let stages = Some(vec![NewStage { soak_seconds: Some(600), ..requests::stage(20) }, requests::stage(100)]);
    let replaces = node.group("edge").rollout;
    let plan = NewRollout { stages, replaces, ..NewRollout::new("edge".to_owned(), requests::version("edge", None)) };
    let id = node.call(&START_ROLLOUT.call().body(&plan)).id;
    let rollout = eventually("the gate", || {
        for pod in &mut pods {
            pod.listen();
            if pod.offers.last().is_some_and(|offer| hex::encode(&offer.config_hash) == hash) {
                pod.apply();
                pod.leave();
                *pod = start_pod();
            }
        }
        let rollout = node.rollout(&id);
        if rollout.gate == Some(Gate::Disconnected) { Ok(rollout) } else { Err(format!("{rollout:?}")) }
    });
    assert!(rollout.reason.as_ref().unwrap().contains("An eviction"), "{rollout:#?}");
}

#[test]
fn an_agent_that_loses_the_pipelines_of_its_version_is_outdated() {
    let node = AMPORA.start(&[]);
    node.assign("edge", CONFIG);
    let mut agent = Agent::connected("edge", node.opamp_addr);
    agent.wait_for_offers(1);
    for (effective, reason, outdated) in [
        (CONFIG.replace("${env:PORT}", "4318"), ConfigCondition::Current, 0),
        (CONFIG.replace("debug", "nop"), ConfigCondition::Diverged, 1),
    ] {
        agent.effective = Some(effective);
        agent.apply();
        wait_for(&node, &agent, reason);
        let query = AgentListQuery { filter: Some("config_reason=outdated".to_owned()), ..AgentListQuery::default() };
        node.call_until(&requests::list_agents().query(&query), "the filter", |list| list.items.len() == outdated);
    }
    let summary = node.call_until(&SHOW_SUMMARY.call(), "the count and the incident", |summary| {
        summary.config_reasons.get("diverged") == Some(&1) && !summary.incidents.is_empty()
    });
    assert_eq!(summary.incidents[0].code, IncidentCode::Diverged);
}

#[test]
fn a_password_in_the_texts_of_an_agent_does_not_reach_the_audit() {
    const ERROR: &str = "cannot connect to postgres://otel:hunter2@db/otel";
    let node = AMPORA.start(&["rollout.block_after_failures=1"]);
    let mut agent = Agent::connected("edge", node.opamp_addr);
    start_slowly(&node);
    agent.wait_for_offers(1);
    agent.fail(ERROR);
    let audit = format!("{:?}", eventually("the blocked revision", || node.audit_of("group.block").pop()));
    assert!(audit.contains("cannot connect") && !audit.contains("hunter2"), "{audit}");
}
