//! Tests reports on runs whose results are written by hand. `tests/system/interop/samples` gets them from real
//! collectors.

use ampora_collector::replay::{CollectorBuild, Plan};
use ampora_collector::starters::Placement;
use ampora_proto::config::{File, Files};
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use serde_json::json;

use super::*;
use crate::batch::Data;
use crate::{Batch, Disguise, Input, SampleFile, SampleOrigin, savings};

const BUILD: &str = "{buildinfo: {version: '1'}, receivers: [{name: otlp}], processors: [{name: transform}],
    exporters: [{name: otlp_http}], connectors: [{name: forward}]}";

fn sample(bodies: &[(u8, &str)]) -> Vec<Batch> {
    let record = |(level, body): &(u8, &str)| json!({"severityNumber": level, "body": {"stringValue": body}});
    let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": Vec::from_iter(bodies.iter().map(record))}]}]});
    SampleFile::parse(&request.to_string()).unwrap().batches
}

/// Returns the run of a pipeline to `exporter`, whose only processor edits the records like `step`.
fn run(input: &Arc<Input>, exporter: &str, step: impl Fn(&mut Vec<LogRecord>)) -> Run {
    let yaml = format!(
        "{{processors: {{transform: }}, exporters: {{{exporter}: {{endpoint: 'https://store.example'}}}},
          service: {{pipelines: {{logs: {{receivers: [otlp], processors: [transform], exporters: [{exporter}]}}}}}}}}"
    );
    let files = Files::new(vec![File { name: String::new(), content_type: "text/yaml".to_owned(), body: yaml.into() }]);
    let plan = Plan::new(&files.unwrap(), &CollectorBuild::parse(BUILD).unwrap()).unwrap();
    let mut batch = input.batches().next().unwrap().clone();
    let Data::Logs(data) = &mut batch.data else { unreachable!() };
    step(&mut data.resource_logs[0].scope_logs[0].log_records);
    Run::new(("edge".to_owned(), plan, Arc::clone(input)), vec![((0, 1), batch.encode())], Vec::new()).unwrap()
}

fn compare(new: Run, old: Run) -> Replay {
    let comparison = Comparison { new, old: Some(old.into()), varying: [].into(), collector: String::new() };
    comparison.report(Some(&ReplayFocus::default())).unwrap()
}

#[test]
fn records_are_matched_by_their_numbers_across_copies_reordering_and_a_renamed_exporter() {
    let input = Arc::new(Input::new(sample(&[(9, "same"), (9, "same"), (17, "failed"), (9, "edited")])));
    let new = run(&input, "otlp_http/new", |records| {
        records.remove(2);
        records[2].event_name = "event".to_owned();
        records.push(LogRecord { severity_number: 5, ..records[0].clone() });
        records.reverse();
    });
    let replay = compare(new, run(&input, "otlp_http", |_| ()));
    let [ExporterOutcome { counts, errors_dropped, .. }] = &replay.exporters[..] else { panic!("{replay:#?}") };
    assert_eq!([counts.kept, counts.changed, counts.dropped, counts.added, *errors_dropped], [2, 1, 1, 1, 1]);
    assert!(replay.summary.contains("drops 1 of the 4 records that edge delivers (including 1 of 1 errors)"));
    assert_eq!(replay.expected_drop, None);
}

#[test]
fn the_bytes_of_the_records_add_up_to_those_of_their_request() {
    let batches = sample(&[(9, "a"), (9, &"b".repeat(300)), (5, "c")]);
    let bytes = batches[0].encode().len() as u64;
    let sum: u64 = Input::new(batches).records().map(|record| record.bytes).sum();
    // The lengths of the resource and the scope are estimated.
    assert!(sum.abs_diff(bytes) <= 4, "{sum} of {bytes}");
}

#[test]
fn a_long_request_is_cut_after_whole_records_and_a_broken_one_is_refused() {
    let request = sample(&[(9, &*"a".repeat(100)); 50])[0].encode();
    let first = |request, records, bytes| Batch::decode_first(Signal::Logs, request, records, bytes);
    assert_eq!(first(&request, 7, 10_000).unwrap().into_records().len(), 7);
    assert!((9..=10).contains(&first(&request, 50, 1000).unwrap().into_records().len()));
    assert!(first(&request[..request.len() - 1], 50, 10_000).is_err());
}

#[test]
fn a_batch_whose_points_would_each_repeat_a_long_text_is_refused() {
    let decoded = |description: usize| {
        let metric =
            json!({"description": "a".repeat(description), "gauge": {"dataPoints": vec![json!({"asDouble": 1}); 500]}});
        let file =
            SampleFile::parse(&json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).to_string());
        Batch::decode_first(Signal::Metrics, &file.unwrap().batches[0].encode(), 500, 1 << 20).map(drop)
    };
    assert_eq!([200, 10_000].map(decoded), [Ok(()), Err(crate::BatchError::TooLarge)]);
}

#[test]
fn a_saved_sample_has_no_recognized_value_and_reads_back_as_it_was() {
    let mut batches = sample(&[(9, "jo@example.org paid with 5555 5555 5555 4444"), (0, "")]);
    Disguise::default().apply(&mut batches[0]);
    let origin = SampleOrigin { group: Some("prod".into()), parts: ["quiet".into()].into() };
    let file = SampleFile { origin, batches };
    let lines = String::from_iter(file.batches.iter().map(|batch| batch.to_line(&file.origin).unwrap()));
    assert!(lines.contains("someone1@example.com paid with 55") && !lines.contains("4444"), "{lines}");
    assert_eq!(SampleFile::parse(&lines).unwrap(), file);
    assert!(SampleFile::parse(&(lines + "{\"level\": 1}\n")).unwrap_err().to_string().starts_with("line 2"));
}

#[test]
fn no_saving_is_proposed_for_errors_or_with_a_sensitive_text() {
    let bodies = [(17, "connection refused by the peer"), (13, "mail to jo@example.org bounced"), (5, "tick")];
    let input = Arc::new(Input::new(sample(&bodies)));
    let placement = Placement { pipelines: ["logs".to_owned()].into(), ..Placement::default() };
    let proposals = savings::propose(&run(&input, "otlp_http", |_| ()), &placement);
    assert_eq!(Vec::from_iter(proposals.iter().map(|it| &*it.name)), ["drop-debug", "mask-email-addresses"]);
}
