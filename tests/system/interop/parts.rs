//! Gives merged and filled files to a real collector, and compares the values that it reads. Also runs them in a
//! supervisor.

use std::collections::BTreeMap;
use std::process::Command;

use ampora_api_types::agents::PUT_LABELS;
use ampora_api_types::groups::{self, PutGroup};
use ampora_collector::parts::{Part, merge};
use ampora_collector::template::Template;
use ampora_fleet::records::{FileRules, Variables};
use ampora_proto::config::{File, Files};
use ampora_test_kit::{TIMEOUT, requests};
use proptest::prelude::*;
use serde_json::Value;

use super::clients::{Transport, build};
use super::configurations::start_configured;
use super::testbed::Testbed;

const BASE: &str = "
receivers:
  otlp: {protocols: {grpc: &listener {endpoint: 'localhost:4317'}, http: {<<: *listener, endpoint: 'localhost:4318'}}}
processors:
  batch:
exporters: {nop: }
extensions:
  opamp: {server: {ws: {endpoint: 'ws://127.0.0.1:1'}}}
service:
  pipelines:
    logs: {receivers: [otlp], processors: [batch], exporters: [nop]}
";
const PARTS: [&str; 3] = [
    "processors::batch::send_batch_size: ${ampora:label.size}\nservice::extensions: [opamp]",
    "exporters: {debug: }\nservice: {pipelines: {logs: {exporters: [nop, debug]}}}",
    "processors: {batch/a: {timeout: 1s, send_batch_size: 0x10}}\nservice::pipelines::logs::processors: [batch/a]",
];
/// Ways to write a setting's value with the reference `@`, each with the text before and after the value.
const STYLES: [(&str, &str, &str); 8] = [
    ("x@", "x", ""),
    ("x\n        @\n\n        y", "x ", "\ny"),
    ("'@'", "", ""),
    ("'it''s \\ @'", "it's \\ ", ""),
    ("\"\\t$$@{env:A}\"", "\t$", "{env:A}"),
    ("|\n        @\n         y", "", "\n y\n"),
    (">-\n        x\n        @", "x ", ""),
    ("|+\n        x@\n", "x", "\n\n"),
];

fn files(text: &str) -> Files {
    Files::new(vec![File { body: text.to_owned().into(), ..File::default() }]).unwrap()
}

/// Runs a command of the collector on files, and returns its output.
fn collector(arguments: &[&str], files: &[&Files]) -> Vec<u8> {
    let mut command = Command::new(build("collector").join("otelcol"));
    command.env_clear().args(arguments);
    let texts: Vec<_> = files.iter().flat_map(|it| *it).map(|file| String::from_utf8_lossy(&file.body)).collect();
    for (index, text) in texts.iter().enumerate() {
        command.env(format!("FILE{index}"), &**text).arg(format!("--config=env:FILE{index}"));
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&output.stderr), texts.concat());
    output.stdout
}

/// Returns the configuration that a collector reads from files.
fn read(files: &[&Files]) -> Value {
    serde_json::from_slice(&collector(&["print-config", "--mode=unredacted", "--format=json"], files)).unwrap()
}

fn merged(texts: &[&str]) -> Files {
    let owned: Vec<_> = texts.iter().copied().map(files).collect();
    let parts: Vec<_> = owned.iter().map(|files| Part { name: "part", files, overrides: false }).collect();
    merge("base", &files(BASE), &parts).unwrap().files
}

#[test]
fn a_collector_accepts_merged_parts() {
    for count in 1..=PARTS.len() {
        let filled =
            Template::new(&merged(&PARTS[..count]), FileRules::LATEST).unwrap().fill(|_, _| Some("100")).unwrap();
        collector(&["validate"], &[&filled]);
        if count == PARTS.len() {
            let config = read(&[&filled]);
            assert_eq!(config["service"]["pipelines"]["logs"]["processors"], Value::from(["batch/a", "batch"]));
            assert_eq!(["batch", "batch/a"].map(|id| &config["processors"][id]["send_batch_size"]), [100, 16]);
        }
    }
}

#[test]
fn a_supervisor_runs_a_part_with_the_value_of_its_label() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let node = &testbed.node;
    node.call(&PUT_LABELS.at([&uid]).body(&[("rack".to_owned(), "${env:HOME} #7".to_owned())].into()));
    node.create_version("rack", "service::telemetry::resource:\n  interop.rack: at ${ampora:label.rack}\n");
    let part = groups::Part { name: "rack".to_owned(), selector: Some("rack".to_owned()), ..groups::Part::default() };
    let change = PutGroup { parts: Some(vec![part]), allow_missing: true, ..PutGroup::default() };
    node.call(&requests::put_group("everyone", &change));
    let effective = testbed.wait_effective(&uid, "{env:HOME} #7");
    assert!(effective.contains("interop.marker: first"), "{effective}");
    testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(supervisor.offers(), 2);
}

/// Asserts that each value arrives in each style, from each source that can have it, with and without merging.
fn assert_values_arrive(values: &[String]) {
    let mut text = "extensions:\n  opamp:\n    agent_description::non_identifying_attributes:\n".to_owned();
    let mut expected = BTreeMap::new();
    for (index, value) in values.iter().enumerate() {
        let is_variable = !value.contains("${") && !value.contains(|it: char| it.is_control() || it == '\u{2028}');
        for kind in ["label.", "secret."].into_iter().chain(is_variable.then_some("")) {
            let bare = (kind == "secret.").then_some(("@", "", ""));
            for (style, before, after) in STYLES.into_iter().chain(bare) {
                let key = format!("k{}", expected.len());
                text += &format!("      {key}: {}\n", style.replace('@', &format!("${{ampora:{kind}{index}}}")));
                expected.insert(key, format!("{before}{value}{after}"));
            }
        }
    }
    let variables: Variables =
        values.iter().zip(0..).map(|(value, index)| (format!("{index}").into(), (**value).into())).collect();
    let fill = |files: &Files| {
        let template = Template::new(files, FileRules::LATEST).unwrap().with_variables(&variables).unwrap();
        template.fill(|_, name| variables.get(name)).unwrap()
    };
    for config in [read(&[&files(BASE), &fill(&files(&text))]), read(&[&fill(&merged(&[&text]))])] {
        let found = &config["extensions"]["opamp"]["agent_description"]["non_identifying_attributes"];
        assert_eq!(found.as_object().map(serde_json::Map::len), Some(expected.len()));
        for (key, value) in &expected {
            assert_eq!(found[key], **value, "{key}");
        }
    }
}

#[test]
fn awkward_values_reach_a_collector_unchanged() {
    let values =
        [r"C:\temp\new\app.log", "a #b", "&a", "a: b", "", " a ", "null", "1", "$", "pa$$", "${env:A}", "a\nb: c"];
    assert_values_arrive(&values.map(str::to_owned));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]

    #[test]
    fn any_value_reaches_a_collector_unchanged(
        values in prop::collection::vec(r#"([ -~]|[ \n\r\t\x00\u{85}\u{2028}é😀${}"'\\]){0,10}"#, 40),
    ) {
        let values: Vec<_> = values.iter().map(|it| it.trim_start_matches(['\t', '\n']).to_owned()).collect();
        assert_values_arrive(&values);
    }
}
