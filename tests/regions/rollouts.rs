//! Tests rollouts that one cluster starts in another region.
//!
//! The request must state how many agents it may affect and stay within the limits of the invitation. Both clusters
//! must record it in their audit logs.

use ampora_base::clock::SystemClock;
use ampora_base::timestamp::rfc3339;
use ampora_raft::time::Clock;

use super::*;

fn rollout_request(changes: &Value) -> Value {
    let mut body = json!({"region": "eu", "group": "dev", "configuration": {"name": "edge"}, "max_affected": 2});
    body.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    body
}

#[test]
fn a_region_runs_a_rollout_within_its_invitation_and_finishes_it_alone() {
    // Use long intervals, because the test agents do not answer pings while the test makes other calls.
    let eu = AMPORA.cluster_of_one(&["opamp.ping_interval_seconds=3600", "opamp.heartbeat_window_seconds=3600"]);
    let mut us = AMPORA.cluster_of_one(&[]);
    connect(&eu, "eu", &us, &json!({"name": "us", "grant": "rollouts", "selector": "conf!=prod", "max_affected": 2}));
    connect(&us, "us", &eu, &json!({"name": "eu"}));
    let mut connected = agents(&eu, &["dev", "dev", "later", "prod", "large", "large", "large"]);
    for group in ["dev", "prod", "large", "empty"] {
        eu[1].assign(group, "a: 1");
    }
    for agent in &mut connected[..2] {
        agent.wait_for_offers(1);
        agent.apply();
    }
    let local_rollout = column(&eu[1].get("/rollouts?group=dev"), "/id").remove(0);
    // This ends the local rollout.
    eu[1].change(Method::PUT, "/groups/dev", &json!({"configuration": null}));
    let hash = us[1].assign("edge", "a: 2");
    check_refusals_store_nothing(&eu, &us, &local_rollout);

    let staged = rollout_request(&json!({"stages": [{"percent": 100}]}));
    let [first, repeated] = [(); 2].map(|()| {
        let send = || us[1].keyed(Method::POST, "/rollouts", &staged, "once");
        eventually("an outcome", || Some(send()).filter(|response| (200..500).contains(&response.status))).body
    });
    assert_eq!((&first["region"], &first["id"]), (&json!("eu"), &repeated["id"]), "{first}");
    let id = first["id"].as_str().unwrap();
    check_a_local_pause_cannot_be_resumed_remotely(&eu, &us, id);
    let sent = us[1].get("/audit?action=region.send_version");
    let actor = format!("{}@us", column(&sent, "/actor")[0]);
    let actions = column(&eu[1].get(&format!("/audit?actor={actor}")), "/action").join(" ");
    assert!(actions.ends_with("rollout.pause rollout.start version.create region.accept"), "{actions}");

    check_removal_cancels_scheduled_rollouts(&eu, &us);
    us.kill(1);
    for agent in &mut connected[..2] {
        agent.wait_for_offer_of(&hash);
        agent.apply();
    }
    eu[1].until(&format!("/rollouts/{id}"), "both agents confirm", |rollout| rollout["counts"]["confirmed"] == 2);
}

fn check_a_local_pause_cannot_be_resumed_remotely(eu: &Cluster, us: &Cluster, id: &str) {
    let send_command = |from, command: &str| post(from, &format!("/rollouts/{id}/{command}?region=eu"), &json!({}));
    assert_prints(us, &format!("rollouts pause {id} --region eu"), "paused");
    assert_eq!(send_command(us, "resume").status, 200);
    assert_eq!(send_command(us, "pause").status, 200);
    assert_eq!(send_command(eu, "pause")["state"], "paused");
    assert_refused(send_command(us, "resume"), "region_forbidden", "local operator");
    assert_eq!(send_command(eu, "resume").status, 200);
}

fn check_refusals_store_nothing(eu: &Cluster, us: &Cluster, local_rollout: &str) {
    let stages = json!([{"percent": 100}]);
    for (changes, reason) in [
        (json!({"group": "prod"}), "0 of 1"),
        (json!({"group": "empty"}), "0 of 0"),
        (json!({"replaces": local_rollout}), "not started by"),
        (json!({"allow_missing": true}), "components"),
        (json!({"stages": stages, "on_gate": "pause"}), "by itself"),
        (json!({"stages": stages, "gates": {"failed_percent": 6}}), "not loosen"),
    ] {
        assert_refused(post(us, "/rollouts", &rollout_request(&changes)), "region_forbidden", reason);
    }
    for (changes, code, reason) in [
        (json!({"max_affected": null}), "validation_failed", "needs max_affected"),
        (json!({"max_affected": 1}), "too_many_affected", "2 agents would change"),
        (json!({"region": "*"}), "region_not_found", "*"),
        (json!({"group": "large", "max_affected": 9}), "too_many_affected", "us may change 2"),
    ] {
        assert_refused(post(us, "/rollouts", &rollout_request(&changes)), code, reason);
    }
    assert_refused(post(eu, "/rollouts/1/pause?region=us", &json!({})), "region_read_only", "eu");
    assert_prints(us, "rollouts start dev --config edge --region eu --dry-run", "us.edge@1");
    assert_refused(get(eu, "/configurations/us.edge"), "configuration_not_found", "");
}

fn check_removal_cancels_scheduled_rollouts(eu: &Cluster, us: &Cluster) {
    eu[1].change(Method::PUT, "/groups/later", &json!({"selector": "conf=later"}));
    let tomorrow = rfc3339(SystemClock.wall_ms() + 86_400_000);
    let plan = json!({"group": "later", "stages": [{"percent": 100}], "start_at": tomorrow});
    assert_eq!(post(us, "/rollouts", &rollout_request(&plan))["state"], "scheduled");
    eu[1].run(&["regions", "remove", "us"]);
    assert_eq!(column(&eu[1].get("/rollouts?group=later"), "/state"), ["cancelled"]);
}
