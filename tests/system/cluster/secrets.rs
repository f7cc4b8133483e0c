//! Tests the secrets key on real nodes: how it reaches members, its rotation, and nodes that lack it.

use std::fs;
use std::path::Path;

use ampora_api_types::flow::{NewLogStream, SHOW_AGENT_LOGS, STREAM_AGENT_LOGS, Switch};
use ampora_api_types::groups::PutGroup;
use ampora_api_types::problem::Code;
use ampora_api_types::secrets::{LIST_SECRETS, PUT_SECRET, PutSecret, ROTATE_SECRETS_KEY, RotateKey, SHOW_SECRETS_KEY};
use ampora_api_types::summary::{SHOW_SUMMARY, WarningCode};
use ampora_proto::capabilities::agent::{REPORTS_OWN_LOGS, REPORTS_OWN_METRICS};
use ampora_test_kit::{Agent, Node, eventually, http_client, refusal, requests, runs_desired, send};

use crate::AMPORA;

const CONFIG: &str = "remark: ${ampora:secret.note}\n";

fn put(node: &Node, value: &str) {
    node.call(&PUT_SECRET.at(["note"]).body(&PutSecret { value: Some(value.to_owned()), ..PutSecret::default() }));
}

/// Waits until the last offer has this value, and applies it.
fn apply(agent: &mut Agent, value: &str) {
    let text = format!("remark: \"{value}\"\n");
    agent.wait_until("the value", |agent| {
        let files = agent.offers.last().and_then(|offer| offer.config.as_ref());
        files.is_some_and(|files| files.config_map.values().any(|file| file.body == text))
    });
    agent.effective = Some(text);
    agent.apply();
}

/// Waits until the summary, which trails the fleet, lists this problem of secrets and no other.
fn wait_for_warning(node: &Node, expected: Option<WarningCode>) {
    let codes = [WarningCode::SecretsKeyMissing, WarningCode::SecretsKeyNotExported, WarningCode::SecretsLost];
    let applied_index = node.call(&LIST_SECRETS.call()).applied_index;
    node.call_until(&SHOW_SUMMARY.call(), "the problem of secrets", |summary| {
        let listed = summary.warnings.iter().map(|warning| &warning.code);
        summary.applied_index >= applied_index && listed.filter(|code| codes.contains(code)).eq(&expected)
    });
}

fn write_keys(path: &Path, letters: &[&str]) {
    fs::write(path, letters.iter().map(|letter| format!("{}A=\n", letter.repeat(42))).collect::<String>()).unwrap();
}

#[test]
fn joining_nodes_get_the_key_and_a_rotation_outlives_the_node_that_made_it() {
    let mut cluster = AMPORA.cluster_of_one(&["opamp.auth=open"]);
    put(&cluster[1], "first value");
    cluster[1].assign_to("edge", "*", CONFIG);
    cluster.join_two();
    apply(&mut Agent::connected("early", cluster[2].opamp_addr), "first value");
    wait_for_warning(&cluster[1], Some(WarningCode::SecretsKeyNotExported));
    let old_key = cluster[1].run(&["secrets", "key", "export"]);
    wait_for_warning(&cluster[1], None);

    cluster.stop(3);
    cluster[1].run(&["secrets", "key", "rotate"]);
    wait_for_warning(&cluster[1], Some(WarningCode::SecretsKeyNotExported));
    assert_ne!(cluster[1].run(&["secrets", "key", "export"]), old_key);
    put(&cluster[2], "second value");
    cluster.kill(1);
    cluster.start_again(3);
    apply(&mut Agent::connected("late", cluster[3].opamp_addr), "second value");
}

#[test]
fn a_node_with_another_key_file_is_not_ready_until_it_is_mended() {
    let mut cluster = AMPORA.cluster_of_one(&["opamp.auth=open"]);
    put(&cluster[1], "first value");
    cluster[1].assign_to("edge", "*", CONFIG);
    let file = cluster.home_of(1).join("given.key");
    write_keys(&file, &["a"]);
    let join = cluster[1].join_setting(1);
    cluster.start(2, &[&join, &format!("secrets.key_file={}", file.display())]);
    let (status, report) = cluster[2].readiness();
    assert!(status == 503 && report.subsystems.opamp.reason.contains("lacks the secrets key"), "{report:?}");
    refusal(cluster[1].try_call(&ROTATE_SECRETS_KEY.call().body(&RotateKey::default())), Code::SecretsKeyMissing);

    let mut agent = Agent::connected("edge", cluster[2].opamp_addr);
    agent.report_unhealthy("cannot use first value");
    let shown = cluster[2].until(&agent.path(), "the error", |agent| agent.to_string().contains("withheld, because"));
    assert!(!shown.to_string().contains("first value") && agent.offers.is_empty());

    fs::write(&file, cluster[1].run(&["secrets", "key", "export"])).unwrap();
    apply(&mut agent, "first value");
    assert_eq!(cluster[2].readiness().0, 200);
}

#[test]
fn a_given_key_is_rotated_in_its_file() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("given.key");
    write_keys(&file, &["a"]);
    let mut node = AMPORA.start_in(home.path(), &[&format!("secrets.key_file={}", file.display())]);
    put(&node, "first value");
    node.assign_to("edge", "*", CONFIG);
    wait_for_warning(&node, None);
    assert!(!node.data_dir().join("secrets.key").try_exists().unwrap());
    assert!(node.try_run(&["secrets", "key", "export"]).failed(1).contains("never leaves the node"));
    assert!(node.try_run(&["secrets", "key", "rotate"]).failed(1).contains("first line"));
    write_keys(&file, &["b", "a"]);
    node.run(&["secrets", "key", "rotate"]);
    write_keys(&file, &["b"]);
    node.stop();
    node.start_again();
    apply(&mut Agent::connected("edge", node.opamp_addr), "first value");
}

#[test]
fn a_restore_needs_the_key_or_new_values() {
    let (node, homes) = (AMPORA.start(&[]), [(); 2].map(|()| tempfile::tempdir().unwrap()));
    put(&node, "first value");
    node.assign_to("edge", "*", CONFIG);
    let backup = node.home().join("fleet.backup");
    node.try_run(&["cluster", "backup", "save", backup.to_str().unwrap()]).succeeded();
    let [with_key, without_key] = homes.each_ref().map(|home| {
        let restore = ["cluster", "backup", "restore", backup.to_str().unwrap(), "--data-dir", "data"];
        let printed = AMPORA.run(home.path(), &restore).succeeded();
        assert!(printed.contains("set these secrets again: note"), "{printed}");
        AMPORA.start_in(home.path(), &[])
    });
    wait_for_warning(&with_key, Some(WarningCode::SecretsKeyMissing));
    let (status, report) = with_key.readiness();
    assert!(status == 200 && report.subsystems.opamp.reason.contains("lacks the secrets key"), "{report:?}");
    fs::write(with_key.data_dir().join("secrets.key"), node.run(&["secrets", "key", "export"])).unwrap();
    with_key.call_until(&SHOW_SECRETS_KEY.call(), "the node reads the key", |key| !key.missing);
    apply(&mut Agent::connected("edge", with_key.opamp_addr), "first value");

    without_key.run(&["secrets", "key", "rotate", "--discard-values"]);
    without_key.run(&["secrets", "key", "export"]);
    wait_for_warning(&without_key, Some(WarningCode::SecretsLost));
    let mut agent = Agent::connected("edge", without_key.opamp_addr);
    let file = without_key.home().join("value.txt");
    fs::write(&file, "second value\n").unwrap();
    without_key.run(&["secrets", "put", "note", "--file", file.to_str().unwrap()]);
    apply(&mut agent, "second value");
    assert_eq!(agent.offers.len(), 1);
    wait_for_warning(&without_key, None);
}

#[test]
fn a_value_is_removed_from_a_collectors_own_log_before_the_line_is_cut() {
    let node = AMPORA.start(&[]);
    put(&node, "first value");
    node.create_version("edge", CONFIG);
    let group = PutGroup { flow: Some(Switch::On), ..requests::assigning_at_once("edge", "*") };
    node.call(&requests::put_group("edge", &group));
    let mut agent = Agent::new("edge");
    agent.capabilities |= REPORTS_OWN_METRICS | REPORTS_OWN_LOGS;
    agent.connect(node.opamp_addr);
    agent.hello();
    apply(&mut agent, "first value");
    let uid = node.until_agent(agent.uid, "the confirmation", runs_desired).instance_uid.to_string();
    node.call(&STREAM_AGENT_LOGS.at([&uid]).body(&NewLogStream { seconds: 600 }));

    // The numbers are those of the fields from a text up to a request of OTLP.
    let line = format!("first value{}first value, and more", " .".repeat(1014));
    let request = [1, 5, 2, 2, 1].into_iter().fold(line.into_bytes(), |content, field| {
        let mut message = Vec::new();
        prost::encoding::bytes::encode(field, &content, &mut message);
        message
    });
    let credential = &agent.settings[0].own_metrics.as_ref().unwrap().headers.as_ref().unwrap().headers[0].value;
    let export = http_client().post(format!("http://{}/v1/logs", node.opamp_addr)).header("authorization", credential);
    send(export.header("content-type", "application/x-protobuf").body(request)).expect_success();
    let line = eventually("the line arrives", || node.call(&SHOW_AGENT_LOGS.at([&uid])).items.pop()).message;
    assert!(line.starts_with("${ampora:secret.note}") && !line.contains("first"), "{line}");
}
