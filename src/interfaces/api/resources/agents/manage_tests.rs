//! Tests of setting server labels and forgetting agents.

use ampora_fleet::proposal::Step;
use ampora_fleet::records::ReleaseReason;
use ampora_ids::InstanceUid;
use ampora_time::{BootTime, FleetTime};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Now;
use crate::testing::{TestApp, TestResponse, WALL_TIME};

async fn put_labels(app: &TestApp, uid: InstanceUid, query: &str, labels: &Value) -> TestResponse {
    let path = format!("/agents/{uid}/labels{query}");
    app.write(Method::PUT, &path).json(labels).send().await
}

async fn forget(app: &TestApp, uid: InstanceUid, idempotency_key: &str) -> TestResponse {
    app.write(Method::DELETE, &format!("/agents/{uid}")).header("idempotency-key", idempotency_key).send().await
}

/// Creates a group for `env=prod` with a configuration.
async fn create_prod_group(app: &TestApp) {
    app.upload_version("edge", "a: 1\n").await;
    let body = json!({"selector": "env=prod", "configuration": {"name": "edge"}, "plan": "all-at-once"});
    let put = app.write(Method::PUT, "/groups/prod").json(&body);
    put.send().await.ok(201);
}

#[tokio::test]
async fn server_labels_are_replaced_and_override_reported_labels() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("env", "dev"), ("zone", "a")]);
    create_prod_group(&app).await;
    let labels = json!({"env": "prod", "team": "core"});
    let agent = put_labels(&app, uid, "", &labels).await.ok(200);
    assert_eq!(agent["server_labels"], labels);
    assert_eq!(agent["reported_labels"]["env"], "dev", "reported labels are unchanged");
    assert_eq!(agent["labels"], json!({"env": "prod", "team": "core", "zone": "a"}));
    assert_eq!((&agent["group"], &agent["config"]["desired"]["name"]), (&json!("prod"), &json!("edge")));
    let count_matching = |selector: &'static str| {
        let app = &app;
        async move {
            let list = app.get(&format!("/agents?selector={selector}")).await.ok(200);
            list["items"].as_array().unwrap().len()
        }
    };
    assert_eq!(count_matching("env=prod").await, 1);
    assert_eq!(count_matching("env=dev").await, 0);
    assert_eq!(count_matching("reported.env=dev").await, 1);
    assert_eq!(count_matching("server.team=core").await, 1);
    let agent = put_labels(&app, uid, "", &json!({"team": "edge"})).await.ok(200);
    assert_eq!(agent["server_labels"], json!({"team": "edge"}), "a PUT should replace all server labels");
    assert_eq!(agent["group"], Value::Null);
    let path = format!("/agents/{uid}/labels");
    let agent = app.write(Method::DELETE, &path).send().await.ok(200);
    assert_eq!(agent["server_labels"], json!({}));
    let unknown = InstanceUid::from_u128(9);
    put_labels(&app, unknown, "", &labels).await.problem(404, "agent_not_found");
    app.request(Method::PUT, &format!("/api/v1{path}"))
        .role("viewer")
        .json(&labels)
        .send()
        .await
        .problem(403, "forbidden");
}

#[tokio::test]
async fn invalid_labels_are_rejected_with_a_pointer() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let (long_key, long_value) = ("k".repeat(65), "v".repeat(129));
    let invalid_labels = [
        ("", "v"),
        ("-a", "v"),
        ("a b", "v"),
        ("ä", "v"),
        ("a=b", "v"),
        (&long_key, "v"),
        ("name", "v"),
        ("agent_type", "v"),
        ("server.a", "v"),
        ("reported.a", "v"),
        ("a", "x\ny"),
        ("a", &long_value),
    ];
    for (key, value) in invalid_labels {
        let problem = put_labels(&app, uid, "", &json!({key: value})).await;
        let problem = problem.problem(422, "validation_failed");
        assert_eq!(problem["errors"][0]["pointer"], format!("/{key}"));
    }
    let problem = put_labels(&app, uid, "", &json!({"a/b": "\u{7}"})).await;
    assert_eq!(problem.problem(422, "validation_failed")["errors"][0]["pointer"], "/a~1b");
    let many: serde_json::Map<_, _> = (0..33).map(|n| (format!("k{n}"), json!(""))).collect();
    put_labels(&app, uid, "", &Value::Object(many)).await.problem(422, "validation_failed");
    let too_large: serde_json::Map<_, _> = (0..5).map(|n| (format!("k{n}"), json!("v".repeat(101)))).collect();
    put_labels(&app, uid, "", &Value::Object(too_large)).await.problem(422, "validation_failed");
    for malformed in [json!({"a": 1}), json!({"a": null}), json!([["a", "b"]]), json!("a")] {
        put_labels(&app, uid, "", &malformed).await.problem(422, "validation_failed");
    }
    let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
    assert_eq!(agent["server_labels"], json!({}), "no label was applied");
    let valid = json!({"a.b/c_d-e": "", "0": "grün"});
    assert_eq!(put_labels(&app, uid, "", &valid).await.ok(200)["server_labels"], valid);
}

#[tokio::test]
async fn token_labels_are_preserved_and_listed_separately() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("env", "dev")]);
    let token_labels_json = json!({"env": "prod"});
    app.enroll(uid, &[("env", "prod")]);
    for query in ["", "?dry_run=true"] {
        let refused = put_labels(&app, uid, query, &json!({"env": "dev", "team": "core"})).await;
        let refused = refused.problem(422, "validation_failed");
        assert_eq!(refused["errors"][0]["pointer"], "/env");
    }
    for (requested, expected) in [
        (json!({"team": "core"}), json!({"env": "prod", "team": "core"})),
        (json!({"env": "prod"}), token_labels_json.clone()),
        (json!({}), token_labels_json.clone()),
    ] {
        let agent = put_labels(&app, uid, "", &requested).await.ok(200);
        assert_eq!((&agent["server_labels"], &agent["token_labels"]), (&expected, &token_labels_json));
    }
}

#[tokio::test]
async fn only_a_token_or_rule_sets_the_retention_of_an_agent() {
    let app = TestApp::new();
    let (uid, labels) = (app.add_agent(1, &[]), json!({"ampora.forget_after_seconds": "60", "team": "core"}));
    put_labels(&app, uid, "", &labels).await.problem(422, "validation_failed");
    app.enroll(uid, &[("ampora.forget_after_seconds", "60")]);
    assert_eq!(put_labels(&app, uid, "", &labels).await.ok(200)["server_labels"], labels);
}

#[tokio::test]
async fn dry_run_reports_whether_the_agent_would_change() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("env", "dev")]);
    create_prod_group(&app).await;
    let prod = json!({"env": "prod"});
    let dry_run = put_labels(&app, uid, "?dry_run=true", &prod).await.ok(200);
    assert_eq!((&dry_run["dry_run"], &dry_run["group"]), (&json!(true), &json!("prod")));
    assert_eq!([&dry_run["effect"]["changed"], &dry_run["effect"]["offline"]], [1, 0]);
    put_labels(&app, uid, "?max_affected=0", &prod).await.problem(409, "too_many_affected");
    let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
    assert_eq!(agent["server_labels"], json!({}), "nothing was proposed");
    let dry_run = put_labels(&app, uid, "?dry_run=true&max_affected=0", &json!({"team": "core"})).await;
    assert_eq!(dry_run.ok(200)["effect"]["changed"], 0);
    put_labels(&app, uid, "?max_affected=1", &prod).await.ok(200);
    put_labels(&app, uid, "?max_affected=0", &prod).await.ok(200);
    put_labels(&app, uid, "?max_affected=-1", &prod).await.problem(400, "invalid_parameter");
    put_labels(&app, uid, "?dryrun=true", &prod).await.problem(400, "invalid_parameter");
}

#[tokio::test]
async fn an_agent_is_forgotten_only_when_it_is_disconnected() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    forget(&app, uid, "a").await.problem(409, "agent_connected");
    let restart = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    let restart = app.write(Method::POST, "/dispatches").json(&restart).send().await.ok(202);
    app.release(uid, ReleaseReason::Drained);
    let stale = forget(&app, uid, "b").await;
    let stale = stale.problem(409, "agent_connected");
    assert!(stale["detail"].as_str().unwrap().contains("stale"));
    app.set_now(Now {
        boot_time: BootTime::from_ms(1_000),
        wall_time: WALL_TIME,
        fleet_time: FleetTime::from_ms(100_000),
    });
    let forgotten = forget(&app, uid, "c").await;
    assert_eq!((forgotten.status.as_u16(), forgotten.body.len()), (204, 0));
    app.get(&format!("/agents/{uid}")).await.problem(404, "agent_not_found");
    let path = format!("/dispatches/{}", restart["id"].as_str().unwrap());
    let dispatch = app.get(&path).await.ok(200);
    assert_eq!(dispatch["state"], "done");
    assert_eq!(dispatch["deliveries"][0]["error"], "agent_forgotten");
    forget(&app, uid, "d").await.problem(404, "agent_not_found");
    app.add_agent(1, &[]);
    let replay = forget(&app, uid, "c").await;
    assert_eq!(replay.status, 204, "a replay returns the original response");
    app.get(&format!("/agents/{uid}")).await.ok(200);
}

#[tokio::test]
async fn an_agent_that_has_gone_during_a_rollout_is_forgotten_only_after_it() {
    let app = TestApp::new();
    let [_, earlier, evicted] = [1, 2, 3].map(|number| app.add_agent(number, &[("env", "prod")]));
    app.release(earlier, ReleaseReason::Goodbye);
    app.advance_fleet_time(1_000);
    create_prod_group(&app).await;
    app.release(evicted, ReleaseReason::Goodbye);
    assert_eq!(forget(&app, earlier, "a").await.status, 204);
    forget(&app, evicted, "b").await.problem(409, "rollout_open");
    app.take_step("prod", Step::End);
    assert_eq!(forget(&app, evicted, "c").await.status, 204);
}

#[tokio::test]
async fn silent_agent_can_be_forgotten_while_its_socket_is_open() {
    let app = TestApp::with(Default::default());
    let uid = app.add_agent(1, &[]);
    app.report_silence(uid, false);
    forget(&app, uid, "a").await.problem(409, "agent_connected");
    app.report_silence(uid, true);
    assert_eq!(forget(&app, uid, "b").await.status, 204);
}

#[tokio::test]
async fn an_agent_with_very_many_deliveries_is_forgotten_in_one_call() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    // One log entry ends about 250 deliveries, so 600 of them need several entries.
    for number in 0..600 {
        let restart = json!({"action": {"restart": {}}, "target": {"agent": uid}});
        let response = app.write(Method::POST, "/dispatches").json(&restart).send().await;
        assert_eq!(response.status, 202, "{number}");
    }
    app.release(uid, ReleaseReason::Lost);
    assert_eq!(forget(&app, uid, "a").await.status, 204);
    assert_eq!(forget(&app, uid, "a").await.status, 204, "a repeated request should get the original response");
    let list = app.get("/dispatches?limit=1000").await.ok(200);
    let items = list["items"].as_array().unwrap();
    assert!(items.iter().all(|item| item["counts"]["failed"] == 1), "all deliveries have failed");
}

#[tokio::test]
async fn changes_to_agents_are_audited() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    put_labels(&app, uid, "", &json!({"team": "core"})).await.ok(200);
    put_labels(&app, uid, "?dry_run=true", &json!({})).await.ok(200);
    app.release(uid, ReleaseReason::Lost);
    assert_eq!(forget(&app, uid, "a").await.status, 204);
    let path = "/api/v1/audit";
    let audit = app.request(Method::GET, path).role("admin").send().await.ok(200);
    let records = audit["items"].as_array().unwrap();
    let actions: Vec<_> =
        records.iter().map(|record| (record["action"].as_str().unwrap(), record["actor"].as_str().unwrap())).collect();
    assert_eq!(actions, [("agent.forget", "operator"), ("agent.label", "operator")]);
    assert!(records.iter().all(|record| record["target"] == uid.to_string()));
}

#[tokio::test]
async fn an_agent_that_has_left_is_neither_unhealthy_nor_lost_nor_part_of_a_preview() {
    let app = TestApp::new();
    let [_, left, lost] = [1, 2, 3].map(|number| app.add_agent(number, &[("env", "prod")]));
    for (uid, reason) in [(left, ReleaseReason::Goodbye), (lost, ReleaseReason::Lost)] {
        app.report_health(uid, "Supervisor is shutdown");
        app.release(uid, reason);
    }
    let agent = app.get(&format!("/agents/{left}")).await.ok(200);
    assert_eq!(json!([agent["state"], agent["left"], agent["error_filter"]]), json!(["disconnected", true, null]));
    assert!(app.get("/agents?fields=row&filter=state=left").await.ok(200)["items"][0]["health"].is_null());
    for (filter, expected) in [("state=left", &[2][..]), ("state=disconnected", &[2, 3]), ("error", &[3])] {
        assert_eq!(app.filter_agents(filter).await, expected, "{filter}");
    }
    let totals = &app.get("/summary").await.ok(200)["agents"];
    assert_eq!(json!([totals["total"], totals["disconnected"], totals["left"]]), json!([3, 1, 1]));
    app.upload_version("edge", "a: 1\n").await;
    let body = json!({"selector": "env=prod", "configuration": {"name": "edge"}});
    let preview = app.dry_run_of_group("prod", "viewer", &body).await.ok(200);
    assert_eq!(json!([preview["agents"], preview["disconnected"], preview["effect"]["offline"]]), json!([2, 1, 1]));
    let group = app.set_group("prod", json!({"selector": "env=prod"})).await;
    assert_eq!(json!([group["agents"], group["disconnected"]]), json!([2, 1]));
}
