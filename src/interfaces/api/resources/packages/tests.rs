//! Tests a group's collector: what a change tells, who must agree to it, and how its rollout treats downloads.

use ampora_fleet::proposal::{PutToken, Step};
use ampora_fleet::records::{
    AgentPackages, AgentUpdate, ConfigStatus, Obstacle, PackageState, PersonName, ReleaseReason, Role, RolloutState,
    Token,
};
use ampora_fleet::state::PackageNeed;
use ampora_ids::InstanceUid;
use ampora_packaging::{Fault, PLATFORM_ATTRIBUTE};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::{TestApp, TestResponse};

const FILES: &str = "receivers: {otlp: {protocols: {grpc: {endpoint: 'localhost:4317'}}}}\nexporters: {debug: }\n\
                     service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}\n";

fn collector(minor: u32) -> Value {
    json!({"collector": {"name": "otelcol", "version": format!("0.{minor}.0")}})
}

/// A node with the packages `otelcol@0.149.0` and `otelcol@0.164.0` for `linux-amd64`. The group `prod` runs `edge@1`.
struct Site {
    app: TestApp,
    agents: Vec<InstanceUid>,
}

impl Site {
    /// The group has one member for each platform. An empty one stands for a stock supervisor.
    async fn new(platforms: &[&str]) -> Self {
        let app = TestApp::new();
        ["otelcol@0.149.0", "otelcol@0.164.0"].iter().for_each(|id| app.add_package(id, "linux-amd64"));
        let add = |(number, platform): (u128, &str)| {
            let uid = app.add_agent(
                number,
                &[(PLATFORM_ATTRIBUTE, platform), ("env", "prod")][usize::from(platform.is_empty())..],
            );
            app.report(uid, AgentUpdate { capabilities: Some(0x101b), ..AgentUpdate::default() });
            uid
        };
        let site = Self { agents: (1..).zip(platforms.iter().copied()).map(add).collect(), app };
        site.app.upload_version("edge", FILES).await;
        site.settle(json!({"selector": "env=prod", "plan": "all-at-once", "configuration": {"name": "edge"}})).await;
        site
    }

    async fn settle(&self, body: Value) {
        self.app.set_group("prod", body).await;
        self.agents.iter().for_each(|uid| self.report(*uid, PackageState::Stored));
        self.app.answer_offers(&self.agents, ConfigStatus::Applied, "");
        self.app.take_step("prod", Step::End);
    }

    async fn settle_with_secret(&self) {
        self.call("PUT /secrets/key", json!({"value": "first value"})).await.ok(201);
        let exporter = "otlphttp: {endpoint: 'https://a.example', headers: {key: '${ampora:secret.key}'}}";
        self.app.upload_version("edge", &FILES.replace("debug: ", exporter).replace("debug", "otlphttp")).await;
        self.settle(json!({"configuration": {"name": "edge"}})).await;
    }

    /// Makes a call such as `PUT /groups/prod` as an administrator.
    async fn call(&self, line: &str, body: Value) -> TestResponse {
        let (method, path) = line.split_once(' ').unwrap();
        let request = self.app.as_admin(method.parse::<Method>().unwrap(), path);
        if body.is_null() { request.send().await } else { request.json(&body).send().await }
    }

    /// Lets an agent report one state for the collector of its group.
    fn report(&self, uid: InstanceUid, state: PackageState) {
        let fleet = self.app.memory.view().fleet;
        let (agent, group) = (fleet.agent(uid).unwrap(), fleet.group("prod").unwrap());
        let Some(file) = agent.package_in(group.assigned.as_ref().unwrap()) else { return };
        let mut packages: AgentPackages = agent.profile.packages.as_deref().cloned().unwrap_or_default();
        packages.states.retain(|(hash, _)| *hash != file.hash.0);
        packages.states.push((file.hash.0, state));
        self.app.report(uid, AgentUpdate { packages: Some(packages), ..AgentUpdate::default() });
    }

    async fn collector_of(&self, index: usize) -> Value {
        self.app.get(&format!("/agents/{}", self.agents[index])).await.ok(200)["collector"].take()
    }

    async fn assigned(&self) -> Value {
        self.app.get("/groups/prod").await.ok(200)["collector"]["version"].take()
    }

    /// Lets the planner work for an hour, and returns the state of the latest rollout with what it waits for.
    fn wait(&self) -> (RolloutState, Option<Obstacle>) {
        for _ in 0..12 {
            self.app.advance_fleet_time(300_000);
            self.app.plan_rollouts_since(ampora_time::FleetTime::ZERO);
        }
        let fleet = self.app.memory.view().fleet;
        let rollout = fleet.rollouts(None).next().unwrap();
        (rollout.state, rollout.progress.obstacle)
    }
}

#[tokio::test]
async fn the_effect_names_the_members_that_cannot_be_upgraded() {
    let site = Site::new(&["linux-amd64", "linux-amd64", "linux-arm64", ""]).await;
    let effect = site.call("PUT /groups/prod?dry_run=true", collector(164)).await.ok(200).to_string();
    for note in [
        "2 agents of prod will download otelcol@0.164.0, 18 MB in total",
        "1 agent (host-3) of prod cannot get the revision, because otelcol@0.164.0 has no file for linux-arm64",
        "1 agent (host-4) of prod cannot get otelcol@0.164.0, because only ampora-supervisor",
    ] {
        assert!(effect.contains(note), "{note}: {effect}");
    }
    site.app.set_group("prod", collector(164)).await;
    let [_, _, without_file, stock] = [0, 1, 2, 3].map(|index| site.collector_of(index));
    let (without_file, stock) = (without_file.await, stock.await);
    assert_eq!((&without_file["state"], &without_file["error"]), (&json!("failed"), &json!("no_file")));
    assert!(stock["state"] == "unmanaged" && stock["remedy"].as_str().unwrap().contains("enroll"), "{stock}");
    assert_eq!(site.app.filter_agents("collector_state=failed").await, [3]);
    assert!(site.app.filter_agents("collector=failed").await.is_empty(), "`collector` is a label");
}

#[tokio::test]
async fn a_member_that_keeps_its_collector_is_not_restarted_for_the_others() {
    let site = Site::new(&["linux-amd64", ""]).await;
    let hashes = || {
        let fleet = site.app.memory.view().fleet;
        let spec = fleet.group("prod").unwrap().assigned.clone().unwrap();
        [0, 1].map(|index| fleet.agent(site.agents[index]).unwrap().hash_of(&spec))
    };
    let before = hashes();
    site.app.set_group("prod", collector(164)).await;
    assert!(hashes()[0] != before[0] && hashes()[1] == before[1]);
}

/// The tenth failure of `docs/adr/2026-12-30-upgrades.md`: only what the host last reported counts.
#[tokio::test]
async fn an_agent_shows_each_state_of_its_upgrade_and_none_outlasts_its_cause() {
    let site = Site::new(&["linux-amd64"]).await;
    let (uid, state) = (site.agents[0], async || site.collector_of(0).await["state"].take());
    site.app.set_group("prod", collector(164)).await;
    assert_eq!(state().await, "waiting");
    site.report(uid, PackageState::failed(Fault::NoSpace.message("4 MB are free")));
    let failed = site.collector_of(0).await;
    assert_eq!((&failed["error"], &failed["message"]), (&json!("no_space"), &json!("4 MB are free")));
    assert!(failed["remedy"].as_str().unwrap().contains("free space"));
    site.report(uid, PackageState::Stored);
    assert_eq!(state().await, "starting");
    site.app.answer_offers(&[uid], ConfigStatus::Applied, "");
    assert_eq!(state().await, "running");
    site.app.set_group("prod", collector(149)).await;
    site.report(uid, PackageState::Downloading(40));
    assert_eq!((state().await, site.collector_of(0).await["percent"].take()), (json!("downloading"), json!(40)));
    site.app.release(uid, ReleaseReason::Lost);
    assert_eq!(state().await, "waiting");
}

#[tokio::test]
async fn a_slow_or_failed_download_neither_passes_nor_blocks_a_revision() {
    let site = Site::new(&["linux-amd64", ""]).await;
    site.app.set_group("prod", collector(164)).await;
    site.report(site.agents[0], PackageState::Downloading(10));
    assert_eq!(site.wait(), (RolloutState::Running, Some(Obstacle::Downloading)));
    site.report(site.agents[0], PackageState::failed(Fault::Download.message("503")));
    assert_eq!(site.wait(), (RolloutState::Running, Some(Obstacle::DownloadFailed)));
    site.report(site.agents[0], PackageState::Stored);
    site.app.answer_offers(&site.agents, ConfigStatus::Applied, "");
    assert_eq!(site.wait().0, RolloutState::Succeeded);
}

#[tokio::test]
async fn members_that_keep_their_collector_prove_nothing_about_the_new_one() {
    let site = Site::new(&["linux-amd64", ""]).await;
    site.app.release(site.agents[0], ReleaseReason::Lost);
    site.app.set_group("prod", collector(164)).await;
    assert_eq!(site.wait(), (RolloutState::Running, Some(Obstacle::CollectorUntried)));
}

#[tokio::test]
async fn a_stage_without_a_member_that_takes_the_collector_gets_one() {
    let site = Site::new(&[&["linux-amd64"][..], &[""; 20]].concat()).await;
    site.app.upload_version("edge", &format!("{FILES}processors: {{batch: }}\n")).await;
    let mut both = collector(164);
    both["configuration"] = json!({"name": "edge"});
    both["plan"] = json!({"stages": [{"percent": 5, "soak_seconds": 86_400}, {"percent": 100}]});
    site.app.set_group("prod", both).await;
    site.app.take_step(
        "prod",
        Step::Open { threshold: 0, named: vec![site.agents[1]], size: 1, frequent_reporters: Vec::new() },
    );
    site.wait();
    assert_eq!(site.app.desired_version(site.agents[0]).as_deref(), Some("edge@2"));
    assert_eq!(
        site.agents.iter().filter(|uid| site.app.desired_version(**uid).as_deref() == Some("edge@2")).count(),
        2
    );
}

#[tokio::test]
async fn a_rollout_does_not_succeed_while_many_hosts_cannot_store_the_collector() {
    let site = Site::new(&["linux-amd64"; 3]).await;
    site.app.set_group("prod", collector(164)).await;
    site.report(site.agents[0], PackageState::failed(Fault::Untrusted.message("no key")));
    site.agents[1..].iter().for_each(|uid| site.report(*uid, PackageState::Stored));
    site.app.answer_offers(&site.agents[1..], ConfigStatus::Applied, "");
    assert_eq!(site.wait(), (RolloutState::Running, Some(Obstacle::DownloadFailed)));
}

/// The eleventh failure.
#[tokio::test]
async fn a_host_that_was_absent_needs_the_collector_when_it_returns() {
    let mut site = Site::new(&["linux-amd64", "linux-amd64"]).await;
    let absent = site.agents.pop().unwrap();
    site.app.release(absent, ReleaseReason::Lost);
    site.settle(collector(164)).await;
    let fleet = site.app.memory.view().fleet;
    let agent = fleet.agent(absent).unwrap();
    let desired = fleet.desired(agent);
    let [(PackageNeed::Now, spec)] = fleet.needed_packages(agent, &desired)[..] else { panic!("{desired:?}") };
    assert_eq!(agent.choice_in(spec).unwrap().package.to_string(), "otelcol@0.164.0");
}

/// The seventeenth failure.
#[tokio::test]
async fn the_effect_warns_if_the_old_collector_could_not_read_the_new_offsets() {
    let site = Site::new(&["linux-amd64"]).await;
    let warns = async |minor| {
        let effect = site.call("PUT /groups/prod?dry_run=true", collector(minor)).await.ok(200);
        effect.to_string().contains("cannot read the offsets")
    };
    assert!(!warns(164).await);
    let files = "extensions: {file_storage: }\nreceivers: {filelog: {include: [a.log], storage: file_storage}}\nexporters: {debug: }\n\
                 service: {extensions: [file_storage], pipelines: {logs: {receivers: [filelog], exporters: [debug]}}}\n";
    site.app.upload_version("edge", files).await;
    site.settle(json!({"configuration": {"name": "edge"}})).await;
    assert_eq!([warns(149).await, warns(164).await], [false, true], "the host runs 0.120");
}

#[tokio::test]
async fn a_collector_stays_with_new_files_and_returns_with_old_ones() {
    let site = Site::new(&["linux-amd64"]).await;
    site.settle(collector(149)).await;
    site.app.upload_version("edge", &format!("{FILES}processors: {{batch: }}\n")).await;
    site.settle(json!({"configuration": {"name": "edge"}})).await;
    assert_eq!(site.assigned().await, "0.149.0");
    let mut both = collector(164);
    both["configuration"] = json!({"name": "edge", "version": 1});
    site.settle(both).await;
    for version in ["0.149.0", "0.164.0"] {
        site.call(&format!("DELETE /packages/otelcol/versions/{version}"), Value::Null)
            .await
            .problem(409, "package_in_use");
    }
    site.call("POST /groups/prod/rollback", Value::Null).await.ok(200);
    assert_eq!(
        (site.assigned().await, site.app.desired_version(site.agents[0])),
        (json!("0.149.0"), Some("edge@2".into()))
    );
    site.settle(json!({"collector": null})).await;
    assert_eq!(site.assigned().await, Value::Null);
}

#[tokio::test]
async fn a_collector_must_exist_and_needs_a_configuration() {
    let site = Site::new(&[]).await;
    assert!(
        site.call("PUT /groups/prod", collector(150)).await.json()["detail"].as_str().unwrap().contains("packages put")
    );
    let mut bare = collector(164);
    bare["selector"] = "env=test".into();
    site.call("PUT /groups/test", bare).await.problem(422, "validation_failed");
    assert_eq!(site.call("DELETE /packages/otelcol/versions/0.164.0", Value::Null).await.status, 204);
    site.app.get("/packages/otelcol/versions/0.164.0").await.problem(404, "package_not_found");
}

#[tokio::test]
async fn policies_and_approval_see_a_new_collector() {
    let site = Site::new(&["linux-amd64"]).await;
    let policy = json!({"expression": "group.collector.version in ['0.164.0']", "message": "Too old.", "mode": "deny"});
    // The group breaks the policy already, which excuses no new collector.
    site.call("PUT /policies/recent", policy).await.ok(201);
    site.call("PUT /groups/prod", collector(149)).await.problem(422, "policy_denied");
    let admin = Token::clone(site.app.memory.view().fleet.token_with_id("admin").unwrap());
    site.app.apply(PutToken { token: Token { owner: PersonName::parse("ann"), role: Role::Admin, ..admin } }.into());
    site.call("PUT /groups/prod", json!({"approval": "destinations"})).await.ok(200);
    let request = site.call("PUT /groups/prod?comment=upgrade", collector(164)).await.ok(202).to_string();
    assert!(
        request.contains("will run another collector: otelcol@0.164.0") && request.contains("SHA-256"),
        "{request}"
    );
    assert_eq!(site.assigned().await, Value::Null);
}

#[tokio::test]
async fn an_upgrade_that_no_host_takes_does_not_succeed() {
    let site = Site::new(&[""]).await;
    site.app.set_group("prod", collector(164)).await;
    assert_eq!(site.wait(), (RolloutState::Running, Some(Obstacle::CollectorUntried)));
}

#[tokio::test]
async fn a_new_secret_does_not_turn_an_upgrade_that_no_host_takes_into_a_success() {
    let site = Site::new(&[""]).await;
    site.settle_with_secret().await;
    site.app.set_group("prod", collector(164)).await;
    site.wait();
    for value in ["second value", "third value"] {
        site.call("PUT /secrets/key", json!({"value": value})).await.ok(200);
        site.app.answer_offers(&site.agents, ConfigStatus::Applied, "");
        assert_eq!(site.wait(), (RolloutState::Running, Some(Obstacle::CollectorUntried)));
        assert_eq!(site.app.get("/rollouts").await.ok(200)["items"][1]["state"], "replaced");
    }
}

#[tokio::test]
async fn a_success_names_the_hosts_that_were_left_behind() {
    let site = Site::new(&["linux-amd64", "linux-arm64", ""]).await;
    site.app.set_group("prod", collector(164)).await;
    site.report(site.agents[0], PackageState::Stored);
    site.app.answer_offers(&site.agents[..1], ConfigStatus::Applied, "");
    assert_eq!(site.wait().0, RolloutState::Succeeded);
    let reason = site.app.get("/rollouts").await.ok(200)["items"][0]["reason"].to_string();
    assert!(reason.contains("2 agents (host-2, host-3) did not get otelcol@0.164.0"), "{reason}");
    assert_eq!(site.app.filter_agents("group=prod, collector_state!=running").await, [2, 3]);
}

#[tokio::test]
async fn a_host_that_cannot_take_the_package_gets_new_values_unless_it_refuses_them() {
    for platform in ["linux-amd64", "linux-arm64"] {
        let site = Site::new(&[platform]).await;
        let uid = site.agents[0];
        let renew = async |value: &str| {
            assert!(site.call("PUT /secrets/key", json!({"value": value})).await.status.is_success());
            site.wait();
            site.app.plan_overlays(&mut ampora_rollouts::overlays::OverlayPlanner::default());
        };
        let offer = || {
            let fleet = site.app.memory.view().fleet;
            let agent = fleet.agent(uid).unwrap();
            let spec = fleet.offered_spec(agent).unwrap();
            let value = agent.secrets_of(&spec).find_map(|(_, id)| fleet.secret_value(id?)).unwrap();
            assert!(spec.collector().is_none());
            (value.version, agent.hash_of(&spec))
        };
        site.settle_with_secret().await;
        let first = offer();
        site.app.set_group("prod", collector(164)).await;
        site.report(uid, PackageState::failed(Fault::Untrusted.message("no key")));
        renew("second value").await;
        let (version, hash) = offer();
        assert!(version == 2 && hash != first.1, "{platform}");

        site.report(uid, PackageState::Downloading(10));
        renew("second value").await;
        assert_eq!(offer(), (2, hash), "another try of the download restarts nothing");
        site.app.report(uid, AgentUpdate { sent_hash: Some(hash), ..AgentUpdate::default() });
        site.app.report_config(uid, &hash.to_string(), ConfigStatus::Failed, "no");
        assert_eq!(offer(), first);
    }
}

#[tokio::test]
async fn a_host_on_a_replaced_revision_gets_new_values_although_its_rollback_target_is_revoked() {
    let site = Site::new(&["linux-amd64"]).await;
    let revoke = async |value| site.call("PUT /secrets/key", json!({"value": value, "revoke_old": true})).await.ok(200);
    site.settle_with_secret().await;
    site.app.set_group("prod", json!({"plan": "slow-start"})).await;
    revoke("second value").await;
    site.app.open_to_all("prod", 1);
    site.app.answer_offers(&site.agents, ConfigStatus::Applied, "");
    site.app.set_group("prod", collector(164)).await;
    site.report(site.agents[0], PackageState::failed(Fault::Untrusted.message("no key")));
    revoke("third value").await;
    site.wait();
    site.app.plan_overlays(&mut ampora_rollouts::overlays::OverlayPlanner::default());
    let fleet = site.app.memory.view().fleet;
    let agent = fleet.agent(site.agents[0]).unwrap();
    let spec = fleet.offered_spec(agent).unwrap();
    assert_eq!(agent.secrets_of(&spec).find_map(|(_, id)| fleet.secret_value(id?)).unwrap().version, 3);
}
