//! Tests how a rollout shows its census.

use ampora_fleet::proposal::{MoveRollouts, RolloutMove, Step};
use ampora_fleet::records::{Gate, Obstacle, Progress, ReleaseReason, StoppedTeam};

use super::*;
use crate::http::backend::Backend;

#[tokio::test]
async fn a_rollout_shows_its_gates_and_says_what_it_waits_for() {
    let (app, _) = app().await;
    let agents = [1, 2, 3].map(InstanceUid::from_u128);
    assign_version(&app, 1, "all-at-once").await;
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    let plan = json!({"stages": [{"percent": 100}]});
    let group = app.set_group("prod", json!({"configuration": {"name": "edge"}, "plan": plan})).await;
    let path = format!("/rollouts/{}", group["rollout"].as_str().unwrap());
    app.open_to_all("prod", 3);
    app.answer_offers(&agents[..1], ConfigStatus::Failed, "no");
    app.plan_rollouts();
    let rollout = app.get(&path).await.ok(200);
    assert_eq!((&rollout["stage_index"], &rollout["reason"]), (&json!(0), &Value::Null));
    assert_eq!(rollout["stages"][0]["gates"]["failed"], json!({"count": 1, "limit": 3}));

    let app = TestApp::new();
    app.release(app.add_agent(1, &[("env", "prod")]), ReleaseReason::Goodbye);
    app.upload_version("edge", "a: 1\n").await;
    assign_version(&app, 1, "slow-start").await;
    app.plan_rollouts();
    let rollout = &app.get("/rollouts").await.ok(200)["items"][0];
    assert_eq!(rollout["reason"], "no agent that can run the version is connected");
    assert_eq!(rollout["waits_for_agent"], true);
}

#[tokio::test]
async fn a_rollout_names_the_cause_of_its_pause_until_it_is_resumed() {
    let (app, _) = app().await;
    let id = assign_version(&app, 1, "slow-start").await["rollout"].as_str().unwrap().to_owned();
    let path = format!("/rollouts/{id}");
    let steer = async |command: &str| send_command(&app, &id, command).await.ok(200);
    app.take_step("prod", Step::AskToRestart("queues".into()));
    assert_eq!(app.get(&path).await.ok(200)["pause_cause"], "stuck_queues");
    assert_eq!(steer("resume").await["pause_cause"], Value::Null);
    assert_eq!(steer("pause").await["pause_cause"], "operator");
    steer("resume").await;
    app.take_step(
        "prod",
        Step::Halt { gate: Gate::Unhealthy, agents: 0, reason: "an outage".into(), may_roll_back: false },
    );
    assert_eq!(app.get(&path).await.ok(200)["pause_cause"], "gate");
}

#[tokio::test]
async fn a_rollout_names_its_stopped_teams_until_a_retry_offers_them_the_version_again() {
    let (app, _) = app().await;
    let id = assign_version(&app, 1, "all-at-once").await["rollout"].as_str().unwrap().to_owned();
    let open = app.memory.view().fleet.open_rollout("prod").cloned().unwrap();
    let (team, gate, reason) = (Some("pay".into()), Some(Gate::Failed), "3 agents failed: password=hunter22".into());
    let stop =
        StoppedTeam { team, spec: open.to.id, gate, reason, is_returned: true, at: open.counted_since, kept: None };
    app.take_step("prod", Step::StopTeam(stop));
    let reason = "3 agents failed: password=[REDACTED]";
    for step in [Step::Soak, Step::End] {
        app.take_step("prod", step);
        let rollout = app.get(&format!("/rollouts/{id}")).await.ok(200);
        let expected = json!([{"team": "pay", "gate": "failed", "reason": reason, "returned": true}]);
        assert_eq!(rollout["stopped_teams"], expected);
        assert_eq!(rollout["reason"], format!("the agents of team pay were rolled back ({reason})"));
    }
    assert_eq!(app.get("/rollouts").await.ok(200)["items"][0]["state"], "partly_reverted");
    app.write(Method::POST, "/groups/prod/retry").send().await.ok(200);
    let again = &app.get("/rollouts").await.ok(200)["items"][0];
    assert_eq!((&again["plan"], &again["stopped_teams"]), (&json!("slow-start"), &Value::Null));
}

#[tokio::test]
async fn slow_start_shows_its_stages_and_the_limits_of_its_waits() {
    let (app, _) = app().await;
    assign_version(&app, 1, "slow-start").await;
    let named = vec![InstanceUid::from_u128(1)];
    app.take_step("prod", Step::Open { threshold: 0, named, size: 1, frequent_reporters: Vec::new() });
    let shown = &app.get("/rollouts").await.ok(200)["items"][0];
    assert_eq!(shown["opened_stages"], json!([{"agents": 1, "choice": "kinds"}]));
    let confirmations =
        json!({"kind": "confirmations", "min_seconds": null, "stragglers_seconds": null, "max_seconds": 60});
    assert_eq!(shown["waits_for"], confirmations);

    let open = app.memory.view().fleet.open_rollout("prod").cloned().unwrap();
    let without_verdict = RolloutMove {
        rollout: open.id,
        resource_version: open.resource_version,
        failures_seen: open.failures_seen,
        progress: Progress { obstacle: Some(Obstacle::NoVerdict), ..Progress::default() },
        step: None,
    };
    app.apply(MoveRollouts { moves: vec![without_verdict] }.into());
    let data = json!({"kind": "data", "min_seconds": 60, "stragglers_seconds": 130, "max_seconds": 300});
    assert_eq!(app.get("/rollouts").await.ok(200)["items"][0]["waits_for"], data);
}
