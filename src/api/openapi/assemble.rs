//! Builds the OpenAPI document from the route table and the operation descriptions.

use std::collections::BTreeMap;

use http::{Method, StatusCode};
use serde_json::{Map, Value, json};
use utoipa::{PartialSchema, ToSchema};

use super::operation::{HeaderSpec, Operation, ResponseSpec, Schemas};
use super::parameters;
use crate::auth::{Access, role_name};
use crate::problem::{Code, MEDIA_TYPE, ProblemBody};
use crate::regions;
use crate::router::{Route, routes};

const API_DESCRIPTION: &str = "The control plane for OpAMP agents. Unless it is marked as open, an operation requires a \
     bearer token (`amp_…`) with at least the role in `x-role`: `viewer` to read, `operator` to \
     make changes, and `admin` for everything else.\n\nLists are paginated with `limit` (1 to \
     1000) and the opaque `continue` token from the previous page. `applied_index` is the last log \
     entry that the responding node has applied. Writes accept an `Idempotency-Key`, and resources \
     with an `ETag` accept `If-Match`. Times are RFC 3339 in UTC with milliseconds. Later versions \
     may add fields to responses.\n\nErrors are `application/problem+json`. `code` is stable, \
     `retryable` indicates whether the same request may succeed later, and `may_have_taken_effect` \
     whether anything may have changed. An unsupported method returns 405 with an `Allow` header.";

const TAGS: &[(&str, &str)] = &[
    ("agents", "Agents, their reports and their configuration state."),
    ("configurations", "Named containers of immutable versions."),
    ("groups", "Sets of agents and their assigned versions."),
    ("rollouts", "Changes of a group from one version to another."),
    ("dispatches", "Instructions to agents and their deliveries."),
    ("cluster", "Membership, leadership and snapshots."),
    ("regions", "Other clusters, and their invitations."),
    ("activity", "Operator changes and fleet events."),
    ("audit", "The hash-chained record of changes."),
    ("tokens", "Credentials for this API."),
    ("enrollment-tokens", "Credentials for agents."),
    ("onboarding", "Instructions for connecting agents."),
    ("session", "Browser sessions of the dashboard."),
    ("health", "Health probes and metrics."),
    ("about", "This document."),
];

/// Builds the OpenAPI document. Only tests may call this, because it adds much code to the binary.
#[must_use]
pub fn document() -> Value {
    let mut unmatched_operations = super::operations();
    let mut paths: Map<String, Value> = Map::new();
    let mut schemas = BTreeMap::new();
    add_schemas(&mut schemas, problem_schemas(), false);
    for route in routes() {
        let position = unmatched_operations
            .iter()
            .position(|candidate| candidate.path == route.path && candidate.method == route.method);
        let operation = position.map(|at| unmatched_operations.swap_remove(at));
        let item = paths.entry(route.path).or_insert_with(|| json!({}));
        let method = route.method.as_str().to_ascii_lowercase();
        item[method] = operation
            .as_ref()
            .map_or_else(|| security_fields(&route), |operation| describe_operation(&route, operation));
        if let Some(operation) = operation {
            add_schemas(&mut schemas, operation.request_schemas, false);
            add_schemas(&mut schemas, operation.response_schemas, true);
        }
    }
    regions::describe_fields(&mut schemas);
    let tags: Vec<_> = TAGS.iter().map(|(name, text)| json!({"name": name, "description": text})).collect();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Ampora",
            "version": env!("CARGO_PKG_VERSION"),
            "description": API_DESCRIPTION,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/", "description": "The node that served this document. Any node accepts requests."}],
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "bearer": {
                    "type": "http",
                    "scheme": "bearer",
                    "bearerFormat": "amp_…",
                    "description": "An API token. The initial token is in `admin.token` in the data \
                         directory.",
                },
            },
        },
    })
}

fn problem_schemas() -> Schemas {
    let mut schemas = Vec::new();
    ProblemBody::schemas(&mut schemas);
    schemas.push((ProblemBody::name().into_owned(), ProblemBody::schema()));
    schemas
}

/// Adds named schemas. In responses, nullable fields are always present, so they are marked as required.
fn add_schemas(into: &mut BTreeMap<String, Value>, schemas: Schemas, is_response: bool) {
    for (name, schema) in schemas {
        let mut schema = json!(schema);
        if is_response {
            mark_nullable_as_required(&mut schema);
        }
        into.insert(name, schema);
    }
}

fn mark_nullable_as_required(schema: &mut Value) {
    let Some(properties) = schema["properties"].as_object() else {
        return;
    };
    let nullable = properties.iter().filter(|(_, property)| {
        let types = property["type"].as_array();
        let has_null_type = types.is_some_and(|types| types.contains(&json!("null")));
        let variants = property["oneOf"].as_array();
        has_null_type || variants.is_some_and(|variants| variants.contains(&json!({"type": "null"})))
    });
    let mut required: Vec<Value> = schema["required"].as_array().cloned().unwrap_or_default();
    required.extend(nullable.map(|(name, _)| json!(name)));
    schema["required"] = Value::from(required);
}

/// Returns the security fields of an operation, which depend only on its route.
fn security_fields(route: &Route) -> Value {
    match route.access {
        Access::Open => json!({"security": [], "x-open": true}),
        Access::Needs(role) => json!({"security": [{"bearer": []}], "x-role": role_name(role)}),
    }
}

fn describe_operation(route: &Route, operation: &Operation) -> Value {
    let mut object = security_fields(route);
    let access = match route.access {
        Access::Open => "Open: needs no token.".to_owned(),
        Access::Needs(role) => format!("Needs the role `{}`.", role_name(role)),
    };
    let text = match operation.text {
        "" => access,
        text => format!("{text}\n\n{access}"),
    };
    object["operationId"] = json!(operation.id);
    object["tags"] = json!([operation.tag]);
    object["summary"] = json!(operation.summary);
    object["description"] = json!(text);
    let mut all_parameters = describe_parameters(operation);
    if is_authenticated_read(route) {
        all_parameters.push(parameters::describe_consistent());
    }
    object["parameters"] = Value::from(all_parameters);
    if !operation.body.is_empty() {
        let content: Map<String, Value> =
            operation.body.iter().map(|(media, content)| ((*media).to_owned(), content.clone())).collect();
        object["requestBody"] = json!({"required": true, "content": content});
    }
    object["responses"] = describe_responses(route, operation);
    object
}

/// Returns whether a route is a `GET` that needs a token. Its responses have the [`FRESHNESS_HEADERS`].
fn is_authenticated_read(route: &Route) -> bool {
    route.method == Method::GET && matches!(route.access, Access::Needs(_))
}

fn describe_parameters(operation: &Operation) -> Vec<Value> {
    let path_parameters = operation
        .path
        .split('/')
        .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
        .filter_map(|name| parameters::describe_path_parameter(operation.path, name));
    let query_parameters = operation.query.iter().cloned().map(|mut parameter| {
        parameters::describe_paging(&mut parameter);
        parameter
    });
    let header_parameters = operation.headers.iter().filter_map(|name| parameters::describe_header(name));
    path_parameters.chain(query_parameters).chain(header_parameters).collect()
}

fn describe_responses(route: &Route, operation: &Operation) -> Value {
    let mut responses = Map::new();
    for (status, response) in &operation.responses {
        let mut response = success_response(response);
        if is_authenticated_read(route) {
            for (name, text) in FRESHNESS_HEADERS {
                response["headers"][name] = parameters::response_header(optional_header(text));
            }
        }
        responses.insert(status.to_string(), response);
    }
    let mut codes_by_status = operation.errors_by_status();
    let mut add = |code: Code| {
        let codes = codes_by_status.entry(code.status()).or_default();
        if !codes.contains(&code) {
            codes.push(code);
            codes.sort_unstable();
        }
    };
    for code in middleware_errors(route) {
        add(*code);
    }
    if is_authenticated_read(route) {
        for code in [Code::InvalidParameter, Code::NodeStopping, Code::NotLeader, Code::Unavailable] {
            add(code);
        }
    }
    for (status, codes) in codes_by_status {
        responses.entry(status.as_str()).or_insert_with(|| error_response(status, &codes));
    }
    Value::from(responses)
}

/// Returns the error codes that the middleware can produce for a route.
fn middleware_errors(route: &Route) -> &'static [Code] {
    if route.access != Access::Open {
        &[
            Code::Unauthenticated,
            Code::Forbidden,
            Code::HostNotAllowed,
            Code::Internal,
            Code::Overloaded,
            Code::TooManyAttempts,
            Code::UriTooLong,
        ]
    } else if route.path.starts_with("/api/") {
        &[Code::HostNotAllowed, Code::Internal, Code::Overloaded, Code::UriTooLong]
    } else {
        &[Code::HostNotAllowed, Code::Internal, Code::UriTooLong]
    }
}

fn success_response(spec: &ResponseSpec) -> Value {
    let mut headers = common_headers();
    for (name, header) in &spec.headers {
        headers.insert((*name).to_owned(), parameters::response_header(*header));
    }
    let mut response = json!({"description": spec.text, "headers": headers});
    if let Some((media, schema)) = &spec.content {
        response["content"] = json!({*media: {"schema": schema}});
    }
    response
}

fn error_response(status: StatusCode, codes: &[Code]) -> Value {
    let mut headers = common_headers();
    if status == StatusCode::UNAUTHORIZED {
        let text = "The authentication challenge.";
        headers.insert("WWW-Authenticate".to_owned(), parameters::response_header(required_header(text)));
    }
    if status == StatusCode::SERVICE_UNAVAILABLE || status == StatusCode::TOO_MANY_REQUESTS {
        let text = "Seconds to wait before retrying.";
        headers.insert("Retry-After".to_owned(), parameters::response_header(required_header(text)));
    }
    let lines: Vec<String> = codes.iter().map(|code| format!("- `{}`: {}", code.as_str(), code.title())).collect();
    let names: Vec<&str> = codes.iter().map(|code| code.as_str()).collect();
    json!({
        "description": lines.join("\n"),
        "x-codes": names,
        "headers": headers,
        "content": {MEDIA_TYPE: {"schema": {"$ref": format!("#/components/schemas/{}", ProblemBody::name())}}},
    })
}

fn required_header(text: &'static str) -> HeaderSpec {
    let required = true;
    HeaderSpec { text, required }
}

fn optional_header(text: &'static str) -> HeaderSpec {
    let required = false;
    HeaderSpec { text, required }
}

/// The response headers that show how up to date the node's copy of the fleet is.
const FRESHNESS_HEADERS: [(&str, &str); 3] = [
    ("Ampora-Applied-Index", "The log index up to which the response includes all changes."),
    (
        "Ampora-Leader-Contact-Ms",
        "Milliseconds since the last contact with a leader that had a quorum; absent if there was \
         none.",
    ),
    ("Ampora-Stale", "`true` if the node knows no leader with a quorum, so that the response may be outdated."),
];

/// Returns the headers that all responses have.
fn common_headers() -> Map<String, Value> {
    let text = "The client's request ID if it is valid, or a generated one. It appears in the node's log \
         output.";
    Map::from_iter([("X-Request-Id".to_owned(), parameters::response_header(required_header(text)))])
}
