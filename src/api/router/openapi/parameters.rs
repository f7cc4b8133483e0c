//! Descriptions of the parameters and headers that operations share.

use ampora_rest::onboarding::AgentKind;
use serde_json::{Value, json};
use utoipa::openapi::path::Parameter;

use crate::http::freshness::CONSISTENT;
use crate::http::idempotency::KEY_BYTES_MAX;
use crate::http::paging::{LIMIT_DEFAULT, LIMIT_MAX};
use crate::http::route::HeaderSpec;

/// The pattern of resource names in paths.
const NAME_PATTERN: &str = "^[a-z0-9][a-z0-9._-]{0,62}$";

/// Describes a path parameter. Returns `None` if the name is unknown.
pub(super) fn describe_path_parameter(path: &str, name: &str) -> Option<Value> {
    let (text, schema, example) = match name {
        "uid" => (
            "The instance uid of an agent.",
            json!({"type": "string", "format": "uuid"}),
            "018f6b1c-7a5d-7c3e-9b2a-4d5e6f708192",
        ),
        "name" => (
            "A name: 1 to 63 characters of `a-z`, `0-9`, `.`, `_` and `-`, beginning with a letter or digit.",
            json!({"type": "string", "pattern": NAME_PATTERN}),
            "edge",
        ),
        "kind" => ("The kind of agent.", json!({"type": "string", "enum": AgentKind::ALL}), "supervisor"),
        "version" => (
            "A version number, starting at 1, or `newest`.",
            json!({"type": "string", "pattern": "^([1-9][0-9]{0,8}|newest)$"}),
            "newest",
        ),
        "id" if path.contains("tokens/") => (
            "The ID of a token, which is unrelated to its secret.",
            json!({"type": "string", "minLength": 1}),
            "0123456789abcdef",
        ),
        "id" if path.contains("snapshots/") => {
            ("The id of a snapshot.", json!({"type": "string", "minLength": 1}), "61837aca579a60801368d3910a08c60e")
        }
        "id" if path.contains("rollouts/") => {
            ("The number of a rollout.", json!({"type": "string", "pattern": "^[0-9]{1,19}$"}), "1042")
        }
        "id" if path.contains("members/") => {
            ("The ID of a node.", json!({"type": "string", "pattern": "^[0-9]{1,19}$"}), "1")
        }
        "id" => ("The number of a dispatch.", json!({"type": "string", "pattern": "^[0-9]{1,19}$"}), "1"),
        _ => return None,
    };
    Some(json!({
        "name": name, "in": "path", "required": true, "description": text, "schema": schema, "example": example,
    }))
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

/// Completes the descriptions of `limit` and `continue`.
fn describe_paging(parameter: &mut Value) {
    let (text, schema) = match parameter["name"].as_str() {
        Some("limit") => (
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
