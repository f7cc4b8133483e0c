//! Tests how revisions are numbered, compared and returned to.

use ampora_fleet::proposal::Step;
use ampora_fleet::state::limits::REVISIONS_KEPT;

use super::*;
use crate::http::backend::Backend;
use crate::testing::incidents::Watched;

const REVISIONS: &str = "/groups/prod/revisions";

impl Watched {
    /// Changes `prod`, lets its rollout end, and returns the number of its revision.
    async fn change(&self, body: Value) -> Value {
        let group = self.app.set_group("prod", body).await;
        if group["rollout"].is_string() {
            self.settle();
        }
        group["revision_number"].clone()
    }

    async fn go_back(&self, query: &str) -> TestResponse {
        self.app.write(Method::POST, &format!("/groups/prod/rollback{query}")).send().await
    }
}

#[tokio::test]
async fn volume_counts_only_from_the_time_at_which_every_member_does() {
    let mut node = Watched::new().await;
    node.app.set_group("prod", json!({"volume": "on", "plan": "slow-start"})).await;
    let minutes = |node: &Watched| {
        let (fleet, now) = (node.app.memory.view().fleet, node.app.memory.now().wall_time);
        ampora_index::flow::volume::window(&fleet, fleet.group("prod").unwrap(), now).map(|window| window.minutes)
    };
    node.run(300);
    assert_eq!(minutes(&node), None);
    node.app.open_to_all("prod", 10);
    node.app.take_step("prod", Step::Settle);
    node.run(100);
    node.settle();
    assert_eq!(minutes(&node), Some(1));
}

#[tokio::test]
async fn only_what_a_group_has_never_run_takes_a_number() {
    let node = Watched::new().await;
    node.app.upload_version("edge", "a: ${ampora:size}\n").await;
    node.app.upload_version("cut", "b: 1\n").await;
    for (body, number) in [
        (json!({"configuration": {"name": "edge"}, "variables": {"size": "1"}}), 2),
        (json!({"priority": 5}), 2),
        (json!({"variables": {"size": "2"}}), 3),
        (json!({"parts": [{"name": "cut"}]}), 4),
        (json!({"parts": []}), 3),
        (json!({"flow": "off"}), 5),
    ] {
        assert_eq!(node.change(body.clone()).await, number, "{body}");
    }
    let summaries = ["switched flow off", "added part cut", "changed variable size", "edge@1 → edge@2", "edge@1"];
    assert_eq!(node.column(REVISIONS, "summary").await, summaries);
    let diff = node.app.get(&format!("{REVISIONS}/diff?from=1&to=4")).await.ok(200);
    assert!(["-a: 1\n", "+b: 1\n"].iter().all(|line| diff["text"].as_str().unwrap().contains(line)), "{diff}");
    assert_eq!(node.app.get(&format!("{REVISIONS}/diff?to=5")).await.ok(200)["from"], 3);

    let group = node.go_back("?to_revision=2").await.ok(200);
    assert_eq!((&group["revision_number"], &group["flow"]), (&json!(2), &json!("on")));
    assert_eq!(node.column(REVISIONS, "current").await, [false, false, false, true, false]);
}

#[tokio::test]
async fn a_summary_has_the_names_of_its_group_although_another_has_the_same_files() {
    let node = Watched::new().await;
    node.app.upload_version("copy", "a: 1\n").await;
    let copy = json!({"selector": "env=test", "flow": "on", "configuration": {"name": "copy"}});
    node.app.set_group("test", copy).await;
    for (group, name) in [("prod", "edge"), ("test", "copy")] {
        node.app.upload_version(name, &format!("{name}: 2\n")).await;
        let changed = node.app.set_group(group, json!({"configuration": {"name": name}})).await;
        assert_eq!(changed["revision_summary"], format!("{name}@1 → {name}@2"));
    }
}

#[tokio::test]
async fn rows_of_agents_tell_two_revisions_of_one_version_apart() {
    let node = Watched::new().await;
    node.app.set_group("prod", json!({"flow": "off", "plan": "slow-start"})).await;
    node.app.take_step(
        "prod",
        Step::Open { threshold: 0, named: vec![node.agents[0]], size: 1, frequent_reporters: Vec::new() },
    );
    let configs = node.column("/agents?fields=row&limit=2", "config").await;
    assert_eq!(Vec::from_iter(configs.iter().map(|it| it["revision_number"].clone())), [2, 1]);
}

#[tokio::test]
async fn going_back_to_what_is_gone_is_refused_and_changes_nothing() {
    let node = Watched::new().await;
    let store = async |value: &str, revoke_old: bool| {
        let put =
            node.app.as_admin(Method::PUT, "/secrets/key").json(&json!({"value": value, "revoke_old": revoke_old}));
        assert!(put.send().await.status.is_success());
    };
    store("the first value", false).await;
    node.app.upload_version("keyed", "a: ${ampora:secret.key}\n").await;
    node.change(json!({"configuration": {"name": "keyed"}})).await;
    store("the second value", true).await;
    node.settle();
    assert!(node.app.write(Method::DELETE, "/configurations/edge").send().await.status.is_success());
    assert_eq!(node.column(REVISIONS, "summary").await[0], "changed secret key");
    assert_eq!(node.column(REVISIONS, "unavailable").await.iter().filter(|it| it.is_string()).count(), 2);

    let before = node.app.get("/groups/prod").await.ok(200)["resource_version"].take();
    node.go_back("?to_revision=2").await.problem(409, "secret_revoked");
    assert!(node.go_back("?to_revision=1").await.status.is_client_error());
    let unknown = node.go_back("?to_revision=9").await.problem(404, "revision_not_found");
    assert!(unknown.to_string().contains("the nearest is 3"), "{unknown}");
    assert_eq!(node.app.get("/groups/prod").await.ok(200)["resource_version"], before);
}

#[tokio::test]
async fn going_back_brings_no_value_that_allows_a_host_which_its_secret_has_lost() {
    let node = Watched::new().await;
    let store = async |body: Value| {
        assert!(node.app.as_admin(Method::PUT, "/secrets/key").json(&body).send().await.status.is_success())
    };
    store(json!({"value": "the first value"})).await;
    for host in ["old.example", "new.example"] {
        let exporter = format!("{{endpoint: 'https://{host}', headers: {{key: '${{ampora:secret.key}}'}}}}");
        node.app.upload_version("keyed", &format!("exporters: {{otlphttp: {exporter}}}\n")).await;
        node.change(json!({"configuration": {"name": "keyed"}})).await;
    }
    store(json!({"value": "the second value", "hosts": ["new.example"]})).await;
    node.go_back("?to_revision=2").await.problem(409, "secret_revoked");
}

#[tokio::test]
async fn a_revision_that_is_given_up_during_its_watch_has_not_succeeded() {
    let node = Watched::new().await;
    node.app.upload_version("edge", "a: 2\n").await;
    node.change(json!({"configuration": {"name": "edge"}})).await;
    node.app.set_group("prod", json!({"flow": "off"})).await;
    node.app.answer_offers(&node.agents, ConfigStatus::Applied, "");
    node.app.plan_rollouts();
    assert_eq!(node.go_back("?to_revision=1").await.ok(200)["effect"]["ends"][0]["state"], "replaced");
}

#[tokio::test]
async fn the_oldest_revisions_go_and_their_numbers_are_not_used_again() {
    let node = Watched::new().await;
    node.app.upload_version("edge", "a: ${ampora:size}\n").await;
    for size in 0..=REVISIONS_KEPT {
        node.change(json!({"configuration": {"name": "edge"}, "variables": {"size": size.to_string()}})).await;
    }
    assert_eq!(node.column(REVISIONS, "number").await, Vec::from_iter((3..=REVISIONS_KEPT + 2).rev()));
}
