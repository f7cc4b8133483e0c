//! Views of an agent's large reports: effective configuration, health tree and components.

use serde_json::{Map, Value};

use crate::client::configs::files_text;
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, age, cell, escape, escape_lines, items, text_at};

/// The view of an effective configuration.
pub(super) const EFFECTIVE_CONFIG: Renderers<serde_json::Value> = Renderers {
    text: |response, _| format!("hash {}\n{}", cell(response, "/hash"), files_text(response)),
    names: |response| items(response, "files").iter().map(|file| cell(file, "/name")).collect(),
};

/// The view of a health tree.
pub(super) const HEALTH: Renderers<serde_json::Value> = Renderers {
    text: |response, options| {
        let mut text = String::new();
        append_health("agent", response, 0, options, &mut text);
        text
    },
    names: |response| component_names(response.get("components")),
};

/// The view of the available components.
pub(super) const COMPONENTS: Renderers<serde_json::Value> = Renderers {
    text: |response, _| {
        let mut text = format!("hash {}\n", cell(response, "/hash"));
        append_tree(response.get("components").unwrap_or(&Value::Null), 0, &mut text);
        text
    },
    names: |response| component_names(response.get("components")),
};

/// Maximum depth of a displayed tree. The REST API also limits it.
const DEPTH_MAX: usize = 32;

fn component_names(components: Option<&Value>) -> Vec<String> {
    let components = components.and_then(Value::as_object);
    let keys = components.into_iter().flat_map(Map::keys);
    keys.map(|name| escape(name).into_owned()).collect()
}

/// Appends a component and its indented children to `text`.
fn append_health(name: &str, health: &Value, depth: usize, options: &RenderOptions, text: &mut String) {
    let health_text = match health.get("healthy").and_then(Value::as_bool) {
        Some(true) => "healthy",
        Some(false) => "unhealthy",
        None => "-",
    };
    text.push_str(&format!("{:1$}{2} {health_text}", "", depth * 2, escape(name)));
    if let Some(status) = text_at(health, "/status") {
        text.push_str(&format!(", {status}"));
    }
    if text_at(health, "/status_time").is_some() {
        text.push_str(&format!(", {}", age(health, "/status_time", options.now_ms)));
    }
    let error = health.get("last_error").and_then(Value::as_str);
    if let Some(error) = error.map(str::trim).filter(|error| !error.is_empty()) {
        // The error may be the tail of a log, with many lines.
        let indent = format!("\n{:1$}", "", depth * 2 + 4);
        let lines = escape_lines(error).replace('\n', &indent);
        text.push_str(&format!(": {lines}"));
    }
    text.push('\n');
    let children = health.get("components").and_then(Value::as_object);
    for (name, health) in children.into_iter().flatten().take_while(|_| depth < DEPTH_MAX) {
        append_health(name, health, depth + 1, options, text);
    }
}

/// Appends an indented tree of names and values to `text`, skipping empty values.
fn append_tree(value: &Value, depth: usize, text: &mut String) {
    let fields = value.as_object().into_iter().flatten();
    for (name, child) in fields.take_while(|_| depth < DEPTH_MAX) {
        let indented_name = format!("{:1$}{2}", "", depth * 2, escape(name));
        match text_at(child, "") {
            Some(scalar) => text.push_str(&format!("{indented_name}: {scalar}\n")),
            None if child.is_object() => {
                text.push_str(&format!("{indented_name}\n"));
                append_tree(child, depth + 1, text);
            }
            None if child.as_array().is_some_and(|list| !list.is_empty()) => {
                text.push_str(&format!("{indented_name}: {}\n", escape(&child.to_string())));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 60_000 };

    #[test]
    fn health_is_rendered_as_a_tree_with_errors() {
        let response = json!({
            "healthy": true, "status": "StatusOK", "last_error": "", "status_time": "1970-01-01T00:00:50.000Z",
            "components": {"pipeline:traces": {"healthy": false, "status": "", "last_error": "refused\nby peer\n", "components": {
                "exporter:otlp": {"healthy": false},
            }}},
        });
        assert_eq!(
            (HEALTH.text)(&response, &OPTIONS),
            "agent healthy, StatusOK, 10s ago\n\
             \u{20} pipeline:traces unhealthy: refused\n\
             \u{20}     by peer\n\
             \u{20}   exporter:otlp unhealthy\n"
        );
        assert_eq!((HEALTH.names)(&response), ["pipeline:traces"]);
    }

    #[test]
    fn components_are_rendered_as_a_tree() {
        let response = json!({"hash": "h", "components": {
            "receivers": {"components": {"otlp": {"metadata": {"version": "1"}}, "nop": {}}},
        }});
        assert_eq!(
            (COMPONENTS.text)(&response, &OPTIONS),
            "hash h\nreceivers\n  components\n    nop\n    otlp\n      metadata\n        version: 1\n"
        );
    }

    #[test]
    fn effective_configuration_is_shown_file_by_file() {
        let response = json!({"hash": "h", "files": [{"name": "a.yaml", "content_type": "", "body": "a: 1\n"}]});
        assert_eq!((EFFECTIVE_CONFIG.text)(&response, &OPTIONS), "hash h\n\n# file a.yaml\na: 1\n");
        assert_eq!((EFFECTIVE_CONFIG.names)(&response), ["a.yaml"]);
    }
}
