//! Tests of filling references. `tests/system/interop/parts.rs` repeats the central property with a real collector.

use proptest::prelude::*;

use super::*;
use crate::tree::YamlNode;

/// Ways to write the setting `a` with the reference `@`, each with the text before and after the value.
const STYLES: [(&str, &str, &str); 15] = [
    ("a: @", "", ""),
    ("a: &anchor x@y # é ${ampora:comment}", "x", "y"),
    ("a: x\n  @\n\n  y", "x ", "\ny"),
    ("a: '@'", "", ""),
    ("a: 'it''s \\\n  @\n  y'", "it's \\ ", " y"),
    ("a: \"\\t@\\\"\"", "\t", "\""),
    ("a: \"\\x24$@{\"", "$", "{"),
    ("a: |\n  @\n   y \n", "", "\n y \n"),
    ("a: !!str |2+ # > ${ampora:comment}\n   x\n  @\n\n", " x\n", "\n\n\n"),
    ("a: >-\r\n\r\n  x\r\n  @\r\n  y\r\n# comment\r", "\nx ", " y"),
    ("e:\na:\n  # |\n  >\n  @\n  y", "", " y\n"),
    ("a: [@, z]", "", ""),
    ("a: [{b: x@}]", "x", ""),
    ("a:\n- |-\n  @\n- z", "", ""),
    ("a:\n  b: |\n    é\n  c: >-\n    @", "", ""),
];

fn file(text: &str, content_type: &str) -> Files {
    let file = File { name: "f".to_owned(), content_type: content_type.to_owned(), body: text.to_owned().into() };
    Files::new(vec![file]).unwrap()
}

fn text_of(files: &Files) -> String {
    files.iter().map(|file| String::from_utf8_lossy(&file.body)).collect()
}

/// Fills a file in both steps. `values` are the variables, the labels and the secrets alike.
fn fill_as(content_type: &str, text: &str, values: &[(&str, &str)]) -> Result<Files, ValueError> {
    let variables: Variables = values.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    Template::new(&file(text, content_type), FileRules::LATEST)?
        .with_variables(&variables)?
        .fill(|_, name| variables.get(name))
}

fn fill(text: &str, values: &[(&str, &str)]) -> String {
    fill_as("text/yaml", text, values).map_or_else(|error| error.to_string(), |files| text_of(&files))
}

/// Returns the scalar of a style: the first item of a list, or the last value of a map.
fn scalar(node: &YamlNode) -> &YamlNode {
    node.items().first().or(node.entries().last().map(|(_, value)| value)).map_or(node, scalar)
}

fn assert_arrives(reference: &str, value: &str) {
    for (style, before, after) in STYLES {
        let template = format!("{}\nz: 1\n", style.replace('@', reference));
        let files = fill_as("text/yaml", &template, &[("v", value)]).unwrap_or_else(|it| panic!("{template}: {it}"));
        let text = text_of(&files);
        let root = crate::files::tree(files.iter().next().unwrap(), 0).unwrap_or_else(|_| panic!("{text}"));
        let found = scalar(root.get("a").unwrap());
        assert_eq!(found.text().unwrap().replace("$$", "$"), format!("{before}{value}{after}"), "{text}");
        let is_typed = found.is_plain && crate::yaml::scalar::is_typed(found.text().unwrap());
        assert!(!is_typed || (is_number_or_boolean(value) && !reference.contains("secret")), "{text}");
        assert_eq!(root.get("z").unwrap().location.line, template.lines().count(), "{text}");
    }
}

#[test]
fn awkward_values_arrive_as_given() {
    for value in
        [r"C:\temp\new\app.log", r"D:\", "a #b", "&a", "a: b", "", " a ", "null", "007", "1", "pa$$", "'\"", "-"]
    {
        for reference in ["${ampora:v}", "${ampora:label.v}", "${ampora:secret.v}"] {
            assert_arrives(reference, value);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn any_label_or_secret_arrives_as_given(value in r#"([ -~]|[ \n\r\t\x00\u{85}\u{2028}\u{feff}é😀${}"'\\]){0,8}"#) {
        let value = value.trim_start_matches(['\t', '\n']);
        assert_arrives("${ampora:label.v}", value);
        assert_arrives("${ampora:secret.v}", value);
    }

    #[test]
    fn any_variable_arrives_as_given(value in r#"([ -~]|[ é😀$"'\\]){0,8}"#) {
        assert_arrives("${ampora:v}", &value.replace("${", "$ {"));
    }
}

#[test]
fn references_are_filled_by_their_rules() {
    let values = [
        ("host", "${ampora:site}.example"),
        ("site", "oslo"),
        ("d", "$"),
        ("n", "8080"),
        ("old", "1.10"),
        ("env", "${env:A}$"),
        ("late", "${ampora:d}${ampora:secret.site}"),
    ];
    for (text, expected) in [
        ("a: ${ampora:host}:${ampora:n}$ # ${ampora:x}", "a: oslo.example:8080$ # ${ampora:x}"),
        ("a: $${ampora:site} $$${ampora:site}", "a: $${ampora:site} $$oslo"),
        ("a: ${env:KEY_${ampora:site}}", "a: ${env:KEY_oslo}"),
        ("a: ${ampora:d}{x}${ampora:env}", "a: $${x}${env:A}$$"),
        ("a: ${ampora:late}", "a: \"$$oslo\""),
        ("a/${ampora:site}${ampora:d}: 1", "a/oslo$: 1"),
        ("a: [${ampora:n}, ${ampora:label.n}, '${ampora:n}', ${ampora:secret.n}]", "a: [8080, 8080, '8080', \"8080\"]"),
        ("a: [${ampora:old}, ${ampora:label.old}]", "a: [\"1.10\", \"1.10\"]"),
        ("a: ${ampora:x:-${ampora:y:-${env:B}}}${ampora:site:-z}", "a: ${env:B}oslo"),
        ("a: [${ampora:label.k8s.io/x:-1}, ${ampora:secret.x:-}]", "a: [1, \"\"]"),
        ("a: |\n  x ${ampora:site}\n", "a: |\n  x oslo\n"),
    ] {
        assert_eq!(fill(text, &values), expected);
    }
}

#[test]
fn errors_name_the_file_and_the_line() {
    let values =
        [("self", "${ampora:self}"), ("lost", "${ampora:x}"), ("l", "${ampora:label.a}"), ("p", "a::b{"), ("t", "\t")];
    for (text, expected) in [
        ("b: ${ampora:z}\nc: ${ampora:y}${ampora:z}", "undefined variables: y, z"),
        ("b: ${ampora:self}", "a variable refers to itself: self -> self"),
        ("b: ${ampora:lost}", "the variable lost refers to x, which is not defined"),
        ("b: ${ampora:label.zone}", "the label zone is missing"),
        ("${ampora:label.a}: 1", "a label cannot stand in a key"),
        ("${ampora:l}: 1", "a label cannot stand in a key"),
        ("b: {c: &k '${ampora:secret.a}', *k : 1}", "a secret cannot stand in a key"),
        ("${ampora:p}: 1", "a variable in a key cannot"),
        ("b: ${env:${ampora:label.a}}", "a label cannot stand inside another reference"),
        ("b: ${file:/a/${env:A}/${ampora:l}}", "a label cannot stand inside another reference"),
        ("b: !!binary ${ampora:label.a}", "a label cannot stand in a value with a tag"),
        ("b: ${env:A} ${ampora:label.p}", "the label p contains a brace"),
        ("b: ${ampora:secret.t}", "the secret t starts with a tab"),
        ("b: ${ampora:label.a:-${env:A}}", "write ${ampora:NAME}"),
        ("b: [${ampora:x:-1,2}]", "write ${ampora:NAME}"),
        ("b: ${ampora:x}: 1", "the file is not valid YAML"),
    ] {
        let error = fill(&format!("a: 1\n{text}"), &values);
        assert!(error.starts_with(&format!("line 2 of f: {expected}")), "{text}: {error}");
    }
}

#[test]
fn other_text_takes_variables_unchanged_and_nothing_else() {
    let values = [("v", "a\"$")];
    assert_eq!(text_of(&fill_as("text/plain", "x = ${ampora:v}", &values).unwrap()), "x = a\"$");
    let json = fill_as("application/json", r#"{"a":"${ampora:label.v}"}"#, &values).unwrap();
    assert_eq!(text_of(&json), r#"{"a":"a\"$$"}"#);
    let resource =
        "apiVersion: opentelemetry.io/v1alpha1\nkind: OpenTelemetryCollector\nspec: {config: 'a: ${ampora:label.v}'}";
    for (content_type, text) in [("text/plain", "x = ${ampora:label.v}"), ("text/yaml", resource)] {
        let problem = fill_as(content_type, text, &values).unwrap_err().problem;
        assert_eq!(problem, Problem::Misplaced(ValueKind::Label, "in text that is not YAML"));
    }
}

#[test]
fn the_first_step_leaves_labels_and_secrets_as_references() {
    let files = file("a: |\n  x\n  é ${ampora:v} ${ampora:label.k:-d}\n# ${ampora:c}\n", "text/yaml");
    let listed = |references: &[Reference]| -> Vec<_> {
        let line = |it: &Reference| {
            format!("{} {} {} {}:{}", it.kind, it.name, it.has_default, it.place.line, it.columns.start)
        };
        references.iter().map(line).collect()
    };
    assert_eq!(listed(&references(&files)), ["variable v false 3:5", "label k true 3:17"]);
    let values = [("v", "${ampora:w}"), ("w", "${ampora:secret.s}"), ("unused", "")];
    let template = Template::new(&files, FileRules::LATEST).unwrap();
    assert_eq!(template.fill(|_, _| Some("")).unwrap_err().problem, Problem::MissingVariables(vec!["v".to_owned()]));
    let template = template.with_variables(&values.map(|(name, value)| (name.into(), value.into())).into()).unwrap();
    assert_eq!(listed(template.references()), ["secret s false 3:5", "label k true 3:24"]);
    assert_eq!(template.used_variables().keys().map(|name| &**name).collect::<Vec<_>>(), ["v", "w"]);
}

#[test]
fn the_columns_of_a_reference_count_characters() {
    let found = references(&file("é: ${ampora:v:-éé} x\n", "text/yaml"));
    assert_eq!(found[0].columns, 4..19);
}

#[test]
fn the_size_of_the_result_is_limited() {
    let value = "x".repeat(8192);
    for reference in ["${ampora:v}", "${ampora:label.v}"] {
        let text = format!("a: {}", reference.repeat(128));
        assert_eq!(fill_as("text/yaml", &text, &[("v", &value)]).unwrap_err().problem, Problem::TooLarge);
    }
}

#[test]
fn a_value_gets_the_type_of_its_setting_unless_the_first_rules_apply() {
    // Each case has a file, the value, and its text by the second and by the first rules, for a variable or a label.
    for (text, value, second, first) in [
        ("exporters: {otlphttp/a: {headers: {X-Tenant: @}}}", "4711", "\"4711\"", "4711"),
        ("exporters::vendor::headers:\n- name: a\n  value: @", "true", "\"true\"", "true"),
        ("exporters: {vendor: {password: @}}", "1.5", "\"1.5\"", "1.5"),
        ("receivers: {file_log: {include: [@]}}", "1", "\"1\"", "1"),
        ("service::telemetry::resource::rack: @", "7", "\"7\"", "7"),
        ("x: &a @\nexporters: {kafka: {client_id: *a}}", "7", "\"7\"", "7"),
        ("kind: OpenTelemetryCollector\nspec: {config: {exporters: {file: {path: @}}}}", "7", "\"7\"", "7"),
        ("processors: {batch: {send_batch_size: \"@\"}}", "100", "100", "\"100\""),
        ("exporters::otlp::tls::insecure: \"@\"", "true", "true", "\"true\""),
        ("processors::probabilistic_sampler::sampling_percentage: \"@\"", "0.50", "0.50", "\"0.50\""),
        ("processors: {batch: {send_batch_size: \"@\"}}", "1, a: 2", "\"1, a: 2\"", "\"1, a: 2\""),
        ("exporters: {vendor: {size: @}}", "7", "7", "7"),
        ("exporters: {kafka: {client_id: &a @, sending_queue: {queue_size: *a}}}", "7", "7", "7"),
    ] {
        let values = Variables::from([("v".into(), value.into()), ("w".into(), "${ampora:label.v}".into())]);
        for reference in ["${ampora:v}", "${ampora:label.v}", "${ampora:w}"] {
            for (rules, expected) in [(FileRules::Second, second), (FileRules::First, first)] {
                // Between braces, a variable that names a label needs quotes, which only the setting can take away.
                if reference == "${ampora:w}" && expected == first {
                    continue;
                }
                let template = Template::new(&file(&text.replace('@', reference), "text/yaml"), rules).unwrap();
                let filled = template.with_variables(&values).unwrap().fill(|_, _| Some(value)).unwrap();
                assert_eq!(text_of(&filled), text.replace("\"@\"", "@").replace('@', expected), "{reference}");
            }
        }
    }
    let secret = "processors::probabilistic_sampler::hash_seed: ${ampora:secret.v}";
    assert!(fill(secret, &[("v", "12345678")]).ends_with(": 12345678"));
    assert!(fill(secret, &[("v", "1234.5678")]).ends_with(": \"1234.5678\""));
}

#[test]
fn the_needs_of_the_second_rules_never_change() {
    use sha2::Digest;
    let digest = sha2::Sha256::digest(include_str!("needs.txt"));
    assert_eq!(digest[..4], [153, 98, 220, 35], "other needs would change the files of agents, so they need new rules");
}
