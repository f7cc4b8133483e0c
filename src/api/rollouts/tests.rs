//! Tests of the rollout endpoints.

use ampora_raft::fleet::FEATURE_LEVEL;
use ampora_raft::ids::RolloutId;
use ampora_raft::proposal::{Proposal, RolloutNote};
use ampora_raft::records::{ConfigStatus, RolloutCounts, RolloutState};
use http::Method;
use serde_json::{Value, json};

use crate::api::testing::{Answer, Site};

/// Creates three agents and two configuration versions.
async fn site() -> (Site, Vec<Value>) {
    let site = Site::new();
    site.apply(Proposal::SetFeatureLevel {
        level: FEATURE_LEVEL,
    });
    for number in 1..=3 {
        site.agent(number, &[("env", "prod")]);
    }
    let mut versions = Vec::new();
    for number in 1..=2 {
        versions.push(site.version("edge", &format!("a: {number}\n")).await);
    }
    (site, versions)
}

async fn put(site: &Site, version: u32, pace: &str) -> Value {
    let configuration = json!({"name": "edge", "version": version});
    let put = site.write(Method::PUT, "/groups/prod").json(&json!({
        "selector": "env=prod",
        "pace": pace,
        "configuration": configuration,
    }));
    put.send().await.json()
}

async fn steer(site: &Site, id: &str, to: &str) -> Answer {
    let path = format!("/rollouts/{id}/{to}");
    site.write(Method::POST, &path).send().await
}

fn note(site: &Site, id: &str, counts: RolloutCounts) {
    site.apply(Proposal::NoteRollouts(vec![RolloutNote {
        rollout: RolloutId(id.parse().expect("a number")),
        seen: RolloutState::Running,
        counts,
        is_over: false,
    }]));
}

#[tokio::test]
async fn group_change_creates_a_rollout_that_is_shown_and_listed() {
    let (site, versions) = site().await;
    let first = put(&site, 1, "all-at-once").await;
    let second = put(&site, 2, "slow-start").await;
    let id = second["rollout"].as_str().expect("an id");
    assert_ne!(first["rollout"], second["rollout"]);
    assert_eq!(put(&site, 2, "slow-start").await["rollout"], id);
    let shown = site.get(&format!("/rollouts/{id}")).await.ok(200);
    let version = |number: usize| json!({"name": "edge", "version": number, "hash": versions[number - 1]["hash"]});
    assert_eq!((&shown["from"], &shown["to"]), (&version(1), &version(2)));
    let words = ["state", "plan", "group", "started_by"].map(|key| shown[key].clone());
    assert_eq!(words, ["running", "slow-start", "prod", "operator"]);
    assert_eq!(
        (&shown["until"], &shown["stages"]),
        (&Value::Null, &json!([]))
    );
    let ids = async |query: &str| {
        let list = site.get(&format!("/rollouts{query}")).await.ok(200);
        let items = list["items"].as_array().expect("a list").iter();
        let ids: Vec<_> = items.map(|item| item["id"].clone()).collect();
        (ids, list["continue"].as_str().map(str::to_owned))
    };
    let (old, new) = (first["rollout"].clone(), second["rollout"].clone());
    assert_eq!(ids("").await.0, [new.clone(), old.clone()]);
    assert_eq!(ids("?state=replaced").await.0, std::slice::from_ref(&old));
    assert!(ids("?group=other").await.0.is_empty());
    let (page, next) = ids("?group=prod&limit=1").await;
    assert_eq!(page, [new]);
    let next = next.expect("a next page");
    let rest = ids(&format!("?group=prod&limit=1&continue={next}")).await;
    assert_eq!(rest, (vec![old], None));
    let bad = site.get("/rollouts?state=open").await;
    bad.problem(400, "invalid_parameter");
    site.get("/rollouts/1")
        .await
        .problem(404, "rollout_not_found");
    site.get("/rollouts/x")
        .await
        .problem(400, "invalid_parameter");
}

#[tokio::test]
async fn failures_are_shown_without_secrets_and_the_most_frequent_first() {
    let (site, versions) = site().await;
    put(&site, 1, "all-at-once").await;
    let group = put(&site, 2, "all-at-once").await;
    let hash = versions[1]["hash"].as_str().expect("a hash");
    let texts = [
        "no such exporter",
        "login at https://ada:hunter22@10.0.0.1 failed",
        "login at https://ada:hunter22@10.0.0.2 failed",
    ];
    for (number, text) in (1..).zip(texts) {
        let uid = ampora_raft::ids::InstanceUid::from_u128(number);
        site.report_config(uid, hash, ConfigStatus::Failed, text);
    }
    let id = group["rollout"].as_str().expect("an id");
    let shown = site.get(&format!("/rollouts/{id}")).await.ok(200);
    assert_eq!(shown["counts"]["failed"], 3);
    let failures = shown["failures"].as_array().expect("a list");
    let agents: Vec<_> = failures.iter().map(|one| one["agents"].clone()).collect();
    assert_eq!(agents, [2, 1]);
    assert!(!shown.to_string().contains("hunter22"), "{shown}");
}

#[tokio::test]
async fn a_settled_version_soaks_while_its_failures_count() {
    let (site, _) = site().await;
    let group = put(&site, 1, "all-at-once").await;
    let id = group["rollout"].as_str().expect("an id");
    let state = async || {
        let shown = site.get(&format!("/rollouts/{id}")).await.ok(200);
        assert_eq!(shown["until"], "2023-11-14T22:14:20.000Z");
        shown["state"].clone()
    };
    assert_eq!(state().await, "running");
    let mut counts = RolloutCounts {
        agents: 3,
        confirmed: 2,
        ..RolloutCounts::default()
    };
    note(&site, id, counts);
    assert_eq!(state().await, "running");
    counts.confirmed = 3;
    note(&site, id, counts);
    assert_eq!(state().await, "soaking");
}

#[tokio::test]
async fn a_rollout_is_paused_resumed_and_rolled_back() {
    let (site, _) = site().await;
    put(&site, 1, "all-at-once").await;
    let group = put(&site, 2, "slow-start").await;
    let id = group["rollout"].as_str().expect("an id").to_owned();
    let paused = steer(&site, &id, "pause").await.ok(200);
    assert_eq!(
        (&paused["state"], &paused["reason"]),
        (&json!("paused"), &json!("paused by operator"))
    );
    assert_eq!(
        steer(&site, &id, "resume").await.ok(200)["state"],
        "running"
    );
    let back = steer(&site, &id, "rollback").await.ok(200);
    assert_eq!(back["state"], "rolling_back");
    let group = site.get("/groups/prod").await.ok(200);
    assert_eq!(group["configuration"]["version"], 1);
    assert_eq!(
        group["rollout"],
        json!(id),
        "the rollback is still in progress"
    );
    steer(&site, &id, "pause")
        .await
        .problem(409, "rollout_over");
    let settled = put(&site, 2, "all-at-once").await;
    let settled = settled["rollout"].as_str().expect("an id");
    let refused = steer(&site, settled, "pause").await;
    refused.problem(409, "rollout_settled");
    let viewer = site.ask(Method::POST, &format!("/api/v1/rollouts/{id}/pause"));
    viewer.role("viewer").send().await.problem(403, "forbidden");
}
