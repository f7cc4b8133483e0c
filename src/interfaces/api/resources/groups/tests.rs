//! Tests of the group endpoints.

use ampora_fleet::records::{AgentUpdate, ConfigStatus};
use http::Method;
use serde_json::{Value, json};

use crate::http::settings::Settings;
use crate::testing::{TestApp, TestResponse};

mod blocked_parts;
mod changes;
mod components;
mod content;
mod kinds;
mod merging;
mod parts;
mod plans;
mod revisions;
mod settings;
mod temporary_parts;
mod untried_parts;
mod variables;

async fn put_group(app: &TestApp, name: &str, body: Value) -> TestResponse {
    app.write(Method::PUT, &format!("/groups/{name}")).json(&body).send().await
}

#[tokio::test]
async fn group_has_all_fields_and_current_counts() {
    let app = TestApp::new();
    let agents: Vec<_> = (1..=4).map(|number| app.add_agent(number, &[("env", "prod")])).collect();
    app.add_agent(9, &[("env", "dev")]);
    let version = app.upload_version("edge", "a: 1\n").await;
    let hash = version["hash"].as_str().unwrap();
    let response = put_group(&app, "prod", json!({"selector": "env=prod", "priority": 10, "plan": "all-at-once", "configuration": {"name": "edge", "version": 1}})).await;
    assert_eq!(response.ok(201)["outdated"], 4);
    app.report_config(agents[0], hash, ConfigStatus::Applied, "");
    app.report_config(agents[1], hash, ConfigStatus::Failed, "bad");
    app.report_config(agents[2], hash, ConfigStatus::Applying, "");
    app.plan_rollouts();
    let response = app.get("/groups/prod").await;
    let group = response.ok(200);
    let reference =
        json!({"name": "edge", "version": 1, "hash": hash, "revision_number": 1, "revision_summary": "edge@1"});
    let rollouts = app.get("/rollouts").await.ok(200);
    assert!(rollouts["items"][0]["id"].is_string(), "{rollouts}");
    let expected = json!({
        "name": "prod",
        "selector": "env=prod",
        "priority": 10,
        "configuration": reference,
        "parts": [],
        "plan": "all-at-once",
        "latest_rollout": rollouts["items"][0]["id"],
        "resource_version": group["resource_version"],
        "settled": reference,
        "next": null,
        "previous": null,
        "slow_start": null,
        "agents": 4,
        "outdated": 3,
        "disconnected": 0,
        "up_to_date": 1,
        "failed": 1,
        "blocked": null,
        "blocked_hashes": [],
        "rollout": rollouts["items"][0]["id"],
        "rollout_state": rollouts["items"][0]["state"],
        "latest_rollout_state": rollouts["items"][0]["state"],
        "running": [{"name": "edge", "version": 1, "hash": hash, "revision_number": 1, "agents": 1}],
        "revision_number": 1,
        "revision_summary": "edge@1",
        "silence_after_seconds": 300,
        "taken_by": [],
        "addresses": [],
        "approval": "none",
        "flow": "off",
        "variables": {},
        "warnings": [],
        "updated_at": "2023-11-14T22:13:20.000Z",
        "updated_by": "operator",
        "volume": "off",
        "samples": "off",
        "applied_index": group["applied_index"],
    });
    assert_eq!(group, expected);
    assert_eq!(response.header("etag"), format!("\"{}\"", group["resource_version"]));
    let list = app.get("/groups").await.ok(200);
    assert_eq!(list["items"][0]["agents"], 4);
    assert_eq!(list["continue"], Value::Null);
}

#[tokio::test]
async fn group_lists_higher_priority_groups_that_take_its_agents() {
    let app = TestApp::new();
    for number in 1..=3 {
        app.add_agent(number, &[("env", "prod")]);
    }
    let everyone = json!({"selector": "env", "priority": 1});
    put_group(&app, "everyone", everyone).await.ok(201);
    let response = put_group(&app, "prod", json!({"selector": "env=prod"})).await;
    let overlap = json!([{"name": "everyone", "agents": 3}]);
    let response = response.ok(201);
    assert_eq!((&response["agents"], &response["taken_by"]), (&json!(0), &overlap));
    let preview = app.dry_run_of_group("other", "viewer", &json!({"selector": "env=prod"})).await;
    assert_eq!(preview.ok(200)["taken_by"], overlap);
    let preview = app.dry_run_of_group("other", "viewer", &json!({"selector": "env=prod", "priority": 2})).await;
    assert_eq!(preview.ok(200)["taken_by"], json!([]));
}

#[tokio::test]
async fn selector_on_reported_labels_causes_a_warning() {
    let app = TestApp::with(Settings { agents_enroll: true, ..Settings::default() });
    let warnings = async |selector: &str| {
        let group = put_group(&app, "prod", json!({"selector": selector})).await;
        let group = group.json();
        let preview = app.dry_run_of_group("other", "operator", &json!({"selector": selector})).await.ok(200);
        assert_eq!(preview["warnings"], group["warnings"], "{selector}");
        group["warnings"].clone()
    };
    let found_warnings = warnings("env=prod").await;
    let text = found_warnings[0].as_str().unwrap();
    assert!(text.contains("create enrollment tokens"), "{text}");
    assert_eq!(warnings("server.env=prod").await, json!([]));
    for (name, labels) in [("labelled", json!({"env": "dev"})), ("bare", json!({}))] {
        let path = "/api/v1/enrollment-tokens";
        let token = app.request(Method::POST, path).role("admin");
        let token = token.json(&json!({"name": name, "labels": labels}));
        token.send().await.ok(201);
    }
    let found_warnings = warnings("env=prod").await;
    let text = found_warnings[0].as_str().unwrap();
    assert!(text.contains("token bare can join") && text.contains("server.KEY"), "{text}");
    let preview = app.dry_run_of_group("prod", "viewer", &json!({"priority": 1})).await;
    for response in [app.get("/groups/prod").await, preview] {
        let for_viewer = response.ok(200)["warnings"].to_string();
        assert!(for_viewer.contains("server.KEY") && !for_viewer.contains("bare"), "{for_viewer}");
    }
    assert_eq!(warnings("server.env=prod").await, json!([]));
    assert_eq!(warnings("*").await, json!([]));
}

#[tokio::test]
async fn omitted_fields_are_unchanged_and_null_unassigns() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    app.upload_version("edge", "a: 2\n").await;
    put_group(&app, "g", json!({"selector": "a=b", "configuration": {"name": "edge"}})).await.ok(201);
    let updated = put_group(&app, "g", json!({"priority": -5})).await.ok(200);
    assert_eq!((&updated["priority"], &updated["selector"]), (&json!(-5), &json!("a=b")));
    assert_eq!(updated["configuration"]["version"], 2);
    let unassigned = put_group(&app, "g", json!({"configuration": null})).await.ok(200);
    assert_eq!(unassigned["configuration"], Value::Null);
    put_group(&app, "new", json!({"priority": 1})).await.problem(422, "validation_failed");
    put_group(&app, "g", json!({"configuration": {"name": "none"}})).await.problem(404, "configuration_not_found");
    put_group(&app, "g", json!({"configuration": {"name": "edge", "version": 9}}))
        .await
        .problem(404, "version_not_found");
    let problem = put_group(&app, "g", json!({"selector": ""})).await.problem(422, "invalid_selector");
    assert_eq!(problem["errors"][0]["pointer"], "/selector");
    put_group(&app, "Upper", json!({"selector": "*"})).await.problem(422, "validation_failed");
}

#[tokio::test]
async fn failed_preconditions_prevent_changes() {
    let app = TestApp::new();
    let send_with = |method: Method, header: &'static str, value: String| {
        app.write(method, "/groups/g").header(header, &value).json(&json!({"selector": "*"})).send()
    };
    send_with(Method::PUT, "if-match", "*".to_owned()).await.problem(412, "precondition_failed");
    let first = send_with(Method::PUT, "if-none-match", "*".to_owned()).await;
    first.ok(201);
    let tag = first.header("etag").to_owned();
    send_with(Method::PUT, "if-none-match", "*".to_owned()).await.problem(412, "precondition_failed");
    let second =
        app.write(Method::PUT, "/groups/g").header("if-match", &tag).json(&json!({"priority": 3})).send().await;
    second.ok(200);
    assert_ne!(second.header("etag"), tag);
    send_with(Method::PUT, "if-match", tag.clone()).await.problem(412, "precondition_failed");
    app.write(Method::DELETE, "/groups/g").header("if-match", &tag).send().await.problem(412, "precondition_failed");
    for invalid in ["7", "W/\"7\"", "\"a\"", "\"1\", \"2\"", "\"0\""] {
        send_with(Method::PUT, "if-match", invalid.to_owned()).await.problem(400, "invalid_parameter");
    }
    app.write(Method::DELETE, "/groups/g").header("if-match", second.header("etag")).send().await;
    app.get("/groups/g").await.problem(404, "group_not_found");
    app.write(Method::DELETE, "/groups/g").send().await.problem(404, "group_not_found");
}

#[tokio::test]
async fn dry_run_reports_affected_agents_and_changes_nothing() {
    let app = TestApp::new();
    let up_to_date = app.add_agent(1, &[("env", "prod")]);
    app.add_agent(2, &[("env", "prod")]);
    app.add_agent(3, &[("env", "dev")]);
    let version = app.upload_version("edge", "a: 1\n").await;
    app.report_config(up_to_date, version["hash"].as_str().unwrap(), ConfigStatus::Applied, "");
    let body = json!({"selector": "env=prod", "configuration": {"name": "edge"}});
    let dry_run = app.write(Method::PUT, "/groups/g?dry_run=true").json(&body).send().await.ok(200);
    assert_eq!(dry_run["dry_run"], true);
    assert_eq!(dry_run["agents"], 2);
    assert_eq!([&dry_run["effect"]["changed"], &dry_run["effect"]["offline"]], [1, 0]);
    app.get("/groups/g").await.problem(404, "group_not_found");
    let mut with_limit = body.clone();
    with_limit["max_affected"] = json!(0);
    put_group(&app, "g", with_limit.clone()).await.problem(409, "too_many_affected");
    app.get("/groups/g").await.problem(404, "group_not_found");
    with_limit["max_affected"] = json!(1);
    put_group(&app, "g", with_limit).await.ok(201);
}

#[tokio::test]
async fn replayed_put_returns_the_group_and_changes_nothing() {
    let app = TestApp::new();
    let send_put =
        || app.write(Method::PUT, "/groups/g").header("idempotency-key", "k").json(&json!({"selector": "*"})).send();
    let first = send_put().await.ok(201);
    put_group(&app, "g", json!({"priority": 5})).await.ok(200);
    let second = send_put().await.ok(201);
    assert_eq!(first["resource_version"], second["resource_version"]);
    assert_eq!(app.get("/groups/g").await.ok(200)["priority"], 5);
}

#[tokio::test]
async fn unnamed_file_for_agents_with_named_files_causes_a_warning() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("env", "prod")]);
    app.add_agent(2, &[("env", "dev")]);
    app.upload_version("edge", "a: 1\n").await;
    let body = json!({"selector": "env=prod", "configuration": {"name": "edge"}});
    let warnings = async |body: &Value| put_group(&app, "prod", body.clone()).await.json()["warnings"].clone();
    assert_eq!(warnings(&body).await, json!([]), "the agent has reported no files");
    for (reported, suggested) in [
        ("", None),
        ("https://ada:hunter2@host/a.yaml", Some("NAME`")),
        ("a; touch pasted.yaml", Some("NAME`")),
        ("--force.yaml", Some("NAME`")),
        ("environment", Some("NAME`")),
        ("collector.yaml", Some("collector.yaml`")),
    ] {
        let effective = Some(app.store_files(&[(reported, "a: 1\n")]));
        app.report(uid, AgentUpdate { effective, ..AgentUpdate::default() });
        let actual = warnings(&body).await;
        assert!(!actual.to_string().contains("hunter2"), "{actual}");
        assert_eq!(actual.as_array().map(Vec::len), Some(suggested.iter().count()), "{actual}");
        assert_eq!(actual[0].as_str().and_then(|text| text.split("--as ").nth(1)), suggested);
        let preview = app.dry_run_of_group("prod", "viewer", &body).await.ok(200);
        assert_eq!(preview["warnings"], actual);
    }
    let named = json!({"files": [{"name": "collector.yaml", "body": "a: 1\n"}]});
    let request = app.write(Method::POST, "/configurations/edge/versions");
    request.json(&named).send().await.ok(201);
    assert_eq!(warnings(&body).await, json!([]));
}

#[tokio::test]
async fn addresses_are_hosts_with_or_without_a_port() {
    let app = TestApp::new();
    let body = |addresses: Value| json!({"selector": "env=prod", "addresses": addresses});
    let group = put_group(&app, "prod", body(json!(["GW.example", "[::1]", "gw.example", "gw:4317"]))).await.ok(201);
    assert_eq!(group["addresses"], json!(["[::1]", "gw.example", "gw:4317"]));
    for bad in ["", "https://gw", "gw/path", "gw:", "gw:0", "gw:65536", "gw:+1", "::1", "me@gw"] {
        let problem = put_group(&app, "prod", body(json!(["gw", bad]))).await.problem(422, "validation_failed");
        assert_eq!(problem["errors"][0]["pointer"], "/addresses/1", "{bad}");
    }
}

#[tokio::test]
async fn the_names_that_rollouts_had_in_version_0_4_are_errors() {
    let app = TestApp::new();
    put_group(&app, "prod", json!({"selector": "env=prod"})).await.ok(201);
    let plan = json!({"stages": [{"percent": 100, "advance": "manual"}]});
    let refused = put_group(&app, "prod", json!({"plan": plan})).await;
    let detail = refused.problem(422, "validation_failed")["detail"].to_string();
    assert!(detail.contains("unknown field `advance`"), "{detail}");
    app.write(Method::POST, "/groups/prod/rollback?to=1").send().await.problem(400, "invalid_parameter");
    app.write(Method::POST, "/rollouts/1/promote?stage=0").send().await.problem(400, "invalid_parameter");
    app.write(Method::POST, "/rollouts/1/advance").send().await.problem(404, "not_found");
}

#[tokio::test]
async fn the_names_of_version_0_4_are_errors() {
    let app = TestApp::new();
    put_group(&app, "prod", json!({"selector": "env=prod"})).await.ok(201);
    let with_body = [(Method::PUT, "/groups/prod"), (Method::POST, "/apply"), (Method::POST, "/rollouts")];
    for old in ["now", "emergency"] {
        for (method, path) in with_body.clone() {
            let refused = app.write(method, path).json(&json!({old: "outage"})).send().await;
            let detail = refused.problem(422, "validation_failed")["detail"].to_string();
            assert!(detail.contains(&format!("unknown field `{old}`")), "{path}: {detail}");
        }
        for path in ["/groups/prod/retry", "/groups/prod/rollback"] {
            app.write(Method::POST, &format!("{path}?{old}=outage")).send().await.problem(400, "invalid_parameter");
        }
    }
    for (old, value) in [("telemetry", "on"), ("pace", "all-at-once")] {
        let in_group = json!({"selector": "env=prod", old: value});
        let in_apply = json!({"groups": {"prod": in_group}});
        for (method, path, body) in [(Method::PUT, "/groups/prod", in_group), (Method::POST, "/apply", in_apply)] {
            let refused = app.write(method, path).json(&body).send().await;
            let detail = refused.problem(422, "validation_failed")["detail"].to_string();
            assert!(detail.contains(&format!("unknown field `{old}`")), "{path}: {detail}");
        }
    }
    let restart = json!({"action": {"restart": {}}, "target": {"selector": "*"}, "pace": "all-at-once"});
    let refused = app.write(Method::POST, "/dispatches").json(&restart).send().await;
    let detail = refused.problem(422, "validation_failed")["detail"].to_string();
    assert!(detail.contains("unknown field `pace`"), "{detail}");
    for (method, path, old, body) in [
        (Method::PUT, "/groups/prod", "silence_seconds", json!({"silence_seconds": 60})),
        (Method::PUT, "/groups/prod", "teams", json!({"teams": ["*"]})),
        (Method::POST, "/dispatches", "expires_in_seconds", json!({"expires_in_seconds": 60})),
        (Method::POST, "/enrollment-tokens", "uses", json!({"name": "a", "uses": 1})),
        (Method::POST, "/cluster/join-tokens", "uses", json!({"uses": 1})),
        (Method::POST, "/samples/3f9a02c1/replays", "count", json!({"focus": {"count": 1}})),
    ] {
        let refused = app.as_admin(method, path).json(&body).send().await;
        let detail = refused.problem(422, "validation_failed")["detail"].to_string();
        assert!(detail.contains(&format!("unknown field `{old}`")), "{path}: {detail}");
    }
    for path in ["/agents?q=web", "/samples/3f9a02c1/records?count=1"] {
        app.as_admin(Method::GET, path).send().await.problem(400, "invalid_parameter");
    }
    for path in ["/groups/prod/quarantine/lift", "/groups/prod/revert", "/cluster/snapshots"] {
        assert_eq!(app.write(Method::POST, path).send().await.status, 404, "{path}");
    }
}
