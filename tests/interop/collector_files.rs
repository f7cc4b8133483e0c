//! Checks that `ampora check collector` reports no error for a file that `otelcol validate` accepts.
//!
//! The pinned collector has few components, and would reject most files for that reason alone. An error therefore
//! counts as confirmed only if the collector still rejects the file after every component was replaced by a
//! *stand-in*: a component that the pinned collector includes.

#![expect(clippy::unwrap_in_result, reason = "an error is a verdict, not a failure of the test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::clients::build;
use crate::AMPORA;

/// Runs `ampora check collector` on a file. Returns the name of the violated rule for each error.
fn error_rules(file: &Path) -> Vec<Value> {
    let mut check = Command::new(AMPORA.path());
    let output = check.args(["check", "collector", "-o", "json"]).arg(file).output().unwrap();
    let report: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}: {output:?}", file.display()));
    let findings = report["findings"].as_array().unwrap().iter();
    findings.filter(|finding| finding["severity"] == "error").map(|finding| finding["rule"].clone()).collect()
}

/// Runs `otelcol validate`, which starts no component. Returns its error output if it rejects the file.
fn validate(collector: &Path, file: &Path) -> Result<(), String> {
    let mut command = Command::new(collector);
    let output = command.env_clear().args(["validate", "--config"]).arg(file).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(()) } else { Err(message) }
}

/// Returns the configuration in a file with every component replaced by a stand-in.
///
/// A connector becomes a receiver and an exporter. Returns `None` if the file cannot be parsed or has no pipelines.
fn with_stand_ins(file: &Path) -> Option<Value> {
    let mut original: yaml_serde::Value = yaml_serde::from_slice(&fs::read(file).unwrap()).ok()?;
    original.apply_merge().ok()?;
    let original = serde_json::to_value(original).ok()?;
    let opamp = json!({"server": {"ws": {"endpoint": "ws://127.0.0.1:1"}}});
    let mut result = json!({});
    for (section, stand_in) in
        [("receivers", "nop"), ("processors", "batch"), ("exporters", "nop"), ("extensions", "opamp")]
    {
        let rename = |id: &str| format!("{stand_in}/{}", hex::encode(id.replace(' ', "")));
        let renamed_ids = |parent: &Value| -> Value {
            let ids = parent[section].as_array().into_iter().flatten();
            ids.filter_map(Value::as_str).map(rename).collect()
        };
        let connectors = original["connectors"].as_object().filter(|_| stand_in == "nop");
        for (id, _) in original[section].as_object().into_iter().chain(connectors).flatten() {
            result[section][rename(id)] = json!((stand_in == "opamp").then_some(&opamp));
        }
        if section == "extensions" {
            result["service"][section] = renamed_ids(&original["service"]);
            continue;
        }
        for (name, pipeline) in original["service"]["pipelines"].as_object()? {
            result["service"]["pipelines"][name][section] = renamed_ids(pipeline);
        }
    }
    Some(result)
}

/// Returns whether the collector confirms the errors that `ampora check collector` reported under `rules`.
///
/// Returns `Err` with the reason if the comparison is inconclusive.
fn confirm_errors(collector: &Path, file: &Path, rules: &[Value]) -> Result<bool, &'static str> {
    let Err(message) = validate(collector, file) else {
        return Ok(false);
    };
    if rules.contains(&json!("invalid_yaml")) {
        return Ok(message.contains("retrieve"));
    }
    if rules.iter().all(|rule| rule == "one_sided_connector") {
        return Err("the collector has no connectors");
    }
    let substituted = tempfile::NamedTempFile::new().unwrap();
    fs::write(&substituted, with_stand_ins(file).ok_or("its components cannot be replaced")?.to_string()).unwrap();
    let Err(message) = validate(collector, substituted.path()) else {
        return Ok(false);
    };
    let causes = ["is not configured", "must have at least one", "configuration specified", "empty configuration"];
    causes.iter().any(|cause| message.contains(cause)).then_some(true).ok_or("the collector has another objection")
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

/// Compares both tools on the collector's own test data, or on the folder in `AMPORA_COLLECTOR_FILES`.
#[test]
fn errors_are_confirmed_by_the_collector() {
    let collector = build("collector").join("otelcol");
    let folder = std::env::var_os("AMPORA_COLLECTOR_FILES").map_or_else(module_test_data, PathBuf::from);
    let files = yaml_files(&folder);
    let (mut passed, mut confirmed, mut false_alarms) = (0, 0, Vec::new());
    for file in &files {
        let rules = error_rules(file);
        if rules.is_empty() {
            passed += 1;
            continue;
        }
        match confirm_errors(&collector, file, &rules) {
            Ok(true) => confirmed += 1,
            Ok(false) => false_alarms.push(file),
            Err(reason) => eprintln!("review {} by hand: {reason}", file.display()),
        }
    }
    eprintln!("{} files: {passed} pass, {confirmed} have errors that the collector confirms", files.len());
    assert!(false_alarms.is_empty(), "false alarms: {false_alarms:#?}");
    assert!(passed + confirmed > 0, "no file in {} was compared", folder.display());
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
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("collector.yaml");
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        fs::write(&file, &bytes).unwrap();
        let verdicts = (validate(&collector, &file), error_rules(&file));
        assert_eq!(verdicts, (Ok(()), vec![]), "{}", String::from_utf8_lossy(&bytes));
    }
    // A false alarm is detected even if the collector lacks the file's components.
    fs::write(&file, config(receivers, logs).replace("nop", "kafka")).unwrap();
    assert_eq!(confirm_errors(&collector, &file, &[json!("undefined_component")]), Ok(false));
}
