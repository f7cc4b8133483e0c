//! Descriptions of the parameters and headers that operations share.

use serde_json::{Value, json};
use utoipa::openapi::path::Parameter;

use crate::http::freshness::CONSISTENT;
use crate::http::idempotency::KEY_BYTES_MAX;
use crate::http::paging::{LIMIT_DEFAULT, LIMIT_MAX};
use crate::http::resource::PathParameter;
use crate::http::route::HeaderSpec;

/// Describes the parameters in `path`. A parameter that is missing from `known` is left out, which makes a test fail.
pub(super) fn describe_path(path: &str, known: &[PathParameter]) -> Vec<Value> {
    let describe = |(end, _): (usize, &str)| {
        let (_, name) = path[..end].rsplit_once('{')?;
        let parameter = known.iter().find(|parameter| path[..=end].ends_with(parameter.path_suffix))?;
        Some(json!({
            "name": name, "in": "path", "required": true, "description": parameter.text,
            "schema": (parameter.schema)(), "example": parameter.example,
        }))
    };
    path.match_indices('}').filter_map(describe).collect()
}

/// Describes the `consistent` parameter of reads.
pub(super) fn describe_consistent() -> Value {
    json!({
        "name": CONSISTENT,
        "in": "query",
        "required": false,
        "description": "Waits until the node has applied every change acknowledged before the request; \
             returns 503 if no leader has a quorum. By default, the node responds from its local \
             state and reports its freshness in headers.",
        "schema": {"type": "boolean", "default": false},
    })
}

/// Describes a query parameter.
pub(super) fn describe_query_parameter(parameter: &Parameter) -> Value {
    let mut parameter = json!(parameter);
    remove_null_type(&mut parameter["schema"]);
    add_maximum(&mut parameter["schema"]);
    describe_paging(&mut parameter);
    parameter
}

/// Removes `null` from the type of an optional parameter, because a query string cannot express `null`.
fn remove_null_type(schema: &mut Value) {
    if let Some(types) = schema["type"].as_array() {
        let mut types = types.clone();
        types.retain(|type_name| *type_name != "null");
        if let [type_name] = types.as_slice() {
            schema["type"] = type_name.clone();
        }
    }
}

/// Sets the maximum of an unsigned integer to `u64::MAX`, unless it already has one.
fn add_maximum(schema: &mut Value) {
    if schema["type"] == "integer" && schema["minimum"] == 0 && schema["maximum"].is_null() {
        schema["maximum"] = json!(u64::MAX);
    }
}

/// Completes the descriptions of `limit` and `continue`. A `limit` that is already an integer has bounds of its own.
fn describe_paging(parameter: &mut Value) {
    let (text, schema) = match parameter["name"].as_str() {
        Some("limit") if parameter["schema"]["type"] != "integer" => (
            "The maximum number of items per page.",
            json!({"type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT_DEFAULT}),
        ),
        Some("continue") => (
            "The opaque `continue` token from the previous page. The filters must be the same. The \
             last page has a `null` token.",
            json!({"type": "string", "format": "ampora-continue"}),
        ),
        _ => return,
    };
    parameter["description"] = json!(text);
    parameter["schema"] = schema;
}

/// Describes a request header. Returns `None` if the name is unknown.
pub(super) fn describe_header(name: &str) -> Option<Value> {
    let (text, schema, example) = match name {
        "Idempotency-Key" => (
            "Makes retries safe. Repeating a request with the same key returns the original \
             result; using the key for another request returns 409 `idempotency_key_reused`. Keys \
             are retained for 24 hours. By default, the server generates one.",
            json!({"type": "string", "pattern": format!("^[!-~]([ -~]{{0,{}}}[!-~])?$", KEY_BYTES_MAX - 2)}),
            "deploy-2026-11-26",
        ),
        "Ampora-Signature" => (
            "The signature of the file, which an upload needs. `docs/reference/security.md` has its form.",
            json!({"type": "string"}),
            "ampora-package-1",
        ),
        "If-Match" => (
            "The `ETag` that the resource must have, or `*` to require that it exists. A mismatch \
             returns 412.",
            json!({"anyOf": [{"const": "*"}, {"type": "string", "pattern": "^\"[1-9][0-9]{0,18}\"$"}]}),
            "\"1\"",
        ),
        "If-None-Match" => (
            "`*` requires that the resource does not exist yet. If it does, the request returns \
             412.",
            json!({"type": "string", "const": "*"}),
            "*",
        ),
        _ => return None,
    };
    Some(json!({
        "name": name, "in": "header", "required": false, "description": text, "schema": schema, "example": example,
    }))
}

/// Describes a response header.
pub(super) fn response_header(header: HeaderSpec) -> Value {
    json!({"description": header.text, "required": header.required, "schema": {"type": "string"}})
}
