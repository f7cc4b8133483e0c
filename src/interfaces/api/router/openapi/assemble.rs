//! Builds the OpenAPI document from the routes.

use std::collections::{BTreeMap, BTreeSet};

use ampora_api_types::endpoint::{DescribeType, describe_type};
use ampora_api_types::problem::{Code, MEDIA_TYPE, ProblemBody};
use http::{Method, StatusCode};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;
use utoipa::openapi::{Object, RefOr, Schema};

use super::parameters;
use crate::http::auth::{Access, role_name};
use crate::http::resource::Resource;
use crate::http::route::{HeaderSpec, ResponseSpec, Route};
use crate::resources::regions;
use crate::router::all_resources;

const API_DESCRIPTION: &str = "The control plane for OpAMP agents. Unless it is marked as open, an operation requires a \
     bearer token (`amp_…`) with at least the role in `x-role`: `viewer` to read, `operator` to \
     make changes, and `admin` for everything else.\n\nLists are paginated with `limit` (1 to \
     1000) and the opaque `continue` token from the previous page. `applied_index` is the last log \
     entry that the responding node has applied. Writes accept an `Idempotency-Key`, and resources \
     with an `ETag` accept `If-Match`. Times are RFC 3339 in UTC with milliseconds. Later versions \
     may add fields to responses.\n\nErrors are `application/problem+json`. `code` is stable, \
     `retryable` indicates whether the same request may succeed later, and `may_have_taken_effect` \
     whether anything may have changed. An unsupported method returns 405 with an `Allow` header.";

/// The named schemas of the document.
type Schemas = BTreeMap<String, Value>;

/// Builds the OpenAPI document.
#[must_use]
pub fn document() -> Value {
    let mut paths: Map<String, Value> = Map::new();
    let mut schemas = Schemas::new();
    register_schema(&mut schemas, describe_type::<ProblemBody>, false);
    for resource in all_resources() {
        for route in resource.all_routes() {
            let item = paths.entry(route.endpoint.path).or_insert_with(|| json!({}));
            item[route.endpoint.method.as_str().to_ascii_lowercase()] =
                describe_operation(resource, &route, &mut schemas);
        }
    }
    let tags: Vec<_> =
        all_resources().map(|resource| json!({"name": resource.tag, "description": resource.text})).collect();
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
                    "description": "An API token, or a JWT that a role binding accepts. The initial token is in \
                         `admin.token` in the data directory.",
                },
            },
        },
    })
}

/// Registers the schema of a struct or union, and the schemas that it refers to, and returns a reference to it. Other
/// schemas are returned inline. In responses, nullable fields are always present, so they are marked as required.
fn register_schema(schemas: &mut Schemas, describe: DescribeType, is_response: bool) -> Value {
    let mut named = Vec::new();
    let (name, schema) = describe(&mut named);
    let schema = merge_flattened(&schema, &mut named).unwrap_or(schema);
    let mut result = json!(schema);
    if result.get("properties").is_some() || result.get("oneOf").is_some() {
        result = json!({"$ref": format!("#/components/schemas/{name}")});
        named.push((name, schema));
    }
    for (name, schema) in named {
        let mut schema = json!(schema);
        // A type that refuses unknown fields belongs to a request, and keeps its optional fields in a response.
        if is_response && schema["additionalProperties"] != false {
            mark_nullable_as_required(&mut schema);
        }
        schemas.insert(name, schema);
    }
    result
}

/// Returns one object for a struct with flattened fields, whose derived schema is an `allOf` of its parts. Removes
/// those parts from `named`.
fn merge_flattened(schema: &RefOr<Schema>, named: &mut Vec<(String, RefOr<Schema>)>) -> Option<RefOr<Schema>> {
    let RefOr::T(Schema::AllOf(parts)) = schema else { return None };
    let mut whole = Object::new();
    whole.description.clone_from(&parts.description);
    let mut others = named.clone();
    for mut part in parts.items.iter().cloned() {
        if let RefOr::Ref(reference) = &part {
            let wanted = reference.ref_location.rsplit('/').next()?;
            part = others.remove(others.iter().position(|(name, _)| name == wanted)?).1;
        }
        let RefOr::T(Schema::Object(part)) = part else { return None };
        whole.properties.extend(part.properties);
        whole.required.extend(part.required);
    }
    *named = others;
    Some(whole.into())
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

fn describe_operation(resource: &Resource, route: &Route, schemas: &mut Schemas) -> Value {
    let mut object = security_fields(route);
    let access = match route.access {
        Access::Open => "Open: needs no token.".to_owned(),
        Access::Needs(role) if route.has_open_dry_run => {
            format!("Needs the role `{}`, or `viewer` for a dry run.", role_name(role))
        }
        Access::Needs(role) => format!("Needs the role `{}`.", role_name(role)),
    };
    let text = match route.text {
        "" => access,
        text => format!("{text}\n\n{access}"),
    };
    object["operationId"] = json!(route.endpoint.name.to_ascii_lowercase());
    object["tags"] = json!([resource.tag]);
    object["summary"] = json!(route.endpoint.summary);
    object["description"] = json!(text);
    let mut codes = route.codes.clone();
    codes.extend(middleware_errors(route));
    object["parameters"] = Value::from(describe_parameters(resource, route, &mut codes));
    let mut content = Map::new();
    for (media, example) in &route.examples {
        content.insert((*media).to_owned(), json!({"schema": {"type": "string"}, "example": example}));
    }
    if let Some(describe) = route.endpoint.body {
        content.entry("application/json").or_insert_with(|| json!({}))["schema"] =
            register_schema(schemas, describe, false);
        codes.extend([Code::InvalidJson, Code::UnsupportedMediaType, Code::ValidationFailed]);
    }
    if !content.is_empty() {
        object["requestBody"] = json!({"required": route.needs_body, "content": content});
    }
    object["responses"] = describe_responses(route, codes, schemas);
    object
}

/// Returns whether a route is a `GET` that needs a token. Its responses have the [`FRESHNESS_HEADERS`].
fn is_authenticated_read(route: &Route) -> bool {
    route.endpoint.method == Method::GET && matches!(route.access, Access::Needs(_))
}

/// Describes the parameters of a route, and adds the errors that they can cause to `codes`.
fn describe_parameters(resource: &Resource, route: &Route, codes: &mut BTreeSet<Code>) -> Vec<Value> {
    let mut all = parameters::describe_path(route.endpoint.path, resource.parameters);
    if let Some(describe) = route.endpoint.query {
        all.extend(describe().iter().map(parameters::describe_query_parameter));
        codes.insert(Code::InvalidParameter);
        codes.extend(all.iter().any(|parameter| parameter["name"] == "continue").then_some(Code::ContinueInvalid));
    }
    if let Some((parameter, errors)) = route.across_regions.map(regions::describe_parameter) {
        all.push(parameter);
        codes.extend(errors);
    }
    all.extend(route.headers.iter().filter_map(|name| parameters::describe_header(name)));
    if is_authenticated_read(route) {
        all.push(parameters::describe_consistent());
        codes.extend([Code::InvalidParameter, Code::NodeStopping, Code::NotLeader, Code::Unavailable]);
    }
    all
}

fn describe_responses(route: &Route, codes: BTreeSet<Code>, schemas: &mut Schemas) -> Value {
    let mut responses = Map::new();
    for (status, response) in &route.responses {
        let mut response = success_response(response, schemas);
        if is_authenticated_read(route) {
            for (name, text) in FRESHNESS_HEADERS {
                response["headers"][name] = parameters::response_header(optional_header(text));
            }
        }
        responses.insert(status.to_string(), response);
    }
    let mut codes_by_status: BTreeMap<StatusCode, Vec<Code>> = BTreeMap::new();
    for code in codes {
        codes_by_status.entry(code.status()).or_default().push(code);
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
            Code::InvalidParameter,
            Code::IssuerUnavailable,
            Code::Overloaded,
            Code::TooManyAttempts,
            Code::UriTooLong,
        ]
    } else if route.endpoint.path.starts_with("/api/") {
        &[Code::HostNotAllowed, Code::Internal, Code::Overloaded, Code::UriTooLong]
    } else {
        &[Code::HostNotAllowed, Code::Internal, Code::UriTooLong]
    }
}

fn success_response(spec: &ResponseSpec, schemas: &mut Schemas) -> Value {
    let mut headers = common_headers();
    for (name, header) in &spec.headers {
        headers.insert((*name).to_owned(), parameters::response_header(*header));
    }
    let mut response = json!({"description": spec.text, "headers": headers});
    if let Some((media, describe)) = spec.content {
        response["content"] = json!({media: {"schema": register_schema(schemas, describe, true)}});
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
