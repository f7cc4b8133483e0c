//! Tests of the agent endpoints and of how an agent's state is computed.

use std::sync::Arc;

use ampora_api_types::agents::{AgentState, ConfigCondition as Condition};
use ampora_fleet::records::{
    self, AgentPackages, AgentRecord, AgentUpdate, ConfigState, ConfigStatus, ReleaseReason, Released,
};
use ampora_fleet::state::{Desired, Fleet};
use ampora_ids::InstanceUid;
use ampora_index::state::{StateContext, config_condition};
use ampora_time::{FleetTime, WallTime};
use http::Method;
use serde_json::{Value, json};

use super::failure::hint;
use crate::http::backend::{NodeHealth, SubsystemHealth};
use crate::testing::{CAPABILITIES, TestApp};

const CONTEXT: StateContext = StateContext {
    fleet_time: FleetTime::from_ms(500_000),
    wall_time: WallTime::from_ms(1_000_000),
    ttl_ms: 10_000,
    starting_node: None,
};

/// Returns the record of a new agent, without a session.
fn record() -> AgentRecord {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let fleet: Fleet = crate::http::backend::Backend::view(&*app.memory).fleet;
    let mut record = AgentRecord::clone(fleet.agent(uid).unwrap());
    record.session = None;
    record
}

#[test]
fn released_agent_is_stale_only_after_a_drain() {
    let mut record = record();
    // The current time is 500 000 ms, and a drained agent stays stale for 40 seconds.
    for (reason, at_ms, expected) in [
        (ReleaseReason::Goodbye, 500_000, AgentState::Disconnected),
        (ReleaseReason::Lost, 500_000, AgentState::Disconnected),
        (ReleaseReason::Drained, 460_001, AgentState::Stale),
        (ReleaseReason::Drained, 460_000, AgentState::Disconnected),
        (ReleaseReason::OwnerDied, 500_000, AgentState::Disconnected),
    ] {
        let at = FleetTime::from_ms(at_ms);
        record.released = Some(Box::new(Released { reason, at, wall_time: WallTime::ZERO, last_sequence: None }));
        let state = CONTEXT.state(&Fleet::default(), &record);
        assert_eq!(state, expected, "{reason:?} {at_ms}");
    }
}

#[tokio::test]
async fn outdated_follows_the_latest_status_report() {
    use Condition::{Applying, Current, Failed, Offline, RemoteConfigUnsupported, Unknown};

    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    app.set_group("all", json!({"selector": "*", "configuration": {"name": "edge"}, "plan": "all-at-once"})).await;
    let fleet = crate::http::backend::Backend::view(&*app.memory).fleet;
    let desired = fleet.desired(&record());
    let desired_hash = desired.version.as_ref().unwrap().hash;
    let other = vec![2; 32];
    let desired_bytes = desired_hash.0.to_vec();
    let reported =
        |hash: &[u8], status| ConfigState { reported_hash: Some(hash.into()), status, ..ConfigState::default() };
    let failed = ConfigState { failed_hash: Some(desired_hash), ..reported(&other, ConfigStatus::Applied) };
    let sent = ConfigState { sent_hash: Some(desired_hash), ..ConfigState::default() };
    let unreported = ConfigState::default;
    // Without the capability `ReportsRemoteConfig`.
    let no_status = CAPABILITIES & !0x1000;
    let connected = AgentState::Connected;
    let assert_condition = |capabilities, config, state, outdated, reason| {
        let mut record = record();
        record.capabilities = capabilities;
        record.config = Arc::new(config);
        let found = config_condition(&record, &desired, state);
        assert_eq!((found.is_outdated(), found), (outdated, reason), "{record:?}");
        let unassigned_condition = config_condition(&record, &Desired::default(), state);
        assert_eq!(unassigned_condition, Condition::Unmanaged);
        assert_eq!(found == Condition::Current, hint(found, &record, &desired, "", None).is_empty());
    };
    let applied = |hash: &[u8]| reported(hash, ConfigStatus::Applied);
    let applying = reported(&desired_bytes, ConfigStatus::Applying);
    let (all, gone) = (CAPABILITIES, AgentState::Disconnected);
    // Without the capability `AcceptsRemoteConfig`.
    let incapable = CAPABILITIES & !0x2;
    for (capabilities, config, state, is_outdated, expected) in [
        (all, applied(&desired_bytes), connected, false, Current),
        (all, applying, connected, true, Applying),
        (all, applied(&other), connected, true, Applying),
        (all, unreported(), connected, true, Applying),
        (all, unreported(), AgentState::Stale, true, Offline),
        (all, unreported(), gone, true, Offline),
        (all, failed.clone(), connected, true, Failed),
        (all, failed, gone, true, Failed),
        (incapable, unreported(), connected, false, RemoteConfigUnsupported),
        (no_status, sent.clone(), connected, false, Unknown),
        (no_status, unreported(), connected, true, Applying),
        (all, sent, connected, true, Applying),
    ] {
        assert_condition(capabilities, config, state, is_outdated, expected);
    }
}

/// Returns the report of an unhealthy agent.
fn unhealthy_report(app: &TestApp) -> AgentUpdate {
    AgentUpdate {
        health: Some(records::Health::new(false, "StatusRecoverableError", "GET http://u:hunter2@h failed")),
        packages: Some(AgentPackages {
            offered_hash: vec![0xab],
            installed: 1,
            pending: 2,
            failed: 3,
            states: Vec::new(),
        }),
        effective: Some(app.store_files(&[("", "a: 1\n")])),
        ..AgentUpdate::default()
    }
}

#[tokio::test]
async fn agent_response_has_every_documented_field() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("env", "prod"), ("service.name", "otelcol")]);
    let hash = app.upload_version("edge", "a: 1\n").await["hash"].as_str().unwrap().to_owned();
    let body = json!({"selector": "env=prod", "configuration": {"name": "edge"}, "plan": "all-at-once"});
    app.write(Method::PUT, "/groups/all").json(&body).send().await.ok(201);
    app.report(uid, unhealthy_report(&app));
    app.report_config(uid, &hash, ConfigStatus::Failed, "no such receiver");
    let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
    let wall_time = "2023-11-14T22:13:20.000Z";
    let expected = json!({
        "instance_uid": "00000000-0000-0000-0000-000000000001",
        "name": "host-1",
        "agent_type": "otelcol",
        "agent_version": "0.120.0",
        "state": "connected",
        "transport": "websocket",
        "owner_node": 1,
        "fence": 1,
        "labels": {"env": "prod", "service.name": "otelcol"},
        "reported_labels": {"env": "prod", "service.name": "otelcol"},
        "labels_truncated": false,
        "labels_cut": [],
        "server_labels": {},
        "token_labels": {},
        "credential": null,
        "capabilities": [
            "ReportsStatus", "AcceptsRemoteConfig", "ReportsEffectiveConfig", "AcceptsRestartCommand",
            "ReportsHealth", "ReportsRemoteConfig"
        ],
        "custom_capabilities": [],
        "custom_capabilities_truncated": false,
        "health": {
            "component": null, "healthy": false,
            "status": "StatusRecoverableError",
            "last_error": "GET http://u:[REDACTED]@h failed",
            "hint": "",
            "since": wall_time
        },
        "config": {
            "desired_hash": hash,
            "desired": {"name": "edge", "version": 1},
            "withheld": null,
            "reported_hash": hash,
            "reported_status": "failed",
            "error": "no such receiver",
            "effective_hash": agent["config"]["effective_hash"],
            "outdated": true,
            "reason": "failed",
            "state": "failed",
            "revision_number": 1,
            "revision_summary": "edge@1",
            "hint": agent["config"]["hint"],
        },
        "error_filter": "error=\"no such receiver\"",
        "collector": {
            "desired": null, "running": "0.120.0", "state": "unmanaged", "percent": null, "error": null, "message": "", "remedy": "",
        },
        "packages": {"offered_hash": "ab", "installed": 1, "pending": 2, "failed": 3},
        "group": "all",
        "first_seen": wall_time,
        "last_seen": "2023-11-14T22:13:20.005Z",
        "last_seen_exact": true,
        "last_change": wall_time,
    });
    assert_eq!(agent, expected);
    let text = |field: &str| agent["config"][field].as_str().unwrap();
    assert_eq!(text("effective_hash").len(), 64);
    assert!(text("hint").contains("corrected"));
}

#[tokio::test]
async fn agents_of_the_previous_epoch_are_stale_during_startup() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    app.clear_presence(uid);
    for (started, state) in [(false, "stale"), (true, "connected")] {
        app.set_health(NodeHealth {
            started,
            raft: SubsystemHealth::ok(),
            storage: SubsystemHealth::ok(),
            history: SubsystemHealth::ok(),
            opamp: SubsystemHealth::ok(),
            postgres_address: None,
        });
        let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
        assert_eq!(agent["state"], state);
    }
}

#[tokio::test]
async fn disconnected_agent_has_no_owner() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    app.release(uid, ReleaseReason::Goodbye);
    let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
    assert_eq!(agent["state"], "disconnected");
    for field in ["owner_node", "fence", "transport", "health", "packages", "group"] {
        assert_eq!(agent[field], Value::Null, "{field}");
    }
    assert_eq!(agent["config"]["reason"], "unmanaged");
    assert_eq!(agent["config"]["reported_status"], "unset");
}

/// Returns the UIDs in a list response, in order.
fn uids(list: &Value) -> Vec<u128> {
    list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| InstanceUid::parse_str(item["instance_uid"].as_str().unwrap()).unwrap().as_u128())
        .collect()
}

#[tokio::test]
async fn lists_are_filtered_by_selector_text_state_and_group() {
    let app = TestApp::new();
    app.add_agent(3, &[("env", "prod")]);
    app.add_agent(1, &[("env", "prod"), ("team", "core")]);
    let gone = app.add_agent(2, &[("env", "dev")]);
    app.release(gone, ReleaseReason::Lost);
    let body = json!({"selector": "team=core"});
    app.write(Method::PUT, "/groups/core").json(&body).send().await.ok(201);
    for (query, expected) in [
        ("", vec![1, 2, 3]),
        ("?selector=env%3Dprod", vec![1, 3]),
        ("?selector=*", vec![1, 2, 3]),
        ("?text=HOST-2", vec![2]),
        ("?text=0.120", vec![1, 2, 3]),
        ("?text=000000000003", vec![3]),
        ("?text=nothing", vec![]),
        ("?state=disconnected", vec![2]),
        ("?state=connected&selector=!team", vec![3]),
        ("?group=core", vec![1]),
        ("?group=none", vec![]),
    ] {
        let list = app.get(&format!("/agents{query}")).await.ok(200);
        assert_eq!(uids(&list), expected, "{query}");
        assert_eq!(list["continue"], Value::Null);
        assert!(list["applied_index"].as_u64().unwrap() > 0);
        assert_eq!(list.get("total").is_some(), query.is_empty());
    }
    assert_eq!(app.get("/agents").await.ok(200)["total"], 3);
}

#[tokio::test]
async fn pages_return_each_agent_once_and_continue_tokens_are_bound_to_filters() {
    let app = TestApp::new();
    for number in 1..=7 {
        app.add_agent(number, &[("env", if number % 2 == 0 { "even" } else { "odd" })]);
    }
    let mut seen = Vec::new();
    let mut token = None::<String>;
    loop {
        let next = token.as_ref().map_or(String::new(), |token| format!("&continue={token}"));
        let list = app.get(&format!("/agents?limit=2&selector=env=odd{next}")).await.ok(200);
        seen.extend(uids(&list));
        match list["continue"].as_str() {
            None => break,
            Some(next) => token = Some(next.to_owned()),
        }
    }
    assert_eq!(seen, [1, 3, 5, 7]);
    let token = token.unwrap();
    let other = app.get(&format!("/agents?limit=2&continue={token}")).await;
    other.problem(400, "continue_invalid");
}

#[tokio::test]
async fn invalid_selector_error_includes_the_position() {
    let app = TestApp::new();
    for (text, column) in [("", 1), ("env%20in%20(", 9)] {
        let response = app.get(&format!("/agents?selector={text}")).await;
        let problem = response.problem(422, "invalid_selector");
        let error = &problem["errors"][0];
        assert_eq!(error["pointer"], "/query/selector");
        assert!(error["column"].as_u64().unwrap() >= column, "{problem}");
    }
    app.get("/agents?state=asleep").await.problem(400, "invalid_parameter");
    app.get("/agents/nobody").await.problem(400, "invalid_parameter");
    let unknown = InstanceUid::from_u128(9);
    app.get(&format!("/agents/{unknown}")).await.problem(404, "agent_not_found");
}
