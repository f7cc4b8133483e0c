//! A replay finds the usual mistakes, and equals what the same collector delivers.

use std::process::Command;

use ampora_api_types::replays::{Replay, ReplayFindingKind as Kind};
use ampora_test_kit::{Process, Signal, eventually, free_port, http_client, send};
use proptest::prelude::*;
use serde_json::Value;

use super::{Workplace, shop, with_processors};
use crate::interop::data_gate::traffic::items_in;

const SIGNALS: [&str; 3] = ["traces", "metrics", "logs"];

/// Returns the kept, changed, dropped and added records of each exporter.
fn outcomes(replay: &Replay) -> Vec<[u64; 4]> {
    replay.exporters.iter().map(|it| [it.counts.kept, it.counts.changed, it.counts.dropped, it.counts.added]).collect()
}

fn statements(statements: &[&str]) -> String {
    format!("{{error_mode: ignore, log_statements: {}}}", Value::from(statements))
}

#[test]
fn a_replay_names_each_of_the_usual_mistakes_and_no_other() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::logs(0)]);
    let mask = |pattern: &str| statements(&[&format!(r#"replace_pattern(log.body, "{pattern}", "****")"#)]);
    let rename = [
        r#"set(log.attributes["route"], log.attributes["http.route"])"#,
        r#"delete_key(log.attributes, "http.route")"#,
    ];
    let filter = |condition: &str| format!("{{logs: {{log_record: ['{condition}']}}}}");
    let cases = [
        ("transform", mask("[0-9]{16}"), Some((Kind::NoMatch, "changes none of the 100 records")), [100, 0, 0, 0]),
        ("transform", mask("([0-9]{4} ){3}[0-9]{4}"), None, [94, 6, 0, 0]),
        (
            "transform",
            statements(&[r#"set(log.attributes["parsed"], ParseJSON(log.body))"#]),
            Some((Kind::Failure, "fails on 40 records")),
            [40, 60, 0, 0],
        ),
        (
            "probabilistic_sampler",
            "{sampling_percentage: 100}".to_owned(),
            Some((Kind::NoTraceId, "all 40 records without a trace ID")),
            [0, 60, 40, 0],
        ),
        ("filter", filter("severity_number > 5"), Some((Kind::DropsErrors, "10 of 10 errors")), [30, 0, 70, 0]),
        ("filter", filter(r#"severity_text == "DEBUG""#), Some((Kind::NoMatch, "drops none")), [100, 0, 0, 0]),
        ("filter", filter("severity_number == 5"), None, [70, 0, 30, 0]),
        ("transform", statements(&rename), Some((Kind::Renamed, "is called attributes.route")), [0, 100, 0, 0]),
    ];
    for (id, settings, expected, counts) in cases {
        let replay = place.replay(&with_processors(&["logs"], &[(id, &settings)]), &with_processors(&["logs"], &[]));
        let new: Vec<_> = replay.findings.iter().filter(|finding| !finding.known).collect();
        assert_eq!(
            Vec::from_iter(new.iter().map(|it| &it.kind)),
            Vec::from_iter(expected.iter().map(|it| &it.0)),
            "{new:?}"
        );
        assert!(expected.is_none_or(|(_, words)| new[0].text.contains(words)), "{new:?}");
        assert_eq!(outcomes(&replay), [counts], "{settings}");
        let has_cards = replay.findings.iter().any(|it| it.text.contains("reach store.example:443 with a card number"));
        assert_eq!(has_cards, counts[1] != 6 && counts[2] != 70, "{:#?}", replay.findings);
        assert!(!serde_json::to_string(&replay).unwrap().contains(shop::CARD));
    }
}

#[test]
fn a_replay_matches_spans_and_points_and_names_the_steps_that_it_cannot_trust() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::spans(0), shop::metrics(0)]);
    let health = r#"['attributes["http.route"] == "/healthz"']"#;
    let processors = [
        ("filter", &*format!("{{traces: {{span: {health}}}, metrics: {{datapoint: {health}}}}}")),
        ("transform", "{metric_statements: ['set(metric.unit, \"1\") where metric.name == \"requests\"']}"),
        ("k8s_attributes", "{}"),
        ("attributes", "{actions: [{key: absent, action: delete}]}"),
        ("batch", "{}"),
    ];
    let replay = place.replay(&with_processors(&SIGNALS, &processors), &with_processors(&SIGNALS, &[]));
    assert_eq!(outcomes(&replay), [[15, 0, 5, 0], [6, 6, 4, 0]]);
    assert_eq!(Vec::from_iter(replay.unknowns.skipped.iter().map(|step| &*step.id)), ["k8s_attributes"]);
    assert_eq!(Vec::from_iter(replay.unknowns.approximate.iter().map(|step| &*step.id)), ["attributes"]);
    let drop = replay.expected_drop.unwrap();
    assert_eq!((drop.traces, drop.metrics, drop.logs), (Some(25), Some(25), None));
}

#[test]
fn a_replay_follows_connectors_and_ignores_values_that_differ_in_every_run() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::logs(0)]);
    let routing = |condition: &str| {
        format!(
            r#"
receivers: {{otlp: }}
processors: {{transform: {{log_statements: ['set(log.attributes["id"], UUID())']}}}}
connectors:
  routing: {{default_pipelines: [logs/rest], table: [{{context: log, condition: {condition}, pipelines: [logs/alerts]}}]}}
exporters: {{otlp_http/alerts: , otlp_http/rest: }}
service:
  pipelines:
    logs: {{receivers: [otlp], processors: [transform], exporters: [routing]}}
    logs/alerts: {{receivers: [routing], exporters: [otlp_http/alerts]}}
    logs/rest: {{receivers: [routing], exporters: [otlp_http/rest]}}
"#
        )
    };
    let replay = place.replay(&routing("severity_number >= 9"), &routing("severity_number >= 17"));
    assert_eq!(outcomes(&replay), [[10, 0, 0, 60], [30, 0, 60, 0]]);
    assert!(replay.notes[0].contains("attributes.id"), "{:?}", replay.notes);
    assert_eq!(replay.expected_drop, None);
    let alone = place.run("samples replay sample.jsonl --config new.yaml").succeeded();
    assert!(alone.contains("new.yaml changes 100 of the 100 records and"), "{alone}");
    let fixed = routing("severity_number >= 17").replace("UUID()", "\"\"");
    assert_eq!(outcomes(&place.replay(&fixed, &routing("severity_number >= 17"))), [[0, 10, 0, 0], [0, 90, 0, 0]]);
}

#[test]
fn a_replay_tells_a_removed_receiver_from_a_renamed_one_and_judges_nothing_behind_a_skipped_connector() {
    let (place, mut logs) = (Workplace::new(), shop::logs(0));
    logs["receivers"] = ["otlp/a"].as_slice().into();
    place.write_sample("sample.jsonl", &[logs]);
    let wired = |receivers: &str, exporters: &str, more: &str| {
        format!(
            "{{connectors: {{failover: }}, service: {{pipelines: {{{more}
              logs: {{receivers: [{receivers}], exporters: [{exporters}]}}}}}}}}"
        )
    };
    let old = wired("otlp/a, otlp/b", "otlp_http", "");
    assert_eq!(outcomes(&place.replay(&wired("otlp/b", "otlp_http", ""), &old)), [[0, 0, 100, 0]]);
    assert_eq!(outcomes(&place.replay(&wired("otlp/b, otlp/c", "otlp_http", ""), &old)), [[100, 0, 0, 0]]);
    let behind = wired("otlp/a", "failover", "logs/first: {receivers: [failover], exporters: [otlp_http]},");
    let replay = place.replay(&behind, &old);
    assert_eq!((outcomes(&replay), &*replay.unknowns.skipped[0].id), (vec![[100, 0, 0, 0]], "failover"));
    assert_eq!(outcomes(&place.replay(&old, &behind)), [[100, 0, 0, 0]]);
}

/// Processors that suit every signal, each with its ID.
const STEPS: [(&str, &str); 8] = [
    ("attributes/hash", "{actions: [{key: user.id, action: hash}, {key: zone, value: a, action: insert}]}"),
    ("resource/rename", "{attributes: [{key: service.name, value: renamed, action: upsert}]}"),
    ("groupbyattrs/route", "{keys: [http.route]}"),
    ("redaction/ids", "{allow_all_keys: true, blocked_values: ['^[0-9]$$'], summary: info}"),
    (
        "filter/health",
        r#"{traces: {span: &h ['attributes["http.route"] == "/healthz"']}, metrics: {datapoint: *h}, logs: {log_record: *h}}"#,
    ),
    (
        "filter/checkout",
        r#"{metrics: {metric: ['name == "requests"']}, logs: {log_record: ['resource.attributes["service.name"] == "checkout"']}}"#,
    ),
    (
        "transform/parse",
        r#"{error_mode: ignore, log_statements: ['merge_maps(log.attributes, ParseJSON(log.body), "upsert")',
            'set(resource.attributes["last"], log.attributes["user.id"])'],
            trace_statements: ['keep_keys(span.attributes, ["user.id"])'],
            metric_statements: ['convert_sum_to_gauge()', 'copy_metric(name = "copy") where metric.name == "queue.length"']}"#,
    ),
    ("batch/small", "{send_batch_size: 1000, timeout: 1ms}"),
];

/// Sends requests through a collector that runs the configuration as it is, and returns the number of records that it
/// has written. It must write at least `expected`.
fn deliver(place: &Workplace, yaml: &str, requests: &[Value], expected: usize) -> usize {
    let port = free_port();
    let yaml = yaml.replace("{http: }", &format!("{{http: {{endpoint: '127.0.0.1:{port}'}}}}"));
    let file = "path: real/sample.jsonl, flush_interval: 10ms";
    let yaml = yaml.replace("endpoint: 'https://store.example'", file).replace("otlp_http", "file");
    place.write("real/sample.jsonl", "");
    place.write("collector.yaml", &(yaml + "  telemetry: {metrics: {level: none}}\n"));
    let mut command = Command::new(&place.collector);
    command.args(["--config", "collector.yaml"]).current_dir(place.dir.path());
    let collector = Process::with_log(&mut command, &place.dir.path().join("collector.log"));
    eventually("the collector is ready", || {
        collector.assert_running();
        collector.log().contains("Everything is ready")
    });
    for (request, signal) in requests.iter().zip(SIGNALS.iter().cycle()) {
        send(http_client().post(format!("http://127.0.0.1:{port}/v1/{signal}")).json(request)).expect_success();
    }
    let written = || -> usize {
        let text = place.read("real/sample.jsonl");
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).map(|it| items_in(&it) as usize).sum()
    };
    // All signals share the file, and a shutdown can lose the last batch of one of them.
    eventually("the collector has written as many records as the replay", || written() >= expected);
    collector.signal(Signal::TERM);
    collector.wait_for_exit();
    written()
}

/// Returns the signal and the fields of each record that a configuration delivers from `FOLDER/sample.jsonl`, sorted.
fn replayed(place: &Workplace, folder: &str, yaml: &str) -> Vec<String> {
    place.write(&format!("{folder}/sample.yaml"), yaml);
    place.run(&format!("configs test {folder} --update")).succeeded();
    let describe = |line: Value| format!("{} {}", line["signal"], line["fields"]);
    let lines = place.read(&format!("{folder}/sample.expected.jsonl"));
    let mut records: Vec<_> = lines.lines().map(|line| describe(serde_json::from_str(line).unwrap())).collect();
    records.sort();
    records
}

proptest! {
    // Each case starts five collectors. `make nightly` asks for more cases.
    #![proptest_config(ProptestConfig {
        cases: std::env::var("REPLAY_CASES").map_or(4, |cases| cases.parse().unwrap()),
        max_shrink_iters: 16,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_replay_equals_what_the_same_collector_delivers(
        steps in prop::sample::subsequence(&STEPS[..STEPS.len() - 1], 1..6).prop_shuffle(),
        batches in any::<bool>(),
        firsts in prop::collection::vec(0..10_000_u32, 1..3),
    ) {
        let steps = [&steps[..], &STEPS[STEPS.len() - usize::from(batches)..]].concat();
        let requests: Vec<_> = firsts.iter().flat_map(|it| [shop::spans(*it), shop::metrics(*it), shop::logs(*it)]).collect();
        let (place, yaml) = (Workplace::new(), with_processors(&SIGNALS, &steps));
        place.write_sample("tried/sample.jsonl", &requests);
        let tried = replayed(&place, "tried", &yaml);
        prop_assert_eq!(tried.len(), deliver(&place, &yaml, &requests, tried.len()));
        let real = replayed(&place, "real", &with_processors(&SIGNALS, &[]));
        prop_assert_eq!(tried.iter().zip(&real).find(|(tried, real)| tried != real), None);
    }
}
