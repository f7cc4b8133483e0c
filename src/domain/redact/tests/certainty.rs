//! Tests which values are likely secrets, which are only hidden, and which stay readable.

use super::*;

/// Returns the certainty of the most certain secret in a document.
fn certainty_of(document: &str) -> Option<Certainty> {
    [Certainty::Likely, Certainty::Possible].into_iter().find(|threshold| !secrets(document, *threshold).is_empty())
}

#[track_caller]
fn assert_certainty(expected: Option<Certainty>, documents: &[&str]) {
    let wrong: Vec<_> = documents.iter().filter(|document| certainty_of(document) != expected).collect();
    assert!(wrong.is_empty(), "not {expected:?}: {wrong:#?}");
}

#[test]
fn credentials_and_random_values_are_likely_secrets() {
    assert_certainty(
        Some(Certainty::Likely),
        &[
            "password: hunter22",
            "password: ${env:P:-hunter22}",
            "tokens: [hunter22]",
            "credentials: hunter22_credentials",
            "datasource: host=db password={{hunter22",
            "api: {key: hunter22}",
            "htpasswd: {inline: 'ada:hunter22'}",
            "authorization: {credentials: hunter22}",
            "headers: {Authorization: Bearer hunter22}",
            "headers: [{value: hunter22, name: x-api-key}]",
            "headers: {x-team: 4f9a1c7e0b3d5a2f8c6e1d9b}",
            "required_header: {key: X-Hook, value: hunter22}",
            "check: {header: X-Api-Key, value: hunter22}",
            "dsn: 'tcp://ada:hunter22@db:9000'",
            "datasource: host=db password=hunter22",
            "args: [--password, hunter22]",
            "x: &a hunter22\npassword: *a",
            "processors: {redaction/secrets: {hmac_key: hunter22}}",
            "processors: {geo: {api: {key: hunter22}}}",
            "receivers: {password: hunter22}",
            "receivers::mysql/tokens::password: hunter22",
            "a: 1 # token=4f9a1c7e0b3d5a2f8c6e1d9b",
            "[db]\npassword = \"hunter22\"",
        ],
    );
}

#[test]
fn the_action_of_a_template_is_no_likely_secret() {
    assert!(certainty_of("datasource: 'host=db password={{ .password }} port=1'") < Some(Certainty::Likely));
}

#[test]
fn doubtful_values_are_only_hidden() {
    assert_certainty(
        Some(Certainty::Possible),
        &[
            "headers: {x-scope-orgid: payments-eu-west-1-production}",
            "tenant_header: {key: X-Tenant, value: blue}",
            "dsn: tcp://clickhouse:9000/logs",
            "max_tokens: 100",
            "secret_name: collector-tls",
            "credentials: {user: ada}",
            "private_key: /etc/tls/key.pem",
            "token: <installation_token>",
            "token: '{{ .Values.token }}'",
            "api_key: YOUR_API_KEY",
            "credentials: default_credentials",
            "credentials: managed_identity",
            "datasource: 'host=db password={{.password}}'",
            "datasource: 'host=db password={{.password}} port=1'",
            "api_key: 00000-00000",
            "authorization: Basic <credentials>",
            "htpasswd: {inline: 'ada:${env:HASH}'}",
            "description: Basic metrics",
            "a: 1 # password: old",
            "processors: {filter: {logs: ['IsMatch(body, \"password=wrong\")']}}",
            "processors: {attributes: {actions: [{key: password, action: update, value: hidden}]}}",
            "a: [\nrequired_header:\n  key: X-Hook\n  value: hunter22",
        ],
    );
}

#[test]
fn names_patterns_masks_and_references_stay_readable() {
    assert_certainty(
        None,
        &[
            "processors: {transform/mask_passwords: {error_mode: ignore}}",
            "processors::filter/drop_token_refresh::error_mode: ignore",
            "x: &a {error_mode: ignore}\nprocessors: {filter/tokens: *a}",
            "service: {pipelines: {logs/secrets: {receivers: [otlp]}}}",
            "connectors: {count: {logs: {auth.token.count: {description: Tokens, attributes: [{key: user}]}}}}",
            "processors: {groupbyattrs: {keys: [tenant]}, redaction: {allowed_keys: [a], ignored_keys: [b]}}",
            "a: 1 # https://git.example/a/b/blob/4f9a1c7e0b3d5a2f8c6e1d9b4f9a1c7e0b3d5a2f/README.md",
            "token: ${secretsmanager:collector/token}",
            "a: [\nheaders:\n  Authorization: \"Bearer ${env:TOKEN}\"",
            "cors: {allowed_headers: [X-Api-Key]}",
            "headers: [{key: X-Token, action: insert, from_context: token}]",
            "authorization: {type: Bearer, credentials_file: /run/token}",
            "headers: {Authorization: 'Api-Token ${env:TOKEN}'}",
            r#"s: replace_pattern(body, "password=[^ ]+", "password=***")"#,
            r#"s: replace_pattern(body, "token=(\\w+)", "token=$$1")"#,
            r#"s: replace_pattern(body, "\"secret\":\"[^\"]*\"", "secret=<redacted>")"#,
            r#"s: replace_pattern(body, "Bearer \\S+", "Bearer [TOKEN_REDACTED]")"#,
            r#"s: replace_pattern(body, "postgres://[^:]+:[^@]+@", "")"#,
            r"regex: 'user=(?P<user>\w+) token=(?P<token>.*)'",
        ],
    );
    let error = "processors::transform/mask_passwords: unable to parse the statement";
    assert_eq!(text(error), error);
}

#[test]
fn passwords_that_resemble_patterns_are_hidden() {
    for password in ["(abc", "[abc]", ".*abc", "$1$salt$hash", "$2y$10$abc", r"\dabc"] {
        assert!(text(&format!("password={password}")).contains(REPLACEMENT), "{password}");
    }
}

#[test]
fn a_mask_in_a_processor_is_no_lost_secret() {
    let masks = "processors:\n  redaction/secrets: {masking_string: \"[REDACTED]\"}\n  \
                 transform: {s: ['replace_pattern(body, \"[a-z]+@\", \"[REDACTED]@\")']}";
    assert_eq!(placeholder_line(masks), None);
}
