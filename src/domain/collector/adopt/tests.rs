//! Tests of adoption with handwritten reports in the format of collector 0.164. `tests/system/interop/adoption.rs` uses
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
    write_buffer_size: 524288
extensions:
  opamp: {ppid: 7, capabilities: {reports_effective_config: true}}
processors:
  other: {a: "1_000", b: 010, c: "${x}\n", d: "", "1": [[], [a, b]]}
receivers:
  otlp: {protocols: {grpc: null, http: {endpoint: "localhost:4318", transport: tcp, keepalive: {idle_timeout: 1m0s}}}}
service:
  extensions: [opamp]
  pipelines: {logs: {receivers: [otlp], processors: [], exporters: [otlp_grpc/eu]}}
  telemetry:
    logs: {encoding: json, level: info}
    resource:
      attributes: [{name: os.type, value: linux}, {name: service.instance.id, value: x}, {name: team, value: core},
        {name: host.token, value: hunter22}]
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
    adopt_with(files, "0.164.0", Certainty::Likely)
}

fn adopt_with(files: &[(&str, &str)], version: &str, threshold: Certainty) -> Adoption {
    let files: Vec<_> = files.iter().map(|(name, text)| SourceFile { name, body: text.as_bytes() }).collect();
    let labels = [
        ("host.name", "web-1"),
        ("host.token", "[REDACTED]"),
        ("os.type", "linux"),
        ("service.version", version),
        ("zone", "eu-1"),
    ];
    adopt(&files, &labels.map(|(name, value)| (name.into(), value.into())).into(), None, threshold)
}

/// Returns [`REPORT`] with more components in a section.
fn report_with(section: &str, components: &str) -> String {
    REPORT.replace(&format!("\n{section}:"), &format!("\n{section}:{components}"))
}

#[test]
fn defaults_secrets_and_identity_are_removed_from_a_report() {
    let adoption = adopt_files(&[("", REPORT)]);
    assert_eq!(adoption.files[0].1, ADOPTED);
    assert_eq!(adoption.secrets["OTLP_GRPC_EU_ENDPOINT"], "exporters::otlp_grpc/eu::endpoint");
    let expected = ["may not be exact", "processor other", "exporters::otlp_grpc/eu::endpoint holds an address"];
    assert_eq!(adoption.warnings.len(), expected.len(), "{:?}", adoption.warnings);
    assert!(adoption.warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part)), "{adoption:?}");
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
    assert!(adoption.warnings.is_empty(), "{:?}", adoption.warnings);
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

#[test]
fn masks_patterns_and_names_are_not_taken_for_secrets() {
    let processors = r#"
  transform/mask_passwords:
    log_statements:
      - context: ""
        error_mode: ""
        statements:
          - replace_pattern(body, "password=[^ ]+", "password=[REDACTED]")
          - set(attributes["token"], "[REDACTED]")
  redaction/secrets: {allowed_keys: [user], masking_string: '[REDACTED]', hash_function: "", hmac_key: '[REDACTED]'}
  attributes: {actions: [{key: password, action: update, value: '[REDACTED]'}]}
  groupbyattrs: {keys: [tenant]}"#;
    for threshold in [Certainty::Possible, Certainty::Likely] {
        let adoption = adopt_with(&[("", &report_with("processors", processors))], "0.164.0", threshold);
        let text = &adoption.files[0].1;
        assert_eq!(adoption.secrets.len(), 2, "only those of the exporter: {text}");
        assert_eq!(text.matches("[REDACTED]").count(), 4, "{text}");
        assert!(text.contains("password=[^ ]+") && !text.contains("context") && !text.contains("error_mode"), "{text}");
        assert!(adoption.gaps.is_empty(), "{:?}", adoption.gaps);
    }
}

#[test]
fn secrets_that_the_collector_hides_become_variables() {
    let receivers = "\n  prometheus: {basic_auth: {password: <secret>}, tls: {ca_pem: '[REDACTED]'}}";
    let secrets = adopt_files(&[("", &report_with("receivers", receivers))]).secrets;
    assert!(secrets.contains_key("PROMETHEUS_BASIC_AUTH_PASSWORD") && secrets.contains_key("PROMETHEUS_TLS_CA_PEM"));
}

#[test]
fn a_doubtful_value_is_kept_only_for_a_caller_who_may_read_it() {
    let report = report_with("exporters", "\n  clickhouse: {dsn: 'tcp://localhost:9000'}");
    let exact = adopt_with(&[("", &report)], "0.164.0", Certainty::Likely);
    assert!(exact.files[0].1.contains("localhost:9000") && exact.shows_hidden_values);
    let redacted = adopt_with(&[("", &report)], "0.164.0", Certainty::Possible);
    assert!(!format!("{redacted:?}").contains("localhost:9000") && !redacted.shows_hidden_values);
    assert!(redacted.warnings.iter().any(|warning| warning.contains("CLICKHOUSE_DSN")));
    assert!(!adopt_files(&[("", "password: hunter22")]).shows_hidden_values);
}

#[test]
fn omitted_zeros_are_restored_for_the_known_release_and_warned_about_for_others() {
    let report = REPORT.replace("    write_buffer_size: 524288\n", "");
    for (version, is_known) in [("0.164.1", true), ("0.149.0", false)] {
        let adoption = adopt_with(&[("", &report)], version, Certainty::Likely);
        assert_eq!(adoption.files[0].1.contains("write_buffer_size: 0"), is_known);
        assert_eq!(adoption.warnings.iter().any(|warning| warning.contains("zero")), !is_known);
    }
}

#[test]
fn values_of_the_host_are_named_in_warnings() {
    let receivers = r"
  other:
    everywhere: [0.0.0.0:1, localhost, web-12, app.log]
    folder: 'C:\logs'
    include: [/var/log/a, /var/log/b]
    listen_address: 10.0.0.7:514
    name: on-web-1
    place: eu-1";
    let own_logs = "level: info, processors: [{batch: {exporter: {otlp: {protocol: http/protobuf}}}}]";
    let report = report_with("receivers", receivers).replace("level: info", own_logs);
    let settings = |files: &[_]| -> Vec<String> {
        let warnings = adopt_files(files).warnings;
        let paths = warnings.iter().filter_map(|warning| warning.strip_prefix("the setting ")?.split(' ').next());
        paths.filter_map(|path| Some(path.rsplit_once("::")?.1.to_owned())).collect()
    };
    let decoded = ["processors", "endpoint", "folder", "include", "listen_address", "name", "place"];
    assert_eq!(settings(&[("", &report)]), decoded);
    assert_eq!(settings(&[("", "a: 1"), (RAW_FILE_NAME, &report)]), ["processors", "listen_address", "name"]);
}

#[test]
fn the_offered_destination_is_removed() {
    let reader = "{periodic: {exporter: {otlp: {endpoint: 'http://a:4320/v1/metrics'}}}}";
    let body = format!(
        "service: {{pipelines: {{logs: {{exporters: [debug]}}}}, telemetry: {{metrics: {{readers: [{reader}]}}}}}}"
    );
    let files = [SourceFile { name: "", body: body.as_bytes() }];
    let has_it =
        |url| adopt(&files, &RedactedLabels::new(), Some(url), Certainty::Likely).files[0].1.contains("metrics");
    assert!(!has_it("http://a:4320") && has_it("http://b:4320"));
}
