//! Tests the rules by which teams share one fleet: secrets, labels, groups without a team, pruning, notifications and names.

use ampora_fleet::proposal::{PutKeyring, Step};
use ampora_fleet::records::{ConfigStatus, Gate, Role};
use ampora_flow::Signal;
use ampora_ids::KeyId;
use ampora_index::flow::{ClusterFlow, FlowKey, SharedLoss};
use http::Method;
use serde_json::{Value, json};

use super::fixture::{MARK, OURS, SHARED, THEIRS, TwoTeams, send};
use crate::http::backend::Backend;
use crate::http::settings::Settings;
use crate::testing::{TestApp, WALL_TIME};

async fn read(app: &TestApp, token: &str, path: &str) -> Value {
    app.request(Method::GET, &format!("/api/v1{path}")).role(token).send().await.ok(200)
}

#[tokio::test]
async fn a_reference_to_a_secret_resolves_in_the_team_of_the_group() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let spec_of = |group| app.memory.view().fleet.group(group).unwrap().assigned.clone().unwrap();
    let (ours, theirs) = (spec_of(OURS), spec_of(THEIRS));
    assert_ne!(ours.secret("level"), theirs.secret("level"));
    let renewed =
        send(&app, "admin", Method::PUT, "/secrets/level", json!({"value": "a new value", "team": OURS})).await;
    assert_eq!((&renewed["version"], &renewed["used_by"][0]["group"]), (&json!(2), &json!(OURS)));
    assert!(spec_of(OURS) != ours && spec_of(THEIRS) == theirs);
    // Neither a team nor a group without one falls back on the secrets of others.
    app.upload_version("borrowing", &format!("a: '${{ampora:secret.{THEIRS}}}'\n")).await;
    for (token, team) in [(OURS, None), ("admin", Some(OURS)), ("admin", None)] {
        let body = json!({"selector": "a=b", "team": team, "configuration": {"name": "borrowing"}});
        let put = app.request(Method::PUT, "/api/v1/groups/new").role(token).json(&body);
        put.send().await.problem(422, "secret_missing");
    }
}

#[tokio::test]
async fn only_an_administrator_moves_an_agent_between_teams() {
    let TwoTeams { app, ours, .. } = TwoTeams::new().await;
    app.add_token("anywhere", Role::Operator, None);
    let path = format!("/api/v1/agents/{}/labels", ours.uid);
    let put = |token: &str, labels: Value| app.request(Method::PUT, &path).role(token).json(&labels).send();
    put("anywhere", json!({"ampora.team": THEIRS})).await.problem(403, "forbidden");
    put(OURS, json!({"ampora.team": THEIRS})).await.problem(404, "team_not_found");
    put(OURS, json!({"ampora.team": ""})).await.problem(403, "forbidden");
    put("admin", json!({"rack": "7"})).await.ok(200);
    assert_eq!(read(&app, OURS, "/summary").await["agents"]["total"], 1);
    put("admin", json!({"ampora.team": THEIRS})).await.ok(200);
    assert_eq!(read(&app, OURS, "/summary").await["agents"]["total"], 0);
    assert_eq!(read(&app, "admin", &format!("/teams/{THEIRS}")).await["agents"], 2);
}

#[tokio::test]
async fn a_team_sees_what_a_group_without_a_team_gives_its_agents_but_not_the_group() {
    let TwoTeams { app, ours, .. } = TwoTeams::new().await;
    app.upload_version("base", "a: 1\n").await;
    let group = json!({
        "selector": "*", "priority": 9, "admitted_teams": [OURS], "configuration": {"name": "base"},
        "plan": "all-at-once", "allow_missing": true,
    });
    assert_eq!(app.set_group("platform", group).await["agents"], 2);
    let path = format!("/agents/{}", ours.uid);
    let agent = read(&app, OURS, &path).await;
    let mut config = read(&app, "admin", &path).await["config"].take();
    // The revisions belong to the group.
    (config["revision_number"], config["revision_summary"]) = (json!(null), json!(null));
    assert_eq!((&agent["group"], &agent["config"]), (&json!("platform"), &config));
    app.request(Method::GET, "/api/v1/groups/platform").role(OURS).send().await.problem(404, "group_not_found");
}

#[tokio::test]
async fn pruning_stays_inside_the_team_of_the_caller() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    app.upload_version("unused", "a: 1\n").await;
    let state = json!({"prune": true, "groups": {"kept": {"selector": "a=b"}}});
    let deleted = async |token| {
        let result = send(&app, token, Method::POST, "/apply?dry_run=true", state.clone()).await;
        let deletions = result["changes"].as_array().unwrap().iter().filter(|change| change["action"] == "delete");
        deletions.map(|change| change["name"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let ours = deleted(OURS).await;
    assert!(!ours.is_empty() && ours.iter().all(|name| name == OURS), "{ours:?}");
    assert_eq!(deleted("admin").await, [&format!("{THEIRS}-of-no-team"), "unused"]);
}

#[tokio::test]
async fn a_search_finds_nothing_in_the_files_of_another_team() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    for (caller, found) in [(OURS, 0), (THEIRS, 1)] {
        let listed = read(&app, caller, &format!("/configurations?contains={THEIRS}:4317")).await;
        assert_eq!(listed["items"].as_array().unwrap().len(), found, "{caller}");
    }
}

#[tokio::test]
async fn a_team_reads_a_configuration_without_a_team_but_cannot_change_it() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let listed = read(&app, OURS, "/configurations").await;
    assert_eq!(
        (&listed["items"][1]["name"], listed["items"][1]["used_by"].as_array().unwrap().len()),
        (&json!(SHARED), 1)
    );
    let post = app.request(Method::POST, &format!("/api/v1/configurations/{SHARED}/versions")).role(OURS);
    post.raw("text/yaml", "a: 1").send().await.problem(403, "forbidden");
}

#[tokio::test]
async fn a_caller_without_a_team_writes_into_the_object_of_a_team_only_by_naming_it() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let (version, group) = (json!({"files": [{"body": "a: 1\n"}]}), json!({"selector": "a=b"}));
    let receiver = json!({"url": "https://chat.example"});
    let write = |method, path: &str, body: &Value| app.as_admin(method, path).json(body).send();
    for (kind, body) in [("configurations", &version), ("groups", &group), ("notifications", &receiver)] {
        let path = format!("/{kind}/squatted");
        send(&app, OURS, Method::PUT, &path, body.clone()).await;
        write(Method::PUT, &path, body).await.problem(409, "name_taken");
        if kind != "notifications" {
            // The object equals the declared one, so nothing would have to be written.
            write(Method::POST, "/apply", &json!({kind: {"squatted": body}})).await.problem(409, "name_taken");
            let result = send(&app, OURS, Method::POST, "/apply", json!({kind: {"squatted": body}})).await;
            assert_eq!(result["unchanged"], 1);
        }
        let mut named = body.clone();
        named["team"] = json!(OURS);
        write(Method::PUT, &path, &named).await.ok(200);
    }
    write(Method::PUT, "/groups/squatted", &json!({"variables": {"key": "mine"}})).await.problem(409, "name_taken");
}

#[tokio::test]
async fn protected_metrics_refuse_a_team() {
    let settings = Settings { metrics_need_token: true, ..Settings::default() };
    let app = TestApp::with_backend(&TwoTeams::without_objects().await.memory, settings);
    app.request(Method::GET, "/metrics").role(OURS).send().await.problem(403, "forbidden");
}

#[tokio::test]
async fn a_team_sees_in_its_audit_what_an_administrator_did_to_its_objects() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    send(&app, "admin", Method::PUT, &format!("/groups/{OURS}"), json!({"priority": 5, "team": OURS})).await;
    let newest = &read(&app, OURS, "/audit").await["items"][0];
    assert_eq!((&newest["actor"], &newest["action"]), (&json!("admin"), &json!("group.put")));
}

#[tokio::test]
async fn a_team_reads_the_comment_on_a_change_of_several_owners_only_with_its_own_revision() {
    let app = TwoTeams::without_objects().await;
    app.upload_version(SHARED, "a: 1\n").await;
    let group = |team: &str, priority: i32| {
        let configuration = json!({"name": SHARED});
        json!({"selector": "*", "team": team, "priority": priority, "configuration": configuration})
    };
    let both = |priority: i32| json!({"groups": {OURS: group(OURS, priority), THEIRS: group(THEIRS, priority)}});
    let newest_comment = async |token: &str| {
        read(&app, token, &format!("/timeline?group={OURS}&kind=change")).await["items"][0]["comment"].take()
    };
    send(&app, "admin", Method::POST, "/apply", both(0)).await;

    send(&app, "admin", Method::PUT, &format!("/groups/{OURS}?comment=only+ours"), group(OURS, 1)).await;
    assert_eq!(newest_comment(OURS).await, "only ours");

    send(&app, "admin", Method::POST, &format!("/apply?comment=because+of+{MARK}"), both(2)).await;
    assert_eq!(newest_comment("admin").await, format!("because of {MARK}"));
    assert_eq!(newest_comment(OURS).await, Value::Null);
    for path in ["/timeline", "/audit"] {
        let seen = read(&app, OURS, path).await.to_string();
        assert!(!seen.contains(MARK), "{path}: {seen}");
    }
    assert_eq!(read(&app, OURS, "/timeline?text=because").await["items"], json!([]));

    app.upload_version(SHARED, "a: 2\n").await;
    send(&app, "admin", Method::POST, &format!("/configurations/{SHARED}/rollout?comment=for+all"), json!({})).await;
    assert_eq!(newest_comment(OURS).await, "for all");
}

#[tokio::test]
async fn the_notification_of_a_team_gets_only_its_events() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    for team in [Some(OURS), Some(THEIRS), None] {
        app.open_loss(team, team);
    }
    let fleet = app.memory.view().fleet;
    let backlog = |name: &str| -> Vec<_> {
        let notices = fleet.backlog(fleet.notification(name).unwrap());
        notices.map(|notice| (notice.kind.as_str(), notice.group.as_deref())).collect()
    };
    let (ours, all) = (backlog(OURS), backlog(&format!("{MARK}-of-no-team")));
    assert!(ours.contains(&("rollout.started", Some(OURS))) && ours.contains(&("data_loss", Some(OURS))), "{ours:?}");
    assert!(ours.iter().all(|(kind, group)| *group == Some(OURS) || *kind == "policy.saved"), "{ours:?}");
    assert_eq!(all.len(), 2 * ours.len() + 1);

    let put = |token: &str, body| {
        app.request(Method::PUT, &format!("/api/v1/notifications/{OURS}")).role(token).json(&body).send()
    };
    for token in [OURS, "admin"] {
        put(token, json!({"group": THEIRS, "team": OURS})).await.problem(404, "group_not_found");
        put(token, json!({"team": THEIRS})).await.problem(422, "validation_failed");
        assert_eq!(put(token, json!({"group": OURS, "team": OURS})).await.ok(200)["team"], OURS);
    }
}

#[tokio::test]
async fn the_summary_names_the_teams_of_secrets_that_cannot_be_read() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let keyring = app.memory.view().fleet.keyring().clone();
    app.apply(PutKeyring { replaces: keyring.key, key: KeyId([9; 16]), data_keys: keyring.data_keys.clone() }.into());
    let warnings = read(&app, "admin", "/summary").await["warnings"].to_string();
    for team in [OURS, THEIRS] {
        assert!(warnings.contains(&format!("level (team {team})")), "{warnings}");
    }
}

#[tokio::test]
async fn a_team_does_not_see_the_audit_of_a_deleted_team_with_its_name() {
    let app = TestApp::new();
    send(&app, "admin", Method::PUT, "/teams/pay", json!({"description": MARK})).await;
    assert_eq!(app.as_admin(Method::DELETE, "/teams/pay").send().await.status, 204);
    send(&app, "admin", Method::PUT, "/teams/pay", json!({})).await;
    let token =
        send(&app, "admin", Method::POST, "/tokens", json!({"name": "p", "role": "admin", "team": "pay"})).await;
    let records = read(&app, token["token"].as_str().unwrap().trim_start_matches("amp_"), "/audit").await;
    assert!(records["items"].as_array().unwrap().len() == 2 && !records.to_string().contains(MARK), "{records}");
}

#[tokio::test]
async fn the_timeline_of_a_deleted_group_remains_for_its_team_only() {
    let app = TwoTeams::without_objects().await;
    send(&app, THEIRS, Method::PUT, "/groups/web", json!({"selector": "a=b"})).await;
    assert_eq!(app.as_admin(Method::DELETE, "/groups/web").send().await.status, 204);
    for token in ["admin", THEIRS] {
        let timeline = read(&app, token, "/timeline?group=web").await;
        assert_eq!(timeline["items"][0]["action"], "group.delete", "{timeline}");
    }
    let of_other_team = app.request(Method::GET, "/api/v1/timeline?group=web").role(OURS).send().await;
    of_other_team.problem(404, "group_not_found");
}

#[tokio::test]
async fn a_team_sees_the_flow_of_a_group_only_since_its_creation() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let path = format!("/flow?filter=group%3D{OURS}&since=24h");
    assert_ne!(read(&app, "admin", &path).await["series"], read(&app, OURS, &path).await["series"]);
}

#[tokio::test]
async fn a_team_that_takes_the_name_of_a_group_does_not_see_its_last_figures() {
    let app = TwoTeams::without_objects().await;
    send(&app, THEIRS, Method::PUT, "/groups/web", json!({"selector": "a=b"})).await;
    let mut cluster_flow = ClusterFlow::default();
    let place =
        FlowKey { destination: Some("logs.example:443".into()), signal: Signal::Logs, group: Some("web".into()) };
    cluster_flow.figures.losses.insert(place, SharedLoss { agents: 1, since: WALL_TIME });
    cluster_flow.figures.note_teams(&app.memory.view().fleet);
    app.set_flow(cluster_flow);
    let views_of_loss = async |team: &str| {
        app.record_incidents();
        let mut count = 0;
        for path in ["/summary", "/incidents?state=all", "/timeline"] {
            count += usize::from(read(&app, team, path).await.to_string().contains("logs.example"));
        }
        count
    };
    assert_eq!(views_of_loss(THEIRS).await, 3);
    assert_eq!(app.as_admin(Method::DELETE, "/groups/web").send().await.status, 204);
    send(&app, OURS, Method::PUT, "/groups/web", json!({"selector": "a=b"})).await;
    assert_eq!(views_of_loss(OURS).await, 0);
}

#[tokio::test]
async fn the_address_of_a_group_hides_no_destination_of_another_team() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let destinations = async || {
        let flow = read(&app, "admin", "/flow?since=2h&signal=logs").await;
        flow["destinations"].as_array().unwrap().iter().map(|it| it["name"].clone()).collect::<Vec<_>>()
    };
    let gateways = json!({"selector": "a=b", "addresses": ([OURS, THEIRS].map(|team| format!("logs.{team}.example")))});
    send(&app, OURS, Method::PUT, "/groups/gateways", gateways.clone()).await;
    assert_eq!(destinations().await, [json!(format!("logs.{THEIRS}.example:443"))]);
    send(&app, "admin", Method::PUT, "/groups/common-gateways", gateways).await;
    assert!(destinations().await.is_empty());
}

#[tokio::test]
async fn a_right_guess_of_the_files_of_another_team_looks_like_a_wrong_one() {
    let TwoTeams { app, .. } = TwoTeams::new().await;
    let files = |guess: &str| json!([{"name": "a.yaml", "body": format!("pin: {guess}\n")}]);
    for pin in ["1234", "5678"] {
        send(&app, THEIRS, Method::POST, "/configurations/vault/versions", json!({"files": files(pin)})).await;
    }
    let entries = async |path: &str, body: Value| {
        let before = app.memory.view().applied_index;
        send(&app, OURS, Method::POST, path, body).await;
        app.memory.view().applied_index - before
    };
    let upload = async |pin| entries("/configurations/guess/versions", json!({"files": files(pin)})).await;
    assert_eq!(upload("1234").await, upload("1111").await);
    let apply = async |pin| entries("/apply", json!({"configurations": {"guess": {"files": files(pin)}}})).await;
    assert_eq!(apply("5678").await, apply("2222").await);
    assert_eq!(upload("1234").await, 1, "a team's own files are not staged again");
}

#[tokio::test]
async fn no_team_reads_why_a_gate_has_stopped_a_group_of_several_teams() {
    for may_roll_back in [false, true] {
        let app = TwoTeams::without_objects().await;
        let agents = [1, 2].map(|number| app.add_agent(number, &[("env", "prod")]));
        for (uid, team) in agents.iter().zip([OURS, THEIRS]) {
            send(&app, "admin", Method::PUT, &format!("/agents/{uid}/labels"), json!({"ampora.team": team})).await;
        }
        for version in [1, 2] {
            app.upload_version(SHARED, &format!("a: {version}\n")).await;
            let group = json!({
                "selector": "*", "admitted_teams": [OURS, THEIRS], "plan": "all-at-once",
                "configuration": {"name": SHARED, "version": version},
            });
            send(&app, "admin", Method::PUT, "/groups/common", group).await;
            app.answer_offers(&agents, ConfigStatus::Applied, "");
        }
        let id = app.memory.view().fleet.open_rollout("common").unwrap().id;
        let reason = format!("exporter `otlp` fails to send logs to `{MARK}.example:443`").into();
        app.take_step("common", Step::Halt { gate: Gate::Data, agents: 1, reason, may_roll_back });
        app.record_incidents();
        assert!(read(&app, "admin", &format!("/rollouts/{id}")).await.to_string().contains(MARK));

        let uid = agents[0];
        let of_objects = [format!("/rollouts/{id}"), format!("/agents/{uid}"), format!("/configurations/{SHARED}")];
        let others =
            ["/rollouts", "/groups/common", "/configurations", "/summary", "/incidents", "/timeline", "/audit"];
        for path in of_objects.iter().map(String::as_str).chain(others) {
            let text = app.request(Method::GET, &format!("/api/v1{path}")).role(OURS).send().await.json().to_string();
            assert!(!text.contains(MARK), "{path}: {text}");
        }
    }
}
