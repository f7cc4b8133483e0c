//! One official collector reports its metrics and its log, and the data gate and incidents read those metrics.

use std::time::Duration;

use ampora_api_types::data_gate::DataVerdict;
use ampora_api_types::flow::{NewLogStream, SHOW_AGENT_LOGS, SHOW_FLOW, STREAM_AGENT_LOGS, Signal};
use ampora_api_types::groups::PutGroup;
use ampora_api_types::rollouts::{Gate, RolloutState};
use ampora_test_kit::requests::put_group;
use ampora_test_kit::{TIMEOUT, eventually, free_port, sum_of_samples};

use super::site::{GROUP, Layout, Route, Site};
use super::traffic::{Pattern, Traffic};
use crate::interop::clients::CollectorVersion;
use crate::interop::onboarding::Instructions;
use crate::interop::testbed::Testbed;
use crate::notifications::receiver::{ALLOW_RECEIVERS, Receiver};

/// A configuration for the small collector, which has no exporter that uses the network.
const WORKING: &str = r#"
receivers: {otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:RECEIVER_PORT}"}}}}
exporters: {debug: {}, nop: {}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [debug]}
    logs: {receivers: [otlp], exporters: [debug]}
"#;

const LAYOUT: Layout = Layout {
    route: Route::OnlyNode,
    collector: CollectorVersion::Newest,
    collectors: 1,
    interval: Duration::from_secs(1),
    apply_timeout: Duration::from_secs(8),
};

#[test]
fn a_collector_reports_true_figures_and_its_log_and_a_loss_rolls_its_revision_back() {
    let site = Site::start(Layout { collector: CollectorVersion::Common, ..LAYOUT }, &[]);
    let (node, hash) = (site.node(), site.deploy(WORKING));
    site.until_flowing();
    site.traffic.set_pattern(Pattern::Nothing);
    eventually("Ampora has counted every item", || {
        let (metrics, items) = (node.metrics(), f64::from(site.traffic.accepted()));
        let counted = ["\"accepted\"", "\"sent\""].map(|it| sum_of_samples(&metrics, "ampora_flow_items_total", &[it]));
        counted.iter().all(|it| (it - items).abs() < 0.5).then_some(()).ok_or(format!("{counted:?} of {items}"))
    });
    site.traffic.set_pattern(Pattern::Steady);
    site.until_running(&hash);

    // The backend refuses an exporter without a tenant.
    let refused = WORKING.replace("nop: {}", "otlp_http: {endpoint: 'http://${env:BACKEND}'}");
    site.deploy(&refused.replacen("[debug]", "[otlp_http]", 1));
    let id = node.group(GROUP).rollout.unwrap();
    let rollout = node.within(4 * TIMEOUT).until_rollout(&id, "the end", |rollout| rollout.ended_at.is_some());
    let data = rollout.data.as_ref().unwrap();
    let found = (&rollout.state, &rollout.gate, &data.verdict, data.signal);
    let expected = (&RolloutState::RolledBack, &Some(Gate::Data), &DataVerdict::Losing, Some(Signal::Traces));
    assert_eq!(found, expected, "{rollout:#?}");
    assert_eq!(node.audit_of("rollout.agents_reverted").len(), 2, "the first try and the second");
    site.until_running(&hash);

    let uid = node.agents()[0].instance_uid.to_string();
    node.call(&STREAM_AGENT_LOGS.at([&uid]).body(&NewLogStream { seconds: 600 }));
    node.call_until(&SHOW_AGENT_LOGS.at([&uid]), "the receiver's line arrives", |log| {
        log.items.iter().any(|line| &*line.message == "[otlp] Starting HTTP server")
    });
}

#[test]
fn silence_is_announced_once_and_ends_when_the_data_returns() {
    const SILENCE_AFTER_SECONDS: u32 = 3;
    let (site, receiver) = (Site::start(LAYOUT, &[ALLOW_RECEIVERS]), Receiver::start());
    let (node, hash) = (site.node(), site.deploy(WORKING));
    node.call(&put_group(
        GROUP,
        &PutGroup { silence_after_seconds: Some(SILENCE_AFTER_SECONDS), ..PutGroup::default() },
    ));
    site.until_running(&hash);
    site.until_flowing();
    // The source is steady after six spans, and the applications send 200 items a second.
    let steady = site.traffic.accepted() + 7 * SILENCE_AFTER_SECONDS * 200;
    node.within(2 * TIMEOUT).until_agents("the source is steady", |_| site.traffic.accepted() >= steady);
    receiver.subscribe(node, "pager", &["incident.*"]);
    site.traffic.set_pattern(Pattern::Nothing);
    let opened = receiver.until_messages(1).remove(0);
    assert_eq!((&opened["type"], &opened["data"]["kind"]), (&"incident.opened".into(), &"silence".into()), "{opened}");
    eventually("the gauge", || node.metric(r#"ampora_incidents{kind="silence",severity="error"}"#) > 0.0);
    assert!(node.run(&["status"]).contains("everyone receives no traces and logs"));

    site.traffic.set_pattern(Pattern::Steady);
    let closed = receiver.until_messages(2).remove(1);
    assert_eq!(
        (&closed["type"], &closed["data"]["incident"]),
        (&"incident.closed".into(), &opened["data"]["incident"])
    );
}

#[test]
fn a_collector_without_a_supervisor_has_flow_and_incidents() {
    let (testbed, traffic, port) = (Testbed::new(&["opamp.auth=token"]), Traffic::start(), free_port());
    let node = &testbed.node;
    node.run(&["groups", "put", "watched", "--selector", "*", "--silence-after", "3s"]);
    let pipelines = WORKING.replace("${env:RECEIVER_PORT}", &port.to_string());
    let _collector =
        Instructions::print(&testbed, "extension").for_pod().start_collector(&testbed.client_dir("host"), &pipelines);
    let uid = testbed.wait_connected(TIMEOUT)["instance_uid"].as_str().unwrap().to_owned();
    assert!(!testbed.wait_effective(&uid, "/v1/metrics").contains("amp_"), "the token should be redacted");
    traffic.send_to(port, false);
    node.call_until(&SHOW_FLOW.call(), "the flow", |flow| flow.signals.logs.sent > 0.0);
    let steady = traffic.accepted() + 7 * 3 * 200;
    node.within(2 * TIMEOUT).until_agents("the source is steady", |_| traffic.accepted() >= steady);
    traffic.set_pattern(Pattern::Nothing);
    eventually("the incident", || node.run(&["status"]).contains("watched receives no traces and logs"));
}
