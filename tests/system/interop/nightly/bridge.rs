//! Tests the real bridge of the Kubernetes operator against a real API server.

use std::fs;
use std::path::Path;
use std::process::Command;

use ampora_api_types::agents::{ConfigCondition, ConfigStatus};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::configurations::{CREATE_VERSION, NewFile, NewVersion};
use ampora_api_types::groups::{DELETE_GROUP, PutGroup};
use ampora_test_kit::{Agent, Kubernetes, Output, Process, TIMEOUT, eventually, requests, source};
use serde_json::json;

use crate::interop::testbed::{Testbed, pipeline};

const BRIDGES: &str = "opentelemetry.io/opamp.bridge.mode=operator";
const COLLECTORS: &str = "/apis/opentelemetry.io/v1beta1/namespaces/default/opentelemetrycollectors";

/// Returns a managed collector. It sets `upgradeStrategy`, because no operator is there to fill in the default.
fn resource(name: &str) -> String {
    format!(
        "apiVersion: opentelemetry.io/v1beta1
kind: OpenTelemetryCollector
metadata: {{name: {name}, labels: {{opentelemetry.io/opamp-managed: 'true'}}}}
spec:
  upgradeStrategy: none
  config:
    receivers: {{nop: {{}}}}
    exporters: {{nop: {{}}}}
    service: {{pipelines: {{logs: {{receivers: [nop], exporters: [nop]}}}}}}
"
    )
}

/// Starts a cluster with the managed collector `by-hand`, and a bridge for it.
fn start(testbed: &Testbed) -> (Kubernetes, Process) {
    let home = Output::of(&mut Command::new(source("tests/interop/bridge/install.sh"))).succeeded();
    let home = Path::new(home.trim());
    let cluster = Kubernetes::start();
    let definition = fs::read_to_string(home.join("collectors.yaml")).unwrap();
    cluster.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition).expect_success();
    eventually("the definition is served", || cluster.get(COLLECTORS).is_success());
    cluster.create(COLLECTORS, &resource("by-hand")).expect_success();

    let dir = testbed.client_dir("bridge");
    let config = json!({
        "endpoint": format!("ws://{}/v1/opamp", testbed.opamp),
        "listenAddr": "127.0.0.1:0",
        "healthListenAddr": "127.0.0.1:0",
        "kubeConfigFilePath": cluster.kubeconfig(),
        "capabilities": {"AcceptsRemoteConfig": true, "ReportsRemoteConfig": true, "ReportsEffectiveConfig": true},
    });
    fs::write(dir.join("bridge.yaml"), config.to_string()).unwrap();
    let program = home.join("bridge");
    let launch = || Process::with_children(&dir, "bridge", &[program.to_str().unwrap(), "--config-file=bridge.yaml"]);
    let mut bridge = launch();
    // The bridge exits until the API server's discovery lists the new kind. Kubernetes would restart its pod.
    eventually("the bridge has connected", || {
        if bridge.exit_status().is_some() {
            bridge = launch();
        }
        testbed.node.agents().pop().ok_or_else(|| bridge.log())
    });
    (cluster, bridge)
}

/// Returns the names of the collectors, each with the UID that changes if it is deleted and created again.
fn collectors(cluster: &Kubernetes) -> Vec<(String, String)> {
    let list = cluster.get(COLLECTORS).expect_success();
    let field = |item: &serde_json::Value, name: &str| item["metadata"][name].as_str().unwrap().to_owned();
    list["items"].as_array().unwrap().iter().map(|item| (field(item, "name"), field(item, "uid"))).collect()
}

/// Creates the next version of `k8s`, with these collectors.
fn create_version(testbed: &Testbed, names: &[&str]) {
    let file = |name: &&str| NewFile {
        name: format!("default/{name}"),
        content_type: None,
        body: Some(resource(name)),
        body_base64: None,
    };
    let version = NewVersion { files: names.iter().map(file).collect(), ..NewVersion::default() };
    let created = testbed.node.call(&CREATE_VERSION.at(["k8s"]).body(&version));
    assert!(created.findings.is_empty(), "{:?}", created.findings);
}

#[test]
fn the_bridge_deletes_only_collectors_that_a_version_for_bridges_leaves_out() {
    let testbed = Testbed::new(&[]);
    let node = &testbed.node;
    node.assign_to("linux", "os.family=linux", &pipeline("first"));
    let (cluster, _bridge) = start(&testbed);
    let uid = testbed.wait_for_only_agent(TIMEOUT).instance_uid;
    let wait_for =
        |reason: ConfigCondition| node.until_agent(uid, reason.as_str(), |agent| agent.config.reason == reason.into());
    let by_hand = collectors(&cluster);
    assert_eq!(by_hand.len(), 1);

    // An ordinary member gets the versions from before and after the bridge connected.
    let mut collector = Agent::new("collector");
    collector.labels.push(("os.family".to_owned(), "linux".to_owned()));
    collector.connect(node.opamp_addr);
    collector.hello();
    collector.wait_for_offers(1);
    collector.wait_for_offer_of(&node.assign_to("linux", "os.family=linux", &pipeline("second")));
    let config = wait_for(ConfigCondition::WrongKind).config;
    assert_eq!((config.reported_status, config.outdated), (ConfigStatus::Unset.into(), false));

    let assign = || {
        let group = PutGroup { priority: Some(1), ..requests::assigning_at_once("k8s", BRIDGES) };
        node.call(&requests::put_group("bridges", &group));
        wait_for(ConfigCondition::Current);
    };
    create_version(&testbed, &["by-hand", "gateway"]);
    assign();
    let both = collectors(&cluster);
    assert_eq!((both.len(), &both[0]), (2, &by_hand[0]));

    node.call(&requests::put_group("bridges", &PutGroup { configuration: Some(None), ..PutGroup::default() }));
    wait_for(ConfigCondition::Unmanaged);
    node.call(&DELETE_GROUP.at(["bridges"]));
    wait_for(ConfigCondition::WrongKind);

    // The bridge handles offers in order, so `gateway` keeps its UID only if no earlier offer has deleted it.
    create_version(&testbed, &["gateway"]);
    let group = PutGroup { priority: Some(1), ..requests::assigning_at_once("k8s", BRIDGES) };
    let query = ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() };
    let dry_run = requests::put_group("bridges", &group).query(&query);
    eventually("the deleted collector", || {
        node.call(&dry_run).effect.unwrap().deleted_collectors == ["default/by-hand".into()]
    });
    assign();
    assert_eq!(collectors(&cluster), both[1..]);
    collector.listen();
    assert_eq!(collector.offers.len(), 2);
}
