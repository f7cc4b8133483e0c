//! Runs the files of `ampora configs new` in real collectors, and judges them by what arrives.

mod logs;
mod nightly;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use ampora_test_kit::{Process, eventually};
use serde_json::Value;

use crate::AMPORA;

/// Returns the file for these options.
fn new_file(dir: &Path, options: &str) -> String {
    let line = format!("configs new first --dry-run {options}");
    AMPORA.run(dir, &line.split_whitespace().collect::<Vec<_>>()).ok()
}

/// A log record as a backend has received it.
#[derive(Debug)]
struct Log {
    service: String,
    severity: String,
    body: String,
    /// The attributes of the record and of its resource that are texts.
    attributes: BTreeMap<String, String>,
}

/// Returns the whole requests in the file of a `file` exporter.
fn requests_in(path: &Path) -> Vec<Value> {
    fs::read_to_string(path).unwrap_or_default().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn items<'a>(parent: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    parent[list].as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn attributes_of(owner: &Value) -> BTreeMap<String, String> {
    items(owner, "attributes").map(|pair| (text(&pair["key"]), text(&pair["value"]["stringValue"]))).collect()
}

fn logs_in(path: &Path) -> Vec<Log> {
    let mut logs = Vec::new();
    for parent in requests_in(path).iter().flat_map(|request| items(request, "resourceLogs")) {
        for record in items(parent, "scopeLogs").flat_map(|scope| items(scope, "logRecords")) {
            let mut attributes = attributes_of(&parent["resource"]);
            let service = attributes.remove("service.name").unwrap_or_default();
            attributes.extend(attributes_of(record));
            logs.push(Log {
                service,
                severity: text(&record["severityText"]),
                body: text(&record["body"]["stringValue"]),
                attributes,
            });
        }
    }
    logs
}

/// Runs sources and processors with a `file` exporter as their destination, until it has `count` logs. `dir` takes the
/// place of `/var/log`, and comes first in the `PATH`.
fn collected(collector: &Path, dir: &Path, options: &str, count: usize) -> Vec<Log> {
    let file = new_file(dir, &format!("{options} --destination otlp --set endpoint=unused.example:1"));
    let file = file
        .replace("/var/log", dir.to_str().unwrap())
        .replace("- otlp_grpc", "- file")
        .replace("[otlp_grpc]", "[file]");
    fs::write(dir.join("agent.yaml"), file).unwrap();
    let path = format!("PATH={}:/usr/bin:/bin", dir.display());
    let words = [
        "OTELCOL_STATE=state",
        &path,
        collector.to_str().unwrap(),
        "--config=agent.yaml",
        "--set=exporters.file.path=received.json",
        "--set=service.telemetry.metrics.level=none",
    ];
    let agent = Process::with_children(dir, "agent", &words);
    eventually("the logs have arrived", || {
        agent.assert_running();
        Some(logs_in(&dir.join("received.json"))).filter(|logs| logs.len() >= count)
    })
}
