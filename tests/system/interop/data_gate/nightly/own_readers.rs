//! A collector that Prometheus scrapes sends its metrics to Ampora too, once it has the reader that the check proposes.

use std::fs;

use ampora_api_types::flow::{NotReportingCause, SHOW_AGENT_FLOW};
use ampora_test_kit::{eventually, fetch, free_port};

use super::{GOOD, SHORT};
use crate::AMPORA;
use crate::interop::data_gate::site::{Layout, Site};

#[test]
fn the_proposed_reader_works_beside_one_for_prometheus() {
    let (site, port) = (Site::start(Layout { collectors: 1, ..SHORT }, &[]), free_port());
    let (node, reader) =
        (site.node(), format!("pull: {{exporter: {{prometheus: {{host: 127.0.0.1, port: {port}}}}}}}"));
    let scraped = format!("{GOOD}  telemetry:\n    metrics:\n      readers:\n      - {reader}\n");
    site.until_running(&site.deploy(&scraped));
    let uid = node.agents()[0].instance_uid.to_string();
    let is_explained = Some(NotReportingCause::OwnReaders.into());
    node.call_until(&SHOW_AGENT_FLOW.at([&uid]), "the silence is explained", |flow| flow.cause == is_explained);

    fs::write(node.home().join("scraped.yaml"), &scraped).unwrap();
    let printed = AMPORA.run(node.home(), &["configs", "check", "scraped.yaml"]).printed();
    let proposed = printed.split('`').find(|quoted| quoted.starts_with("- ")).unwrap();
    site.until_running(&site.deploy(&format!("{scraped}      {proposed}\n")));
    site.until_flowing();
    let url = format!("http://127.0.0.1:{port}/metrics");
    eventually("Prometheus gets the metrics", || {
        fetch(&url).body.to_string().contains("otelcol_receiver_accepted_spans")
    });

    let (file, shown) =
        (site.supervisors[0].collector_file(), node.run(&["agents", "show", "--effective-config", &uid]));
    assert!(file.contains("ampora_own_") && shown.contains("/v1/metrics") && !shown.contains("ampora_own_"), "{shown}");
}
