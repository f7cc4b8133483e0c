//! Tests of secrets as changes: their values, their hosts, and rollbacks.

mod other_rollouts;
mod several;

use ampora_fleet::proposal::{PutKeyring, Step};
use ampora_fleet::records::{ConfigStatus, Gate};
use ampora_fleet::rows::Row;
use ampora_ids::{InstanceUid, KeyId};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::http::settings::Settings;
use crate::testing::{TestApp, TestResponse};

const EXPORTER: &str = "\
exporters:
  otlphttp:
    endpoint: https://otlp.example.com
    headers: {api-key: '${ampora:secret.key}'}
";

async fn put(app: &TestApp, query: &str, body: Value) -> TestResponse {
    app.write(Method::PUT, &format!("/secrets/key{query}")).json(&body).send().await
}

/// Rolls back the open rollout of `prod`.
async fn roll_back(app: &TestApp) {
    let id = app.memory.view().fleet.open_rollout("prod").unwrap().id;
    app.write(Method::POST, &format!("/rollouts/{id}/rollback")).send().await.ok(200);
}

/// Checks that no operator can roll the open rollout of `prod` back to a revoked value, and then lets a gate stop it.
async fn stop_after_revocation(app: &TestApp) {
    let id = app.memory.view().fleet.open_rollout("prod").unwrap().id;
    app.write(Method::POST, &format!("/rollouts/{id}/rollback")).send().await.problem(409, "secret_revoked");
    app.take_step("prod", Step::Stop { gate: Gate::Failed, agents: 1 });
}

async fn assign(app: &TestApp, name: &str, text: &str, mut group: Value) -> TestResponse {
    app.upload_version(name, text).await;
    group["selector"] = group.get("selector").cloned().unwrap_or(json!(format!("env={name}")));
    group["configuration"] = json!({"name": name});
    group["plan"] = json!("all-at-once");
    app.write(Method::PUT, &format!("/groups/{name}")).json(&group).send().await
}

/// Creates the secret `key`, and the group `prod`, whose agent runs it.
async fn app() -> (TestApp, InstanceUid) {
    let app = TestApp::new();
    put(&app, "", json!({"value": "first value", "hosts": ["otlp.example.com"]})).await.ok(201);
    assign(&app, "prod", EXPORTER, json!({})).await.ok(201);
    let agent = app.add_agent(1, &[("env", "prod")]);
    app.answer_offers(&[agent], ConfigStatus::Applied, "");
    (app, agent)
}

/// Returns the numbers of the values that an agent should have.
fn desired_values(app: &TestApp, uid: InstanceUid) -> Vec<u32> {
    let fleet = app.memory.view().fleet;
    let spec = fleet.desired(fleet.agent(uid).unwrap()).version;
    spec.iter().flat_map(|it| it.secret_values()).map(|id| fleet.secret_value(id).unwrap().version).collect()
}

/// Returns the effect in an answer without the hashes of its revisions, which the random id of a new value decides.
fn effect(answer: &Value) -> Value {
    let mut effect = answer["effect"].clone();
    effect["starts"].as_array_mut().unwrap().iter_mut().for_each(|start| start["to"]["hash"] = Value::Null);
    effect
}

#[tokio::test]
async fn a_rollout_whose_value_is_lost_holds_agents_and_promises_them_nothing() {
    let (app, agent) = app().await;
    app.upload_version("prod", &format!("{EXPORTER}    timeout: 9s\n")).await;
    app.set_group("prod", json!({"configuration": {"name": "prod"}, "plan": "slow-start"})).await;
    let newcomer = app.add_agent(2, &[("env", "lab")]);
    let config = async || app.get(&format!("/agents/{agent}")).await.ok(200)["config"].clone();
    let is_changed_by_joining = async || {
        let labels = app.write(Method::PUT, &format!("/agents/{newcomer}/labels?dry_run=true"));
        labels.json(&json!({"env": "prod"})).send().await.ok(200)["effect"]["changed"] == 1
    };
    assert_eq!((&config().await["reason"], is_changed_by_joining().await), (&json!("waiting"), true));
    let replaces = app.memory.view().fleet.keyring().key;
    app.apply(PutKeyring { replaces, key: KeyId([9; 16]), data_keys: Vec::new() }.into());
    let held = config().await;
    assert_eq!((&held["reason"], is_changed_by_joining().await), (&json!("held"), false));
    assert!(held["hint"].to_string().contains("revoked or lost"), "{held}");
}

#[tokio::test]
async fn a_node_without_the_key_says_that_it_cannot_offer_a_secret() {
    let (app, _) = app().await;
    app.upload_version("prod", &format!("{EXPORTER}    timeout: 9s\n")).await;
    let warns = async || {
        let put = app.write(Method::PUT, "/groups/prod?dry_run=true").json(&json!({"configuration": {"name": "prod"}}));
        put.send().await.ok(200)["effect"]["notes"].to_string().contains("lacks the secrets key")
    };
    assert!(!warns().await);
    let keyring = app.memory.view().fleet.keyring().clone();
    app.apply(PutKeyring { replaces: keyring.key, key: KeyId([9; 16]), data_keys: keyring.data_keys.clone() }.into());
    assert!(warns().await);
}

#[tokio::test]
async fn a_new_value_is_one_change_for_all_its_groups_and_the_same_value_is_none() {
    let (app, agent) = app().await;
    assign(&app, "lab", "note: ${ampora:key}\n", json!({"variables": {"key": "${ampora:secret.open:-none}"}}))
        .await
        .ok(201);
    assign(&app, "edge", &format!("# edge\n{EXPORTER}"), json!({})).await.ok(201);
    let same = put(&app, "", json!({"value": "first value"})).await.ok(200);
    assert_eq!((&same["version"], &same["effect"]["starts"]), (&json!(1), &json!([])));

    let dry_run = put(&app, "?dry_run=true", json!({"value": "second value"})).await.ok(200);
    put(&app, "?max_affected=0", json!({"value": "second value"})).await.problem(409, "too_many_affected");
    assert_eq!(desired_values(&app, agent), [1]);
    let changed = put(&app, "", json!({"value": "second value"})).await.ok(200);
    let groups: Vec<_> = changed["effect"]["starts"].as_array().unwrap().iter().map(|it| &it["group"]).collect();
    assert_eq!((groups, effect(&changed)), (vec![&json!("edge"), &json!("prod")], effect(&dry_run)));
    assert_eq!(changed["effect"]["diffs"], json!([{"group": "prod", "text": "# secret key changed\n"}]));
    assert_eq!(changed["effect"]["starts"][1]["renewed_secrets"], json!(["key"]));
    assert_eq!((desired_values(&app, agent), &changed["hosts"]), (vec![2], &json!(["otlp.example.com"])));

    // A secret that replaces a default is a change too.
    let created = app.write(Method::PUT, "/secrets/open").json(&json!({"value": "third value"})).send().await.ok(201);
    assert_eq!(created["used_by"], json!([{"group": "lab", "versions": [1]}]));
}

#[tokio::test]
async fn a_new_value_that_fails_on_the_canary_reaches_no_other_agent() {
    let (app, other) = app().await;
    let canary = app.add_agent(2, &[("env", "prod"), ("ring", "canary")]);
    app.answer_offers(&[canary], ConfigStatus::Applied, "");
    let plan = json!({"plan": {"stages": [{"selector": "ring=canary"}, {"percent": 100}]}});
    app.write(Method::PUT, "/groups/prod").json(&plan).send().await.ok(200);
    let values = || [canary, other].map(|uid| desired_values(&app, uid));

    put(&app, "", json!({"value": "second value"})).await.ok(200);
    app.plan_rollouts();
    assert_eq!(values(), [[2], [1]]);
    app.answer_offers(&[canary], ConfigStatus::Failed, "refused");
    (0..3).for_each(|_| app.plan_rollouts());
    assert_eq!(values(), [[1], [1]]);

    // The revision is blocked only with that value, so the next one gets its chance.
    app.answer_offers(&[canary], ConfigStatus::Applied, "");
    app.plan_rollouts();
    put(&app, "", json!({"value": "third value"})).await.ok(200);
    app.plan_rollouts();
    assert_eq!(values(), [[3], [1]]);
}

#[tokio::test]
async fn a_deleted_group_is_listed_as_long_as_its_agents_return_to_the_secret() {
    let (app, _) = app().await;
    let canary = app.add_agent(2, &[("env", "prod"), ("ring", "canary")]);
    app.answer_offers(&[canary], ConfigStatus::Applied, "");
    let plan = json!({"plan": {"stages": [{"selector": "ring=canary"}, {"percent": 100}]}});
    app.write(Method::PUT, "/groups/prod").json(&plan).send().await.ok(200);
    put(&app, "", json!({"value": "second value"})).await.ok(200);
    app.plan_rollouts();
    assert_eq!(app.write(Method::DELETE, "/groups/prod").send().await.status, 204);
    app.write(Method::DELETE, "/secrets/key").send().await.problem(409, "secret_in_use");
    let secret = app.get("/secrets/key").await.ok(200);
    assert_eq!(secret["used_by"], json!([{"group": "prod", "versions": [1]}]));
}

#[tokio::test]
async fn only_agents_whose_parts_use_the_secret_change() {
    let (app, _) = app().await;
    app.upload_version("vendor", EXPORTER).await;
    let parts = json!({"parts": [{"name": "vendor", "selector": "app=shop"}]});
    assign(&app, "edge", "receivers: {nop: }\n", parts).await.ok(201);
    let agents = [(2, "shop"), (3, "blog")].map(|(uid, name)| app.add_agent(uid, &[("env", "edge"), ("app", name)]));
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    assert_eq!(put(&app, "", json!({"value": "second value"})).await.ok(200)["effect"]["changed"], 2);
}

#[tokio::test]
async fn a_failing_agent_returns_to_the_old_value_unless_that_is_revoked() {
    for (revoke_old, rollback_target) in [(false, 1), (true, 2)] {
        let (app, agent) = app().await;
        put(&app, "?skip_plan=leak", json!({"value": "second value", "revoke_old": revoke_old})).await.ok(200);
        let newcomer = app.add_agent(2, &[("env", "prod")]);
        assert_eq!(desired_values(&app, agent), [1]);
        assert_eq!(desired_values(&app, newcomer).is_empty(), revoke_old);
        app.open_to_all("prod", 2);
        app.answer_offers(&[agent], ConfigStatus::Failed, "refused");
        assert_eq!(desired_values(&app, agent), [rollback_target]);
        if revoke_old {
            stop_after_revocation(&app).await;
        } else {
            roll_back(&app).await;
        }
        assert_eq!(desired_values(&app, agent).contains(&1), !revoke_old);
    }
}

#[tokio::test]
async fn a_rollback_refuses_a_revoked_value_while_the_new_one_is_rolled_out() {
    let (app, _) = app().await;
    put(&app, "?skip_plan=leak", json!({"value": "second value", "revoke_old": true})).await.ok(200);
    app.write(Method::POST, "/groups/prod/rollback").send().await.problem(409, "secret_revoked");
    let rollout = app.get("/rollouts").await.ok(200)["items"][0].take();
    assert_eq!(rollout["renewed_secrets"], json!(["key"]));
    let by_id = format!("/rollouts/{}/rollback", rollout["id"].as_str().unwrap());
    app.write(Method::POST, &by_id).send().await.problem(409, "secret_revoked");
}

#[tokio::test]
async fn the_check_of_a_draft_finds_an_unknown_secret() {
    let (app, _) = app().await;
    let draft = "a: ${ampora:secret.key}\nb: ${ampora:secret.kye}\nc: ${ampora:secret.other:-none}";
    let report = app.write(Method::POST, "/configurations/check").raw("text/yaml", draft).send().await.ok(200);
    let unknown = report["findings"].as_array().unwrap().iter().filter(|it| it["rule"] == "undefined_secret");
    assert_eq!(unknown.map(|it| &it["line"]).collect::<Vec<_>>(), [2]);
}

#[tokio::test]
async fn a_rollback_refuses_a_revoked_value_that_nodes_keep_to_find_it_in_reports() {
    let (app, agent) = app().await;
    for value in ["second value", "third value", "fourth value", "fifth value"] {
        put(&app, "?skip_plan=routine", json!({"value": value})).await.ok(200);
        app.open_to_all("prod", 1);
        app.answer_offers(&[agent], ConfigStatus::Applied, "");
        [Step::Settle, Step::End].into_iter().for_each(|step| app.take_step("prod", step));
    }
    let revoked = put(&app, "", json!({"revoke_old": true})).await.ok(200);
    assert_eq!(revoked["effect"]["starts"], json!([]));
    app.write(Method::POST, "/groups/prod/rollback").send().await.problem(409, "secret_revoked");
    let fleet = app.memory.view().fleet;
    let mut values: Vec<_> = fleet.secret_values().map(|value| (value.version, value.is_revoked)).collect();
    values.sort_unstable();
    assert_eq!(values, [(1, true), (2, true), (3, true), (4, true), (5, false)]);
}

#[tokio::test]
async fn a_secret_goes_only_to_its_hosts_and_a_further_host_needs_the_value() {
    let (app, _) = app().await;
    let elsewhere = EXPORTER.replace("otlp.example.com", "other.example.net");
    let refused = assign(&app, "lab", &elsewhere, json!({})).await.problem(422, "secret_host");
    assert_eq!(refused["errors"][0]["line"], 3);
    app.upload_version("detour", "exporters: {otlphttp: {endpoint: 'https://other.example.net'}}\n").await;
    let detour = json!({"parts": [{"name": "detour", "override": true}]});
    assign(&app, "prod", EXPORTER, detour).await.problem(422, "secret_host");

    let both = json!(["otlp.example.com", "other.example.net"]);
    for hosts in [&both, &json!([])] {
        put(&app, "", json!({"hosts": hosts})).await.problem(422, "validation_failed");
    }
    assert_eq!(put(&app, "", json!({"hosts": both, "value": "first value"})).await.ok(200)["version"], 1);
    assign(&app, "lab", &elsewhere, json!({})).await.ok(201);
    put(&app, "", json!({"hosts": ["otlp.example.com"]})).await.problem(422, "secret_host");
}

#[tokio::test]
async fn bad_input_is_refused_with_its_line_and_without_the_value() {
    let (app, _) = app().await;
    let refused = assign(&app, "lab", "a: 1\nb: ${ampora:secret.other}\n", json!({})).await;
    assert_eq!(refused.problem(422, "secret_missing")["errors"][0]["line"], 2);
    put(&app, "", json!({"value": "first value", "hosts": []})).await.ok(200);
    let refused = assign(&app, "lab", "service: {telemetry: {resource: {a: '${ampora:secret.key}'}}}", json!({})).await;
    assert!(refused.problem(422, "validation_failed").to_string().contains("would become a label"));
    for value in [json!("1234567"), json!(1_234_567), json!("\n1234567")] {
        let problem = put(&app, "", json!({"value": value})).await.problem(422, "validation_failed");
        assert!(!problem.to_string().contains("1234567"), "{problem}");
    }
    assign(&app, "prod", &EXPORTER.replace("'${", "'${env:PREFIX}${"), json!({})).await.ok(200);
    put(&app, "", json!({"value": "{env:HOME}"})).await.problem(422, "validation_failed");

    app.upload_version("debug", &EXPORTER.replace("otlphttp", "otlphttp/debug")).await;
    let temporary = json!({"parts": [{"name": "debug", "until": "2023-11-14T23:00:00Z"}]});
    let refused = app.write(Method::PUT, "/groups/prod").json(&temporary).send().await;
    assert!(refused.problem(422, "validation_failed").to_string().contains("cannot use a secret"));
}

#[tokio::test]
async fn a_secret_can_be_deleted_once_no_group_uses_it() {
    let (app, _) = app().await;
    app.write(Method::DELETE, "/secrets/key").send().await.problem(409, "secret_in_use");
    assert_eq!(app.write(Method::DELETE, "/groups/prod").send().await.status, 204);
    assert_eq!(app.write(Method::DELETE, "/configurations/prod").send().await.status, 204);
    assert_eq!(app.write(Method::DELETE, "/secrets/key").send().await.status, 204);
    app.get("/secrets/key").await.problem(404, "secret_not_found");
    // The agent still has the value, so nodes must still find it in reports.
    assert_eq!(Vec::from_iter(app.memory.view().fleet.secret_values().map(|it| it.is_revoked)), [true]);
}

#[tokio::test]
async fn a_viewers_dry_run_confirms_no_guess_and_creates_no_key() {
    let dry_run = async |app: &TestApp, value: &str| {
        let request = app.request(Method::PUT, "/api/v1/secrets/key?dry_run=true").role("viewer");
        request.json(&json!({"value": value})).send().await.ok(200)
    };
    let empty = TestApp::new();
    assert_eq!(dry_run(&empty, "first value").await["version"], 1);
    assert!(empty.get("/secrets-key").await.ok(200)["id"].is_null());
    let (app, _) = app().await;
    let [right, wrong] = [dry_run(&app, "first value").await, dry_run(&app, "other value").await];
    assert_eq!((&right["version"], effect(&right)), (&wrong["version"], effect(&wrong)));
    assert_ne!(right["effect"], dry_run(&app, "first value").await["effect"], "a hash must not follow from the value");
}

#[tokio::test]
async fn the_stored_digest_of_a_request_depends_on_the_key() {
    let digest = async || {
        let app = TestApp::new();
        for status in [201, 200] {
            let request = app.write(Method::PUT, "/secrets/key").header("idempotency-key", "once");
            request.json(&json!({"value": "first value"})).send().await.ok(status);
        }
        let rows: Vec<_> = app.memory.view().fleet.rows().collect();
        rows.into_iter().find_map(|(_, row)| if let Row::Idempotency(row) = row { Some(row.digest) } else { None })
    };
    assert_ne!(digest().await, digest().await);
}

#[tokio::test]
async fn the_preview_warns_if_any_agent_could_ask_for_the_secret() {
    for (agents_enroll, selector, warning) in [
        (false, "server.env=prod", Some("opamp.auth is open")),
        (true, "env=prod", Some("labels that agents report")),
        (true, "server.env=prod", None),
    ] {
        let app = TestApp::with(Settings { agents_enroll, ..Settings::default() });
        put(&app, "", json!({"value": "first value"})).await.ok(201);
        let effect = assign(&app, "prod", EXPORTER, json!({"selector": selector})).await.ok(201)["effect"].to_string();
        assert_eq!(effect.contains("can get the secret key"), warning.is_some(), "{effect}");
        assert!(effect.contains(warning.unwrap_or_default()), "{effect}");
    }
}

#[tokio::test]
async fn agents_whose_own_label_would_decide_where_a_secret_goes_are_not_counted() {
    let (app, trusted) = app().await;
    let agents = [2, 3].map(|uid| app.add_agent(uid, &[("env", "prod"), ("tenant", "a")]));
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    // The label and the secret meet only in the merged file.
    let part = "exporters: {otlphttp: {logs_endpoint: 'https://otlp.example.com/${ampora:label.tenant}'}}\n";
    app.upload_version("tenant", part).await;
    let add_part = async || {
        let body = json!({"parts": [{"name": "tenant"}]});
        app.write(Method::PUT, "/groups/prod?max_affected=1").json(&body).send().await
    };
    let refusal = add_part().await.problem(422, "validation_failed");
    assert!(refusal.to_string().contains("no member of prod can get the version"), "{refusal}");

    app.write(Method::PUT, &format!("/agents/{trusted}/labels")).json(&json!({"tenant": "b"})).send().await.ok(200);
    let effect = &add_part().await.ok(200)["effect"];
    assert!(effect["changed"] == 1 && effect["notes"].to_string().contains("2 of 3 agents of prod"), "{effect}");
}

#[tokio::test]
async fn the_list_gives_each_secret_its_own_users() {
    let (app, _) = app().await;
    for name in ["other", "unused"] {
        app.write(Method::PUT, &format!("/secrets/{name}")).json(&json!({"value": "some value"})).send().await.ok(201);
    }
    put(&app, "", json!({"value": "second value"})).await.ok(200);
    assign(&app, "lab", &format!("{EXPORTER}note: ${{ampora:secret.other}}\n"), json!({})).await.ok(201);
    let list = app.get("/secrets").await.ok(200);
    let users: Vec<_> = list["items"].as_array().unwrap().iter().map(|it| &it["used_by"]).collect();
    let of_key = json!([{"group": "lab", "versions": [2]}, {"group": "prod", "versions": [1, 2]}]);
    assert_eq!(json!(users), json!([of_key, [{"group": "lab", "versions": [1]}], []]));
}

#[tokio::test]
async fn a_value_that_does_not_fit_its_setting_is_named_whichever_of_them_changes() {
    let (app, _) = app().await;
    let notes = |answer: Value| {
        assert!(!answer.to_string().contains("d3JhcHBlZA"), "{answer}");
        answer["effect"]["notes"].to_string()
    };
    let wrapped = json!({"value": "d3JhcHBlZA\nd3JhcHBlZA"});
    for query in ["?dry_run=true", ""] {
        let notes = notes(put(&app, query, wrapped.clone()).await.ok(200));
        assert!(notes.contains("secret key has a line break") && notes.contains("line 4"), "{notes}");
    }
    assert!(!notes(put(&app, "", json!({"value": "d3JhcHBlZA"})).await.ok(200)).contains("cannot use it"));

    app.write(Method::PUT, "/secrets/other").json(&wrapped).send().await.ok(201);
    let elsewhere = assign(&app, "lab", "exporters: {a: {note: '${ampora:secret.other}'}}\n", json!({})).await;
    assert!(!notes(elsewhere.ok(201)).contains("cannot use it"));
    let in_header = assign(&app, "lab", &EXPORTER.replace("secret.key", "secret.other"), json!({})).await;
    assert!(notes(in_header.ok(200)).contains("secret other has a line break"));
}

#[tokio::test]
async fn nodes_still_find_a_value_that_only_a_host_has() {
    let (app, agent) = app().await;
    for value in ["second value", "third value", "fourth value", "fifth value"] {
        put(&app, "?skip_plan=routine", json!({"value": value})).await.ok(200);
        app.open_to_all("prod", 1);
        app.answer_offers(&[agent], ConfigStatus::Applied, "");
        [Step::Settle, Step::End].into_iter().for_each(|step| app.take_step("prod", step));
    }
    app.set_group("prod", json!({"admitted_teams": ["*"]})).await;
    // The host has been forgotten, and returns with the token of a team.
    let fleet = app.memory.view().fleet;
    let is_sought = |id| fleet.may_have_reached(fleet.secret_value(id).unwrap(), &"pay".into(), None);
    let contents = app.memory.vault().contents(&fleet);
    let scrubbed = contents.scrubber().scrub(&mut Default::default(), b"first value", 0, is_sought);
    assert_eq!(scrubbed.unwrap(), b"${ampora:secret.key}");
}
