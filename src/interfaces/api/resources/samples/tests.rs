//! Tests who gets taps, and who may open them. `tests/system/interop/samples` has the records.

use std::collections::BTreeMap;

use ampora_api_types::replays::ReplayConfig;
use ampora_changes::replays::ReplayLayers;
use ampora_changes::taps::TapSearch;
use ampora_fleet::proposal::{MoveSamples, SampleStep, Step};
use ampora_fleet::records::{AgentUpdate, ConfigStatus, ReleaseReason};
use ampora_fleet::state::limits::GROUP_SAMPLES_MAX;
use ampora_ids::InstanceUid;
use ampora_rollouts::overlays::OverlayPlanner;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::{TestApp, TestResponse};

const PIPELINE: &str =
    "{receivers: {otlp: {protocols: {grpc: }}}, exporters: {otlp_http: {endpoint: 'https://a.example'}},
    service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp_http]}}}}";

/// The group `prod` with five agents, which run its revision.
struct Site {
    app: TestApp,
    agents: Vec<InstanceUid>,
}

impl Site {
    /// Lets the agents report this version of `failover`.
    async fn new(failover: &str) -> Self {
        let app = TestApp::new();
        let site = Self { agents: (1..=5).map(|number| app.add_agent(number, &[("env", "prod")])).collect(), app };
        site.agents.iter().for_each(|uid| site.report_failover(*uid, failover));
        site.app.upload_version("edge", PIPELINE).await;
        let group = json!({"selector": "env=prod", "plan": "all-at-once", "configuration": {"name": "edge"}});
        site.app.set_group("prod", group).await;
        site.app.answer_offers(&site.agents, ConfigStatus::Applied, "");
        site.app.take_step("prod", Step::End);
        site
    }

    async fn with_samples(failover: &str) -> Self {
        let site = Self::new(failover).await;
        site.call("admin", "PUT /groups/prod", json!({"samples": "on"})).await.ok(200);
        site
    }

    fn report_failover(&self, uid: InstanceUid, version: &str) {
        let module = "github.com/open-telemetry/opentelemetry-collector-contrib/connector/failoverconnector";
        let failover = json!({"metadata": {"code.namespace": format!("{module} {version}")}});
        let components = Some(self.app.store_json(json!({
            "receivers": {"components": {"otlp": {}}},
            "processors": {"components": {"batch": {}}},
            "connectors": {"components": {"forward": {}, "failover": failover}},
            "exporters": {"components": {"nop": {}, "otlp_http": {}}},
        })));
        self.app.report(uid, AgentUpdate { components_hash: Some(version.into()), components, ..Default::default() });
    }

    /// Runs the singleton tasks of a node once. Returns the numbers of the agents that should then have a standing tap.
    async fn plan(&self) -> Vec<u128> {
        let (fleet, bodies) = (self.app.memory.view().fleet, &self.app.api);
        let search = TapSearch { bodies, fleet: &fleet, group: fleet.group("prod").unwrap(), stuck: &[].into() };
        let row = search.standing(self.app.memory.now().fleet_time).await;
        let chosen = row.taps.iter().map(|tap| tap.agent.as_u128()).collect();
        self.app.apply(MoveSamples { steps: vec![SampleStep::SetTaps(row)] }.into());
        self.app.plan_overlays(&mut OverlayPlanner::default());
        chosen
    }

    /// Lets the agents apply their offers until nothing changes. Returns the numbers of those that then have a tap.
    async fn place_taps(&self) -> Vec<u128> {
        for _ in &self.agents {
            self.plan().await;
            self.app.answer_offers(&self.agents, ConfigStatus::Applied, "");
        }
        let fleet = self.app.memory.view().fleet;
        fleet.agents(None).filter(|agent| agent.tap().is_some()).map(|agent| agent.uid.as_u128()).collect()
    }

    /// Makes a call such as `PUT /groups/prod`.
    async fn call(&self, token: &str, line: &str, body: Value) -> TestResponse {
        let (method, path) = line.split_once(' ').unwrap();
        let request = self.app.request(method.parse::<Method>().unwrap(), &format!("/api/v1{path}")).role(token);
        if body.is_null() { request.send().await } else { request.json(&body).send().await }
    }

    async fn take(&self, body: Value) -> TestResponse {
        self.call("operator", "POST /groups/prod/samples", body).await
    }
}

#[tokio::test]
async fn only_an_administrator_switches_samples_on_and_approval_sees_a_destination() {
    let (site, [on, off]) = (Site::new("v0.146.0").await, ["on", "off"].map(|it| json!({"samples": it})));
    site.take(json!({})).await.problem(409, "sample_unavailable");
    site.call("operator", "PUT /groups/prod", on.clone()).await.problem(403, "forbidden");
    site.call("admin", "PUT /groups/prod", on.clone()).await.ok(200);
    assert_eq!(site.place_taps().await, [1, 2, 3]);
    site.take(json!({})).await.ok(201);

    site.call("admin", "PUT /groups/prod", json!({"approval": "destinations"})).await.ok(200);
    site.call("operator", "PUT /groups/prod", off).await.ok(200);
    assert_eq!(site.place_taps().await, [0; 0]);
    assert_eq!(site.app.get("/samples").await.ok(200)["items"], json!([]));
    let request = site.call("admin", "PUT /groups/prod", on).await.ok(202);
    assert!(request.to_string().contains("may send records to Ampora"), "{request}");
}

#[tokio::test]
async fn a_replay_replaces_the_named_version_although_another_group_has_the_same_files() {
    let Site { app, .. } = Site::new("v0.146.0").await;
    app.upload_version("copy", PIPELINE).await;
    let group = json!({"selector": "env=test", "plan": "all-at-once", "configuration": {"name": "copy"}});
    app.set_group("test", group).await;
    app.upload_version("edge", &PIPELINE.replace("a.example", "b.example")).await;
    let (fleet, no_files) = (app.memory.view().fleet, BTreeMap::new());
    let running =
        ReplayLayers::of((&app.api, &no_files), &fleet, (fleet.group("prod").unwrap(), None), &[]).await.unwrap();
    let config = ReplayConfig { name: Some("edge".into()), version: Some(2), part: true, ..ReplayConfig::default() };
    let files = running.changed(&app.api, &fleet, config).await.unwrap().merge().await.unwrap();
    assert!(files.iter().any(|file| String::from_utf8_lossy(&file.body).contains("b.example")));
}

#[tokio::test]
async fn a_standing_tap_leaves_a_new_collector_and_an_agent_that_stays_away() {
    let site = Site::with_samples("v0.146.0").await;
    site.place_taps().await;
    site.report_failover(site.agents[0], "v0.200.0");
    assert_eq!(site.place_taps().await, [2, 3, 4]);
    site.app.release(site.agents[1], ReleaseReason::Lost);
    assert_eq!(site.plan().await, [2, 3, 4]);
    site.app.advance_fleet_time(121_000);
    assert_eq!(site.plan().await, [3, 4, 5]);
}

#[tokio::test]
async fn an_agent_that_waits_for_its_upgrade_is_not_restarted_for_a_tap() {
    let site = Site::with_samples("v0.146.0").await;
    site.app.add_package("otelcol@0.164.0", "linux-amd64");
    for number in 1..=5 {
        let uid = site.app.add_agent(number, &[("env", "prod"), (ampora_packaging::PLATFORM_ATTRIBUTE, "linux-amd64")]);
        site.app.report(uid, AgentUpdate { capabilities: Some(0x101b), ..AgentUpdate::default() });
    }
    assert_eq!(site.place_taps().await, [1, 2, 3]);
    let collector = json!({"name": "otelcol", "version": "0.164.0"});
    site.app.set_group("prod", json!({"plan": "slow-start", "collector": collector})).await;
    site.app.release(site.agents[0], ReleaseReason::Lost);
    site.app.advance_fleet_time(121_000);
    assert_eq!(site.plan().await, [2, 3]);
}

#[tokio::test]
async fn a_tap_that_fails_is_removed_and_tried_on_no_further_agent() {
    let site = Site::with_samples("v0.146.0").await;
    assert_eq!(site.plan().await, [1, 2, 3]);
    site.app.answer_offers(&site.agents[..1], ConfigStatus::Failed, "cannot start");
    assert_eq!(site.place_taps().await, [0; 0]);
    let reason = site.app.get("/groups/prod/samples").await.ok(200)["no_taps"].to_string();
    assert!(reason.contains("cannot start"), "{reason}");
}

#[tokio::test]
async fn temporary_taps_name_their_cost_first_and_end_with_their_sample() {
    let site = Site::with_samples("v0.200.0").await;
    assert_eq!(site.place_taps().await, [0; 0]);
    let refusal = site.take(json!({})).await.problem(409, "restarts_needed");
    assert!(refusal["detail"].as_str().unwrap().starts_with("3 agents get a temporary tap"), "{refusal}");
    let request = json!({"allow_restarts": true, "agents": [site.agents[4]]});
    let id = site.take(request.clone()).await.ok(201)["id"].as_str().unwrap().to_owned();
    assert_eq!(site.place_taps().await, [5]);
    site.take(request).await.problem(409, "limit_reached");
    site.call("operator", &format!("DELETE /samples/{id}"), Value::Null).await;
    assert_eq!(site.place_taps().await, [0; 0]);
}

#[tokio::test]
async fn a_group_has_few_samples_and_the_oldest_closed_one_makes_room() {
    let site = Site::with_samples("v0.146.0").await;
    for body in [json!({"records": 0}), json!({"seconds": 301}), json!({"signal": "traces"})] {
        assert!(site.take(body).await.status.is_client_error());
    }
    let mut ids = Vec::new();
    for _ in 0..GROUP_SAMPLES_MAX {
        ids.push(site.take(json!({})).await.ok(201)["id"].as_str().unwrap().to_owned());
    }
    site.take(json!({})).await.problem(409, "limit_reached");
    site.app.apply(MoveSamples { steps: vec![SampleStep::Close(ids[1].as_str().into())] }.into());
    site.take(json!({})).await.ok(201);
    site.app.get(&format!("/samples/{}", ids[1])).await.problem(404, "sample_not_found");

    let export = format!("POST /samples/{}/exports", ids[0]);
    site.call("viewer", &export, json!({})).await.problem(403, "forbidden");
    site.call("operator", &export, json!({"raw": true})).await.problem(403, "forbidden");
    site.app.upload_version("billing", "password: plain").await;
    site.call("operator", &export, json!({"configs": [{"name": "billing"}]})).await;
    let audit = site.call("admin", "GET /audit?action=configuration.read_raw", Value::Null).await.ok(200);
    assert_eq!(audit["items"][0]["target"], "billing");
    let refusal = site.call("operator", &export.replace("exports", "replays"), json!({})).await.json();
    assert!(refusal["detail"].as_str().unwrap().contains("--collector PATH"), "{refusal}");
}

#[tokio::test]
async fn the_timeline_of_a_group_has_its_samples() {
    let site = Site::with_samples("v0.146.0").await;
    site.place_taps().await;
    site.take(json!({})).await.ok(201);
    let event = site.app.get("/timeline?group=prod").await.ok(200)["items"][0].take();
    assert_eq!([&event["action"], &event["group"], &event["actor"]], ["sample.take", "prod", "operator"]);
    assert_eq!(event["text"], "Took a sample of prod");
}
