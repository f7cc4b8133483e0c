//! Tests that an approval binds to what the approver has seen.

use super::*;

impl Site {
    async fn read_as(&self, token: &str, request: &Value) -> Value {
        self.call(token, &format!("GET /change-requests/{}", id(request)), Value::Null).await.ok(200)
    }

    fn labels_of(&self, index: usize) -> String {
        format!("PUT /agents/{}/labels", self.agents[index])
    }
}

#[tokio::test]
async fn an_approver_sees_the_values_of_variables_and_a_viewer_does_not() {
    let site = Site::new("always").await;
    let text = sending_to("a.example").replace("receivers: {", "receivers: {filelog: {include: ['${ampora:files}']}, ");
    site.app
        .upload_version("edge", &format!("{text}extensions:\n  bearertokenauth:\n    token: ${{ampora:key}}\n"))
        .await;
    let with =
        |files: &str| json!({"configuration": {"name": "edge"}, "variables": {"files": files, "key": "hunter2"}});
    site.approved("PUT /groups/prod", with("/var/log/app")).await;
    site.settle();
    let request = site.request("PUT /groups/prod", with("/home/keys")).await;
    let seen = site.read_as("jonas", &request).await["effect"]["diffs"][0]["text"].to_string();
    assert!(seen.contains("/var/log/app") && seen.contains("/home/keys") && !seen.contains("hunter2"), "{seen}");
    let fleet = site.app.memory.view().fleet;
    let stored = &fleet.change_requests(None).next().unwrap().summary;
    let others = format!("{} {stored:?} {}", site.read_as("viewer", &request).await, site.audit(2).await.concat());
    assert!(others.contains("variable files changed") && !others.contains("/home/keys"), "{others}");
}

#[tokio::test]
async fn an_approver_sees_the_present_number_of_agents() {
    let site = Site::new("always").await;
    let request = site.request("PUT /groups/prod", version(3)).await;
    site.app.add_agent(3, &[("env", "prod")]);
    let seen = site.read_as("jonas", &request).await;
    assert_eq!((&seen["state"], &seen["groups"][0]["agents"]), (&json!("open"), &json!(3)));
    assert_eq!(seen["consequences"][0]["text"], "3 agents will send logs to logs.example.net:443.");
}

#[tokio::test]
async fn labels_do_not_spread_a_part_while_its_request_waits() {
    let site = Site::new("always").await;
    site.make(&site.labels_of(0), json!({"trial": "yes"})).await;
    site.app.upload_version("trial", "exporters: {otlphttp: {endpoint: 'https://b.example'}}\n").await;
    let parts = json!({"parts": [{"name": "trial", "selector": "trial=yes", "override": true}]});
    let request = site.request("PUT /groups/prod", parts).await;
    assert_eq!(request["title"], "1 agent will send logs to a new host: b.example:443");
    assert_eq!(causes(&site.request(&site.labels_of(1), json!({"trial": "yes"})).await), ["labels"]);
    site.make(&site.labels_of(1), json!({"rack": "7"})).await;
    let outsider = site.app.add_agent(3, &[("env", "dev")]);
    site.make(&format!("PUT /agents/{outsider}/labels"), json!({"trial": "yes"})).await;
    site.answer("mara", "withdraw", &request).await.ok(200);
    site.make(&site.labels_of(1), json!({"trial": "yes"})).await;
}

#[tokio::test]
async fn labels_do_not_add_outsiders_to_a_selector_that_waits() {
    let site = Site::new("always").await;
    site.request("PUT /groups/prod", json!({"selector": "env=prod || app=shop"})).await;
    let outsider = site.app.add_agent(3, &[]);
    site.request(&format!("PUT /agents/{outsider}/labels"), json!({"app": "shop"})).await;
    site.make(&format!("PUT /agents/{outsider}/labels"), json!({"app": "mail"})).await;
}

#[tokio::test]
async fn a_request_lists_the_hosts_that_labels_yield_also_for_forgotten_agents() {
    let site = Site::new("destinations").await;
    site.make(&site.labels_of(0), json!({"gateway": "a.example"})).await;
    site.make(&site.labels_of(1), json!({"gateway": "evil.example"})).await;
    site.app.release(site.agents[1], ampora_fleet::records::ReleaseReason::Goodbye);
    site.make(&format!("DELETE /agents/{}", site.agents[1]), Value::Null).await;
    site.app.upload_version("edge", &sending_to("${ampora:label.gateway}")).await;
    let request = site.request("PUT /groups/prod", version(4)).await;
    assert_eq!(request["consequences"][0]["detail"], "They yield a.example (1 agent) and evil.example (1 agent).");
    site.request(&site.labels_of(0), json!({"gateway": "b.example"})).await;
}

#[tokio::test]
async fn an_approver_learns_that_a_secret_may_reach_a_new_host() {
    let site = Site::new("destinations").await;
    site.make("PUT /secrets/key", json!({"value": "for any host"})).await;
    for host in ["a.example", "b.example"] {
        let headers = format!("'https://{host}', headers: {{key: '${{ampora:secret.key}}'}}");
        site.app.upload_version("edge", &sending_to(host).replace(&format!("'https://{host}'"), &headers)).await;
    }
    site.approved("PUT /groups/prod", version(4)).await;
    let request = site.request("PUT /groups/prod", version(5)).await;
    assert!(
        request["consequences"].to_string().contains("The secret key of prod may reach the new place"),
        "{request}"
    );
}
