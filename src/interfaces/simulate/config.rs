//! Reads offered configuration files as a collector does.

use std::time::Duration;

use ampora_proto::wire;
use serde_json::{Map, Value};

/// Merges the offered files into `config`. It fails if a file is not a YAML mapping.
pub(super) fn merge_files(
    mut config: Value,
    offered: Option<&wire::AgentConfigMap>,
) -> Result<Value, yaml_serde::Error> {
    let mut files: Vec<_> = offered.iter().flat_map(|offered| &offered.config_map).collect();
    files.sort_by_key(|(name, _)| name.is_empty());
    for (_, file) in files {
        let settings: Option<Map<String, Value>> = yaml_serde::from_slice(&file.body)?;
        merge(&mut config, settings.into());
    }
    Ok(config)
}

/// Merges mappings key by key. Any other value replaces the old one, except that `null` keeps it.
fn merge(old: &mut Value, new: Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in new {
                merge(old.entry(key).or_insert(Value::Null), value);
            }
        }
        (_, Value::Null) => {}
        (old, new) => *old = new,
    }
}

/// Returns the name of each pipeline with the names of its components, as they appear in a health report.
pub(super) fn pipeline_names(config: &Value) -> Vec<(String, Vec<String>)> {
    let pipelines = config["service"]["pipelines"].as_object().into_iter().flatten().map(|(name, pipeline)| {
        let components = ["receiver", "processor", "exporter"].map(|kind| component_names(pipeline, kind));
        (format!("pipeline:{name}"), components.concat())
    });
    pipelines.collect()
}

/// Returns names such as `receiver:otlp` for the components of one kind that `parent` lists.
pub(super) fn component_names(parent: &Value, kind: &str) -> Vec<String> {
    let ids = parent[format!("{kind}s")].as_array().into_iter().flatten().filter_map(Value::as_str);
    ids.map(|id| format!("{kind}:{id}")).collect()
}

/// Returns the interval of the reader that the server has added to the files, if it has one.
pub(super) fn export_interval(offer: &wire::AgentRemoteConfig) -> Option<Duration> {
    let mut files = offer.config.iter().flat_map(|files| files.config_map.values());
    files.find_map(|file| {
        let (_, default) = std::str::from_utf8(&file.body).ok()?.split_once("${env:OTEL_METRIC_EXPORT_INTERVAL:-")?;
        let ms: u64 = default.split_once('}')?.0.parse().ok()?;
        (ms > 0).then(|| Duration::from_millis(ms))
    })
}

/// Returns whether a file contains a marker anywhere, also in a comment.
pub(super) fn contains(body: &[u8], marker: &str) -> bool {
    body.windows(marker.len()).any(|window| window == marker.as_bytes())
}
