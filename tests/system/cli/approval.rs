//! Tests approval with two people at the command line.

use std::fs;
use std::process::Stdio;

use ampora_test_kit::{Output, eventually};

use super::{assert_contains, command_for, json, run_line};
use crate::AMPORA;

fn config(host: &str) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{grpc: {{}}}}}}}}\nexporters: {{otlp: {{endpoint: '{host}:443'}}}}\n\
         service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [otlp]}}}}}}\n"
    )
}

#[test]
fn apply_prints_the_link_of_its_request_and_can_wait_for_the_decision() {
    let node = AMPORA.start(&[]);
    let [mara, jonas] = ["mara", "jonas"].map(|name| {
        let token = json(&node, &format!("admin tokens create {name} --role operator --owner {name}"));
        format!("--token {}", token["token"].as_str().unwrap())
    });
    node.assign_to("prod", "*", &config("a.example"));
    run_line(&node, "groups put prod --approval destinations").ok();
    let directory = node.home().join("fleet");
    run_line(&node, &format!("export {}", directory.display())).ok();
    assert_contains(&fs::read_to_string(directory.join("groups/prod.yaml")).unwrap(), &["approval: destinations"]);
    let apply = format!("apply -f {} {mara}", directory.display());
    assert_contains(&run_line(&node, &apply).ok(), &["nothing to change"]);
    let open = || json(&node, "rollouts list --requests")["items"][0]["id"].as_str().map(str::to_owned);

    fs::write(directory.join("configurations/prod.yaml"), config("b.example")).unwrap();
    assert_contains(&run_line(&node, &format!("{apply} --dry-run")).ok(), &["needs approval: prod may send data"]);
    let held = run_line(&node, &apply).failed(3);
    let id = open().unwrap();
    assert_contains(&held, &[&format!("/rollouts/requests/{id}")]);
    assert_contains(&run_line(&node, &format!("rollouts review {id}")).ok(), &["send logs to b.example:443"]);
    assert_contains(&run_line(&node, &format!("rollouts approve {id} {mara}")).failed(1), &["own_change"]);
    run_line(&node, &format!("rollouts reject {id} --comment no {jonas}")).ok();
    assert_contains(&run_line(&node, &format!("{apply} --wait")).failed(1), &["is rejected by jonas: no"]);

    fs::write(directory.join("configurations/prod.yaml"), config("c.example")).unwrap();
    let words: Vec<_> = apply.split_whitespace().chain(["--wait"]).collect();
    let waiting = command_for(&node, &words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    eventually("the second request", || open().is_some());
    run_line(&node, &format!("rollouts approve {} {jonas}", open().unwrap())).ok();
    let waited = Output::from(waiting.wait_with_output().unwrap());
    assert_contains(&waited.err, &["waiting for approval: http"]);
    assert_contains(&waited.succeeded(), &["is approved by jonas"]);
    assert_contains(&run_line(&node, &apply).ok(), &["nothing to change"]);
}
