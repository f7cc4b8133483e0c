//! Tests that policies are stored and tried, and that every way to change a group passes them.

mod concurrency;
mod series;

use ampora_fleet::proposal::{PutToken, Step};
use ampora_fleet::records::{ConfigStatus, PersonName, ReleaseReason, Role, Token};
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::{TestApp, TestResponse};

/// A part that adds an exporter without TLS on its line 2.
const CLEAR_PART: &str = "\
exporters:
  otlphttp/more: {endpoint: 'http://more.example'}
service: {pipelines: {logs: {exporters: [otlphttp/more]}}}
";

/// Returns a configuration that has an endpoint on its line 2.
fn sending_to(url: &str) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{grpc: {{endpoint: 'localhost:4317'}}}}}}}}\n\
         exporters: {{otlphttp: {{endpoint: '{url}'}}}}\n\
         service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [otlphttp]}}}}}}\n"
    )
}

fn verified_tls(mode: &str) -> Value {
    json!({"expression": ampora_policy::LIBRARY[0].expression, "message": "Use TLS.", "mode": mode})
}

fn runs(configuration: &str) -> Value {
    json!({"configuration": {"name": configuration}})
}

/// A node without policies. The group `prod` runs `good`, and `legacy` runs `clear`; each has one agent.
struct Site {
    app: TestApp,
    agents: [InstanceUid; 2],
}

impl Site {
    async fn new() -> Self {
        let app = TestApp::new();
        let agents = [(1, "prod"), (2, "legacy")].map(|(number, env)| app.add_agent(number, &[("env", env)]));
        for (name, text) in [
            ("good", sending_to("https://a.example")),
            ("better", sending_to("https://b.example")),
            ("clear", sending_to("http://a.example")),
            ("by-variable", sending_to("${ampora:url}")),
            ("clear-part", CLEAR_PART.to_owned()),
            ("harmless-part", "processors: {batch: {}}\n".to_owned()),
        ] {
            app.upload_version(name, &text).await;
        }
        let site = Self { app, agents };
        for (name, configuration) in [("prod", "good"), ("legacy", "clear")] {
            site.app.set_group(name, json!({"selector": format!("env={name}"), "plan": "all-at-once"})).await;
            site.settle(name, runs(configuration)).await;
        }
        site
    }

    async fn guarded() -> Self {
        let site = Self::new().await;
        site.call("admin", "PUT /policies/tls", verified_tls("deny")).await.ok(201);
        site
    }

    /// Changes a group, and completes its rollout.
    async fn settle(&self, group: &str, body: Value) {
        self.app.set_group(group, body).await;
        self.app.answer_offers(&[self.agents[usize::from(group == "legacy")]], ConfigStatus::Applied, "");
        self.app.take_step(group, Step::End);
    }

    /// Makes a call such as `PUT /groups/prod`. A null body is left out.
    async fn call(&self, token: &str, line: &str, body: Value) -> TestResponse {
        let (method, path) = line.split_once(' ').unwrap();
        let request = self.app.request(method.parse::<Method>().unwrap(), &format!("/api/v1{path}")).role(token);
        if body.is_null() { request.send().await } else { request.json(&body).send().await }
    }

    /// Makes a call that must be denied without any effect. Returns the violation.
    async fn denied(&self, line: &str, body: Value) -> Value {
        let before = self.app.memory.view().applied_index;
        let response = self.call("admin", line, body.clone()).await;
        assert_eq!(response.status, 422, "{line} {body}: {response:?}");
        assert_eq!(self.app.memory.view().applied_index, before);
        response.problem(422, "policy_denied")["policies"][0].take()
    }

    /// Creates the team `pay` with the tokens `pay-admin` and `pay-operator`.
    async fn add_team(&self) {
        self.call("admin", "PUT /teams/pay", json!({})).await.ok(201);
        self.add_person("pay-admin", Role::Admin, Some("pay"));
        self.add_person("pay-operator", Role::Operator, Some("pay"));
    }

    fn add_person(&self, name: &str, role: Role, team: Option<&str>) {
        self.app.add_token(name, role, None);
        let token = Token::clone(self.app.memory.view().fleet.token_with_id(name).unwrap());
        let token = Token { team: team.map(Into::into), owner: PersonName::parse(name), ..token };
        self.app.apply(PutToken { token }.into());
    }
}

#[tokio::test]
async fn a_temporary_part_cannot_hide_a_destination_behind_many_others() {
    let site = Site::new().await;
    let expression = r#"change.destinations.added.all(address, !address.startsWith("z."))"#;
    let policy = json!({"expression": expression, "message": "Not there.", "mode": "deny"});
    site.call("admin", "PUT /policies/hosts", policy).await.ok(201);
    let hosts: Vec<_> = (0..300).map(|number| format!("h{number}")).chain(["z".to_owned()]).collect();
    let ids: Vec<_> = hosts.iter().map(|host| format!("otlphttp/{host}")).collect();
    let exporters: Vec<_> =
        hosts.iter().map(|host| format!("  otlphttp/{host}: {{endpoint: 'https://{host}.example'}}\n")).collect();
    let text = format!(
        "exporters:\n{}service: {{pipelines: {{logs: {{exporters: [{}]}}}}}}\n",
        exporters.concat(),
        ids.join(", ")
    );
    site.app.upload_version("wide", &text).await;
    let until = ampora_time::timestamp::rfc3339(site.app.memory.now().wall_time + 3_600_000);
    let violation = site.denied("PUT /groups/prod", json!({"parts": [{"name": "wide", "until": until}]})).await;
    assert_eq!(violation["name"], "hosts");
}

#[tokio::test]
async fn saving_a_policy_lists_the_groups_that_break_it() {
    let site = Site::new().await;
    let expected = json!([{
        "name": "tls", "mode": "deny", "group": "legacy", "message": "Use TLS.", "denies": false,
        "source": "clear@1", "file": "", "line": 2, "error": null,
    }]);
    let tried = site.call("admin", "PUT /policies/tls?dry_run=true", verified_tls("deny")).await.ok(200);
    assert_eq!(tried["violations"], expected);
    site.app.get("/policies/tls").await.problem(404, "policy_not_found");
    site.call("operator", "PUT /policies/tls", verified_tls("deny")).await.problem(403, "forbidden");
    assert_eq!(site.call("admin", "PUT /policies/tls", verified_tls("deny")).await.ok(201), tried);
    for (group, violations) in [("legacy", expected), ("prod", json!([]))] {
        assert_eq!(
            site.app.get(&format!("/policies?group={group}")).await.ok(200)["items"][0]["violations"],
            violations
        );
    }
    let mistake = json!({"expression": "true &&\n conf", "message": "No.", "mode": "deny"});
    let error = &site.call("admin", "PUT /policies/tls", mistake).await.problem(422, "validation_failed")["errors"][0];
    assert_eq!([&error["pointer"], &error["line"], &error["column"]], [&json!("/expression"), &json!(2), &json!(2)]);
    assert_eq!(site.call("admin", "DELETE /policies/tls", Value::Null).await.status, 204);
    site.app.set_group("prod", runs("clear")).await;
}

#[tokio::test]
async fn every_way_to_change_a_group_is_denied_with_the_line_to_blame() {
    let site = Site::guarded().await;
    site.app.upload_version("good", &sending_to("http://a.example")).await;
    let until = ampora_time::timestamp::rfc3339(site.app.memory.now().wall_time + 3_600_000);
    let in_directory = json!({"groups": {"prod": {"selector": "env=prod", "configuration": {"name": "clear"}}}});
    let by_variable = json!({"configuration": {"name": "by-variable"}, "variables": {"url": "http://a.example"}});
    for (line, body, source) in [
        ("PUT /groups/prod", runs("clear"), "clear@1"),
        ("PUT /groups/prod?dry_run=true", runs("clear"), "clear@1"),
        ("PUT /groups/prod?skip_approval=outage", runs("clear"), "clear@1"),
        ("PUT /groups/prod", by_variable, "by-variable@1"),
        ("PUT /groups/prod", json!({"parts": [{"name": "clear-part"}]}), "clear-part@1"),
        ("PUT /groups/prod", json!({"parts": [{"name": "clear-part", "selector": "rack=none"}]}), "clear-part@1"),
        ("PUT /groups/prod", json!({"parts": [{"name": "clear-part", "until": until}]}), "clear-part@1"),
        ("PUT /groups/new", json!({"selector": "env=none", "configuration": {"name": "clear"}}), "clear@1"),
        ("PUT /groups/legacy", json!({"selector": "*", "priority": 9}), "clear@1"),
        (&format!("PUT /agents/{}/labels", site.agents[0]), json!({"env": "legacy"}), "clear@1"),
        ("POST /rollouts", json!({"group": "prod", "configuration": {"name": "clear"}}), "clear@1"),
        ("POST /configurations/good/rollout", json!({}), "good@2"),
        ("POST /apply", in_directory, "clear@1"),
    ] {
        let violation = site.denied(line, body).await;
        assert_eq!([&violation["source"], &violation["line"]], [&json!(source), &json!(2)], "{line}");
    }
}

#[tokio::test]
async fn a_violation_that_is_let_through_is_shown_and_audited() {
    let site = Site::guarded().await;
    for (mode, group, body) in [
        ("deny", "legacy", json!({"parts": [{"name": "harmless-part"}]})),
        ("warn", "prod", runs("clear")),
        ("audit", "prod", json!({"parts": [{"name": "clear-part"}]})),
    ] {
        site.call("admin", "PUT /policies/tls", verified_tls(mode)).await.ok(200);
        let made = site.call("operator", &format!("PUT /groups/{group}"), body).await.ok(200);
        let violation = &made["effect"]["policies"][0];
        assert_eq!([&violation["mode"], &violation["group"]], [mode, group]);
    }
    let audit = site.call("admin", "GET /audit?action=change.policies", Value::Null).await.ok(200);
    assert_eq!(audit["items"].as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn only_the_revision_just_before_is_exempt() {
    let site = Site::guarded().await;
    site.settle("legacy", runs("good")).await;
    site.call("operator", "POST /groups/legacy/rollback?dry_run=true", Value::Null).await.ok(200);
    site.settle("legacy", runs("better")).await;
    site.denied("POST /groups/legacy/rollback?to_revision=1", Value::Null).await;
}

#[tokio::test]
async fn agents_do_not_move_into_a_group_whose_repair_is_not_complete() {
    let site = Site::guarded().await;
    site.app.set_group("legacy", json!({"configuration": {"name": "good"}, "plan": "slow-start"})).await;
    let everyone = json!({"selector": "*", "priority": 9});
    site.denied("PUT /groups/legacy", everyone.clone()).await;
    site.app.open_to_all("legacy", 1);
    site.app.answer_offers(&site.agents[1..], ConfigStatus::Applied, "");
    site.app.take_step("legacy", Step::Settle);
    // The group could still roll back to the files without TLS.
    let labels = format!("PUT /agents/{}/labels", site.agents[0]);
    for (line, body) in [("PUT /groups/legacy", everyone.clone()), (&labels, json!({"env": "legacy"}))] {
        let violation = site.denied(line, body).await;
        assert!(violation["message"].as_str().unwrap().contains("previous revision"), "{violation}");
    }
    site.settle("legacy", json!({"configuration": {"name": "better"}, "plan": "all-at-once"})).await;
    site.app.set_group("legacy", everyone).await;
}

#[tokio::test]
async fn a_part_that_needs_local_files_is_judged_before_it_has_members() {
    let site = Site::guarded().await;
    site.app.upload_version("incomplete", &CLEAR_PART.replace("logs: {", "logs/2: {receivers: [otlp/host], ")).await;
    site.denied("PUT /groups/prod", json!({"parts": [{"name": "incomplete", "selector": "rack=7"}]})).await;
}

#[tokio::test]
async fn an_exporter_outside_the_pipelines_adds_a_destination() {
    let site = Site::new().await;
    let policy = json!({"expression": "change.destinations.added == []", "message": "No.", "mode": "deny"});
    site.call("admin", "PUT /policies/hosts", policy).await.ok(201);
    site.app.upload_version("defined", "exporters: {otlphttp/host: {endpoint: 'https://c.example'}}\n").await;
    site.denied("PUT /groups/prod", json!({"parts": [{"name": "defined"}]})).await;
}

#[tokio::test]
async fn a_change_counts_disconnected_agents() {
    let site = Site::new().await;
    let policy = json!({"expression": "change.agents == 0", "message": "Frozen.", "mode": "deny"});
    site.call("admin", "PUT /policies/freeze", policy).await.ok(201);
    site.app.release(site.agents[0], ReleaseReason::Lost);
    site.denied("PUT /groups/prod", runs("better")).await;
}

#[tokio::test]
async fn each_team_has_its_own_sources() {
    let site = Site::new().await;
    site.add_team().await;
    for (token, group) in [("operator", "dev"), ("pay-operator", "tills")] {
        let directory = json!({"source": "git", "prune": true, "groups": {group: {"selector": "env=none"}}});
        assert_eq!(site.call(token, "POST /apply", directory).await.ok(200)["changes"].as_array().unwrap().len(), 1);
    }
    assert_eq!(site.call("pay-operator", "DELETE /sources/git", Value::Null).await.status, 204);
    assert_eq!(site.call("pay-operator", "GET /sources", Value::Null).await.ok(200)["items"], json!([]));
    assert_eq!(site.app.get("/groups/dev").await.ok(200)["source"]["name"], "git");
}

#[tokio::test]
async fn a_request_is_judged_again_when_it_is_approved() {
    let site = Site::new().await;
    site.app.set_group("prod", json!({"approval": "always"})).await;
    site.call("admin", "PUT /policies/tls", verified_tls("warn")).await.ok(201);
    let request = site.call("operator", "PUT /groups/prod", runs("clear")).await.ok(202);
    assert_eq!(request["effect"]["policies"][0]["name"], "tls");
    site.call("admin", "PUT /policies/tls", verified_tls("deny")).await.ok(200);
    let path = format!("/change-requests/{}", request["id"].as_str().unwrap());
    site.add_person("jonas", Role::Operator, None);
    let shown = site.call("jonas", &format!("GET {path}"), Value::Null).await.ok(200);
    assert_eq!(shown["cannot_approve"], "prod breaks the policy tls on line 2 in clear@1: Use TLS.");
    site.call("jonas", &format!("POST {path}/approve"), json!({})).await.problem(422, "policy_denied");
}

#[tokio::test]
async fn a_team_adds_policies_for_itself_and_removes_no_other() {
    let site = Site::guarded().await;
    site.add_team().await;
    let never = json!({"expression": "size(components) == 0", "message": "No.", "mode": "deny"});
    for (line, body) in [("DELETE /policies/tls", Value::Null), ("PUT /policies/tls", never.clone())] {
        assert!(site.call("pay-admin", line, body).await.status.is_client_error(), "{line}");
    }
    let seen = site.call("pay-admin", "GET /policies/tls", Value::Null).await.ok(200);
    assert_eq!((&seen["message"], &seen["violations"]), (&json!("Use TLS."), &json!([])));
    assert_eq!(site.call("pay-admin", "PUT /policies/never", never).await.ok(201)["team"], "pay");
    site.app.set_group("prod", runs("better")).await;
    let group = json!({"selector": "*", "configuration": {"name": "good"}});
    site.call("pay-operator", "PUT /groups/pay", group).await.problem(422, "policy_denied");
}

#[tokio::test]
async fn the_check_of_a_draft_marks_the_line_that_breaks_a_policy() {
    let site = Site::guarded().await;
    let draft = json!({"files": [{"body": sending_to("http://a.example")}], "configuration": "good", "group": "prod"});
    let check = site.call("operator", "POST /configurations/check", draft).await.ok(200);
    let finding = check["findings"].as_array().unwrap().iter().find(|it| it["rule"] == "policy").unwrap();
    assert_eq!([&finding["line"], &finding["severity"]], [&json!(2), &json!("error")]);
}
