//! Tests of several secrets in one change.

use super::*;

const PAIR: &str = "exporters: {otlp: {tls: {cert: '${ampora:secret.cert}', key: '${ampora:secret.key}'}}}\n";

fn pair(number: u32) -> Value {
    let [cert, key] = ["certificate", "private key"].map(|text| json!({"value": format!("{text} {number}")}));
    json!({"secrets": {"cert": cert, "key": key}})
}

async fn put_all(app: &TestApp, query: &str, body: &Value) -> TestResponse {
    app.write(Method::POST, &format!("/secrets{query}")).json(body).send().await
}

/// Creates the first pair, and the group `prod`, whose agent runs it.
async fn app_with_pair() -> (TestApp, InstanceUid) {
    let app = TestApp::new();
    put_all(&app, "", &pair(1)).await.ok(200);
    assign(&app, "prod", PAIR, json!({})).await.ok(201);
    let agent = app.add_agent(1, &[("env", "prod")]);
    app.answer_offers(&[agent], ConfigStatus::Applied, "");
    (app, agent)
}

fn starts(answer: &Value) -> Vec<Value> {
    let starts = answer["effect"]["starts"].as_array().unwrap().iter();
    starts.map(|start| json!([start["group"], start["renewed_secrets"]])).collect()
}

#[tokio::test]
async fn a_pair_is_one_rollout_for_each_group_and_returns_together() {
    let (app, agent) = app_with_pair().await;
    assign(&app, "lab", EXPORTER, json!({})).await.ok(201);
    let expected = [json!(["lab", ["key"]]), json!(["prod", ["cert", "key"]])];
    assert_eq!(starts(&put_all(&app, "?dry_run=true", &pair(2)).await.ok(200)), expected);
    let mut broken = pair(2);
    broken["secrets"]["key"]["value"] = json!("1234567");
    let problem = put_all(&app, "", &broken).await.problem(422, "validation_failed");
    assert_eq!(
        (&problem["errors"][0]["pointer"], desired_values(&app, agent)),
        (&json!("/secrets/key/value"), vec![1, 1])
    );

    assert_eq!(starts(&put_all(&app, "", &pair(2)).await.ok(200)), expected);
    assert_eq!(desired_values(&app, agent), [2, 2]);
    assert!(starts(&put_all(&app, "", &pair(2)).await.ok(200)).is_empty());
    app.answer_offers(&[agent], ConfigStatus::Failed, "refused");
    roll_back(&app).await;
    assert_eq!(desired_values(&app, agent), [1, 1]);
    assert!(starts(&put_all(&app, "", &pair(2)).await.ok(200)).is_empty(), "the pair has been tried");
}

#[tokio::test]
async fn values_that_were_rolled_back_one_by_one_are_tried_together() {
    for failed in [&["cert"][..], &["cert", "key"]] {
        let (app, agent) = app_with_pair().await;
        for name in failed {
            app.write(Method::PUT, &format!("/secrets/{name}")).json(&pair(2)["secrets"][name]).send().await.ok(200);
            app.answer_offers(&[agent], ConfigStatus::Failed, "the key does not match");
            roll_back(&app).await;
            app.answer_offers(&[agent], ConfigStatus::Applied, "");
            (0..3).for_each(|_| app.plan_rollouts());
            assert_eq!(desired_values(&app, agent), [1, 1]);
        }
        put_all(&app, "", &pair(2)).await.ok(200);
        assert_eq!(desired_values(&app, agent), [2, 2], "{failed:?}");
    }
}
