//! Validates responses against the OpenAPI document in tests. Unlike a client, a test also rejects undocumented fields.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use http::HeaderMap;
use jsonschema::Validator;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

/// The validators, keyed by the JSON text of their schema. Each is compiled on first use.
static VALIDATORS: Mutex<BTreeMap<String, Arc<OnceLock<Validator>>>> = Mutex::new(BTreeMap::new());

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
    let schema = &content["schema"];
    let validator = Arc::clone(VALIDATORS.lock().entry(schema.to_string()).or_default());
    let result = validator.get_or_init(|| compile(document, schema)).validate(&body);
    result.map_err(|error| format!("at `{}`, {error}", error.instance_path()))
}

/// Compiles a schema of `document`, so that it rejects undocumented fields at any depth.
fn compile(document: &Value, schema: &Value) -> Validator {
    let mut schema = schema.clone();
    let mut referenced = Map::new();
    forbid_unknown_fields(document, &mut schema, true, &mut referenced);
    schema["components"] = json!({"schemas": referenced});
    jsonschema::draft202012::new(&schema).unwrap()
}

/// Forbids undocumented fields within `schema`, and collects the named schemas to which it refers.
///
/// `is_whole` is false for a schema that may describe only some of an object's fields, as those in `allOf` do. Named
/// schemas can be used in that way, so the restriction is added at each reference instead of in the schema.
fn forbid_unknown_fields(document: &Value, schema: &mut Value, is_whole: bool, referenced: &mut Map<String, Value>) {
    let Some(keywords) = schema.as_object_mut() else {
        return;
    };
    if let Some(name) = keywords.get("$ref").and_then(|reference| reference.as_str()?.rsplit('/').next())
        && !referenced.contains_key(name)
    {
        // Reserve the name first, because a schema can refer to itself.
        referenced.insert(name.to_owned(), Value::Null);
        let mut named = document["components"]["schemas"][name].clone();
        forbid_unknown_fields(document, &mut named, false, referenced);
        referenced[name] = named;
    }
    for (keyword, value) in keywords.iter_mut() {
        let inner: Vec<&mut Value> = match (keyword.as_str(), value) {
            ("properties", Value::Object(fields)) => fields.values_mut().collect(),
            ("allOf" | "anyOf" | "oneOf", Value::Array(schemas)) => schemas.iter_mut().collect(),
            ("additionalProperties" | "items", schema) => vec![schema],
            _ => Vec::new(),
        };
        for schema in inner {
            forbid_unknown_fields(document, schema, keyword != "allOf", referenced);
        }
    }
    // A schema without any of these keywords accepts any value.
    if is_whole && ["$ref", "allOf", "type"].iter().any(|keyword| keywords.contains_key(*keyword)) {
        keywords.insert("unevaluatedProperties".to_owned(), Value::Bool(false));
    }
}

#[test]
fn undocumented_fields_are_rejected_at_any_depth() {
    let tree = json!({"$ref": "#/components/schemas/Tree"});
    let extended = json!({"allOf": [tree, {"type": "object", "properties": {"more": {}}}]});
    let document = json!({"components": {"schemas": {"Tree": {"type": "object", "properties": {
        "list": {"type": "array", "items": tree},
        "map": {"type": "object", "additionalProperties": tree},
        "optional": {"oneOf": [{"type": "null"}, tree]},
        "extended": extended,
    }}}}});
    let validator = compile(&document, &tree);
    let places: [fn(Value) -> Value; 5] = [
        |tree| tree,
        |tree| json!({"list": [tree]}),
        |tree| json!({"map": {"key": tree}}),
        |tree| json!({"optional": tree}),
        |tree| json!({"extended": tree}),
    ];
    for place in places {
        let [documented, undocumented] = [json!({"list": []}), json!({"secret": 1})].map(place);
        assert!(validator.is_valid(&documented), "{documented}");
        assert!(!validator.is_valid(&undocumented), "{undocumented}");
    }
    assert!(validator.is_valid(&json!({"extended": {"list": [], "more": {"any": 1}}})));
    assert!(!validator.is_valid(&json!({"list": 1})));
}
