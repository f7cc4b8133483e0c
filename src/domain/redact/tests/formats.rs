//! Tests that secrets are redacted in less common syntaxes, and that redaction takes linear time.

use super::*;

/// Each document contains the secret `S3CRETx9` in a different syntax.
const DOCUMENTS_WITH_SECRET: &[&str] = &[
    "api: {key: S3CRETx9}",
    "api: {key: S3CRETx9, type: ingest}",
    "datasource: user:S3CRETx9@tcp(host)/db",
    "datasource: user/S3CRETx9@host:1521/db",
    r#"datasource: "host=h password=S3CRETx9 user=u""#,
    r#"datasource: "Server=h;Pwd={a;S3CRETx9};""#,
    r#"datasource: "Server=h;Password=a S3CRETx9;User=u""#,
    "datasource: oracle://u:a#S3CRETx9@h/x",
    "datasource: postgres://u:123/S3CRETx9@h/x",
    "datasource: postgres://u:12,S3CRETx9@h/x",
    "datasource: redis://:S3CRETx9@h",
    "community_string: S3CRETx9",
    "dbpass: S3CRETx9",
    "bindpw: S3CRETx9",
    "storepass: S3CRETx9",
    "primary_key: S3CRETx9",
    "key_data: S3CRETx9",
    "key_base64: S3CRETx9",
    "key1: S3CRETx9",
    "tls: {key: {inline: S3CRETx9}}",
    "auth_header: Splunk S3CRETx9",
    "auth_string: S3CRETx9",
    "auth: {value: S3CRETx9}",
    r#"x: "Authorization: Splunk S3CRETx9""#,
    "header: {X-Honeycomb-Team: S3CRETx9}",
    "x: OTEL_EXPORTER_OTLP_HEADERS=x-honeycomb-team=S3CRETx9",
    "env: [{name: OTEL_EXPORTER_OTLP_HEADERS, value: x-team=S3CRETx9}]",
    "endpoint: https://hooks.slack.com/services/T/B/S3CRETx9",
    "endpoint: https://x.collection.sumologic.com/receiver/v1/http/ZaVnC4dhaV39Tn37S3CRETx9aQ7xK2mPz0LwYb5Rt8",
    "endpoint: https://f.azurewebsites.net/api/x?code=S3CRETx9",
    "endpoint: https://h/x?sv=1&sig=S3CRETx9",
    "endpoint: https://h/x?api-key=S3CRETx9&a=b",
    r#"args: ["--password", "S3CRETx9"]"#,
    r#"args: ["--password=S3CRETx9"]"#,
    r#"args: [curl, -u, "user:S3CRETx9"]"#,
    r#"cmd: tool --password "a S3CRETx9""#,
    r#"s: ['set(attributes["api_key"], "S3CRETx9")']"#,
    "x: &a S3CRETx9\npassword: *a",
    "x: &a S3CRETx9\nenv: [{name: API_TOKEN, value: *a}]",
    "x: &a S3CRETx9\nargs: [--password, *a]",
    "x: ${env:API_TOKEN:-S3CRETx9}",
    "password: ${env:P:-S3CRETx9}",
    "password: |\n  S3CRETx9\n  more",
    "password: !!str S3CRETx9",
    "exporters::datadog::api::key: S3CRETx9",
    r#"x: '{"password": "S3CRETx9"}'"#,
    r#"x: "a: 1\npass: S3CRETx9""#,
    r#"x: "api:\n  key: S3CRETx9""#,
    r#"x: '{"key": "S3CRETx9"}'"#,
    "a: 1\n# api: {key: S3CRETx9}",
    r#"sasl: {jaas: 'Module required username="u" password="S3CRETx9";'}"#,
    "attributes: [{key: api.token, value: S3CRETx9, action: insert}]",
    "operators: [{type: add, field: attributes.token, value: S3CRETx9}]",
    "x: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tS3CRETx9",
    "x: ampj_aaaaaaaaaaaaaaaaaaaaaS3CRETx9",
    r#"{"a":"hi!","password":"S3CRETx9"}"#,
];

#[test]
fn secrets_in_other_syntaxes_are_redacted_and_copied_placeholders_are_detected() {
    for document in DOCUMENTS_WITH_SECRET {
        let redacted = body(document.as_bytes());
        assert!(!redacted.contains("S3CRETx9"), "{redacted}");
        assert_eq!(shape(&redacted), shape(document), "{redacted}");
        let copied = copied_placeholder_line(&redacted, document.as_bytes());
        // Placeholders in comment lines are ignored.
        assert_eq!(copied.is_none(), document.contains("\n#"), "{redacted}");
    }
}

#[test]
fn similar_settings_stay_readable() {
    for document in [
        "routing_key: traceID",
        "proxy_bypass: localhost",
        "auth: {authenticator: oidc}",
        "gomod: go.opentelemetry.io/collector/otelcol@v0.1.0/collector.go:12",
        "image: otel/collector@sha256:1234ab",
        "endpoint: https://example.com:4318/v1/traces",
        "datasource: Server=h;Password=${env:P};User=u",
        r#"statement: set(attributes["env"], "prod")"#,
        r#"statement: set(attributes["password"], "[REDACTED]")"#,
    ] {
        assert_eq!(body(document.as_bytes()), document);
        assert_eq!(placeholder_line(document), None);
        assert_eq!(copied_placeholder_line(document, document.as_bytes()), None);
    }
}

#[test]
fn json_keys_arguments_and_nested_attributes_are_redacted() {
    let mut tree = json!({
        "attributes": {"args": ["--password", "S3CRETx9"], "credentials": {"a": "S3CRETx9"}},
        "components": {"check http://u:S3CRETx9@h": {}, "secretstore": {"status": "ok"}},
    });
    json(&mut tree);
    assert!(!tree.to_string().contains("S3CRETx9"), "{tree}");
    assert_eq!(tree["components"]["secretstore"]["status"], "ok");
}

#[test]
fn a_value_with_many_aliases_is_redacted_only_once() {
    let document = format!("a: &a [{}]\ntokens: [{}]", "x, ".repeat(100), "*a, ".repeat(100));
    assert_eq!(find_edits(&document).len(), 100);
}

/// A quadratic search, which rescans the line for each match, would take many minutes on these inputs.
#[test]
fn long_lines_are_redacted_in_linear_time() {
    for (part, redacted_part) in [("pw=a&", "pw=[REDACTED]&"), ("://a:b/", "://a:b/")] {
        let line = part.repeat(50_000) + " token=S3CRETx9";
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || sender.send(body(line.as_bytes())));
        let redacted = receiver.recv_timeout(std::time::Duration::from_secs(60)).unwrap();
        let expected = redacted_part.repeat(50_000) + " token=[REDACTED]";
        // `assert_eq!` would print both lines in full.
        assert!(redacted == expected, "{part}: {redacted:.100}");
    }
}
