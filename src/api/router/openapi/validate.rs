//! Validates responses against the OpenAPI document in tests.
//!
//! Supports the subset of JSON Schema that the document uses, and also rejects undocumented fields.

use http::HeaderMap;
use serde_json::Value;

/// Finds the operation that matches a method and path.
pub(crate) fn find_operation<'a>(document: &'a Value, method: &str, path: &str) -> Option<&'a Value> {
    let segments: Vec<&str> = path.split('?').next()?.split('/').collect();
    let paths = document["paths"].as_object()?;
    let is_match = |template: &str| {
        let template_segments: Vec<&str> = template.split('/').collect();
        let segment_matches = |(expected, segment): (&&str, &&str)| {
            expected == segment || (expected.starts_with('{') && !segment.is_empty())
        };
        template_segments.len() == segments.len() && template_segments.iter().zip(&segments).all(segment_matches)
    };
    // Like the router, prefer literal segments to parameters.
    let mut found: Vec<_> = paths.iter().filter(|(path, _)| is_match(path)).collect();
    found.sort_by_key(|(path, _)| path.matches('{').count());
    let (_, item) = found.first()?;
    item.get(method.to_ascii_lowercase())
}

/// Validates a response against its operation, and reports the first mismatch.
pub(crate) fn check_response(
    document: &Value,
    operation: &Value,
    status: u16,
    headers: &HeaderMap,
    body: &[u8],
) -> Result<(), String> {
    let response = &operation["responses"][status.to_string()];
    if response.is_null() {
        return Err(format!("{status} is not in the document"));
    }
    for (name, header) in response["headers"].as_object().into_iter().flatten() {
        if header["required"] == true && !headers.contains_key(name.as_str()) {
            return Err(format!("the header {name} is missing"));
        }
    }
    let Some(contents) = response["content"].as_object() else {
        return if body.is_empty() { Ok(()) } else { Err("the document declares no body".to_owned()) };
    };
    let media = headers.get("content-type").and_then(|media| media.to_str().ok());
    let media = media.and_then(|media| media.split(';').next()).unwrap_or_default();
    let content = contents.get(media).ok_or_else(|| format!("{media:?} is not in the document"))?;
    if !media.ends_with("json") {
        return Ok(());
    }
    let body: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let codes = response["x-codes"].as_array();
    if codes.is_some_and(|codes| !codes.contains(&body["code"])) {
        return Err(format!("{} is not in the document", body["code"]));
    }
    check(document, &content["schema"], &body)
}

/// Validates `value` against `schema`, resolving references in `document`.
fn check(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    check_at(document, schema, value, "$")
}

fn check_at(document: &Value, schema: &Value, value: &Value, location: &str) -> Result<(), String> {
    if let Some(reference) = schema["$ref"].as_str() {
        let pointer = reference.trim_start_matches('#');
        let found = document.pointer(pointer);
        let found = found.ok_or_else(|| format!("{location}: {reference} is undefined"))?;
        return check_at(document, found, value, location);
    }
    if let Some(variants) = schema["oneOf"].as_array() {
        let results: Vec<_> = variants.iter().map(|variant| check_at(document, variant, value, location)).collect();
        if results.iter().filter(|variant| variant.is_ok()).count() == 1 {
            return Ok(());
        }
        return Err(format!("{location}: {value} is not one of {results:?}"));
    }
    if !has_type(&schema["type"], value) {
        return Err(format!("{location}: {value} is not of type {}", schema["type"]));
    }
    if schema["enum"].as_array().is_some_and(|allowed| !allowed.contains(value)) {
        return Err(format!("{location}: {value} is none of {}", schema["enum"]));
    }
    if let Some(items) = value.as_array() {
        for (number, item) in items.iter().enumerate() {
            check_at(document, &schema["items"], item, &format!("{location}[{number}]"))?;
        }
    }
    check_object(document, schema, value, location)
}

fn check_object(document: &Value, schema: &Value, value: &Value, location: &str) -> Result<(), String> {
    // A schema without a type accepts any value.
    let (Some(fields), false) = (value.as_object(), schema["type"].is_null()) else {
        return Ok(());
    };
    for name in schema["required"].as_array().into_iter().flatten() {
        if !fields.contains_key(name.as_str().unwrap_or_default()) {
            return Err(format!("{location}: {name} is missing"));
        }
    }
    for (name, field) in fields {
        let declared = schema["properties"].get(name);
        let field_schema = declared.unwrap_or(&schema["additionalProperties"]);
        if field_schema.is_null() || field_schema == false {
            return Err(format!("{location}: {name} is not in the document"));
        }
        check_at(document, field_schema, field, &format!("{location}.{name}"))?;
    }
    Ok(())
}

fn has_type(types: &Value, value: &Value) -> bool {
    if let Some(types) = types.as_array() {
        return types.iter().any(|variant| has_type(variant, value));
    }
    match types.as_str() {
        None => types.is_null(),
        Some("null") => value.is_null(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_u64() || value.is_i64(),
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        Some(_) => false,
    }
}
