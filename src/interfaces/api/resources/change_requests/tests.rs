//! Tests of approval. This file has the fixture, and the life of a request.

mod destinations;
mod identity;
mod series;
mod shown;
mod teams;
mod ways_around;

use ampora_fleet::proposal::{PutToken, Retention};
use ampora_fleet::records::{ConfigStatus, PersonName, Role, Subject, Token};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::limits::{NOTICE_GROUPS_MAX, REQUEST_KEPT_MS, REQUEST_OPEN_MS};
use ampora_ids::InstanceUid;
use ampora_test_kit::TestProvider;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::http::settings::Settings;
use crate::testing::{TestApp, TestResponse};

/// Returns a configuration that sends logs to a host.
fn sending_to(host: &str) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{grpc: {{endpoint: 'localhost:4317'}}}}}}}}\n\
         exporters: {{otlphttp: {{endpoint: 'https://{host}'}}}}\n\
         service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [otlphttp]}}}}}}\n"
    )
}

fn version(number: u32) -> Value {
    json!({"configuration": {"name": "edge", "version": number}})
}

/// A node whose group `prod` has two agents that run `edge@2`. Version 1 ran before, and version 3 has a new host. The
/// tokens `mara`, `mara-2` and `jonas` belong to two operators, and `operator` and `admin` to nobody.
struct Site {
    app: TestApp,
    agents: [InstanceUid; 2],
}

impl Site {
    async fn new(approval: &str) -> Self {
        let app = TestApp::with(Settings { agents_enroll: true, ..Settings::default() });
        let agents = [1, 2].map(|n| app.add_agent(n, &[("env", "prod")]));
        let site = Self { app, agents };
        for (token, owner) in [("mara", "mara"), ("mara-2", "Mara"), ("jonas", "jonas")] {
            site.add_person(token, owner, Role::Operator, None);
        }
        for (host, end) in [("a.example", ""), ("a.example", "# second\n"), ("logs.example.net", "")] {
            site.app.upload_version("edge", &(sending_to(host) + end)).await;
        }
        site.app.set_group("prod", json!({"selector": "env=prod", "plan": "all-at-once"})).await;
        for number in [1, 2] {
            site.app.set_group("prod", version(number)).await;
            site.settle();
        }
        site.app.set_group("prod", json!({"approval": approval})).await;
        site
    }

    /// Lets the agents confirm what they are offered, which ends the rollout.
    fn settle(&self) {
        self.app.answer_offers(&self.agents, ConfigStatus::Applied, "");
        self.app.take_step("prod", ampora_fleet::proposal::Step::End);
    }

    fn add_person(&self, token: &str, owner: &str, role: Role, team: Option<&str>) {
        self.app.add_token(token, role, None);
        let token = Token::clone(self.app.memory.view().fleet.token_with_id(token).unwrap());
        let token = Token { owner: PersonName::parse(owner), team: team.map(Into::into), ..token };
        self.app.apply(PutToken { token }.into());
    }

    /// Makes a call such as `PUT /groups/prod`. A null body is left out.
    async fn call(&self, token: &str, line: &str, body: Value) -> TestResponse {
        let (method, path) = line.split_once(' ').unwrap();
        let request = self.app.request(method.parse::<Method>().unwrap(), &format!("/api/v1{path}")).role(token);
        if body.is_null() { request.send().await } else { request.json(&body).send().await }
    }

    /// Makes a change as `mara` that must be held without any effect. Returns the request.
    async fn request(&self, line: &str, body: Value) -> Value {
        let before = self.managed_rows();
        let response = self.call("mara", line, body).await;
        assert_eq!(response.status, 202, "{line}: {response:?}");
        assert_eq!(self.managed_rows(), before, "{line}");
        let request = response.json();
        assert_eq!(response.header("location"), format!("/api/v1/change-requests/{}", id(&request)));
        request
    }

    /// Makes a change as `mara` that must take effect at once.
    async fn make(&self, line: &str, body: Value) {
        let response = self.call("mara", line, body).await;
        assert!(matches!(response.status.as_u16(), 200 | 201 | 204), "{line}: {response:?}");
    }

    async fn answer(&self, token: &str, verb: &str, request: &Value) -> TestResponse {
        self.call(token, &format!("POST /change-requests/{}/{verb}", id(request)), json!({"comment": "seen"})).await
    }

    /// Makes a change with the approval of `jonas`.
    async fn approved(&self, line: &str, body: Value) {
        self.answer("jonas", "approve", &self.request(line, body).await).await.ok(200);
    }

    async fn state(&self, request: &Value) -> Value {
        self.app.get(&format!("/change-requests/{}", id(request))).await.ok(200)["state"].clone()
    }

    /// Returns the rows that decide what agents run.
    fn managed_rows(&self) -> Vec<(RowKey, Row)> {
        let names = ["agents", "configurations", "groups", "blocked_revisions", "rollouts", "secrets", "secret_values"];
        self.app.memory.view().fleet.rows().filter(|(key, _)| names.contains(&key.kind().name)).collect()
    }

    fn desired(&self) -> String {
        self.app.desired_version(self.agents[0]).unwrap_or_default()
    }

    /// Returns the latest audit records as `ACTOR ACTION`, oldest first.
    async fn audit(&self, count: usize) -> Vec<String> {
        let mut records = self.call("admin", "GET /audit?limit=1000", Value::Null).await.ok(200)["items"].take();
        let records = records.as_array_mut().unwrap();
        records.sort_by_key(|record| record["seq"].as_u64());
        let line = |it: &Value| format!("{} {}", it["actor"].as_str().unwrap(), it["action"].as_str().unwrap());
        records[records.len() - count..].iter().map(line).collect()
    }
}

fn id(request: &Value) -> &str {
    request["id"].as_str().unwrap()
}

/// Returns the causes of the approval reasons in a request, or in the answer to a dry run.
fn causes(answer: &Value) -> Vec<&str> {
    answer["effect"]["approval"].as_array().into_iter().flatten().map(|it| it["cause"].as_str().unwrap()).collect()
}

/// Returns the body of an `apply` that gives `prod` new files.
fn declared(text: &str, comment: &str) -> Value {
    json!({
        "configurations": {"edge": {"files": [{"body": text}], "comment": comment}},
        "groups": {"prod": {
            "selector": "env=prod", "configuration": {"name": "edge"}, "plan": "all-at-once", "approval": "always",
        }},
    })
}

#[tokio::test]
async fn a_change_waits_for_a_second_person_and_is_then_made_as_shown() {
    let site = Site::new("always").await;
    let dry_run = site.call("viewer", "PUT /groups/prod?dry_run=true", version(3)).await.ok(200);
    let newest = json!({"configuration": {"name": "edge"}});
    let request = site.request("PUT /groups/prod?comment=SEC-1182", newest).await;
    assert_eq!(request["title"], "2 agents will send logs to a new host: logs.example.net:443");
    assert_eq!((&request["comment"], &request["requested_by"]), (&json!("SEC-1182"), &json!("mara")));
    assert_eq!(request["edits"][0]["details"], json!(["configuration: edge@2 -> edge@3"]));
    assert_eq!(request["effect"], dry_run["effect"]);
    let summary = site.app.get("/summary").await.ok(200);
    assert_eq!((&summary["change_requests"], &summary["warnings"][0]["change_request"]), (&json!(1), &request["id"]));

    // The request has pinned the version that was the newest.
    site.app.upload_version("edge", &sending_to("other.example")).await;
    let applied = site.answer("jonas", "approve", &request).await.ok(200);
    assert_eq!((&applied["state"], &applied["decision"]["by"]), (&json!("applied"), &json!("jonas")));
    assert_eq!(site.desired(), "edge@3");
    let rollout = site.app.get(&format!("/rollouts/{}", applied["rollouts"][0].as_str().unwrap())).await.ok(200);
    assert_eq!(rollout["started_by"], "mara");
    let approval = ["jonas change_request.approve", "jonas group.put", "jonas change.comment"];
    let actions = [&["mara change_request.open", "operator version.create"][..], &approval].concat();
    assert_eq!(site.audit(5).await, actions);
    let summary = site.app.get("/summary").await.ok(200);
    assert_eq!([&summary["incidents"], &summary["warnings"]], [&json!([]); 2]);
    site.answer("jonas", "approve", &request).await.problem(409, "change_request_closed");
}

#[tokio::test]
async fn only_another_person_who_could_make_the_change_approves() {
    let site = Site::new("always").await;
    site.add_person("vera", "vera", Role::Viewer, None);
    let request = site.request("PUT /groups/prod", version(3)).await;
    for (token, code) in [
        ("mara", "own_change"),
        ("mara-2", "own_change"),
        ("operator", "person_required"),
        ("admin", "person_required"),
        ("vera", "forbidden"),
    ] {
        site.answer(token, "approve", &request).await.problem(403, code);
        let seen = site.call(token, &format!("GET /change-requests/{}", id(&request)), Value::Null).await.ok(200);
        assert!(seen["cannot_approve"].is_string(), "{token}");
    }
    assert_eq!(site.desired(), "edge@2");
}

#[tokio::test]
async fn a_token_made_by_a_token_counts_as_the_same_person() {
    let site = Site::new("always").await;
    site.call("mara", "POST /tokens", json!({"name": "b", "role": "operator", "owner": "bob"}))
        .await
        .problem(403, "forbidden");
    site.add_person("mara-admin", "mara", Role::Admin, None);
    let made = site.call("mara-admin", "POST /tokens", json!({"name": "jonas", "role": "operator"})).await.ok(201);
    let token = made["token"].as_str().unwrap().strip_prefix("amp_").unwrap();
    site.answer(token, "approve", &site.request("PUT /groups/prod", version(3)).await).await.problem(403, "own_change");
}

#[tokio::test]
async fn nobody_approves_the_request_of_a_token_that_they_have_created() {
    let site = Site::new("always").await;
    site.add_person("mara-admin", "mara", Role::Admin, None);
    let mut token = "mara-admin".to_owned();
    for _ in 0..2 {
        let made = site.call(&token, "POST /tokens", json!({"name": "jonas", "role": "admin", "owner": null})).await;
        token = made.ok(201)["token"].as_str().unwrap().replacen("amp_", "", 1);
    }
    let request = site.call(&token, "PUT /groups/prod", version(3)).await.ok(202);
    site.answer("mara", "approve", &request).await.problem(403, "own_change");
    site.answer("jonas", "approve", &request).await.ok(200);
}

#[tokio::test]
async fn nobody_approves_the_request_of_a_jwt_that_names_them() {
    let (site, issuer) = (Site::new("always").await, TestProvider::start());
    let binding = json!({"issuer": issuer.url, "audience": "fleet", "claims": {"project_id": "7"}, "role": "operator"});
    site.app.put_binding("deploy", &binding).await.ok(201);
    for claim in ["user_email", "preferred_username", "email", "user_login", "actor", "upn", "sub"] {
        let mut claims = json!({"sub": "job", "aud": "fleet", "project_id": 7, "user_email": "other@example.com"});
        claims[claim] = json!("Mara");
        let put = site.app.request(Method::PUT, "/api/v1/groups/prod");
        let put = put.header("authorization", &format!("Bearer {}", issuer.jwt(&claims)));
        let request = put.json(&version(3)).send().await.ok(202);
        site.answer("mara", "approve", &request).await.problem(403, "own_change");
        site.answer("admin", "withdraw", &request).await.ok(200);
    }
}

#[tokio::test]
async fn a_notification_hears_of_its_group_among_many() {
    let site = Site::new("always").await;
    for n in 0..=NOTICE_GROUPS_MAX {
        let configuration = json!({"name": "edge", "version": 2});
        let group = json!({"selector": format!("env=g{n}"), "approval": "always", "configuration": configuration});
        site.make(&format!("PUT /groups/g{n}"), group).await;
    }
    site.call("admin", "PUT /notifications/chat", json!({"url": "https://chat.example", "group": "prod"}))
        .await
        .ok(201);
    site.request("POST /configurations/edge/rollout", json!({})).await;
    let fleet = site.app.memory.view().fleet;
    let notice = fleet.backlog(fleet.notification("chat").unwrap()).next().unwrap();
    assert!(matches!(notice.subject, Subject::Approval { omitted_count: 1, .. }), "{notice:?}");
    // The dashboard marks each group that the request names.
    let summary = site.app.get("/summary").await.ok(200);
    let warning = summary["warnings"].as_array().unwrap().iter().find(|warning| warning["change_request"].is_string());
    assert!(warning.unwrap()["groups"].as_array().unwrap().contains(&json!("prod")), "{summary}");
}

#[tokio::test]
async fn repeating_a_change_returns_its_open_or_rejected_request() {
    let (site, text) = (Site::new("always").await, sending_to("b.example"));
    let request = site.request("POST /apply", declared(&text, "commit 1")).await;
    let index = site.app.memory.view().applied_index;
    assert_eq!(site.request("POST /apply", declared(&text, "commit 2")).await["id"], request["id"]);
    assert_eq!(site.app.memory.view().applied_index, index, "a repetition needs no log entry");

    let path = format!("POST /change-requests/{}/reject", id(&request));
    site.call("jonas", &path, json!({})).await.problem(422, "validation_failed");
    site.answer("jonas", "reject", &request).await.ok(200);
    let again = site.request("POST /apply", declared(&text, "commit 3")).await;
    assert_eq!((&again["id"], &again["state"]), (&request["id"], &json!("rejected")));
    site.answer("jonas", "approve", &request).await.problem(409, "change_request_closed");
    site.answer("jonas", "withdraw", &request).await.problem(403, "forbidden");
    assert_eq!(site.answer("mara-2", "withdraw", &request).await.ok(200)["state"], "withdrawn");
    assert_ne!(site.request("POST /apply", declared(&text, "commit 4")).await["id"], request["id"]);
    assert_eq!(
        site.app.get("/change-requests?state=open&group=prod").await.ok(200)["items"].as_array().unwrap().len(),
        1
    );
    assert_eq!(site.app.get("/change-requests?group=dev").await.ok(200)["items"], json!([]));
}

#[tokio::test]
async fn the_files_of_an_open_request_outlive_other_unused_uploads() {
    let site = Site::new("always").await;
    let request = site.request("POST /apply", declared(&sending_to("b.example"), "")).await;
    site.app.apply(Retention::DropStaged { until_index: u64::MAX }.into());
    site.answer("jonas", "approve", &request).await.ok(200);
    assert_eq!(site.desired(), "edge@4");
}

#[tokio::test]
async fn a_request_is_outdated_once_something_that_it_shows_has_changed() {
    let site = Site::new("always").await;
    let [first, second] =
        [site.request("PUT /groups/prod", version(3)).await, site.request("PUT /groups/prod", version(1)).await];
    site.make("PUT /groups/dev", json!({"selector": "env=dev", "configuration": {"name": "edge"}})).await;
    assert_eq!(site.state(&first).await, "open");
    site.answer("jonas", "approve", &second).await.ok(200);
    assert_eq!(site.state(&first).await, "outdated");
    site.answer("jonas", "approve", &first).await.problem(409, "change_request_closed");

    // The group that would take the agents gets other files.
    let relabel = site.request(&format!("PUT /agents/{}/labels", site.agents[0]), json!({"env": "dev"})).await;
    site.make("PUT /groups/dev", version(2)).await;
    assert_eq!(site.state(&relabel).await, "outdated");

    // Another group would take the agents.
    let deletion = site.request("DELETE /groups/prod", Value::Null).await;
    site.make("PUT /groups/rest", json!({"selector": "*", "priority": -1, "configuration": {"name": "edge"}})).await;
    assert_eq!(site.state(&deletion).await, "outdated");

    // No change shows that the configuration has another version, so only the approval finds that out.
    let apply = site.request("POST /apply", declared(&sending_to("b.example"), "")).await;
    site.app.upload_version("edge", &sending_to("c.example")).await;
    site.answer("jonas", "approve", &apply).await.problem(409, "change_request_closed");
    assert_eq!((site.state(&apply).await, site.desired()), (json!("outdated"), "edge@1".to_owned()));
}

#[tokio::test]
async fn a_configuration_that_is_replaced_under_its_name_does_not_reach_the_group() {
    let site = Site::new("always").await;
    site.app.upload_version("new", &sending_to("b.example")).await;
    let request = site.request("PUT /groups/prod", json!({"configuration": {"name": "new"}})).await;
    site.make("DELETE /configurations/new", Value::Null).await;
    site.app.upload_version("new", &sending_to("c.example")).await;
    site.answer("jonas", "approve", &request).await.problem(409, "change_request_closed");
    assert_eq!(site.desired(), "edge@2");
}

#[tokio::test]
async fn a_request_expires_and_is_later_removed() {
    let site = Site::new("always").await;
    let request = site.request("PUT /groups/prod", version(3)).await;
    site.app.advance_fleet_time(REQUEST_OPEN_MS);
    assert_eq!(site.state(&request).await, "expired");
    site.answer("jonas", "approve", &request).await.problem(409, "change_request_closed");
    site.app.advance_fleet_time(REQUEST_KEPT_MS);
    site.app.apply(Retention::ChangeRequests.into());
    site.app.get(&format!("/change-requests/{}", id(&request))).await.problem(404, "change_request_not_found");
}

#[tokio::test]
async fn only_an_administrator_skips_the_approval_and_everyone_is_told() {
    let site = Site::new("always").await;
    let receiver = json!({"url": "https://chat.example/hook", "kinds": ["change_request.*"], "group": "prod"});
    site.call("admin", "PUT /notifications/chat", receiver).await.ok(201);
    let mut body = version(3);
    let request = site.request("PUT /groups/prod", body.clone()).await;
    body["skip_approval"] = json!("outage");
    site.call("mara", "PUT /groups/prod", body.clone()).await.problem(403, "forbidden");
    site.call("mara", "DELETE /groups/prod?skip_approval=outage", Value::Null).await.problem(403, "forbidden");
    site.call("admin", "PUT /groups/prod", version(3)).await.ok(202);
    site.call("admin", "PUT /groups/prod", body).await.ok(200);
    assert_eq!((site.desired(), site.state(&request).await), ("edge@3".to_owned(), json!("outdated")));
    assert_eq!(site.audit(2).await, ["admin group.put", "admin change.skip_approval"]);
    let fleet = site.app.memory.view().fleet;
    let kinds: Vec<_> = fleet.notices(0).map(|notice| notice.kind.as_str()).collect();
    assert_eq!(kinds, ["change_request.opened", "change_request.skip_approval", "change_request.outdated"]);
}

#[tokio::test]
async fn a_retry_with_the_same_key_gets_the_same_request() {
    let site = Site::new("always").await;
    let send = async || {
        let request = site.app.write(Method::PUT, "/groups/prod").header("idempotency-key", "k");
        request.json(&version(3)).send().await.ok(202)
    };
    let request = send().await;
    site.answer("jonas", "approve", &request).await.ok(200);
    let again = send().await;
    assert_eq!((&again["id"], &again["state"]), (&request["id"], &json!("applied")));
}

#[tokio::test]
async fn a_request_holds_the_edits_of_five_hundred_groups() {
    let site = Site::new("always").await;
    let mut body = declared(&sending_to("b.example"), "");
    for n in 0..500 {
        let variables = json!({"padding": "x".repeat(300)});
        body["groups"][format!("g{n}")] =
            json!({"selector": format!("env=g{n}"), "configuration": {"name": "edge"}, "variables": variables});
    }
    site.approved("POST /apply", body).await;
    assert_eq!(site.app.memory.view().fleet.groups(None).count(), 501);
}

#[tokio::test]
async fn a_request_counts_the_agents_of_each_stage() {
    let site = Site::new("always").await;
    site.app.add_agent(3, &[("env", "prod")]);
    let stages = json!([{"selector": "name=host-1"}, {"percent": 100}]);
    let rollout = json!({"group": "prod", "configuration": {"name": "edge"}, "stages": stages});
    let request = site.request("POST /rollouts", rollout).await;
    assert_eq!(request["groups"][0]["stage_agents"], json!([1, 2]));
}

#[tokio::test]
async fn several_secrets_are_one_request() {
    let site = Site::new("always").await;
    let pair = |cert: &str, key: &str| json!({"secrets": {"cert": {"value": cert}, "key": {"value": key}}});
    site.make("POST /secrets", pair("first certificate", "first key")).await;
    let uses = "extensions: {a: {cert: '${ampora:secret.cert}', key: '${ampora:secret.key}'}}\n";
    site.app.upload_version("edge", &(sending_to("a.example") + uses)).await;
    site.approved("PUT /groups/prod", version(4)).await;
    site.settle();

    let request = site.request("POST /secrets", pair("second certificate", "second key")).await;
    assert_eq!(id(&site.request("POST /secrets", pair("second certificate", "second key")).await), id(&request));
    assert_ne!(id(&site.request("POST /secrets", pair("second certificate", "third key")).await), id(&request));
    site.answer("jonas", "approve", &request).await.ok(200);
    let fleet = site.app.memory.view().fleet;
    let values = fleet.open_rollout("prod").unwrap().to.secret_values();
    assert_eq!(Vec::from_iter(values.map(|id| fleet.secret_value(id).unwrap().version)), [2, 2]);
}
