//! The logs of pods get a service and a severity, and the starter processors do to them what they say.

use std::fs;

use super::{Log, collected};
use crate::interop::clients::CollectorVersion;
use crate::interop::testbed::TestDir;

/// Lets a pod of the Deployment `cart-api` write some lines, and waits for `count` of them.
fn pod_logs(version: CollectorVersion, lines: &[&str], options: &str, count: usize) -> Vec<Log> {
    let dir = TestDir::new();
    let folder = dir.path().join("pods/shop_cart-api-7d9c6b5f84-x2k9p_49cc7c1f-d370-4c40-b268-6ea7486091d3/app");
    fs::create_dir_all(&folder).unwrap();
    let content: String = lines.iter().map(|line| format!("2027-01-02T03:04:05.1Z stdout F {line}\n")).collect();
    fs::write(folder.join("0.log"), content).unwrap();
    let collector = version.build("collector").join("otelcol");
    collected(&collector, dir.path(), &format!("--source pod-logs {options}"), count)
}

#[test]
fn a_line_gets_its_workload_as_the_service_and_a_severity_only_if_it_states_one() {
    assert_severities(CollectorVersion::Common);
}

pub(super) fn assert_severities(version: CollectorVersion) {
    let expected = [
        ("ERROR the payment has failed", "ERROR"),
        ("2027-01-02T03:04:05.1Z DEBUG cache hit", "DEBUG"),
        ("2027/01/02 03:04:05 [error] 1#1: no upstream", "ERROR"),
        ("03:04:05 [main] INFO started", "INFO"),
        ("[DEBUG-pool] ERROR no thread", "ERROR"),
        ("CRITICAL:root:no disk", "FATAL"),
        ("E0102 03:04:05.000000 1 sync.go:12] cannot list pods", "ERROR"),
        (r#"{"settings":{"level":"debug"},"level":"error"}"#, "ERROR"),
        (r#"ts=1 msg="was level=debug" level=warning"#, "WARN"),
        ("03:04:05.123 [trace=4bf92f] ERROR no card", "ERROR"),
        ("[TRACE:4bf92f] WARN slow", "WARN"),
        ("[03:04:05 ERR] DEBUG endpoint failed", "ERROR"),
        ("[main] [error] INFO command failed", "ERROR"),
        ("2027-01-02T03:04:05.1Z\tinfo\tready", "INFO"),
        (r#"level=debug msg="no error""#, "DEBUG"),
        (r#"msg="cannot parse \" level=debug x=1" level=error"#, "ERROR"),
        (r#"{"level":"info","severity":"ERROR"}"#, ""),
        (r#"10.0.0.1 - - [02/Jan/2027] "TRACE / HTTP/1.1" 500 12"#, ""),
        ("[php:error] DEBUG is set", ""),
        ("DEBUG=true is not allowed", ""),
        ("cannot read the DEBUG flag", ""),
        ("Trace export has crashed", ""),
    ];
    let logs = pod_logs(version, &expected.map(|(line, _)| line), "", expected.len());
    assert_eq!(Vec::from_iter(logs.iter().map(|log| (&*log.body, &*log.severity))), expected);
    assert!(
        logs.iter().all(|log| log.service == "cart-api" && !log.attributes.contains_key("found_level")),
        "{logs:?}"
    );
}

#[test]
fn the_processors_parse_drop_mask_add_and_remove() {
    assert_processors(CollectorVersion::Common);
}

pub(super) fn assert_processors(version: CollectorVersion) {
    let lines = [
        "DEBUG cache hit",
        "GET /healthz",
        r#"{"level":"error","msg":"no mail for jo@shop.example","order":{"id":9007199254740993,"card":4111111111111111,"password":"open sesame"}}"#,
        "{not JSON",
        r#"{"msg":"x","ids":[1234567890123456789]}"#,
        r#"login {"password":"correct horse"} secret='a;b' password: hunter22 Authorization: Basic dXNlcjpw jürgen@müller.de"#,
        r#"password = "a b" {"accessToken" : "abcd"} AWS_SECRET_ACCESS_KEY=abcd token=abcd redis://:abcd@cache"#,
        "4111 1111 1111 1111 at 1790000000000000 with api_key=abcd1234&x=1 to postgres://app:hunter22@db/x",
        "Uid=app;Pwd=hunter22; PWD=/srv <wsse:Password Type='text'>a b</wsse:Password>",
    ];
    let options = "--processor parse-json,drop-by-severity,drop-by-pattern,mask-email-addresses,mask-card-numbers,mask-tokens \
                   --processor add-attribute,remove-attribute --set below=info --set pattern=/healthz$ \
                   --set add-attribute.attribute=site --set value=it's --set remove-attribute.attribute=log.file.path";
    let logs = pod_logs(version, &lines, options, 7);
    let expected = [
        "no mail for ****",
        "{not JSON",
        lines[4],
        r#"login {"password":"****"} secret='****' password: **** Authorization: Basic **** ****"#,
        r#"password = "****" {"accessToken" : "****"} AWS_SECRET_ACCESS_KEY=**** token=**** redis://:****@cache"#,
        "**** at 1790000000000000 with api_key=****&x=1 to postgres://app:****@db/x",
        "Uid=app;Pwd=****; PWD=/srv <wsse:Password Type='text'>****</wsse:Password>",
    ];
    assert_eq!(Vec::from_iter(logs.iter().map(|log| &log.body)), expected);
    let found = ["order.id", "order.card", "order.password", "site", "log.file.path"]
        .map(|key| logs[0].attributes.get(key).map(String::as_str));
    assert_eq!(found, [Some("9007199254740993"), Some("****"), None, Some("it's"), None]);
}
