//! Views of an agent's large reports (effective configuration, health tree and components), and of its desired
//! configuration.

use ampora_api_types::agents::{Components, DesiredConfig, DesiredFile, EffectiveConfig, HealthTree};
use serde_json::{Map, Value};

use super::list::health_text;
use crate::client::cells::{age, cell, optional, scalar, unless_empty};
use crate::client::configs::file_text;
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, escape, escape_lines};

/// The view of an effective configuration.
pub(super) const EFFECTIVE_CONFIG: Renderers<EffectiveConfig> = Renderers {
    text: |config, _| {
        // Only a raw read, which the command line does not make, replaces `body` with base64.
        let files = config
            .files
            .iter()
            .map(|file| file_text(&file.name, &file.content_type, file.body.as_deref().unwrap_or_default().as_bytes()));
        format!("hash {}\n{}", cell(&config.hash), files.collect::<String>())
    },
    names: |config| config.files.iter().map(|file| cell(&file.name)).collect(),
};

/// The view of a desired configuration.
pub(super) const DESIRED_CONFIG: Renderers<DesiredConfig> = Renderers {
    text: |config, _| {
        let heading = match &config.hash {
            Some(hash) => format!("{}, hash {}\n", cell(config.sources.join("+")), cell(hash)),
            None => "the agent is offered nothing\n".to_owned(),
        };
        let error = config.error.as_ref().map(|error| format!("cannot render: {}\n", cell(error)));
        heading + &error.unwrap_or_default() + &config.files.iter().map(annotated_text).collect::<String>()
    },
    names: |config| config.sources.iter().map(cell).collect(),
};

/// Formats a file with the origin of each line before it.
fn annotated_text(file: &DesiredFile) -> String {
    let origins = file.origins.iter().map(|origin| match &*origin.file {
        "" => cell(format!("{}:{}", origin.source, origin.line)),
        name => cell(format!("{}/{name}:{}", origin.source, origin.line)),
    });
    let origins: Vec<_> = origins.collect();
    let width = origins.iter().map(|origin| origin.chars().count()).max().unwrap_or(0);
    let lines =
        origins.iter().zip(file.body.lines()).map(|(origin, line)| format!("{origin:width$} | {}\n", escape(line)));
    lines.collect()
}

/// The view of a health tree.
pub(super) const HEALTH: Renderers<HealthTree> = Renderers {
    text: |health, options| {
        let mut text = String::new();
        append_health("agent", health, 0, options, &mut text);
        text
    },
    names: |health| health.components.keys().cloned().collect(),
};

/// The view of the available components.
pub(super) const COMPONENTS: Renderers<Components> = Renderers {
    text: |report, _| {
        let mut text = format!("hash {}\n", optional(report.hash.as_ref()));
        append_tree(&report.components, 0, &mut text);
        text
    },
    names: |report| report.components.as_object().into_iter().flat_map(Map::keys).cloned().collect(),
};

/// Maximum depth of a displayed tree. The REST API also limits it.
const DEPTH_MAX: usize = 32;

/// Appends a component and its indented children to `text`.
fn append_health(name: &str, health: &HealthTree, depth: usize, options: &RenderOptions, text: &mut String) {
    text.push_str(&format!("{:1$}{2} {3}", "", depth * 2, escape(name), health_text(health.healthy)));
    let status_age = health.status_time.as_ref().map(|at| age(at, options.now));
    for detail in unless_empty(&health.status).into_iter().chain(status_age) {
        text.push_str(&format!(", {detail}"));
    }
    let error = health.last_error.trim();
    if !error.is_empty() {
        // The error may be the tail of a log, with many lines.
        let indent = format!("\n{:1$}", "", depth * 2 + 4);
        let lines = escape_lines(error).replace('\n', &indent);
        text.push_str(&format!(": {lines}"));
    }
    text.push('\n');
    if depth >= DEPTH_MAX {
        return;
    }
    for (name, health) in &health.components {
        append_health(name, health, depth + 1, options, text);
    }
}

/// Appends an indented tree of names and values to `text`, skipping empty values.
fn append_tree(value: &Value, depth: usize, text: &mut String) {
    if depth >= DEPTH_MAX {
        return;
    }
    for (name, child) in value.as_object().into_iter().flatten() {
        let indented_name = format!("{:1$}{2}", "", depth * 2, escape(name));
        match scalar(child) {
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
    use ampora_api_types::agents::EffectiveFile;
    use insta::assert_snapshot;
    use serde_json::json;

    use super::*;
    use crate::client::testing::rendered;

    #[test]
    fn health_is_rendered_as_a_tree_with_errors() {
        let pipeline = HealthTree {
            last_error: "refused\nby peer\n".into(),
            components: [("exporter:otlp".to_owned(), HealthTree::default())].into(),
            ..HealthTree::default()
        };
        let health = HealthTree {
            healthy: true,
            status: "StatusOK".into(),
            status_time: Some("1970-01-01T00:00:50.000Z".to_owned()),
            components: [("pipeline:traces".to_owned(), pipeline)].into(),
            ..HealthTree::default()
        };
        assert_snapshot!(rendered(HEALTH, &health));
    }

    #[test]
    fn components_are_rendered_as_a_tree() {
        let components = json!({"receivers": {"components": {"otlp": {"metadata": {"version": "1"}}, "nop": {}}}});
        let report = Components { components, hash: Some("h".to_owned()), truncated: None, region: None };
        assert_snapshot!(rendered(COMPONENTS, &report));
    }

    #[test]
    fn effective_configuration_is_shown_file_by_file() {
        let file = EffectiveFile {
            body: Some("a: 1\n".to_owned()),
            body_base64: None,
            content_type: "".into(),
            name: "a.yaml".into(),
        };
        let config = EffectiveConfig { files: vec![file], hash: "h".to_owned(), redacted: true, region: None };
        assert_snapshot!(rendered(EFFECTIVE_CONFIG, &config));
    }
}
