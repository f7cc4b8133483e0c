//! Tests of audit records, filters, pagination and tamper detection.

use ampora_fleet::proposal::{NoteClock, Proposal, TrimAudit};
use ampora_fleet::records::{AgentUpdate, Health, Role};
use ampora_time::DeadlineTime;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::{Backend, ProposeError};
use crate::testing::{TestApp, TestResponse, WALL_TIME};

async fn get_as_admin(app: &TestApp, path: &str) -> TestResponse {
    let path = format!("/api/v1{path}");
    app.request(Method::GET, &path).role("admin").send().await
}

async fn items(app: &TestApp, path: &str) -> Vec<Value> {
    let response = get_as_admin(app, path).await.ok(200);
    response["items"].as_array().unwrap().clone()
}

async fn put_group(app: &TestApp, name: &str, priority: i32) {
    let put = app.write(Method::PUT, &format!("/groups/{name}"));
    let body = json!({"selector": "env=prod", "priority": priority});
    let key = format!("{name}-{priority}");
    let put = put.header("x-request-id", "r-1").header("idempotency-key", &key);
    let response = put.json(&body).send().await;
    assert!(response.status.is_success(), "{response:?}");
}

#[tokio::test]
async fn record_includes_all_hashed_fields() {
    let app = TestApp::new();
    put_group(&app, "edge", 5).await;
    put_group(&app, "edge", 6).await;
    let items = items(&app, "/audit").await;
    let [newest, oldest] = &items[..] else {
        panic!("{items:?}");
    };
    let group = |priority, resource_version: &Value| {
        json!({"assignment": null, "plan": "slow-start", "priority": priority,
            "resource_version": resource_version, "selector": "env=prod", "addresses": [], "flow": true})
    };
    let expected = json!({
        "seq": 2, "index": newest["index"], "at": "2023-11-14T22:13:20.000Z", "at_ms": WALL_TIME,
        "deadline_ms": 5_000, "actor": "operator", "from": "127.0.0.1", "request_id": "r-1@operator",
        "token_id": "operator",
        "action": "group.put", "target": "edge", "before": group(5, &oldest["index"]),
        "after": group(6, &newest["index"]), "previous": oldest["hash"], "hash": newest["hash"],
    });
    assert_eq!(*newest, expected);
    assert_eq!(oldest["before"], Value::Null);
    assert_eq!(oldest["previous"], "00".repeat(32));
}

#[tokio::test]
async fn a_record_about_an_agent_has_its_name() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("host.name", "web-1")]);
    let name = app.memory.view().fleet.agent(uid).unwrap().description.name().to_owned();
    app.write(Method::PUT, &format!("/agents/{uid}/labels")).json(&json!({"ring": "1"})).send().await.ok(200);
    assert_eq!(items(&app, "/audit").await[0]["agent_name"], *name);
}

#[tokio::test]
async fn filters_and_pagination_work_during_writes() {
    let app = TestApp::new();
    for name in ["a", "b", "a", "b", "a"] {
        let priority = items(&app, "/audit").await.len();
        put_group(&app, name, i32::try_from(priority).unwrap()).await;
    }
    let listed_numbers = |path: &'static str| async {
        let items = items(&app, path).await;
        let numbers = items.iter().map(|item| item["seq"].as_u64().unwrap());
        numbers.collect::<Vec<_>>()
    };
    assert_eq!(listed_numbers("/audit?target=a").await, [5, 3, 1]);
    assert_eq!(listed_numbers("/audit?action=group.put&actor=operator").await, [5, 4, 3, 2, 1]);
    assert!(listed_numbers("/audit?actor=viewer").await.is_empty());
    assert!(listed_numbers("/audit?action=group").await.is_empty());
    assert_eq!(listed_numbers("/audit?since=2023-11-14T22:13:20Z").await.len(), 5);
    assert!(listed_numbers("/audit?until=2023-11-14T22:13:20Z").await.is_empty());
    assert!(listed_numbers("/audit?since=2023-11-14T22:13:21Z").await.is_empty());
    let first = get_as_admin(&app, "/audit?target=a&limit=2").await.ok(200);
    put_group(&app, "a", 77).await;
    let token = first["continue"].as_str().unwrap();
    let rest = get_as_admin(&app, &format!("/audit?target=a&limit=2&continue={token}")).await;
    let rest = rest.ok(200);
    assert_eq!((&rest["items"][0]["seq"], &rest["continue"]), (&json!(1), &Value::Null));
    let other_filter = get_as_admin(&app, &format!("/audit?target=b&continue={token}")).await;
    other_filter.problem(400, "continue_invalid");
    for bad in ["since=yesterday", "until=2023-11-14", "limit=0", "who=me"] {
        let response = get_as_admin(&app, &format!("/audit?{bad}")).await;
        response.problem(400, "invalid_parameter");
    }
}

#[tokio::test]
async fn chain_verifies_before_and_after_trimming() {
    let app = TestApp::new();
    let empty = get_as_admin(&app, "/audit/verify").await.ok(200);
    assert_eq!((&empty["ok"], &empty["records"]), (&json!(true), &json!(0)));
    for priority in 0..600 {
        put_group(&app, "edge", priority).await;
    }
    let untrimmed = get_as_admin(&app, "/audit/verify").await.ok(200);
    assert_eq!(untrimmed["ok"], true, "{untrimmed}");
    assert_eq!((&untrimmed["first"], &untrimmed["last"], &untrimmed["records"]), (&json!(1), &json!(600), &json!(600)));
    app.apply(Proposal::TrimAudit(TrimAudit { first: 1, count: 100 }));
    let trimmed = get_as_admin(&app, "/audit/verify").await.ok(200);
    assert_eq!(trimmed["ok"], true, "{trimmed}");
    assert_eq!((&trimmed["first"], &trimmed["records"]), (&json!(101), &json!(500)));
    let all = items(&app, "/audit?limit=1000").await;
    assert_eq!(all.len(), 500);
}

#[tokio::test]
async fn verification_locates_tampering() {
    let verify_after = |change: fn(&TestApp)| async move {
        let app = TestApp::new();
        for priority in 0..5 {
            put_group(&app, "edge", priority).await;
        }
        change(&app);
        let verified = get_as_admin(&app, "/audit/verify").await.ok(200);
        assert_eq!(verified["ok"], false, "{verified}");
        (verified["broken_at"].clone(), verified["reason"].as_str().unwrap().to_owned())
    };
    // A modified record.
    let (broken_at, reason) = verify_after(|app| {
        app.tamper(3, |mut record| {
            record.actor = "intruder".into();
            Some(record)
        });
    })
    .await;
    assert_eq!((broken_at, &*reason), (json!(3), "the record's content does not match its hash"));
    // A modified record with a recomputed hash breaks the link from the next one.
    let (broken_at, reason) = verify_after(|app| {
        app.tamper(3, |mut record| {
            record.actor = "intruder".into();
            record.hash = record.digest();
            Some(record)
        });
    })
    .await;
    assert_eq!((broken_at, &*reason), (json!(4), "the record does not link to the previous one"));
    // The newest record is checked against the hash in the fleet.
    let (broken_at, _) = verify_after(|app| {
        app.tamper(5, |mut record| {
            record.after = "null".into();
            record.hash = record.digest();
            Some(record)
        });
    })
    .await;
    assert_eq!(broken_at, json!(5));
    let (broken_at, reason) = verify_after(|app| app.tamper(2, |_| None)).await;
    assert_eq!((broken_at, &*reason), (json!(2), "the record is missing"));
    // The first record must have no predecessor.
    let (broken_at, _) = verify_after(|app| {
        app.tamper(1, |mut record| {
            record.previous = [1; 32];
            record.hash = record.digest();
            Some(record)
        });
    })
    .await;
    assert_eq!(broken_at, json!(1));
}

#[tokio::test]
async fn missing_record_is_listed_as_damaged() {
    let app = TestApp::new();
    put_group(&app, "a", 1).await;
    put_group(&app, "b", 1).await;
    app.tamper(1, |_| None);
    let items = items(&app, "/audit?target=b").await;
    assert_eq!(items[1], json!({"seq": 1, "damaged": "the record is missing"}));
}

#[tokio::test]
async fn raw_reads_require_an_admin_and_are_audited_first() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let secret = "a: 1\npassword: hunter2\n";
    let effective = app.store_files(&[("", secret)]);
    let child = json!({
        "healthy": true, "status": "", "last_error": "token=abc123", "start_time": null, "status_time": null,
        "components": {},
    });
    let tree = json!({
        "healthy": true, "status": "", "last_error": "", "start_time": null, "status_time": null,
        "components": {"p": child},
    });
    let health = Health { body: Some(app.store_json(tree.clone())), ..Health::new(true, "", "") };
    app.report(uid, AgentUpdate { effective: Some(effective), health: Some(health), ..AgentUpdate::default() });
    let path = format!("/agents/{uid}/effective-config");
    for role in ["viewer", "operator"] {
        let request = app.request(Method::GET, &format!("/api/v1{path}?raw=true"));
        request.role(role).send().await.problem(403, "forbidden");
    }
    assert!(get_as_admin(&app, &path).await.ok(200)["redacted"] == true);
    app.set_error(Some(ProposeError::Unavailable("no quorum".to_owned())));
    let refused = get_as_admin(&app, &format!("{path}?raw=true")).await;
    refused.problem(503, "unavailable");
    app.set_error(None);
    assert!(items(&app, "/audit").await.is_empty());
    let raw = get_as_admin(&app, &format!("{path}?raw=true")).await.ok(200);
    assert_eq!((&raw["files"][0]["body"], &raw["redacted"]), (&json!(secret), &json!(false)));
    let raw = get_as_admin(&app, &format!("/agents/{uid}/health?raw=true")).await.ok(200);
    assert_eq!(raw, tree);
    let records = items(&app, "/audit?action=agent.read_raw&actor=admin").await;
    assert_eq!(records.len(), 2);
    assert_eq!(records[0]["after"]["body"], "health");
    let details = json!({"body": "effective-config", "hash": effective.to_string()});
    assert_eq!((&records[1]["target"], &records[1]["after"]), (&json!(uid), &details));
}

#[tokio::test]
async fn a_token_expires_by_cluster_time_while_fleet_time_stands_still() {
    const HOUR_MS: u64 = 3_600_000;
    let app = TestApp::new();
    app.apply(Proposal::NoteClock(NoteClock { begins: true, wall_time: WALL_TIME }));
    app.add_token("short", Role::Viewer, Some(DeadlineTime::from_ms(WALL_TIME.as_ms() + HOUR_MS)));
    let request = || app.request(Method::GET, "/api/v1/groups").role("short").send();
    assert_eq!(request().await.status, 200);
    app.advance_wall_time(HOUR_MS);
    request().await.problem(401, "unauthenticated");
}
