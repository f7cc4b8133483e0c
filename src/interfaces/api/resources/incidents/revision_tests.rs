//! Tests what users see of reverts, of the watch after a success, and of the revision behind a loss or repeated exits.

use ampora_fleet::proposal::{IncidentStep, LosingAgent, NoteIncidents, Step};
use ampora_fleet::records::{self, Alert, AlertCode, ConfigStatus, RevertOutcome};
use ampora_flow::{Cause, Loss, MeasuredLoss, Signal};
use ampora_index::flow::{ClusterFlow, FlowKey, FlowStatus, FlowStatuses, SharedLoss};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::incidents::Watched;

const EXIT: &str = "Agent process PID=7 exited unexpectedly, exit code=1.";
const ROLLBACK: &str = "`ampora rollouts rollback prod --to-revision 1`";

/// Returns a node whose agents have all confirmed revision 2, which has settled. `settings` are further ones of the group.
async fn on_second_revision(mut settings: Value) -> Watched {
    let node = Watched::new().await;
    node.app.upload_version("edge", "a: 2\n").await;
    let is_staged = settings.get("plan").is_some();
    settings["configuration"] = json!({"name": "edge"});
    node.app.set_group("prod", settings).await;
    if is_staged {
        node.app.open_to_all("prod", 10);
    }
    node.app.answer_offers(&node.agents, ConfigStatus::Applied, "");
    if is_staged {
        for step in [Step::Soak, Step::Pass, Step::Settle] {
            node.app.take_step("prod", step);
        }
    }
    node.app.record_census("prod");
    node
}

/// Like [`on_second_revision`], ten seconds after the success.
async fn after_success(settings: Value) -> Watched {
    let mut node = on_second_revision(settings).await;
    node.app.take_step("prod", Step::End);
    node.run(10);
    node
}

fn pausing_plan() -> Value {
    json!({"plan": {"stages": [{"percent": 100}], "on_gate": "pause"}})
}

async fn rollout(node: &Watched) -> Value {
    node.app.get("/rollouts").await.ok(200)["items"][0].clone()
}

async fn only_incident(node: &Watched) -> Value {
    let list = node.app.get("/incidents").await.ok(200);
    assert_eq!(list["items"].as_array().unwrap().len(), 1, "{list}");
    list["items"][0].clone()
}

/// Takes a step for the first agent, lets it confirm what it is offered then, and records a census.
fn move_first_agent(node: &Watched, step: Step) {
    node.app.take_step("prod", step);
    node.app.answer_offers(&node.agents[..1], ConfigStatus::Applied, "");
    node.app.record_census("prod");
}

fn revert_first_agent(node: &Watched, outcome: RevertOutcome) {
    let uid = node.agents[0];
    let offered_at = node.app.memory.view().fleet.agent(uid).unwrap().attempt().unwrap().offered_at;
    let loss = Loss { signal: Signal::Logs, cause: Cause::Failing, component: Some("otlp".into()), destination: None };
    let loss = MeasuredLoss { loss, received_per_minute: 600, sent_per_minute: 0 };
    node.app.take_step("prod", Step::Revert(vec![LosingAgent { uid, offered_at, loss, is_guest: false }]));
    move_first_agent(node, Step::NoteOutcomes(vec![(uid, outcome)]));
}

/// Returns the flow in which the first agent is losing data, without the figures of that loss.
fn losing_first_agent(node: &Watched) -> ClusterFlow {
    let statuses = FlowStatuses::default().replaced_by(vec![(node.agents[0], FlowStatus::Losing)]);
    ClusterFlow { statuses, ..ClusterFlow::default() }
}

fn exit_first_collector(node: &mut Watched, times: usize) {
    for _ in 0..times {
        node.run(150);
        node.app.report_health(node.agents[0], EXIT);
        node.app.report_health(node.agents[0], "");
    }
    node.run(10);
}

#[tokio::test]
async fn a_revert_changes_the_outcome_and_is_an_incident_until_the_revision_proves_innocent() {
    let mut node = after_success(json!({})).await;
    revert_first_agent(&node, RevertOutcome::Recovered);
    node.run(10);
    let incident = only_incident(&node).await;
    assert_eq!(incident["title"], "1 agent of prod was reverted from revision 2");
    assert_eq!([&incident["kind"], &incident["severity"]], ["agents_reverted", "warning"]);
    let detail = incident["detail"].as_str().unwrap();
    assert!(
        detail.starts_with("Data was lost: exporter `otlp` fails to send logs") && detail.contains(ROLLBACK),
        "{detail}"
    );
    let shown = rollout(&node).await;
    assert_eq!([&shown["state"], &shown["reason"]], ["partly_reverted", "1 agent lost data and was reverted"]);
    assert_eq!(shown["reverts"]["first"], json!({"agents": 1, "recovered": 1, "persisted": 0, "unknown": 0}));
    assert_eq!(node.column("/groups/prod/revisions", "outcome").await, ["partly_reverted", "succeeded"]);
    assert_eq!(node.app.get("/groups/prod").await.ok(200)["latest_rollout_state"], "partly_reverted");

    move_first_agent(&node, Step::OfferAgain(vec![node.agents[0]]));
    node.run(120);
    assert_eq!(only_incident(&node).await["id"], incident["id"], "the second try may yet fail");
    node.run(300);
    assert!(node.column("/incidents", "id").await.is_empty());
    let shown = rollout(&node).await;
    assert_eq!(shown["state"], "succeeded");
    assert_eq!(shown["reverts"]["offered_again"], 1);
}

#[tokio::test]
async fn a_rollout_that_ends_with_a_reverted_agent_says_so_in_the_timeline_and_in_its_notice() {
    let node = on_second_revision(json!({})).await;
    let body = json!({"url": "https://chat.example", "kinds": ["rollout.*"]});
    node.app.as_admin(Method::PUT, "/notifications/chat").json(&body).send().await.ok(201);
    revert_first_agent(&node, RevertOutcome::Persisted);
    node.app.take_step("prod", Step::End);
    let event = &node.app.get("/timeline?kind=rollout&group=prod").await.ok(200)["items"][0];
    assert_eq!(event["title"], "The rollout has ended with agents reverted from prod revision 2");
    assert_eq!(event["severity"], "warning");
    let fleet = node.app.memory.view().fleet;
    let notices: Vec<_> = fleet.backlog(fleet.notification("chat").unwrap()).collect();
    assert!(format!("{notices:?}").contains("1 agent lost data and was reverted"), "{notices:?}");
}

#[tokio::test]
async fn an_agent_that_still_loses_data_after_four_restarts_makes_the_incident_an_error() {
    let mut node = after_success(json!({})).await;
    revert_first_agent(&node, RevertOutcome::Recovered);
    node.run(10);
    move_first_agent(&node, Step::OfferAgain(vec![node.agents[0]]));
    node.run(30);
    revert_first_agent(&node, RevertOutcome::Persisted);
    node.app.set_flow(losing_first_agent(&node));
    node.run(10);
    let incident = only_incident(&node).await;
    assert_eq!(incident["severity"], "error");
    assert!(
        incident["detail"].as_str().unwrap().contains("1 agent still loses data after four restarts"),
        "{incident}"
    );
    assert_eq!(node.column("/incidents?state=all", "id").await.len(), 1);
}

#[tokio::test]
async fn a_resume_ends_the_watch_and_gives_the_revision_to_reverted_agents() {
    let mut node = after_success(json!({})).await;
    let shown = rollout(&node).await;
    assert_eq!(shown["watch"], json!({"until": "2023-11-15T22:13:20.000Z", "covers_data": true}));
    revert_first_agent(&node, RevertOutcome::Recovered);
    node.run(10);
    assert_eq!(node.app.desired_version(node.agents[0]).unwrap(), "edge@1");

    let path = format!("/rollouts/{}/resume", shown["id"].as_str().unwrap());
    for _ in 0..2 {
        let accepted = node.app.write(Method::POST, &path).send().await.ok(200);
        assert_eq!(accepted["state"], "succeeded");
        assert_eq!(accepted["watch"], Value::Null);
    }
    assert_eq!(node.app.desired_version(node.agents[0]).unwrap(), "edge@2");
    node.run(10);
    assert!(node.column("/incidents", "id").await.is_empty());
}

#[tokio::test]
async fn a_newer_revision_ends_the_watch() {
    let node = after_success(json!({})).await;
    let path = format!("/rollouts/{}", rollout(&node).await["id"].as_str().unwrap());
    node.app.upload_version("edge", "a: 3\n").await;
    node.app.set_group("prod", json!({"configuration": {"name": "edge"}})).await;
    assert_eq!(node.app.get(&path).await.ok(200)["watch"], Value::Null);
    node.app.write(Method::POST, &format!("{path}/resume")).send().await.problem(409, "rollout_over");
}

#[tokio::test]
async fn a_later_loss_names_the_last_revision_and_offers_the_rollback_if_no_agent_goes_back() {
    for (settings, offers_rollback) in [(json!({}), false), (pausing_plan(), true)] {
        let mut node = after_success(settings).await;
        node.run(600);
        let mut cluster_flow = losing_first_agent(&node);
        let place = FlowKey { destination: Some("gw:443".into()), signal: Signal::Logs, group: Some("prod".into()) };
        cluster_flow.figures.losses.insert(place, SharedLoss { agents: 1, since: node.app.memory.now().wall_time });
        node.app.set_flow(cluster_flow);
        node.run(60);
        let incident = only_incident(&node).await;
        let detail = incident["detail"].as_str().unwrap();
        let revision = "The last revision of prod is revision 2, rolled out 11 minutes ago: edge@1 → edge@2.";
        assert!(detail.contains(revision), "{detail}");
        assert_eq!(detail.contains(ROLLBACK), offers_rollback, "{detail}");
    }
}

#[tokio::test]
async fn the_incident_of_a_pause_goes_on_if_its_loss_outlasts_the_rollout() {
    let mut node = after_success(pausing_plan()).await;
    let fleet = node.app.memory.view().fleet.clone();
    let succeeded = fleet.rollout(fleet.group("prod").unwrap().rollout.unwrap()).unwrap();
    let paused = Alert {
        causes: vec![records::Cause::RevisionSpec { group: "prod".into(), spec: succeeded.to.id }],
        rollout: Some(succeeded.id),
        ..Alert::new(AlertCode::RolloutPaused)
    };
    node.app.apply(NoteIncidents { steps: vec![IncidentStep::Open(Box::new(paused))] }.into());
    let id = node.app.memory.view().fleet.open_incidents().next().unwrap().id;

    let mut cluster_flow = losing_first_agent(&node);
    let place = FlowKey { destination: Some("gw:443".into()), signal: Signal::Logs, group: Some("prod".into()) };
    cluster_flow.figures.losses.insert(place, SharedLoss { agents: 1, since: node.app.memory.now().wall_time });
    node.app.set_flow(cluster_flow);
    node.run(300);
    assert_eq!(only_incident(&node).await["kind"], "data_loss");
    assert_eq!(node.app.memory.view().fleet.open_incidents().next().unwrap().id, id);
}

#[tokio::test]
async fn a_collector_that_keeps_exiting_without_going_back_is_an_incident_that_names_the_revision() {
    let mut settings = pausing_plan();
    settings["flow"] = json!("off");
    let mut node = after_success(settings).await;
    exit_first_collector(&mut node, 2);
    assert_eq!(node.steps, 0);
    exit_first_collector(&mut node, 1);
    let incident = only_incident(&node).await;
    assert_eq!(incident["code"], "collector_exits");
    assert_eq!(incident["title"], "Collectors of prod keep exiting on revision 2");
    assert!(incident["detail"].as_str().unwrap().contains(ROLLBACK), "{incident}");

    node.app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    node.app.answer_offers(&node.agents, ConfigStatus::Applied, "");
    node.run(30);
    assert!(node.column("/incidents", "id").await.is_empty());
}

#[tokio::test]
async fn an_agent_that_goes_back_for_its_exits_changes_the_outcome_too() {
    let mut node = after_success(json!({})).await;
    exit_first_collector(&mut node, 3);
    assert_eq!(only_incident(&node).await["title"], "1 agent of prod was reverted from revision 2");
    node.app.record_census("prod");
    let shown = rollout(&node).await;
    assert_eq!(shown["state"], "partly_reverted");
    assert_eq!(shown["reverts"]["exited"], 1);
}
