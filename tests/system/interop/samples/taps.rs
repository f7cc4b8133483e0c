//! Samples from official supervisors: the taps harm no pipeline, and the records stay in the memory of one node.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use ampora_api_types::samples::{LIST_RECORDS, SHOW_GROUP_SAMPLES, SHOW_SAMPLE, Sample};
use ampora_test_kit::{Node, Signal, TIMEOUT, eventually, http_client, send, sum_of_samples};
use regex::Regex;
use serde_json::{Value, json};

use crate::interop::clients::CollectorVersion;
use crate::interop::data_gate::site::{GROUP, Layout, Route, Site};
use crate::interop::data_gate::traffic::{MESSAGE, Pattern};

/// The backend counts only requests of JSON.
pub(super) const PIPELINES: &str = r#"
receivers: {otlp: {protocols: {http: {endpoint: "127.0.0.1:${env:RECEIVER_PORT}"}}}}
processors: {attributes: {actions: [{key: digit, action: delete}]}}
exporters:
  debug:
  otlp_http: {endpoint: "http://${env:BACKEND}", headers: {x-tenant: known}, encoding: json, compression: none}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [otlp_http]}
    metrics: {receivers: [otlp], exporters: [debug]}
    logs: {receivers: [otlp], processors: [attributes], exporters: [otlp_http]}
"#;

pub(super) const LAYOUT: Layout = Layout {
    route: Route::OnlyNode,
    collector: CollectorVersion::Common,
    collectors: 1,
    interval: Duration::from_secs(1),
    apply_timeout: Duration::from_secs(8),
};

/// The records that a collector gets in seven seconds, within which each tap offers a batch and gives it up.
const RECORDS_OF_A_TRY: u32 = 1400;

/// Starts collectors whose group has these switches of `--observe` on, and waits for their standing taps.
pub(super) fn tapped_site(layout: Layout, yaml: &str, switches: &str) -> Site {
    let collector = layout.collector.build("collector").join("otelcol");
    let site = Site::start(layout, &[&format!("replay.collectors={}", collector.display())]);
    site.node().create_version("edge", yaml);
    let options = format!("--selector * --config edge --plan all-at-once --observe {switches}");
    run(site.node(), &format!("groups put {GROUP} {options}"));
    site.node().within(2 * TIMEOUT).call_until(&SHOW_GROUP_SAMPLES.at([GROUP]), "the taps are installed", |samples| {
        samples.taps.iter().filter(|tap| tap.installed).count() == layout.collectors.min(3)
    });
    site
}

pub(super) fn run(node: &Node, line: &str) -> String {
    node.run(&Vec::from_iter(line.split(' ')))
}

pub(super) fn take(node: &Node, options: &str) -> Sample {
    serde_json::from_str(&run(node, &format!("samples take {GROUP} {options} -o json"))).unwrap()
}

/// Opens a sample that stays open for five minutes. Returns its ID.
pub(super) fn open(node: &Node) -> String {
    let body = json!({"signal": "logs", "records": 10_000, "seconds": 300, "allow_restarts": true});
    node.post(&format!("/groups/{GROUP}/samples"), &body).expect_status(201)["id"].as_str().unwrap().to_owned()
}

/// Runs `outages`, which may wait for a try of every tap, and checks that the backend gets every record meanwhile.
pub(super) fn assert_harmless(site: &mut Site, outages: impl FnOnce(&mut Site, fn(&Site))) {
    let settle = |site: &Site| {
        site.traffic.set_pattern(Pattern::Nothing);
        eventually("the backend has every record", || site.traffic.delivered() == site.traffic.accepted());
        site.traffic.set_pattern(Pattern::Steady);
    };
    settle(site);
    let before = (site.traffic.refused(), site.processes());
    outages(site, |site| {
        let target = site.traffic.accepted() + RECORDS_OF_A_TRY * u32::try_from(site.layout.collectors).unwrap();
        eventually("the collectors take further records", || site.traffic.accepted() >= target);
    });
    settle(site);
    assert_eq!((site.traffic.refused(), site.processes()), before);
}

/// Returns `true` if a file in a directory contains a text.
pub(super) fn holds(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.into_iter().any(|entry| holds(&entry.unwrap().path(), text)),
        Err(_) => path.is_file() && fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    }
}

/// Sends an encoded request of logs to an open sample, as a tap does.
pub(super) fn add_logs(site: &Site, id: &str, batch: Vec<u8>) {
    let node = site.node();
    let before = node.call(&SHOW_SAMPLE.at([id])).records;
    let request = http_client()
        .post(format!("http://{}/v1/taps", node.opamp_addr))
        .bearer_auth(tap_credential(site))
        .header("content-type", "application/x-protobuf")
        .header("ampora-points", r#"[{"signal": "logs", "components": ["otlp"]}]"#);
    send(request.body(batch)).expect_success();
    node.call_until(&SHOW_SAMPLE.at([id]), "the sample has the batch", |sample| sample.records > before);
}

#[test]
fn samples_come_from_a_supervisor_stay_private_and_harm_no_pipeline() {
    let mut site = tapped_site(LAYOUT, PIPELINES, "volume,samples");
    let (node, sample) = (site.node(), take(site.node(), "--records 60"));
    assert_eq!((sample.records, sample.cost), (60, None));
    assert_eq!(node.call(&LIST_RECORDS.at([&sample.id])).items[0].text, MESSAGE);
    let replayed = run(node, &format!("samples show {} --after attributes", sample.id));
    assert!(replayed.contains("attributes.digit") && replayed.contains(MESSAGE), "{replayed}");
    node.create_version("edge", &PIPELINES.replace("key: digit", "key: absent"));
    let effect = run(node, &format!("groups put {GROUP} --config edge --dry-run"));
    assert!(effect.contains("revision 2 changes 60 of the 60 records"), "{effect}");

    // The counters must not refuse what the pipeline takes.
    let without_points = json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "a", "gauge": {"dataPoints": [{}]}}, {"name": "b"}]}]}]});
    send(http_client().post(format!("http://127.0.0.1:{}/v1/metrics", site.ports[0])).json(&without_points))
        .expect_success();

    assert_invisible(&site);
    assert_private(node, &sample.id);
    assert_bad_batches_are_counted(&site);
    assert_harmless(&mut site, |site, wait_for_a_try| {
        site.node().process.signal(Signal::STOP);
        wait_for_a_try(site);
        site.node().process.signal(Signal::CONT);
        site.cluster.kill(1);
        wait_for_a_try(site);
    });
    site.cluster.start_again(1);
    let printed = site.node().try_run(&["samples", "show", &sample.id]).printed();
    assert!(printed.contains("(lost)") && printed.contains("take a new sample"), "{printed}");
}

/// Checks that the other features see neither the taps nor what they send.
fn assert_invisible(site: &Site) {
    site.until_flowing();
    let (node, uid) = (site.node(), site.node().agents()[0].instance_uid);
    assert!(site.supervisors[0].collector_file().contains("/ampora-0"));
    let lines = [
        "flow -o json",
        &format!("agents flow {uid} -o json"),
        &format!("agents adopt {uid} adopted --dry-run"),
        "status",
    ];
    for printed in lines.map(|line| run(node, line)) {
        assert!(!printed.contains("/ampora-") && !printed.contains("/v1/taps"), "{printed}");
    }
    assert_eq!(node.get("/incidents")["items"], json!([]));
    assert_eq!(node.group(GROUP).up_to_date, 1);
}

fn assert_private(node: &Node, id: &str) {
    run(node, "admin teams put other");
    let get = |token: &Value, path: &str| {
        let url = format!("{}/api/v1{path}", node.admin_url());
        send(http_client().get(url).bearer_auth(token["token"].as_str().unwrap()))
    };
    let [viewer, stranger] =
        [json!({"name": "v", "role": "viewer"}), json!({"name": "o", "role": "admin", "team": "other"})]
            .map(|token| node.post("/tokens", &token).expect_status(201));
    assert_eq!(get(&viewer, &format!("/samples/{id}")).expect_status(200)["records"], 60);
    assert_eq!(get(&stranger, "/samples").expect_status(200)["items"], json!([]));
    for path in ["records", "savings"].map(|tail| format!("/samples/{id}/{tail}")) {
        get(&viewer, &path).expect_problem(403, "forbidden");
        get(&stranger, &path).expect_problem(404, "sample_not_found");
    }
    // A write with an idempotency key stores its answer.
    let (path, focus) = (format!("/samples/{id}/replays"), json!({"focus": {}}));
    assert!(node.keyed(http::Method::POST, &path, &focus, "once").expect_status(200).to_string().contains(MESSAGE));
    assert!(run(node, &format!("samples save {id} -")).contains(MESSAGE));
    assert_eq!(["sample.take", "sample.save"].map(|action| node.audit_of(action).len()), [1, 1]);
    for path in ["/samples", "/audit", "/timeline", "/agents", &format!("/groups/{GROUP}/samples")] {
        assert!(!node.get(path).to_string().contains(MESSAGE), "{path}");
    }
    let [backup, restored] = ["backup", "restored"].map(|name| node.home().join(name).display().to_string());
    run(node, &format!("cluster backup save {backup}"));
    crate::AMPORA.run(node.home(), &["cluster", "backup", "restore", &backup, "--data-dir", &restored]).succeeded();
    assert!(holds(&node.data_dir(), id) && holds(restored.as_ref(), id), "the search does not find what is stored");
    assert!(!holds(node.home(), MESSAGE) && !node.log().contains(MESSAGE) && !node.metrics().contains(MESSAGE));
}

pub(super) fn tap_credential(site: &Site) -> String {
    Regex::new(r"Bearer ([\w.-]+)").unwrap().captures(&site.supervisors[0].collector_file()).unwrap()[1].to_owned()
}

/// Leaves a sample open.
fn assert_bad_batches_are_counted(site: &Site) {
    let node = site.node();
    let credential = tap_credential(site);
    let offer = |credential: &str, signal: &str, plain: Vec<u8>| {
        let mut body = Vec::new();
        flate2::read::GzEncoder::new(&plain[..], flate2::Compression::fast()).read_to_end(&mut body).unwrap();
        let request = http_client().post(format!("http://{}/v1/taps", node.opamp_addr)).bearer_auth(credential);
        let request = request.header("content-encoding", "gzip");
        let points = json!([{"signal": signal, "components": ["otlp"]}]).to_string();
        send(request.header("content-type", "application/x-protobuf").header("ampora-points", points).body(body)).status
    };
    let counted = |outcome: &str| sum_of_samples(&node.metrics(), "ampora_flow_exports_total", &[outcome]);
    open(node);
    assert_eq!(offer(&credential, "metrics", vec![0xff]), 200);
    assert_eq!(offer(&credential, "logs", vec![0xff]), 400);
    assert_eq!(offer(&credential, "logs", vec![0; 13 << 20]), 413);
    // This node admits every agent, so it ignores a stranger instead of refusing it.
    assert_eq!(offer("ampora_unknown", "logs", vec![0xff]), 200);
    assert_eq!(["malformed", "oversize", "unwanted", "closed"].map(|outcome| counted(outcome) > 0.0), [true; 4]);
}
