//! Tests incidents from their causes to the lists that show them.

use ampora_fleet::proposal::{PutTeam, PutToken};
use ampora_fleet::records::{Cause, ConfigStatus, ReleaseReason, Role, TEAM_LABEL, Token};
use ampora_flow::Signal;
use ampora_index::flow::{ClusterFlow, FlowKey, Observations, SharedLoss, SourceRate};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::incidents::Watched;

impl Watched {
    async fn texts(&self) -> Vec<Value> {
        self.column("/incidents", "text").await
    }

    /// Returns the kinds of the notices that a notification has yet to deliver.
    fn backlog(&self, notification: &str) -> Vec<&'static str> {
        let fleet = self.app.memory.view().fleet;
        let notices = fleet.backlog(fleet.notification(notification).unwrap());
        notices.map(|notice| notice.kind.as_str()).collect()
    }

    /// Sets the rates of logs that the receivers of `prod` get.
    fn receive(&self, rates: &[(&str, f64)]) {
        let receivers = rates.iter().map(|(id, rate)| (Some((*id).into()), *rate));
        let all = receivers.chain([(None, rates.iter().map(|(_, rate)| rate).sum())]);
        let mut observations = Observations::default();
        if !rates.is_empty() {
            let sources = all.map(|(id, rate)| ((Signal::Logs, id), SourceRate { rate, age_ms: 0 }));
            observations.add_sources(&"prod".into(), sources);
        }
        self.app.set_flow(ClusterFlow { observations: Some(observations), ..ClusterFlow::default() });
    }

    /// Returns a node whose two sources have been steady for long enough.
    async fn steady() -> Self {
        let mut node = Self::new().await;
        node.receive(&[("otlp", 90.0), ("file_log", 10.0)]);
        node.run(1_900);
        assert_eq!(node.steps, 0, "a quiet fleet adds nothing to the log");
        node
    }
}

#[tokio::test]
async fn agents_with_one_error_are_one_incident_that_names_their_label() {
    let mut node = Watched::new().await;
    for (port, uid) in (4317..).zip(&node.agents[..3]) {
        node.app.report_health(*uid, &format!("cannot bind port {port}"));
    }
    node.run(20);
    assert_eq!(node.steps, 0, "a collector that is starting is no incident");
    node.run(600);
    let text = "3 agents of prod are unhealthy. All have rack=a. The error is: cannot bind port 4317.";
    assert_eq!((node.texts().await, node.steps), (vec![json!(text)], 1));
    let listed = node.app.get("/incidents").await.ok(200);
    assert_eq!(node.app.get("/summary").await.ok(200)["incidents"], listed["items"]);
    assert_eq!(listed["items"][0]["code"], "unhealthy");
    let filter = node.column("/incidents", "filter").await.remove(0);
    assert_eq!(node.app.filter_agents(filter.as_str().unwrap()).await, [1, 2, 3]);

    node.agents.iter().for_each(|uid| node.app.report_health(*uid, ""));
    node.run(20);
    assert!(node.texts().await.is_empty() && node.column("/incidents?state=all", "until").await[0].is_string());
}

#[tokio::test]
async fn an_incident_of_forty_groups_is_shown_and_announced_for_the_last_one() {
    for joins_later in [false, true] {
        let mut node = Watched::new().await;
        let mut agents = Vec::new();
        for number in 1..=40_u128 {
            let name = format!("g{number:02}");
            agents.push(node.app.add_agent(100 + number, &[("env", name.as_str())]));
            node.app.set_group(&name, json!({"selector": format!("env={name}")})).await;
        }
        for (name, group) in [("all", None), ("first", Some("g01")), ("last", Some("g40")), ("other", Some("prod"))] {
            let body = json!({"url": "https://chat.example", "kinds": ["incident.*"], "group": group});
            node.app.as_admin(Method::PUT, &format!("/notifications/{name}")).json(&body).send().await.ok(201);
        }
        for uid in &agents[..39] {
            node.app.report_health(*uid, "broken");
        }
        if joins_later {
            node.run(60);
            assert_eq!(node.column("/incidents", "title").await, ["39 agents are unhealthy"]);
            assert!(node.column("/incidents?group=g40", "id").await.is_empty());
            assert!(node.backlog("last").is_empty());
        }
        node.app.report_health(agents[39], "broken");
        node.run(60);
        let timeline = "/timeline?group=g40&kind=incident";
        assert_eq!(node.column("/incidents?group=g40", "title").await, ["40 agents are unhealthy"]);
        assert_eq!(node.column(timeline, "action").await, ["incident.opened"]);
        assert_eq!(node.backlog("last"), ["incident.opened"]);

        for uid in &agents {
            node.app.report_health(*uid, "");
        }
        node.run(30);
        assert_eq!(node.column("/incidents?state=all", "id").await.len(), 1);
        assert_eq!(node.column(timeline, "action").await, ["incident.closed", "incident.opened"]);
        for name in ["all", "first", "last"] {
            assert_eq!(node.backlog(name), ["incident.opened", "incident.closed"], "{name}");
        }
        assert!(node.backlog("other").is_empty());
    }
}

#[tokio::test]
async fn a_flapping_cause_stays_one_incident_and_is_announced_seldom() {
    let mut node = Watched::new().await;
    for error in ["queue is full", ""].into_iter().cycle().take(120) {
        node.app.report_health(node.agents[0], error);
        node.run(60);
    }
    assert_eq!((node.column("/incidents?state=all", "id").await.len(), node.steps), (1, 3));
    node.run(3_600);
    node.app.report_health(node.agents[0], "queue is full");
    node.run(60);
    assert_eq!(
        node.column("/incidents?state=all", "until").await.iter().map(Value::is_null).collect::<Vec<_>>(),
        [true, false]
    );
}

#[tokio::test]
async fn a_revision_that_fails_is_one_incident_from_its_first_failure_to_its_end() {
    let mut node = Watched::new().await;
    node.app.upload_version("edge", "a: 2\n").await;
    node.app.set_group("prod", json!({"configuration": {"name": "edge"}})).await;
    node.app.answer_offers(&node.agents[..1], ConfigStatus::Failed, "unknown setting a");
    node.run(10);
    assert_eq!(node.column("/incidents", "kind").await, ["agents_failing"]);
    let ids = node.column("/incidents", "id").await;
    node.app.answer_offers(&node.agents[1..], ConfigStatus::Failed, "unknown setting a");
    node.app.plan_rollouts();
    node.run(60);
    assert_eq!(node.column("/incidents?state=all", "title").await, ["prod could not roll out revision 2"]);
    assert_eq!(node.column("/incidents", "id").await, ids);
    let failure = &node.app.get("/configurations/edge").await.ok(200)["failures"][0];
    assert_eq!((&failure["version"], &failure["revision_number"]), (&json!(2), &json!(2)));

    node.app.answer_offers(&node.agents, ConfigStatus::Applied, "");
    node.app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    node.run(10);
    assert!(node.texts().await.is_empty());
}

#[tokio::test]
async fn groups_that_lose_data_to_one_destination_are_one_incident() {
    let mut node = Watched::new().await;
    node.app.set_group("lab", json!({"selector": "env=lab"})).await;
    let mut cluster_flow = ClusterFlow::default();
    for (group, signal) in [("prod", Signal::Logs), ("prod", Signal::Traces), ("lab", Signal::Logs)] {
        let place = FlowKey { destination: Some("gw.example:443".into()), signal, group: Some(group.into()) };
        cluster_flow.figures.losses.insert(place, SharedLoss { agents: 2, since: node.app.memory.now().wall_time });
    }
    node.app.set_flow(cluster_flow);
    node.run(60);
    assert_eq!(node.column("/incidents", "groups").await, [json!(["lab", "prod"])]);

    // The figures of a node are missing, so their absence proves nothing.
    node.app.set_flow(ClusterFlow { missing: vec![ampora_ids::NodeId(2)], ..ClusterFlow::default() });
    node.run(600);
    assert_eq!(node.column("/incidents?group=lab", "kind").await, ["data_loss"]);
    node.app.set_flow(ClusterFlow::default());
    node.run(130);
    assert_eq!((node.texts().await.len(), node.steps), (0, 2));
}

#[tokio::test]
async fn the_destinations_that_fail_during_a_rollout_are_one_incident() {
    let mut node = Watched::new().await;
    let lose = |node: &Watched, cluster_flow: &mut ClusterFlow, destination: &str, signal| {
        let place = FlowKey { destination: Some(destination.into()), signal, group: Some("prod".into()) };
        cluster_flow.figures.losses.insert(place, SharedLoss { agents: 2, since: node.app.memory.now().wall_time });
    };
    let mut cluster_flow = ClusterFlow::default();
    lose(&node, &mut cluster_flow, "earlier:443", Signal::Logs);
    node.run(10);
    node.app.upload_version("edge", "a: 2\n").await;
    node.app.set_group("prod", json!({"configuration": {"name": "edge"}})).await;
    lose(&node, &mut cluster_flow, "a:443", Signal::Logs);
    lose(&node, &mut cluster_flow, "b:443", Signal::Traces);
    node.app.set_flow(cluster_flow);
    node.run(60);
    let texts = [
        "prod loses traces and logs. 2 agents lose traces and logs on the way to a:443 and b:443. The rollout of prod \
         revision 2 is under way: edge@1 → edge@2.",
        "prod loses logs. 2 agents lose logs on the way to earlier:443.",
    ];
    assert_eq!(node.texts().await, texts);
}

#[tokio::test]
async fn each_of_many_destinations_is_a_cause_of_its_incident() {
    let mut node = Watched::new().await;
    node.app.upload_version("edge", "a: 2\n").await;
    node.app.set_group("prod", json!({"configuration": {"name": "edge"}})).await;
    let mut cluster_flow = ClusterFlow::default();
    for number in 0..100 {
        let destination = Some(format!("host-{number:02}:443").into());
        let place = FlowKey { destination, signal: Signal::Logs, group: Some("prod".into()) };
        cluster_flow.figures.losses.insert(place, SharedLoss { agents: 2, since: node.app.memory.now().wall_time });
    }
    node.app.set_flow(cluster_flow);
    node.run(60);
    let fleet = node.app.memory.view().fleet;
    let last = Cause::LossTo("host-99:443".into());
    assert_eq!(fleet.open_incidents().filter(|incident| incident.alert.causes.contains(&last)).count(), 1);
}

#[tokio::test]
async fn a_loss_beyond_the_limit_of_alerts_still_has_an_incident() {
    let mut node = Watched::new().await;
    node.app.set_group("lab", json!({"selector": "env=lab"})).await;
    let mut cluster_flow = ClusterFlow::default();
    for number in 0..12 {
        let group = if number < 11 { "prod" } else { "lab" };
        let destination = Some(format!("host-{number}:443").into());
        let place = FlowKey { destination, signal: Signal::Logs, group: Some(group.into()) };
        let loss = SharedLoss { agents: 12 - number, since: node.app.memory.now().wall_time };
        cluster_flow.figures.losses.insert(place, loss);
    }
    node.app.set_flow(cluster_flow);
    node.run(60);
    assert_eq!(node.column("/incidents?group=lab", "kind").await, ["data_loss"]);
    assert_eq!(node.texts().await.len(), 10);
}

#[tokio::test]
async fn an_error_beyond_the_limit_of_alerts_still_has_an_incident() {
    let mut node = Watched::new().await;
    node.app.set_group("lab", json!({"selector": "env=lab"})).await;
    for (number, letter) in (100..).zip('g'..='z') {
        for twin in [number, number + 100] {
            let uid = node.app.add_agent(twin, &[("env", "other")]);
            node.app.report_health(uid, &format!("the {letter}{letter}{letter} is broken"));
        }
    }
    let in_lab = node.app.add_agent(300, &[("env", "lab")]);
    node.app.report_health(in_lab, "something rare");
    node.run(60);
    assert_eq!(node.column("/incidents?group=lab", "title").await, ["1 agent of lab is unhealthy"]);
}

#[tokio::test]
async fn a_source_that_stops_beside_others_is_a_silence_until_it_returns() {
    let mut node = Watched::steady().await;
    node.receive(&[("otlp", 90.0), ("file_log", 0.0)]);
    node.run(290);
    assert_eq!(node.steps, 0);
    node.run(10);
    assert!(node.texts().await[0].as_str().unwrap().contains("The logs of file_log have stopped"));
    node.receive(&[("otlp", 0.0), ("file_log", 0.0)]);
    node.run(3_000);
    assert_eq!(node.column("/incidents?state=all", "kind").await, ["silence"]);

    // Another node takes over, and has never seen the sources.
    let ids = node.column("/incidents", "id").await;
    (node.watches, node.recorder) = Default::default();
    node.run(3_000);
    assert_eq!(node.column("/incidents", "id").await, ids);
    node.receive(&[("otlp", 90.0), ("file_log", 10.0)]);
    node.run(20);
    assert!(node.texts().await.is_empty());
}

#[tokio::test]
async fn a_silence_that_is_over_stays_closed_and_keeps_its_text() {
    let mut node = Watched::steady().await;
    node.receive(&[("otlp", 0.0), ("file_log", 0.0)]);
    node.run(600);
    let saved = serde_json::to_string(&node.watches).unwrap();
    node.receive(&[("otlp", 90.0), ("file_log", 10.0)]);
    node.run(30);

    // The node is killed, and returns with the watches that it has saved. It has no figures yet.
    (node.watches, node.recorder) = (serde_json::from_str(&saved).unwrap(), Default::default());
    node.receive(&[]);
    node.run(30);
    assert!(node.texts().await.is_empty());
    node.run(900);
    assert_eq!(node.column("/incidents?state=all", "kind").await, ["monitoring_gap", "silence"]);
}

#[tokio::test]
async fn a_supervisor_that_returns_after_a_shutdown_has_time_to_start() {
    let mut node = Watched::new().await;
    node.app.report_health(node.agents[0], ampora_fleet::records::SHUTDOWN_ERROR);
    node.app.release(node.agents[0], ReleaseReason::Goodbye);
    node.run(600);
    node.app.report_health(node.app.add_agent(1, &[("env", "prod")]), ampora_fleet::records::SHUTDOWN_ERROR);
    node.run(20);
    assert_eq!(node.steps, 0);
    node.run(60);
    assert_eq!(node.column("/incidents", "kind").await, ["agents_failing"]);
}

#[tokio::test]
async fn a_removed_receiver_and_a_group_without_the_alarm_are_no_silence() {
    let mut node = Watched::steady().await;
    node.receive(&[("otlp", 90.0)]);
    node.run(900);
    node.app.set_group("prod", json!({"silence_after_seconds": 0})).await;
    node.receive(&[("otlp", 0.0)]);
    node.run(900);
    assert_eq!(node.steps, 0);
}

#[tokio::test]
async fn missing_figures_are_not_called_silence() {
    let mut node = Watched::steady().await;
    node.receive(&[]);
    node.run(900);
    assert_eq!(node.column("/incidents?state=all", "kind").await, ["monitoring_gap"]);
}

#[tokio::test]
async fn the_loss_of_all_agents_takes_one_step_for_their_group() {
    for reason in [ReleaseReason::Goodbye, ReleaseReason::Lost] {
        let mut node = Watched::steady().await;
        node.agents.iter().for_each(|uid| node.app.release(*uid, reason));
        node.receive(&[]);
        node.run(3_000);
        assert_eq!(
            (node.column("/incidents", "title").await, node.steps),
            (vec![json!("prod has no connected agent")], 1)
        );
    }
}

#[tokio::test]
async fn agents_have_time_to_return_after_the_only_node_was_down() {
    let mut node = Watched::steady().await;
    node.agents.iter().for_each(|uid| node.app.release(*uid, ReleaseReason::Drained));
    node.receive(&[]);
    node.app.advance_fleet_time(600_000);
    node.app.advance_wall_time(600_000);
    node.run(100);
    assert_eq!(node.steps, 0);
    node.run(40);
    assert_eq!(node.column("/incidents", "title").await, ["prod has no connected agent"]);
}

#[tokio::test]
async fn a_group_whose_agents_have_moved_is_not_silent() {
    let mut node = Watched::steady().await;
    node.app.set_group("next", json!({"selector": "env=prod", "priority": 5})).await;
    node.receive(&[]);
    node.run(900);
    assert_eq!(node.steps, 0);
}

#[tokio::test]
async fn a_team_sees_only_the_incidents_and_events_of_its_agents() {
    let mut node = Watched::new().await;
    node.app.apply(PutTeam { name: "pay".into(), description: None }.into());
    node.app.add_token("pay", Role::Viewer, None);
    let token = Token::clone(node.app.memory.view().fleet.token_with_id("pay").unwrap());
    node.app.apply(PutToken { token: Token { team: Some("pay".into()), ..token } }.into());
    node.app.as_admin(Method::PUT, "/groups/prod").json(&json!({"admitted_teams": ["*"]})).send().await.ok(200);
    let own = node.app.add_agent(20, &[("env", "prod")]);
    let labels = node.app.as_admin(Method::PUT, &format!("/agents/{own}/labels"));
    labels.json(&json!({TEAM_LABEL: "pay"})).send().await.ok(200);
    node.app.report_health(own, "ours");
    node.app.report_health(node.agents[0], "theirs");
    node.run(60);
    assert_eq!(node.texts().await.len(), 2);
    for path in ["/incidents", "/timeline", "/summary"] {
        let seen =
            node.app.request(Method::GET, &format!("/api/v1{path}")).role("pay").send().await.ok(200).to_string();
        assert!(seen.contains("ours") && !seen.contains("theirs") && !seen.contains("of 11"), "{path}: {seen}");
    }
}
