//! Compares the check of collector files with `otelcol validate`, on a folder of files.
//!
//! The pinned collector has few components, and would reject most files for that reason alone. It therefore judges the
//! structure of a file after every component was replaced by a *stand-in*: a component that it includes.

#![expect(clippy::unwrap_in_result, reason = "an error is a verdict, not a failure of the test")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_api_types::checks::{Finding, Severity};
use ampora_collector::files::check_files;
use ampora_proto::config::{File, Files};
use serde_json::{Value, json};

use super::clients::build;

/// The errors that stand-ins hide, because they concern settings or connectors.
const HIDDEN_ERRORS: [&str; 6] = [
    "invalid_address",
    "missing_setting",
    "missing_extension",
    "one_sided_connector",
    "connector_cycle",
    "ambiguous_id",
];
/// The warnings that report a file which `otelcol validate` rejects.
const REJECTED_WARNINGS: [&str; 2] = ["no_pipelines", "foreign_file"];

/// The result of comparing both tools on a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    BothAccept,
    BothReject,
    /// The stand-ins cannot decide, so a person has to read the file.
    Undecided,
    FalseError,
    MissedMistake,
}

/// Checks a file as `ampora configs check` does.
pub(super) fn findings(body: &[u8]) -> Vec<Finding> {
    let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: body.to_vec().into() };
    check_files(&Files::new(vec![file]).unwrap()).report.findings
}

/// Runs `otelcol validate`, which starts no component. Returns its error output if it rejects the file.
pub(super) fn validate(collector: &Path, body: &[u8]) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, body).unwrap();
    let mut command = Command::new(collector);
    let output = command.env_clear().args(["validate", "--config"]).arg(file.path()).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(()) } else { Err(message) }
}

/// Returns the configuration in a file with every component replaced by a stand-in, and without other settings.
///
/// A connector becomes a receiver and an exporter. Returns `None` if references still remain.
fn with_stand_ins(body: &[u8]) -> Option<String> {
    let mut root: yaml_serde::Value = yaml_serde::from_slice(body).ok()?;
    root.apply_merge().ok()?;
    let mut root = serde_json::to_value(root).ok()?;
    let sections = root.as_object_mut()?;
    sections.remove("config_sources");
    let connectors = sections.remove("connectors").unwrap_or_default();
    let opamp = json!({"server": {"ws": {"endpoint": "ws://127.0.0.1:1"}}});
    for (section, stand_in) in
        [("receivers", "nop"), ("processors", "batch"), ("exporters", "nop"), ("extensions", "opamp")]
    {
        // The old ID becomes the name, so that invalid characters remain.
        let rename = |id: &str| format!("{stand_in}/{}", id.split('/').map(str::trim).collect::<Vec<_>>().join("/"));
        if root[section].is_object() || root[section].is_null() {
            let added = if stand_in == "opamp" {
                json!({"opamp": {}})
            } else if stand_in == "nop" {
                connectors.clone()
            } else {
                Value::Null
            };
            let defined = [&root[section], &added].into_iter().filter_map(Value::as_object).flatten();
            let replace = |settings: &Value| match settings {
                Value::Null | Value::Object(_) => json!((stand_in == "opamp").then_some(&opamp)),
                Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => settings.clone(),
            };
            root[section] = defined.map(|(id, settings)| (rename(id), replace(settings))).collect();
        }
        let rename_list = |parent: &mut Value| {
            for id in parent.get_mut(section).and_then(Value::as_array_mut).into_iter().flatten() {
                *id = id.as_str().map_or_else(|| id.clone(), |id| rename(id).into());
            }
        };
        root.get_mut("service").into_iter().for_each(rename_list);
        values_at(&mut root, "/service/pipelines").for_each(rename_list);
    }
    values_at(&mut root, "/service/telemetry").for_each(|settings| *settings = json!({}));
    // The stand-ins do not support profiles.
    let text = root.to_string().replace("\"profiles", "\"logs/profiles");
    (!text.contains("${")).then_some(text)
}

fn values_at<'a>(root: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> {
    root.pointer_mut(pointer).and_then(Value::as_object_mut).into_iter().flat_map(|map| map.values_mut())
}

fn compare(collector: &Path, body: &[u8], findings: &[Finding]) -> Verdict {
    let errors: Vec<_> = findings.iter().filter(|it| it.severity == Severity::Error).map(|it| &*it.rule).collect();
    // A collector finds these errors before it looks at any component.
    for (rule, cause) in [("invalid_yaml", "retrieve"), ("invalid_reference", "cannot resolve")] {
        if errors.contains(&rule) {
            let is_confirmed = validate(collector, body).is_err_and(|message| message.contains(cause));
            return if is_confirmed { Verdict::BothReject } else { Verdict::FalseError };
        }
    }
    let is_reported = !errors.is_empty() || findings.iter().any(|it| REJECTED_WARNINGS.contains(&&*it.rule));
    match with_stand_ins(body).map(|text| validate(collector, text.as_bytes())) {
        Some(Err(_)) if is_reported => Verdict::BothReject,
        Some(Err(_)) => Verdict::MissedMistake,
        Some(Ok(())) if errors.is_empty() => Verdict::BothAccept,
        Some(Ok(())) if errors.iter().any(|rule| !HIDDEN_ERRORS.contains(rule)) => Verdict::FalseError,
        Some(Ok(())) | None => Verdict::Undecided,
    }
}

fn yaml_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if entry.file_type().unwrap().is_dir() {
            files.extend(yaml_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml") {
            files.push(path);
        }
    }
    files
}

/// Returns the test data of the module `otelcol`, in the version that the collector is built with.
fn module_test_data() -> PathBuf {
    let output = Command::new("go")
        .args(["mod", "download", "-json", "go.opentelemetry.io/collector/otelcol"])
        .envs([("GOWORK", "off"), ("GOTOOLCHAIN", "local"), ("GOFLAGS", "")])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/collector"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let module: Value = serde_json::from_slice(&output.stdout).unwrap();
    Path::new(module["Dir"].as_str().unwrap()).join("testdata")
}

/// Compares both tools on the collector's own test data, or on the folder in `AMPORA_COLLECTOR_FILES`. Prints every
/// finding, so that a person can judge the warnings.
#[test]
fn errors_are_confirmed_by_the_collector() {
    let collector = build("collector").join("otelcol");
    let folder = std::env::var_os("AMPORA_COLLECTOR_FILES").map_or_else(module_test_data, PathBuf::from);
    let mut by_verdict = BTreeMap::<_, Vec<_>>::new();
    let mut by_rule = BTreeMap::<_, Vec<_>>::new();
    for file in yaml_files(&folder) {
        let body = fs::read(&file).unwrap();
        let findings = findings(&body);
        for Finding { severity, rule, line, message, .. } in &findings {
            let lines = by_rule.entry(format!("{severity} {rule}")).or_default();
            lines.push(format!("{}:{line}: {message}", file.display()));
        }
        by_verdict.entry(compare(&collector, &body, &findings)).or_default().push(file);
    }
    for (rule, lines) in by_rule {
        eprintln!("{rule}: {}\n  {}", lines.len(), lines.join("\n  "));
    }
    for (verdict, files) in &by_verdict {
        eprintln!("{verdict:?}: {} files", files.len());
    }
    eprintln!("read these files: {:#?}", by_verdict.remove(&Verdict::Undecided).unwrap_or_default());
    assert!(!by_verdict.is_empty(), "no file in {} was compared", folder.display());
    let disagreements = by_verdict.split_off(&Verdict::FalseError);
    assert!(disagreements.is_empty(), "{disagreements:#?}");
}

#[test]
fn the_comparison_detects_wrong_findings_although_the_collector_lacks_the_components() {
    let collector = build("collector").join("otelcol");
    let valid = "{receivers: {kafka: }, exporters: {file: {path: a}}, service: {pipelines: {logs: {receivers: [kafka], exporters: [file]}}}}";
    let invalid = valid.replace("[file]", "[fiel]");
    assert_eq!(compare(&collector, valid.as_bytes(), &findings(invalid.as_bytes())), Verdict::FalseError);
    assert_eq!(compare(&collector, invalid.as_bytes(), &findings(valid.as_bytes())), Verdict::MissedMistake);
}

#[test]
fn unusual_yaml_syntax_and_encodings_are_accepted() {
    let collector = build("collector").join("otelcol");
    let pipeline = "{receivers: [nop], exporters: [nop]}";
    let config = |receivers: &str, pipelines: &str| {
        format!("{receivers}\nexporters: {{nop: }}\nservice: {{pipelines: {{{pipelines}}}}}\n")
    };
    let (receivers, logs) = ("receivers: {nop: }", &*format!("logs: {pipeline}"));
    let with_bom = format!("\u{feff}{}", config(receivers, logs));
    let utf16 = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        with_bom,
        config("receivers::nop:", logs),
        config("receivers: {'otlp::protocols::http': }", &logs.replacen("nop", "otlp", 1)),
        config(receivers, "'logs::receivers': [nop], 'logs::exporters': [nop]"),
        config(receivers, &format!("<<: {{{logs}}}")),
        config("&r receivers: {nop: }", &logs.replace("receivers", "*r ")),
    ];
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        let rules: Vec<_> = findings(&bytes).into_iter().map(|finding| finding.rule).collect();
        assert_eq!((validate(&collector, &bytes), rules), (Ok(()), vec![]), "{}", String::from_utf8_lossy(&bytes));
    }
}
