//! Tests that a group gives each member only versions of a kind that it can run.

use ampora_ids::{BodyHash, InstanceUid};

use super::*;

const COLLECTOR: &str = "receivers: {nop: }\nexporters: {nop: }\n\
                         service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}\n";
const MANAGED: &str = "kind: OpenTelemetryCollector\nmetadata: {labels: {opentelemetry.io/opamp-managed: 'true'}}\n";

/// Adds a collector, a bridge and an SDK, and the configurations `edge`, `k8s`, `unnamed` and `empty`.
async fn mixed_fleet() -> (TestApp, [InstanceUid; 3]) {
    let app = TestApp::new();
    let collector = app.add_agent(1, &[]);
    let bridge = app.add_agent(2, &[("opentelemetry.io/opamp.bridge.mode", "operator")]);
    let sdk = app.add_agent(3, &[("telemetry.sdk.language", "nodejs")]);
    app.upload_version("edge", COLLECTOR).await;
    app.upload_version("unnamed", MANAGED).await;
    for (name, files) in [("k8s", json!([{"name": "prod/kept", "body": MANAGED}])), ("empty", json!([]))] {
        let request = app.write(Method::POST, &format!("/configurations/{name}/versions"));
        request.json(&json!({"files": files, "allow_empty": true})).send().await.ok(201);
    }
    (app, [collector, bridge, sdk])
}

fn assignment(name: &str, plan: &str) -> Value {
    json!({"selector": "*", "configuration": {"name": name}, "plan": plan})
}

#[tokio::test]
async fn members_of_another_kind_get_nothing_and_are_not_counted() {
    for plan in ["all-at-once", "slow-start"] {
        for (name, expected) in [
            ("edge", [true, false, false]),
            ("k8s", [false, true, false]),
            ("empty", [true, false, true]),
            ("unnamed", [false; 3]),
        ] {
            let (app, agents) = mixed_fleet().await;
            let able = expected.iter().filter(|is_able| **is_able).count();
            let preview = app.dry_run_of_group("g", "viewer", &assignment(name, plan)).await.ok(200);
            assert_eq!(preview["effect"]["changed"], able, "{name}: {preview}");
            let group = put_group(&app, "g", assignment(name, plan)).await.ok(201);
            assert_eq!((&group["agents"], &group["outdated"]), (&json!(3), &json!(able)), "{name}");
            assert!(group["warnings"][0].as_str().unwrap().contains("offered to"), "{group}");
            for (uid, is_able) in agents.into_iter().zip(expected) {
                let config = &app.get(&format!("/agents/{uid}")).await.ok(200)["config"];
                let found =
                    (config["reason"] != "wrong_kind", config["desired"].is_object(), config["outdated"] == true);
                assert_eq!(found, (is_able, is_able, is_able), "{name}, {plan}: {config}");
            }
        }
    }
}

#[tokio::test]
async fn a_bridge_gets_nothing_when_its_group_returns_to_a_version_for_collectors() {
    let (app, [collector, bridge, _]) = mixed_fleet().await;
    let desired = async |uid| app.get(&format!("/agents/{uid}")).await.ok(200)["config"]["desired"]["name"].clone();
    put_group(&app, "g", assignment("edge", "all-at-once")).await.ok(201);
    put_group(&app, "g", assignment("k8s", "slow-start")).await.ok(200);
    app.plan_rollouts();
    assert_eq!((desired(collector).await, desired(bridge).await), (json!("edge"), json!("k8s")));
    app.write(Method::POST, "/groups/g/rollback").send().await.ok(200);
    assert_eq!((desired(collector).await, desired(bridge).await), (json!("edge"), json!(null)));
}

#[tokio::test]
async fn a_stage_needs_a_member_that_can_run_the_version() {
    let (app, _) = mixed_fleet().await;
    put_group(&app, "g", json!({"selector": "*"})).await.ok(201);
    for (name, code) in [("edge", Some("stage_empty")), ("k8s", None)] {
        let stages = json!([{"selector": "opentelemetry.io/opamp.bridge.mode"}, {"percent": 100}]);
        let body = json!({"group": "g", "configuration": {"name": name}, "stages": stages});
        let response = app.write(Method::POST, "/rollouts").json(&body).send().await;
        assert_eq!(response.json()["code"].as_str(), code, "{}", response.json());
    }
}

#[tokio::test]
async fn a_bridge_that_restarts_during_a_rollout_is_not_set_back() {
    let (app, _) = mixed_fleet().await;
    let desired = async |uid| app.get(&format!("/agents/{uid}")).await.ok(200)["config"]["desired"]["version"].clone();
    let mode = ("opentelemetry.io/opamp.bridge.mode", "operator");
    app.add_agent(4, &[mode, ("ring", "canary")]);
    let first = put_group(&app, "g", assignment("k8s", "all-at-once")).await.ok(201);
    let files = json!([{"name": "prod/kept", "body": MANAGED}, {"name": "prod/new", "body": MANAGED}]);
    app.write(Method::POST, "/configurations/k8s/versions").json(&json!({"files": files})).send().await.ok(201);
    let stages = json!([{"selector": "ring=canary"}, {"percent": 100}]);
    let body = json!({"group": "g", "configuration": {"name": "k8s"}, "stages": stages, "replaces": first["rollout"]});
    app.write(Method::POST, "/rollouts").json(&body).send().await.ok(201);

    let restarted = app.add_agent(5, &[mode]);
    let effective = app.store_files(&[("prod/kept", MANAGED), ("prod/new", MANAGED)]);
    app.report(restarted, AgentUpdate { effective: Some(effective), ..AgentUpdate::default() });
    assert_eq!(desired(restarted).await, json!(null));
    app.write(Method::POST, "/groups/g/rollback").send().await.ok(200);
    assert_eq!(desired(restarted).await, 1);
}

#[tokio::test]
async fn a_preview_names_the_collectors_that_a_bridge_would_delete() {
    let (app, [_, bridge, _]) = mixed_fleet().await;
    let reported = MANAGED.replace("managed", "reporting");
    let effective = app.store_files(&[("prod/kept", MANAGED), ("prod/lost", MANAGED), ("prod/reported", &reported)]);
    app.report(bridge, AgentUpdate { effective: Some(effective), ..AgentUpdate::default() });
    let preview = app.dry_run_of_group("g", "viewer", &assignment("k8s", "slow-start")).await.ok(200);
    assert_eq!(preview["effect"]["deleted_collectors"], json!(["prod/lost"]));
}

#[tokio::test]
async fn the_collectors_of_a_bridge_are_taken_from_its_revision_if_its_report_cannot_be_read() {
    let (app, [_, bridge, _]) = mixed_fleet().await;
    let group = put_group(&app, "g", assignment("k8s", "all-at-once")).await.ok(201);
    app.report_config(bridge, group["configuration"]["hash"].as_str().unwrap(), ConfigStatus::Applied, "");
    app.report(bridge, AgentUpdate { effective: Some(BodyHash([7; 32])), ..AgentUpdate::default() });
    let files = json!({"files": [{"name": "prod/new", "body": MANAGED}]});
    app.write(Method::POST, "/configurations/k8s/versions").json(&files).send().await.ok(201);
    let effect = &put_group(&app, "g", assignment("k8s", "all-at-once")).await.ok(200)["effect"];
    assert_eq!(effect["deleted_collectors"], json!(["prod/kept"]));
    assert!(effect["notes"].to_string().contains("may delete some that are not listed"), "{effect}");
}

#[tokio::test]
async fn a_preview_warns_of_a_secret_that_a_bridge_would_store_in_clear() {
    let app = TestApp::new();
    app.write(Method::PUT, "/secrets/key").json(&json!({"value": "a long value"})).send().await.ok(201);
    app.upload_version("edge", &COLLECTOR.replace("{nop: }", "{nop: {key: '${ampora:secret.key}'}}")).await;
    let warns = async || {
        let preview = app.dry_run_of_group("g", "viewer", &assignment("edge", "slow-start")).await.ok(200);
        preview["effect"]["notes"].to_string().contains("the secret key to a ConfigMap in clear")
    };
    app.add_agent(1, &[]);
    assert!(!warns().await);
    app.add_agent(2, &[("opentelemetry.io/opamp.bridge.mode", "standalone")]);
    assert!(warns().await);
}
