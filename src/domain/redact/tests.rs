//! Tests that secrets are always redacted and other text is unchanged.

mod certainty;
mod formats;
mod template;

use proptest::prelude::*;
use serde_json::json;

use crate::*;

fn redacted(text: &str) -> String {
    body(text.as_bytes())
}

#[track_caller]
fn assert_redacts_to(input: &str, expected: &str) {
    assert_eq!(redacted(input), expected);
}

#[test]
fn values_of_sensitive_keys_are_redacted_and_layout_is_preserved() {
    assert_redacts_to(
        "exporters:\n  otlp:   # to the backend\n    endpoint: a:4317\n    api_key:  \"s3cret\"   # old\n    password: hunter2\n",
        "exporters:\n  otlp:   # to the backend\n    endpoint: a:4317\n    api_key:  \"[REDACTED]\"   # old\n    password: \"[REDACTED]\"\n",
    );
}

#[test]
fn all_header_values_are_redacted() {
    assert_redacts_to(
        "headers:\n  x-scope-orgid: tenant1\n  b: ${env:B}\nnext: 1\n",
        "headers:\n  x-scope-orgid: \"[REDACTED]\"\n  b: ${env:B}\nnext: 1\n",
    );
    assert_redacts_to("headers:\n- key: x-team\n  value: abc\n", "headers:\n- key: x-team\n  value: \"[REDACTED]\"\n");
}

#[test]
fn references_booleans_and_file_paths_are_preserved() {
    let text = "token: ${env:TOKEN}\npassword: ${file:/run/p}\nsecret: $SECRET\nuse_token: true\ntoken_file: /run/t\nauthorization: Bearer ${env:T}\npasswd:\ncredentials: {}\n";
    assert_redacts_to(text, text);
}

#[test]
fn nested_values_of_sensitive_keys_are_redacted() {
    assert_redacts_to("secret: |\n  one\n  two\n\nafter: x\n", "secret: |\n  [REDACTED]\n\nafter: x\n");
    assert_redacts_to(
        "{credentials: {user: me, pass: w}, tokens: [a1, 'b2'], x: 1}",
        "{credentials: {user: \"[REDACTED]\", pass: \"[REDACTED]\"}, tokens: [\"[REDACTED]\", \"[REDACTED]\"], x: 1}",
    );
    assert_redacts_to("{\"password\": \"p\\\"q\", \"n\": 1}", "{\"password\": \"[REDACTED]\", \"n\": 1}");
}

#[test]
fn anchor_of_a_sensitive_alias_is_redacted() {
    assert_redacts_to(
        "x: &p hunter2\npassword: *p\ny: &h {a: b1}\nheaders: *h\n",
        "x: &p \"[REDACTED]\"\npassword: *p\ny: &h {a: \"[REDACTED]\"}\nheaders: *h\n",
    );
}

#[test]
fn value_next_to_a_sensitive_name_is_redacted_in_either_order() {
    assert_redacts_to(
        "env:\n- value: abc\n  name: API_TOKEN\n- name: LEVEL\n  value: debug\n",
        "env:\n- value: \"[REDACTED]\"\n  name: API_TOKEN\n- name: LEVEL\n  value: debug\n",
    );
}

#[test]
fn http_credentials_and_url_passwords_are_redacted_anywhere() {
    assert_redacts_to(
        "a: postgres://u:p@ss/w@h:5432/db?x=1\nb: http://${env:U}:${env:P}@h/\nc: http://h:80/@x\n# curl -H 'Authorization: Bearer abc.def'\nd: Basic dXNlcjpwdw==\n",
        "a: postgres://u:[REDACTED]@h:5432/db?x=1\nb: http://${env:U}:${env:P}@h/\nc: http://h:80/@x\n# curl -H 'Authorization: [REDACTED]\nd: Basic [REDACTED]\n",
    );
}

#[test]
fn private_keys_are_hidden_and_certificates_stay() {
    let text = "cert: |\n  -----BEGIN CERTIFICATE-----\n  AAAA\n  -----END CERTIFICATE-----\npem: |\n  -----BEGIN EC PRIVATE KEY-----\n  BBBB\n  -----END EC PRIVATE KEY-----\nz: 1\n";
    let redacted = redacted(text);
    assert!(redacted.contains("AAAA") && !redacted.contains("BBBB"), "{redacted}");
    assert!(redacted.ends_with("z: 1\n"), "{redacted}");
}

#[test]
fn commented_out_secrets_are_hidden() {
    assert_redacts_to(
        "a: 1\n# password: old\nb: 2 # token=xyz\n",
        "a: 1\n# password: [REDACTED]\nb: 2 # token=[REDACTED]\n",
    );
}

#[test]
fn unparsable_documents_are_redacted_by_line() {
    assert_redacts_to(
        "a: [\npassword: hunter2 x\nheaders:\n  k: v1\n  l: v2\nsecret: |\n  deep: er\nb: c\n",
        "a: [\npassword: \"[REDACTED]\"\nheaders:\n  k: \"[REDACTED]\"\n  l: \"[REDACTED]\"\nsecret: \"[REDACTED]\"\n  [REDACTED]\nb: c\n",
    );
    assert_redacts_to("[db]\npassword = \"x y\"\nhost = \"h\"\n", "[db]\npassword = \"[REDACTED]\"\nhost = \"h\"\n");
}

#[test]
fn settings_of_auth_components_are_checked_individually() {
    assert_redacts_to(
        "extensions:\n  bearertokenauth/x:\n    scheme: Bearer\n    token: abc1\n",
        "extensions:\n  bearertokenauth/x:\n    scheme: Bearer\n    token: \"[REDACTED]\"\n",
    );
}

#[test]
fn json_under_a_sensitive_component_name_is_only_searched_for_patterns() {
    let mut value = json!({"bearertokenauth": {"status": "ok", "e": "GET http://u:pw@h failed: password=abc"}});
    json(&mut value);
    assert_eq!(
        value,
        json!({"bearertokenauth": {"status": "ok", "e": "GET http://u:[REDACTED]@h failed: password=[REDACTED]"}})
    );
}

#[test]
fn a_component_named_attributes_keeps_its_children_and_hides_its_own_attributes() {
    let tree = |token: Value| {
        let component =
            json!({"healthy": true, "attributes": {"token": token}, "components": {"token": {"healthy": true}}});
        json!({"healthy": true, "components": {"attributes": component}})
    };
    let mut value = tree(json!({"a": "S3CRETx9"}));
    json(&mut value);
    assert_eq!(value, tree(json!(REPLACEMENT)));
    // In a list of available components, `components` is an ordinary name at the root.
    let mut value = json!({"components": {"metadata": {"password": 1234}}});
    json(&mut value);
    assert_eq!(value["components"]["metadata"]["password"], REPLACEMENT);
}

#[test]
fn bytes_that_are_not_text_do_not_panic() {
    let redacted = body(b"\xff\xfepassword: abc\n");
    assert!(!redacted.contains("abc"), "{redacted}");
}

/// Documents with the secret `S3CRETx9`, each with a text that must remain readable.
const EXAMPLES: &[(&str, &str)] = &[
    ("api: {key: S3CRETx9, url: a}", "url: a"),
    ("api:\n  key: S3CRETx9", "api:"),
    ("license_key: S3CRETx9", ""),
    ("signing_keys: [S3CRETx9, 'S3CRETx9']", ""),
    ("mysql:\n  dsn: user:S3CRETx9@tcp(db:3306)/x", "mysql"),
    ("datasource: user:S3CRETx9@tcp(db:3306)/x", "@tcp(db:3306)/x"),
    ("datasource: {a: user:S3CRETx9@tcp(db:3306)/x}", ""),
    ("snmp: {community: S3CRETx9, version: v2c}", "version: v2c"),
    ("smtp:\n  pass: S3CRETx9\n  host: h", "host: h"),
    ("auth: S3CRETx9", ""),
    ("url: https://hooks.slack.com/services/T0/B0/S3CRETx9", "https://hooks.slack.com/"),
    ("webhook_url: https://chat.example/S3CRETx9", ""),
    ("webhook_configs:\n- url: https://x.example/hook/S3CRETx9", "x.example"),
    ("args: [\"--password\", \"S3CRETx9\", \"--level\", \"debug\"]", "debug"),
    ("args:\n- --api-key\n- S3CRETx9\n- --out\n- x", "--out"),
    ("command: run --token S3CRETx9 --out x", "--out x"),
    ("command: run --token=S3CRETx9 --out x", "--out x"),
    ("sentry: https://S3CRETx9@o1.ingest.example/1", "@o1.ingest.example/1"),
    ("env:\n- LICENSE_KEY=S3CRETx9", "LICENSE_KEY="),
    ("password: !!int S3CRETx9", ""),
    ("a: 'token=S3CRETx9''s'", ""),
    ("a: \"token=S3CRETx9\\n\"", ""),
    ("x: ghp_S3CRETx9aaaaaaaaaaaaaaaaaaaa", ""),
    ("a: 1\n# headers:\n#   x-any: S3CRETx9\nb: 2", "b: 2"),
    (
        "processors:\n  attributes:\n    actions:\n    - key: env\n      action: insert\n      value: prod\nkey: S3CRETx9",
        "- key: env",
    ),
    ("query: https://api.example/x?key=S3CRETx9&page=2", "page=2"),
];

#[test]
fn secrets_are_found_by_name_or_format_and_yaml_stays_valid() {
    for (input, preserved) in EXAMPLES {
        let redacted = redacted(input);
        assert!(!redacted.contains("S3CRETx9"), "{input}\n----\n{redacted}");
        assert!(redacted.contains(preserved), "{input}\n----\n{redacted}");
        assert_eq!(shape(&redacted), shape(input), "{input}\n----\n{redacted}");
        assert_eq!(self::redacted(&redacted), redacted, "redaction is idempotent");
    }
}

/// Parses a document with all scalars set to null, leaving the structure that must be preserved.
fn shape(text: &str) -> Value {
    fn clear_scalars(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(clear_scalars),
            Value::Object(fields) => fields.values_mut().for_each(clear_scalars),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                *value = Value::Null;
            }
        }
    }
    let text = text.replace("!!int ", "");
    let mut value = serde_saphyr::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    clear_scalars(&mut value);
    value
}

#[test]
fn messages_labels_and_selectors_are_redacted() {
    let redact_text = |input: &str| text(input).into_owned();
    assert_eq!(redact_text("has invalid keys: endpointt"), "has invalid keys: endpointt");
    assert_eq!(redact_text("dial a:S3CRET@tcp(h): refused"), "dial a:[REDACTED]@tcp(h): refused");
    assert_eq!(redact_text("image: x/y:1.2@sha256:ab"), "image: x/y:1.2@sha256:ab");
    let label = |name: &str, value: &str| labelled(name, value).to_string();
    assert_eq!(label("db.password", "x"), REPLACEMENT);
    assert_eq!(label("host.name", "web-1"), "web-1");
    assert!(is_sensitive_selector("env=prod, api_key in (a,b)") && !is_sensitive_selector("env=prod"));
}

#[test]
fn redacted_text_is_recognized() {
    let redacted = redacted("a: 1\nexporters:\n  x: {password: p}\n");
    assert_eq!(placeholder_line(&redacted), Some(3));
    assert_eq!(placeholder_line("url: http://u:[REDACTED]@h/"), Some(1));
    let intentional = "- action: update\n  key: password\n  value: \"[REDACTED]\"\n";
    assert_eq!(placeholder_line(intentional), None, "processors may use the placeholder as a value");
}

/// One entry of a generated document.
#[derive(Clone, Debug)]
enum GeneratedEntry {
    Plain(String, String),
    Section(String, Vec<GeneratedEntry>),
    /// A sensitive key, an index into `FORMS`, and a comment that may follow on the same line.
    Secret(&'static str, usize, &'static str),
}

const SECRET_KEYS: [&str; 8] =
    ["password", "api_key", "x-api-key", "client_secret", "Authorization", "token", "accessKey", "private_key"];

/// Templates that embed a secret: `K` is a sensitive key, `S` the secret, `~` the indentation.
const FORMS: [&str; 14] = [
    "K: S",
    "K: \"S\"",
    "K: 'S'",
    "K: |\n~  S\n~  S",
    "K: >-\n~  S",
    "K: [S, S]",
    "K: {inner: S}",
    "K:\n~  deep:\n~  - S",
    "headers: {x-any: S}",
    "headers:\n~- key: any\n~  value: S",
    "uri: https://user:S@host/path",
    "text: Bearer S",
    "# K: S\n~plain: 1",
    "env:\n~- name: API_TOKEN\n~  value: S",
];

fn entries() -> impl Strategy<Value = Vec<GeneratedEntry>> {
    let word = "[a-f][a-n]{0,6}";
    let leaf = prop_oneof![
        // A value with a colon uses letters that spell no sensitive key, because `otp:a` does hold a secret.
        (word, "([a-z0-9/]{1,8}|[x-z0-9:/]{1,8})[a-z]").prop_map(|(key, value)| GeneratedEntry::Plain(key, value)),
        (prop::sample::select(&SECRET_KEYS[..]), 0..FORMS.len(), prop::sample::select(&["", "  # note"][..]))
            .prop_map(|(key, form, tail)| GeneratedEntry::Secret(key, form, tail)),
    ];
    let node = leaf.prop_recursive(3, 24, 4, move |inner| {
        (word, prop::collection::vec(inner, 1..4)).prop_map(|(key, entries)| GeneratedEntry::Section(key, entries))
    });
    prop::collection::vec(node, 1..6)
}

/// Appends entries to `text` as YAML. Generated keys end with their index, so that they are unique within a map.
fn write_entries(entries: &[GeneratedEntry], indent: usize, secret: Option<&str>, text: &mut String) {
    let pad = " ".repeat(indent);
    for (index, entry) in entries.iter().enumerate() {
        match entry {
            GeneratedEntry::Plain(key, value) => {
                text.push_str(&format!("{pad}{key}{index}:   {value}x # note\n"));
            }
            GeneratedEntry::Section(key, inner) => {
                text.push_str(&format!("{pad}{key}{index}:\n"));
                write_entries(inner, indent + 2, secret, text);
            }
            GeneratedEntry::Secret(key, form, tail) => {
                let Some(secret) = secret else {
                    text.push_str(&format!("{pad}k{index}: 1\n"));
                    continue;
                };
                let tail = if FORMS[*form].contains('\n') { "" } else { tail };
                let embedded = FORMS[*form].replace('~', &pad).replace("K:", &format!("{key}:")).replace('S', secret);
                text.push_str(&format!("{pad}{embedded}{tail}\n"));
            }
        }
    }
}

proptest! {
    #[test]
    fn embedded_secrets_are_always_redacted(
        entries in entries(),
        secret in "[A-Za-z0-9]{2}[A-Z0-9][A-Za-z0-9]{9,20}",
        is_malformed in any::<bool>(),
    ) {
        let mut text = String::new();
        write_entries(&entries, 0, Some(&secret), &mut text);
        if is_malformed {
            text.push_str("z: [\n}");
        }
        let redacted = redacted(&text);
        prop_assert!(!redacted.contains(&secret), "{}\n----\n{}", text, redacted);
    }

    #[test]
    fn text_without_secrets_is_byte_identical(entries in entries()) {
        let mut text = String::new();
        write_entries(&entries, 0, None, &mut text);
        prop_assert_eq!(redacted(&text), text);
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), text in "[a-z:=\"'#\\[{}$ \n\t-]{0,200}") {
        let _ = body(&bytes);
        let _ = body(text.as_bytes());
        let keyed = format!("password: {text}");
        let redacted = body(keyed.as_bytes());
        prop_assert!(redacted.contains("password"), "{}", redacted);
    }
}

#[test]
fn a_host_name_that_begins_like_a_token_is_no_likely_secret() {
    let name = "sk-prod-collector-eu-west-1a-0001";
    assert_eq!(text_with_threshold(name, Certainty::Likely), name);
    assert_eq!(
        text_with_threshold("postgres://otel:hunter2@db/otel", Certainty::Likely),
        "postgres://otel:[REDACTED]@db/otel"
    );
}
