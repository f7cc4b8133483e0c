//! Tests `ampora configs new`.

use ampora_api_types::flow::Switch;
use serde_json::json;

use super::{assert_contains, json, run_line, run_with_input};
use crate::AMPORA;

const KEY: &str = "Bearer swordfish-4711";
const OPTIONS: &str = "--source pod-logs --destination otlp --set endpoint=otlp.example:4317 --set key=@-";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn one_command_stores_the_key_the_file_of_the_dry_run_and_the_group() {
    let node = AMPORA.start(&[]);
    let line = format!("configs new pods {OPTIONS} --selector k8s.role=node");
    let without_node = tempfile::tempdir().unwrap();
    let file = AMPORA.run(without_node.path(), &words(&format!("{line} --dry-run"))).ok();
    assert_contains(&file, &["Authorization: \"${ampora:secret.pods-otlp}\"", "# Sources: pod-logs"]);

    let printed = run_with_input(&node, &words(&line), KEY).ok();
    assert_contains(&printed, &["secret pods-otlp created", "pods@1 created", "pods created: k8s.role=node"]);
    assert_eq!(run_line(&node, "configs show pods --raw").ok(), file);
    let secret = json(&node, "secrets show pods-otlp");
    assert_eq!((&secret["hosts"], &secret["used_by"][0]["group"]), (&json!(["otlp.example"]), &json!("pods")));
    assert_eq!(node.group("pods").flow, Switch::On);
}

#[test]
fn nothing_is_created_if_the_configuration_the_group_or_the_secret_exists() {
    let node = AMPORA.start(&[]);
    node.create_version("a", "receivers: {otlp: }");
    node.put_group("b");
    run_with_input(&node, &words("secrets put c-otlp"), "an earlier value").ok();
    let before = node.audit_seq();
    std::fs::write(node.home().join("key"), KEY).unwrap();
    for (name, existing) in [("a", "configuration a"), ("b", "group b"), ("c", "secret c-otlp")] {
        let line = format!("configs new {name} {} --selector env=x", OPTIONS.replace("@-", "@key"));
        assert_contains(&run_line(&node, &line).failed(1), &[&format!("the {existing} exists")]);
    }
    assert_eq!(node.audit_seq(), before);
}

#[test]
fn a_refused_group_names_what_exists_and_how_to_finish() {
    let node = AMPORA.start(&[]);
    // The name of a group is taken for all teams, although no other team sees the group.
    node.put_group("pods");
    run_line(&node, "admin teams put pay").ok();
    let token = json(&node, "admin tokens create pay --role operator --team pay")["token"].clone();
    let line = format!("configs new pods {OPTIONS} --selector env=x --token {}", token.as_str().unwrap());
    let error = run_with_input(&node, &words(&line), KEY).failed(1);
    assert_contains(&error, &["created so far: the secret pods-otlp, pods@1; finish with: ampora groups put pods"]);
    assert_eq!(json(&node, "configs list")["items"][0]["team"], "pay");
}

#[test]
fn a_group_that_a_policy_denies_leaves_nothing_in_the_way_of_the_corrected_command() {
    let node = AMPORA.start(&[]);
    for host in ["https://allowed.example", "allowed.example:443", "Allowed.example", "allowed.*"] {
        let error = run_line(&node, &format!("admin policies install allowed-destinations --allow {host}")).failed(2);
        assert!(error.contains("matches no host"), "{error}");
    }
    run_line(&node, "admin policies install allowed-destinations --allow allowed.example").ok();
    let line = format!("configs new pods {OPTIONS} --selector env=x");
    let error = run_with_input(&node, &words(&line), KEY).failed(1);
    assert!(error.contains("policy_denied") && !error.contains("created so far"), "{error}");
    run_with_input(&node, &words(&line.replace("otlp.example", "allowed.example")), KEY).ok();
}

#[test]
fn no_key_is_stored_unless_all_are_valid_and_the_hint_creates_a_group() {
    let node = AMPORA.start(&[]);
    std::fs::write(node.home().join("key"), "short").unwrap();
    let line = "configs new a --source otlp --destination otlp,otlp-http --set otlp.endpoint=a.example:1 \
                --set otlp-http.endpoint=https://a.example --set otlp.key=@- --set otlp-http.key=@key";
    assert_contains(&run_with_input(&node, &words(line), KEY).failed(1), &["a value must have"]);
    std::fs::write(node.home().join("key"), KEY).unwrap();
    let printed = run_with_input(&node, &words(line), KEY).ok();
    assert_contains(&printed, &["ampora groups put a --selector 'KEY=VALUE' --config a"]);
}

#[test]
fn a_group_that_waits_for_approval_needs_no_further_command() {
    let node = AMPORA.start(&[]);
    run_line(&node, "groups put prod --selector env=prod --approval always").ok();
    let token = json(&node, "admin tokens create mara --role operator --owner mara")["token"].clone();
    let line = format!("configs new pods {OPTIONS} --selector env=prod --token {}", token.as_str().unwrap());
    let error = run_with_input(&node, &words(&line), KEY).failed(3);
    assert_contains(&error, &["created so far: the secret pods-otlp, pods@1\n", "waits for approval"]);
}
