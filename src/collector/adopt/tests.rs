//! Tests of adoption with handwritten reports in the format of collector 0.164. `tests/interop/adoption.rs` uses
//! reports from real collectors.

use super::*;

const REPORT: &str = r#"
connectors: {}
exporters:
  otlp_grpc/eu:
    compression: gzip
    endpoint: https://ada:hunter22@eu.example
    headers: [{name: api-key, value: '[REDACTED]'}]
    sending_queue: null
    timeout: 0s
extensions:
  opamp: {ppid: 7, capabilities: {reports_effective_config: true}}
processors:
  other: {a: "1_000", b: 010, c: "${x}\n", d: "", "1": [[], [a, b]]}
receivers:
  otlp: {protocols: {grpc: null, http: {endpoint: "localhost:4318", transport: tcp}}}
service:
  extensions: [opamp]
  pipelines: {logs: {receivers: [otlp], processors: [], exporters: [otlp_grpc/eu]}}
  telemetry:
    logs: {encoding: json, level: info}
    resource:
      attributes: [{name: os.type, value: linux}, {name: service.instance.id, value: x}, {name: team, value: core}]
"#;

const ADOPTED: &str = r#"receivers:
  otlp:
    protocols:
      http:
        endpoint: "localhost:4318"
processors:
  other:
    "1":
      - []
      - - a
        - b
    a: "1_000"
    b: 010
    c: "$${x}\n"
    d: ""
exporters:
  otlp_grpc/eu:
    endpoint: https://ada:${env:OTLP_GRPC_EU_ENDPOINT}@eu.example
    headers:
      - name: api-key
        value: "${env:OTLP_GRPC_EU_HEADERS_API_KEY}"
    sending_queue:
      enabled: false
    timeout: 0s
service:
  pipelines:
    logs:
      exporters:
        - otlp_grpc/eu
      receivers:
        - otlp
  telemetry:
    resource:
      team: core
"#;

fn adopt_files(files: &[(&str, &str)]) -> Adoption {
    let files: Vec<_> = files.iter().map(|(name, text)| SourceFile { name, body: text.as_bytes() }).collect();
    adopt(&files, &[("os.type".into(), "linux".into())].into())
}

#[test]
fn defaults_secrets_and_identity_are_removed_from_a_report() {
    let adoption = adopt_files(&[("", REPORT)]);
    assert_eq!(adoption.files[0].1, ADOPTED);
    assert_eq!(adoption.secrets["OTLP_GRPC_EU_ENDPOINT"], "exporters::otlp_grpc/eu::endpoint");
    assert!(matches!(&adoption.warnings[..], [only] if only.contains("processor other")));
    assert!(adoption.gaps.is_empty());
}

#[test]
fn the_raw_file_is_preferred_and_taken_literally() {
    let adoption = adopt_files(&[("", "a: 1"), (RAW_FILE_NAME, REPORT)]);
    let [(0, text)] = &adoption.files[..] else { panic!("{adoption:?}") };
    for expected in ["grpc: null", "compression: gzip", "\"${x}"] {
        assert!(text.contains(expected), "{text}");
    }
    assert!(!text.contains("opamp") && !text.contains("hunter22"));
}

#[test]
fn lost_settings_are_reported_as_gaps() {
    let lossy = "\nreceivers:\n  host_metrics: {timeout: 0s}\n  filelog: {operators: [{builder: {}}]}";
    let gaps = adopt_files(&[("", &REPORT.replace("\nreceivers:", lossy))]).gaps;
    assert!(gaps[0].contains("operators") && gaps[1].contains("scrapers"));
    let many_secrets = adopt_files(&[("", &"- password: hunter22\n".repeat(LIST_LEN_MAX + 1))]);
    assert_eq!((many_secrets.secrets.len(), many_secrets.gaps.len()), (LIST_LEN_MAX, 1));
}

#[test]
fn other_files_are_copied_without_their_secrets() {
    let adoption = adopt_files(&[("sdk.json", r#"{"token": "hunter22", "password": "hunter23"}"#)]);
    assert_eq!(adoption.files[0].1, r#"{"token": "${env:SECRET}", "password": "${env:SECRET_2}"}"#);
}
