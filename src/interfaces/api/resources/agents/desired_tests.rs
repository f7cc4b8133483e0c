//! Tests how agents, groups and the summary show an agent that does not run its group's version.

use std::sync::Arc;

use ampora_api_types::agents::{AgentState, ConfigCondition};
use ampora_fleet::records::{Admission, AgentRecord, ConfigStatus, Group};
use ampora_ids::InstanceUid;
use ampora_index::state::config_condition;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::TestApp;

fn uid(number: u128) -> InstanceUid {
    InstanceUid::from_u128(number)
}

/// Assigns a new version to `prod` all at once, and returns its hash and the id of its rollout.
async fn assign(app: &TestApp, text: &str) -> (String, String) {
    app.upload_version("edge", text).await;
    let body = json!({"selector": "env=prod", "configuration": {"name": "edge"}, "plan": "all-at-once"});
    let group = app.set_group("prod", body).await;
    let [hash, rollout] = [&group["configuration"]["hash"], &group["latest_rollout"]].map(|it| it.as_str().unwrap());
    (hash.to_owned(), rollout.to_owned())
}

/// Creates four members of `prod` that run `edge@1`. Also returns the result of [`assign`].
async fn running_fleet() -> (TestApp, String, String) {
    let app = TestApp::new();
    let agents = [1, 2, 3, 4].map(|number| app.add_agent(number, &[("env", "prod")]));
    let (hash, rollout) = assign(&app, "a: 1\n").await;
    for agent in agents {
        app.report_config(agent, &hash, ConfigStatus::Applied, "");
    }
    (app, hash, rollout)
}

/// Returns `reason` and the numbers of the desired and the withheld version, on which an agent and its row must agree.
async fn rollout_history(app: &TestApp, number: u128) -> Value {
    let agent = app.get(&format!("/agents/{}", uid(number))).await.ok(200);
    let rows = app.get(&format!("/agents?fields=row&uids={}", uid(number))).await.ok(200);
    let [of_agent, of_row] = [&agent["config"], &rows["items"][0]["config"]]
        .map(|config| json!([config["reason"], config["desired"]["version"], config["withheld"]["version"]]));
    assert_eq!(of_agent, of_row);
    of_agent
}

/// Returns the agents that the filter of an incident lists, or `None` if the summary has no such incident.
async fn agents_of_incident(app: &TestApp, code: &str) -> Option<Vec<u128>> {
    app.record_incidents();
    let summary = app.get("/summary").await.ok(200);
    let incident = summary["incidents"].as_array().unwrap().iter().find(|incident| incident["code"] == code)?;
    let agents = app.filter_agents(incident["filter"].as_str().unwrap()).await;
    assert_eq!(incident["agents"], agents.len(), "{incident}");
    Some(agents)
}

async fn steer(app: &TestApp, rollout: &str, command: &str) {
    app.write(Method::POST, &format!("/rollouts/{rollout}/{command}")).send().await.ok(200);
}

#[tokio::test]
async fn a_failure_stays_visible_after_the_agent_has_returned() {
    let (app, old, first_rollout) = running_fleet().await;
    let (new, rollout) = assign(&app, "a: 2\n").await;
    app.report_config(uid(1), &new, ConfigStatus::Failed, "refused: password=hunter22");
    assert_eq!(rollout_history(&app, 1).await, json!(["failed", 1, 2]));
    app.report_config(uid(1), &old, ConfigStatus::Applied, "");
    assert_eq!(rollout_history(&app, 1).await, json!(["failed", 1, 2]));
    assert_eq!(rollout_history(&app, 2).await, json!(["applying", 2, null]));

    let config = &app.get(&format!("/agents/{}", uid(1))).await.ok(200)["config"];
    let row = &app.get("/agents?fields=row&limit=1").await.ok(200)["items"][0]["config"];
    assert_eq!([&config["error"], &row["error"]], ["refused: password=[REDACTED]"; 2]);
    let hint = config["hint"].as_str().unwrap();
    assert!(hint.contains("has returned to edge@1") && hint.contains("agents push"), "{hint}");
    assert_eq!(agents_of_incident(&app, "config_failed").await, Some(vec![1]));

    app.plan_rollouts();
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!((&group["failed"], &group["latest_rollout"]), (&json!(1), &json!(rollout)));
    assert_eq!(app.filter_agents(&format!("failed_in={rollout}")).await, [1]);
    assert!(app.filter_agents(&format!("failed_in={first_rollout}")).await.is_empty());
    assert!(app.filter_agents(&format!("offered_in={rollout}")).await.contains(&1), "the agent has returned");
    assert!(!app.filter_agents(&format!("offered_in!={rollout}")).await.contains(&1));
    let put = app.write(Method::PUT, "/groups/failed").json(&json!({"selector": "failed_in=1"}));
    put.send().await.problem(422, "reserved_key");
}

#[tokio::test]
async fn a_blocked_revision_leads_to_the_agents_that_failed() {
    let (app, old, _) = running_fleet().await;
    let (new, _) = assign(&app, "a: 2\n").await;
    for number in 1..=3 {
        app.report_config(uid(number), &new, ConfigStatus::Failed, "no such receiver");
        app.report_config(uid(number), &old, ConfigStatus::Applied, "");
    }
    app.plan_rollouts();
    assert_eq!(agents_of_incident(&app, "revision_blocked").await, Some(vec![1, 2, 3]));
    assert_eq!(rollout_history(&app, 4).await, json!(["revision_blocked", 1, 2]));
    assert_eq!(app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200)["failed"], 0);
    assert_eq!(agents_of_incident(&app, "revision_blocked").await, None);
    assert_eq!(rollout_history(&app, 4).await, json!(["current", 1, null]));
}

#[tokio::test]
async fn an_agent_that_has_left_the_group_follows_its_rollback() {
    let (app, old, _) = running_fleet().await;
    let (new, rollout) = assign(&app, "a: 2\n").await;
    app.report_config(uid(1), &new, ConfigStatus::Applied, "");
    app.write(Method::PUT, &format!("/agents/{}/labels", uid(1))).json(&json!({"env": "lab"})).send().await.ok(200);
    assert_eq!(rollout_history(&app, 1).await, json!(["unmanaged", null, null]));
    steer(&app, &rollout, "rollback").await;
    assert_eq!(rollout_history(&app, 1).await, json!(["applying", 1, null]));
    app.report_config(uid(1), &old, ConfigStatus::Applied, "");
    assert_eq!(rollout_history(&app, 1).await[0], "unmanaged");
}

#[tokio::test]
async fn agents_without_a_rollback_target_are_stranded_until_they_get_another_version() {
    let (app, _, rollout) = running_fleet().await;
    assert_eq!(agents_of_incident(&app, "stranded").await, None);
    steer(&app, &rollout, "rollback").await;
    assert_eq!(agents_of_incident(&app, "stranded").await, Some(vec![1, 2, 3, 4]));
    app.advance_fleet_time(5_000);
    app.plan_rollouts();
    let ended = app.get(&format!("/rollouts/{rollout}")).await.ok(200);
    assert_eq!((&ended["state"], &ended["counts"]["stranded"]), (&json!("failed"), &json!(4)));
    assert_eq!(ended["reason"], "rolled back by operator; 4 agents could not return and keep the version");
    let event = app.get("/timeline?kind=rollout").await.ok(200)["items"][0].take();
    assert_eq!([&event["action"], &event["severity"]], ["rollout.failed", "error"]);
    assert_eq!(event["actor"], Value::Null);
    assign(&app, "a: 2\n").await;
    assert_eq!(agents_of_incident(&app, "stranded").await, None);
}

#[tokio::test]
async fn nothing_is_withheld_from_an_agent_that_is_stranded_on_a_blocked_version() {
    let app = TestApp::new();
    let agents = [1, 2, 3].map(|number| app.add_agent(number, &[("env", "prod")]));
    let (hash, _) = assign(&app, "a: 1\n").await;
    for agent in agents {
        app.report_config(agent, &hash, ConfigStatus::Failed, "no such receiver");
    }
    app.plan_rollouts();
    assert_eq!(rollout_history(&app, 1).await, json!(["revision_blocked", null, null]));
    let agent = app.get(&format!("/agents/{}", uid(1))).await.ok(200);
    assert!(agent["config"]["hint"].to_string().contains("keeps the blocked revision"), "{agent}");
}

#[tokio::test]
async fn an_agent_that_was_moved_in_waits_for_a_rollout_and_is_held_without_one() {
    let (app, ..) = running_fleet().await;
    app.report_config(app.add_agent(5, &[("env", "lab")]), "ab", ConfigStatus::Applied, "");
    let group = app.set_group("prod", json!({"selector": "env", "plan": "slow-start"})).await;
    assert_eq!(rollout_history(&app, 5).await, json!(["waiting", null, 1]));
    assert_eq!(agents_of_incident(&app, "held").await, None);
    steer(&app, group["rollout"].as_str().unwrap(), "cancel").await;
    assert_eq!(rollout_history(&app, 5).await, json!(["held", null, 1]));
    assert_eq!(agents_of_incident(&app, "held").await, Some(vec![5]));
}

#[tokio::test]
async fn after_a_restore_an_agent_is_pending_until_it_reports_and_held_if_it_runs_something_unknown() {
    let (app, ..) = running_fleet().await;
    app.report_config(app.add_agent(5, &[("env", "lab")]), "ab", ConfigStatus::Applied, "");
    let group = app.set_group("prod", json!({"selector": "env", "plan": "slow-start"})).await;
    let condition = |is_unverified, state| {
        let fleet = app.memory.view().fleet;
        let restored = Group { admission: Admission::Restored, ..Group::clone(fleet.group("prod").unwrap()) };
        let mut agent = AgentRecord::clone(fleet.agent(uid(5)).unwrap());
        Arc::make_mut(&mut agent.rollout_history).is_unverified = is_unverified;
        config_condition(&agent, &fleet.desired_in(Some(Arc::new(restored)), &agent), state)
    };
    assert_eq!(condition(true, AgentState::Disconnected), ConfigCondition::Offline);
    assert_eq!(condition(true, AgentState::Connected), ConfigCondition::Applying);
    assert_eq!(condition(false, AgentState::Connected), ConfigCondition::Waiting);
    steer(&app, group["rollout"].as_str().unwrap(), "pause").await;
    assert_eq!(condition(false, AgentState::Connected), ConfigCondition::Held);
}

/// A rollout that only watches its settled revision reaches no further agents.
#[tokio::test]
async fn an_agent_that_is_not_admitted_does_not_wait_for_a_rollout_that_has_settled() {
    let (app, ..) = running_fleet().await;
    assign(&app, "a: 2\n").await;
    let fleet = app.memory.view().fleet;
    let restored = Group { admission: Admission::Restored, ..Group::clone(fleet.group("prod").unwrap()) };
    let agent = fleet.agent(uid(1)).unwrap();
    let desired = fleet.desired_in(Some(Arc::new(restored)), agent);
    assert_eq!(config_condition(agent, &desired, AgentState::Connected), ConfigCondition::Held);
}

#[tokio::test]
async fn an_agent_stays_stranded_during_a_rollout_that_cannot_reach_it() {
    let (app, _, rollout) = running_fleet().await;
    steer(&app, &rollout, "rollback").await;
    app.write(Method::PUT, &format!("/agents/{}/labels", uid(1))).json(&json!({"zone": "a"})).send().await.ok(200);
    app.upload_version("edge", "a: ${ampora:label.zone}\n").await;
    app.set_group("prod", json!({"configuration": {"name": "edge"}, "plan": "slow-start"})).await;
    assert_eq!(rollout_history(&app, 1).await[0], "waiting");
    assert_eq!(rollout_history(&app, 2).await[0], "cannot_render");
    assert_eq!(agents_of_incident(&app, "stranded").await, Some(vec![2, 3, 4]));
}
