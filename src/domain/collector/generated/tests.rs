//! Tests the rewiring of pipelines. `tests/system/interop/samples` runs the results in real collectors.

use ampora_fleet::records::{LayerSource, Variables};
use ampora_ids::ConfigHash;
use ampora_redact::Certainty;

use super::*;
use crate::check::SourceFile;
use crate::composition::{Composition, Layer};

const PODS: &str = "
receivers: {otlp: , file_log: }
processors: {memory_limiter: , k8s_attributes: , filter: , batch: }
connectors: {span_metrics: }
exporters: {otlp_grpc: {endpoint: 'store.example:4317'}, nop: }
service:
  pipelines:
    logs: {receivers: [file_log], processors: [memory_limiter, k8s_attributes, filter, batch], exporters: [otlp_grpc]}
    traces: {receivers: [otlp], exporters: [span_metrics, nop]}
    metrics: {receivers: [span_metrics], exporters: [otlp_grpc]}
";

fn offered(yaml: &str, counts_volume: bool, tap: Option<TapShape>) -> Files {
    let source = LayerSource { counts_volume, ..LayerSource::fixed(ConfigHash([0; 32]), ConfigHash([0; 32])) };
    let layer = Layer { name: "edge@1".to_owned(), source, variables: Variables::default(), overrides: false };
    let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: yaml.to_owned().into() };
    Composition::offered(&[(layer, Files::new(vec![file]).unwrap())], tap, None).unwrap().merged().files.clone()
}

/// Returns each pipeline as `ID: RECEIVERS > PROCESSORS > EXPORTERS`, sorted.
fn wiring(root: &YamlNode) -> Vec<String> {
    let describe = |it: Pipeline| {
        format!("{}: {}", it.id, [it.receivers, it.processors, it.exporters].map(|ids| ids.join(" ")).join(" > "))
    };
    Vec::from_iter(pipelines::read(root).unwrap().into_iter().map(describe).collect::<BTreeSet<_>>())
}

fn wiring_of(files: &Files) -> Vec<String> {
    wiring(&destinations::merge_readable_files(files).unwrap())
}

#[test]
fn an_entrance_lies_behind_the_processors_that_ask_their_host() {
    let tapped = offered(PODS, false, Some(TapShape::Temporary { signal: Signal::Logs, has_forward: true }));
    let expected = [
        "logs/ampora-0-head: file_log > memory_limiter k8s_attributes > forward/ampora-0",
        "logs/ampora-0: forward/ampora-0 > batch/ampora-tap > otlphttp/ampora-0",
        "logs/ampora-1: forward/ampora-1 > batch/ampora-tap > otlphttp/ampora-1",
        "logs: forward/ampora-0 > filter batch > otlp_grpc forward/ampora-1",
    ];
    assert_eq!(wiring_of(&tapped)[..4], expected);
    let plain = offered(PODS, false, Some(TapShape::Temporary { signal: Signal::Logs, has_forward: false }));
    assert_eq!(wiring_of(&plain)[0], "logs/ampora-0: file_log > batch/ampora-tap > otlphttp/ampora-0");
    assert_eq!(wiring_of(&plain)[1..], wiring_of(&offered(PODS, false, None)));
}

#[test]
fn only_the_exits_to_real_exporters_are_counted() {
    let counted = wiring_of(&offered(PODS, true, None));
    assert!(counted.contains(&"traces: otlp >  > span_metrics nop".to_owned()), "{counted:#?}");
    let own = "metrics/ampora-volume: count/ampora-0 count/ampora-1 > batch/ampora-volume > otlphttp/ampora-volume";
    let shielded = "metrics/ampora-1-count: forward/ampora-1-count > batch/ampora-count > count/ampora-1";
    assert!([own, shielded].iter().all(|it| counted.contains(&(*it).to_owned())), "{counted:#?}");
}

#[test]
fn no_component_of_an_operator_passes_for_a_tap() {
    let yaml = PODS.replace("otlp_grpc", "otlp_grpc/ampora-0");
    let prefix = Prefix::of(&destinations::merge_readable_files(&offered(&yaml, false, None)).unwrap());
    assert!(!prefix.matches("otlp_grpc/ampora-0") && prefix.matches("failover/ampora2-0"));
    let tapped = wiring_of(&offered(&yaml, false, Some(TapShape::Standing)));
    assert!(tapped.iter().any(|it| it.starts_with("logs: forward/ampora2-0 >")), "{tapped:#?}");
}

#[test]
fn files_whose_pipelines_a_reference_may_hide_are_offered_as_they_are() {
    for yaml in [PODS.replace("[otlp]", "'${env:RECEIVERS}'"), "level: debug\n".to_owned()] {
        assert_eq!(offered(&yaml, true, Some(TapShape::Standing)), offered(&yaml, false, None));
    }
}

#[test]
fn adoption_removes_all_that_was_added() {
    let tapped = offered(PODS, true, Some(TapShape::Standing));
    let body = &tapped.iter().next().unwrap().body;
    let adoption = crate::adopt::adopt(&[SourceFile { name: "", body }], &[].into(), None, Certainty::Possible);
    let text = &adoption.files[0].1;
    assert!(!text.contains("ampora"), "{text}");
    assert_eq!(wiring_of(&offered(text, false, None)), wiring_of(&offered(PODS, false, None)));
}

#[test]
fn only_a_tested_failover_gets_a_standing_tap() {
    let reporting = |module: &str| {
        json!({
            "connectors": {"components": {"forward": {}, "failover": {"metadata": {"code.namespace": module}}}},
            "processors": {"components": {"batch": {}}},
            "exporters": {"components": {"nop": {}, "otlp_http": {}}},
        })
    };
    assert_eq!(tap_shape(&reporting(TESTED_FAILOVERS[0]), None), Some(TapShape::Standing));
    let untested = reporting(&TESTED_FAILOVERS[0].replace("0.146", "0.147"));
    assert_eq!(tap_shape(&untested, None), None);
    assert!(tap_shape(&untested, Some(Signal::Logs)).is_some());
    assert_eq!(tap_shape(&json!({}), Some(Signal::Logs)), None);
}
