//! Replays and savings say what they did not try or cannot tell, and one odd record spoils no other.

use ampora_api_types::replays::{LIST_SAVINGS, ReplayCoverage};
use ampora_api_types::samples::LIST_RECORDS;
use ampora_samples::SampleFile;
use serde_json::{Value, json};

use super::taps::{LAYOUT, PIPELINES, add_logs, open, run, tapped_site};
use super::{Workplace, shop, with_processors};
use crate::interop::data_gate::site::GROUP;
use crate::interop::data_gate::traffic::Pattern;

/// Returns a log record without a severity.
fn line(text: &str) -> Value {
    json!({"body": {"stringValue": text}, "attributes": [attribute("http.route", "/cart")]})
}

fn attribute(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

fn request(records: &[Value]) -> Value {
    json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]})
}

fn encoded(records: &[Value]) -> Vec<u8> {
    SampleFile::parse(&request(records).to_string()).unwrap().batches[0].encode()
}

#[test]
fn savings_keep_the_error_lines_of_logs_without_a_severity() {
    let site = tapped_site(LAYOUT, PIPELINES, "samples");
    site.traffic.set_pattern(Pattern::Nothing);
    let node = site.node();
    let id = open(node);
    let errors = [
        "ERROR the payment has failed for order 3",
        r#"{"level":"error","msg":"timed out"}"#,
        r#"{"level":50,"msg":"timed out"}"#,
        "E0102 05:00:00.000000 1 sync.go:12] cannot list pods",
        "java.lang.NullPointerException: order",
    ];
    let mut records = Vec::from(errors.map(line));
    let route = attribute("http.route", "/cart");
    records.push(json!({"attributes": [route, attribute("level", "fatal")]}));
    records.push(json!({"attributes": [route], "body": {"kvlistValue": {"values": [attribute("level", "ERR")]}}}));
    records.extend(vec![line("the cache was searched for a cherry, with 0 errors"); 20]);
    records.push(line("ready"));
    add_logs(&site, &id, encoded(&records));

    let mut savings = node.call(&LIST_SAVINGS.at([&id])).items;
    savings.retain(|saving| saving.counts.dropped > 0);
    let dropped = Vec::from_iter(savings.iter().map(|saving| (&*saving.name, saving.counts.dropped)));
    assert_eq!(dropped, [("drop-route-cart", 21), ("drop-the-cache-was-searched", 20)]);
    let summary = &savings[0].summary;
    assert!(summary.contains("none of the 7 errors") && summary.contains("21 records without a severity"), "{summary}");
    assert!(run(node, &format!("samples savings {id}")).contains("unknown"));
}

#[test]
fn a_sample_keeps_a_batch_with_a_text_in_another_encoding() {
    let site = tapped_site(LAYOUT, PIPELINES, "samples");
    site.traffic.set_pattern(Pattern::Nothing);
    let node = site.node();
    let id = open(node);
    let mut batch = encoded(&[line("Gr??e"), line("valid")]);
    let at = batch.windows(2).position(|bytes| bytes == b"??").unwrap();
    batch[at..at + 2].copy_from_slice(b"\xf6\xdf");
    add_logs(&site, &id, batch);
    let records = node.call(&LIST_RECORDS.at([&id])).items;
    assert_eq!(Vec::from_iter(records.iter().map(|record| &record.text)), ["Gr\u{fffd}\u{fffd}e", "valid"]);
    assert!(run(node, &format!("samples replay {id}")).contains("text that is not UTF-8 in 1 record"));
}

#[test]
fn a_replay_names_the_step_that_cuts_a_letter_in_two() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[request(&[line("Größe 1"), line("Size 2")])]);
    let cut = [("transform/cut", "{log_statements: ['set(log.body, Substring(log.body, 0, 3))']}")];
    let replay = place.replay(&with_processors(&["logs"], &cut), &with_processors(&["logs"], &[]));
    assert_eq!(replay.exporters[0].counts.changed, 2);
    assert_eq!(replay.findings[0].text, "transform/cut writes text that is not UTF-8 into 1 record");
}

#[test]
fn the_verdict_names_each_change_that_did_not_run() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[request(&[line("order")])]);
    let old = "
receivers: {file_log: {include: [a], start_at: end}, otlp: }
processors: {k8s_attributes: , filter: {error_mode: ignore}, batch: {timeout: 1s}}
connectors: {span_metrics: }
exporters: {otlp_http: {endpoint: '${env:FIRST}'}}
service:
  pipelines:
    logs: {receivers: [file_log], processors: [k8s_attributes, batch], exporters: [otlp_http]}
    traces: {receivers: [otlp], processors: [filter], exporters: [otlp_http, span_metrics]}
    metrics: {receivers: [otlp, span_metrics], exporters: [otlp_http]}
";
    for (from, to, expected) in [
        ("start_at: end", "operators: [{type: filter, expr: 'true'}]", Some("file_log")),
        ("[k8s_attributes, ", "[", Some("k8s_attributes")),
        (", span_metrics]", "]", Some("span_metrics")),
        ("ignore", "silent", Some("filter")),
        ("FIRST", "SECOND", Some("otlp_http")),
        ("include: [a], start_at: end", "start_at: 'end', include: [a]", None),
        ("logs:", "logs/renamed:", None),
        ("1s", "2s", None),
    ] {
        let summary = place.replay(&old.replace(from, to), old).summary;
        let untried =
            summary.split("; ").find_map(|clause| clause.strip_prefix("the replay did not try the change of "));
        assert_eq!(untried, expected, "{to}: {summary}");
    }
}

#[test]
fn a_replay_notices_spans_that_lose_their_parents_and_passes_over_groupbytrace() {
    let place = Workplace::new();
    let mut children = shop::spans(0);
    for span in children["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array_mut().unwrap() {
        span["parentSpanId"] = std::mem::replace(&mut span["spanId"], "ff".repeat(8).into());
        span["name"] = "query".into();
    }
    place.write_sample("sample.jsonl", &[shop::spans(0), children]);
    for (condition, expected) in [
        (r#"name == "GET /healthz""#, &["filter leaves 5 spans without a parent"][..]),
        (r#"attributes["http.route"] == "/healthz""#, &[]),
    ] {
        let steps = [("groupbytrace", "{}"), ("filter", &format!("{{traces: {{span: ['{condition}']}}}}"))];
        let replay = place.replay(&with_processors(&["traces"], &steps), &with_processors(&["traces"], &[]));
        assert_eq!(Vec::from_iter(replay.findings.iter().map(|finding| &*finding.text)), expected);
        assert!(replay.unknowns.skipped.is_empty() && replay.unknowns.approximate.is_empty(), "{}", replay.summary);
    }
}

#[test]
fn a_saved_sample_names_its_parts_and_its_made_up_values_which_masks_still_match() {
    let site = tapped_site(LAYOUT, PIPELINES, "samples");
    site.traffic.set_pattern(Pattern::Nothing);
    let node = site.node();
    let id = open(node);
    add_logs(&site, &id, encoded(&[line("mail to a@shop.example"), line("token eyJoriginal1.eyJoriginal2.original3")]));
    let parts = [("own", "*"), ("foreign", "app=other")].map(|(name, selector)| {
        node.create_version(name, &format!("processors: {{batch/{name}: {{}}}}"));
        json!({"name": name, "selector": selector})
    });
    node.put(&format!("/groups/{GROUP}"), &json!({"parts": parts})).expect_success();
    let saved = run(node, &format!("samples save {id} -"));
    assert!(saved.contains(r#""parts":["own"]"#) && !saved.contains("original") && !saved.contains("shop"), "{saved}");

    let place = Workplace::new();
    place.write("sample.jsonl", &saved);
    let mask = [("transform", r#"{log_statements: ['replace_pattern(log.body, "eyJ[A-Za-z0-9._-]+", "****")']}"#)];
    let summary = place.replay(&with_processors(&["logs"], &mask), &with_processors(&["logs"], &[])).summary;
    assert!(summary.contains("changes 1 of the 2 records") && summary.contains("2 made-up values"), "{summary}");
}

#[test]
fn a_replay_of_a_file_uses_the_defaults_of_variables_and_admits_those_that_it_lacks() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[request(&[line("order"), line("ready")])]);
    for (reference, dropped, coverage) in
        [("${ampora:noise:-ready}", 1, ReplayCoverage::Complete), ("${ampora:noise}", 0, ReplayCoverage::Partial)]
    {
        let filter = format!(r#"{{logs: {{log_record: ['body == "{reference}"']}}}}"#);
        let replay =
            place.replay(&with_processors(&["logs"], &[("filter", &filter)]), &with_processors(&["logs"], &[]));
        assert_eq!(
            (replay.exporters[0].counts.dropped, replay.unknowns.coverage()),
            (dropped, coverage),
            "{}",
            replay.summary
        );
    }
}
