//! Summarizes the OpenAPI document for `docs/reference/rest.md`, where API changes become visible in review.

use std::fmt::Write;

use serde_json::{Map, Value};

/// Renders Markdown tables of all operations and schemas.
#[must_use]
pub fn reference() -> String {
    let document = super::document();
    let mut text = String::from("\n| operation | role | parameters | responses |\n|---|---|---|---|\n");
    for (path, item) in fields(&document["paths"]) {
        for (method, operation) in fields(item) {
            let method = method.to_ascii_uppercase();
            let role = operation["x-role"].as_str().unwrap_or("open");
            let parameters = list_parameters(operation);
            let statuses: Vec<&str> = fields(&operation["responses"]).map(|(status, _)| status.as_str()).collect();
            let statuses = statuses.join(" ");
            // Writing to a string cannot fail.
            let _ = writeln!(text, "| {method} `{path}` | {role} | {parameters} | {statuses} |");
        }
    }
    text.push_str("\nA field with `?` is optional.\n\n| schema | fields |\n|---|---|\n");
    for (name, schema) in fields(&document["components"]["schemas"]) {
        let _ = writeln!(text, "| {name} | {} |", describe_schema(schema));
    }
    text.push('\n');
    text
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flat_map(Map::iter)
}

/// Lists the query parameters, headers and request media types of an operation.
fn list_parameters(operation: &Value) -> String {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let names =
        parameters.filter(|parameter| parameter["in"] != "path").filter_map(|parameter| parameter["name"].as_str());
    let media_types = fields(&operation["requestBody"]["content"]).map(|(media, _)| media.as_str());
    let words: Vec<String> = names.chain(media_types).map(|word| format!("`{word}`")).collect();
    words.join(" ")
}

/// Lists the fields of a schema with their types. Returns the name of the type if the schema has no fields.
fn describe_schema(schema: &Value) -> String {
    let required = schema["required"].as_array();
    let is_required =
        |name: &str| required.is_some_and(|required| required.iter().any(|entry| entry.as_str() == Some(name)));
    let words: Vec<String> = fields(&schema["properties"])
        .map(|(name, field)| {
            let optional_marker = if is_required(name) { "" } else { "?" };
            format!("`{name}{optional_marker}` {}", type_name(field))
        })
        .collect();
    if words.is_empty() { type_name(schema) } else { words.join(", ") }
}

/// Returns a short name for the type of a schema.
fn type_name(schema: &Value) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        return reference.rsplit('/').next().unwrap_or_default().to_owned();
    }
    let variants = schema["oneOf"].as_array().into_iter().flatten();
    let variants: Vec<String> = variants.map(type_name).collect();
    if !variants.is_empty() {
        return variants.join(" or ");
    }
    let types = &schema["type"];
    let types = types.as_array().map_or_else(
        || vec![types.as_str().unwrap_or("any")],
        |types| types.iter().filter_map(Value::as_str).collect(),
    );
    let words: Vec<String> = types
        .into_iter()
        .map(|word| match word {
            "array" => format!("list of {}", type_name(&schema["items"])),
            "object" if schema["additionalProperties"].is_object() => {
                format!("map to {}", type_name(&schema["additionalProperties"]))
            }
            other => other.to_owned(),
        })
        .collect();
    words.join(" or ")
}
