//! Tests what the timeline shows of audit records, and to whom.

use ampora_fleet::proposal::{Proposal, PutRolloutRules};
use ampora_fleet::records::{AuditRecord, AuditSubject, ConfigStatus, RolloutRules};
use ampora_time::{DeadlineTime, WallTime};
use http::Method;
use serde_json::{Value, json};

use crate::testing::{TestApp, TestResponse};

async fn get_as(app: &TestApp, role: &str, path: &str) -> TestResponse {
    app.request(Method::GET, &format!("/api/v1{path}")).role(role).send().await
}

async fn items(app: &TestApp, role: &str, path: &str) -> Vec<Value> {
    let list = get_as(app, role, path).await.ok(200);
    list["items"].as_array().unwrap().clone()
}

async fn actions(app: &TestApp, query: &str) -> Vec<Value> {
    let items = items(app, "viewer", &format!("/timeline{query}")).await;
    items.into_iter().map(|item| item["action"].clone()).collect()
}

async fn put_group(app: &TestApp, body: &Value) {
    let put = app.write(Method::PUT, "/groups/prod").json(body);
    assert!(put.send().await.status.is_success());
}

/// Creates a group whose version is blocked after it failed on the only member.
async fn app_with_blocked_revision() -> TestApp {
    let app = TestApp::new();
    app.apply(Proposal::PutRolloutRules(PutRolloutRules {
        rules: RolloutRules { block_after_failures: 1, ..RolloutRules::default() },
    }));
    let uid = app.add_agent(1, &[("env", "prod")]);
    let version = app.upload_version("edge", "a: 1\n").await;
    let configuration = json!({"name": "edge"});
    put_group(&app, &json!({"selector": "api_key=hunter22", "configuration": configuration})).await;
    put_group(&app, &json!({"selector": "env=prod"})).await;
    let hash = version["hash"].as_str().unwrap();
    app.report_config(uid, hash, ConfigStatus::Failed, "password=hunter22 refused");
    app.plan_rollouts();
    app
}

#[tokio::test]
async fn changes_and_events_are_listed_in_one_order() {
    let app = app_with_blocked_revision().await;
    let all_actions = ["group.block", "group.put", "group.put", "version.create"];
    assert_eq!(actions(&app, "").await, all_actions);
    assert_eq!(actions(&app, "?kind=rollout").await, &all_actions[..1]);
    assert_eq!(actions(&app, "?kind=change").await, &all_actions[1..]);
    assert_eq!(actions(&app, "?text=operator").await, &all_actions[1..]);
    assert_eq!(actions(&app, "?since=2023-11-14T22:13:20Z").await, all_actions);
    assert!(actions(&app, "?since=2023-11-14T22:13:21Z").await.is_empty());
    assert_eq!(actions(&app, "?until=2023-11-14T22:13:21Z").await, all_actions);
    assert!(actions(&app, "?until=2023-11-14T22:13:20Z").await.is_empty());
    assert_eq!(actions(&app, "?text=PROD").await, &all_actions[..3]);
    assert!(actions(&app, "?text=hunter").await.is_empty());
    let first = app.get("/timeline?limit=3").await.ok(200);
    let next = first["continue"].as_str().unwrap();
    let rest = actions(&app, &format!("?limit=3&continue={next}")).await;
    assert_eq!(rest, &all_actions[3..]);
    app.get(&format!("/timeline?kind=change&continue={next}")).await.problem(400, "continue_invalid");
    app.get("/timeline?since=yesterday").await.problem(400, "invalid_parameter");
}

#[tokio::test]
async fn a_blocked_revision_is_a_warning_without_an_author() {
    let app = app_with_blocked_revision().await;
    let event = items(&app, "viewer", "/timeline?group=prod").await.remove(0);
    assert_eq!([&event["action"], &event["severity"]], ["group.block", "warning"]);
    assert_eq!(event["title"], "A gate has blocked prod revision 1");
    assert!(event["detail"].as_str().unwrap().contains("1 agent failed"), "{event}");
    assert_eq!(event["actor"], Value::Null);
}

#[tokio::test]
async fn secrets_are_redacted_and_only_the_audit_has_states_and_addresses() {
    let app = app_with_blocked_revision().await;
    app.record_incidents();
    app.set_group("lab", json!({"selector": "env=lab"})).await;
    app.set_group("lab", json!({"selector": "env=test"})).await;
    let record = items(&app, "admin", "/audit").await.remove(0);
    assert_eq!([&record["before"]["selector"], &record["after"]["selector"]], ["env=lab", "env=test"]);
    let address = record["from"].as_str().unwrap();
    assert!(!address.is_empty());
    for role in ["viewer", "operator"] {
        get_as(&app, role, "/audit").await.problem(403, "forbidden");
    }

    for role in ["viewer", "operator", "admin"] {
        let events = items(&app, role, "/timeline").await;
        assert_eq!([&events[0]["text"], &events[0]["actor"]], ["Changed who belongs to lab", "operator"]);
        let text = Value::from(events).to_string();
        assert!(text.contains("incident.opened") && text.contains("password=[REDACTED]"), "{role}: {text}");
        for hidden in ["hunter22", "api_key", "env=", address] {
            assert!(!text.contains(hidden), "{role} sees {hidden}: {text}");
        }
    }
}

#[tokio::test]
async fn skipping_the_approval_of_many_groups_is_recorded_for_each() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    let names: Vec<String> = (1..=20).map(|number| format!("payments-production-europe-{number:02}")).collect();
    for name in &names {
        let group = json!({"selector": format!("env={name}"), "approval": "always", "configuration": {"name": "edge"}});
        app.set_group(name, group).await;
    }
    app.upload_version("edge", "a: 2\n").await;
    app.as_admin(Method::POST, "/configurations/edge/rollout?skip_approval=outage")
        .json(&json!({}))
        .send()
        .await
        .ok(200);

    for name in &names {
        let events = items(&app, "viewer", &format!("/timeline?group={name}")).await;
        let skips: Vec<_> = events.iter().filter(|event| event["action"] == "change.skip_approval").collect();
        assert_eq!(skips.len(), 1, "{name}: {events:?}");
        assert_eq!([&skips[0]["actor"], &skips[0]["comment"]], ["admin", "outage"]);
        assert!(skips[0]["text"].as_str().unwrap().contains(name.as_str()), "{name}: {events:?}");
    }
    let records = items(&app, "admin", "/audit?action=change.skip_approval").await;
    let mut audited: Vec<&str> =
        records.iter().flat_map(|record| record["target"].as_str().unwrap().split(", ")).collect();
    audited.sort_unstable();
    assert_eq!(audited, names);
}

#[test]
fn a_field_that_was_recorded_under_another_name_is_read_by_its_present_one() {
    let record = AuditRecord {
        seq: 1,
        index: 1,
        at: WallTime::from_ms(0),
        deadline_time: DeadlineTime::from_ms(0),
        actor: "ada".into(),
        from: "".into(),
        request_id: "".into(),
        action: "group.put".into(),
        target: "prod".into(),
        before: r#"{"old":false}"#.into(),
        after: r#"{"old":true}"#.into(),
        previous: [0; 32],
        hash: [0; 32],
        team: None,
        subject: AuditSubject { renamed_fields: vec![("old".into(), "flow".into())], ..AuditSubject::default() },
    };
    assert_eq!(super::events::of_record(&record, false).unwrap().title, "Switched the flow of prod");

    // Two fields have become one.
    let subject = AuditSubject { renamed_fields: vec![("old".into(), "plan".into())], ..AuditSubject::default() };
    for (before, after) in [
        (r#"{"old":"slow-start","plan":null}"#, r#"{"old":"all-at-once","plan":null}"#),
        (r#"{"old":"slow-start","plan":null}"#, r#"{"old":"slow-start","plan":{"stages":"100 %"}}"#),
    ] {
        let record =
            AuditRecord { before: before.into(), after: after.into(), subject: subject.clone(), ..record.clone() };
        assert_eq!(super::events::of_record(&record, false).unwrap().title, "Changed the rollout plan of prod");
    }
}
