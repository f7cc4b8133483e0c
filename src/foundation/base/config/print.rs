//! Formats a node's configuration as YAML, and the documentation of all keys as Markdown.

use std::fmt::Write;

use super::{
    Config, REDACTED,
    key::{ConfigKey, DisplayValue},
    sections,
};

/// Formats every key and its value as YAML, with secrets redacted.
///
/// Unset keys are `null`, with their default in a comment. Loading the output gives the same
/// configuration, or an error if a secret was redacted.
pub fn format_yaml(config: &Config) -> String {
    let mut text = String::new();
    let mut open_sections: Vec<&str> = Vec::new();
    for key in sections::keys() {
        let mut path: Vec<&str> = key.name.split('.').collect();
        let leaf = path.pop().unwrap_or(&key.name);
        let shared_depth = open_sections.iter().zip(&path).take_while(|(a, b)| a == b).count();
        for (depth, section) in path.iter().enumerate().skip(shared_depth) {
            push_line(&mut text, depth, &format!("{section}:"));
        }
        let value = format_value(key, config);
        push_line(&mut text, path.len(), &format!("{leaf}: {value}"));
        open_sections = path;
    }
    text
}

/// Formats the key reference as one Markdown table per section.
pub fn format_key_reference() -> String {
    let mut text = String::new();
    let mut section = "";
    let defaults = Config::default();
    for key in sections::keys() {
        let prefix = key.name.split('.').next().unwrap_or_default();
        if prefix != section {
            section = prefix;
            let table_header = "| key | takes | default | meaning |\n|---|---|---|---|";
            push_line(&mut text, 0, &format!("\n### `{section}`\n\n{table_header}"));
        }
        let default = match key.display(&defaults) {
            DisplayValue::Unset => key.if_unset.to_owned(),
            DisplayValue::Text(text) => text,
            DisplayValue::Number(_) | DisplayValue::Flag(_) | DisplayValue::List(_) | DisplayValue::Redacted => {
                format_value(key, &defaults)
            }
        };
        let file_description = || format!("File that holds `{}`.", key.name.trim_end_matches("_file"));
        let description = key.description.map_or_else(file_description, str::to_owned);
        let line = format!("| `{}` | {} | {default} | {description} |", key.name, key.accepts);
        push_line(&mut text, 0, &line);
    }
    text
}

fn format_value(key: &ConfigKey, config: &Config) -> String {
    match key.display(config) {
        DisplayValue::Unset => format!("null # {}", key.if_unset),
        DisplayValue::Number(number) => number.to_string(),
        DisplayValue::Flag(flag) => flag.to_string(),
        DisplayValue::Text(text) => quoted(&text),
        DisplayValue::List(items) => {
            let items: Vec<String> = items.iter().map(|item| quoted(item)).collect();
            format!("[{}]", items.join(", "))
        }
        DisplayValue::Redacted => quoted(REDACTED),
    }
}

/// Formats a double-quoted YAML scalar. JSON escapes are valid in YAML.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn push_line(text: &mut String, depth: usize, line: &str) {
    // Writing to a `String` cannot fail.
    let _ = writeln!(text, "{:1$}{line}", "", depth * 2);
}
