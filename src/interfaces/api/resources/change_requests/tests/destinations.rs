//! Tests which changes of files a group with `destinations` lets pass.

use super::*;

#[tokio::test]
async fn a_change_that_keeps_the_destinations_is_made_at_once() {
    let site = Site::new("destinations").await;
    let batched = sending_to("a.example").replace("receivers: [otlp],", "receivers: [otlp], processors: [batch],");
    site.app.upload_version("edge", &format!("processors: {{batch: {{}}}}\n{batched}")).await;
    for body in [version(4), json!({"flow": "off"}), json!({"priority": 5, "plan": "slow-start"})] {
        let dry_run = site.call("viewer", "PUT /groups/prod?dry_run=true", body.clone()).await.ok(200);
        assert_eq!(causes(&dry_run), [""; 0]);
        site.make("PUT /groups/prod", body).await;
    }
    let dry_run = site.call("viewer", "PUT /groups/prod?dry_run=true", version(3)).await.ok(200);
    assert_eq!(causes(&dry_run), ["destination"]);
}

#[tokio::test]
async fn a_variable_that_forms_an_endpoint_is_held() {
    let site = Site::new("destinations").await;
    site.app.upload_version("edge", &(sending_to("${ampora:host}") + "# ${ampora:note}\n")).await;
    let with =
        |host: &str, note: &str| json!({"configuration": {"name": "edge"}, "variables": {"host": host, "note": note}});
    site.make("PUT /groups/prod", with("a.example", "1")).await;
    site.make("PUT /groups/prod", with("a.example", "2")).await;
    site.request("PUT /groups/prod", with("b.example", "2")).await;
}

#[tokio::test]
async fn a_part_with_a_selector_neither_hides_a_host_nor_spreads_one() {
    let site = Site::new("destinations").await;
    for (name, host) in [("good", "a.example"), ("bad", "b.example")] {
        site.app.upload_version(name, &format!("exporters: {{otlphttp: {{endpoint: 'https://{host}'}}}}\n")).await;
    }
    let part = |name: &str, selector: &str| json!({"name": name, "selector": selector, "override": true});
    site.make("PUT /groups/prod", json!({"parts": [part("good", "zone=none")]})).await;
    site.request("PUT /groups/prod", json!({"parts": [part("bad", "zone=later"), part("good", "zone=none")]})).await;
    site.approved("PUT /groups/prod", json!({"parts": [part("bad", "name=host-1")]})).await;
    site.request("PUT /groups/prod", json!({"parts": [part("bad", "*")]})).await;
}

#[tokio::test]
async fn a_request_names_a_proxy_that_comes_from_a_variable() {
    for approval in ["always", "destinations"] {
        let site = Site::new(approval).await;
        let text = sending_to("${ampora:host}")
            .replace("}'}", "}', proxy_url: '${ampora:proxy}', tls: {ca_file: '${ampora:ca}'}}");
        site.app.upload_version("edge", &text).await;
        let with = |name: &str| {
            let (host, proxy) = (format!("{name}.example"), format!("http://ada:hunter2@proxy.{name}.example"));
            json!({"configuration": {"name": "edge"}, "variables": {"host": host, "proxy": proxy, "ca": name}})
        };
        site.approved("PUT /groups/prod", with("a")).await;
        site.settle();
        let request = site.request("PUT /groups/prod", with("b")).await;
        let sentences = [
            ("Agents of prod may send data to a new place.", "The change alters exporters::otlphttp::tls::ca_file."),
            (
                "Agents of prod may send data to proxy.b.example:80.",
                "The change alters exporters::otlphttp::proxy_url.",
            ),
            ("2 agents will send logs to b.example:443.", "The host is new to them."),
        ];
        for (index, (text, detail)) in sentences.into_iter().enumerate() {
            assert_eq!(request["consequences"][index], json!({"kind": "destination", "text": text, "detail": detail}));
        }
        assert!(!request.to_string().contains("hunter2"));
    }
}

#[tokio::test]
async fn parts_that_only_together_send_a_signal_elsewhere_are_held() {
    let site = Site::new("destinations").await;
    let both = sending_to("a.example")
        .replace("exporters: {", "exporters: {otlp/metrics: {endpoint: 'm.example:4317'}, ")
        .replace("pipelines: {", "pipelines: {metrics: {receivers: [otlp], exporters: [otlp/metrics]}, ");
    site.app.upload_version("edge", &both).await;
    site.approved("PUT /groups/prod", version(4)).await;
    site.settle();
    let pipeline = |signal| format!("service: {{pipelines: {{{signal}: {{exporters: [otlp/x]}}}}}}\n");
    let exporter = |host| format!("exporters: {{otlp/x: {{endpoint: '{host}:4317'}}}}\n");
    site.app.upload_version("uses", &(exporter("x.example") + &pipeline("logs"))).await;
    site.app.upload_version("points", &exporter("m.example")).await;
    let part = |name: &str, selector: &str| json!({"name": name, "selector": selector, "override": true});
    site.approved("PUT /groups/prod", json!({"parts": [part("uses", "zone=a")]})).await;
    site.settle();
    let with = |selector| json!({"parts": [part("uses", "zone=a"), part("points", selector)]});
    assert_eq!(causes(&site.request("PUT /groups/prod", with("rack=7")).await), ["destination"]);
    // No agent can get both parts.
    site.make("PUT /groups/prod", with("zone=b")).await;
}

#[tokio::test]
async fn a_temporary_part_is_compared_with_the_revision_that_a_rollback_brings_back() {
    let site = Site::new("destinations").await;
    site.approved("PUT /groups/prod", version(3)).await;
    site.settle();
    site.app.upload_version("pin", "exporters: {otlphttp: {endpoint: 'https://logs.example.net'}}\n").await;
    let until = ampora_time::timestamp::rfc3339(site.app.memory.now().wall_time + 600_000);
    site.request("PUT /groups/prod", json!({"parts": [{"name": "pin", "override": true, "until": until}]})).await;
}
