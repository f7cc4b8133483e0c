//! Tests how a rollout shows its census.

use ampora_fleet::records::ReleaseReason;

use super::*;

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
    assert_eq!((&rollout["stage"], &rollout["reason"]), (&json!(0), &Value::Null));
    assert_eq!(rollout["stages"][0]["gates"]["failed"], json!({"count": 1, "limit": 3}));

    let app = TestApp::new();
    app.release(app.add_agent(1, &[("env", "prod")]), ReleaseReason::Goodbye);
    app.upload_version("edge", "a: 1\n").await;
    assign_version(&app, 1, "slow-start").await;
    app.plan_rollouts();
    let rollout = &app.get("/rollouts").await.ok(200)["items"][0];
    assert_eq!(rollout["reason"], "no agent that can run the version is connected");
}
