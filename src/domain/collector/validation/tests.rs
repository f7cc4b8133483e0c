//! Tests of validations, with the output of collector 0.164.

use ampora_proto::config::File;

use super::*;

const CONFIG: &str = "\
receivers:
  otlp:
    protocols:
      grpc:
        endpont: x
        keepalive:
          server_parameters:
            time: soon
  filelog:
    operators:
      - type: add
      - feld: x
exporters:
  debug:
  logging:
  kafka/eu:
    topic: ${env:TOPIC}
  otlp:
    endpoint: ${env:BACKEND}
    password: hunter2x9
    sending_queue:
      queue_size: -1
extensions:
  file_storage:
    directory: /var/lib/queue
service:
  pipelines:
    logs:
      exporters:
        - kafka/eu
";

fn files(named: &[(&str, &str)]) -> Files {
    let files = named.iter().map(|(name, text)| File {
        name: (*name).to_owned(),
        content_type: "text/yaml".to_owned(),
        body: text.as_bytes().to_vec().into(),
    });
    Files::new(files.collect()).unwrap()
}

fn decoding(errors: &str) -> String {
    let text = format!("Error: failed to get config: cannot unmarshal the configuration: …\n\n{errors}\n");
    text.replace('…', "decoding failed due to the following error(s):")
}

/// Returns the findings after runs with these outputs, and the document for a further run.
fn run(outputs: &[&str]) -> (Vec<Finding>, Option<String>) {
    let (files, environment) = (files(&[("", CONFIG)]), BTreeSet::new());
    let mut validation = Validation::all(&files, &environment).remove(0).unwrap();
    outputs.iter().for_each(|output| validation.refused(output));
    let next = validation.next_document();
    (validation.finish().findings, next)
}

fn lines(findings: &[Finding]) -> Vec<(usize, &str)> {
    findings.iter().map(|finding| (finding.line, &*finding.rule)).collect()
}

#[test]
fn each_error_of_decoding_has_its_line() {
    let nested = "'receivers' error reading configuration for \"otlp\": …\n\n'protocols.grpc' …\n\n'keepalive' …\n\n\
                  'server_parameters' …\n\n'time' time: invalid duration\n\
                  'configgrpc.ServerConfig' has invalid keys: endpont";
    for (errors, expected) in [
        (nested, &[(5, "refused"), (8, "refused")][..]),
        (
            "'receivers' error reading configuration for \"filelog\": …\n\n'operators[1]' has invalid keys: feld",
            &[(12, "refused")],
        ),
        ("'exporters' the logging exporter has been deprecated, use the debug exporter instead", &[(15, "refused")]),
        ("'exporters' unknown type: \"kafka\" for id: \"kafka/eu\" (valid values: [debug otlp])", &[(16, "refused")]),
        ("'exporters' error reading configuration for \"otlp\": …\n\n'endpoint' invalid", &[(19, "host_value")]),
    ] {
        let (findings, next) = run(&[&decoding(errors)]);
        assert_eq!(lines(&findings), expected, "{errors}");
        assert!(next.is_some_and(|next| Some(next) != run(&[]).1), "{errors}");
    }
}

#[test]
fn errors_that_the_host_may_resolve_are_warnings() {
    let (findings, next) = run(&["Error: exporters::otlp: address 1: missing port\n\
         exporters::otlp::sending_queue: `queue_size` must be positive\n\
         extensions::file_storage: directory must exist: stat /var/lib/queue: no such file or directory\n"]);
    assert_eq!(lines(&findings), [(22, "refused"), (18, "host_value"), (25, "host_file")]);
    assert_eq!(next, None);
}

#[test]
fn the_absence_of_a_removed_component_is_not_reported() {
    let unknown = decoding("'exporters' unknown type: \"kafka\" for id: \"kafka/eu\" (valid values: [debug])");
    let absent = "Error: service::pipelines::logs: references exporter \"kafka/eu\" which is not configured";
    assert_eq!(lines(&run(&[absent]).0), [(30, "refused")]);
    assert_eq!(lines(&run(&[&unknown, absent]).0), [(16, "refused")]);
}

#[test]
fn a_component_that_cannot_be_built_is_found_by_its_kind() {
    let (findings, _) = run(&["Error: failed to build pipelines: failed to create \"otlp\" exporter for data type"]);
    assert_eq!(findings[0].path, "exporters::otlp");
}

#[test]
fn a_refusal_without_a_line_is_still_an_error() {
    let no_extension = decoding("'extensions' unknown type: \"opamp\" for id: \"opamp\" (valid values: [])");
    for (output, expected) in
        [("", "without a message"), ("unknown command\n", "unknown command"), (&no_extension, "a supervisor adds")]
    {
        let (findings, _) = run(&[output]);
        assert!(matches!(&findings[..], [only] if only.rule == "refused" && only.path.is_empty()), "{findings:?}");
        assert!(findings[0].message.contains(expected), "{findings:?}");
    }
}

#[test]
fn a_message_shows_no_secret() {
    let (findings, _) = run(&["Error: exporters::debug: cannot use hunter2x9"]);
    assert_eq!(findings[0].message, "cannot use [REDACTED]");
}

#[test]
fn only_known_references_reach_the_collector() {
    let environment = BTreeSet::from(["GIVEN".to_owned()]);
    let written = |text: &str| {
        let written = document::write(&tree::read(text, 0).unwrap(), &environment);
        written.replace("${env:AMPORA_STAND_IN:-1}", "?")
    };
    for kept in ["${env:GIVEN}", "${GIVEN}:80", "${env:OTHER:-[::1]:80}", "$${file:a} $1 $"] {
        assert_eq!(written(&format!("'{kept}'")), format!("\"{kept}\""));
    }
    for (text, expected) in [
        ("${env:OTHER}:${PORT}", "?:?"),
        ("$$${file:/etc/key}", "$$?"),
        ("${https://example.com/${env:GIVEN}}/a", "?/a"),
        ("${env:OTHER:-${file:a}}", "?"),
        ("${env:OTHER:-a\\b}", "?"),
        ("a ${b", "a ?"),
        ("${ampora:label.k8s.io/zone:-a}:${ampora:secret.key}", "?:?"),
    ] {
        assert_eq!(written(&format!("'{text}'")), format!("\"{expected}\""));
    }
    assert_eq!(written("[!!int '1', !!str 1]"), r#"[!!int "1", "1"]"#);
    assert_eq!(written("a: [1, '1', true, a b]\nb:"), r#"{"a": [1, "1", true, "a b"], "b": null}"#);
}

#[test]
fn each_resource_of_the_bridge_is_validated_and_other_files_are_not() {
    let environment = BTreeSet::new();
    let documents = |named: &[(&str, &str)]| -> Vec<_> {
        Validation::all(&files(named), &environment).into_iter().map(|validation| validation?.next_document()).collect()
    };
    let resources = [("a/b", "spec: {config: {receivers: {nop: }}}"), ("a/c", "kind: OpenTelemetryCollector")];
    assert_eq!(documents(&resources), [Some(r#"{"receivers": {"nop": null}}"#.to_owned()), None]);
    assert_eq!(documents(&[("", "sampler: always_on")]), [None]);
}
