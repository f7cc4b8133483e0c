//! Tests which changes of files a group with `destinations` lets pass.

use super::*;

#[tokio::test]
async fn a_change_that_keeps_the_destinations_is_made_at_once() {
    let site = Site::new("destinations").await;
    let batched = sending_to("a.example").replace("receivers: [otlp],", "receivers: [otlp], processors: [batch],");
    site.app.upload_version("edge", &format!("processors: {{batch: {{}}}}\n{batched}")).await;
    for body in [version(4), json!({"telemetry": "on"}), json!({"priority": 5, "pace": "slow-start"})] {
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
